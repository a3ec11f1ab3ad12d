//! Functions with a better replacement.

use std::future::Future;
use std::sync::Arc;

use swim_core::RegisterError;
use swim_driver::Handle;
use swim_driver::talk::ResponseSender;
use swim_talk::{CallError, Format, Request, SubscribeOptions, Talk, Topic};
use tokio::task::JoinHandle;

/// Serves the requests on a topic, like [`Handle::serve`]. Aborting the returned task ends the service.
///
/// # Errors
///
/// See [`Talk::open`].
#[doc(hidden)]
#[deprecated(note = "use `Handle::serve`, which does not depend on the runtime")]
pub fn serve<Q, A, F, H, R>(
    member: &Handle<Talk>,
    topic: &Topic<Q, A, F>,
    max_active: usize,
    handler: H,
) -> Result<JoinHandle<()>, RegisterError>
where
    Q: Send + 'static,
    A: Send + 'static,
    F: Format<Q> + Format<A> + 'static,
    H: Fn(Q, Request) -> R + Send + Sync + 'static,
    R: Future<Output = Result<A, CallError>> + Send + 'static,
{
    let mut requests = member.requests_for_handler(topic, SubscribeOptions::new().max_active(max_active))?;
    let handler = Arc::new(handler);
    Ok(tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            let handler = Arc::clone(&handler);
            tokio::spawn(request.run(move |value, request| handler(value, request)));
        }
    }))
}

/// Serves requests with any number of responses, like [`Handle::serve_many`]. Aborting the returned task ends the
/// service.
///
/// # Errors
///
/// See [`Talk::open`].
#[doc(hidden)]
#[deprecated(note = "use `Handle::serve_many`, which does not depend on the runtime")]
pub fn serve_many<Q, A, F, H, R>(
    member: &Handle<Talk>,
    topic: &Topic<Q, A, F>,
    max_active: usize,
    handler: H,
) -> Result<JoinHandle<()>, RegisterError>
where
    Q: Send + 'static,
    A: Send + 'static,
    F: Format<Q> + Format<A> + 'static,
    H: Fn(Q, ResponseSender<A, F>) -> R + Send + Sync + 'static,
    R: Future<Output = Result<(), CallError>> + Send + 'static,
{
    let mut requests = member.requests_for_handler(topic, SubscribeOptions::new().max_active(max_active))?;
    let handler = Arc::new(handler);
    Ok(tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            let handler = Arc::clone(&handler);
            tokio::spawn(request.run_many(move |value, answers| handler(value, answers)));
        }
    }))
}
