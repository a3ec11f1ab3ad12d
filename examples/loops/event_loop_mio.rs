//! A member that serves, calls and holds a lock in the event loop of mio. `swim-driver` has the sockets, and the loop
//! waits for them:
//!
//! ```text
//! cargo run --example event_loop_mio
//! ```

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Interest, Token};
use swim_core::{Keyring, Machine};
use swim_driver::talk::LockConfig;
use swim_driver::{Builder, Driving, Error, Progress};
use swim_talk::{Dest, SubscribeOptions, Topic};

const PRICE: Topic<String, u32> = Topic::new("shop/price");
const TOTAL: Topic<u32, u32> = Topic::new("shop/total");

/// The futures of a handle need no runtime, so the loop polls them itself.
pub(crate) type Task = Pin<Box<dyn Future<Output = Result<(), Error>>>>;

fn main() -> Result<(), Error> {
    // An ordinary member on a thread. It grants locks, and asks for the price to compute a total.
    let voters = LockConfig::new(["bob"]).lease(Duration::from_secs(1));
    let (bob, _) = adapter_std::talk::member("shop", "bob", Keyring::plain()).bind("127.0.0.1:0").spawn()?;
    let _voter = bob.locks(voters.clone())?;
    let caller = bob.clone();
    bob.serve(&TOTAL, 1, move |cups, _| Ok(cups * caller.ask(Dest::Any, &PRICE, &"tea".into())?))?;

    let member =
        Builder::talking("shop", "alice", Keyring::plain(), |handle, _, driving| Ok((handle, driving)));
    let (alice, driving) = member.bind("127.0.0.1:0").join(bob.local_addr()).spawn()?;
    let locks = alice.locks(voters)?;
    let mut requests = alice.requests(&PRICE, SubscribeOptions::new())?;
    let service: Task = Box::pin(async move {
        while let Some(request) = requests.next().await {
            request.handle(|item, _| if item == "tea" { Ok(3) } else { Err("unknown item".into()) });
        }
        Ok(())
    });
    // The member leaves when this task drops its last handle.
    let order: Task = Box::pin(async move {
        let _lease = locks.lock("till").await?;
        println!("alice holds the lock, and two cups cost {}", alice.ask(Dest::Any, &TOTAL, &2).await?);
        Ok(())
    });
    run(driving, vec![service, order])
}

/// Ends the wait of the loop when a task can continue, or when a handle was used.
struct WakeLoop(mio::Waker);

impl Wake for WakeLoop {
    fn wake(self: Arc<Self>) {
        // Fails only after the loop has ended.
        let _woken = self.0.wake();
    }
}

/// A socket that is registered with mio. mio reports each change of its readiness once, so the loop has to remember it.
struct Registered {
    source: swim_driver::Source,
    socket: Arc<socket2::Socket>,
    readable: bool,
    writable: bool,
}

/// Runs a member and its tasks until the member has ended.
pub(crate) fn run<M: Machine>(driving: Driving<M>, mut tasks: Vec<Task>) -> Result<(), Error> {
    let mut poll = mio::Poll::new()?;
    let mut ready = mio::Events::with_capacity(64);
    let waker = Waker::from(Arc::new(WakeLoop(mio::Waker::new(poll.registry(), Token(0))?)));
    let mut registered: BTreeMap<Token, Registered> = BTreeMap::new();
    let mut tokens = 0;
    while let Some(mut turn) = driving.turn(&waker) {
        // Feed the member from each socket that is ready.
        for it in registered.values_mut() {
            if it.readable && turn.interest(it.source).read {
                it.readable = turn.read(it.source) == Progress::More;
            }
            if it.writable && turn.interest(it.source).write {
                it.writable = turn.write(it.source) == Progress::More;
            }
        }
        // Let deadlines expire, send, and wake tasks.
        let Some(deadline) = turn.settle() else { break };

        // Streams have closed and opened. The listener goes and returns while there are too many.
        registered.retain(|_, it| {
            let stays = turn.socket(it.source).is_some_and(|socket| Arc::ptr_eq(socket, &it.socket));
            if !stays {
                let _removed = poll.registry().deregister(&mut SourceFd(&it.socket.as_raw_fd()));
            }
            stays
        });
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
        let has_work = registered.values().any(|it| {
            let interest = turn.interest(it.source);
            (it.readable && interest.read) || (it.writable && interest.write)
        });
        // A turn locks the member, so it ends before a handle is used.
        drop(turn);
        poll_tasks(&mut tasks, &waker)?;

        let timeout = if has_work { Duration::ZERO } else { deadline.since(driving.clock().now()) };
        match poll.poll(&mut ready, Some(timeout)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            result => result?,
        }
        for event in &ready {
            if let Some(it) = registered.get_mut(&event.token()) {
                it.readable |= event.is_readable() || event.is_error();
                it.writable |= event.is_writable() || event.is_error();
            }
        }
    }
    // A task that awaits `leave` continues once the sockets are closed.
    drop((registered, driving));
    poll_tasks(&mut tasks, &waker)
}

fn poll_tasks(tasks: &mut Vec<Task>, waker: &Waker) -> Result<(), Error> {
    for mut task in std::mem::take(tasks) {
        match task.as_mut().poll(&mut Context::from_waker(waker)) {
            Poll::Ready(result) => result?,
            Poll::Pending => tasks.push(task),
        }
    }
    Ok(())
}
