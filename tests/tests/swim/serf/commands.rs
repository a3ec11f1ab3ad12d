//! Input and output of event handlers for commands: under an agent of Serf, and under a node of swim.

use std::collections::BTreeMap;
use std::fs;

use super::scripts::{client, start};
use super::serf;
use crate::process::{Swim, TIMEOUT, eventually, free_addr};
use crate::scratch::Scratch;

/// A file to which handlers write lines.
struct Output(Scratch);

impl Output {
    fn path(&self) -> String {
        self.0.path("notes")
    }

    /// The lines with single spaces between columns, and with sorted tags, whose order varies.
    fn lines(&self) -> Vec<String> {
        let text = fs::read_to_string(self.path()).unwrap_or_default();
        let sorted = |column: &str| {
            let mut values: Vec<_> = column.split(',').collect();
            values.sort_unstable();
            values.join(",")
        };
        text.lines().map(|line| line.split('\t').map(sorted).collect::<Vec<_>>().join(" ")).collect()
    }

    /// Waits for a line that ends like this.
    fn wait_for(&self, end: &str) {
        let is_there = eventually(|| self.lines().iter().any(|line| line.ends_with(end)));
        assert!(is_there, "no {end} in {}: {:?}", self.path(), self.lines());
    }
}

/// Input of a handler while tags of its own member and of another one are set and deleted.
fn tagged(is_serf: bool) -> Vec<String> {
    let output = Output(Scratch::new());
    let script = format!(
        "member-join,member-update=while read -r member; do echo \"$SERF_EVENT\t${{SERF_TAG_ZONE-none}}\t$member\" >> {}; done",
        output.path()
    );
    let place = free_addr().to_string();
    let (_alice, alice) = start(is_serf, "alice", [&place, ""], &[&script]);
    output.wait_for("alice 127.0.0.1 db role=db");
    let (_bob, bob) = start(is_serf, "bob", [&free_addr().to_string(), &place], &[]);
    output.wait_for("bob 127.0.0.1 db role=db");
    for (rpc, change, reported) in [
        (&alice, "-set zone=a", "alice 127.0.0.1 db role=db,zone=a"),
        (&bob, "-set role=web -set drain=yes", "bob 127.0.0.1 web drain=yes,role=web"),
        (&bob, "-delete drain -set zone=b", "bob 127.0.0.1 web role=web,zone=b"),
        (&alice, "-delete zone -delete role", "alice 127.0.0.1"),
    ] {
        let (code, text) = serf(rpc, &format!("tags {change}"));
        assert_eq!(code, 0, "{text}");
        output.wait_for(reported);
    }
    // Serf repeats old updates with a new one.
    let mut last = BTreeMap::new();
    let mut lines = output.lines();
    lines.retain(|line| {
        let mut columns = line.splitn(4, ' ').skip(2).map(ToOwned::to_owned);
        let (name, rest) = (columns.next(), columns.next());
        last.insert(name, rest.clone()) != Some(rest)
    });
    lines
}

pub(crate) fn handlers_get_the_same_input_for_tags_that_commands_set() {
    assert_eq!(tagged(false), tagged(true));
}

/// Events that reach handlers of members that join later: of one with replay, and of one without.
fn replayed(is_serf: bool) -> [Vec<String>; 2] {
    let place = free_addr().to_string();
    let (_alice, rpc) = start(is_serf, "alice", [&place, ""], &[]);
    let mut alice = client(&rpc);
    for (name, payload, coalesce) in [
        ("order", "first", false),
        ("deploy", "v1", true),
        ("deploy", "v2", true),
        ("order", "second", false),
    ] {
        alice.event(name, payload.as_bytes(), coalesce).expect("it is sent");
    }
    // A member judges by the age of an event whether it is earlier, and a busy machine delays the messages with that age.
    std::thread::park_timeout(std::time::Duration::from_secs(1));
    // Serf coalesces events that it still gossips, and not those that it replays. It gossips only if it has a peer.
    let _peer = is_serf.then(|| {
        let (peer, peer_rpc) = start(is_serf, "dave", [&free_addr().to_string(), ""], &[]);
        drop(client(&peer_rpc));
        assert_eq!(serf(&peer_rpc, &format!("join {place}")).0, 0);
        assert!(eventually(|| serf(&rpc, "info").1.contains("event_queue = 0")));
        peer
    });
    let late = [("bob", "-replay "), ("carol", "")].map(|(name, replay)| {
        let output = Output(Scratch::new());
        let script = format!("user=echo \"$SERF_USER_EVENT $(cat)\" >> {}", output.path());
        let (member, rpc) = start(is_serf, name, [&free_addr().to_string(), ""], &[&script]);
        drop(client(&rpc));
        let (code, text) = serf(&rpc, &format!("join {replay}{place}"));
        assert_eq!(code, 0, "{text}");
        (output, member)
    });
    late[0].0.wait_for("order second");
    alice.event("order", b"third", false).expect("it is sent");
    late.each_ref().map(|(output, _)| {
        output.wait_for("order third");
        output.lines()
    })
}

pub(crate) fn a_member_that_joins_with_replay_receives_earlier_events() {
    let reported = replayed(true);
    assert_eq!((reported[0].len(), reported[1].len()), (5, 1), "{reported:?}");
    assert_eq!(replayed(false), reported);
}

/// Responses to queries that several handlers receive.
fn answered(is_serf: bool) -> Vec<Vec<String>> {
    let on = [
        "query:up=true",
        "query:up=echo \"$(cat), first\"",
        "query:up=echo second",
        "query:down=echo fails; exit 1",
        "query:down=echo works",
    ];
    let (_alice, rpc) = start(is_serf, "alice", [&free_addr().to_string(), ""], &on);
    drop(client(&rpc));
    let limit = format!("{}s", TIMEOUT.as_secs());
    let ask = |name| Swim::run(["query", name, "now?", "--timeout", &limit, "--rpc", &rpc]).lines;
    ["up", "down"].map(ask).into()
}

pub(crate) fn the_first_response_of_a_handler_to_a_query_counts() {
    let answers = answered(true);
    assert_eq!(answers, [["alice: now?, first"], ["alice: works"]]);
    assert_eq!(answered(false), answers);
}
