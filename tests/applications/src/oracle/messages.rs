//! The laws of messages, broadcasts, and messages that run a handler.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::{INBOX, OVERHEAD, Sent};
use super::{Facts, Law, Subject, Verdict};
use crate::BROADCAST_REPAIR;
use crate::history::{Call, Flush, Inbox, Item, Job, Message, Process, seconds};
use crate::plan::{Fault, How, Serve, To};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    Never,
    /// The sender chooses one of several members.
    Maybe,
    Surely,
}

/// An inbox with all that it has delivered.
struct Reading<'a> {
    facts: &'a Facts<'a>,
    number: usize,
    inbox: &'a Inbox,
    /// Messages in the order of their delivery, with their stamps.
    delivered: Vec<(usize, Option<u64>)>,
    /// The messages that may be for it.
    addressed: Vec<usize>,
}

pub(super) fn judge(facts: &Facts<'_>, verdict: &mut Verdict) {
    let history = facts.history;
    let mut readings = Vec::new();
    for (number, inbox) in history.inboxes.iter().enumerate() {
        let mut delivered = Vec::new();
        for (_, item) in &inbox.items {
            if let Item::Message(message, stamp) = item {
                delivered.push((*message, *stamp));
            }
        }
        for handler in history.handlers.iter().filter(|handler| handler.inbox == number) {
            if let Job::Message(message) = handler.job {
                delivered.push((message, None));
            }
        }
        let mut reading = Reading { facts, number, inbox, delivered, addressed: Vec::new() };
        reading.addressed =
            (0..history.messages.len()).filter(|&it| reading.reach(it) != Reach::Never).collect();
        reading.judge_once(verdict);
        let senders: BTreeSet<&str> =
            history.messages.iter().map(|message| facts.name(message.process)).collect();
        for sender in senders {
            reading.judge_losses(sender, verdict);
            if inbox.subscription().is_some() {
                reading.judge_order(sender, verdict);
            }
        }

        reading.judge_arrivals(verdict);
        readings.push(reading);
    }
    judge_single_receivers(facts, verdict);
    judge_choices(facts, &readings, verdict);
    for process in 0..history.processes.len() {
        judge_refusals(facts, process, verdict);
    }
}

fn judge_refusals(facts: &Facts<'_>, process: usize, verdict: &mut Verdict) {
    let history = facts.history;
    let mut backlogs = None;
    for (number, message) in history.messages.iter().enumerate().filter(|(_, it)| it.process == process) {
        let Some((at, Err(error))) = &message.result else { continue };
        let has_cause = match error.as_str() {
            // Manual: "After this step, messages, broadcasts and writes fail with `Leaving`"
            "Leaving" => facts.ending(process) <= *at,
            // Manual: "`tell` returns `Full`; `publish` and `send` wait"
            // Manual: "`tell` returns `Full` once 4 MiB are queued, and `broadcast` once 256 broadcasts or 1 MiB are."
            // Manual: "Once its inbox is full, `publish` and `send` wait until half of it is free, and `tell` returns `Full`."
            "Full" => {
                let backlogs = backlogs.get_or_insert_with(|| facts.backlogs(process, |_| true));
                let streams =
                    |inbox: &Inbox| inbox.process == process && inbox.service().is_some_and(Serve::streams);
                // A call that waits for a handler sends its request at any time.
                let fills_queue = |call: &Call| {
                    call.process == process
                        && f64::from(call.step.bytes) > facts.queue_limit()
                        && (call.began..call.end.map_or(history.end, |(end, _)| end)).contains(at)
                };
                !message.waits
                    && (!facts.is_calm_until(*at)
                        || history.calls.iter().any(fills_queue)
                        || backlogs[&Sent::Message(number)] > facts.queue_limit()
                        || message.is_joining && message.is_broadcast() && !facts.is_retained(message)
                        || history
                            .inboxes
                            .iter()
                            .any(|inbox| inbox.waits() && facts.may_fill(inbox) || streams(inbox)))
            }
            // Manual: "The member is not alive, or does not exchange messages."
            // Manual: "The member has failed, or its send queue is full and no connection to it has worked for 30 s."
            "UnknownMember" | "Unreachable" => {
                let is_known = |run: usize| facts.since(run) <= *at && facts.stays(run);
                let has_receiver = match &message.how {
                    Some(How::Tell(Some(To::Named(name)))) => facts.runs_of(name).any(is_known),
                    _ => (0..history.processes.len()).all(|other| other == process || facts.stays(other)),
                };
                !has_receiver || !facts.is_calm_until(*at) || !facts.is_in_cluster(process, *at)
            }
            _ => false,
        };
        verdict.demand(Law::Accepted, has_cause, || {
            (
                Subject::Send(number),
                format!("message {number} of {} has failed with {error}", facts.describe(process)),
            )
        });
    }
}

