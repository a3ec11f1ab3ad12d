//! Commands for a running node.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serf_rpc::{Client, Error, Query, Record};
use swim_core::{Key, REGISTERS_MAX};

use crate::handlers::{lines_until, pipe};
use crate::http::{site, troubles};
use crate::process::{PATIENT, Swim, TIMEOUT, eventually, free_addr};
use crate::scratch::Scratch;

#[test]
fn commands_query_and_change_a_running_node() {
    let [mut alice, mut bob] =
        [("alice", "--plain --set role=web"), ("bob", "--plain")].map(|(name, more)| Swim::node(name, more));
    bob.addr();
    assert_eq!(bob.output(&format!("join {}", alice.addr())), "joined through 1 of 1 member");
    bob.wait_for_member("joined", "alice");
    alice.wait_for_member("joined", "bob");

    bob.output("set role=db weight=3");
    bob.output("unset weight");
    alice.wait_for("updated", |reported| reported["key"] == "weight" && reported["value"].is_null());
    let listed = alice.output("members");
    assert_eq!(listed.lines().count(), 2, "{listed}");
    assert!(listed.lines().all(|line| line.split('\t').nth(2) == Some("alive")), "{listed}");
    let web = alice.output("members --tag role=w.b --json");
    assert!(web.contains(r#""name":"alice""#) && !web.contains("bob"), "{web}");
    assert!(alice.output("info").contains("members = 2"));
    assert_eq!(alice.output("reachability"), "2 of 2 members responded");

    assert!(bob.output("leave").contains("has left"));
    assert_eq!(bob.end().code(), Some(0));
    alice.wait_for_member("left", "bob");
    assert!(alice.output("members --status left").starts_with("bob\t"));
}

#[test]
fn members_send_events_and_respond_to_queries() {
    let [alice, bob] = Swim::cluster([("alice", "--plain"), ("bob", "--plain")]);
    let mut answering = Client::connect_unix(bob.socket(), None).expect("a node");
    answering.stream("user:deploy,query:version").expect("a filter");
    let answering = thread::spawn(move || {
        let (mut events, mut queries) = (Vec::new(), 0);
        while events.len() < 2 || queries == 0 {
            match answering.next_record().expect("a record").1 {
                Record::User { payload, .. } => events.push(payload),
                Record::Query { id, payload, .. } => {
                    answering
                        .respond(id, &[b"1.2 ", &*payload, b"\x1b[2J\n"].concat())
                        .expect("it is awaited");
                    assert!(matches!(answering.respond(id, b"again"), Err(Error::Refused(_))));
                    queries += 1;
                }
                _ => {}
            }
        }
        events
    });
    // It takes a moment until a member knows that another one accepts queries. Until then this ends at once.
    let mut answer = String::new();
    assert!(eventually(|| {
        answer = alice.output("query version now --node bob --timeout 1h");
        !answer.is_empty()
    }));
    assert_eq!(answer, "bob: 1.2 now\\u{1b}[2J", "control characters are escaped");
    for event in ["other", "deploy v1 --no-coalesce", "deploy v2 --no-coalesce"] {
        alice.output(&format!("event {event}"));
    }
    assert_eq!(answering.join().expect("it got all"), [b"v1", b"v2"]);
}

#[test]
fn a_payload_can_be_read_from_the_standard_input_up_to_its_limit() {
    let [alice] = Swim::cluster([("alice", "--plain --on query:echo=cat")]);
    let socket = alice.socket();
    let echo = |len: usize| {
        let input = ["sh", "-c", "head -c $0 /dev/zero | tr '\\0' x | \"$@\"", &len.to_string()];
        Swim::start_wrapped(&input, ["query", "echo", "--stdin", "--timeout", "1h", "--rpc", &socket]).end()
    };
    let most = 9 * 1024 - "echo".len();
    assert_eq!(echo(most).lines, [format!("alice: {}", "x".repeat(most))]);
    assert!(echo(most + 1).refused(1).contains("name and payload exceed the limit of 9216 bytes"));
    assert!(echo(1 << 20).refused(1).contains("standard input exceeds 9216 bytes"));
    assert_eq!(alice.output("query echo - --timeout 1h"), "alice: -");
    assert!(alice.command("event deploy v1 --stdin").refused(2).contains("cannot be used with"));
}

#[test]
fn streaming_commands_end_when_their_output_is_closed() {
    let [alice] = Swim::cluster([("alice", "--plain")]);
    for args in ["members --watch", "monitor"] {
        let (reader, writer) = io::pipe().expect("a pipe");
        let goes_on = Swim::start_into(writer, args.split(' ').chain(["--rpc", &alice.socket()]));
        let mut first = String::new();
        BufReader::new(reader).read_line(&mut first).expect("a line");
        assert!(first.contains("alice"), "{args}: {first}");
        let ended = goes_on.end();
        assert_eq!((ended.code(), &*ended.stderr), (Some(0), ""), "{args}");
    }
}

#[test]
fn commands_without_an_effect_report_that() {
    let scratch = Scratch::new();
    let mut alice = Swim::node("alice", &format!("--set role=web {}", scratch.key("cluster.key")));
    let own = alice.addr();
    let warned = |args: &str| alice.command(args).success().stderr;
    assert!(warned("unset rolle").contains("no tag rolle"));
    assert!(alice.command("force-leave bob").refused(1).contains("unknown member bob"));
    assert!(warned("force-leave alice").contains("alice is alive"));
    assert!(warned("query up --tag role=we").contains("the query was not sent"));
    for (args, code, why) in [
        ("keys remove old.key", 1, "old.key is neither a file"),
        ("keys remove 0123", 1, "nor the beginning of exactly one key"),
        (&format!("join {own}"), 1, "is this node itself"),
    ] {
        let ended = alice.command(args);
        assert!(ended.refused(code).contains(why), "{args}: {}", ended.stderr);
    }
    assert!(alice.start_command(["event", ""]).end().refused(2).contains("a value is required"));
}

#[test]
fn a_meaningless_argument_causes_a_warning() {
    let [alice] = Swim::cluster([("alice", "--plain")]);
    for (args, why) in [
        ("set maintenance=2h", Some("maintenance = 2h has no end")),
        ("set service/a.b=8080", Some("use letters, digits and hyphens")),
        ("set service/web=8080", None),
        ("members --status fail.*", None),
        ("members --status suspect", None),
    ] {
        let warning = alice.command(args).success().stderr;
        assert!(warning.contains(why.unwrap_or_default()), "{args}: {warning}");
        assert_eq!(warning.is_empty(), why.is_none(), "{args}: {warning}");
    }
    assert!(alice.command("set service/web=http").refused(2).contains("does not begin with a port"));
}

#[test]
fn an_address_without_a_node_is_reported_with_the_addresses_of_running_nodes() {
    let scratch = Scratch::new();
    let folder = scratch.path("runtime");
    fs::create_dir(&folder).expect("a folder");
    let mut alice = node_in(&folder, "db-1", "");
    let _bob = node_in(&folder, "db-2", "");
    assert!(eventually(|| sockets(&folder).len() == 2));
    let members = |rpc: &str| Swim::run_in(&[("XDG_RUNTIME_DIR", &folder)], ["members", "--rpc", rpc]);
    let mistyped = members("db2");
    assert!(mistyped.refused(1).contains(" on this host, only "), "{}", mistyped.stderr);
    assert!(mistyped.stderr.contains("db-1, db-2"), "{}", mistyped.stderr);
    assert!(members(&alice.addr().to_string()).refused(1).contains("the address in its setting rpc"));
}

#[test]
fn a_socket_may_be_given_by_its_relative_path() {
    let scratch = Scratch::new();
    let here = ["sh", "-c", "cd \"$0\" && exec \"$@\"", &scratch.path("")];
    let run = "run --name alice --bind 127.0.0.1:0 --plain --json --rpc db-1.sock";
    let mut alice = Swim::start_wrapped(&here, run.split(' '));
    alice.place();
    let members = |rpc: &str| Swim::start_wrapped(&here, ["members", "--rpc", rpc]).end();
    for path in ["db-1.sock", "./db-1.sock", "unix:db-1.sock", &scratch.path("db-1.sock")] {
        assert_eq!(members(path).success().lines.len(), 1, "{path}");
    }
    let why = "no node accepts commands at db-2.sock in the current directory. Give the full path of its socket, or its \
         name";
    assert!(members("db-2.sock").refused(1).contains(why));
}

#[test]
fn a_query_ends_when_no_response_can_follow() {
    let [alice, _bob] = Swim::cluster([("alice", "--plain --on query:up=true"), ("bob", "--plain")]);
    for name in ["up", "unheard-of"] {
        // The query must end long before its timeout.
        let asked = alice.command(&format!("query {name} --timeout 1h")).success();
        assert_eq!(asked.lines, [""; 0]);
        assert!(asked.stderr.contains(&format!("no member responded to {name}")), "{}", asked.stderr);
    }
}

#[test]
fn the_log_of_a_node_can_be_followed_at_any_level() {
    let [alice] = Swim::cluster([("alice", "--plain")]);
    let mut log = alice.start_command(["monitor", "--level", "debug"]);
    log.wait_for_text("[INFO] joined alice");
    let mut value = 0;
    // The monitor may start with older lines.
    while !log.lines.iter().any(|line| line.contains("[DEBUG]")) {
        value += 1;
        alice.output(&format!("set try={value}"));
        log.wait_for_text("try = ");
    }
    let json = alice.output("members --json");
    assert!(json.contains(r#""since":"#), "{json}");
}

#[test]
fn a_node_has_as_many_tags_as_leave_room_for_its_version_and_for_events() {
    let values: String = (2..REGISTERS_MAX).map(|number| format!(" --set key-{number}=v")).collect();
    let [alice] = Swim::cluster([("alice", &format!("--plain {values}"))]);
    alice.output("event deploy");
    alice.output("set key-2=w");
    assert!(alice.command("set more=v").refused(1).contains("62 tags"));
    assert!(
        Swim::node("bob", &format!("--plain {values} --set more=v")).end().refused(2).contains("62 tags")
    );
}

#[test]
fn commands_over_tcp_need_a_token_or_the_choice_of_none_also_on_this_host() {
    let rpc = free_addr().to_string();
    let refused = Swim::node("alice", &format!("--plain --rpc {rpc}")).end();
    assert!(refused.refused(2).contains("every user of this host"), "{}", refused.stderr);
    let _alice = Swim::cluster([("alice", &format!("--plain --rpc {rpc} --rpc-auth-file none"))]);
    Swim::run(["members", "--rpc", &rpc]).success();
    let open =
        Swim::run("config --check --name a --plain --rpc 0.0.0.0:7373 --rpc-auth-file none".split(' '));
    assert!(open.refused(2).contains("from other hosts"), "{}", open.stderr);
}

#[test]
fn a_huge_request_is_refused_with_the_limit() {
    let [alice] = Swim::cluster([("alice", "--plain")]);
    let mut client = Client::connect_unix(alice.socket(), None).expect("a node");
    client.event("small", b"x", false).expect("it is sent");
    let refused = client.event("huge", &vec![b'x'; 1 << 20], false);
    assert!(matches!(&refused, Err(Error::Refused(why)) if why.text.contains("128 KiB")), "{refused:?}");
}

#[test]
fn a_node_accepts_commands_only_with_the_token() {
    let scratch = Scratch::new();
    let (token, other) = (scratch.file("token", "s3cret\n"), scratch.file("other", "guess"));
    let [alice] = Swim::cluster([("alice", &format!("--plain --rpc-auth-file {token}"))]);
    assert!(alice.output(&format!("members --rpc-auth-file {token}")).starts_with("alice\t"));
    for wrong in ["members".to_owned(), format!("members --rpc-auth-file {other}")] {
        assert!(alice.command(&wrong).refused(1).contains("token"));
    }
    let open = Swim::run(["run", "--name", "a", "--bind", "127.0.0.1:0", "--plain", "--rpc", "0.0.0.0:7373"]);
    assert!(open.refused(2).contains("rpc_auth_file"), "{}", open.stderr);
}

#[test]
fn each_token_has_its_own_permissions() {
    let scratch = Scratch::new();
    let tokens = scratch.file("tokens", "watch read t1\nci send t2\nops all s3cret\n");
    let [mut alice] = Swim::cluster([("alice", &format!("--plain --rpc-auth-file {tokens}"))]);
    let [watch, ci] = ["watch read t1", "t2"].map(|line| scratch.file(&line[..2], line));
    for (token, allowed, refusals) in [
        (
            &watch,
            &["members", "check", "reachability", "info", "store list"][..],
            &[("event deploy", "watch may not send events"), ("query up", "watch may not send queries")][..],
        ),
        (
            &ci,
            &["members", "event deploy"],
            &[
                ("keys remove 0123456789abcdef", "ci may not change keys"),
                ("set role=db", "ci may not change values"),
                ("maintenance 2h", "ci may not change values"),
                ("leave", "ci may not make a node leave"),
            ],
        ),
        (&scratch.file("ops", "s3cret"), &["set role=db"], &[]),
    ] {
        for args in allowed {
            alice.output(&format!("{args} --rpc-auth-file {token}"));
        }
        for (args, why) in refusals {
            let ended = alice.command(&format!("{args} --rpc-auth-file {token}"));
            assert!(ended.refused(1).contains(why), "{}", ended.stderr);
        }
    }
    let reported = alice.wait_for("command", |event| event["command"] == "event deploy");
    assert!(reported["by"].as_str().is_some_and(|by| by.starts_with("ci (")), "{reported}");
}

/// Starts a node with its command socket at the default path in this runtime folder.
pub(crate) fn node_in(folder: &str, name: &str, more: &str) -> Swim {
    let args = format!("run --name {name} --bind 127.0.0.1:0 --plain --json {more}");
    let mut node = Swim::start_in(&[("XDG_RUNTIME_DIR", folder)], args.split_whitespace());
    node.place();
    node
}

fn sockets(folder: &str) -> Vec<String> {
    let files = fs::read_dir(format!("{folder}/swim")).expect("a node made it");
    let mut names: Vec<_> =
        files.map(|file| file.expect("a file").file_name().into_string().expect("UTF-8")).collect();
    names.sort();
    names
}

#[test]
fn a_node_removes_its_socket_after_any_signal_or_command_to_end() {
    let scratch = Scratch::new();
    let folder = scratch.path("");
    let mut bob = Swim::node("bob", "--plain");
    let start = |more: &str| {
        let node = node_in(&folder, "alice", more);
        assert_eq!(sockets(&folder), ["alice.sock"]);
        node
    };

    assert_eq!(start("").leave().code(), Some(0));
    assert!(sockets(&folder).is_empty(), "after a SIGTERM");

    let node = start("");
    assert_eq!(Swim::run_in(&[("XDG_RUNTIME_DIR", &folder)], ["leave", "--rpc", "alice"]).code(), Some(0));
    assert_eq!(node.end().code(), Some(0));
    assert!(sockets(&folder).is_empty(), "after a command");

    // No member confirms the leave, so the node waits for a second signal.
    let mut node = start(&format!("--leave-timeout 60s --join {}", bob.addr()));
    node.wait_for_member("joined", "bob");
    bob.wait_for_member("joined", "alice");
    bob.signal(Signal::STOP);
    while !node.has_ended(Duration::from_secs(1)) {
        node.signal(Signal::TERM);
    }
    assert_eq!(node.end().code(), Some(128 + 15));
    assert!(sockets(&folder).is_empty(), "after a second SIGTERM");
}

#[test]
fn a_node_can_start_again_once_the_command_to_leave_has_ended() {
    let scratch = Scratch::new();
    let more = format!("--plain --rpc {} --state {}", scratch.path("alice.sock"), scratch.path("state"));
    let mut first = Swim::node("alice", &format!("{more} --http {}", free_addr()));
    let (bind, http) = (first.addr(), site(&mut first));
    Swim::run(["leave", "--rpc", &scratch.path("alice.sock")]).success();
    let mut again = Swim::node("alice", &format!("{more} --bind {bind} --http {http}"));
    assert_eq!(again.addr(), bind);
    assert_eq!(first.end().code(), Some(0));
}

#[test]
fn a_node_replaces_the_socket_of_a_killed_one_with_its_name() {
    let scratch = Scratch::new();
    let folder = scratch.path("");
    let start = || node_in(&folder, "alice", "");
    let killed = [start(), start()];
    assert_eq!(sockets(&folder), ["alice-2.sock", "alice.sock"]);
    killed.into_iter().for_each(Swim::crash);
    let _nodes = [start(), start()];
    assert_eq!(sockets(&folder), ["alice-2.sock", "alice.sock"]);
}

#[test]
fn two_nodes_with_one_name_have_separate_sockets_and_commands_require_a_choice() {
    let scratch = Scratch::new();
    let folder = scratch.path("");
    let environment = [("XDG_RUNTIME_DIR", &*folder), ("TMPDIR", &*folder)];
    let start = || node_in(&folder, "a@b", "");
    // If other nodes run on this machine, the message also lists them.
    let choices = || {
        let ended = Swim::run_in(&environment, ["members"]);
        match ended.lines.iter().any(|line| line.starts_with("a@b\t")) {
            true => 1,
            false => ended.refused(2).matches(&format!("--rpc {folder}")).count(),
        }
    };
    let first = start();
    assert_eq!(choices(), 1);
    let second = start();
    assert_eq!(choices(), 2);
    let named = Swim::run_in(&environment, ["members", "--rpc", "a@b"]);
    let which = named.refused(2);
    assert!(
        which.contains("several nodes with the name a@b") && which.matches("--rpc ").count() == 2,
        "{which}"
    );
    let unknown = Swim::run_in(&environment, ["members", "--rpc", "carol"]);
    assert!(unknown.refused(1).contains("there is no node carol"), "{}", unknown.stderr);
    first.crash();
    assert_eq!(choices(), 1, "the socket file of a killed node is skipped");
    drop(second);
}

#[test]
fn the_error_for_another_users_node_contains_its_address() {
    // Without this, root could read all folders.
    let wrap = ["unshare", "--user", "env"];
    if !std::process::Command::new(wrap[0])
        .args(&wrap[1..])
        .output()
        .is_ok_and(|ended| ended.status.success())
    {
        tests::cannot_run("user namespaces are not available");
    }
    let scratch = Scratch::new();
    let (session, folder) = (scratch.path("run"), scratch.path("run/swim"));
    fs::create_dir_all(&folder).expect("a folder");
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o000)).expect("it is ours");
    let environment = format!("XDG_RUNTIME_DIR={session}");
    let asked =
        Swim::start_wrapped(&[&wrap[..], &[&environment]].concat(), ["members", "--rpc", "carol"]).end();
    // Otherwise only root could remove the folder.
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o700)).expect("it is ours");
    assert!(asked.refused(1).contains(&format!("This user cannot access {folder}")), "{}", asked.stderr);
}

