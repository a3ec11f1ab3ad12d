//! The same handler scripts, events, joins, failures and queries under an agent of Serf and under a node of swim.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::{fs, thread};

use serf_rpc::{Client, Status};

use super::{Agent, wait_for_watches};
use crate::process::{PATIENT, Swim, TIMEOUT, eventually, free_addr};
use crate::scratch::Scratch;

/// Writes its environment and input in one piece, and responds to queries.
const SCRIPT: &str = r#"
found=$(env | grep '^SERF_' | grep -v LTIME | sort; echo; cat | sort)
printf '%s\n=\n' "$found" >> "$1"
[ "$SERF_QUERY_NAME" != up ] || echo "up, $SERF_SELF_NAME"
"#;

const OTHERS: [&str; 6] = ["bob", "carol", "dave", "erin", "frank", "grace"];
/// Number of events with one name, sent as fast as the agent accepts them.
const DEPLOYMENTS: usize = 300;

/// An agent of Serf or a node of swim.
pub(crate) enum Member {
    Serf(#[expect(dead_code, reason = "it is to be dropped")] Agent),
    Swim(#[expect(dead_code, reason = "it is to be dropped")] Swim),
}

/// Starts a member with a role, and returns its address for commands.
pub(crate) fn start(is_serf: bool, name: &str, [bind, join]: [&str; 2], on: &[&str]) -> (Member, String) {
    let rpc = free_addr().to_string();
    if is_serf {
        let mut args = vec!["-profile=local".into(), "-tag=role=db".into()];
        args.extend([format!("-node={name}"), format!("-bind={bind}"), format!("-rpc-addr={rpc}")]);
        args.extend((!join.is_empty()).then(|| format!("-retry-join={join}")));
        args.extend(on.iter().map(|on| format!("-event-handler={on}")));
        return (Member::Serf(Agent::start(args)), rpc);
    }
    let mut args = vec!["run", "--plain", "--set", "role=db", "--name", name, "--bind", bind, "--rpc", &rpc];
    args.extend(PATIENT.split(' ').chain(["--rpc-auth-file", "none"]));
    args.extend(["--join", join].into_iter().filter(|_| !join.is_empty()));
    args.extend(on.iter().flat_map(|on| ["--on", on]));
    (Member::Swim(Swim::start(args)), rpc)
}

/// Plays a script under swim and under Serf, at the same time because both mostly wait, and compares the results.
fn assert_same<T: Debug + PartialEq + Send>(play: fn(bool) -> T) {
    thread::scope(|scope| {
        let serf = scope.spawn(|| play(true));
        assert_eq!(play(false), serf.join().expect("it passes under Serf"));
    });
}

/// Ends a member without a leave.
fn crash((member, rpc): (Member, String)) {
    if matches!(member, Member::Swim(_)) {
        wait_for_watches(&rpc);
    }
    drop(member);
}

pub(crate) fn client(rpc: &str) -> Client {
    assert!(eventually(|| Client::connect(rpc, None).is_ok()), "it takes commands");
    let client = Client::connect(rpc, None).expect("it takes commands");
    client.socket().set_read_timeout(Some(TIMEOUT)).expect("a time-out");
    client
}

fn lines(file: &str) -> Vec<String> {
    fs::read_to_string(file).unwrap_or_default().lines().map(ToOwned::to_owned).collect()
}

/// The output of the script: the input of each run, by its environment.
fn runs(file: &str) -> BTreeMap<String, Vec<Vec<String>>> {
    let mut runs: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let text = fs::read_to_string(file).unwrap_or_default();
    for run in text.split("\n=\n").filter(|run| !run.is_empty()) {
        let (environment, input) = run.split_once("\n\n").unwrap_or((run, ""));
        runs.entry(environment.into()).or_default().push(input.lines().map(Into::into).collect());
    }
    runs
}

/// The inputs of all runs for an event.
fn inputs(file: &str, event: &str) -> Vec<String> {
    let of_event = |environment: &str| environment.lines().any(|line| line == event);
    runs(file).into_iter().filter(|(it, _)| of_event(it)).flat_map(|(_, runs)| runs.concat()).collect()
}

/// The output of the script for a cluster that forms, receives events and queries, and loses two members.
fn written(is_serf: bool) -> BTreeMap<String, Vec<String>> {
    let scratch = Scratch::new();
    let (script, file) = (scratch.file("script", SCRIPT), &*scratch.path("runs"));
    let reported = |event: &str, member: &str| {
        eventually(|| inputs(file, event).iter().any(|line| line.split('\t').next() == Some(member)))
    };

    let place = free_addr().to_string();
    let (_alice, rpc) = start(is_serf, "alice", [&place, ""], &[&format!("sh {script} {file}")]);
    let mut alice = client(&rpc);
    let mut others = OTHERS.map(|name| Some(start(is_serf, name, [&free_addr().to_string(), &place], &[])));
    for name in OTHERS {
        assert!(reported("SERF_EVENT=member-join", name), "{name} joins: {:?}", runs(file));
    }
    for version in 0..DEPLOYMENTS {
        alice.event("deploy", format!("v{version}").as_bytes(), true).expect("it is sent");
    }
    for order in ["first", "second", "third"] {
        alice.event("order", order.as_bytes(), false).expect("it is sent");
    }
    assert!(reported("SERF_USER_EVENT=deploy", &format!("v{}", DEPLOYMENTS - 1)), "{:?}", runs(file));
    let asked = Swim::run(["query", "up", "now?", "--node", "alice", "--timeout", "1min", "--rpc", &rpc]);
    assert_eq!(asked.lines, ["alice: up, alice"], "{}", asked.stderr);

    let left = others[0].as_ref().map(|(_, rpc)| client(rpc).leave());
    assert!(left.is_some_and(|left| left.is_ok()) && reported("SERF_EVENT=member-leave", OTHERS[0]));
    crash(others[1].take().expect("it runs"));
    assert!(reported("SERF_EVENT=member-failed", OTHERS[1]), "{:?}", runs(file));
    let members = alice.members().expect("a list");
    assert_eq!(members.iter().filter(|member| member.status == Status::Alive).count(), OTHERS.len() - 1);

    let mut written = BTreeMap::new();
    for (environment, runs) in runs(file) {
        let is_deployment = environment.contains("=deploy");
        println!("{} runs, serf: {is_serf}, for {}", runs.len(), environment.replace('\n', " "));
        assert!(runs.len() < DEPLOYMENTS / 10, "one run for each burst");
        // On a busy machine one burst may be split into several, with the same result.
        let mut lines = if is_deployment { runs.last().cloned().unwrap_or_default() } else { runs.concat() };
        if environment.contains("SERF_EVENT=member") {
            lines.sort();
        }
        if is_serf && environment.contains("SERF_EVENT=member-failed") {
            // On a busy machine Serf may first report the leaving member as failed. A node of swim must not.
            lines.retain(|line| !line.starts_with(OTHERS[0]));
        }
        written.insert(environment, lines);
    }
    written
}

pub(crate) fn scripts_get_the_same_input_under_swim_and_serf() {
    assert_same(written);
}

/// Maintains a list of the live members by address, like a configuration script for a proxy.
const LIST_SCRIPT: &str = r#"
while read -r name addr rest; do
    case $SERF_EVENT in
        member-join) echo "$name $addr" >> "$1" ;;
        member-leave | member-failed | member-reap) grep -vxF "$name $addr" "$1" > "$1.new"; mv "$1.new" "$1" ;;
    esac
