//! Requests that a member does not accept yet, because it is busy, cannot be reached, or has too many from this one.
//!
//! They are sent again in their order, a few after each response, and otherwise in growing numbers until the member
//! rejects one. New requests to the member on that topic wait behind them. Other topics do not.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use crate::call_error::{CallError, CallErrorKind};
use crate::topic::TopicKey;

/// Delay before the first request is sent again, doubled after each rejection.
const RETRY: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// Number of requests that follow a response: more than one, so that the member gets as many as it accepts.
const PER_RESPONSE: usize = 2;
/// Maximum number of requests that are sent again at a time.
const BATCH_MAX: usize = 256;

/// A topic of a member.
pub(super) type Service = (MemberId, TopicKey);

#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(super) struct Backlog {
    services: BTreeMap<Service, Waiting>,
    /// The same by their next times. A driver asks for the first after each input, and each subtopic is a service.
    deadlines: BTreeSet<(Instant, Service)>,
}

budgets!(Backlog { returns: [services, deadlines], stays: [] });

#[cfg_attr(test, derive(Clone))]
struct Waiting {
    /// Numbers of the attempts, which rise in this order until they wrap around.
    requests: VecDeque<u32>,
    /// Error with which the member has rejected the last one.
    error: CallError,
    next: Instant,
    delay: Duration,
    /// Number of requests for the next time.
    batch: usize,
}

impl Backlog {
    /// Records that a member has rejected a request, which then waits here.
    pub(super) fn on_rejected(&mut self, now: Instant, service: Service, error: CallError) {
        let waiting = self.services.entry(service).or_insert_with(|| Waiting {
            requests: VecDeque::new(),
            error: CallErrorKind::Busy.into(),
            next: now + RETRY,
            delay: RETRY,
            batch: 1,
        });
        waiting.error = error;
        self.deadlines.remove(&(waiting.next, service));
        // Only once for all requests that were sent before the first rejection.
        if waiting.batch > 1 {
            waiting.batch = 1;
            waiting.delay = (waiting.delay * 2).min(RETRY_MAX);
            waiting.next = now + waiting.delay;
        }
        self.deadlines.insert((waiting.next, service));
    }

    /// Adds a request behind those that wait for the member.
    pub(super) fn insert(&mut self, service: Service, number: u32) {
        let Some(waiting) = self.services.get_mut(&service) else {
            return violated!("requests wait for the member");
        };
        waiting.requests.push_back(number);
    }

    /// Removes an attempt that has ended, so that it neither delays later ones nor uses up their turns.
    pub(super) fn remove(&mut self, service: Service, number: u32) {
        let Some(Waiting { requests, .. }) = self.services.get_mut(&service) else { return };
        let Some(&first) = requests.front() else { return };
        if let Ok(at) =
            requests.binary_search_by_key(&number.wrapping_sub(first), |it| it.wrapping_sub(first))
        {
            requests.remove(at);
        }
    }

    /// Returns why requests to a member wait, if there are any.
    pub(super) fn error(&self, service: Service) -> Option<&CallError> {
        let waiting = self.services.get(&service)?;
        if waiting.requests.is_empty() { None } else { Some(&waiting.error) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.services.is_empty()
    }

    pub(super) fn contains(&self, service: Service) -> bool {
        self.services.contains_key(&service)
    }

    pub(super) fn services(&self) -> Vec<Service> {
        self.services.keys().copied().collect()
    }

    #[cfg(test)]
    pub(super) fn attempts(&self) -> impl Iterator<Item = u32> {
        self.services.values().flat_map(|waiting| &waiting.requests).copied()
    }

    #[inline]
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(at, _)| at)
    }

    /// Returns the requests to send after a response of a member.
    pub(super) fn on_response(&mut self, service: Service) -> Vec<u32> {
        let Some(waiting) = self.services.get_mut(&service) else { return Vec::new() };
        let taken = waiting.take(PER_RESPONSE);
        if taken.is_empty() {
            self.deadlines.remove(&(waiting.next, service));
            self.services.remove(&service);
        }
        taken
    }

    /// Returns all requests to a member.
    pub(super) fn take_all(&mut self, service: Service) -> Vec<u32> {
        let Some(mut waiting) = self.services.remove(&service) else { return Vec::new() };
        self.deadlines.remove(&(waiting.next, service));
        waiting.take(usize::MAX)
    }

    /// Returns the requests whose delay has passed.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<u32> {
        let due = self.deadlines.iter().take_while(|&&(at, _)| at <= now);
        let services: BTreeSet<Service> = due.map(|&(_, service)| service).collect();
        let mut taken = Vec::new();
        for service in services {
            let Some(waiting) = self.services.get_mut(&service) else {
                violated!("a deadline ends with its service");
                continue;
            };
            self.deadlines.remove(&(waiting.next, service));
            if waiting.requests.is_empty() {
                // The next rejection starts with a short delay again.
                self.services.remove(&service);
                continue;
            }
            taken.extend(waiting.take(waiting.batch));
            waiting.batch = (waiting.batch * 2).min(BATCH_MAX);
            waiting.next = now + waiting.delay;
            self.deadlines.insert((waiting.next, service));
        }
        taken
    }
}

impl Waiting {
    fn take(&mut self, count: usize) -> Vec<u32> {
        self.requests.drain(..count.min(self.requests.len())).collect()
    }
}
