//! The clients of a server: each has one handler at a time, and a queue of datagrams for it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::ops::Bound;
use std::task::Waker;

use swim_core::{Addr, Instant};

use super::datagram::{Datagram, RecvError};
use super::{DESCRIPTOR_BYTES, Options};
use crate::lock::DeferredWakes;
use crate::system;

/// Clients checked for closed sockets when a new one arrives. Two, so that the table does not fill up.
const CHECKS_AT_ONCE: usize = 2;

/// The clients that have a handler, or will get one.
#[derive(Default)]
pub(super) struct Clients {
    table: BTreeMap<ClientId, Client>,
    /// Clients without a handler, in the order of their arrival.
    due: VecDeque<ClientId>,
    /// Times at which a handler stops waiting.
    deadlines: BTreeSet<(Instant, ClientId)>,
    queued_bytes: usize,
    /// The client that was last checked for a closed socket.
    last_checked: Option<ClientId>,
    /// Set if a new client has waited for room in vain, until one is admitted.
    is_stalled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ClientId {
    Named(Addr),
    /// A datagram of a sender without a name, identified by its number.
    Unnamed(u64),
}

/// A received datagram, or the error to return instead of it.
pub(super) type Arrival = Result<Datagram, RecvError>;

struct Client {
    queue: VecDeque<Arrival>,
    queued_bytes: usize,
    /// Set if a datagram has waited for room in vain, until one is queued.
    is_stalled: bool,
    handler: Handler,
    /// Set if its socket was closed, so that nothing follows the queued datagrams.
    is_closed: bool,
}

enum Handler {
    /// No handler is running yet.
    Due,
    /// The handler is running, and does not wait for a datagram.
    Busy,
    /// The handler waits for a datagram.
    Waiting { waker: Waker, until: Option<Instant> },
}

/// Result of [`Clients::push`].
pub(super) enum Pushed {
    Queued,
    /// The datagram was queued, and its handler waits for it.
    Awaited(Waker),
    /// There are too many clients.
    ClientsFull,
    /// The queue of the client, or that of all clients, is full.
    QueueFull,
}

impl Clients {
    /// Queues a datagram.
    pub(super) fn push(&mut self, client: ClientId, arrival: Arrival, options: &Options) -> Pushed {
        let bytes = length(&arrival);
        if let Some(refusal) = self.refusal(&client, bytes, options) {
            return refusal;
        }
        self.queued_bytes += bytes;
        let Some(state) = self.table.get_mut(&client) else {
            self.is_stalled = false;
            self.due.push_back(client.clone());
            let queue = VecDeque::from([arrival]);
            self.table.insert(
                client,
                Client {
                    queue,
                    queued_bytes: bytes,
                    is_stalled: false,
                    handler: Handler::Due,
                    is_closed: false,
                },
            );
            return Pushed::Queued;
        };
        state.queued_bytes += bytes;
        state.is_stalled = false;
        state.queue.push_back(arrival);
        state.is_closed = false;
        match mem::replace(&mut state.handler, Handler::Busy) {
            Handler::Waiting { waker, until } => {
                self.remove_deadline(client, until);
                Pushed::Awaited(waker)
            }
            due_or_busy => {
                state.handler = due_or_busy;
                Pushed::Queued
            }
        }
    }

    /// Returns why a datagram with this number of bytes does not fit, if it does not.
    fn refusal(&self, client: &ClientId, bytes: usize, options: &Options) -> Option<Pushed> {
        let known = self.table.get(client);
        // The client's own bytes count twice, so that it leaves room for the others.
        let own_bytes = known.map_or(0, |client| client.queued_bytes);
        match known {
            _ if self.queued_bytes + own_bytes + bytes > options.queued_bytes => Some(Pushed::QueueFull),
            Some(client) if client.queue.len() >= options.queue => Some(Pushed::QueueFull),
            None if self.table.len() >= options.clients => Some(Pushed::ClientsFull),
            _ => None,
        }
    }

    /// Returns whether a datagram does not fit yet, and handlers are expected to make room.
    pub(super) fn should_wait(&self, client: &ClientId, arrival: &Arrival, options: &Options) -> bool {
        let is_stalled = self.table.get(client).map_or(self.is_stalled, |client| client.is_stalled);
        match self.refusal(client, length(arrival), options) {
            // The handlers of named clients may wait for more datagrams, and would not return while none is read.
            Some(Pushed::ClientsFull) => !is_stalled && matches!(client, ClientId::Unnamed(_)),
            Some(_) => !is_stalled,
            None => false,
        }
    }

