//! A program whose workers take locks in a loop, and the journal that checks the laws on what they see.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use sim::{Rng, Seed};
use swim_core::{Addr, Instant, Machine as _};
use swim_talk::{ClaimId, ClaimState, LockError, LockSettings, Talk, TalkConfig, VoterRecord};

use crate::app::{DATE, id, impl_machine, ms, node, sealed};

/// The longest one on the usual link.
const ROUND_TRIP: Duration = Duration::from_millis(4);

/// The parts of a host that outlast its programs.
pub(super) struct Host {
    pub(super) number: usize,
    pub(super) settings: LockSettings,
    /// In thousandths of the true rate.
    pub(super) clock_rate: u32,
    pub(super) has_disk: bool,
    pub(super) file: Option<Vec<u8>>,
    pub(super) is_disk_failing: bool,
    /// Whether the wall clock shows 1970 after the first start.
    pub(super) loses_date: bool,
    pub(super) opens_locks: bool,
    pub(super) keeps_waiting: bool,
    pub(super) is_leaving: bool,
    pub(super) starts: u64,
    /// The lock of each worker.
    pub(super) workers: Vec<&'static str>,
}

/// What the workers of all hosts do and see, in true time.
pub(super) struct Journal {
    pub(super) work: RangeInclusive<Duration>,
    /// Time between a release and the next claim.
    pub(super) pause: Duration,
    /// The longest one on the network.
    pub(super) round_trip: Duration,
    /// No voter can order a claim before it has arrived with its ticket, which takes this time.
    pub(super) ticket_time: Duration,
    /// Whether workers also use timeouts, and abandon their leases.
    pub(super) is_erratic: bool,
    pub(super) has_wrong_clocks: bool,
    pub(super) forbids_losses: bool,
    /// Set while there is no fault: the start of that time.
    pub(super) calm_since: Option<Instant>,
    pub(super) locks: BTreeMap<&'static str, History>,
}

/// A host, one of its starts, and a claim.
type Key = (usize, u64, ClaimId);

#[derive(Default)]
pub(super) struct History {
    pub(super) tokens: Vec<u64>,
    /// The last grant, and the end of its lease. It stays after a crash: children and writes outlive a process.
    pub(super) holder: Option<(Key, Instant)>,
    granted_at: Vec<Instant>,
    /// For each host that has held the lock, the end of its last lease.
    held_until: BTreeMap<usize, Instant>,
    released_at: Option<Instant>,
    /// Time of each waiting claim, and the number of tokens then.
    waiters: BTreeMap<Key, (Instant, usize)>,
    pub(super) workers: usize,
}

impl Journal {
    pub(super) fn new(work: RangeInclusive<Duration>) -> Self {
        let locks = BTreeMap::new();
        Self {
            work,
            pause: Duration::ZERO,
            round_trip: ROUND_TRIP,
            ticket_time: 2 * ROUND_TRIP,
            is_erratic: false,
            has_wrong_clocks: false,
            forbids_losses: false,
            calm_since: None,
            locks,
        }
    }

    fn on_grant(&mut self, now: Instant, name: &'static str, key: Key, token: u64, until: Instant) {
        let lock = self.locks.entry(name).or_default();
        let (claimed_at, tokens_before) = lock.waiters[&key];
        let earlier = if self.has_wrong_clocks { &lock.tokens[..tokens_before] } else { &lock.tokens };
        assert!(
            earlier.iter().all(|&before| before < token) && !lock.tokens.contains(&token),
            "broken law: tokens rise: {key:?} has {token} at {now}, after {:?}",
            earlier.iter().max(),
        );
        if let Some((other, until)) = lock.holder {
            assert!(
                until <= now || self.has_wrong_clocks,
                "broken law: one holder: {key:?} has {name} at {now}, and {other:?} until {until}"
            );
        }
        if self.calm_since.is_some_and(|since| since <= claimed_at) {
            lock.check_fairness(key, self.ticket_time);
            // A claim waits once it has its ticket.
            let first_waiter = lock.waiters.values().map(|&(at, _)| at + self.round_trip).min();
            let wait = now.since(lock.released_at.max(first_waiter).unwrap_or(now));
            assert!(
                wait <= 3 * self.round_trip,
                "broken law: progress: {name} was free for {wait:?} at {now}"
            );
        }
        lock.waiters.remove(&key);
        lock.tokens.push(token);
        lock.granted_at.push(now);
        lock.holder = Some((key, until));
        lock.held_until.insert(key.0, until);
    }

