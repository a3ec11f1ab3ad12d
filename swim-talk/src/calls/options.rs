//! Options and results of a call.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use crate::call_error::CallError;
use crate::message::{Request, TraceContext};

/// Options of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallOptions {
    pub(crate) timeout: Duration,
    pub(crate) wait_for_handler: Duration,
    /// Cleared if the program has set `wait_for_handler`.
    pub(crate) waits_for_restart: bool,
    pub(crate) acks: bool,
    pub(crate) is_idempotent: bool,
    /// At least 1.
    pub(crate) max_crashes: u32,
    pub(crate) keeps_order: bool,
    pub(crate) protects_long_jobs: bool,
    pub(crate) ignores_failures: bool,
    pub(crate) in_parts: bool,
    pub(crate) runs_to_end: bool,
    pub(crate) trace: Option<TraceContext>,
}

impl Default for CallOptions {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(5),
            wait_for_handler: Duration::from_secs(1),
            waits_for_restart: true,
            acks: false,
            is_idempotent: false,
            max_crashes: 3,
            keeps_order: false,
            protects_long_jobs: false,
            ignores_failures: false,
            in_parts: false,
            runs_to_end: false,
            trace: None,
        }
    }
}

/// The longest time that a request can state.
const TIMEOUT_MAX: Duration = Duration::from_millis(u32::MAX as u64);

impl CallOptions {
    /// Returns the defaults: a timeout of 5 s, a wait of 1 s for a member that serves the topic, and no request runs
    /// twice.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the time until the call ends with [`TimedOut`](crate::CallErrorKind::TimedOut); at most 49 days.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: timeout.min(TIMEOUT_MAX), ..self }
    }

    /// For a call that a handler makes: limits the timeout to the time left for `request`, and continues its trace
    /// unless another one is set.
    #[must_use]
    pub fn within(self, request: &Request, now: Instant) -> Self {
        let timeout = self.timeout.min(request.time_left(now));
        Self { timeout, trace: self.trace.or(request.trace()), ..self }
    }

    /// Sets the trace, which the handler gets from [`Request::trace`].
    #[must_use]
    pub fn trace(self, trace: TraceContext) -> Self {
        Self { trace: Some(trace), ..self }
    }

    /// Sets the time to wait for a member that serves the topic. By default it is 1 s, or the whole timeout while any
    /// member is leaving or has left within the last 30 s. A call that has waited for a busy member keeps its whole timeout.
    ///
    /// With this option, a call also waits for a named member to serve the topic. A call with a condition does not wait.
    #[must_use]
    pub fn wait_for_handler(self, wait: Duration) -> Self {
        Self { wait_for_handler: wait, waits_for_restart: false, ..self }
    }

    /// Returns [`CallEvent::Ack`] when a member has received the request.
    #[must_use]
    pub fn acks(self) -> Self {
        Self { acks: true, ..self }
    }

    /// Declares the request idempotent: it is sent again if a connection breaks before the response, so it may run more
    /// than once. Once three processes have failed with it, the call ends with [`Lost`](crate::CallErrorKind::Lost),
    /// because the request may be the cause; see [`max_crashes`](Self::max_crashes).
    #[must_use]
    pub fn idempotent(self) -> Self {
        Self { is_idempotent: true, ..self }
    }

    /// Sets the number of processes that may end with an idempotent request before the call does. The default is 3, and 0
    /// counts as 1. With `u32::MAX` it is repeated until its timeout, so a request that crashes its member crashes them all.
    #[must_use]
    pub fn max_crashes(self, count: u32) -> Self {
        Self { max_crashes: count.max(1), ..self }
    }

    /// Turns load shedding off for a call to [`Dest::Any`](crate::Dest::Any): it keeps its place in the caller's queue, however
    /// little time it has left. Under sustained overload, jobs then start just before their deadlines, and few finish.
    #[must_use]
    pub fn keep_order(self) -> Self {
        Self { keeps_order: true, ..self }
    }

    /// Makes load shedding stricter during a burst: a call loses its place in the queue unless it has time for the longest
    /// recent job. By default, the time of a typical job is enough, so more jobs finish, but most slow ones time out.
    ///
    /// [`keep_order`](Self::keep_order) takes precedence.
    #[must_use]
    pub fn protect_long_jobs(self) -> Self {
        Self { protects_long_jobs: true, ..self }
    }

    /// Bypasses the circuit breaker: the call may go to a member that keeps failing, and its own failure is not counted. Use it
    /// if errors are ordinary responses. A broken member is always free, so it then gets most calls.
    #[must_use]
    pub fn ignore_failures(self) -> Self {
        Self { ignores_failures: true, ..self }
    }

    /// Returns options that keep a call going for `limit`. It waits for a member that serves the topic, and is
    /// retried after a broken connection, so the request may run more than once.
    ///
    /// Allow more than the several seconds after which a crash is detected.
    #[must_use]
    pub fn keep_trying(limit: Duration) -> Self {
        Self::new().timeout(limit).wait_for_handler(limit).idempotent()
    }

    /// Lets handlers continue until the timeout when the call is cancelled, for instance if the caller needs only the first
    /// responses, but all members should do the work. Its responses and errors are then dropped without a report.
    ///
    /// A cancelled call to many members still sends its remaining requests, unless over 32 768 calls are open. A cancelled call
    /// to one member does not, so its request is lost if it still waits at the caller, or if the member rejects it.
    ///
    /// Requests that a member has accepted also run if this member leaves or fails. Other requests are lost then, and a
    /// flush does not wait for their acceptance.
    ///
    /// A handler also continues after its call is lost, so an [idempotent](Self::idempotent) retry runs beside it or waits for it.
    #[must_use]
    pub fn run_to_end(self) -> Self {
        Self { runs_to_end: true, ..self }
    }

    /// Enables flow control for responses in parts: a member stays at most 1 MiB ahead of [`Talk::next_reply`], or up to
    /// 16 MiB on a high-latency link. Its last reply may then be [`CallEvent::End`].
    ///
    /// [`Talk::next_reply`]: crate::Talk::next_reply
    #[must_use]
    pub fn in_parts(self) -> Self {
        Self { in_parts: true, ..self }
    }
}

/// A result of a call. A call to one member ends with its last [`Answer`](Self::Answer), with [`End`](Self::End) or
/// with an [`Error`](Self::Error); a call to many members ends with [`Done`](Self::Done).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CallEvent {
    /// The member has received the request. Only with [`CallOptions::acks`].
    Ack(MemberId),
    /// A response, or a part of one.
    Answer {
        /// Member that has responded.
        from: MemberId,
        /// Encoded value.
        body: Bytes,
        /// Whether this is the last part.
        last: bool,
    },
    /// The response in parts is complete. Only with [`CallOptions::in_parts`].
    End(MemberId),
    /// The request has failed, at this member if one was asked.
    Error(Option<MemberId>, CallError),
    /// All members have responded or failed, or the call has timed out.
    Done {
        /// Members that have not responded in time. Those that have failed are not included: each has its own error.
        unanswered: Vec<MemberId>,
    },
}

impl CallEvent {
    pub(crate) fn error(member: Option<MemberId>, error: CallError) -> Self {
        Self::Error(member, error.of(member))
    }
}
