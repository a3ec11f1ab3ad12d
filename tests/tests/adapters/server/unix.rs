//! Features of Unix sockets: unnamed senders, descriptors, credentials and socket files.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use smol::Timer;
use smol::channel::unbounded;
use swim_core::Addr;
use swim_driver::BindError;
use swim_driver::server::{Credentials, Datagram, Options, RecvError, SendError, Unnamed};

use super::world::{Peer, World, echo, eventually};
use crate::log;
use crate::page::list;
use crate::timeout::with_timeout;

pub(crate) const BEHAVIOURS: &[(&str, super::Behaviour)] = list![
    unnamed_senders_are_dropped_and_counted,
    unnamed_senders_may_be_accepted_but_get_no_response,
    a_datagram_that_is_too_long_is_an_error_and_the_conversation_continues,
    datagrams_carry_descriptors_in_both_directions,
    descriptors_that_a_handler_does_not_take_are_closed,
    descriptors_arrive_only_if_requested,
    the_system_identifies_the_sending_process,
    only_the_server_can_send_to_a_client,
    a_client_accepts_no_datagrams_of_a_server_that_replaces_its_own,
    clients_that_have_ended_make_room_for_others,
    a_burst_is_handled_whole_whatever_the_length_of_the_queue,
    clients_that_read_no_response_silence_no_other,
];

/// Behaviours of sockets with a file.
pub(crate) const OF_FILES: &[(&str, super::Behaviour)] = list![
    the_socket_file_has_its_mode_and_is_removed_with_the_server,
    a_server_removes_only_its_own_socket_file,
    a_socket_file_of_a_dead_process_is_replaced_and_no_other_file,
    names_are_checked_before_anything_is_bound,
];

fn of_std(addr: &Addr) -> SocketAddr {
    match addr {
        Addr::UnixPath(path) => SocketAddr::from_pathname(std::str::from_utf8(path).unwrap()).unwrap(),
        Addr::UnixAbstract(name) => SocketAddr::from_abstract_name(name).unwrap(),
        _ => unreachable!("these are Unix sockets"),
    }
}

/// E13: `Ignore` and `Warn` differ in what is logged.
fn unnamed_senders_are_dropped_and_counted(world: &World) {
    for unnamed in [Unnamed::Ignore, Unnamed::Warn] {
        let server = world.serve_with(Options { unnamed, ..Options::default() }, echo);
        let sender = UnixDatagram::unbound().unwrap();
        sender.send_to_addr(b"who am I?", &of_std(server.local_addr())).unwrap();
        eventually(|| server.stats().unnamed == 1);
        assert_eq!(world.client(&server).ask(b"I am"), b"I am");
        // A later datagram got a response, so the log is complete.
        let lines = log::lines_with(&format!("server={}", server.local_addr()), "its sender has no name");
        assert_eq!(lines, usize::from(unnamed == Unnamed::Warn));
    }
}

/// E10, E13: each datagram is a separate client, which sends nothing else.
fn unnamed_senders_may_be_accepted_but_get_no_response(world: &World) {
    let (received, hears) = unbounded();
    let options = Options { unnamed: Unnamed::Handle, ..Options::default() };
    let server = world.serve_with(options, move |mut peer: Peer| {
        let received = received.clone();
        async move {
            assert!(peer.addr().is_none() && peer.sender().is_none());
            let bytes: Vec<u8> = peer.recv().await?;
            let answered = peer.send(&b"unnamed"[..]).expect_err("the sender has no address");
            let next = peer.recv::<Vec<u8>>().await.expect_err("the client sends nothing else");
            received.send((bytes, answered, next)).await?;
            Ok(())
        }
    });
    let sender = UnixDatagram::unbound().unwrap();
    for _ in 0..2 {
        sender.send_to_addr(b"listen", &of_std(server.local_addr())).unwrap();
        let received = with_timeout(hears.recv()).unwrap();
        assert_eq!(received.0, b"listen");
        assert!(matches!((received.1, received.2), (SendError::Unnamed, RecvError::Closed)));
    }
}

