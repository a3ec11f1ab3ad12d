//! The common part of all adapters for a [`Machine`]: sockets, streams, the lock around the machine, and its handles.
//!
//! An adapter adds the way to wait: a thread in `poll(2)`, a task on tokio, or a task on smol. Use this crate directly to
//! run a member in an event loop that you already have, such as one of mio, or to write an adapter for another runtime.
//!
//! # The five steps
//!
//! One task or thread for each machine repeats five steps:
//!
//! 1. **wait** until a socket is ready, a [`Handle`] was used, or the deadline has passed;
//! 2. **feed**: pass input to the machine, a limited amount from each source, so that no source starves;
//! 3. **`handle_timeout`** with the current time;
//! 4. **flush**: transmit what the machine has to send;
//! 5. **forward** the next event, if the program waits for one in [`Events`].
//!
//! [`Handle::with`] executes steps 3 to 5 immediately. It wakes the task only if its deadline is now earlier, or if it
//! has to wait for other sockets.
//!
//! # Another runtime
//!
//! An async runtime that watches sockets implements [`Reactor`] and calls [`drive`]. Other adapters call [`start`], and
//! then, in a task or thread:
//!
//! ```text
//! while let Some(mut turn) = driving.turn(waker) {
//!     for each source that is ready: turn.read(source), turn.write(source);      // feed
//!     let Some(deadline) = turn.settle() else { break };                         // handle_timeout, flush, forward
//!     drop(turn);
//!     wait for the deadline, the waker, and the sources that turn.sources() returned
//! }
//! ```
//!
//! # Limits
//!
//! [`Limits`] bound the number, duration and length of streams. [`IoStats`] counts what is dropped because of a limit,
//! and datagrams that the socket does not accept immediately. Events wait only in the machine's own bounded queue,
//! which reports an overflow.
//!
//! # Serving requests
//!
//! The module `server` serves requests over datagrams in the same way.
//!
//! # Scope
//!
//! Besides a member, this crate drives any other [`Machine`]. It has no runtime: adapters provide a
//! [`Runtime`]. It starts threads only for [`drive_on_thread`], to resolve the host names of members to join, because
//! the system's resolver blocks, to notice a new address of the host, to save the state, and to leave when the
//! process exits or the runtime ends.

// Rustdoc lists the methods of `Handle` in the order of these modules, so the common ones come first.
mod handle;
#[cfg(feature = "talk")]
pub mod talk;

mod address;
mod budget;
mod builder;
mod channel;
mod clock;
mod departure;
mod discovery;
mod endpoint;
mod error;
mod events;
mod exit;
pub mod exports;
mod io;
mod key;
mod key_text;
mod limits;
mod lock;
mod outbox;
mod process;
mod reactor;
mod routes;
mod selector;
#[cfg(feature = "server")]
pub mod server;
mod sockets;
mod source;
mod state;
mod state_file;
mod streams;
mod system;
mod tasks;
mod transport;
mod turn;

pub use builder::Builder;
pub use channel::{ChannelState, StateChanges};
pub use clock::{Clock, epoch_now, seed};
pub use endpoint::{Endpoint, HostPort, InvalidEndpoint};
pub use error::Error;
pub use events::{Change, Changes, Events, Watch, needs_operator};
pub use handle::{Handle, Value, WeakHandle};
pub use io::Progress;
pub use key::{Ban, DocumentFileError, Identity, IdentityError, Key, KeyFileError};
pub use limits::{IoStats, Limits, Options};
pub use reactor::{Reactor, Watched, drive, drive_on_thread};
pub use sockets::{BindError, Sockets, UNIX_NAME_MAX};
pub use state::Runtime;
// For links in the documentation.
#[cfg(doc)]
use swim_core::Machine;
pub use swim_core::{Membership, SetRegisters};
pub use tasks::{Elapsed, Task};
pub use transport::Transport;
pub use turn::{Driving, Interest, Simulated, Source, Turn, simulate, start};

/// The parts of [`Builder`] that the program `swim` uses, too, and what only our adapters need. They can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::address::*;
    pub use crate::discovery::*;
    pub use crate::events::hide_loss_reports;
    pub use crate::handle::{
        end_leave, leave_by_deadline, mute_leave_warning, release_inherited_state_file, upgrade_unowned,
    };
    pub use crate::key_text::*;
    pub use crate::routes::*;
    pub use crate::selector::*;
    pub use crate::sockets::can_reach;
    pub use crate::state_file::*;
    pub use crate::system::files::private;
    #[cfg(feature = "talk")]
    pub use crate::talk::{serve::requests_for_handler, store::stores_ready_once_joined};
    pub use crate::turn::prepare_thread;
}