    /// Lets no datagram of a client wait, until one fits again.
    pub(super) fn mark_stalled(&mut self, client: &ClientId) {
        match self.table.get_mut(client) {
            Some(client) => client.is_stalled = true,
            None => self.is_stalled = true,
        }
    }

    /// Returns the next client for which a handler has to be started.
    pub(super) fn start_next(&mut self) -> Option<ClientId> {
        let client = self.due.pop_front()?;
        self.table.get_mut(&client)?.handler = Handler::Busy;
        Some(client)
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Removes and returns the first datagram in the queue of a client.
    pub(super) fn pop(&mut self, client: &ClientId) -> Option<Arrival> {
        let client = self.table.get_mut(client)?;
        let arrival = client.queue.pop_front()?;
        client.queued_bytes -= length(&arrival);
        self.queued_bytes -= length(&arrival);
        Some(arrival)
    }

    /// Registers a handler that waits for a datagram. Returns `false` if there will be none.
    pub(super) fn wait(
        &mut self,
        client: &ClientId,
        waker: Waker,
        until: Option<Instant>,
        deferred: &mut DeferredWakes,
    ) -> bool {
        let Some(state) = self.table.get_mut(client).filter(|state| !state.is_closed) else { return false };
        let waiting = Handler::Waiting { waker, until };
        if let Handler::Waiting { waker, until } = mem::replace(&mut state.handler, waiting) {
            deferred.drop_wakers([waker]);
            self.remove_deadline(client.clone(), until);
        }
        self.deadlines.extend(until.map(|until| (until, client.clone())));
        true
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    /// Wakes the handlers whose deadline has passed.
    pub(super) fn expire(&mut self, now: Instant, deferred: &mut DeferredWakes) {
        while self.next_deadline().is_some_and(|deadline| deadline <= now)
            && let Some((_, client)) = self.deadlines.pop_first()
        {
            deferred.wake(self.table.get_mut(&client).and_then(Client::stop_waiting));
        }
    }

    /// Looks for clients whose sockets are closed, if `client` is new and at least half of all places are taken. A client
    /// does not announce that it has ended, and its handler may wait forever.
    pub(super) fn make_room_for(
        &mut self,
        client: &ClientId,
        options: &Options,
        deferred: &mut DeferredWakes,
    ) {
        if self.table.len() < options.clients / 2 || self.table.contains_key(client) {
            return;
        }
        for _ in 0..CHECKS_AT_ONCE {
            let after = self.last_checked.take().map_or(Bound::Unbounded, Bound::Excluded);
            let next = self.table.range((after, Bound::Unbounded)).next().or(self.table.first_key_value());
            let Some(next) = next.map(|(client, _)| client.clone()) else { return };
            if matches!(&next, ClientId::Named(addr) if system::is_closed(addr)) {
                self.close(&next, deferred);
            }
            self.last_checked = Some(next);
        }
    }

    /// Marks a client as closed. Its handler still receives the queued datagrams.
    pub(super) fn close(&mut self, client: &ClientId, deferred: &mut DeferredWakes) {
        let Some(state) = self.table.get_mut(client) else { return };
        state.is_closed = true;
        if let Handler::Waiting { waker, .. } = &state.handler {
            deferred.wake([waker.clone()]);
        }
    }

    /// Called when a handler has returned. If there are queued datagrams, the client gets another one.
    pub(super) fn finish(&mut self, client: &ClientId, deferred: &mut DeferredWakes) {
        let Some(state) = self.table.get_mut(client) else { return };
        let handler = mem::replace(&mut state.handler, Handler::Due);
        if state.queue.is_empty() {
            self.table.remove(client);
        } else {
            self.due.push_back(client.clone());
        }
        if let Handler::Waiting { waker, until } = handler {
            deferred.drop_wakers([waker]);
            self.remove_deadline(client.clone(), until);
        }
    }

    /// Drops all queued datagrams, and wakes all handlers. Clients stay in the table until their handlers return.
    pub(super) fn close_all(&mut self, deferred: &mut DeferredWakes) {
        self.due.clear();
        self.deadlines.clear();
        self.queued_bytes = 0;
        self.table.retain(|_, client| !matches!(client.handler, Handler::Due));
        for client in self.table.values_mut() {
            client.queue.clear();
            client.queued_bytes = 0;
            deferred.wake(client.stop_waiting());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    fn remove_deadline(&mut self, client: ClientId, deadline: Option<Instant>) {
        if let Some(deadline) = deadline {
            self.deadlines.remove(&(deadline, client));
        }
    }
}

impl Client {
    fn stop_waiting(&mut self) -> Option<Waker> {
        match mem::replace(&mut self.handler, Handler::Busy) {
            Handler::Waiting { waker, .. } => Some(waker),
            Handler::Due | Handler::Busy => None,
        }
    }
}

/// Returns the number of bytes that count for [`Options::queued_bytes`].
fn length(arrival: &Arrival) -> usize {
    arrival
        .as_ref()
        .map_or(0, |Datagram { bytes, descriptors, .. }| bytes.len() + descriptors.len() * DESCRIPTOR_BYTES)
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use proptest::prelude::*;

    use super::*;

    #[derive(Default)]
    struct WakeCounter(AtomicUsize);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    const SMALL: fn() -> Options =
        || Options { clients: 2, queue: 2, queued_bytes: 10, ..Options::default() };

    fn id(name: &[u8]) -> ClientId {
        ClientId::Named(Addr::unix_abstract(name).unwrap())
    }

    fn bytes(count: usize) -> Arrival {
        Ok(Datagram::new(vec![0; count]))
    }

    fn at(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    #[test]
    fn every_limit_holds_and_received_datagrams_make_room() {
        let mut clients = Clients::default();
        let mut push = |name, count| clients.push(id(name), bytes(count), &SMALL());
        assert!(matches!(push(b"a", 4), Pushed::Queued));
        assert!(matches!(push(b"a", 1), Pushed::Queued));
        assert!(matches!(push(b"a", 1), Pushed::QueueFull), "the queue of the client");
        assert!(matches!(push(b"b", 6), Pushed::QueueFull), "the queue of all clients");
        assert!(matches!(push(b"b", 5), Pushed::Queued));
        assert!(matches!(push(b"c", 0), Pushed::ClientsFull));
        assert_eq!(clients.start_next(), Some(id(b"a")));
        assert_eq!(clients.pop(&id(b"a")).unwrap().unwrap().bytes.len(), 4);
        assert!(matches!(clients.push(id(b"a"), bytes(4), &SMALL()), Pushed::QueueFull), "its share");
        assert!(matches!(clients.push(id(b"a"), bytes(3), &SMALL()), Pushed::Queued));
    }

    #[test]
    fn at_most_256_descriptors_are_queued_by_default() {
        let null = File::open("/dev/null").unwrap();
        let mut clients = Clients::default();
        let options = Options { descriptors: 1, ..Options::default() };
        options.check().unwrap();
        let queued = (0..options.clients).filter(|number| {
            let descriptors = vec![null.try_clone().unwrap().into()];
            let arrival = Ok(Datagram { descriptors, ..Datagram::default() });
            let client = id(&number.to_le_bytes());
            let pushed = clients.push(client.clone(), arrival, &options);
            // Closes the descriptor, which still counts as queued. This process may have only 256.
            if let Some(client) = clients.table.get_mut(&client) {
                client.queue.clear();
            }
            matches!(pushed, Pushed::Queued)
        });
        assert_eq!(queued.count(), 256);
    }

    #[test]
    fn a_client_has_one_handler_and_the_rest_of_its_queue_gets_another() {
        let mut clients = Clients::default();
        for _ in 0..2 {
            clients.push(id(b"a"), bytes(1), &SMALL());
        }
        assert_eq!(clients.start_next(), Some(id(b"a")));
        assert_eq!(clients.start_next(), None);
        clients.pop(&id(b"a"));
        clients.finish(&id(b"a"), &mut DeferredWakes::default());
        assert_eq!(clients.start_next(), Some(id(b"a")));
        clients.pop(&id(b"a"));
        clients.finish(&id(b"a"), &mut DeferredWakes::default());
        assert!(!clients.has_due() && clients.is_empty());
    }

    #[test]
    fn a_handler_is_woken_by_a_datagram_or_by_its_last_deadline() {
        let counter = Arc::new(WakeCounter::default());
        let waker = Waker::from(Arc::clone(&counter));
        let mut clients = Clients::default();
        clients.push(id(b"a"), bytes(1), &SMALL());
        clients.start_next();
        clients.pop(&id(b"a"));
        assert!(clients.wait(&id(b"a"), waker.clone(), Some(at(5)), &mut DeferredWakes::default()));
        assert!(matches!(clients.push(id(b"a"), bytes(1), &SMALL()), Pushed::Awaited(_)));
        assert_eq!(clients.next_deadline(), None);
        clients.pop(&id(b"a"));
        assert!(clients.wait(&id(b"a"), waker.clone(), Some(at(7)), &mut DeferredWakes::default()));
        assert!(clients.wait(&id(b"a"), waker, Some(at(9)), &mut DeferredWakes::default()));
        clients.expire(at(8), &mut DeferredWakes::default());
        assert_eq!(counter.0.load(Ordering::Relaxed), 0);
        clients.expire(at(9), &mut DeferredWakes::default());
        assert_eq!((counter.0.load(Ordering::Relaxed), clients.next_deadline()), (1, None));
    }

    #[test]
    fn closing_drops_the_queues_and_wakes_the_handlers() {
        let counter = Arc::new(WakeCounter::default());
        let mut clients = Clients::default();
        clients.push(id(b"a"), bytes(1), &SMALL());
        clients.start_next();
        clients.pop(&id(b"a"));
        clients.wait(&id(b"a"), Waker::from(Arc::clone(&counter)), None, &mut DeferredWakes::default());
        clients.push(id(b"b"), bytes(1), &SMALL());
        clients.close_all(&mut DeferredWakes::default());
        assert_eq!(counter.0.load(Ordering::Relaxed), 1);
        assert_eq!(clients.start_next(), None);
        clients.finish(&id(b"a"), &mut DeferredWakes::default());
        assert!(clients.is_empty());
    }

    /// A call, with the number of the client from 0 to 3.
    #[derive(Clone, Copy, Debug)]
    enum Step {
        Arrive { client: u8, bytes: usize },
        Start,
        Take(u8),
        Wait(u8, u64),
        Finish(u8),
        Expire(u64),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let client = 0..4u8;
        let step = prop_oneof![
            (client.clone(), 1..6usize).prop_map(|(client, bytes)| Step::Arrive { client, bytes }),
            Just(Step::Start),
            client.clone().prop_map(Step::Take),
            (client.clone(), 0..100u64).prop_map(|(client, until)| Step::Wait(client, until)),
            client.prop_map(Step::Finish),
            (0..100u64).prop_map(Step::Expire),
        ];
        proptest::collection::vec(step, 0..200)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        /// Every queued datagram is received once and in order, by one handler at a time, within all limits.
        #[test]
        fn the_table_behaves_like_a_simple_model(steps in steps()) {
            let options = Options { clients: 3, queue: 3, queued_bytes: 20, ..Options::default() };
            let mut clients = Clients::default();
            let mut queues: BTreeMap<u8, VecDeque<Vec<u8>>> = BTreeMap::new();
            let mut handled: Vec<u8> = Vec::new();
            for (number, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Arrive { client, bytes } => {
                        let bytes = vec![number.to_le_bytes()[0]; bytes];
                        let waiting: usize = queues.values().flatten().map(Vec::len).sum();
                        let own: usize = queues.get(&client).into_iter().flatten().map(Vec::len).sum();
                        let arrival = Ok(Datagram::new(bytes.clone()));
                        let admitted = match clients.push(id(&[client]), arrival, &options) {
                            Pushed::Queued | Pushed::Awaited(_) => true,
                            Pushed::ClientsFull | Pushed::QueueFull => false,
                        };
                        let has_room = match queues.get(&client) {
                            Some(queue) => queue.len() < 3,
                            None => queues.len() < 3,
                        };
                        prop_assert_eq!(admitted, has_room && waiting + own + bytes.len() <= 20);
                        if admitted {
                            queues.entry(client).or_default().push_back(bytes);
                        }
                    }
                    Step::Start => {
                        if let Some(ClientId::Named(Addr::UnixAbstract(name))) = clients.start_next() {
                            prop_assert!(!handled.contains(&name[0]) && !queues[&name[0]].is_empty());
                            handled.push(name[0]);
                        } else {
                            prop_assert!(queues.keys().all(|client| handled.contains(client)));
                        }
                    }
                    Step::Take(client) if handled.contains(&client) => {
                        let expected = queues.get_mut(&client).and_then(VecDeque::pop_front);
                        let taken = clients.pop(&id(&[client])).map(|arrival| arrival.unwrap().bytes);
                        prop_assert_eq!(taken, expected);
                    }
                    Step::Wait(client, until) if handled.contains(&client) && queues[&client].is_empty() => {
                        prop_assert!(clients.wait(&id(&[client]), Waker::noop().clone(), Some(at(until)), &mut DeferredWakes::default()));
                    }
                    Step::Finish(client) if handled.contains(&client) => {
                        clients.finish(&id(&[client]), &mut DeferredWakes::default());
                        handled.retain(|&other| other != client);
                        queues.retain(|&other, queue| other != client || !queue.is_empty());
                    }
                    Step::Expire(now) => {
                        clients.expire(at(now), &mut DeferredWakes::default());
                        prop_assert!(clients.next_deadline().is_none_or(|deadline| deadline > at(now)));
                    }
                    Step::Take(_) | Step::Wait(..) | Step::Finish(_) => {}
                }
                prop_assert!(clients.deadlines.len() <= handled.len(), "one deadline for each handler");
            }
            prop_assert_eq!(clients.is_empty(), queues.is_empty());
        }
    }
}