    /// Checks the claims that still wait. One that starves never gets to the check at its grant.
    pub(super) fn check_waiters(&self) {
        for lock in self.locks.values() {
            for &key in lock.waiters.keys() {
                lock.check_fairness(key, self.ticket_time);
            }
        }
    }

    fn on_refusal(&self, name: &'static str, key: Key, by: &str) {
        let lock = &self.locks[name];
        // A member that has just started may know only the id of the holder.
        let is_named = |number: usize| {
            by == format!("m{number}") || by == format!("the unknown member {:?}", id(number))
        };
        let held_until =
            lock.held_until.iter().find(|&(&number, _)| is_named(number)).map(|(_, until)| until);
        // A fault can delay a release for any time.
        let claimed_at = lock.waiters[&key].0;
        let is_calm = self.calm_since.is_some_and(|since| since <= claimed_at);
        assert!(
            held_until.is_some_and(|&until| !is_calm || claimed_at <= until + self.round_trip),
            "broken law: a named holder is true: {key:?} names {by}, which held {name} until {held_until:?}"
        );
    }
}

enum Worker {
    Resting {
        until: Instant,
    },
    Waiting(ClaimId),
    Working {
        claim: ClaimId,
        until: Instant,
    },
    /// The lease is lost, and the work has not ended yet.
    Stopping {
        claim: ClaimId,
        until: Instant,
    },
    Done,
}

pub(super) struct Program {
    pub(super) talk: Talk,
    host: Rc<RefCell<Host>>,
    journal: Rc<RefCell<Journal>>,
    start: u64,
    rng: Rng,
    workers: Vec<(&'static str, Worker)>,
    /// A record on its way to the disk, and when it is flushed.
    writing: Option<(VoterRecord, Instant)>,
    /// Numbers that `poll_ready` has returned.
    ready: BTreeSet<u64>,
    pub(super) bytes_sent: usize,
}

impl Program {
    pub(super) fn start(
        shared: &Rc<RefCell<Host>>,
        journal: &Rc<RefCell<Journal>>,
        seeds: &[Addr],
        seed: [u8; 32],
        now: Instant,
    ) -> Self {
        let mut host = shared.borrow_mut();
        host.starts += 1;
        host.is_leaving = false;
        let node = node(host.number, host.starts, sealed(), seed, now);
        let name = node.local().name().clone();
        let mut talk = Talk::new(node, TalkConfig::default()).unwrap();
        talk.join(now, seeds);
        let record = (host.has_disk && host.settings.voters().contains(&name))
            .then(|| VoterRecord::load(&host.settings, &name, host.file.as_deref()).unwrap());
        host.file = record.as_ref().map(VoterRecord::encode);
        let date = DATE + host.true_time(now).since(Instant::ZERO);
        let date = if host.loses_date && host.starts > 1 { Duration::ZERO } else { date };
        if host.opens_locks {
            talk.open_locks(now, host.settings.clone(), record, date).unwrap();
        }
        if host.keeps_waiting {
            talk.keep_waiting_for_locks();
        }
        Self {
            talk,
            host: Rc::clone(shared),
            journal: Rc::clone(journal),
            start: host.starts,
            rng: Rng::new(Seed::from(seed)),
            workers: host.workers.iter().map(|&name| (name, Worker::Resting { until: now })).collect(),
            writing: None,
            ready: BTreeSet::new(),
            bytes_sent: 0,
        }
    }