/// A message for one member reaches one process, and a job runs once in each.
fn judge_single_receivers(facts: &Facts<'_>, verdict: &mut Verdict) {
    let history = facts.history;
    let mut receivers = BTreeMap::new();
    let mut jobs = BTreeSet::new();
    let read = history.inboxes.iter().enumerate().flat_map(|(number, inbox)| {
        inbox.items.iter().filter_map(move |(_, item)| match item {
            Item::Message(message, _) => Some((number, *message)),
            _ => None,
        })
    });
    let run = history.handlers.iter().filter_map(|handler| match handler.job {
        Job::Message(message) => Some((handler.inbox, message)),
        Job::Call(_) => None,
    });
    for (inbox, number) in read.chain(run) {
        let (message, process) = (&history.messages[number], history.inboxes[inbox].process);
        // Manual: "passes its queued jobs on to other workers"
        let is_job = history.inboxes[inbox].service().is_some();
        let is_first_receiver = *receivers.entry((number, is_job)).or_insert(process) == process;
        let is_first_run = !is_job || jobs.insert((process, number));
        verdict.demand(Law::Counted, message.receivers > 0 || message.result.is_none(), || {
            (Subject::Send(number), format!("message {number} has arrived at {}", facts.describe(process)))
        });
        verdict.demand(Law::Once, (is_first_receiver || !message.is_for_one()) && is_first_run, || {
            let text = format!("message {number} has arrived again, at {}", facts.describe(process));
            (Subject::Messages, text)
        });
    }
}

/// A message whose sender chooses one of several members is delivered, if each choice would have to deliver it.
fn judge_choices(facts: &Facts<'_>, readings: &[Reading<'_>], verdict: &mut Verdict) {
    let delivered: BTreeSet<usize> = readings.iter().flat_map(|it| &it.delivered).map(|it| it.0).collect();
    let keeps_all: Vec<bool> = readings.iter().map(Reading::holds_back).collect();
    for (number, message) in facts.history.messages.iter().enumerate() {
        let has_receiver = match &message.how {
            Some(How::Tell(None | Some(To::AnyMatching))) => true,
            // Only a server owns keys.
            Some(How::Tell(Some(To::Owner))) => readings.iter().all(|it| it.inbox.service().is_some()),
            _ => false,
        };
        if !has_receiver || !facts.is_calm() || !has_left_in_time(facts, number) {
            continue;
        }
        let mut choices = readings.iter().filter(|it| it.reach(number) != Reach::Never).peekable();
        let Some(first) = choices.peek().copied() else { continue };
        if choices.all(|it| keeps_all[it.number] && it.is_due(number)) {
            verdict.demand(Law::Taken, delivered.contains(&number), || {
                first.violation(facts.name(message.process), &[number], "lacks, like all other inboxes,")
            });
        }
    }
}

/// Returns whether a message is confirmed, or its sender has not given up on it.
pub(super) fn has_left_in_time(facts: &Facts<'_>, number: usize) -> bool {
    let process = facts.history.messages[number].process;
    let sender = facts.process(process);
    // Manual: "The member flushes for up to 8 s, but gives up after 4 s without progress."
    let is_quick = |(ended, ending)| facts.leave_of(process).is_none() && ended - ending < 4.0;
    sender.ended.zip(sender.ending).is_none_or(is_quick) || facts.confirmation_of(number).is_some()
}

/// Returns whether the leave of a process may have timed out.
fn has_given_up(facts: &Facts<'_>, process: usize) -> bool {
    // The end of `main` has no result, but its leave gives up after 4 s at the earliest.
    let sender = facts.process(process);
    let is_slow = sender.ending.zip(sender.ended).is_some_and(|(ending, ended)| ended - ending >= 4.0);
    is_slow || facts.history.has_failed_leave(process)
}

