//! A node in your own event loop, on nothing but `swim-core`. One thread performs every step of the contract by hand, with the
//! sockets of `sockets.rs`:
//!
//! ```text
//! cargo run --example event_loop
//! ```

mod sockets;

use std::error::Error;

use swim_core::{Checked, ClusterId, Config, Fact, Keyring, Local, Machine, Name, Node};

use self::sockets::{Sockets, now};

fn main() -> Result<(), Box<dyn Error>> {
    // Another member, on a thread. Without a key, for members on one machine.
    let (bob, _) = adapter_std::member("example", "bob", Keyring::plain()).bind("127.0.0.1:0").spawn()?;

    let mut sockets = Sockets::bind("127.0.0.1:0")?;
    // The epoch must be larger after each restart, so it is the date. The seed is 32 new random bytes.
    let (name, epoch) = (Name::new("alice")?, adapter_std::epoch_now());
    let local = Local::new(ClusterId::from_name("example"), name, sockets.local_addr()?, epoch);
    let mut node = Node::new(Config::lan(), local, Keyring::plain(), adapter_std::seed()?, now())?;
    // This loop keeps streams open and reports refusals, so the node can learn at once when a process ends.
    node.watch_exits();
    node.report_loss();
    // In a debug build, this panics if the loop breaks a rule.
    let mut node = Checked::when(cfg!(debug_assertions), node);
    node.join(now(), std::slice::from_ref(bob.local_addr()));

    // A node that has left returns no deadline.
    while let Some(deadline) = node.poll_timeout() {
        // 1. Wait for a socket, or the deadline.
        sockets.wait(deadline)?;
        // 2. Feed the node with all input.
        sockets.feed(&mut node);
        // 3. Let deadlines expire.
        node.handle_timeout(now());
        // 4. Flush the output of the node.
        sockets.flush(&mut node);
        // 5. Forward the events to the application.
        while let Some(event) = node.poll_event() {
            println!("{event}");
            if matches!(&event.fact, Fact::Joined { member } if member.name.as_str() == "bob") {
                node.leave(now());
            }
        }
    }
    Ok(())
}