#[test]
fn a_name_refers_to_the_node_in_the_sessions_folder_first() {
    let scratch = Scratch::new();
    // The folder with the lower precedence is first in alphabetical order.
    let (session, other) = (scratch.path("b"), scratch.path("a"));
    let folder = format!("{other}/swim-{}", rustix::process::geteuid().as_raw());
    fs::create_dir_all(&folder).expect("a folder");
    fs::create_dir(&session).expect("a folder");
    let _other = node_in(&other, "alice", &format!("--set its=other --rpc {folder}/alice.sock"));
    let _own = node_in(&session, "alice", "--set its=own");
    let environment = [("XDG_RUNTIME_DIR", &*session), ("TMPDIR", &*other)];
    let asked = Swim::run_in(&environment, ["members", "--rpc", "alice"]);
    assert!(asked.lines[0].contains("its=own"), "{:?} {}", asked.lines, asked.stderr);
}

#[test]
fn malformed_input_and_idle_clients_do_not_disturb_others() {
    let [alice] = Swim::cluster([("alice", "--plain")]);
    let connect = || UnixStream::connect(alice.socket()).expect("it listens");
    let handshake = b"\x82\xa7Command\xa9handshake\xa3Seq\x00\x81\xa7Version\x01";
    let command = |name: &str| {
        [
            b"\x82\xa3Seq\x01\xa7Command",
            &[0xa0 | u8::try_from(name.len()).expect("it is short")][..],
            name.as_bytes(),
        ]
        .concat()
    };

    // All of these connections are closed, with or without a response.
    let invalid: BTreeMap<&str, Vec<u8>> = [
        ("garbage", vec![0xc1; 100]),
        ("http", b"GET / HTTP/1.1\r\n\r\n".into()),
        ("a header that is not a map", vec![0x93, 1, 2, 3]),
        ("a header of 4 GiB", [&b"\x82\xa7Command\xdb\xff\xff\xff\xff"[..], &[b'x'; 4_096]].concat()),
        ("no handshake", command("members")),
        ("no such command", [&handshake[..], &command("explode")].concat()),
    ]
    .into();
    for (what, bytes) in invalid {
        let mut client = connect();
        client.set_read_timeout(Some(TIMEOUT)).expect("a time");
        client.write_all(&bytes).expect("it is taken");
        // The connection may be reset, because some bytes remain unread.
        let mut rest = Vec::new();
        let closed = client.read_to_end(&mut rest);
        assert!(closed.is_ok_and(|len| len < 1_000) || rest.len() < 1_000, "{what}");
    }

    let mut half = connect();
    half.write_all(&handshake[..20]).expect("it is taken");
    let mut deaf = connect();
    deaf.write_all(handshake).expect("it is taken");
    deaf.set_nonblocking(true).expect("a socket");
    let flood = command("members").repeat(1_000);
    while deaf.write(&flood).is_ok() {}

    let mut polite = Client::connect_unix(alice.socket(), None).expect("it still listens");
    let mut query = Query {
        name: "\"quoted\"\r\n\x1b[2J".into(),
        payload: vec![0xff, 0, 0xfe],
        filter_tags: [("role".into(), "(".into())].into(),
        ..Query::default()
    };
    assert!(
        matches!(polite.query(query.clone()), Err(Error::Refused(_))),
        "this is not a regular expression"
    );
    polite.stream("query").expect("a filter");
    query.filter_tags.clear();
    polite.query(query.clone()).expect("any name");
    let (name, payload) = loop {
        match polite.next_record().expect("a record").1 {
            Record::Query { name, payload, .. } => break (name, payload),
            Record::Done => {
                polite.query(query.clone()).expect("any name");
            }
            _ => {}
        }
    };
    assert_eq!((name, payload), (query.name, query.payload));
    assert_eq!(polite.members().expect("an answer").len(), 1);
}

