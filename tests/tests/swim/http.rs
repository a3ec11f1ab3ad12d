//! `--http`: a page, metrics and probes.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;

use serde_json::Value;

use crate::process::{Swim, TIMEOUT, eventually, free_addr};
use crate::scratch::Scratch;

/// Address at which a node serves HTTP.
pub(crate) fn site(node: &mut Swim) -> SocketAddr {
    let reported = node.wait_for("http", |_| true);
    reported["addr"].as_str().and_then(|addr| addr.parse().ok()).expect("an address")
}

/// Sends a request and returns the whole response.
fn ask(addr: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(addr).expect("the node serves");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    stream.write_all(request.as_bytes()).expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    answer
}

/// Status and body of a page.
pub(crate) fn get(addr: SocketAddr, path: &str) -> (u16, String) {
    let answer = ask(addr, &format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"));
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
    (status, body.to_owned())
}

/// JSON object at this path.
pub(crate) fn object(addr: SocketAddr, path: &str) -> Value {
    let (status, body) = get(addr, path);
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).expect("JSON")
}

/// Reported troubles in the metrics, without symptoms: kind, member and subject.
pub(crate) fn troubles(addr: SocketAddr) -> Vec<String> {
    let metrics = get(addr, "/metrics").1;
    let labels = metrics.lines().filter_map(|line| line.strip_prefix("swim_trouble{cluster="));
    let labels = labels.filter(|labels| !labels.contains("symptom="));
    labels.map(|labels| labels.split('"').skip(3).step_by(2).collect::<Vec<_>>().join(" ")).collect()
}

#[test]
fn a_node_shows_its_members_and_its_counters() {
    let [mut alice, _bob] =
        Swim::cluster([("alice", "--plain --http 0 --set motd=</script>"), ("bob", "--plain")]);
    let addr = site(&mut alice);
    assert!(addr.ip().is_loopback());
    assert_eq!(get(addr, "/metrics").0, 200);
    // An event is counted after it is printed.
    for line in ["swim_members{state=\"alive\"} 2", "swim_events_total{event=\"joined\"} 2"] {
        let shows = |metrics: String| metrics.lines().any(|known| known == line);
        assert!(eventually(|| shows(get(addr, "/metrics").1)), "no {line}");
    }
    let state = object(addr, "/state");
    let mut names: Vec<_> =
        state["members"].as_array().expect("members").iter().map(|member| &member["name"]).collect();
    names.sort_by_key(ToString::to_string);
    assert_eq!(names, ["alice", "bob"]);
    let event = object(addr, &format!("/state?version={}&after={}", state["version"], state["last"]));
    assert!(event["members"].is_null() && event["events"] == serde_json::json!([]), "{event}");
}

#[test]
fn a_proxy_learns_of_a_new_member_as_soon_as_it_joins() {
    let mut alice = Swim::node("alice", "--plain --http 0 --set role=db");
    let addr = site(&mut alice);
    let list = |query: &str| object(addr, &format!("/members?status=alive&tag=role%3Dweb{query}"));
    let before = list("");
    assert_eq!(before["members"], serde_json::json!([]));
    let version = before["version"].as_str().expect("a version");
    assert_eq!(list(&format!("&version={version}&wait=1ms")), before);

    let mut bob = Swim::node("bob", &format!("--plain --set role=web --join {}", alice.addr()));
    let after = list(&format!("&version={version}&wait=110s"));
    assert_eq!(after["members"][0]["name"], "bob");
    assert_eq!(after["members"][0]["addr"], bob.place());

    for (query, why) in [
        ("role=web", "unknown parameter; /members supports status, name, tag, version and wait\n"),
        ("status=dead", "unknown status dead: expected alive, suspect, leaving, left or failed\n"),
        ("tag=web", "expected tag=KEY=VALUE, such as tag=role=web\n"),
        ("wait=60", "wait: time unit needed, for example 60sec or 60ms; expected a time like wait=60s\n"),
    ] {
        assert_eq!(get(addr, &format!("/members?{query}")), (400, why.into()));
    }
}