done
echo "$SERF_EVENT" >> "$1.events"
"#;

/// The contents of the list while members restart, move, fail and are removed, and the events of some of these changes.
fn kept(is_serf: bool) -> Vec<String> {
    let scratch = Scratch::new();
    let (script, list) = (scratch.file("script", LIST_SCRIPT), &*scratch.path("list"));
    let mut diagnostics = Vec::new();
    let mut expect = |what: &str, expected: &[&str]| {
        let mut now = Vec::new();
        let is_kept = eventually(|| {
            now = lines(list);
            now.sort();
            now == expected
        });
        assert!(is_kept, "serf: {is_serf}; {what}: {now:?} after {:?}", lines(&format!("{list}.events")));
        diagnostics.push(format!("{what}: {}", now.join(", ")));
    };

    let place = free_addr().to_string();
    let list_script = format!("sh {script} {list}");
    let (_alice, rpc) = start(is_serf, "alice", [&place, ""], &[&list_script]);
    let mut alice = client(&rpc);
    let [bob_at, carol_at] = [(); 2].map(|()| free_addr().to_string());
    let (bob, bob_rpc) = start(is_serf, "bob", [&bob_at, &place], &[]);
    let carol = start(is_serf, "carol", [&carol_at, &place], &[]);
    expect("all join", &["alice 127.0.0.1", "bob 127.0.0.1", "carol 127.0.0.1"]);

    client(&bob_rpc).leave().expect("it leaves");
    drop(bob);
    let bob = start(is_serf, "bob", [&bob_at, &place], &[]);
    expect("bob restarts", &["alice 127.0.0.1", "bob 127.0.0.1", "carol 127.0.0.1"]);
    assert!(eventually(|| lines(&format!("{list}.events")).iter().any(|event| event == "member-leave")));

    crash(carol);
    if is_serf {
        // An agent of Serf does not join if its name is in use.
        assert!(eventually(|| !lines(list).iter().any(|line| line.starts_with("carol"))));
    }
    let moved = carol_at.replace("127.0.0.1", "127.0.0.2");
    let (_carol, _) = start(is_serf, "carol", [&moved, &place], &[]);
    expect("carol returns at another address", &["alice 127.0.0.1", "bob 127.0.0.1", "carol 127.0.0.2"]);

    crash(bob);
    expect("bob fails", &["alice 127.0.0.1", "carol 127.0.0.2"]);
    let before = lines(&format!("{list}.events")).len();
    for (prune, event) in [(false, "member-leave"), (true, "member-reap")] {
        alice.force_leave("bob", prune).expect("it is told");
        let is_reported =
            || lines(&format!("{list}.events"))[before..].iter().any(|reported| reported == event);
        assert!(eventually(is_reported), "serf: {is_serf}, {event}: {:?}", lines(&format!("{list}.events")));
    }
    diagnostics
}

