//! The laws of messages, broadcasts, and messages that run a handler.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::{INBOX, OVERHEAD, Sent, WINDOW};
use super::{Facts, Law, Subject, Verdict};
use crate::BROADCAST_REPAIR;
use crate::history::{Call, Flush, Inbox, Item, Job, Message, seconds};
use crate::plan::{Fault, How, Serve, To, is_many};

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
    }
    judge_single_receivers(facts, verdict);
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
            // Manual: "`tell` returns `Full`; subscribers get `Missed`; responses wait"
            // Manual: "`tell` returns `Full` once 4 MiB are queued, and `broadcast` once 256 broadcasts or 1 MiB are."
            // Manual: "while a subscriber applies [backpressure]"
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
                message.how.is_some()
                    && (!facts.is_calm_until(*at)
                        || history.calls.iter().any(fills_queue)
                        || backlogs[&Sent::Message(number)] > facts.queue_limit()
                        || message.is_joining && message.is_broadcast() && !facts.is_retained(message)
                        || history.inboxes.iter().any(|inbox| inbox.options().waits() || streams(inbox)))
            }
            // Manual: "The member is not alive, or does not exchange messages."
            // Manual: "The member could not be reached a moment ago."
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
        let is_for_one = matches!(&message.how, Some(How::Tell(to)) if !is_many(to.as_ref()));
        let is_first_receiver = *receivers.entry(number).or_insert(process) == process;
        let is_first_run = history.inboxes[inbox].service().is_none() || jobs.insert((process, number));
        verdict.demand(Law::Once, (is_first_receiver || !is_for_one) && is_first_run, || {
            let sender = facts.name(message.process).into();
            let text = format!("message {number} has arrived again, at {}", facts.describe(process));
            (Subject::Messages { inbox, sender, messages: vec![number], unexplained: 1 }, text)
        });
    }
}