#[test]
fn a_member_that_missed_a_new_key_is_listed() {
    let scratch = Scratch::new();
    let [old, _new] = ["old.key", "new.key"].map(|name| scratch.encrypting_key(name));
    // A member that does not respond is declared dead only after this test.
    let more = format!("{old} --probe-interval 1h");
    let [alice, bob] = Swim::cluster([("alice", &more), ("bob", &more)]);
    bob.signal(Signal::STOP);
    let ended = alice.command(&format!("keys install {}", scratch.path("new.key")));
    assert!(ended.refused(1).contains("did not succeed on all members"), "{}", ended.stderr);
    assert_eq!(ended.lines, ["bob: no response", "1 of 2 members have the key"]);
}

#[test]
fn the_key_of_a_running_cluster_is_replaced() {
    let scratch = Scratch::new();
    let [own, _] = ["old.key", "new.key"].map(|name| scratch.encrypting_key(name));
    let new = scratch.path("new.key");
    let [alice, bob] = Swim::cluster([("alice", &own), ("bob", &own)]);
    let keys = |node: &Swim| -> Vec<(String, String)> {
        let listed = node.output("keys list");
        let pairs = listed.lines().filter_map(|line| {
            let mut columns = line.split('\t');
            Some((columns.next()?.into(), columns.next()?.into()))
        });
        pairs.collect()
    };
    // It takes a moment until a member knows that another one accepts queries.
    assert!(eventually(|| keys(&alice)[0].1 == "2/2"), "both report their key");
    let first = keys(&alice)[0].0.clone();
    let old: Key = fs::read_to_string(scratch.path("old.key")).expect("the file").parse().expect("a key");
    assert_eq!(old.fingerprint().to_string(), first);
    assert_eq!(alice.output(&format!("keys install {new}")), "2 of 2 members have the key");
    let second = keys(&bob).into_iter().find(|(key, _)| *key != first).expect("another key");
    assert_eq!(second.1, "2/2");
    assert_eq!(bob.output(&format!("keys use {}", &second.0[..8])), "2 of 2 members seal with the key");
    assert!(alice.command(&format!("keys remove {new}")).refused(1).contains("nothing has changed"));
    assert_eq!(alice.output(&format!("keys remove {first}")), "2 of 2 members no longer have the key");
    assert_eq!(keys(&bob), [second]);
    assert!(bob.output("info").contains("encrypted = true"));
    assert_eq!(alice.output("reachability"), "2 of 2 members responded");

    for key in ["--plain", &scratch.key("signs.key")] {
        let mut open = Swim::node("carol", key);
        open.addr();
        assert!(open.command(&format!("keys install {new}")).refused(1).contains("in plain text"));
        assert!(open.output("info").contains("encrypted = false"));
    }
}