pub(crate) fn a_list_that_handlers_maintain_is_the_same_under_swim_and_serf() {
    assert_same(kept);
}

/// The output of two slow handlers for events that must not be merged, and of a third one that leaves a background
/// process, which writes later.
fn order(is_serf: bool) -> Vec<String> {
    let scratch = Scratch::new();
    let file = &*scratch.path("steps");
    let step = |name: &str| {
        format!(
            "user:order=read -r order\necho \"{name} $order begins\" >> {file}\nsleep 0.05\necho \"{name} $order ends\" >> {file}"
        )
    };
    let daemon = format!("user:start=(sleep 0.3; echo up; echo up; echo daemon >> {file}) &");
    let place = free_addr().to_string();
    let (_alice, rpc) = start(is_serf, "alice", [&place, ""], &[&step("write"), &step("reload"), &daemon]);
    let mut alice = client(&rpc);
    let written = |count: usize| {
        let mut now = Vec::new();
        let is_written = eventually(|| {
            now = lines(file);
            now.len() >= count
        });
        assert!(is_written, "serf: {is_serf}: {now:?}");
        now
    };
    for order in 0..ORDERS {
        alice.event("order", order.to_string().as_bytes(), false).expect("it is sent");
    }
    written(ORDERS * 4);
    alice.event("start", b"", false).expect("it is sent");
    written(ORDERS * 4 + 1)
}

/// Events for [`order`].
const ORDERS: usize = 20;

pub(crate) fn handlers_run_one_after_the_other_in_the_configured_order() {
    assert_same(order);
}
