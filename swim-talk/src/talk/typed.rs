//! The functions of [`Talk`] for typed topics.

use alloc::vec::Vec;
use core::marker::PhantomData;

use swim_core::{Instant, MemberId, RegisterError};

use super::Talk;
use crate::call_error::CallError;
use crate::calls::{CallEvent, CallOptions};
use crate::dest::{Dest, SendError};
use crate::inbox::SubscribeOptions;
use crate::message::{CallId, Delivery, InboxId, Loss, Message, Stamp};
use crate::responder::RawResponse;
use crate::topic::{Format, Topic, TopicId};
use crate::typed::{TypedCall, TypedInbox, TypedRequest, TypedService};

/// # Typed: messages
///
/// Members compare the [schemas](crate::Schema) of their types, so a value is never decoded as another type.
/// [`close`](Self::close) ends a subscription.
impl Talk {
    /// Subscribes to topics whose messages have the same type. A subscriber gets no requests, and owns no keys.
    ///
    /// # Errors
    ///
    /// See [`open`](Self::open).
    #[doc(alias = "pubsub")]
    pub fn subscribe<Q, A, F: Format<Q>>(
        &mut self,
        now: Instant,
        topics: &[&Topic<Q, A, F>],
        options: SubscribeOptions,
    ) -> Result<TypedInbox<Q, F>, RegisterError> {
        let mut named = Vec::new();
        for topic in topics {
            named.push((topic.message_id(), topic.as_str()));
        }
        Ok(TypedInbox { id: self.open_named(now, &named, options.messages_only())?, types: PhantomData })
    }

    /// Returns the next value of a subscription, and its message with the sender and the topic; `None` if there is none.
    #[must_use]
    pub fn next_message<Q, F: Format<Q>>(
        &mut self,
        now: Instant,
        inbox: &TypedInbox<Q, F>,
    ) -> Option<Result<(Q, Message), Loss>> {
        Some(match self.next_delivery(now, inbox.id)? {
            Delivery::Message(message) => match inbox.decode(&message, message.body.clone()) {
                Ok(value) => Ok((value, message)),
                Err(error) => {
                    self.report_unreadable(inbox.id, message.from, &error);
                    Err(Loss::Unreadable {
                        from: message.from,
                        topic: message.topic,
                        topic_name: message.topic_name,
                        error,
                    })
                }
            },
            Delivery::Lost(loss) => Err(loss),
        })
    }

    /// Sends a value to all subscribers, and returns their number; see [`publish`](Self::publish).
    ///
    /// # Errors
    ///
    /// [`SendError`] if it is not accepted. No member receives it then.
    #[doc(alias = "pubsub")]
    pub fn publish_value<Q, A, F: Format<Q>>(
        &mut self,
        now: Instant,
        topic: &Topic<Q, A, F>,
        value: &Q,
    ) -> Result<usize, SendError> {
        let mut id = topic.message_id();
        let body = F::encode_message(value, &mut id).map_err(SendError::Codec)?;
        self.publish(now, id, topic.as_str(), body).map_err(|error| self.on_unsent_value(now, id, error))
    }

    /// Sends a value without a response, and returns the number of receivers; see [`tell`](Self::tell).
    ///
    /// # Errors
    ///
    /// [`SendError`] if it is not accepted. No member receives it then.
    pub fn tell_value<Q, A, F: Format<Q>>(
        &mut self,
        now: Instant,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
    ) -> Result<usize, SendError> {
        let mut id = topic.message_id();
        let body = F::encode_message(value, &mut id).map_err(SendError::Codec)?;
        self.tell_named(now, to, id, topic.as_str(), body)
            .map_err(|error| self.on_unsent_value(now, id, error))
    }

    /// Sends a value to all members, including those that are cut off for a while; see [`broadcast`](Self::broadcast).
    ///
    /// # Errors
    ///
    /// [`SendError`] if it is not accepted. No member receives it then.
    pub fn broadcast_value<Q, A, F: Format<Q>>(
        &mut self,
        now: Instant,
        topic: &Topic<Q, A, F>,
        value: &Q,
    ) -> Result<Stamp, SendError> {
        let mut id = topic.message_id();
        let body = F::encode_message(value, &mut id).map_err(SendError::Codec)?;
        self.broadcast_named(now, id, topic.as_str(), body)
            .map_err(|error| self.on_unsent_value(now, id, error))
    }

    fn on_unsent_value(&mut self, now: Instant, topic: TopicId, error: SendError) -> SendError {
        if error == SendError::Full && !self.publisher.is_waiting_for_room(&topic) {
            self.wait_for_room(now, topic);
        }
        error
    }
}

/// # Typed: services
///
/// [`close`](Self::close) stops a service.
impl Talk {
    /// Serves the requests on topics with the same types. A [told message](Self::tell_value) counts as a request whose response is dropped.
    ///
    /// # Errors
    ///
    /// See [`open`](Self::open).
    #[doc(alias = "RPC")]
    pub fn serve<Q, A, F: Format<Q> + Format<A>>(
        &mut self,
        now: Instant,
        topics: &[&Topic<Q, A, F>],
        options: SubscribeOptions,
    ) -> Result<TypedService<Q, A, F>, RegisterError> {
        let mut named = Vec::new();
        for topic in topics {
            named.push((topic.request_id(), topic.as_str()));
        }
        let id = self.open_named(now, &named, options.tells_as_requests())?;
        Ok(TypedService { id, types: PhantomData })
    }

