//! `[[service]]`: health checks of services, and their registers.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use crate::handlers::pipe;
use crate::http::{site, troubles};
use crate::process::{Swim, TIMEOUT, process_exists};
use crate::scratch::Scratch;

const LATE: &str = "no response within 5 s";

/// A server that handles connections one after the other until the tests end.
fn serve(mut answer: impl FnMut(TcpStream) + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let addr = listener.local_addr().expect("it is bound");
    thread::spawn(move || listener.incoming().map_while(Result::ok).for_each(&mut answer));
    addr
}

/// A web server that responds with these status codes in turn. The receiver gets the first line of each request.
fn web(statuses: &'static [u16]) -> (SocketAddr, mpsc::Receiver<String>) {
    let (sender, receiver) = mpsc::channel();
    let mut statuses = statuses.iter();
    let addr = serve(move |mut stream| {
        let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let first = lines.next().unwrap_or_default();
        lines.find(String::is_empty);
        let Some(status) = statuses.next() else { return };
        let _gone = write!(stream, "HTTP/1.1 {status} Word\r\nContent-Length: 0\r\n\r\n");
        let _ended = sender.send(first);
    });
    (addr, receiver)
}

/// A node that checks these services each second.
fn node(more: &str, services: &[&str]) -> Swim {
    let run = "run --json --name alice --plain --bind 127.0.0.1:0 --check-interval 1s";
    let services = services.join("\n");
    Swim::start_in(&[("SWIM_SERVICE", &services)], run.split(' ').chain(more.split_whitespace()))
}

/// The next value of a service's register.
fn next(node: &mut Swim, name: &str) -> String {
    let key = format!("service/{name}");
    let reported = node.wait_for_new(&key, |event| event["event"] == "updated" && event["key"] == *key);
    reported["value"].as_str().expect("it is checked").to_owned()
}

/// Waits until the register of a service has this value.
fn wait_for(node: &mut Swim, name: &str, value: Option<&str>) {
    let key = format!("service/{name}");
    node.wait_for("updated", |event| event["key"] == *key && event["value"].as_str() == value);
}

#[test]
fn a_failing_web_server_is_marked_unhealthy_and_a_flapping_one_causes_no_updates() {
    let (addr, requests) = web(&[503, 200, 503, 503, 200, 500, 500, 500, 200, 500, 200, 200]);
    let mut alice = node("", &[&format!("web:8080=http://{addr}/health?a=b#top")]);
    let mut bob = Swim::node("bob", &format!("--plain --join {}", alice.addr()));
    let reported = [(); 4].map(|()| next(&mut alice, "web"));
    assert_eq!(reported, ["8080 failing: status 503", "8080", "8080 failing: status 500", "8080"]);
    assert_eq!(requests.recv_timeout(TIMEOUT).as_deref(), Ok("GET /health?a=b HTTP/1.1"));
    bob.wait_for("updated", |event| event["key"] == "service/web" && event["value"] == "8080");
    // The server has no more status codes.
    assert_eq!(next(&mut alice, "web"), "8080 failing: the response is not HTTP");
}

#[test]
fn the_register_of_an_unhealthy_service_has_a_short_reason() {
    let mut kept = Vec::new();
    let silent = serve(move |stream| kept.push(stream));
    let slow = serve(|mut stream| {
        for byte in b"HTTP/1.1 200 OK\r\n\r\n" {
            if stream.write_all(&[*byte]).is_err() {
                return;
            }
            thread::park_timeout(Duration::from_secs(1));
        }
    });
    let large = serve(|mut stream| while stream.write_all(&[b'x'; 4_096]).is_ok() {});
    let endless = serve(|mut stream| {
        let _gone = stream.write_all(b"HTTP/1.1 204 \r\n");
        while stream.write_all(b"a: b\r\n").is_ok() {}
    });
    let (moved, _requests) = web(&[302; 100]);
    let cases = [
        (format!("http://{silent}"), LATE),
        (format!("tcp://{silent}"), ""),
        (format!("http://{slow}"), LATE),
        (format!("http://{large}"), "the response is not HTTP"),
        (format!("http://{endless}"), ""),
        (format!("http://{moved}"), "status 302, a redirect"),
        ("http://127.0.0.1:1/".into(), "Connection refused"),
        ("sleep 600".into(), LATE),
        ("yes | head -c 1000000; printf 'no \\033[2Jdisk\\n\\n'; exit 4".into(), "exit status: 4"),
        ("yes".into(), LATE),
        ("exit 3".into(), "exit status: 3"),
    ];
    let services: Vec<_> =
        cases.iter().enumerate().map(|(number, (check, _))| format!("s{number}:80={check}")).collect();
    let mut alice = node("", &services.iter().map(String::as_str).collect::<Vec<_>>());
    for (number, (_, why)) in cases.iter().enumerate() {
        let expected = if why.is_empty() { "80".into() } else { format!("80 failing: {why}") };
        wait_for(&mut alice, &format!("s{number}"), Some(&expected));
    }
    // A kill would leave the running checks behind.
    assert_eq!(alice.leave().code(), Some(0));
}

#[test]
fn a_check_ends_with_its_node() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let alice = node("", &[&format!("web:80=echo $$ > {pipe}; exec sleep 600")]);
    let check = lines.recv_timeout(TIMEOUT).expect("its number");
    assert_eq!(alice.leave().code(), Some(0));
    assert!(!process_exists(&check));
}

#[test]
fn a_leaving_node_first_removes_its_services() {
    let mut alice = node("", &["web:80=true"]);
    wait_for(&mut alice, "web", Some("80"));
    let events = alice.leave().events();
    let out = events.iter().position(|event| event["key"] == "service/web" && event["value"].is_null());
    let left = events.iter().position(|event| event["event"] == "has_left");
    assert!(out.is_some() && out < left, "{events:?}");
}

