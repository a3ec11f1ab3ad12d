//! Calls, and the responses to them.

use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use swim_core::{Instant, MemberId};
use swim_talk::{CallError, CallErrorKind, CallEvent, CallId, Format, Postcard, Talk, TypedCall};

use crate::budget::id_of;
use crate::handle::Handle;
use crate::state::Shared;

/// A call of one member. Awaiting it returns the response, and dropping it cancels the call.
#[must_use = "dropping it cancels the call"]
pub struct Call<A, F = Postcard> {
    open: OpenCall<A, F>,
}

/// A call of several members, as a stream of their responses. Dropping it cancels the call.
///
/// If this member leaves or stops before the call has ended, the last item is an [`Error`](TypedCallEvent::Error) without a
/// member, of the kind [`Lost`](CallErrorKind::Lost).
#[must_use = "dropping it cancels the call"]
pub struct Responses<A, F = Postcard> {
    open: OpenCall<A, F>,
    /// Set once the call has ended: the members that have not responded, and how many of them have had their error.
    done: Option<(Vec<MemberId>, usize)>,
}

/// The response of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Response<A> {
    /// The member.
    pub from: MemberId,
    /// The response.
    pub value: A,
}

/// An item of [`Responses`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TypedCallEvent<A> {
    /// The member has received the request. Only with [`CallOptions::acks`](swim_talk::CallOptions::acks).
    Ack(MemberId),
    /// A response.
    Answer {
        /// The member.
        from: MemberId,
        /// The response.
        value: A,
    },
    /// The member has sent its last response. Only for handlers with [several](super::ResponseSender).
    End(MemberId),
    /// The member failed to respond, or to complete its responses.
    Error(Option<MemberId>, CallError),
    /// The last item of a call of several members.
    Done {
        /// Members that did not respond in time. Each has had an `Error` of the kind [`TimedOut`](CallErrorKind::TimedOut).
        unanswered: Vec<MemberId>,
    },
}

/// A call of the machine, until its last reply.
pub(super) struct OpenCall<A, F> {
    /// `None` if the call has ended or was not started. There is nothing to cancel then.
    call: Option<Started<A, F>>,
    /// Set if the call could not be started.
    fault: Option<(Arc<Shared<Talk>>, CallError)>,
    /// Set if only one member is called, so that its last reply ends the call.
    is_one: bool,
}

type Started<A, F> = (Arc<Shared<Talk>>, TypedCall<A, F>);

impl<A, F> OpenCall<A, F> {
    pub(super) fn new(handle: &Handle<Talk>, call: Result<TypedCall<A, F>, CallError>, is_one: bool) -> Self {
        match call {
            Ok(call) => Self { call: Some((Arc::clone(handle.shared()), call)), fault: None, is_one },
            Err(fault) => Self { call: None, fault: Some((Arc::clone(handle.shared()), fault)), is_one },
        }
    }

    /// Returns once why the call could not be started. A loop that repeats such a call has to yield, too.
    fn poll_fault(&mut self, cx: &mut Context<'_>) -> Poll<Option<CallError>> {
        if let Some((shared, _)) = &self.fault {
            ready!(shared.budget.poll(cx, id_of(self), |_| Poll::Ready(())));
        }
        Poll::Ready(self.fault.take().map(|(_, fault)| fault))
    }
}

impl<A, F> Drop for OpenCall<A, F> {
    fn drop(&mut self) {
        if let Some((shared, call)) = &self.call {
            shared.cancel(call.id());
        }
    }
}

// These are not generic, so that a program compiles them once, and not for each type.
impl Shared<Talk> {
    fn poll_reply(
        &self,
        call: CallId,
        cx: &mut Context<'_>,
        next: &dyn Fn(&mut Talk, Instant) -> Option<CallEvent>,
    ) -> Poll<Option<CallEvent>> {
        self.poll_next(call.number(), cx, next)
    }

    fn detach(&self, call: CallId) {
        self.while_lent(|talk, _| talk.detach(call));
    }

    fn cancel(&self, call: CallId) {
        self.while_lent(|talk, now| talk.cancel(now, call));
        self.stop_waiting(call.number());
    }
}