#[test]
fn a_failed_member_can_be_marked_as_left_or_removed() {
    let [mut alice, bob] = Swim::cluster([("alice", "--plain"), ("bob", "--plain")]);
    bob.crash();
    alice.wait_for_member("failed", "bob");
    assert!(alice.output("members --status failed").starts_with("bob\t"));
    let counts = || {
        let info = alice.output("info");
        ["members = 2", "failed = 1", "left = 1"].map(|count| info.contains(count))
    };
    assert_eq!(counts(), [true, true, false]);
    alice.output("force-leave bob");
    assert!(eventually(|| alice.output("members --name bob").contains("\tleft\t")));
    assert_eq!(counts(), [true, false, true]);
    alice.output("force-leave bob --prune");
    assert!(eventually(|| alice.output("members").lines().count() == 1));
    assert_eq!(counts(), [false; 3]);
    assert!(alice.command("force-leave bob --prune").success().stderr.contains("unknown member bob"));
}

/// The termination hook of a host does this.
#[test]
fn a_member_that_is_marked_as_left_before_its_failure_is_detected_does_not_fail() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let on = ["--on", &format!("member-failed,member-leave=echo $SERF_EVENT > {pipe}")];
    // Only watches detect a failure, so the test decides when that happens.
    let mut alice = Swim::node_with("alice", &format!("--plain {PATIENT} --http 0"), &on);
    let (join, addr) = (alice.addr(), site(&mut alice));
    let start = |name| Swim::node(name, &format!("--plain {PATIENT} --join {join}"));
    let (mut bob, mut carol) = (start("bob"), start("carol"));
    for node in [&mut alice, &mut bob, &mut carol] {
        node.wait_for_watches(4);
    }

    bob.signal(Signal::STOP);
    let reported = alice.command("force-leave bob").success().stderr;
    assert!(reported.contains("bob is alive") && reported.contains("will count as left"), "{reported}");
    bob.crash();
    alice.wait_for_member("failed", "bob");
    carol.wait_for_member("failed", "bob");
    for node in [&alice, &carol] {
        assert!(eventually(|| node.output("members --name bob").contains("\tleft\t")));
    }
    assert_eq!(troubles(addr), [""; 0]);
    assert_eq!(lines.recv_timeout(TIMEOUT).expect("a run"), "member-leave");

    // The declaration applies to that epoch only.
    let mut bob = start("bob");
    alice.wait_for_next("joined", "bob");
    for node in [&mut alice, &mut bob, &mut carol] {
        node.wait_for_watches(4);
    }
    bob.crash();
    assert!(eventually(|| troubles(addr) == ["failed bob"]));
}