/// The laws.
impl Reading<'_> {
    fn judge_once(&self, verdict: &mut Verdict) {
        let mut seen = BTreeSet::new();
        for &(number, _) in &self.delivered {
            let is_right = seen.insert(number) && self.addressed.binary_search(&number).is_ok();
            let sender = self.facts.name(self.message(number).process);
            verdict.demand(Law::Once, is_right, || {
                self.violation(sender, &[number], "should not have delivered")
            });
        }
    }

    fn judge_losses(&self, sender: &str, verdict: &mut Verdict) {
        let delivered: BTreeSet<usize> = self.delivered.iter().map(|(number, _)| *number).collect();
        let is_of_sender = |number: &usize| self.facts.name(self.message(*number).process) == sender;
        let sent: Vec<usize> = self.addressed.iter().copied().filter(is_of_sender).collect();
        let (missed, unreadable) = self.reported(sender);
        verdict.demand(Law::Readable, unreadable.is_empty(), || {
            self.violation(sender, &[], &format!("has found a message unreadable ({})", unreadable[0]))
        });
        let reported = missed + unreadable.len() as u64;

        let mut owed: Vec<usize> = sent.iter().copied().filter(|&number| self.is_owed(number)).collect();
        if self.inbox.subscription().is_some_and(|step| step.coalesce) {
            // Manual: "a message takes the place of an unread one from the same sender and topic"
            // Manual: "`publish` and `send` wait", so a task can send after one that began later.
            let accepted = |number: &usize| self.message(*number).accepted().unwrap_or(f64::INFINITY);
            let mut by_time = sent.clone();
            by_time.sort_by(|one, other| accepted(one).total_cmp(&accepted(other)));
            let last: BTreeMap<&str, usize> =
                by_time.iter().map(|&it| (&*self.message(it).topic, it)).collect();
            owed.retain(|&number| last[&*self.message(number).topic] == number);
        }
        let (early, mut owed): (Vec<usize>, Vec<usize>) = owed.into_iter().partition(|&number| {
            !self.has_spread(self.message(number)) && !self.message(number).is_broadcast()
        });
        if !early.is_empty() && reported == 0 {
            let lost: Vec<usize> = early.iter().copied().filter(|it| !delivered.contains(it)).collect();
            verdict.demand(Law::InForce, lost.is_empty(), || self.violation(sender, &lost, "lacks"));
        }
        owed.extend(early.into_iter().filter(|_| reported > 0));
        // Manual: "That excludes broadcasts, and messages that still wait for the join."
        owed.retain(|&number| {
            let message = self.message(number);
            // Manual: "A first contact takes a round trip, so a shorter leave tells only the members that have heard from this one."
            let Process { ending, ended, .. } = self.facts.process(message.process);
            let is_brief = ending.zip(*ended).is_some_and(|(ending, ended)| {
                ended - ending <= self.facts.round_trip && ending <= self.facts.since(message.process)
            });
            let is_unreported = (message.is_broadcast() || message.is_joining || is_brief)
                && has_given_up(self.facts, message.process);
            // Manual: "`Missed` counts only messages whose publisher knew the subscriber."
            let is_unknown = message.is_broadcast() && !self.facts.is_retained(message) && message.is_joining;
            !is_unknown && (!is_unreported || self.facts.confirmation_of(number).is_some())
        });
        if !owed.is_empty() {
            let lost: Vec<usize> = owed.iter().copied().filter(|it| !delivered.contains(it)).collect();
            // The manual promises no count for broadcasts, which may be on topics that the member has never seen.
            let broadcasts = lost.iter().filter(|&&number| self.message(number).is_broadcast()).count();
            let least = (lost.len() - broadcasts + broadcasts.min(1)) as u64;
            verdict.demand(Law::Accounted, reported >= least, || {
                let what = format!("has reported {reported} as missed, and lacks");
                self.violation(sender, &lost, &what)
            });
            if reported >= least && unreadable.is_empty() {
                self.judge_lossless(sender, &owed, &delivered, verdict);
            }
            self.judge_confirmed(sender, &owed, &delivered, verdict);
        }

        // A service has one counter for all senders.
        let has_gap_in_broadcasts = self.facts.history.messages.iter().any(|message| {
            message.is_broadcast()
                && self.facts.name(message.process) == sender
                && !self.facts.is_retained(message)
        });
        if self.inbox.subscription().is_some() && !has_gap_in_broadcasts {
            let lost =
                sent.iter().filter(|it| !delivered.contains(it) && !self.was_read_earlier(**it)).count();
            verdict.demand(Law::TrueMissed, missed <= lost as u64, || {
                let what = format!("has reported {missed} as missed, and lacks only {lost} messages");
                self.violation(sender, &[], &what)
            });
        }
    }

    fn judge_lossless(
        &self,
        sender: &str,
        owed: &[usize],
        delivered: &BTreeSet<usize>,
        verdict: &mut Verdict,
    ) {
        let (has_room, holds_back) = (self.has_room_for_all(), self.holds_back());
        let mut safe = Vec::new();
        for process in self.facts.runs_of(self.facts.name(self.message(owed[0]).process)) {
            let backlogs = self.facts.backlogs(process, |_| true);
            // Manual: "The new message then displaces the queued ones, so the latest one arrives."
            let mut overflows = backlogs.iter().filter_map(|(sent, &backlog)| match *sent {
                Sent::Message(number) if backlog > self.facts.queue_limit() => Some(number),
                _ => None,
            });
            let displaced_before = overflows.next_back().filter(|_| !self.inbox.waits());
            for &number in owed.iter().filter(|&&number| self.message(number).process == process) {
                let may_be_displaced = !self.message(number).is_broadcast()
                    && displaced_before.is_some_and(|last| number < last);
                if (has_room || holds_back)
                    && !may_be_displaced
                    && self.arrives(number, backlogs[&Sent::Message(number)])
                {
                    safe.push(number);
                }
            }
        }
        if !safe.is_empty() {
            safe.retain(|number| !delivered.contains(number));
            verdict.demand(Law::Lossless, safe.is_empty(), || self.violation(sender, &safe, "has missed"));
        }
    }

    /// An idle reader has a message at the moment of its arrival.
    fn judge_arrivals(&self, verdict: &mut Verdict) {
        let facts = self.facts;
        let is_idle =
            self.inbox.subscription().is_some_and(|it| it.busy_ms == 0 && it.read_ms == 0 && !it.replies);
        if !is_idle || !self.inbox.waits() || self.inbox.closed.is_some() || !facts.stays(self.inbox.process)
        {
            return;
        }
        let read_at =
            |(at, item): &(f64, Item)| if let Item::Message(it, _) = item { Some((*it, *at)) } else { None };
        let read: BTreeMap<usize, f64> = self.inbox.items.iter().filter_map(read_at).collect();
        for &number in &self.addressed {
            let message = self.message(number);
            let Some((flushed, _)) = facts.confirmation_of(number).and_then(|it| it.result.as_ref()) else {
                continue;
            };
            if message.is_for_one()
                && message.receivers > 0
                && self.reach(number) == Reach::Surely
                && self.has_spread(message)
            {
                verdict.demand(Law::Arrived, read.get(&number).is_some_and(|at| at <= flushed), || {
                    self.violation(facts.name(message.process), &[number], "lacks, after a flush,")
                });
            }
        }
    }

    /// Holds under all faults, and however long the reader pauses.
    fn judge_confirmed(
        &self,
        sender: &str,
        owed: &[usize],
        delivered: &BTreeSet<usize>,
        verdict: &mut Verdict,
    ) {
        let is_confirmed = |number: &usize| {
            let message = self.message(*number);
            // Manual: "A sender does not wait for a member that is declared dead."
            !message.is_broadcast()
                && self.facts.confirmation_of(*number).is_some()
                && !self.facts.has_death(message.process, self.inbox.process)
        };
        let mut confirmed: Vec<usize> = owed.iter().copied().filter(is_confirmed).collect();
        if self.inbox.waits() && !confirmed.is_empty() {
            confirmed.retain(|number| !delivered.contains(number));
            verdict
                .demand(Law::Confirmed, confirmed.is_empty(), || self.violation(sender, &confirmed, "lacks"));
        }
    }

    /// Returns whether the member can have learned of a broadcast only after it had delivered one of another process.
    fn may_learn_late(&self, first: &Message, second: &Message) -> bool {
        // Manual: "A member that learns of one only afterwards delivers it late."
        // One that found no subscriber is sent when the next one joins.
        let is_live =
            self.inbox.opened < first.began.max(second.began) + self.facts.settle || first.known.is_empty();
        // A replay of megabytes takes several fetches.
        let is_long_replay = self.inbox.subscription().is_some_and(|step| step.replay)
            && self.facts.history.bytes_broadcast() > 2e6;
        first.is_broadcast() && first.process != second.process && (is_live || is_long_replay)
    }

    fn judge_order(&self, sender: &str, verdict: &mut Verdict) {
        let facts = self.facts;
        let coalesces = self.inbox.subscription().is_some_and(|step| step.coalesce);
        let mut last = BTreeMap::new();
        for &(number, stamp) in &self.delivered {
            let message = self.message(number);
            if facts.name(message.process) != sender {
                continue;
            }
            // Manual: "With `SubscribeOptions::coalesce`, a message takes the place of an unread one from the same sender and topic."
            // Manual: "Broadcasts and calls are not ordered relative to `tell` and `publish`."
            let series = (message.is_broadcast(), coalesces.then_some(&message.topic));
            let Some((earlier, earlier_stamp)) = last.insert(series, (number, stamp)) else { continue };
            // Manual: "A job that is passed on loses its place in the order of its sender."
            let may_be_passed_on = |it: &Message| {
                let mut workers = facts
                    .history
                    .inboxes
                    .iter()
                    .filter(|inbox| inbox.service().is_some() && inbox.options().covers(&it.topic));
                it.is_for_one()
                    && !super::jobs::is_named(it)
                    && workers.any(|inbox| inbox.closed.is_some() || !facts.stays(inbox.process))
            };
            if self.may_learn_late(self.message(earlier), message) || may_be_passed_on(message) {
                continue;
            }
            // Two tasks have no order while both wait.
            let is_overtaken = number < earlier
                && message.accepted().is_some_and(|at| {
                    at < self.message(earlier).began
                        || self.message(earlier).how == message.how && at == message.began
                });
            let has_lower_stamp = number > earlier && stamp.is_some() && stamp <= earlier_stamp;
            verdict.demand(Law::Order, !is_overtaken && !has_lower_stamp, || {
                let what = if is_overtaken {
                    "has delivered, in this order,"
                } else {
                    "has stamps that do not rise for"
                };
                self.violation(sender, &[earlier, number], what)
            });
        }
    }

    fn violation(&self, sender: &str, messages: &[usize], what: &str) -> (Subject, String) {
        let kind = if self.inbox.service().is_some() { "service" } else { "subscription" };
        let list = match messages {
            [] => String::new(),
            [first, .., last] if messages.len() > 5 => {
                format!(" {} of the messages {first} to {last}", messages.len())
            }
            all => format!(" the messages {all:?}"),
        };
        let text =
            format!("the {kind} of {} {what}{list} from {sender}", self.facts.describe(self.inbox.process));
        (Subject::Messages, text)
    }
}