    pub(super) fn step(&mut self, now: Instant) {
        loop {
            let mut has_changed = self.write_file(now);
            for index in 0..self.workers.len() {
                if let Some(next) = self.step_worker(now, index) {
                    self.workers[index].1 = next;
                    has_changed = true;
                }
            }
            if !has_changed {
                return;
            }
        }
    }

    /// Ends the work under each lease now.
    pub(super) fn finish_work(&mut self, now: Instant) {
        for (_, worker) in &mut self.workers {
            if let Worker::Working { until, .. } = worker {
                *until = now;
            }
        }
        self.step(now);
    }

    fn next_deadline(&self) -> Option<Instant> {
        let workers = self.workers.iter().filter_map(|(_, worker)| match *worker {
            Worker::Resting { until } | Worker::Working { until, .. } | Worker::Stopping { until, .. } => {
                Some(until)
            }
            Worker::Waiting(_) | Worker::Done => None,
        });
        workers.chain(self.writing.as_ref().map(|&(_, at)| at)).min()
    }

    fn write_file(&mut self, now: Instant) -> bool {
        let mut host = self.host.borrow_mut();
        if let Some((record, _)) = self.writing.take_if(|(_, at)| *at <= now) {
            if !host.is_disk_failing {
                host.file = Some(record.encode());
            }
            self.talk.on_voter_record_written(now, (!host.is_disk_failing).then_some(&record));
            return true;
        }
        if self.writing.is_none() {
            let record = self.talk.unsaved_voter_record();
            self.writing = record.map(|record| (record, now + self.rng.duration(&(ms(1)..=ms(200)))));
        }
        false
    }