#[test]
fn an_async_client_sends_many_requests_at_once() {
    let [alice] = Swim::cluster([("alice", "--plain")]);
    macro_rules! use_client {
        ($client:path) => {
            async {
                use $client as Client;
                let agent = Client::connect_unix(alice.socket(), None).await.expect("a node");
                let mut events = agent.stream("user").await.expect("a filter");
                let other = agent.clone();
                let sent = smol::future::zip(agent.event("a", b"1", false), other.event("b", b"2", false)).await;
                assert!(sent.0.is_ok() && sent.1.is_ok());
                let (first, members) = smol::future::zip(events.next(), agent.members()).await;
                assert_eq!(members.expect("an answer")[0].name, "alice");
                let second = events.next().await;
                for (record, wanted) in [(first, "a"), (second, "b")] {
                    let record = record.expect("more").expect("a record");
                    assert!(matches!(&record, Record::User { name, .. } if name == wanted), "{record:?}");
                }
                drop(events);
                let query = Query { name: "q".into(), request_ack: true, ..Query::default() };
                let mut answers = agent.query(query).await.expect("it is asked");
                let mut last = None;
                while let Some(answer) = answers.next().await {
                    last = Some(answer.expect("a record"));
                }
                assert_eq!(last, Some(Record::Done));
                assert!(matches!(agent.stream("nothing").await, Err(Error::Refused(_))));
            }
        };
    }
    smol::block_on(use_client!(serf_rpc::smol::Client));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(use_client!(serf_rpc::tokio::Client));
}

