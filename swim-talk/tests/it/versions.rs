//! A member with another version of messaging, as one of release 0.10 has.

use sim::{Cluster, NodeId};
use swim_core::{Keyring, State};
use swim_talk::{CallErrorKind, CallEvent, CallOptions, Dest, SendError, Talk, TopicId};

use crate::app::{App, Apps as _, ECHO, NEWS, Runs, cluster, id, ms, node, run, sealed};

/// Returns three members, of which `m2` announces its topics in the register of release 0.10.
fn mixed() -> (Cluster<App>, Vec<NodeId>) {
    let (mut cluster, nodes, _) = cluster(1, 3);
    let keyring: Keyring = sealed();
    cluster.crash(nodes[2]);
    cluster.restart(nodes[2], |seed, now| {
        let mut node = node(2, 2, keyring, seed, now);
        let topics = [1 << 63, ECHO.raw().min(NEWS.raw()), ECHO.raw().max(NEWS.raw())];
        node.set(now, "talk/0", topics.map(u64::to_be_bytes).as_flattened()).unwrap();
        App::new(Talk::without_messages(node), Runs::default())
    });
    run(&mut cluster, ms(5_000));
    assert_eq!(
        cluster.app(nodes[0]).talk.node().member_by_id(id(2)).map(|it| it.state()),
        Some(State::Alive)
    );
    (cluster, nodes)
}

#[test]
fn a_message_or_a_call_to_it_fails_at_once_and_names_the_cause() {
    let (mut cluster, nodes) = mixed();
    assert_eq!(cluster.tell(nodes[0], Dest::One(id(2)), NEWS, "hi".into()), Err(SendError::OtherVersion));
    let call = cluster.ask(nodes[0], Dest::One(id(2)), ECHO, "hi", CallOptions::new());
    let Some(CallEvent::Error(_, error)) = cluster.app(nodes[0]).reply(call) else { panic!("no error") };
    assert_eq!(error.kind(), CallErrorKind::Unreachable);
    assert!(error.to_string().contains("another version of messaging"), "{error}");
}

#[test]
fn a_call_without_a_handler_names_it() {
    let (mut cluster, nodes) = mixed();
    let call = cluster.ask(nodes[0], Dest::Any, TopicId::new("test/old", "raw"), "hi", CallOptions::new());
    run(&mut cluster, ms(6_000));
    let Some(CallEvent::Error(_, error)) = cluster.app(nodes[0]).reply(call) else { panic!("no error") };
    assert!(
        error.to_string().contains("\"m2\" may serve it, but runs a release with another version"),
        "{error}"
    );
}

#[test]
fn it_is_no_subscriber_and_causes_one_warning() {
    let (mut cluster, nodes) = mixed();
    assert_eq!(cluster.tell(nodes[0], Dest::All, NEWS, "hi".into()), Ok(1));
    for value in 0..5_u8 {
        cluster.with(nodes[1], |app, now| app.talk.set(now, "tag", &[value]).unwrap());
        run(&mut cluster, ms(2_000));
    }
    let warnings =
        cluster.with(nodes[0], |app, _| std::iter::from_fn(|| app.talk.next_warning()).collect::<Vec<_>>());
    let [warning] = &warnings.unwrap()[..] else { panic!("not one warning") };
    assert!(warning.starts_with("\"m2\" runs a release with another version of messaging"), "{warning}");
}