/// E20: the datagram is truncated, and the handler receives an error.
fn a_datagram_that_is_too_long_is_an_error_and_the_conversation_continues(world: &World) {
    let server = world.serve(async |mut peer: Peer| {
        loop {
            match peer.recv::<Vec<u8>>().await {
                Ok(bytes) => peer.send(bytes)?,
                Err(error @ RecvError::TooLong { .. }) => peer.send(error.to_string().into_bytes())?,
                Err(error) => return Err(error.into()),
            }
        }
    });
    let mut client = world.client(&server);
    assert_eq!(client.ask(&[7; 70_000]), b"the datagram is longer than 65536 bytes");
    assert_eq!(client.ask(&[7; 65_536]), [7; 65_536]);
    assert!(matches!(client.try_send(vec![7; 10_000_000]), Err(SendError::TooLong)));
}

/// E14, E15: the server writes to a pipe of the client, and sends it one to read from.
fn datagrams_carry_descriptors_in_both_directions(world: &World) {
    let options = Options { descriptors: 2, ..Options::default() };
    let server = world.serve_with(options, async |mut peer: Peer| {
        let datagram: Datagram = peer.recv().await?;
        let [first, second]: [_; 2] = datagram.descriptors.try_into().map_err(|_| "two were sent")?;
        File::from(first).write_all(&datagram.bytes)?;
        File::from(second).write_all(b"twice")?;
        let (reader, mut writer) = std::io::pipe()?;
        writer.write_all(b"back")?;
        peer.send(Datagram { descriptors: vec![reader.into()], ..Datagram::new("here") })?;
        Ok(())
    });
    let mut client = world.client_with(&server, None, options);
    let (mut reader, writer) = std::io::pipe().unwrap();
    let descriptors = vec![writer.try_clone().unwrap().into(), writer.into()];
    client.try_send(Datagram { descriptors, ..Datagram::new("once and ") }).unwrap();
    let mut written = String::new();
    reader.read_to_string(&mut written).unwrap();
    assert_eq!(written, "once and twice");
    let answer: Datagram = client.recv();
    assert_eq!(answer.bytes, b"here");
    let [descriptor] = answer.descriptors.try_into().expect("one was sent");
    let mut read = String::new();
    File::from(descriptor).read_to_string(&mut read).unwrap();
    assert_eq!(read, "back");
}

/// E14: the handler receives only the bytes, fails to parse them, or refuses them; and one descriptor exceeds the
/// limit.
fn descriptors_that_a_handler_does_not_take_are_closed(world: &World) {
    let options = Options { descriptors: 1, ..Options::default() };
    let server = world.serve_with(options, async |mut peer: Peer| {
        match peer.recv::<swim_driver::server::Json<u8>>().await {
            Ok(_) | Err(RecvError::Parse(_)) => Ok(peer.send(&b"seen"[..])?),
            Err(error) => Err(error.into()),
        }
    });
    let refusing = world.serve_with(options, async |_: Peer| Ok(()));
    let mut client = world.client(&server);
    for body in ["7", "nonsense"] {
        let reader = send_pipes(&client, body, 1);
        assert_eq!(client.recv::<Vec<u8>>(), b"seen");
        assert_is_closed(reader);
    }
    let reader = send_pipes(&client, "7", 2);
    assert_eq!(client.recv::<Vec<u8>>(), b"seen");
    assert_is_closed(reader);
    assert_eq!(server.stats().descriptors_cut, 1);
    assert_is_closed(send_pipes(&world.client(&refusing), "7", 1));
}

/// E14: without the option.
fn descriptors_arrive_only_if_requested(world: &World) {
    let server = world.serve(async |mut peer: Peer| {
        let datagram: Datagram = peer.recv().await?;
        assert!(datagram.descriptors.is_empty() && datagram.credentials.is_none());
        Ok(peer.send(datagram.bytes)?)
    });
    let mut client = world.client(&server);
    let reader = send_pipes(&client, "alone", 1);
    assert_eq!(client.recv::<Vec<u8>>(), b"alone");
    assert_is_closed(reader);
    assert_eq!(server.stats().descriptors_cut, 1);
}

/// Sends copies of the writing end of a pipe, and returns the reading end.
fn send_pipes(client: &super::world::Client, body: &str, count: usize) -> std::io::PipeReader {
    let (reader, writer) = std::io::pipe().unwrap();
    let descriptors = (0..count).map(|_| writer.try_clone().unwrap().into()).collect();
    client.try_send(Datagram { descriptors, ..Datagram::new(body) }).unwrap();
    reader
}

