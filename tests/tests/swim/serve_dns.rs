//! `--serve-dns`: services and members by name.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, Question, RCODE, TYPE};
use tests::udp;

use crate::http::{site, troubles};
use crate::identities::Operator;
use crate::process::{Swim, TIMEOUT, eventually, free_addr};

/// Address of a node's name server.
pub(crate) fn name_server(node: &mut Swim) -> SocketAddr {
    let reported = node.wait_for("dns", |_| true);
    reported["addr"].as_str().and_then(|addr| addr.parse().ok()).expect("an address")
}

fn question(name: &str, kind: TYPE) -> Vec<u8> {
    let mut query = Packet::new_query(7);
    query.questions.push(Question::new(Name::new(name).expect(name), kind.into(), CLASS::IN.into(), false));
    query.build_bytes_vec().expect("a question")
}

/// Code of a response, and the number of members in it.
fn read(answer: &[u8]) -> (RCODE, usize) {
    let answer = Packet::parse(answer).expect("an answer");
    assert_eq!(answer.id(), 7);
    (answer.rcode(), answer.answers.iter().filter(|record| !matches!(record.rdata, RData::SOA(_))).count())
}

pub(crate) fn ask(server: SocketAddr, name: &str, kind: TYPE) -> (RCODE, usize) {
    let (answer, _) = udp::request(server, &question(name, kind), TIMEOUT).expect("an answer");
    read(&answer)
}

fn send(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let len = u16::try_from(message.len()).expect("a short message").to_be_bytes();
    stream.write_all(&[&len, message].concat())
}

fn receive(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut len = [0; 2];
    stream.read_exact(&mut len)?;
    let mut answer = vec![0; u16::from_be_bytes(len).into()];
    stream.read_exact(&mut answer)?;
    Ok(answer)
}

#[test]
fn a_service_name_resolves_to_the_members_where_it_is_healthy() {
    // Bob may be killed before he is watched. Without carol, alice would then be cut off, and keep his instance.
    let [mut alice, bob, _carol] = Swim::cluster([
        ("alice", "--plain --serve-dns 0 --cluster shop"),
        ("bob", "--plain --cluster shop"),
        ("carol", "--plain --cluster shop"),
    ]);
    let server = name_server(&mut alice);
    assert_eq!(ask(server, "web.swim", TYPE::A), (RCODE::NameError, 0));

    let (success, out) = ((RCODE::NoError, 1), (RCODE::NoError, 0));
    for (register, expected) in [
        ("service/web=8080", success),
        ("service/web=8080 failing: status 503", out),
        ("service/web=8081", success),
        ("maintenance=2100-01-31T12:00:00Z new disk", out),
        ("maintenance=", success),
    ] {
        bob.start_command(["set", register]).end().success();
        let (key, value) = register.split_once('=').expect("a pair");
        alice.wait_for("updated", |reported| reported["key"] == key && reported["value"] == value);
        for (name, kind) in [("web.swim", TYPE::A), ("web.shop.swim", TYPE::A), ("_web._tcp.swim", TYPE::SRV)]
        {
            assert_eq!(ask(server, name, kind), expected, "{name} after {register}");
        }
        assert_eq!(ask(server, "bob.node.swim", TYPE::A), success);
    }
    drop(bob);
    alice.wait_for_member("failed", "bob");
    assert_eq!(ask(server, "web.swim", TYPE::A), out);
    assert_eq!(ask(server, "bob.node.swim", TYPE::A), success, "operators look there for the reason");
}

#[test]
fn a_stream_serves_queries_until_it_receives_anything_else() {
    let mut node = Swim::node("alice", "--plain --serve-dns 127.0.0.1:0 --set service/web=80");
    let server = name_server(&mut node);
    let (empty, reply) = (Vec::new(), [0, 7, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0].to_vec());
    for end in [empty, reply] {
        let mut stream = TcpStream::connect(server).expect("the node serves");
        for _ in 0..3 {
            send(&mut stream, &question("web.swim", TYPE::A)).expect("it is sent");
            assert_eq!(read(&receive(&mut stream).expect("an answer")), (RCODE::NoError, 1));
        }
        send(&mut stream, &end).expect("it is sent");
        assert!(receive(&mut stream).is_err(), "the node closes it");
    }
}

