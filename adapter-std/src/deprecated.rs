//! Functions with a better replacement.

use swim_talk::{CallError, Format, Request, Talk, Topic};

use crate::talk::ResponseSender;
use crate::{Error, Handle};

/// Calls [`Handle::serve`].
///
/// # Errors
///
/// See [`Handle::serve`].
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
