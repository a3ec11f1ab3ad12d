//! Records that a client has received, and that its program has not read yet.

use std::collections::{BTreeSet, VecDeque};

use crate::{EventFilter, Record, Request};

/// Maximum number of queued records, besides reports of losses and the ends of queries.
const QUEUED_MAX: usize = 4_096;

/// A bounded queue of records, each with the sequence number of its request.
#[derive(Debug, Default)]
pub(crate) struct RecordQueue {
    records: VecDeque<(u64, Record)>,
    /// Streams whose filter selects [`Record::Missed`].
    reporting: BTreeSet<u64>,
}

impl RecordQueue {
    /// Notes a request that starts or stops a stream.
    pub(crate) fn on_request(&mut self, seq: u64, request: &Request) {
        let selects_missed = |filter: EventFilter| filter.accepts(&Record::Missed(0));
        match request {
            Request::Stream(stream) if stream.filter.parse().is_ok_and(selects_missed) => {
                self.reporting.insert(seq);
            }
            Request::Stop(stop) => drop(self.reporting.remove(&stop.seq)),
            _ => {}
        }
    }

    /// Queues a record, or drops it if the queue is full.
    pub(crate) fn push(&mut self, seq: u64, record: Record) {
        // The reader of a query waits for its end.
        if self.records.len() < QUEUED_MAX || record == Record::Done {
            self.records.push_back((seq, record));
        } else if self.reporting.contains(&seq) {
            let count = if let Record::Missed(count) = record { count } else { 1 };
            match self.records.iter_mut().rfind(|(other, _)| *other == seq) {
                Some((_, Record::Missed(sum))) => *sum = sum.saturating_add(count),
                _ => self.records.push_back((seq, Record::Missed(count))),
            }
        }
    }

    pub(crate) fn pop(&mut self) -> Option<(u64, Record)> {
        self.records.pop_front()
    }
}
