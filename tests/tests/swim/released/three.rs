//! Three releases in one cluster: 0.5.0, whose channels are tags, a later one, and this one.

use adapter_std::Keyring;
use adapter_std::talk::{Bytes, Dest, Raw, Topic, member};

use super::Release;
use crate::process::{PATIENT, PROGRAM, Swim, TIMEOUT, eventually};
use crate::scratch::Scratch;

const NAMES: [&str; 3] = ["older", "last", "today"];

/// Each member calls all, and sends them an event, a tag and the value of a state channel.
pub(crate) fn exchange(older: &Release, last: &Release) {
    let today = Release { program: PROGRAM.into(), version: None };
    let releases = [older, last, &today];
    let scratch = Scratch::new();
    let socket = |at: usize| scratch.path(&format!("{}.sock", NAMES[at]));
    let command = |at: usize, args: &str| releases[at].start(&format!("{args} --rpc {}", socket(at)));

    let (mut nodes, mut join) = (Vec::new(), String::new());
    for (at, name) in NAMES.into_iter().enumerate() {
        let args = format!("--plain {PATIENT} --rpc {} --on query:echo=cat {join}", socket(at));
        let mut node = releases[at].node(name, &args);
        join = format!("--join {}", node.addr());
        nodes.push(node);
    }
    for (node, own) in nodes.iter_mut().zip(NAMES) {
        for name in NAMES.into_iter().filter(|name| *name != own) {
            node.wait_for_member("joined", name);
        }
    }
    let mut monitors = [0, 1, 2].map(|at| command(at, "monitor"));
    for monitor in &mut monitors {
        monitor.wait_for_text("");
    }

    for (at, name) in NAMES.into_iter().enumerate() {
        let responses = || command(at, &format!("query echo {name}")).end().lines;
        let expected = NAMES.map(|responder| format!("{responder}: {name}"));
        let has_all = |lines: &[String]| expected.iter().all(|line| lines.contains(line));
        assert!(eventually(|| has_all(&responses())), "{:?}", responses());

        command(at, &format!("event deploy from-{name}")).end().success();
        for monitor in &mut monitors {
            monitor.wait_for_text(&format!("from-{name}"));
        }

        command(at, &format!("set role={name}")).end().success();
        for (node, _) in nodes.iter_mut().zip(NAMES).filter(|(_, own)| *own != name) {
            node.wait_for("updated", |event| event["key"] == "role" && event["value"] == name);
        }

        // The older release has no `swim state`, and reads and writes a channel as a tag.
        let write = if at == 0 { format!("set state/mode={name}") } else { format!("state set mode {name}") };
        command(at, &write).end().success();
        for reader in [1, 2] {
            assert!(
                eventually(|| command(reader, "state get mode").end().lines == [name]),
                "{name} to {reader}"
            );
        }
        if at > 0 {
            nodes[0].wait_for("updated", |event| event["key"] == "state/mode" && event["value"] == name);
        }
    }
    send_backlog(&mut nodes);
}

/// Messages on two topics make their sender ask for groups, which releases before 0.7.0 skip.
fn send_backlog(nodes: &mut [Swim]) {
    const TOPICS: [Topic<Bytes, (), Raw>; 2] = [Topic::new("job/part"), Topic::new("job/done")];
    let builder = member("swim", "sender", Keyring::plain()).bind("127.0.0.1:0").join(nodes[0].addr());
    let (sender, _events) = builder.spawn().expect("a member");
    assert!(eventually(|| sender.joined().is_ok()));
    for name in NAMES {
        for (topic, len) in TOPICS.iter().zip([3_000_000, 1]) {
            assert!(eventually(|| sender.tell(Dest::named(name), topic, &vec![7; len].into()).is_ok()));
        }
    }
    assert_eq!(sender.flush(TIMEOUT), Ok(()));
}