/// Which messages the inbox can expect.
impl Reading<'_> {
    fn message(&self, number: usize) -> &Message {
        &self.facts.history.messages[number]
    }

    /// Returns the number of missed messages from a sender, and why others were unreadable.
    fn reported(&self, sender: &str) -> (u64, Vec<String>) {
        if self.inbox.service().is_some() {
            // Manual: "Dropped messages are counted in the metric `swim_messaging_total`"
            let Some(view) = &self.facts.process(self.inbox.process).last_view else { return (0, vec![]) };
            let unreadable = (0..view.counters["messages_unreadable"]).map(|_| "by its counter".into());
            return (view.counters["messages_missed"] + view.counters["jobs_dropped"], unreadable.collect());
        }
        let (mut missed, mut unreadable) = (0, Vec::new());
        for (_, item) in &self.inbox.items {
            match item {
                Item::Missed { from, count } if from == sender => missed += count,
                Item::Unreadable { from, why } if from == sender => unreadable.push(why.clone()),
                _ => {}
            }
        }
        (missed, unreadable)
    }

    fn reach(&self, number: usize) -> Reach {
        let (facts, message) = (self.facts, self.message(number));
        // Manual: "The error when sending a message. No member has received it."
        if !self.inbox.options().covers(&message.topic) || matches!(message.result, Some((_, Err(_)))) {
            return Reach::Never;
        }
        let name = facts.name(self.inbox.process);
        let is_only_choice = || {
            let mut inboxes =
                facts.history.inboxes.iter().filter(|inbox| inbox.options().covers(&message.topic));
            inboxes.all(|inbox| facts.name(inbox.process) == name)
        };
        let reach = match &message.how {
            Some(How::Tell(Some(To::Named(receiver)))) if receiver != name => Reach::Never,
            Some(How::Tell(Some(To::Nearest | To::NearestFew(_))))
                if message.process == self.inbox.process =>
            {
                Reach::Never
            }
            Some(How::Tell(Some(To::NearestFew(_)))) => Reach::Maybe,
            // Manual: "selects one of the members that serve the topic"
            Some(How::Tell(Some(To::Owner))) if self.inbox.service().is_none() => Reach::Maybe,
            Some(How::Tell(None | Some(To::AnyMatching | To::Owner))) if !is_only_choice() => Reach::Maybe,
            _ => Reach::Surely,
        };
        let Some(serve) = self.inbox.service() else { return reach };
        match &message.how {
            // Manual: "`publish` and `broadcast` run no handler"
            Some(How::Broadcast) => Reach::Never,
            None if !serve.messages_as_requests => Reach::Never,
            // Manual: "until you serve the topic again, or abort the task"
            _ if reach == Reach::Surely && self.has_other_service() => Reach::Maybe,
            _ => reach,
        }
    }

    /// Returns whether its process has or had another service.
    fn has_other_service(&self) -> bool {
        let inboxes = self.facts.history.inboxes.iter();
        inboxes.filter(|inbox| inbox.process == self.inbox.process && inbox.service().is_some()).count() > 1
    }

    /// Returns whether the member has read a message before this inbox was opened, so that it is not lost.
    fn was_read_earlier(&self, number: usize) -> bool {
        let facts = self.facts;
        let mut inboxes = facts.history.inboxes.iter();
        !self.message(number).is_broadcast()
            && inboxes.any(|inbox| {
                facts.name(inbox.process) == facts.name(self.inbox.process)
                    && inbox
                        .items
                        .iter()
                        .take_while(|(at, _)| *at < self.inbox.opened)
                        .any(|(_, item)| matches!(item, Item::Message(read, _) if *read == number))
            })
    }

    /// Returns whether the inbox must deliver a message or report it.
    fn is_owed(&self, number: usize) -> bool {
        self.reach(number) == Reach::Surely && self.is_due(number)
    }

    /// Returns whether gossip has told all members of the inbox before a message.
    fn has_spread(&self, message: &Message) -> bool {
        (self.inbox.opened + self.facts.settle).max(self.facts.since(self.inbox.process)) <= message.began
    }

    /// Returns whether the sender of a message must know the inbox, however young that is.
    fn is_in_force(&self, number: usize) -> bool {
        let (facts, history, message) = (self.facts, self.facts.history, self.message(number));
        let (sender, receiver) = (message.process, self.inbox.process);
        let is_news = |(at, item): &(f64, Item)| {
            *at <= message.began
                && matches!(*item, Item::Message(read, _) if read >= self.inbox.messages
                    && self.message(read).process == receiver && !self.message(read).is_broadcast())
        };
        let confirms = |flush: &Flush| {
            flush.process == receiver
                && facts.since(sender) <= flush.began
                && facts.is_in_cluster(receiver, flush.began)
                && matches!(flush.result, Some((at, Ok(()))) if at < message.began)
        };
        let mut inboxes_of_sender = history.inboxes.iter().filter(|inbox| inbox.process == sender);
        number >= self.inbox.messages
            // The other destinations select among the members that the node lists.
            && message.is_for_all()
            && self.inbox.subscription().is_some()
            && facts.is_calm_until(message.began + facts.transit)
            && (sender == receiver
                || history.flushes[self.inbox.flushes..].iter().any(confirms)
                || inboxes_of_sender.any(|inbox| inbox.items.iter().any(is_news)))
    }

    /// Returns whether the inbox must deliver a message or report it, if the sender has chosen its member.
    fn is_due(&self, number: usize) -> bool {
        let (facts, message) = (self.facts, self.message(number));
        let (sender, receiver) = (message.process, self.inbox.process);
        let Some(accepted) = message.accepted() else {
            return false;
        };
        let arrived = self.arrival(message, accepted);
        // Manual: "Closes an inbox. Its messages are dropped"
        let closed = self.inbox.closed.unwrap_or(f64::INFINITY).min(facts.ending(receiver));
        if closed.is_finite() && (closed <= self.read_by(arrived) || !facts.is_calm_until(closed)) {
            return false;
        }
        let confirmation = facts.confirmation_of(number);
        // Manual: "the sender crashes | its last messages may reach nobody"
        let crashed = facts.process(sender).ending.filter(|_| facts.process(sender).has_crashed);
        if confirmation.is_none() && crashed.is_some_and(|at| at < arrived || !facts.is_calm_until(arrived)) {
            return false;
        }
        // Manual: "A message can be lost silently just after subscribing"
        if !self.has_spread(message) && !self.is_in_force(number) {
            return self.replays(message);
        }
        // One of several seeds starts a new cluster, which others can join.
        // Manual: "So does a member that is among its own seeds, while no other seed responds."
        let seeds = &facts.plan.seeds;
        let hits_seed =
            |fault: &Fault| seeds.contains(&fault.member) && seconds(fault.at_ms) <= message.began;
        let timeout = facts.process(sender).started + 4.0;
        // After a join that has timed out, the new cluster still has to meet the other one.
        let has_timed_out = facts.process(sender).joined.is_some_and(|at| (at - timeout).abs() < 1e-3);
        let meeting = if has_timed_out { facts.settle } else { 0.0 };
        let is_early = message.is_joining || message.began < timeout + meeting;
        if is_early && seeds.len() > 1 && facts.plan.faults.iter().any(hits_seed) {
            return false;
        }
        // Manual: "If it has sent anything meanwhile, its next `flush` or `leave` fails."
        if message.is_joining && accepted >= facts.process(sender).started + 4.0 {
            return confirmation.is_some() && !message.is_broadcast();
        }
        // Manual: "`Missed` counts only messages whose publisher knew the subscriber."
        let has_failed_early = |flush: &Flush| {
            flush.process == sender
                && flush.is_leave
                && matches!(flush.result, Some((at, Err(_))) if at < facts.since(sender))
        };
        if message.is_joining && facts.history.flushes.iter().any(has_failed_early) {
            return false;
        }
        if !facts.is_in_cluster(sender, message.began) {
            return false;
        }
        if facts.is_calm_until(arrived) {
            return true;
        }
        // Manual: "Without any path, messages stay queued for as long as their receiver is alive"
        if facts.is_blocked(sender, receiver)
            && confirmation.is_none()
            && !facts.has_path(sender, receiver)
            && !facts.has_left_after_faults(sender)
        {
            return false;
        }
        if message.is_broadcast() {
            // Manual: "reaches all members, including those that were partitioned for up to ten minutes"
            return facts.stays(sender) || confirmation.is_some() && facts.is_connected(sender, receiver);
        }
        // Manual: "queued messages still arrive; those published meanwhile count as `Missed`"
        let met = (self.inbox.opened + facts.settle).max(facts.since(receiver)).max(facts.since(sender));
        if message.is_for_all() && facts.stays(sender) && met <= message.began && facts.is_calm_until(met) {
            return true;
        }
        // Manual: "`Missed` counts only messages whose publisher knew the subscriber."
        let knew_inbox = message.known.iter().any(|name| name == facts.name(receiver))
            && facts.is_calm_during(self.inbox.opened, self.inbox.opened + facts.settle);
        // Manual: "or if the publisher exits before it can report the loss"
        // Manual: "Otherwise they log what was lost, and reachable subscribers get `Missed`."
        knew_inbox
            && !facts.has_death(sender, receiver)
            && (facts.stays(sender)
                || confirmation.is_some()
                || facts.is_connected(sender, receiver)
                || facts.has_left_after_faults(sender))
    }

    /// Returns the time by which a message has arrived, or its loss is known, unless a fault prevents that.
    fn arrival(&self, message: &Message, accepted: f64) -> f64 {
        let repair = if message.is_broadcast() { BROADCAST_REPAIR } else { 0.0 };
        accepted + self.facts.transit + repair
    }

    /// Returns the time by which the program has read what has arrived.
    fn read_by(&self, arrived: f64) -> f64 {
        // Only the last view has the counters of a service.
        let Some(step) = self.inbox.subscription() else { return f64::INFINITY };
        arrived.max(self.inbox.opened + seconds(step.busy_ms))
            + seconds(step.read_ms) * self.addressed.len() as f64
    }

    /// Returns whether the inbox must replay a message from before it was known.
    fn replays(&self, message: &Message) -> bool {
        let facts = self.facts;
        let keeps = |holder: usize| facts.stays(holder) && facts.since(holder) <= message.began;
        // Manual: "A new or restarted member can read the retained broadcasts"
        message.is_broadcast()
            && self.inbox.subscription().is_some_and(|step| step.replay)
            && facts.is_calm()
            && facts.stays(self.inbox.process)
            && self.inbox.closed.is_none()
            && facts.is_retained(message)
            && facts.history.end < message.began + 600.0
            && facts.since(self.inbox.process) + facts.settle < facts.history.end
            && facts.is_in_cluster(message.process, message.began)
            && (0..facts.history.processes.len()).any(keeps)
    }

    /// Returns whether a message has to reach the member, given the bytes in its send queue.
    fn arrives(&self, number: usize, backlog: f64) -> bool {
        let (facts, message) = (self.facts, self.message(number));
        if !has_left_in_time(facts, number) {
            return false;
        }
        if message.is_broadcast() {
            return self.facts.is_retained(message);
        }
        // Manual: "between two processes that run, a failed connection loses, repeats and reorders no message"
        if (message.is_joining || !facts.has_path(message.process, self.inbox.process))
            && !facts.is_calm_until(self.arrival(message, message.accepted().unwrap_or(message.began)))
        {
            return false;
        }
        // Manual: "If its send queue is full, the subscriber gets `Missed`, and the next flush fails."
        let own = f64::from(message.bytes) + OVERHEAD;
        self.inbox.waits()
            || message.is_for_one()
            || backlog <= facts.queue_limit()
            // Only a fault leaves earlier messages in the queues of other members.
            || backlog == own && (facts.is_calm() || facts.fits_all_queues(own))
    }

    /// Returns whether the inbox makes its senders wait for as long as it is full.
    fn holds_back(&self) -> bool {
        self.inbox.waits() && !self.facts.may_stall(self.inbox)
    }

    /// Returns whether the inbox cannot overflow.
    fn has_room_for_all(&self) -> bool {
        let (facts, options) = (self.facts, self.inbox.options());
        let messages = facts.history.messages.iter().filter(|message| options.covers(&message.topic));
        // Manual: "So a subscriber to `job/` reads a long `job/part` before the following `job/done`."
        let own_types = facts.member(facts.name(self.inbox.process)).newer_types;
        let is_idle = self.inbox.subscription().is_some_and(|step| step.busy_ms == 0 && step.read_ms == 0)
            && (options.max_messages, options.max_bytes) == (0, 0)
            && (facts.is_calm() || facts.has_only_firewalls())
            && messages.clone().all(|message| {
                message.process != self.inbox.process
                    && facts.member(facts.name(message.process)).newer_types == own_types
            });
        // Manual: "`DropOldest`, `DropNewest` | drops a message, and reports `Missed`"
        is_idle && !self.has_filled_at_once() || !facts.may_fill(self.inbox)
    }

    /// Returns whether a whole inbox has arrived before its reader ran, as a full send queue can.
    fn has_filled_at_once(&self) -> bool {
        let size = |(_, item): &(f64, Item)| match item {
            Item::Message(number, _) => f64::from(self.message(*number).bytes) + OVERHEAD,
            _ => 0.0,
        };
        let largest = self.inbox.items.iter().map(size).fold(0.0, f64::max);
        let mut turns = self.inbox.items.chunk_by(|one, next| one.0.total_cmp(&next.0).is_eq());
        turns.any(|items| items.iter().map(size).sum::<f64>() + largest > INBOX)
    }
}