/// Reading ends once no process has the writing end any more.
fn assert_is_closed(mut reader: std::io::PipeReader) {
    assert_eq!(reader.read(&mut [0]).unwrap(), 0);
}

/// E14, E15: with credentials from the system, and with those that the sender claims, which are checked.
fn the_system_identifies_the_sending_process(world: &World) {
    let options = Options { credentials: true, ..Options::default() };
    let server = world.serve_with(options, async |mut peer: Peer| {
        loop {
            let datagram: Datagram = peer.recv().await?;
            let credentials = datagram.credentials.ok_or("the system knows them")?;
            peer.send(format!("{credentials:?}").into_bytes())?;
        }
    });
    let mut client = world.client(&server);
    let own = format!("{:?}", Credentials::own());
    assert_eq!(client.ask(b"unasked"), own.as_bytes());
    client.try_send(Datagram { credentials: Some(Credentials::own()), ..Datagram::default() }).unwrap();
    assert_eq!(client.recv::<Vec<u8>>(), own.as_bytes());
    let other = Credentials { pid: i32::MAX, ..Credentials::own() };
    let refused = client.try_send(Datagram { credentials: Some(other), ..Datagram::default() });
    assert!(matches!(refused, Err(SendError::Refused(_))), "{refused:?}");
}

/// E21.
fn only_the_server_can_send_to_a_client(world: &World) {
    let server = world.serve(echo);
    let mut client = world.client(&server);
    let unknown = UnixDatagram::unbound().unwrap();
    let error = unknown.send_to_addr(b"believe me", &of_std(client.local_addr())).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::PermissionDenied);
    assert_eq!(client.ask(b"hello"), b"hello");
}

fn a_client_accepts_no_datagrams_of_a_server_that_replaces_its_own(world: &World) {
    let server = world.serve(echo);
    let mut client = world.client(&server);
    server.shutdown();
    client.try_send(&b"hello?"[..]).unwrap_err();
    let unknown = UnixDatagram::unbound().unwrap();
    unknown.send_to_addr(b"believe me", &of_std(client.local_addr())).expect("nothing keeps it from that");
    assert!(matches!(client.recv_within::<Vec<u8>>(Duration::from_millis(5)), Err(RecvError::Timeout)));
    let _again = world.try_serve(server.local_addr(), Options::default(), echo).expect("the address is free");
    unknown.send_to_addr(b"believe me", &of_std(client.local_addr())).expect("once more");
    assert_eq!(client.ask(b"hello"), b"hello");
}

/// Even if each handler waits indefinitely. A silent client that still exists keeps its handler.
fn clients_that_have_ended_make_room_for_others(world: &World) {
    let options = Options { clients: 4, ..Options::default() };
    let server = world.serve_with(options, async |mut peer: Peer| {
        for count in 1u8.. {
            peer.recv::<Vec<u8>>().await?;
            peer.send(vec![count])?;
        }
        Ok(())
    });
    let mut silent = world.client(&server);
    assert_eq!(silent.ask(b"first"), [1]);
    for _ in 0..20 {
        let mut client = world.client(&server);
        eventually(|| {
            client.send(b"hello");
            client.recv_within::<Vec<u8>>(Duration::from_secs(1)).is_ok()
        });
    }
    assert_eq!(silent.ask(b"second"), [2]);
    assert_eq!(server.stats().handlers_failed, 0);
}

fn a_burst_is_handled_whole_whatever_the_length_of_the_queue(world: &World) {
    const BURST: u8 = 100;
    for options in [Options::default(), Options { queue: 2, ..Options::default() }] {
        let server = world.serve_with(options, async |mut peer: Peer| {
            let mut handled = Vec::new();
            while handled.last() != Some(&BURST) {
                handled.extend(peer.recv::<Vec<u8>>().await?);
                Timer::after(Duration::from_millis(1)).await;
            }
            Ok(peer.send(handled)?)
        });
        let mut client = world.client(&server);
        for number in 1..=BURST {
            client.send(&[number]);
        }
        eventually(|| server.stats().received == u64::from(BURST));
        assert_eq!(server.stats().queues_full, 0);
        assert_eq!(client.recv::<Vec<u8>>(), Vec::from_iter(1..=BURST));
    }
}