/// The laws.
impl Reading<'_> {
    fn judge_once(&self, verdict: &mut Verdict) {
        let mut seen = BTreeSet::new();
        for &(number, _) in &self.delivered {
            let is_right = seen.insert(number) && self.addressed.binary_search(&number).is_ok();
            let sender = self.facts.name(self.message(number).process);
            verdict.demand(Law::Once, is_right, || {
                self.violation(sender, vec![number], 1, "should not have delivered")
            });
        }
    }

    fn judge_losses(&self, sender: &str, verdict: &mut Verdict) {
        let delivered: BTreeSet<usize> = self.delivered.iter().map(|(number, _)| *number).collect();
        let is_of_sender = |number: &usize| self.facts.name(self.message(*number).process) == sender;
        let sent: Vec<usize> = self.addressed.iter().copied().filter(is_of_sender).collect();
        let (missed, unreadable) = self.reported(sender);
        verdict.demand(Law::Readable, unreadable.is_empty(), || {
            self.violation(sender, vec![], 0, &format!("has found a message unreadable ({})", unreadable[0]))
        });
        let reported = missed + unreadable.len() as u64;

        let mut owed: Vec<usize> = sent.iter().copied().filter(|&number| self.is_owed(number)).collect();
        if self.inbox.subscription().is_some_and(|step| step.coalesce) {
            // Manual: "a message takes the place of an unread one from the same sender and topic"
            // Manual: "`publish` then waits", so a task can send after one that began later.
            let accepted = |number: &usize| self.message(*number).accepted().unwrap_or(f64::INFINITY);
            let mut by_time = sent.clone();
            by_time.sort_by(|one, other| accepted(one).total_cmp(&accepted(other)));
            let last: BTreeMap<&str, usize> =
                by_time.iter().map(|&it| (&*self.message(it).topic, it)).collect();
            // Manual: "An older value can then be read last, so send each topic in one way."
            owed.retain(|&number| {
                let message = self.message(number);
                let mut others =
                    sent.iter().map(|&it| self.message(it)).filter(|it| it.topic == message.topic);
                last[&*message.topic] == number && others.all(|it| it.is_selected() == message.is_selected())
            });
        }
        if !owed.is_empty() {
            let lost: Vec<usize> = owed.iter().copied().filter(|it| !delivered.contains(it)).collect();
            // The manual promises no count for broadcasts, which may be on topics that the member has never seen.
            let broadcasts = lost.iter().filter(|&&number| self.message(number).is_broadcast()).count();
            let least = (lost.len() - broadcasts + broadcasts.min(1)) as u64;
            verdict.demand(Law::Accounted, reported >= least, || {
                let what = format!("has reported {reported} as missed, and lacks");
                self.violation(sender, lost, usize::try_from(least - reported).expect("at most all"), &what)
            });
            if reported >= least && unreadable.is_empty() {
                self.judge_lossless(sender, &owed, &delivered, verdict);
            }
            self.judge_forwarders(sender, &owed, &delivered, verdict);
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
                self.violation(sender, vec![], 0, &what)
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
        let has_room = self.has_room_for_all();
        let mut safe = Vec::new();
        for process in self.facts.runs_of(self.facts.name(self.message(owed[0]).process)) {
            let backlogs = self.facts.backlogs(process, |message| !self.holds_back(message));
            for &number in owed.iter().filter(|&&number| self.message(number).process == process) {
                let message = self.message(number);
                if (has_room || self.holds_back(message))
                    && self.arrives(number, backlogs[&Sent::Message(number)])
                {
                    safe.push(number);
                }
            }
        }
        if !safe.is_empty() {
            safe.retain(|number| !delivered.contains(number));
            verdict.demand(Law::Lossless, safe.is_empty(), || {
                self.violation(sender, safe.clone(), safe.len(), "has missed")
            });
        }
    }

    /// Demands that the counters cover the messages that a forwarder has acknowledged, and that an inbox with room lacks.
    fn judge_forwarders(
        &self,
        sender: &str,
        owed: &[usize],
        delivered: &BTreeSet<usize>,
        verdict: &mut Verdict,
    ) {
        let (facts, processes) = (self.facts, &self.facts.history.processes);
        // Only a last view has counters.
        if !facts.has_only_firewalls()
            || processes.iter().any(|it| it.last_view.is_none())
            || !self.has_room_for_all()
        {
            return;
        }
        let is_lost = |number: &usize| {
            !delivered.contains(number)
                && !self.message(*number).is_broadcast()
                && facts.confirmation_of(*number).is_some()
        };
        let lost: Vec<usize> = owed.iter().copied().filter(is_lost).collect();
        // Manual: "A forwarder drops what exceeds its own send queue, and counts it in `messages_lost`."
        let views = processes.iter().filter_map(|process| process.last_view.as_ref());
        let counted: u64 = views.map(|view| view.counters["messages_lost"]).sum();
        verdict.demand(Law::Counted, lost.len() as u64 <= counted, || {
            self.violation(
                sender,
                lost.clone(),
                lost.len(),
                &format!("lacks, with {counted} counted as lost,"),
            )
        });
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
            // Manual: "A new subscription that combines already subscribed topics is ordered only after the sender's backlog has
            // drained"
            // Manual: "A message can be overtaken if its topic has over 64 receivers and the other topic has different ones."
            let is_by_topic = facts.has_forwarders() || coalesces || self.has_twin();
            // Manual: "Broadcasts and calls are not ordered relative to `tell` and `publish`."
            // Manual: "`publish` and a `tell` to selected members can overtake each other on one topic, with `coalesce` or over 64
            // subscribers."
            let is_selected = (coalesces || facts.has_forwarders()) && message.is_selected();
            // Manual: "A forwarded message can also be overtaken by a `tell` to one member, or overtake it."
            let route = (is_selected, self.is_forwarded(message));
            let series = (message.is_broadcast(), route, is_by_topic.then_some(&message.topic));
            let Some((earlier, earlier_stamp)) = last.insert(series, (number, stamp)) else { continue };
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
                self.violation(sender, vec![earlier, number], 1, what)
            });
        }
    }

    fn violation(
        &self,
        sender: &str,
        messages: Vec<usize>,
        unexplained: usize,
        what: &str,
    ) -> (Subject, String) {
        let kind = if self.inbox.service().is_some() { "service" } else { "subscription" };
        let list = match messages.as_slice() {
            [] => String::new(),
            [first, .., last] if messages.len() > 5 => {
                format!(" {} of the messages {first} to {last}", messages.len())
            }
            all => format!(" the messages {all:?}"),
        };
        let text =
            format!("the {kind} of {} {what}{list} from {sender}", self.facts.describe(self.inbox.process));
        (Subject::Messages { inbox: self.number, sender: sender.into(), messages, unexplained }, text)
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
            // Manual: "If a receiver serves the topic without subscribing to it, it runs its handler"
            _ if reach == Reach::Surely && self.has_twin() => Reach::Maybe,
            _ => reach,
        }
    }

    /// Returns whether its process has or had another inbox.
    fn has_twin(&self) -> bool {
        self.facts.history.inboxes.iter().filter(|inbox| inbox.process == self.inbox.process).count() > 1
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
        let (facts, message) = (self.facts, self.message(number));
        let (sender, receiver) = (message.process, self.inbox.process);
        let Some(accepted) = message.accepted().filter(|_| self.reach(number) == Reach::Surely) else {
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
        if self.inbox.opened + facts.settle > message.began || facts.since(receiver) > message.began {
            return self.replays(message);
        }
        // Manual: "Messages to more than 64 members are an exception, because other members forward them."
        if self.is_forwarded(message) && !self.are_forwarders_safe(sender) {
            return false;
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
        // Manual: "`Missed` counts only messages whose publisher knew the subscriber."
        let knew_inbox = message.known.iter().any(|name| name == facts.name(receiver))
            && facts.is_calm_during(self.inbox.opened, self.inbox.opened + facts.settle);
        // Manual: "or while the subscriber is declared dead"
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
        // Manual: "Queued messages keep their order, so backpressure on one delays the later ones on all topics."
        let may_wait = message.is_joining && self.facts.history.inboxes.iter().any(|it| it.options().waits());
        let repair = if message.is_broadcast() { BROADCAST_REPAIR } else { 0.0 };
        if may_wait { f64::MAX } else { accepted + self.facts.transit + repair }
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

    fn is_forwarded(&self, message: &Message) -> bool {
        self.facts.has_forwarders() && !matches!(&message.how, Some(How::Tell(to)) if !is_many(to.as_ref()))
    }

    /// Returns whether no forwarder can lose a message: no other member ends, no queue is full, and at most one pair of
    /// members cannot connect.
    fn are_forwarders_safe(&self, sender: usize) -> bool {
        let facts = self.facts;
        let mut others =
            (0..facts.history.processes.len()).filter(|&it| facts.name(it) != facts.name(sender));
        let blocked: usize = facts.plan.faults.iter().map(|fault| fault.blocked().len()).sum();
        let is_alone = facts.history.messages.len() == 1 && facts.history.calls.is_empty();
        (facts.is_calm() || facts.has_only_firewalls() && blocked == 1)
            && (is_alone || facts.plan.bytes() < facts.queue_limit())
            && others.all(|other| facts.stays(other))
    }

    /// Returns whether a message has to reach the member, given the bytes in its send queue.
    fn arrives(&self, number: usize, backlog: f64) -> bool {
        let (facts, message) = (self.facts, self.message(number));
        let sender = facts.process(message.process);
        // Manual: "The member flushes for up to 8 s, but gives up after 4 s without progress."
        let has_left_in_time = sender.ended.zip(sender.ending).is_none_or(|(ended, ending)| {
            let leave = facts.history.flushes.iter().find(|it| it.process == message.process && it.is_leave);
            leave.is_none() && ended - ending < 4.0
        });
        if !has_left_in_time && facts.confirmation_of(number).is_none() {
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
        // Manual: "`tell` returns `Full`; subscribers get `Missed`; responses wait"
        let own = f64::from(message.bytes) + OVERHEAD;
        match self.holds_back(message) {
            true => {
                backlog + WINDOW + own.min(WINDOW) <= facts.queue_limit()
                    && facts.fits_all_queues(own + WINDOW)
            }
            // Only a fault leaves earlier messages in the queues of other members.
            false => {
                backlog <= facts.queue_limit()
                    || backlog == own && (facts.is_calm() || facts.fits_all_queues(own))
            }
        }
    }

    /// Returns whether the inbox makes the sender of a message wait.
    fn holds_back(&self, message: &Message) -> bool {
        self.inbox.options().waits()
            && self.inbox.options().covers(&message.topic)
            && matches!(message.how, None | Some(How::Tell(Some(To::All))))
            && !self.is_skipped()
    }

    /// Returns whether publishers may give up waiting for the member.
    fn is_skipped(&self) -> bool {
        let history = self.facts.history;
        // Manual: "`publish` then waits while that subscriber has 1 MiB unread for the topic or prefix, unless it has read nothing
        // for 10 s."
        let pauses = |inbox: &Inbox| match inbox.subscription() {
            Some(step) => step.busy_ms > 8_000,
            None => !history.calls.is_empty(),
        };
        let mut inboxes = history.inboxes.iter().filter(|inbox| inbox.process == self.inbox.process);
        inboxes.any(|inbox| inbox.options().waits() && pauses(inbox))
    }

    /// Returns whether the inbox cannot overflow.
    fn has_room_for_all(&self) -> bool {
        let (facts, options) = (self.facts, self.inbox.options());
        let messages = facts.history.messages.iter().filter(|message| options.covers(&message.topic));
        // Manual: "So a subscriber to `job/` reads a long `job/part` before the following `job/done`."
        let own_types = facts.member(facts.name(self.inbox.process)).newer_types;
        let is_idle = self.inbox.subscription().is_some_and(|step| step.busy_ms == 0 && step.read_ms == 0)
            && (options.max_messages, options.max_bytes, options.waits()) == (0, 0, false)
            && (facts.is_calm() || facts.has_only_firewalls())
            && messages.clone().all(|message| {
                message.process != self.inbox.process
                    && facts.member(facts.name(message.process)).newer_types == own_types
            });
        // Manual: "A full inbox drops its oldest messages."
        if is_idle && !self.is_skipped() && !self.has_filled_at_once() {
            return true;
        }
        // Manual: "10 000 messages or 4 MiB"
        let requests = facts.history.calls.iter().filter(|_| self.inbox.service().is_some());
        let sizes = messages.map(|message| message.bytes).chain(requests.map(|call| call.step.bytes));
        let sizes: Vec<f64> = sizes.map(|bytes| f64::from(bytes) + OVERHEAD).collect();
        let max_messages = if options.max_messages == 0 { 10_000 } else { options.max_messages as usize };
        let max_bytes = if options.max_bytes == 0 { INBOX } else { f64::from(options.max_bytes) };
        sizes.len() <= max_messages
            && sizes.iter().sum::<f64>() <= if self.is_skipped() { max_bytes.min(WINDOW) } else { max_bytes }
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
