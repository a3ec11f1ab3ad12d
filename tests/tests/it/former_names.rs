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
                let patiently = $adapter::talk::CallOptions::keep_trying(std::time::Duration::from_secs(120));
                Ok::<i32, $adapter::Error>(bob.ask_with(Dest::Any, &ADD, &(1, 2), patiently).await?)
            }
        };
    }
    assert_eq!(smol::block_on(sum!(adapter_smol)).expect("an answer"), 3);
    let tokio = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    assert_eq!(tokio.block_on(sum!(adapter_tokio)).expect("an answer"), 3);
}

#[test]
fn a_builder_can_be_shared_and_unwound() {
    fn shared<T: Send + Sync + std::panic::UnwindSafe + std::panic::RefUnwindSafe>(builder: T) -> T {
        builder
    }
    let builder = shared(adapter_std::member("docs", "alice", swim_core::Keyring::plain()));
    assert!(builder.bind("127.0.0.1:0").spawn().is_ok());
}

/// Names of 0.4 and earlier, as an adapter exports them.
macro_rules! former_types {
    ($adapter:ident) => {{
        use $adapter::talk::{
            Answer, AnswerError, Answered, Answers, Ask, Fault, FaultKind, Form, Inbox, Reply, To, TopicId,
            TypedReply,
        };

        let fault = Fault::new(FaultKind::Busy, "");
        let _: (Inbox, Option<Answered<u8>>, Option<Answers<u8>>) = (Inbox::new(), None, None);
        let _: Option<$adapter::Told<'_>> = Some($adapter::Told::Timeout);
        let _: fn(TopicId, &'static Form) -> TopicId = TopicId::with_form;
        let _ = $adapter::talk::Talk::next_misfit;
        assert_eq!(Ask::new().may_repeat(), $adapter::talk::CallOptions::new().idempotent());
        assert!(matches!(Answer::Fault(fault.clone()), Answer::Fault(_)));
        assert!(matches!(Reply::Fault(None, fault.clone()), Reply::Fault(None, _)));
        assert!(matches!(TypedReply::<u8>::Fault(None, fault), TypedReply::Fault(None, _)));
        assert!(matches!((To::Any, AnswerError::Full), (To::Any, AnswerError::Full)));
    }};
}

#[test]
fn each_adapter_exports_the_former_names_of_types() {
    former_types!(adapter_sim);
    former_types!(adapter_smol);
    former_types!(adapter_std);
    former_types!(adapter_tokio);
    let _: Option<adapter_tokio::talk::Replies<u8>> = None::<adapter_smol::talk::Responses<u8>>;
}

/// Uses the former names of structs in each position in which a program can name a struct with private fields.
macro_rules! former_structs {
    ($adapter:ident) => {{
        use $adapter::talk::{self, Answered, Answers, Ask, Fault, Form, Inbox, Postcard, Raw};

        trait Named {
            const NAME: &str;
        }
        impl Named for Ask {
            const NAME: &str = "Ask";
        }
        impl<A> Named for Answered<A> {
            const NAME: &str = "Answered";
        }
        impl<A, F> Named for Answers<A, F> {
            const NAME: &str = "Answers";
        }
        assert_eq!(talk::CallOptions::NAME, "Ask");
        assert_eq!(talk::Response::<u8>::NAME, "Answered");
        assert_eq!(talk::ResponseSender::<u8, Raw>::NAME, "Answers");

        let _: fn(talk::Response<u8>) -> _ = |Answered { from, value, .. }| (from, value);
        let _: fn(talk::ResponseSender<u8, Raw>) = |Answers { .. }| ();
        let _: fn(&talk::Schema) = |Form { .. }| ();
        let _: Option<Answers<u8>> = None::<talk::ResponseSender<u8, Postcard>>;
        let Ask { .. } = <Ask as Default>::default();
        let Inbox { .. } = talk::SubscribeOptions::new();
        let error @ Fault { .. } = Fault::from(talk::FaultKind::Busy);
        assert_eq!(error, talk::CallError::from(talk::CallErrorKind::Busy));
    }};
}

#[test]
fn the_former_names_of_structs_work_in_patterns_and_impls() {
    former_structs!(adapter_sim);
    former_structs!(adapter_smol);
    former_structs!(adapter_std);
    former_structs!(adapter_tokio);

    use adapter_tokio::talk::{Raw, Replies, Responses};
    trait Marker {}
    impl<A, F> Marker for Replies<A, F> {}
    let _: fn(&Responses<u8, Raw>) -> &dyn Marker = |responses @ Replies { .. }| responses;
}

#[test]
#[allow(clippy::wildcard_imports, unused_imports, reason = "programs do so")]
fn a_former_name_is_not_ambiguous_between_the_globs_of_two_adapters() {
    use adapter_std::talk::*;
    use adapter_tokio::talk::*;

    let _: Option<(Answered<u8>, TypedReply<u8>)> = None;
    let _: Option<(Ask, Fault, Form, Inbox)> = None;
}

#[test]
fn variants_can_be_imported_through_the_former_names_of_enums() {
    use adapter_tokio::Told::*;
    use adapter_tokio::talk::Answer::*;
    use adapter_tokio::talk::AnswerError::*;
    use adapter_tokio::talk::FaultKind::*;
    use adapter_tokio::talk::Reply::Done;
    use adapter_tokio::talk::To::*;
    use adapter_tokio::talk::TypedReply::Ack;

    let values = (Timeout, Last("a".into()), Closed, Busy, Nearest(1), Done { unanswered: Vec::new() });
    assert!(matches!(values, (Timeout, Last(_), Closed, Busy, Nearest(1), Done { .. })));
    let _ = Ack::<u8>;
}

#[test]
fn socket_fds_returns_the_same_descriptors_as_sockets() {
    use std::os::fd::AsRawFd;

    let builder = adapter_smol::member("docs", "a", swim_core::Keyring::plain());
    let (handle, _) = builder.bind("127.0.0.1:0").spawn().expect("a port");
    let sockets: Vec<std::sync::Arc<socket2::Socket>> = handle.sockets();
    let former: Vec<_> = sockets.iter().map(AsRawFd::as_raw_fd).collect();
    let fds: Vec<_> = handle.socket_fds().iter().map(|socket| socket.as_fd().as_raw_fd()).collect();
    assert_eq!(fds.len(), 2, "one for datagrams, and the listener");
    assert_eq!(fds, former);

    handle.abort();
    smol::block_on(handle.closed());
    assert!(handle.socket_fds().is_empty());
}

#[test]
fn a_call_error_and_its_kind_agree_on_whether_the_handler_may_have_run() {
    use adapter_std::talk::{CallError, CallErrorKind};

    for (kind, expected) in [(CallErrorKind::Lost, true), (CallErrorKind::Busy, false)] {
        let error = CallError::from(kind);
        assert_eq!((error.may_have_run(), error.kind().may_have_run()), (expected, expected));
    }
}

#[test]
fn loading_a_voter_file_has_the_same_results_as_for_start() {
    use adapter_std::talk::{LockSettings, VoterRecord};

    let settings = LockSettings::new(["a"], std::time::Duration::from_secs(10)).expect("valid settings");
    let name = swim_core::Name::new("a").expect("a valid name");
    let valid = VoterRecord::for_start(&settings, &name, None).expect("no file").encode();
    for file in [None, Some(&valid[..]), Some(b"damaged")] {
        let loaded = VoterRecord::load(&settings, &name, file).map_err(|error| error.reason().to_owned());
        assert_eq!(loaded, VoterRecord::for_start(&settings, &name, file));
    }
}

#[test]
fn the_former_methods_of_handles_abort_and_wait() {
    let keys = swim_core::Keyring::plain;
    let (blocking, _) = adapter_std::member("docs", "a", keys()).bind("127.0.0.1:0").spawn().expect("a port");
    assert!(!blocking.has_ended() && !blocking.look(swim_core::Node::has_left));
    blocking.end();
    blocking.gone();
    assert!(blocking.has_ended());

    let (handle, _) = adapter_smol::member("docs", "b", keys()).bind("127.0.0.1:0").spawn().expect("a port");
    assert!(!handle.has_ended() && !handle.look(swim_core::Node::has_left));
    handle.end();
    smol::block_on(handle.gone());
    assert!(handle.has_ended() && smol::block_on(handle.ended()).is_none());

    let _unstarted = adapter_std::member("docs", "c", keys()).keep_in("state");
}

#[cfg(unix)]
#[test]
fn servers_have_their_former_methods() {
    use adapter_std::server::Server as Blocking;
    use adapter_tokio::server::Server;

    let _ = (Blocking::end, Blocking::has_ended, Blocking::gone);
    let _ = (Server::end, Server::has_ended, Server::gone);
}
