//! Messages between members of a program with threads.

use std::time::Duration;

use adapter_std::Key;
use adapter_std::talk::{CallError, CallOptions, Dest, SubscribeOptions, Topic, member};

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
            if request.from() == own.id() {
                Err(CallError::refused("ask others"))
            } else {
                Ok(own.to_string())
            }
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
    let ask = CallOptions::new().timeout(TIMEOUT);
    let answers = [&alice, &bob].map(|member| member.ask_one(Dest::Owner(&"key"), &NAME, &(), ask));
    for (id, answer) in ids.iter().zip(answers) {
        match answer {
            Ok(answered) => assert!(answered.from == owners[0] && owners[0] != *id),
            Err(fault) => assert!(fault.member() == Some(owners[0]) && owners[0] == *id, "{fault}"),
        }
    }

    let mut news = alice.subscribe(&[&NEWS], SubscribeOptions::new()).expect("a subscription");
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

#[test]
fn a_state_channel_has_the_latest_value_also_for_a_member_that_joins_later() {
    const LIMIT: std::time::Duration = std::time::Duration::from_secs(30);
    let start =
        |name| adapter_std::member("channels", name, adapter_std::Keyring::plain()).bind("127.0.0.1:0");
    let (alice, _) = start("alice").spawn().unwrap();
    let (bob, _) = start("bob").join(alice.local_addr()).spawn().unwrap();
    let wait_for = |member: &adapter_std::Handle, value: &str| {
        let mut states = member.watch_state("mode");
        std::iter::from_fn(|| states.next_timeout(LIMIT))
            .find(|state| state.value == value)
            .expect(value)
            .writer
    };
    alice.set_state("mode", "a").unwrap();
    wait_for(&bob, "a");
    bob.set_state("mode", "b").unwrap();
    let (carol, _) = start("carol").join(alice.local_addr()).spawn().unwrap();
    assert_eq!([wait_for(&carol, "b"), wait_for(&alice, "b")], [bob.name(), bob.name()]);
    alice.set_state("mode", "a").unwrap();
    assert_eq!(wait_for(&carol, "a"), alice.name(), "an earlier value is set again");
    assert_eq!(carol.state("mode").unwrap().value, "a");
}

#[test]
fn key_values_are_complete_once_they_are_ready_and_show_in_no_register() {
    use adapter_std::status::StoreStatus;
    use adapter_std::talk::StoreConfig;
    const LIMIT: std::time::Duration = std::time::Duration::from_secs(30);
    let start =
        |name| adapter_std::talk::member("stores", name, adapter_std::Keyring::plain()).bind("127.0.0.1:0");
    let (alice, mut events) = start("alice").spawn().unwrap();
    let own = alice.store(StoreConfig::new()).unwrap();
    own.set_copy("task", String::from("running").as_str()).unwrap();
    let (bob, _) = start("bob").join(alice.local_addr()).spawn().unwrap();
    assert_eq!(bob.store_of("alice").status(), StoreStatus::NotOpen);
    bob.store(StoreConfig::new()).unwrap();
    assert!(bob.watch_store("task").unwrap().next_timeout(LIMIT).is_some());
    assert_eq!(bob.stores_ready(LIMIT), Ok(true));
    assert_eq!(bob.stores()[0].1.get("task"), own.get("task"));
    assert_eq!(bob.store_of("alcie").status(), StoreStatus::UnknownMember);
    assert!(bob.registers("alice").is_empty() && alice.remove("talk/store").is_err());
    let is_store = |fact: adapter_std::Fact| matches!(fact, adapter_std::Fact::Updated { key, .. } if &*key == "talk/store");
    assert!(!std::iter::from_fn(|| events.try_next()).any(|event| is_store(event.fact)));
}
