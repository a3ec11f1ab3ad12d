//! Deprecated names of earlier releases still compile, and have the same meaning.

#![allow(deprecated, reason = "former names stay")]

use std::net::SocketAddr;

/// Names that were in both crates in the first release.
mod first {
    #[allow(clippy::wildcard_imports, reason = "programs do so")]
    use adapter_std::*;
    #[allow(clippy::wildcard_imports, unused_imports, reason = "programs do so")]
    use swim_core::*;

    use super::SocketAddr;

    /// All names except for `Key`, which is a different type in each crate.
    #[test]
    fn a_node_of_both_crates_runs() {
        let sockets = Sockets::bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a port");
        let addr = sockets.local_addr().clone();
        let name = Name::new("alice").expect("a name");
        let local = Local { cluster: ClusterId::from_name("docs"), name, addr, epoch: epoch_now() };
        let seed = seed().expect("randomness");
        let node = Node::new(Config::lan(), local, Keyring::plain(), seed, Instant::ZERO).expect("a node");
        let (handle, _events) = spawn(node, sockets).expect("a thread");
        let reasons = handle.with(|node, _| {
            let noise = |(reason, _): &(DropReason, u64)| {
                matches!(
                    reason,
                    DropReason::AbsurdIncarnation
                        | DropReason::AbsurdEpoch
                        | DropReason::AbsurdStamp
                        | DropReason::AbsurdCoordinate
                        | DropReason::FalseFarewell
                        | DropReason::EarlierLife
                        | DropReason::UnknownLife
                        | DropReason::Stranger
                        | DropReason::TooManyStreamsFromThere
                )
            };
            node.stats().drops().filter(noise).count()
        });
        assert_eq!(reasons, 9);
    }
}

/// The names of the second release are constants.
#[test]
fn the_later_names_of_drop_reasons_have_the_same_meaning() {
    use swim_core::DropReason;

    let text = |reason: DropReason| match reason {
        DropReason::UnknownAddress => "an unknown address",
        DropReason::FalseLeave => "a false leave",
        other => other.as_str(),
    };
    let reasons = [DropReason::Stranger, DropReason::FalseFarewell, DropReason::EarlierEpoch];
    assert_eq!(reasons.map(text), ["an unknown address", "a false leave", "earlier life"]);
}

/// Services in tasks of the runtime.
#[test]
fn a_service_that_was_started_by_its_former_name_responds() {
    use adapter_std::Key;
    use adapter_std::talk::{Dest, Topic};

    const ADD: Topic<(i32, i32), i32> = Topic::new("math/add");
    macro_rules! sum {
        ($adapter:ident) => {
            async {
                let key = Key::from_bytes([7; 32]);
                let member = |name| $adapter::talk::member("docs", name, key.clone()).bind("127.0.0.1:0");
                let (alice, _) = member("alice").spawn()?;
                let (bob, _) = member("bob").join(alice.local_addr()).spawn()?;
                let _service = $adapter::talk::serve(&alice, &ADD, 16, |(a, b), _| async move { Ok(a + b) })?;
                Ok::<i32, $adapter::Error>(bob.ask(Dest::Any, &ADD, &(1, 2)).await?)
            }
        };
    }
    assert_eq!(smol::block_on(sum!(adapter_smol)).expect("an answer"), 3);
    let tokio = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    assert_eq!(tokio.block_on(sum!(adapter_tokio)).expect("an answer"), 3);
}

/// In earlier releases a recorder was a machine around the node.
#[test]
fn a_recorder_records_a_node() {
    use swim_core::{ClusterId, Config, Epoch, Instant, Keyring, Local, Machine as _, Name};
    use swim_trace::{Birth, Recorder, Trace};

    let name = Name::new("alice").expect("a name");
    let addr = SocketAddr::from(([127, 0, 0, 1], 7001));
    let local = Local::new(ClusterId::from_name("docs"), name, addr, Epoch::default());
    let (config, keyring) = (Config::lan(), Keyring::plain());
    let birth = Birth { config, local, keyring, seed: [7; 32], now: Instant::ZERO, snapshot: None };
    let file = std::env::temp_dir().join(format!("swim-former-{}.trace", std::process::id()));
    let mut recorder = Recorder::create(&file, 1 << 20, &birth).expect("a recorder");
    recorder.set(Instant::ZERO, "role", b"web").expect("there is room");
    recorder.handle_timeout(Instant::ZERO);
    assert!(recorder.stopped().is_none() && recorder.local().register("role").is_some());
    let trace = std::fs::read(&file).expect("a trace");
    std::fs::remove_file(&file).expect("it is there");
    let replayed = Trace::parse(&trace).expect("a trace").replay(&[], |_, _| {}).expect("no key is needed");
    assert_eq!((replayed.calls, replayed.node.local().register("role")), (2, Some(&b"web"[..])));
}

#[test]
fn a_builder_can_be_shared_and_unwound() {
    fn shared<T: Send + Sync + std::panic::UnwindSafe + std::panic::RefUnwindSafe>(builder: T) -> T {
        builder
    }
    let builder = shared(adapter_std::member("docs", "alice", swim_core::Keyring::plain()));
    assert!(builder.bind("127.0.0.1:0").spawn().is_ok());
}