#[test]
fn a_revoked_token_is_rejected() {
    let scratch = Scratch::new();
    let tokens = scratch.file("tokens", "ops all 0ld-t0ken\nci all n3w-t0ken\n");
    let [mut alice] = Swim::cluster([("alice", &format!("--plain --rpc-auth-file {tokens}"))]);
    let socket = alice.socket();
    let run =
        |token: &str| Swim::run_in(&[("SWIM_RPC_AUTH", token)], ["set", "a=b", "--rpc", &socket]).code();
    // Environment files keep the quotes and the space.
    assert_eq!(["0ld-t0ken", " \"0ld-t0ken\" ", "n3w-t0ken"].map(run), [Some(0); 3]);
    let mut open = serf_rpc::Client::connect_unix(&socket, Some("0ld-t0ken")).expect("a node");
    std::fs::write(&tokens, "ci all n3w-t0ken\n").expect("a file");
    alice.signal(rustix::process::Signal::HUP);
    let reported = alice.wait_for("reloaded", |_| true);
    assert_eq!(reported["changed"], serde_json::json!(["the tokens in rpc_auth_file"]));
    assert_eq!(["0ld-t0ken", "n3w-t0ken"].map(run), [Some(1), Some(0)]);
    assert!(open.event("deploy", b"", false).is_err(), "it was opened with the old token");
    let refused = alice.wait_for("command_refused", |_| true);
    assert!(refused["by"].is_string() && refused["reason"] == "Invalid authentication token", "{refused}");
}

