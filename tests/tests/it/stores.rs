//! Key-values of members with real sockets.

use std::time::Duration;

use adapter_tokio::talk::{StoreConfig, StoreWrite, Talk, member};
use adapter_tokio::{Handle, Key};
use tests::free_addr;

/// Far more than any step takes.
const LIMIT: Duration = Duration::from_secs(120);

const MEMBERS: usize = 11;
const KEYS: usize = 4_545;

/// Waits for a state that all members reach in the end.
async fn until(what: &str, is_true: impl Fn() -> bool) {
    let reached = async {
        while !is_true() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(LIMIT, reached).await.expect(what);
}

fn start(number: usize, seed: Option<&Handle<Talk>>) -> Handle<Talk> {
    let builder = member("stores", &format!("m{number}"), Key::from_bytes([7; 32])).bind(free_addr());
    let builder = seed.iter().fold(builder, |builder, seed| builder.join(seed.local_addr()));
    builder.spawn().expect("a member").0
}

fn knows_all(member: &Handle<Talk>, owners: usize) -> bool {
    (0..owners).all(|owner| member.store_of(&format!("m{owner}")).len() == KEYS)
}

#[test]
fn members_on_threads_and_on_smol_read_and_watch_each_other() {
    let key = || Key::from_bytes([7; 32]);
    let alice = adapter_std::talk::member("stores", "alice", key()).bind(free_addr()).spawn().unwrap().0;
    let bob = adapter_smol::talk::member("stores", "bob", key()).bind(free_addr());
    let bob = bob.join(alice.local_addr()).spawn().unwrap().0;
    let own = alice.store_with(StoreConfig::new(), StoreWrite::new().set("role", "indexer")).unwrap();
    let mut at_alice = alice.watch_store("task:").unwrap();
    let mut next_at_alice = || loop {
        if let Some(change) = at_alice.next_timeout(LIMIT).expect("a change").changes.pop() {
            break change;
        }
    };
    let of_bob = bob.store_with(StoreConfig::new(), StoreWrite::new().set("task:1", "running")).unwrap();
    assert_eq!(next_at_alice(), ("task:1".into(), Some("running".into())));
    assert_eq!(alice.store_of("bob").prefix("task:"), [("task:1".into(), "running".into())]);

    let mut at_bob = bob.watch_store("lease").unwrap();
    own.set("lease", "alice").unwrap();
    smol::block_on(async { while at_bob.next().await.expect("bob runs").changes.is_empty() {} });
    assert_eq!(bob.store_of("alice").get("role"), Some("indexer".into()));

    of_bob.set_for(Duration::from_millis(1), "task:1", "done").unwrap();
    while alice.store_of("bob").get("task:1").is_some() {
        at_alice.next_timeout(LIMIT).expect("the removal");
    }
}

#[tokio::test]
async fn a_round_trip_is_known_once_a_member_was_probed() {
    let first = start(0, None);
    let _second = start(1, Some(&first));
    until("a round trip", || first.round_trip("m1").is_some()).await;
    assert_eq!(first.round_trip("unknown"), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fifty_thousand_keys_reach_all_members_and_a_new_one() {
    // Each pair of members has a link. The whole cluster needs about 200 descriptors, beside those of the other tests.
    let owners = depth::pick([4, MEMBERS]);
    assert!(owners < MEMBERS || *tests::DESCRIPTOR_LIMIT >= 512, "this test needs `ulimit -n 512`");
    let first = start(0, None);
    let mut members = vec![first.clone()];
    members.extend((1..owners).map(|number| start(number, Some(&first))));
    let stores: Vec<_> = members.iter().map(|member| member.store(StoreConfig::new()).unwrap()).collect();
    until("all members", || members.iter().all(|member| member.members().len() == owners)).await;
    for store in &stores {
        for key in 0..KEYS {
            store.set(&format!("split:{key:08}"), vec![b'x'; 160]).unwrap();
        }
    }
    until("all keys at all members", || members.iter().all(|member| knows_all(member, owners))).await;
    let new = start(owners, Some(&first));
    new.store(StoreConfig::new()).unwrap();
    until("all keys at a new member", || knows_all(&new, owners)).await;
    stores[3].write(StoreWrite::new().set("changed", "1")).unwrap();
    until("a change", || members.iter().all(|member| member.store_of("m3").get("changed").is_some())).await;
    // At the end of the runtime they would leave one after the other, and each would wait for the others to confirm.
    for member in members.iter().chain([&new]) {
        member.shutdown().await;
    }
}
