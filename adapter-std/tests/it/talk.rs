//! Messages between members of a program with threads.

use std::time::Duration;

use adapter_std::Key;
use adapter_std::talk::{Ask, Dest, Fault, Inbox, Topic, member};

const NAME: Topic<(), String> = Topic::new("name");
const NEWS: Topic<u32> = Topic::new("news");
/// Far longer than any step of a test takes.
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn threads_can_wait_for_members_and_identify_owners_callers_and_responders() {
    let key = Key::from_bytes([7; 32]);
    let (alice, _) = member("threads", "alice", key.clone()).bind("127.0.0.1:0").spawn().expect("it starts");
    assert!(alice.wait_for(Duration::ZERO, |members| members.len() == 2).is_none());
    let bob = member("threads", "bob", key).bind("127.0.0.1:0").join(alice.local_addr());
    let (bob, _) = bob.spawn().expect("it starts");
    let ids = [&alice, &bob].map(|member| {
        let members = member.wait_for(TIMEOUT, |members| members.len() == 2).expect("they meet");
        assert_eq!(members.len(), 2);
        let local = member.members()[0].name.clone();
        let own = local.clone();
        let served = member.serve(&NAME, 1, move |(), request| {
            if request.from() == own.id() { Err(Fault::refused("ask others")) } else { Ok(own.to_string()) }
        });
        served.expect("it serves");
        local.id()
    });
    for member in [&alice, &bob] {
        member.wait_for(TIMEOUT, |_| member.serving(&NAME).len() == 2).expect("it knows both");
    }

    let owners = alice.owners(&NAME, "key", 2);
    assert_eq!(owners, bob.owners(&NAME, "key", 2));
    assert!(ids.iter().all(|id| owners.contains(id)));
    let ask = Ask::new().timeout(TIMEOUT);
    let answers = [&alice, &bob].map(|member| member.ask_one(Dest::Owner(&"key"), &NAME, &(), ask));
    for (id, answer) in ids.iter().zip(answers) {
        match answer {
            Ok(answered) => assert!(answered.from == owners[0] && owners[0] != *id),
            Err(fault) => assert!(fault.member() == Some(owners[0]) && owners[0] == *id, "{fault}"),
        }
    }

    let mut news = alice.subscribe(&[&NEWS], Inbox::new()).expect("a subscription");
    let stamp = alice.broadcast(&NEWS, &5).expect("it is sent");
    let received = news.receive_timeout(TIMEOUT).expect("the own broadcast");
    assert_eq!((received.from, received.stamp, received.value), (ids[0], Some(stamp), Ok(5)));
    assert!(alice.metrics().contains("swim_info{name=\"alice\",cluster=\"threads\","));
}

#[test]
fn errors_after_a_name_conflict_identify_the_other_member() {
    let start = |name: &str| member("twins", name, Key::from_bytes([7; 32])).bind("127.0.0.1:0");
    let (alice, _) = start("alice").spawn().expect("it starts");
    let (bob, _) = start("bob").join(alice.local_addr()).spawn().expect("it starts");
    bob.wait_for(TIMEOUT, |members| members.len() == 2).expect("they meet");
    let (twin, events) = start("bob").join(alice.local_addr()).spawn().expect("it starts");
    events.for_each(drop); // until it has ended
    let errors = [
        twin.set("role", "db").expect_err("it has ended").to_string(),
        twin.tell(Dest::All, &NEWS, &5).expect_err("it has ended").to_string(),
        twin.ask(Dest::Any, &NAME, &()).expect_err("it has ended").to_string(),
    ];
    let other = format!("another node at {} has this node's name", bob.local_addr());
    assert!(errors.iter().all(|error| error.contains(&other)), "{errors:?}");
}