#[test]
fn an_answer_that_omits_a_failed_member_says_so_and_keeps_its_output_and_exit_code() {
    let [mut alice, bob, carol] =
        Swim::cluster([("alice", "--plain"), ("bob", "--plain"), ("carol", "--plain")]);
    carol.leave();
    alice.wait_for_member("left", "carol");
    let commands =
        [("reachability", 0), ("keys list", 0), ("store list --member bob", 0), ("store get bob key", 1)];
    for (args, code) in commands {
        let ended = alice.command(args);
        assert!(
            ended.code() == Some(code) && !ended.stderr.contains("has failed"),
            "{args}: {}",
            ended.stderr
        );
    }
    bob.crash();
    alice.wait_for_member("failed", "bob");
    for (args, code) in commands {
        let ended = alice.command(args);
        assert!(
            ended.code() == Some(code) && ended.stderr.contains("bob has failed"),
            "{args}: {}",
            ended.stderr
        );
    }
    assert_eq!(alice.command("reachability").lines, ["1 of 1 member responded"]);
}

#[test]
fn a_join_succeeds_beside_a_name_that_does_not_resolve_and_names_it_otherwise() {
    let ([alice], [mut bob]) = (Swim::cluster([("alice", "--plain")]), Swim::cluster([("bob", "--plain")]));
    // Its lookup fails without a name server.
    let unknown = "[fe80::1%nosuch0]:7946";
    assert!(alice.command(&format!("join {unknown}")).refused(1).contains(unknown));
    alice.command(&format!("join 127.0.0.1:0 {}", bob.addr())).only_line();
    assert_eq!(alice.output(&format!("join {unknown} {}", bob.addr())), "joined through 1 of 2 members");
}

