//! Two nodes in one thread with `poll(2)`. `swim-driver` has the sockets, and the loop waits for all of them at once:
//!
//! ```text
//! cargo run --example event_loop_poll
//! ```

use std::error::Error;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::Socket;
use swim_core::{Checked, ClusterId, Config, Fact, Instant, Keyring, Local, Name, Node};
use swim_driver::{Driving, Events, Handle, Interest, Options, Sockets, Source, epoch_now, seed, start};

struct Member {
    handle: Handle<Checked<Node>>,
    events: Events<Checked<Node>>,
    driving: Driving<Checked<Node>>,
}

/// A socket of a member, with its interest before `poll` and its readiness after.
struct Pending {
    member: usize,
    source: Source,
    socket: Arc<Socket>,
    interest: Interest,
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut members = [new_member("alice")?, new_member("bob")?];
    let bob = members[1].handle.local_addr().clone();
    members[0].handle.join(&[bob]);

    let mut ready: Vec<Pending> = Vec::new();
    while !members.iter().all(|member| member.handle.is_closed()) {
        let (mut waiting, mut timeout) = (Vec::new(), Duration::MAX);
        for (number, member) in members.iter_mut().enumerate() {
            // No other thread uses the handles, so none has to wake this one.
            let Some(mut turn) = member.driving.turn(Waker::noop()) else { continue };
            // Feed the node from each socket that is ready.
            for Pending { source, interest, .. } in ready.iter().filter(|ready| ready.member == number) {
                if interest.read {
                    let _progress = turn.read(*source);
                }
                if interest.write {
                    let _progress = turn.write(*source);
                }
            }
            // Let deadlines expire, send, and queue events.
            let Some(deadline) = turn.settle() else {
                timeout = Duration::ZERO; // this member has ended, and may have been the last one
                continue;
            };
            timeout = timeout.min(deadline.since(member.driving.clock().now()));
            waiting.extend(turn.sources().map(|(source, socket)| {
                let (socket, interest) = (Arc::clone(socket), turn.interest(source));
                Pending { member: number, source, socket, interest }
            }));
        }
        for Member { handle, events, .. } in &mut members {
            while let Some(event) = events.try_next() {
                println!("{event}");
                if let Fact::HasJoined { .. } | Fact::Left { .. } = event.fact {
                    handle.with(|node, now| node.leave(now));
                    timeout = Duration::ZERO; // there is something to send now
                }
            }
        }
        // `poll` would report the end of a stream again and again, although the driver waits for nothing there.
        waiting.retain(|Pending { interest, .. }| interest.read || interest.write);
        ready = wait(waiting, timeout)?;
    }
    Ok(())
}

/// Waits until a socket is ready, and returns those that are.
fn wait(waiting: Vec<Pending>, timeout: Duration) -> io::Result<Vec<Pending>> {
    let mut fds: Vec<PollFd<'_>> = Vec::new();
    for Pending { socket, interest, .. } in &waiting {
        let read = if interest.read { PollFlags::IN } else { PollFlags::empty() };
        let write = if interest.write { PollFlags::OUT } else { PollFlags::empty() };
        fds.push(PollFd::new(socket, read | write));
    }
    let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
    rustix::io::retry_on_intr(|| poll(&mut fds, Some(&timeout)))?;
    // A spurious read is harmless, so the kind of readiness does not matter.
    let are_ready: Vec<bool> = fds.iter().map(|fd| !fd.revents().is_empty()).collect();
    let ready = waiting.into_iter().zip(are_ready).filter(|(_, is_ready)| *is_ready);
    Ok(ready.map(|(pending, _)| pending).collect())
}

fn new_member(name: &str) -> Result<Member, Box<dyn Error>> {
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
    node.report_loss();
    let node = Checked::when(cfg!(debug_assertions), node);
    let (handle, events, driving) = start(node, sockets, Options::default());
    Ok(Member { handle, events, driving })
}