#[test]
fn the_page_runs_its_own_script_alone() {
    let mut node = Swim::node("alice", "--plain --http 127.0.0.1:0");
    let addr = site(&mut node);
    let marks = [0, 1].map(|_| {
        let answer = ask(addr, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
        let (_, rest) = answer.split_once("script-src 'nonce-").expect("a policy");
        let mark = rest.split('\'').next().expect("a mark").to_owned();
        assert!(mark.len() == 32 && answer.contains(&format!("<script nonce=\"{mark}\">")), "{answer}");
        mark
    });
    assert_ne!(marks[0], marks[1]);
}

#[test]
fn requests_with_a_foreign_host_or_origin_or_with_another_method_are_refused() {
    let mut node = Swim::node("alice", "--plain --http 0");
    let addr = site(&mut node);
    let uname = rustix::system::uname();
    let host = uname.nodename().to_str().expect("a name");
    for (request, status) in [
        (&*format!("GET /health HTTP/1.1\r\nHost: {host}:7980\r\n\r\n"), "200"),
        ("GET http://localhost/health HTTP/1.1\r\nHost: localhost\r\n\r\n", "200"),
        ("GET /health HTTP/1.0\r\n\r\n", "200"),
        ("OPTIONS /ready HTTP/1.0\r\n\r\n", "200"),
        ("GET / HTTP/1.1\r\nHost: evil.example\r\n\r\n", "421"),
        ("POST / HTTP/1.1\r\nHost: localhost\r\n\r\n", "405"),
        ("GET /nothing HTTP/1.1\r\nHost: localhost\r\n\r\n", "404"),
        ("\r\n\r\nhello\r\n\r\n", "400"),
        ("GET / HTTP/1.1\r\n\r\n", "400"),
        ("GET / HTTP/1.1\r\nHost: localhost\r\nHost: localhost\r\n\r\n", "400"),
        ("GET http://evil.example/ HTTP/1.1\r\nHost: localhost\r\n\r\n", "421"),
        ("HEAD / HTTP/1.1\r\nHost: evil.example\r\n\r\n", "421"),
    ] {
        let answer = ask(addr, request);
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{request}: {answer}");
        assert_eq!(answer.ends_with("\r\n\r\n"), request.starts_with("HEAD"), "{request}: {answer}");
    }
}

#[test]
fn a_node_is_ready_once_it_has_joined() {
    let mut alice = Swim::node("alice", "--plain --http 0");
    let first = site(&mut alice);
    assert_eq!(
        (get(first, "/health").0, get(first, "/ready").0),
        (200, 200),
        "the first of a cluster is ready"
    );
    let mut bob = Swim::node("bob", "--plain --http 0 --join 127.0.0.1:9");
    bob.wait_for("join_failed", |_| true);
    let second = site(&mut bob);
    assert_eq!((get(second, "/health").0, get(second, "/ready").0), (200, 503));
    let _carol = Swim::node("carol", &format!("--plain --join {}", bob.addr()));
    bob.wait_for_member("joined", "carol");
    assert_eq!(get(second, "/ready").0, 200);
}

/// Otherwise a load balancer would have no host left.
#[test]
fn the_last_remaining_member_is_ready_after_each_restart() {
    let (scratch, port) = (Scratch::new(), free_addr().port());
    let start = || {
        Swim::node(
            "alice",
            &format!(
                "--plain --http 0 --bind 127.0.0.1:{port} --join 127.0.0.1:9 --state {}",
                scratch.path("state")
            ),
        )
    };
    let mut alice = start();
    alice.wait_for("join_failed", |_| true);
    assert_eq!(get(site(&mut alice), "/ready").0, 503, "there may be others");
    let mut bob = Swim::node("bob", &format!("--plain --join 127.0.0.1:{port}"));
    bob.wait_for_member("joined", "alice");
    alice.wait_for_member("joined", "bob");
    // The node looks for other members after each save, so it has seen bob once it saves a second time.
    for tag in ["first-save", "second-save"] {
        alice.output(&format!("set {tag}=1"));
        let has_tag = |state: Vec<u8>| String::from_utf8_lossy(&state).contains(tag);
        assert!(eventually(|| std::fs::read(scratch.path("state")).is_ok_and(has_tag)));
    }
    bob.crash();
    alice.wait_for_member("failed", "bob");
    assert!(eventually(|| Path::new(&scratch.path("state.survivor")).exists()));
    for _ in 0..2 {
        alice.crash();
        alice = start();
        alice.wait_for("join_failed", |_| true);
        assert_eq!(get(site(&mut alice), "/ready"), (200, "the only member left\n".into()));
    }
}

#[test]
fn silent_clients_do_not_block_others() {
    tests::require::flood_of_clients(200);
    let mut node = Swim::node("alice", "--plain --http 0");
    let addr = site(&mut node);
    let silent: Vec<_> = (0..200).map(|_| TcpStream::connect(addr)).collect();
    assert_eq!(get(addr, "/health").0, 200);
    drop(silent);
}

#[test]
fn a_node_joins_although_its_http_port_is_in_use() {
    let taken = TcpListener::bind(free_addr()).expect("a port");
    let addr = taken.local_addr().expect("its address");
    let mut alice = Swim::node("alice", &format!("--plain --http {addr}"));
    alice.wait_for_warning(&format!("http: cannot listen on {addr}: "));
    let mut bob = Swim::node("bob", &format!("--plain --join {}", alice.addr()));
    bob.wait_for_member("joined", "alice");
    drop(taken);
    assert_eq!(site(&mut alice), addr);
    assert_eq!(get(addr, "/health").0, 200);
}

#[test]
fn prometheus_gets_each_instance_with_labels_and_traefik_the_healthy_ones() {
    let mut alice = Swim::node(
        "alice",
        "--plain --http 0 --set service/web=81 --set service/a.b@c=1 --zone eu --set a-b.c=\"x",
    );
    let join = format!("--plain --join {}", alice.addr());
    let sick = Swim::node_with("sick", &join, &["--set", "service/web=82 failing: status 503"]);
    let mut resting = Swim::node("resting", &format!("{join} --set service/web=83"));
    resting.addr();
    resting.output("maintenance 1h");
    let addr = site(&mut alice);
    let listed = || {
        let groups = object(addr, "/services?service=web");
        let line = |group: &Value| {
            let label =
                |name| group["labels"][format!("__meta_swim_{name}")].as_str().expect(name).to_owned();
            format!("{} {}", group["targets"][0], ["member", "health", "maintenance"].map(label).join(" "))
        };
        groups.as_array().expect("a list").iter().map(line).collect::<Vec<_>>()
    };
    let expected = [
        "\"127.0.0.1:81\" alice healthy false",
        "\"127.0.0.1:83\" resting healthy true",
        "\"127.0.0.1:82\" sick unhealthy false",
    ];
    assert!(eventually(|| listed() == expected), "{:?}", listed());
    let labels = &object(addr, "/services")[0]["labels"];
    assert_eq!([&labels["__meta_swim_zone"], &labels["__meta_swim_tag_a_b_c"]], ["eu", "\"x"]);
    let traefik = object(addr, "/services/traefik");
    let servers = serde_json::json!({"web": {"loadBalancer": {"servers": [{"url": "http://127.0.0.1:81"}]}}});
    assert_eq!(traefik["http"]["services"], servers);

    sick.crash();
    resting.leave();
    assert!(eventually(|| listed() == [expected[0], "\"127.0.0.1:82\" sick failed false"]), "{:?}", listed());
    assert_eq!(get(addr, "/services?name=web").0, 400);
}
