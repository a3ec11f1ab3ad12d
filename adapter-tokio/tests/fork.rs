//! A runtime in a forked process. A program of its own, so that no other test holds a lock at the fork.
#![cfg(unix)]

use std::time::Duration;

use adapter_tokio::{Key, member};
use fork::{Fork, fork, waitpid};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Both processes share one epoll instance.
#[test]
fn a_member_still_accepts_after_a_forked_process_has_dropped_its_runtime() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let start = |name: &str| member("fork", name, Key::from_bytes([7; 32])).bind("127.0.0.1:0");
    let alice = runtime.block_on(async {
        let (alice, _) = start("alice").spawn().expect("it starts");
        while alice.stats().turns == 0 {
            alice.sleep(Duration::from_millis(10)).await;
        }
        alice
    });
    let Fork::Parent(child) = fork().expect("a process") else {
        drop((alice, runtime));
        std::process::exit(0);
    };
    assert_eq!(waitpid(child).expect("it ends"), 0);
    runtime.block_on(async {
        let (bob, _) = start("bob").join(alice.local_addr()).spawn().expect("it starts");
        bob.timeout(TIMEOUT, alice.wait_for(|members| members.len() == 2)).await.expect("they meet");
    });
}