    /// Returns the next state of a worker, if it changes.
    fn step_worker(&mut self, now: Instant, index: usize) -> Option<Worker> {
        let (host, mut journal) = (self.host.borrow(), self.journal.borrow_mut());
        let (name, worker) = &self.workers[index];
        let key = |claim| (host.number, self.start, claim);
        let true_now = host.true_time(now);
        let rest = Worker::Resting { until: now + journal.pause };
        let (Worker::Waiting(claim) | Worker::Working { claim, .. } | Worker::Stopping { claim, .. }) =
            *worker
        else {
            if !matches!(*worker, Worker::Resting { until } if until <= now) {
                return None;
            }
            let timeout = match self.rng.below(10) {
                0 if journal.is_erratic || journal.calm_since.is_some() => Some(Duration::ZERO),
                1 | 2 if journal.is_erratic => Some(self.rng.duration(&(ms(0)..=ms(3_000)))),
                _ => None,
            };
            let claim = match self.talk.claim_lock(now, name, timeout) {
                Err(LockError::Leaving) => return Some(Worker::Done),
                claim => claim.unwrap(),
            };
            let lock = journal.locks.entry(name).or_default();
            lock.waiters.insert(key(claim), (true_now, lock.tokens.len()));
            return Some(Worker::Waiting(claim));
        };
        let state = self.talk.claim_state(now, claim);
        // One call can grant the lock to one worker and refuse another. The journal has to learn of the grant first.
        let has_unseen_grant = |(_, other): &(_, Worker)| match *other {
            Worker::Waiting(other) => matches!(self.talk.claim_state(now, other), ClaimState::Held { .. }),
            _ => false,
        };
        if matches!(state, ClaimState::Ended(LockError::Held { .. }))
            && self.workers.iter().any(has_unseen_grant)
        {
            return None;
        }
        self.ready.extend(std::iter::from_fn(|| self.talk.poll_ready()));
        let has_ended = self.talk.poll_timeout().is_none();
        let mut expect_wake =
            || assert!(self.ready.remove(&claim.number()) || has_ended, "no wake for {state:?}");
        match (worker, &state) {
            (Worker::Waiting(_), ClaimState::Waiting) => None,
            (Worker::Waiting(_), &ClaimState::Held { token, until }) => {
                expect_wake();
                journal.on_grant(true_now, name, key(claim), token, host.true_time(until));
                Some(Worker::Working { claim, until: now + self.rng.duration(&journal.work) })
            }
            (Worker::Waiting(_), ClaimState::Ended(error)) => {
                expect_wake();
                let is_expected = matches!(
                    error,
                    LockError::Held { .. } | LockError::NoMajority { .. } | LockError::Leaving
                );
                // One call can grant the lock to a member that was paused, and end the lease for its leave.
                let is_ended_by_leave = host.is_leaving && matches!(error, LockError::Lost);
                assert!(is_expected || is_ended_by_leave, "{error}");
                if let LockError::Held { by } = error {
                    journal.on_refusal(name, key(claim), by);
                }
                journal.locks.entry(name).or_default().waiters.remove(&key(claim));
                self.talk.release_claim(now, claim);
                Some(Worker::Resting { until: now + ms(10) })
            }
            (Worker::Working { until: work_end, .. }, &ClaimState::Held { until, .. }) => {
                let abandons = *work_end <= now && journal.is_erratic && self.rng.chance(0.02);
                let has_wrong_clocks = journal.has_wrong_clocks;
                let lock = journal.locks.entry(name).or_default();
                match &mut lock.holder {
                    Some((holder, end)) if *holder == key(claim) => {
                        *end = host.true_time(until);
                        lock.held_until.insert(host.number, *end);
                    }
                    other => {
                        assert!(has_wrong_clocks, "broken law: one holder: {:?} and {other:?}", key(claim));
                    }
                }
                if now < *work_end {
                    return None;
                }
                if abandons {
                    self.talk.abandon_claim(now, claim);
                } else {
                    lock.on_release(true_now, key(claim));
                    self.talk.release_claim(now, claim);
                }
                Some(rest)
            }
            (Worker::Working { .. }, ClaimState::Ended(_)) => {
                expect_wake();
                assert!(
                    !journal.forbids_losses,
                    "broken law: no needless loss: {:?} at {true_now}",
                    key(claim)
                );
                // Until then, or the end of the lease, a grant to another member would break the law of one holder.
                Some(Worker::Stopping { claim, until: now + self.rng.duration(&(ms(1)..=ms(800))) })
            }
            (Worker::Stopping { until, .. }, ClaimState::Ended(_)) if now < *until => None,
            (Worker::Stopping { .. }, ClaimState::Ended(_)) => {
                journal.locks.entry(name).or_default().on_release(true_now, key(claim));
                self.talk.release_claim(now, claim);
                Some(rest)
            }
            _ => panic!("broken law: lost is final: {:?} is {state:?} at {true_now}", key(claim)),
        }
    }
}

impl History {
    fn check_fairness(&self, key: Key, ticket_time: Duration) {
        let (claimed_at, tokens_before) = self.waiters[&key];
        let passed =
            self.granted_at[tokens_before..].iter().filter(|&&at| claimed_at + ticket_time < at).count();
        assert!(passed < 2 * self.workers, "broken law: fairness: {key:?} has waited for {passed} grants");
    }

    fn on_release(&mut self, now: Instant, key: Key) {
        if self.holder.take_if(|(holder, _)| *holder == key).is_some() {
            self.released_at = Some(now);
            self.held_until.insert(key.0, now);
        }
    }
}

impl Host {
    fn true_time(&self, shown: Instant) -> Instant {
        Instant::from_nanos(shown.as_nanos() * 1_000 / u64::from(self.clock_rate))
    }
}

/// A crash.
impl Drop for Program {
    fn drop(&mut self) {
        let (Ok(mut host), Ok(mut journal)) = (self.host.try_borrow_mut(), self.journal.try_borrow_mut())
        else {
            return;
        };
        if let Some((record, _)) = self.writing.take().filter(|_| self.rng.chance(0.5)) {
            host.file = Some(record.encode());
        }
        for lock in journal.locks.values_mut() {
            lock.waiters.retain(|&(number, start, _), _| (number, start) != (host.number, self.start));
        }
    }
}

impl_machine!(Program);