#[test]
fn slow_clients_block_no_query() {
    tests::require::flood_of_clients(1_000);
    let mut node = Swim::node("alice", "--plain --serve-dns 127.0.0.1:0 --set service/web=80");
    let server = name_server(&mut node);
    let slow = |_| {
        let mut stream = TcpStream::connect(server).ok()?;
        // The node may already have closed it.
        let _ = stream.write_all(&[0]);
        Some(stream)
    };
    let slow: Vec<_> = (0..1_000).map(slow).collect();
    let mut stream = TcpStream::connect(server).expect("the node serves");
    send(&mut stream, &question("web.swim", TYPE::A)).expect("it is sent");
    assert_eq!(read(&receive(&mut stream).expect("an answer")), (RCODE::NoError, 1));
    assert_eq!(ask(server, "web.swim", TYPE::A), (RCODE::NoError, 1));
    drop(slow);
}

#[test]
fn queries_are_served_as_soon_as_the_port_is_free() {
    let taken = UdpSocket::bind(free_addr()).expect("a port");
    let addr = taken.local_addr().expect("its address");
    let mut alice = Swim::node("alice", &format!("--plain --set service/web=80 --http 0 --serve-dns {addr}"));
    alice.wait_for_warning(&format!("serve_dns: cannot listen on {addr}: "));
    let site = site(&mut alice);
    assert!(eventually(|| troubles(site) == ["port alice serve_dns"]));
    drop(taken);
    assert_eq!(name_server(&mut alice), addr);
    assert_eq!(ask(addr, "web.swim", TYPE::A), (RCODE::NoError, 1));
    assert!(eventually(|| troubles(site).is_empty()));
}

/// Otherwise programs would send their passwords to the banned host.
#[test]
fn no_name_resolves_to_a_banned_member() {
    let operator = Operator::new();
    let mut one = operator.start("db-1", "--serve-dns 0");
    let server = name_server(&mut one);
    let _stolen = operator.start("db-2", &format!("--join {}", one.addr()));
    one.wait_for_member("joined", "db-2");
    assert_eq!(ask(server, "db-2.node.swim", TYPE::A), (RCODE::NoError, 1));
    operator.ban("db-2", &one);
    one.wait_for_member("failed", "db-2");
    assert_eq!(ask(server, "db-2.node.swim", TYPE::A), (RCODE::NoError, 0));
}

/// Linux has all of 127.0.0.0/8, and sends from 127.0.0.1 unless it is told otherwise.
#[cfg(target_os = "linux")]
#[test]
fn a_response_comes_from_the_address_that_was_asked() {
    let mut alice = Swim::node("alice", "--plain --serve-dns 0.0.0.0:0");
    let second = SocketAddr::from(([127, 0, 0, 2], name_server(&mut alice).port()));
    let (answer, from) =
        udp::request(second, &question("alice.node.swim", TYPE::A), TIMEOUT).expect("an answer");
    assert_eq!((from, read(&answer)), (second, (RCODE::NoError, 1)));
}

#[test]
fn a_response_copies_the_wish_for_dnssec() {
    let mut alice = Swim::node("alice", "--plain --serve-dns 0");
    for flags in [0, 0x8000] {
        let query = question("alice.node.swim", TYPE::A);
        let mut query = Packet::parse(&query).expect("a question");
        *query.opt_mut() =
            Some(simple_dns::rdata::OPT { opt_codes: Vec::new(), udp_packet_size: 1_232, version: 0, flags });
        let query = query.build_bytes_vec().expect("a question");
        let (answer, _) = udp::request(name_server(&mut alice), &query, TIMEOUT).expect("an answer");
        // The OPT record is last, and ends with its flags and the length of its options.
        assert_eq!(answer[answer.len() - 4..][..2], query[query.len() - 4..][..2]);
    }
}