#[test]
fn sync_keeps_the_files_of_other_members_until_the_join_and_then_reports_their_removal() {
    let scratch = Scratch::new();
    let (folder, (pipe, lines)) = (scratch.path("members"), pipe(&scratch));
    let sync = |node: &Swim| node.start_command(["sync", &folder, "--on-update", &format!("echo > {pipe}")]);
    let has_files = |name: &str| std::path::Path::new(&format!("{folder}/.online/{name}")).is_dir();
    let reports = |change: &str, name: &str| lines_until(&lines, &format!("{name} {change} {folder}/{name}"));
    {
        let nodes = Swim::cluster([("alice", "--plain"), ("bob", "--plain"), ("carol", "--plain")]);
        let _sync = sync(&nodes[0]);
        assert!(eventually(|| has_files("bob") && has_files("carol")));
    }
    let seed = free_addr();
    let [alice] = Swim::cluster([("alice", &format!("--plain --set run=2 --join {seed}"))]);
    let mut second = sync(&alice);
    second.wait_for_text("alice alive");
    assert!(has_files("bob") && has_files("carol"));

    let _bob = Swim::node("bob", &format!("--plain --bind {seed}"));
    reports("left", "carol");
    assert!(has_files("bob") && !has_files("carol"));
}

#[test]
fn sync_reports_no_leave_of_a_member_that_a_restarted_seed_has_not_met_yet() {
    let scratch = Scratch::new();
    let folder = scratch.path("members");
    {
        let nodes = Swim::cluster([("alice", "--plain"), ("bob", "--plain")]);
        nodes[0].start_command(["sync", &folder]).wait_for_text("bob alive");
    }
    let [mut alice] = Swim::cluster([("alice", "--plain --set run=2")]);
    let mut sync = alice.start_command(["sync", &folder]);
    sync.wait_for_text("alice alive");
    let _bob = Swim::node("bob", &format!("--plain --set run=2 --join {}", alice.addr()));
    assert_eq!(sync.wait_for_text("bob"), "bob alive");
}

#[test]
fn info_counts_the_failures_from_before_the_start_of_its_node() {
    let [mut alice, bob] = Swim::cluster([("alice", "--plain"), ("bob", "--plain")]);
    alice.wait_for_watches(2);
    bob.crash();
    alice.wait_for_member("failed", "bob");
    let [carol] = Swim::cluster([("carol", &format!("--plain --join {}", alice.addr()))]);
    assert!(eventually(|| carol.output("members --status failed").starts_with("bob")));
    let info = carol.command("info --json").json();
    assert_eq!([&info["serf"]["members"], &info["serf"]["failed"]], ["3", "1"]);
}