impl<A, F> Call<A, F> {
    pub(super) fn new(open: OpenCall<A, F>) -> Self {
        Self { open }
    }
}

impl<A, F: Format<A>> Future for Call<A, F> {
    type Output = Result<A, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_answered(cx).map(|answer| answer.map(|answered| answered.value))
    }
}

impl<A, F: Format<A>> Call<A, F> {
    /// Polls for the response and the member that sent it.
    pub(super) fn poll_answered(&mut self, cx: &mut Context<'_>) -> Poll<Result<Response<A>, CallError>> {
        let Some((shared, call)) = &self.open.call else {
            return self.open.poll_fault(cx).map(|fault| Err(fault.unwrap_or_else(ended)));
        };
        let result = loop {
            let reply =
                ready!(shared.poll_reply(call.id(), cx, &|talk, now| talk.next_call_event(now, call)));
            let Some(reply) = reply else { break Err(ended()) };
            if let Some(result) = call.result_of(reply) {
                break result;
            }
        };
        if !self.open.is_one {
            shared.detach(call.id());
        }
        self.open.call = None;
        Poll::Ready(result.map(|(value, from)| Response { from, value }))
    }
}

impl<A, F> Responses<A, F> {
    pub(super) fn new(open: OpenCall<A, F>) -> Self {
        Self { open, done: None }
    }

    /// Returns an error for each member that has not responded, and then `Done`.
    fn next_after_end(&mut self) -> Option<TypedCallEvent<A>> {
        let (unanswered, reported) = self.done.take()?;
        let Some(&member) = unanswered.get(reported) else {
            return Some(TypedCallEvent::Done { unanswered });
        };
        self.done = Some((unanswered, reported + 1));
        Some(TypedCallEvent::Error(Some(member), CallError::from(CallErrorKind::TimedOut).of(member)))
    }
}

impl<A, F: Format<A>> Responses<A, F> {
    /// Returns the next reply, or `None` after the last one. Cancel safe.
    pub async fn next(&mut self) -> Option<TypedCallEvent<A>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl<A, F: Format<A>> Stream for Responses<A, F> {
    type Item = TypedCallEvent<A>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some((shared, call)) = &self.open.call else {
            let fault = ready!(self.open.poll_fault(cx)).map(|fault| TypedCallEvent::Error(None, fault));
            return Poll::Ready(fault.or_else(|| self.next_after_end()));
        };
        let reply = ready!(shared.poll_reply(call.id(), cx, &|talk, now| talk.next_call_event(now, call)));
        let Some(reply) = reply else {
            self.open.call = None;
            return Poll::Ready(Some(TypedCallEvent::Error(None, ended())));
        };
        let is_last = match &reply {
            CallEvent::Answer { last, .. } => self.open.is_one && *last,
            CallEvent::End(_) | CallEvent::Error(..) => self.open.is_one,
            _ => false,
        };
        let event = match reply {
            CallEvent::Ack(member) => TypedCallEvent::Ack(member),
            CallEvent::End(member) => TypedCallEvent::End(member),
            CallEvent::Answer { from, body, .. } => match call.decode(from, body) {
                Ok(value) => TypedCallEvent::Answer { from, value },
                Err(error) => TypedCallEvent::Error(Some(from), error),
            },
            CallEvent::Done { unanswered } => {
                (self.open.call, self.done) = (None, Some((unanswered, 0)));
                return Poll::Ready(self.next_after_end());
            }
            CallEvent::Error(member, fault) => TypedCallEvent::Error(member, fault),
            _ => TypedCallEvent::Error(None, CallErrorKind::CodecError.into()),
        };
        if is_last {
            self.open.call = None;
        }
        Poll::Ready(Some(event))
    }
}

/// Returns the error of a call that was still open at the end of this member.
fn ended() -> CallError {
    CallError::new(CallErrorKind::Lost, "this member has ended")
}

impl<A, F> fmt::Debug for Call<A, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").finish_non_exhaustive()
    }
}

impl<A, F> fmt::Debug for Responses<A, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Responses").finish_non_exhaustive()
    }
}
