//! Names and functions of earlier releases. Programs that use them still compile.

use swim_core::{Machine, Membership, Node};
#[cfg(feature = "talk")]
use swim_talk::{CallError, Format, Request, Talk, Topic};

use crate::Handle;
#[cfg(feature = "server")]
use crate::server::Server;
#[cfg(feature = "talk")]
use crate::{Error, talk::ResponseSender};

impl<M: Machine> Handle<M> {
    /// Former name of [`is_closed`](Self::is_closed).
    #[doc(hidden)]
    #[deprecated(note = "use `is_closed`")]
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.is_closed()
    }

    /// Former name of [`abort`](Self::abort).
    #[doc(hidden)]
    #[deprecated(note = "use `abort`")]
    pub fn end(&self) {
        self.abort();
    }

    /// Former name of [`closed`](Self::closed).
    #[doc(hidden)]
    #[deprecated(note = "use `closed`")]
    pub fn gone(&self) {
        self.closed();
    }
}

impl<M: Membership> Handle<M> {
    /// Former name of [`with_node`](Self::with_node).
    #[doc(hidden)]
    #[deprecated(note = "use `with_node`")]
    pub fn look<R>(&self, look: impl FnOnce(&Node) -> R) -> R {
        self.with_node(look)
    }
}

#[cfg(feature = "server")]
impl Server {
    /// Former name of [`is_closed`](Self::is_closed).
    #[doc(hidden)]
    #[deprecated(note = "use `is_closed`")]
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.is_closed()
    }

    /// Former name of [`abort`](Self::abort).
    #[doc(hidden)]
    #[deprecated(note = "use `abort`")]
    pub fn end(&self) {
        self.abort();
    }

    /// Former name of [`closed`](Self::closed).
    #[doc(hidden)]
    #[deprecated(note = "use `closed`")]
    pub fn gone(&self) {
        self.closed();
    }
}

/// Calls [`Handle::serve`].
///
/// # Errors
///
/// See [`Handle::serve`].
#[cfg(feature = "talk")]
#[doc(hidden)]
#[deprecated(note = "use `Handle::serve`")]
pub fn serve<Q, A, F, H>(
    member: &Handle<Talk>,
    topic: &Topic<Q, A, F>,
    threads: usize,
    handler: H,
) -> Result<(), Error>
where
    Q: Send + 'static,
    A: Send + 'static,
    F: Format<Q> + Format<A> + 'static,
    H: Fn(Q, Request) -> Result<A, CallError> + Send + Sync + 'static,
{
    member.serve(topic, threads, handler)
}

/// Calls [`Handle::serve_many`].
///
/// # Errors
///
/// See [`Handle::serve_many`].
#[cfg(feature = "talk")]
#[doc(hidden)]
#[deprecated(note = "use `Handle::serve_many`")]
pub fn serve_many<Q, A, F, H>(
    member: &Handle<Talk>,
    topic: &Topic<Q, A, F>,
    threads: usize,
    handler: H,
) -> Result<(), Error>
where
    Q: Send + 'static,
    A: Send + 'static,
    F: Format<Q> + Format<A> + 'static,
    H: Fn(Q, ResponseSender<A, F>) -> Result<(), CallError> + Send + Sync + 'static,
{
    member.serve_many(topic, threads, handler)
}