    /// Returns the next request; `None` if there is none, or while [`max_active`](SubscribeOptions::max_active) of them wait for
    /// their response. Refuses and logs requests that cannot be decoded.
    #[must_use]
    pub fn next_request<Q, A, F: Format<Q>>(
        &mut self,
        now: Instant,
        service: &TypedService<Q, A, F>,
    ) -> Option<(Q, TypedRequest<A, F>)> {
        loop {
            match service.decode(self.next_delivery(now, service.id)?) {
                Some((Ok(value), request)) => return Some((value, request)),
                Some((Err(error), request)) => {
                    let _sent =
                        self.answer(now, request.id(), RawResponse::Error(CallError::unhandled(error)));
                }
                None => {}
            }
        }
    }

    /// Returns whether requests or one-way messages wait for a handler of this inbox. For drivers that close a replaced service.
    pub(crate) fn has_backlog(&mut self, inbox: InboxId) -> bool {
        self.responder.has_backlog(&mut self.cx, inbox)
    }

    /// Returns the requests that the program has taken, and has not answered.
    pub(crate) fn running_requests(&self) -> alloc::vec::Vec<crate::RequestId> {
        self.responder.running(&self.cx).collect()
    }

    /// Ends a request with its whole response, or with the [error of its handler](CallError::into_handler_error). It has no
    /// effect if the caller no longer waits. If the response cannot be sent, the caller gets an error.
    ///
    /// It consumes the request, so a second response does not compile:
    ///
    /// ```compile_fail,E0382
    /// # fn twice(talk: &mut swim_talk::Talk, now: swim_core::Instant, request: swim_talk::TypedRequest<u32>) {
    /// talk.respond(now, request, Ok(3));
    /// talk.respond(now, request, Ok(4));
    /// # }
    /// ```
    #[allow(clippy::needless_pass_by_value, reason = "a request has one response")]
    pub fn respond<A, F: Format<A>>(
        &mut self,
        now: Instant,
        request: TypedRequest<A, F>,
        result: Result<A, CallError>,
    ) {
        let response = match result.and_then(|value| Ok(request.encode(&value)?)) {
            Ok(body) => RawResponse::Last(body),
            Err(error) => RawResponse::Error(error.into_handler_error()),
        };
        let _sent = self.answer(now, request.id(), response);
    }
}

/// # Typed: calls
///
/// [`cancel`](Self::cancel) or [`detach`](Self::detach) a call whose result you will not read.
impl Talk {
    /// Sends a request; see [`ask`](Self::ask). A [`Notice::Reply`](crate::Notice::Reply) follows, at the latest at the timeout.
    ///
    /// The result must be used, because the call stays open until it is read or cancelled:
    ///
    /// ```compile_fail
    /// # #![deny(unused_must_use)]
    /// # use swim_talk::{CallOptions, Dest, Talk, Topic};
    /// # const PRICE: Topic<u32, u32> = Topic::new("price");
    /// # fn forget(talk: &mut Talk, now: swim_core::Instant) {
    /// talk.call(now, Dest::Any, &PRICE, &7, CallOptions::new()).unwrap();
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`CallError`] if the call does not start.
    #[doc(alias = "RPC")]
    pub fn call<Q, A, F: Format<Q> + Format<A>>(
        &mut self,
        now: Instant,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
        options: CallOptions,
    ) -> Result<TypedCall<A, F>, CallError> {
        let mut id = topic.request_id();
        let body = F::encode_message(value, &mut id)?;
        Ok(TypedCall::new(self.ask(now, to, id, body, options)?, topic, &id))
    }

    /// Returns the response with the member that has sent it, or the error, and ends the call; `None` before and after that.
    /// Of a call to several members, it returns the first result, and cancels the other requests.
    #[must_use]
    pub fn next_response<A, F: Format<A>>(
        &mut self,
        now: Instant,
        call: &TypedCall<A, F>,
    ) -> Option<Result<(A, MemberId), CallError>> {
        loop {
            if let Some(result) = call.result_of(self.next_call_event(now, call)?) {
                self.cancel(now, call.id());
                return Some(result);
            }
        }
    }

    /// Returns the next event of a call to several members, or of one [in parts](CallOptions::in_parts).
    /// [`TypedCall::decode`] decodes the responses.
    #[must_use]
    pub fn next_call_event<A, F>(&mut self, now: Instant, call: &TypedCall<A, F>) -> Option<CallEvent> {
        self.next_named_reply(now, call.id(), call.topic)
    }

    fn next_named_reply(&mut self, now: Instant, call: CallId, topic: &'static str) -> Option<CallEvent> {
        match self.take_reply(now, call) {
            Some(CallEvent::Error(member, error)) => {
                self.warn_of_call(call, topic);
                Some(CallEvent::Error(member, error.on(topic)))
            }
            reply => reply,
        }
    }
}
