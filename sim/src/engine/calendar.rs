//! The virtual clock and its tasks, as a calendar queue (Brown, CACM 1988) of one year, with a map for later tasks.
//!
//! Nearly every task is due within seconds. It is appended to its day, unsorted, in O(1), and a day is sorted when it begins.
//! Tasks run in the order of their times, and at equal times in the order in which they were scheduled.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use swim_core::Instant;

/// Length of a day in nanoseconds, as a power of two: a quarter of a millisecond.
const DAY_BITS: u32 = 18;
/// Days of a year, 2.1 seconds.
const DAYS: u64 = 8_192;
const WORD: u64 = 64;

pub(crate) struct Calendar<T> {
    now: Instant,
    /// Remaining tasks of today, the next one last.
    today: Vec<Entry<T>>,
    /// Number of today.
    day: u64,
    /// The other days of the year that begins today. The index is the number of the day modulo [`DAYS`].
    days: Vec<Vec<Entry<T>>>,
    /// Days with tasks, one bit each.
    busy: Vec<u64>,
    /// Tasks after that year, by rank.
    later: BTreeMap<(Instant, u64), Entry<T>>,
    scheduled: u64,
}

impl<T> Calendar<T> {
    pub(crate) fn new() -> Self {
        Self {
            now: Instant::ZERO,
            today: Vec::new(),
            day: 0,
            days: (0..DAYS).map(|_| Vec::new()).collect(),
            busy: vec![0; index(DAYS / WORD)],
            later: BTreeMap::new(),
            scheduled: 0,
        }
    }

    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    /// Schedules a task, for now if the time has passed.
    pub(crate) fn schedule(&mut self, at: Instant, item: T) {
        let at = at.max(self.now);
        let entry = Entry { at, sequence: self.scheduled, item };
        self.scheduled += 1;
        let day = day_of(at);
        if day <= self.day {
            let index = self.today.partition_point(|other| other.rank() > entry.rank());
            self.today.insert(index, entry);
        } else if day - self.day < DAYS {
            self.push(day, entry);
        } else {
            self.later.insert(entry.rank(), entry);
        }
    }

    /// Removes the next task until `deadline`, and sets the clock to its time. Without such a task the clock is at `deadline`.
    pub(crate) fn next(&mut self, deadline: Instant) -> Option<T> {
        while self.today.is_empty() {
            let later = self.later.first_key_value().map(|(_, entry)| day_of(entry.at));
            let next = self.next_busy_day().into_iter().chain(later).min();
            let Some(next) = next.filter(|&day| day <= day_of(deadline)) else { break };
            self.begin_day(next);
        }
        let due = self.today.pop_if(|entry| entry.at <= deadline);
        self.now = self.now.max(due.as_ref().map_or(deadline, |entry| entry.at));
        due.map(|entry| entry.item)
    }

    fn push(&mut self, day: u64, entry: Entry<T>) {
        let number = day % DAYS;
        self.days[index(number)].push(entry);
        self.busy[index(number / WORD)] |= 1 << (number % WORD);
    }

    /// Returns the first day of this year, after today, with a task. The search visits the word of today twice: first for
    /// the days after today, last for those before it, which belong to the end of the year.
    fn next_busy_day(&self) -> Option<u64> {
        let today = self.day % DAYS;
        let after_today = !0 << (today % WORD);
        let words = DAYS / WORD;
        (0..=words).find_map(|turn| {
            let word = (today / WORD + turn) % words;
            let mask = match turn {
                0 => after_today,
                _ if turn == words => !after_today,
                _ => !0,
            };
            let busy = self.busy[index(word)] & mask;
            let number = word * WORD + u64::from(busy.trailing_zeros());
            (busy != 0).then(|| self.day + (number + DAYS - today) % DAYS)
        })
    }

    /// Begins a day, and moves the later tasks of its year into the calendar.
    fn begin_day(&mut self, day: u64) {
        self.day = day;
        while let Some(first) = self.later.first_entry().filter(|first| day_of(first.get().at) < day + DAYS) {
            let entry = first.remove();
            self.push(day_of(entry.at), entry);
        }
        let number = day % DAYS;
        self.busy[index(number / WORD)] &= !(1 << (number % WORD));
        std::mem::swap(&mut self.today, &mut self.days[index(number)]);
        self.today.sort_unstable_by_key(|entry| Reverse(entry.rank()));
    }
}

fn day_of(at: Instant) -> u64 {
    at.as_nanos() >> DAY_BITS
}

fn index(number: u64) -> usize {
    usize::try_from(number).expect("a day of the year")
}

struct Entry<T> {
    at: Instant,
    sequence: u64,
    item: T,
}

impl<T> Entry<T> {
    fn rank(&self) -> (Instant, u64) {
        (self.at, self.sequence)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BinaryHeap;

    use proptest::prelude::*;

    use super::*;

    /// Mostly within a day or a year, sometimes far away.
    fn ahead() -> impl Strategy<Value = u64> {
        prop_oneof![0..1u64 << DAY_BITS, 0..DAYS << DAY_BITS, 0..u64::MAX / 1_000]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn a_calendar_returns_the_same_tasks_as_a_heap(
            operations in prop::collection::vec((any::<bool>(), ahead()), 0..400),
        ) {
            let (mut calendar, mut heap, mut now) = (Calendar::new(), BinaryHeap::new(), 0);
            for (number, (pushes, ahead)) in operations.into_iter().enumerate() {
                if pushes {
                    calendar.schedule(Instant::from_nanos(now + ahead), number);
                    heap.push(Reverse((now + ahead, number)));
                    continue;
                }
                let due = heap.peek().map(|Reverse(entry)| *entry).filter(|&(at, _)| at <= now + ahead);
                if due.is_some() {
                    heap.pop();
                }
                let next = calendar.next(Instant::from_nanos(now + ahead));
                prop_assert_eq!(next.map(|number| (calendar.now().as_nanos(), number)), due);
                now = due.map_or(now + ahead, |(at, _)| at);
            }
        }
    }

    fn at(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    #[test]
    fn tasks_run_in_the_order_of_their_times_and_ties_keep_their_order() {
        let mut calendar = Calendar::new();
        for (nanos, item) in [(20, 'c'), (10, 'a'), (20, 'd'), (10, 'b')] {
            calendar.schedule(at(nanos), item);
        }
        let order: String = std::iter::from_fn(|| calendar.next(at(100))).collect();
        assert_eq!(order, "abcd");
    }

    #[test]
    fn the_clock_jumps_to_each_task_and_at_last_to_the_deadline() {
        let mut calendar = Calendar::new();
        calendar.schedule(at(10), ());
        assert_eq!((calendar.next(at(5)), calendar.now()), (None, at(5)));
        assert_eq!((calendar.next(at(50)), calendar.now()), (Some(()), at(10)));
        assert_eq!((calendar.next(at(50)), calendar.now()), (None, at(50)));
    }

    #[test]
    fn a_task_in_the_past_runs_now() {
        let mut calendar = Calendar::new();
        assert_eq!(calendar.next(at(50)), None);
        calendar.schedule(at(10), ());
        assert_eq!((calendar.next(at(60)), calendar.now()), (Some(()), at(50)));
    }
}
