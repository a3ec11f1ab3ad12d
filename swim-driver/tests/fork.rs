//! Handles in a forked process. A program of its own, so that no other test holds a lock at the fork.
#![cfg(all(unix, feature = "talk"))]

use std::net::{Ipv4Addr, SocketAddr};
use std::panic::catch_unwind;
use std::pin::pin;
use std::process::exit;
use std::task::{Context, Waker};

use fork::{Fork, fork, waitpid};
use swim_core::{ClusterId, Config, Epoch, Instant, Keyring, Local, Name, Node};
use swim_driver::{Handle, Sockets, start, talk};
use swim_talk::{Bytes, Dest, Raw, Talk, TalkConfig, Topic};

const TOPIC: Topic<Bytes, Bytes, Raw> = Topic::new("fork");

type Command = fn(&Handle<Talk>);

#[test]
fn a_handle_refuses_to_work_in_a_forked_process() {
    let sockets = Sockets::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).unwrap();
    let (cluster, name) = (ClusterId::from_name("fork"), Name::new("a").unwrap());
    let local = Local { cluster, name, addr: sockets.local_addr().clone(), epoch: Epoch::default() };
    let node = Node::new(Config::lan(), local, Keyring::plain(), [1; 32], Instant::ZERO).unwrap();
    let machine = Talk::new(node, TalkConfig::default()).unwrap();
    let (handle, _events, _driving) = start(machine, sockets, talk::options());
    let commands: [(&str, Command); 5] = [
        ("set", |handle| handle.set("role", "db").unwrap()),
        ("tell", |handle| assert!(handle.tell(Dest::All, &TOPIC, &Bytes::new()).is_ok())),
        ("broadcast", |handle| assert!(handle.broadcast(&TOPIC, &Bytes::new()).is_ok())),
        ("ask", |handle| drop(handle.ask(Dest::Any, &TOPIC, &Bytes::new()))),
        ("publish", |handle| {
            let publish = pin!(handle.publish(&TOPIC, &Bytes::new()));
            assert!(publish.poll(&mut Context::from_waker(Waker::noop())).is_ready());
        }),
    ];
    for (name, command) in commands {
        match fork().unwrap() {
            Fork::Child => {
                let panic = catch_unwind(|| command(&handle)).err();
                let text = panic.as_ref().and_then(|panic| panic.downcast_ref::<&str>());
                exit(i32::from(!text.is_some_and(|text| text.contains("start another member"))));
            }
            Fork::Parent(child) => assert_eq!(waitpid(child).unwrap(), 0, "{name}"),
        }
        command(&handle);
    }
}