fn clients_that_read_no_response_silence_no_other(world: &World) {
    const RESPONSE: &[u8] = &[7; 10_000];
    let (report, reports) = unbounded();
    let server = world.serve(move |mut peer: Peer| {
        let report = report.clone();
        async move {
            loop {
                let limit = if peer.recv::<Vec<u8>>().await? == b"flood" { usize::MAX } else { 1 };
                let sent = (0..limit).take_while(|_| peer.send(RESPONSE).is_ok()).count();
                report.send(sent).await?;
            }
        }
    });
    let sent = || with_timeout(reports.recv()).expect("the handler runs");
    let (mut deaf, mut other) = (world.client(&server), world.client(&server));
    deaf.send(b"flood");
    let unread = sent();
    let _further = [(); 9].map(|()| {
        let client = world.client(&server);
        client.send(b"flood");
        assert!(sent() > 0);
        client
    });
    // In all, more than the send buffer holds.
    for _ in 0..300 {
        other.send(b"one");
        assert_eq!(sent(), 1);
        assert_eq!(other.recv::<Vec<u8>>(), RESPONSE);
    }
    deaf.send(b"one");
    assert_eq!(sent(), 0);
    for _ in 0..unread {
        deaf.recv::<Vec<u8>>();
    }
    deaf.send(b"one");
    assert_eq!(sent(), 1, "a client that reads again is served again");
}

/// E03.
fn the_socket_file_has_its_mode_and_is_removed_with_the_server(world: &World) {
    for mode in [0o600, 0o666] {
        let server = world.serve_with(Options { mode: Some(mode), ..Options::default() }, echo);
        let files: Vec<_> = fs::read_dir(&world.places.folder).unwrap().map(|file| file.unwrap()).collect();
        assert_eq!(files.len(), 1);
        assert_eq!(files[0].metadata().unwrap().permissions().mode() & 0o777, mode);
        server.shutdown();
        assert_eq!(fs::read_dir(&world.places.folder).unwrap().count(), 0);
    }
}

/// E03.
fn a_server_removes_only_its_own_socket_file(world: &World) {
    let addr = world.place();
    let server = world.try_serve(&addr, Options::default(), echo).unwrap();
    let path = of_std(&addr).as_pathname().unwrap().to_owned();
    fs::remove_file(&path).unwrap();
    let _other = UnixDatagram::bind(&path).unwrap();
    server.shutdown();
    assert!(path.exists());
}

/// E03.
fn a_socket_file_of_a_dead_process_is_replaced_and_no_other_file(world: &World) {
    let addr = world.place();
    let path = of_std(&addr).as_pathname().unwrap().to_owned();
    drop(UnixDatagram::bind(&path).unwrap());
    let server = world.try_serve(&addr, Options::default(), echo).unwrap();
    assert_eq!(world.client(&server).ask(b"hello"), b"hello");
    server.shutdown();
    fs::write(&path, "precious").unwrap();
    let refused = world.try_serve(&addr, Options::default(), echo).err();
    assert!(matches!(refused, Some(BindError::NotASocket { .. })), "{refused:?}");
    assert_eq!(fs::read_to_string(&path).unwrap(), "precious");
}

/// E02: names that are too long, empty or contain a NUL; and their notation.
fn names_are_checked_before_anything_is_bound(world: &World) {
    assert!(Addr::unix_path(&[b'a'; 108]).is_err());
    assert!(Addr::unix_path(b"").is_err());
    assert!(Addr::unix_path(b"a\0b").is_err());
    assert_eq!(Addr::unix_path(b"/p").unwrap().to_string(), "unix:/p");
    assert_eq!(Addr::unix_abstract(b"a\0b").unwrap().to_string(), "unix:@a\\x00b");
    // This test runs for several adapters at once, and each needs a name of its own.
    static RUNS: AtomicU8 = AtomicU8::new(0);
    let run = [RUNS.fetch_add(1, Ordering::Relaxed)];
    let longest = [&b"swim-server-"[..], &std::process::id().to_le_bytes(), &run, &[b'a'; 90]].concat();
    let longest = Addr::unix_abstract(&longest).unwrap();
    let server = world.try_serve(&longest, Options::default(), echo).unwrap();
    assert_eq!(world.client(&server).ask(b"hello"), b"hello");
}
