//! A node in the event loop of mio. `swim-driver` has the sockets, and the loop waits for them:
//!
//! ```text
//! cargo run --example event_loop_mio
//! ```

use std::collections::BTreeMap;
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use swim_core::{ClusterId, Config, Fact, Instant, Keyring, Local, Name, Node};
use swim_driver::{Options, Progress, Sockets, Source, epoch_now, seed, start};

/// Wakes the loop when another thread has used the handle.
struct Waker(mio::Waker);

impl Wake for Waker {
    fn wake(self: Arc<Self>) {
        // Fails only after the loop has ended.
        let _woken = self.0.wake();
    }
}

/// A socket that is registered with mio. mio reports each change of its readiness once, so the loop has to remember it.
struct Registered {
    source: Source,
    socket: Arc<socket2::Socket>,
    readable: bool,
    writable: bool,
}

fn main() -> Result<(), Box<dyn Error>> {
    // Another member, on a thread.
    let (node, sockets) = new_node("bob")?;
    let (bob, _events) = adapter_std::spawn(node, sockets)?;

    let (node, sockets) = new_node("alice")?;
    let (handle, mut node_events, driving) = start(node, sockets, Options::default());
    handle.join(std::slice::from_ref(bob.local_addr()));

    let (mut poll, mut ready) = (Poll::new()?, Events::with_capacity(64));
    let waker = Arc::new(Waker(mio::Waker::new(poll.registry(), Token(0))?)).into();
    let mut registered: BTreeMap<Token, Registered> = BTreeMap::new();
    let mut tokens = 0;
    while let Some(mut turn) = driving.turn(&waker) {
        // Feed the node from each socket that is ready.
        for socket in registered.values_mut() {
            if socket.readable && turn.interest(socket.source).read {
                socket.readable = turn.read(socket.source) == Progress::More;
            }
            if socket.writable && turn.interest(socket.source).write {
                socket.writable = turn.write(socket.source) == Progress::More;
            }
        }
        // Let deadlines expire, send, and queue events.
        let Some(deadline) = turn.settle() else { break };
        // Streams have closed and opened.
        registered
            .retain(|_, it| turn.socket(it.source).is_some_and(|socket| Arc::ptr_eq(socket, &it.socket)));
        for (source, socket) in turn.sources() {
            if registered.values().all(|it| it.source != source) {
                tokens += 1;
                let interest = Interest::READABLE | Interest::WRITABLE;
                poll.registry().register(&mut SourceFd(&socket.as_raw_fd()), Token(tokens), interest)?;
                let socket = Arc::clone(socket);
                registered
                    .insert(Token(tokens), Registered { source, socket, readable: false, writable: false });
            }
        }
        let has_unread = registered.values().any(|it| it.readable && turn.interest(it.source).read);
        drop(turn);

        while let Some(event) = node_events.try_next() {
            println!("{event}");
            if matches!(&event.fact, Fact::Joined { member } if member.name.as_str() == "bob") {
                handle.with(Node::leave); // the loop ends once the others know
            }
        }

        let timeout = if has_unread { Duration::ZERO } else { deadline.since(driving.clock().now()) };
        poll.poll(&mut ready, Some(timeout))?;
        for event in &ready {
            if let Some(socket) = registered.get_mut(&event.token()) {
                socket.readable |= event.is_readable();
                socket.writable |= event.is_writable();
            }
        }
    }
    Ok(())
}

fn new_node(name: &str) -> Result<(Node, Sockets), Box<dyn Error>> {
    let sockets = Sockets::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    let local = Local {
        cluster: ClusterId::from_name("example"),
        name: Name::new(name)?,
        addr: sockets.local_addr().clone(),
        epoch: epoch_now(),
    };
    let mut node = Node::new(Config::local(), local, Keyring::plain(), seed()?, Instant::ZERO)?;
    // The driver reports refused connections, so the node can learn at once when a process ends.
    node.watch_exits();
    Ok((node, sockets))
}
