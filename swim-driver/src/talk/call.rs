//! Calls, and the responses to them.

use std::fmt;
use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;
use swim_core::MemberId;
use swim_talk::{CallError, CallErrorKind, CallEvent, CallId, Format, Postcard, Schema, Talk};

use super::schemas::decode_response;
use crate::handle::Handle;
use crate::state::Shared;

/// A call of one member. Awaiting it returns the response, and dropping it cancels the call.
#[must_use = "dropping it cancels the call"]
pub struct Call<A, F = Postcard> {
    open: OpenCall,
    types: PhantomData<fn(F) -> A>,
}

/// A call of several members, as a stream of their responses. Dropping it cancels the call.
#[must_use = "dropping it cancels the call"]
pub struct Responses<A, F = Postcard> {
    open: OpenCall,
    /// Set if only one member is called, so that its last reply ends the stream.
    is_one: bool,
    types: PhantomData<fn(F) -> A>,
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
    Fault(Option<MemberId>, CallError),
    /// The last item of a call of several members.
    Done {
        /// Members that did not respond in time, except for those with a `Fault`.
        unanswered: Vec<MemberId>,
    },
}

/// A call of the machine, until its last reply.
pub(super) struct OpenCall {
    /// `None` if the call has ended or was not started.
    call: Option<(Arc<Shared<Talk>>, CallId)>,
    topic: &'static str,
    /// Schema of the request and the response.
    schema: Option<&'static Schema>,
    /// Set if the call could not be started.
    fault: Option<CallError>,
}

impl OpenCall {
    pub(super) fn new(
        handle: &Handle<Talk>,
        topic: &'static str,
        schema: Option<&'static Schema>,
        call: Result<CallId, CallError>,
    ) -> Self {
        match call {
            Ok(call) => Self { call: Some((Arc::clone(handle.shared()), call)), topic, schema, fault: None },
            Err(fault) => Self { call: None, topic, schema, fault: Some(fault) },
        }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<CallEvent>> {
        let Some((shared, call)) = &self.call else {
            return Poll::Ready(self.fault.take().map(|fault| CallEvent::Fault(None, fault)));
        };
        let reply = shared.poll_next(call.number(), cx, |talk, now| talk.next_reply(now, *call));
        reply.map(|reply| match reply {
            Some(CallEvent::Fault(member, fault)) => {
                let warning = shared.lock().machine.take_call_warning(*call);
                match (warning, self.topic) {
                    (Some(warning), "") => tracing::warn!("{warning}"),
                    (Some(warning), topic) => tracing::warn!("topic {topic:?}: {warning}"),
                    (None, _) => {}
                }
                Some(CallEvent::Fault(member, fault.on(self.topic)))
            }
            reply => reply,
        })
    }

    /// Called after the last reply, when there is nothing to cancel.
    fn end(&mut self) {
        self.call = None;
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        if let Some((shared, call)) = self.call.take() {
            shared.while_lent(|talk, now| talk.cancel(now, call));
            shared.stop_waiting(call.number());
        }
    }
}

impl<A, F> Call<A, F> {
    pub(super) fn new(open: OpenCall) -> Self {
        Self { open, types: PhantomData }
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
        loop {
            let Poll::Ready(reply) = self.open.poll_next(cx) else { return Poll::Pending };
            let answer = match reply {
                Some(CallEvent::Answer { from, body, last: true }) => {
                    match decode_response::<A, F>(body, self.open.schema) {
                        Ok(value) => Ok(Response { from, value }),
                        Err(error) => Err(CallError::from(error).of(from)),
                    }
                }
                Some(CallEvent::Fault(_, fault)) => Err(fault),
                Some(CallEvent::Done { unanswered }) if unanswered.is_empty() => {
                    Err(CallErrorKind::NoHandler.into())
                }
                Some(CallEvent::Done { .. }) => Err(CallErrorKind::TimedOut.into()),
                Some(CallEvent::End(_)) => {
                    Err(CallError::refused("the handler streams its response; use `ask_many`"))
                }
                None => Err(CallError::new(CallErrorKind::Lost, "this member has ended")),
                Some(_) => continue,
            };
            self.open.end();
            return Poll::Ready(answer);
        }
    }
}

impl<A, F> Responses<A, F> {
    pub(super) fn new(open: OpenCall, is_one: bool) -> Self {
        Self { open, is_one, types: PhantomData }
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
        let Poll::Ready(reply) = self.open.poll_next(cx) else { return Poll::Pending };
        let is_last = match &reply {
            Some(CallEvent::Answer { last, .. }) => self.is_one && *last,
            Some(CallEvent::End(_) | CallEvent::Fault(..)) => self.is_one,
            reply => matches!(reply, Some(CallEvent::Done { .. })),
        };
        if is_last {
            self.open.end();
        }
        Poll::Ready(reply.map(|reply| match reply {
            CallEvent::Ack(member) => TypedCallEvent::Ack(member),
            CallEvent::End(member) => TypedCallEvent::End(member),
            CallEvent::Answer { from, body, .. } => match decode_response::<A, F>(body, self.open.schema) {
                Ok(value) => TypedCallEvent::Answer { from, value },
                Err(error) => TypedCallEvent::Fault(Some(from), CallError::from(error).of(from)),
            },
            CallEvent::Done { unanswered } => TypedCallEvent::Done { unanswered },
            CallEvent::Fault(member, fault) => TypedCallEvent::Fault(member, fault),
            _ => TypedCallEvent::Fault(None, CallErrorKind::CodecError.into()),
        }))
    }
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
