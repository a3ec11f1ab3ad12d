//! The differences between member lists, and the end of a member, as programs follow them.

use std::future::Future;
use std::time::Duration;

use adapter_tokio::stream::Changes;
use adapter_tokio::{Change, Config, Fact, Handle, Key, member};
use tests::free_addr;

/// Far more than any step takes.
const LIMIT: Duration = Duration::from_secs(120);

fn start(name: &str, role: &str, seed: Option<&Handle>) -> Handle {
    let builder = member("changes", name, Key::from_bytes([7; 32])).bind(free_addr()).set("role", role);
    // A member that waits for a processor is not removed.
    let builder = builder.config(Config::lan().with(|config| config.suspicion_multiplier = 100));
    let builder = seed.iter().fold(builder, |builder, seed| builder.join(seed.local_addr()));
    builder.spawn().expect("a member").0
}

async fn soon<T>(future: impl Future<Output = Option<T>>) -> T {
    tokio::time::timeout(LIMIT, future).await.expect("it happens").expect("the member runs")
}

/// Returns the next change as text: its kind, the member, and its role.
async fn next(changes: &mut Changes) -> String {
    let (kind, member) = match soon(changes.next()).await {
        Change::Added(member) => ("added", member),
        Change::Updated { after, .. } => ("updated", after),
        Change::Removed(member) => ("removed", member),
        other => panic!("{other:?}"),
    };
    format!("{kind} {} {}", member.peer.name, String::from_utf8_lossy(&member.registers["role"]))
}

#[tokio::test]
async fn changes_are_those_of_the_members_that_match() {
    let alice = start("alice", "client", None);
    let is_server = |role: &[u8]| role.starts_with(b"server");
    let mut changes =
        alice.changes(move |member| member.registers.get("role").is_some_and(|role| is_server(role)));
    let bob = start("bob", "server", Some(&alice));
    assert_eq!(next(&mut changes).await, "added bob server");
    bob.set("role", "server 2").expect("a register");
    assert_eq!(next(&mut changes).await, "updated bob server 2");
    bob.set("role", "client").expect("a register");
    assert_eq!(next(&mut changes).await, "removed bob server 2");
    bob.set("role", "server").expect("a register");
    assert_eq!(next(&mut changes).await, "added bob server");
    bob.shutdown().await;
    drop(bob);
    let _bob = start("bob", "server 3", Some(&alice));
    assert_eq!(next(&mut changes).await, "removed bob server");
    assert_eq!(next(&mut changes).await, "added bob server 3");
}

#[tokio::test]
async fn a_member_reports_why_it_ended_and_a_weak_handle_does_not_keep_it_running() {
    let alice = start("alice", "client", None);
    let weak = alice.downgrade();
    let bob = start("bob", "client", Some(&alice));
    soon(bob.wait_for(|members| members.len() == 2)).await;
    assert!(weak.upgrade().is_some());
    drop(alice);
    assert!(weak.upgrade().is_none());
    soon(bob.wait_for(|members| members.len() == 1)).await;
    let ending = bob.clone();
    let ended = tokio::spawn(async move { ending.close_reason().await });
    bob.leave().await;
    assert_eq!(ended.await.expect("no panic"), Some(Fact::HasLeft));
}

#[tokio::test]
async fn members_that_keep_their_state_find_each_other_after_all_were_stopped() {
    let folder = std::env::temp_dir().join(format!("swim-state-{}", std::process::id()));
    let start = |name: &str, port: u16| {
        let builder = member("changes", name, Key::from_bytes([7; 32])).bind(format!("127.0.0.1:{port}"));
        builder.state_file(folder.join("new").join(name))
    };
    let ports = [free_addr().port(), free_addr().port()];
    let alice = start("alice", ports[0]).spawn().expect("a member").0;
    alice.set("role", "primary").expect("a register");
    let bob = start("bob", ports[1]).join(alice.local_addr()).spawn().expect("a member").0;
    soon(bob.wait_for(|members| members.len() == 2)).await;
    soon(alice.wait_for(|members| members.len() == 2)).await;
    alice.shutdown().await;
    bob.shutdown().await;
    drop((alice, bob));
    let alice = start("alice", ports[0]).spawn().expect("a member").0;
    let bob = start("bob", ports[1]).spawn().expect("a member").0;
    let members = soon(bob.wait_for(|members| members.len() == 2)).await;
    assert_eq!(&*members.get("alice").expect("a member").registers["role"], b"primary");
    drop((alice, bob));
    std::fs::write(folder.join("new/carol"), "a letter").expect("a file");
    let error = start("carol", 0).spawn().expect_err("no state").to_string();
    assert!(error.contains("carol") && error.ends_with("remove the file to start without it"), "{error}");
    soon(async {
        // The members may still be saving their last state there.
        while std::fs::remove_dir_all(&folder).is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Some(())
    })
    .await;
}