#[test]
fn a_reload_updates_configured_services_and_keeps_those_of_programs() {
    let scratch = Scratch::new();
    let base = "name = 'alice'\nbind = '127.0.0.1:0'\nplain = true\n";
    let service = |name: &str, port: u16, check: &str| {
        format!("[[service]]\nname = '{name}'\nport = {port}\ncheck = '{check}'\n")
    };
    let mut alice = scratch.start(&[base, &service("web", 80, "true"), &service("old", 81, "true")].concat());
    wait_for(&mut alice, "web", Some("80"));
    wait_for(&mut alice, "old", Some("81"));
    alice.output("set service/cron=99");
    // The check changes, but the service stays available.
    let known = alice.lines.len();
    let second = [base, &service("web", 80, "exit 0"), &service("new", 82, "false")].concat();
    assert_eq!(scratch.reload(&mut alice, &second)["event"], "reloaded");
    wait_for(&mut alice, "old", None);
    wait_for(&mut alice, "new", Some("82 failing: exit status: 1"));
    let members = alice.output("members");
    let tags = "service/cron=99,service/new=82 failing: exit status: 1,service/web=80";
    assert!(members.contains(tags), "{members}");
    assert!(alice.events()[known..].iter().all(|event| event["key"] != "service/web"), "{:?}", alice.lines);
}

#[test]
fn an_invalid_service_is_refused_with_its_line_and_advice() {
    let scratch = Scratch::new();
    let web = "plain = true\n[[service]]\nname = 'web'\nport = 80\ncheck = 'true'\n";
    for (more, line, why) in [
        (
            "[[service]]\nname = 'Web'\nport = 81\ncheck = 'x'",
            6,
            "two services have the name web; rename one of them",
        ),
        (
            "[[service]]\nname = 'a_b'\nport = 81\ncheck = 'x'",
            6,
            "'a_b': a service name has at most 56 letters",
        ),
        (
            "[[service]]\nname = 'db'\nport = 81\ncheck = 'https://db/'",
            6,
            "db: 'https://db/': use a command for HTTPS",
        ),
        ("[[service]]\nname = 'db'\nport = 81", 6, "missing check, as in "),
        (
            "interval = '5s'",
            2,
            "unknown field interval, expected name and port and check; other settings must be above [[service]]",
        ),
    ] {
        let file = scratch.file("swim.toml", &format!("{web}{more}\n"));
        let ended = Swim::run(["config", "--check", &file]);
        let expected = format!("error: {file}:{line}: service: {why}");
        assert!(ended.code() == Some(2) && ended.stderr.starts_with(&expected), "{}", ended.stderr);
    }
    let file = scratch.file("swim.toml", &format!("set = {{ 'service/web' = '80' }}\n{web}"));
    let ended = Swim::run(["config", "--check", &file]);
    assert!(
        ended.stderr.ends_with("service/web is also given in set; remove one of them"),
        "{}",
        ended.stderr
    );
}

#[test]
fn a_member_without_room_for_a_service_reports_it_once_and_retries() {
    let registers: String = (0..62).map(|number| format!(" --set key-{number}=v")).collect();
    let mut alice = node(&registers, &["web:80=true", "db:81=true"]);
    alice.wait_for_warning("service/");
    alice.output("unset key-1 key-2");
    wait_for(&mut alice, "web", Some("80"));
    wait_for(&mut alice, "db", Some("81"));
    let ended = alice.leave();
    assert!(!ended.stderr.contains("cannot publish"), "{}", ended.stderr);
}

#[test]
fn a_failing_service_is_reported_whoever_set_its_register() {
    let mut alice = Swim::node("alice", "--plain --http 0");
    let addr = site(&mut alice);
    for (value, reported) in [("80", &[][..]), ("80 failing: disk full", &["service alice web"])] {
        alice.start_command(["set", &format!("service/web={value}")]).end().success();
        assert_eq!(troubles(addr), reported, "{value}");
    }
    let checked = alice.command("check");
    assert_eq!(checked.code(), Some(1));
    assert!(
        checked.lines.concat().contains("alice\tservice web is unhealthy: disk full; "),
        "{:?}",
        checked.lines
    );
}

#[test]
fn a_failing_service_is_reported_by_all_members() {
    let mut alice = node("", &["web:80=false"]);
    let mut bob = Swim::node("bob", &format!("--plain --http 0 --join {}", alice.addr()));
    bob.wait_for("updated", |event| event["key"] == "service/web");
    assert!(troubles(site(&mut bob)).contains(&"service alice web".into()));
}

#[test]
fn a_users_register_with_the_prefix_of_services_stays_until_the_member_has_left() {
    let mut alice = Swim::node("alice", "--plain --set service/web=8080");
    let mut bob = Swim::node("bob", &format!("--plain --join {}", alice.addr()));
    bob.wait_for("updated", |event| event["key"] == "service/web");
    alice.wait_for_member("joined", "bob");
    assert_eq!(alice.leave().code(), Some(0));
    bob.wait_for_member("left", "alice");
    assert!(!bob.events().iter().any(|event| event["key"] == "service/web" && event["value"].is_null()));
}

#[test]
fn the_output_of_a_failed_check_is_logged_and_not_published() {
    let mut alice = node("", &["db:80=echo no route to postgres://app:hunter2@db; exit 2"]);
    wait_for(&mut alice, "db", Some("80 failing: exit status: 2"));
    alice.wait_for_warning("hunter2");
    assert!(!alice.output("members --json").contains("hunter2"));
}
