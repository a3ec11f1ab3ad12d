//! The faults that are known and not fixed, each with a *switch* that recognises its violations.
//!
//! A switch names its trigger as narrowly as the applications can see it. `known/NAME.json` is a plan that shows the fault.

use crate::history::{Call, Inbox, Item, Message, Place, Reply, Write};
use crate::oracle::{Facts, Law, Subject, Violation};
use crate::plan::{End, How, To, is_many};

/// A known fault.
pub struct Switch {
    pub name: &'static str,
    pub fault: &'static str,
    /// The laws that it breaks.
    laws: &'static [Law],
    trigger: Trigger,
}

/// Recognises the subject of a violation.
enum Trigger {
    Inbox(fn(&Facts<'_>, &Inbox, &str) -> bool),
    /// It has to hold for as many messages as are unexplained.
    Message(fn(&Facts<'_>, &Inbox, &Message) -> bool),
    /// For two messages in the wrong order.
    Pair(fn(&Facts<'_>, &Inbox, [&Message; 2]) -> bool),
    Call(fn(&Facts<'_>, &Call) -> bool),
    Write(fn(&Facts<'_>, &Write) -> bool),
    /// For the sender, caller, writer or claimant, and the time at which it has acted.
    Process(fn(&Facts<'_>, usize, f64) -> bool),
}

impl Switch {
    /// Returns whether this fault can have caused a violation.
    #[must_use]
    pub fn explains(&self, facts: &Facts<'_>, violation: &Violation) -> bool {
        let history = facts.history;
        if !self.laws.contains(&violation.law) {
            return false;
        }
        match (&self.trigger, &violation.subject) {
            (Trigger::Inbox(is), Subject::Messages { inbox, sender, .. }) => {
                is(facts, &history.inboxes[*inbox], sender)
            }
            (Trigger::Message(is), Subject::Messages { inbox, messages, unexplained, .. }) => {
                let inbox = &history.inboxes[*inbox];
                messages.iter().filter(|&&it| is(facts, inbox, &history.messages[it])).count() >= *unexplained
            }
            (Trigger::Pair(is), Subject::Messages { inbox, messages, .. }) => {
                let pair = [messages[0], messages[1]].map(|message| &history.messages[message]);
                is(facts, &history.inboxes[*inbox], pair)
            }
            (Trigger::Call(is), Subject::Call(call)) => is(facts, &history.calls[*call]),
            (Trigger::Write(is), Subject::Write { write, .. }) => is(facts, &history.writes[*write]),
            (Trigger::Process(is), Subject::Messages { messages, unexplained, .. }) => {
                let messages = messages.iter().map(|&message| &history.messages[message]);
                messages.filter(|message| is(facts, message.process, message.began)).count() >= *unexplained
            }
            (Trigger::Process(is), Subject::Send(message)) => {
                is(facts, history.messages[*message].process, history.messages[*message].began)
            }
            (Trigger::Process(is), Subject::Call(call)) => {
                is(facts, history.calls[*call].process, history.calls[*call].began)
            }
            (Trigger::Process(is), Subject::Write { write, .. }) => {
                is(facts, history.writes[*write].process, history.writes[*write].at)
            }
            (Trigger::Process(is), Subject::Claim(claim)) => {
                is(facts, history.claims[*claim].process, history.claims[*claim].began)
            }
            _ => false,
        }
    }
}

/// The first switch that explains a violation counts, so the narrower ones come first.
pub const SWITCHES: &[Switch] = &[
    Switch {
        name: "N6",
        fault: "If a leave times out, broadcasts that have reached no member are not reported as missed.",
        laws: &[Law::Accounted],
        trigger: Trigger::Message(|facts, _, message| {
            let mut leaves =
                facts.history.flushes.iter().filter(|it| it.is_leave && it.process == message.process);
            // The end of `main` has no result, but its leave gives up after 4 s at the earliest.
            let sender = facts.process(message.process);
            let is_slow =
                sender.ending.zip(sender.ended).is_some_and(|(ending, ended)| ended - ending >= 4.0);
            message.is_broadcast()
                && (is_slow || leaves.any(|leave| matches!(leave.result, Some((_, Err(_))))))
        }),
    },
    Switch {
        name: "N7",
        fault: "A broadcast follows one of its sender's next run, if the member learns of it only afterwards.",
        laws: &[Law::Order],
        trigger: Trigger::Pair(|facts, inbox, [first, second]| {
            let is_live = inbox.opened < first.began.max(second.began) + facts.settle;
            first.is_broadcast() && first.process != second.process && is_live
        }),
    },
    Switch {
        name: "N8",
        fault: "The last broadcasts of a process cause no `Missed` if none of them is retained.",
        laws: &[Law::Accounted],
        trigger: Trigger::Message(|facts, inbox, message| {
            let is_later = |(_, item): &(f64, Item)| {
                matches!(item, Item::Message(read, Some(_)) if facts.history.messages[*read].process == message.process
                    && facts.history.messages[*read].began > message.began)
            };
            let is_crowded = facts.history.bytes_sent() > 4e6 || facts.history.messages.len() > 1_000;
            message.is_broadcast() && is_crowded && !inbox.items.iter().any(is_later)
        }),
    },
    Switch {
        name: "N11",
        fault: "A forwarded message to selected members overtakes a long one that fills the send queue.",
        laws: &[Law::Order],
        trigger: Trigger::Pair(|facts, _, pair| {
            let is_selected =
                |message: &&Message| matches!(message.how, Some(How::Tell(Some(To::Matching | To::Nearest))));
            facts.has_forwarders() && pair.iter().all(is_selected) && facts.history.bytes_sent() > 2e6
        }),
    },
    Switch {
        name: "N10",
        fault: "A handler that the end of `main` drops refuses its request, which is then not retried.",
        laws: &[Law::Answered],
        trigger: Trigger::Call(|facts, call| {
            call.replies.iter().any(|reply| {
                matches!(reply, Reply::Error { from: Some(member), kind, .. }
                    if kind == "Refused" && facts.member(member).end == Some(End::Return))
            })
        }),
    },
    Switch {
        name: "L9",
        fault: "A message of a compatible type is unreadable if its sender has left, or is reached through a relay.",
        laws: &[Law::Readable],
        trigger: Trigger::Inbox(|facts, inbox, _| {
            let own = facts.member(facts.name(inbox.process)).newer_types;
            // A service has one counter for all senders and callers.
            let senders = facts.history.messages.iter().map(|message| message.process);
            senders.chain(facts.history.calls.iter().map(|call| call.process)).any(|sender| {
                let is_away = !facts.stays(sender) || !facts.is_calm();
                is_away && facts.member(facts.name(sender)).newer_types != own
            })
        }),
    },
    Switch {
        name: "R7",
        fault: "A seed that has not joined completes the join of another member.",
        laws: &[Law::Accepted, Law::Accounted, Law::Lossless, Law::Durable, Law::Current, Law::Answered],
        trigger: Trigger::Process(|facts, process, time| {
            let (own, seeds) = (facts.process(process), facts.plan.seed_names());
            let is_seed = |name| seeds.contains(name) || facts.member(&own.name).state_file;
            let mut others =
                facts.history.processes.iter().filter(|it| it.name != own.name && is_seed(&it.name));
            time < own.started + facts.settle
                && others.any(|seed| (seed.started - own.started).abs() < facts.settle)
        }),
    },
    Switch {
        name: "B2",
        fault: "Streamed responses fill the send queue, and displace messages.",
        laws: &[Law::Lossless],
        trigger: Trigger::Process(|facts, process, _| {
            let mut inboxes = facts.history.inboxes.iter().filter(|inbox| inbox.process == process);
            inboxes
                .any(|inbox| inbox.service().is_some_and(|it| it.streams() && it.parts * it.bytes > 500_000))
        }),
    },
    Switch {
        name: "R4",
        fault: "The confirmation of key-values by a holder outlives its restart.",
        laws: &[Law::Durable],
        trigger: Trigger::Write(|facts, write| {
            let mut holders =
                facts.history.processes.iter().enumerate().filter(|(_, it)| it.store_opened.is_some());
            matches!(write.place, Place::Key { .. })
                && holders.any(|(holder, it)| {
                    is_rerun(facts, holder) && holder != write.process && it.started > write.at
                })
        }),
    },
    Switch {
        name: "N9",
        fault: "A flush succeeds at once if the member writes the same channel again meanwhile.",
        laws: &[Law::Durable],
        trigger: Trigger::Write(|facts, write| {
            let mut flushes =
                facts.history.flushes.iter().filter(|it| it.process == write.process && it.has_succeeded());
            matches!(write.place, Place::Channel(_))
                && flushes.any(|flush| {
                    let is_rewrite =
                        |later: &Write| later.process == write.process && later.place == write.place;
                    let mut later = facts.history.writes[flush.writes..].iter();
                    later.any(|it| {
                        is_rewrite(it) && flush.result.as_ref().is_some_and(|(end, _)| it.at <= *end)
                    })
                })
        }),
    },
    Switch {
        name: "L6",
        fault: "A member that is about to leave confirms a write to a channel, and takes it along.",
        laws: &[Law::Durable],
        trigger: Trigger::Write(|facts, write| {
            let mut others =
                facts.history.processes.iter().enumerate().filter(|(other, _)| *other != write.process);
            matches!(write.place, Place::Channel(_))
                && others.any(|(_, it)| {
                    it.ended > Some(write.at)
                        && it.ending < facts.process(write.process).ended.map(|at| at + facts.settle)
                })
        }),
    },
    Switch {
        name: "C2",
        fault: "`ask` takes the rejection by one of many members for the result.",
        laws: &[Law::NotRun, Law::Answered],
        trigger: Trigger::Call(|_, call| {
            is_many(call.step.to.as_ref())
                && !call.step.ask_many
                && matches!(call.replies.as_slice(), [Reply::Error { may_have_run: false, .. }])
        }),
    },
    Switch {
        name: "C3",
        fault: "A handler with `run_to_end` is dropped when its caller leaves.",
        laws: &[Law::RunsToEnd],
        trigger: Trigger::Call(|facts, call| !facts.stays(call.process)),
    },
    Switch {
        name: "C4",
        fault: "A stream of responses ends without an error when its own member has left.",
        laws: &[Law::Response],
        trigger: Trigger::Call(|facts, call| {
            call.step.ask_many && call.end.is_some_and(|(at, _)| facts.ending(call.process) <= at)
        }),
    },
    Switch {
        name: "C6",
        fault: "A cancellation overtakes its long request.",
        laws: &[Law::Cancelled],
        trigger: Trigger::Call(|_, call| call.step.bytes >= 50_000),
    },
    Switch {
        name: "C7",
        fault: "A replaced service returns when its successor ends.",
        laws: &[Law::Replaced],
        trigger: Trigger::Call(|facts, _| facts.history.inboxes.iter().any(|inbox| inbox.closed.is_some())),
    },
    Switch {
        name: "R8",
        fault: "A call to an owner does not try a member again that has had no handler.",
        laws: &[Law::Answered],
        trigger: Trigger::Call(|_, call| call.step.to == Some(To::Owner) && has_kept_trying(call)),
    },
    Switch {
        name: "R9",
        fault: "A call to a named member does not wait for its handler.",
        laws: &[Law::Answered],
        trigger: Trigger::Call(|_, call| matches!(call.step.to, Some(To::Named(_))) && has_kept_trying(call)),
    },
    Switch {
        name: "B4",
        fault: "A long request of `ask_many` fills the send queue, which drops its first credit.",
        laws: &[Law::Answered],
        trigger: Trigger::Call(|_, call| call.step.ask_many && call.step.bytes > 4_000_000),
    },
    Switch {
        name: "B1",
        fault: "Finished streams keep the budget for the growth of windows.",
        laws: &[Law::Steady],
        trigger: Trigger::Call(|_, call| call.step.ask_many),
    },
    Switch {
        name: "B3",
        fault: "Long messages fill all send queues, which drop the messages of locks and of backpressure.",
        laws: &[Law::Kept, Law::Granted, Law::Fair, Law::Lossless],
        trigger: Trigger::Process(|facts, _, _| {
            // Only a slow link keeps the queues full for long enough, and they may be those of a voter or of the subscriber.
            let sent = |process: usize| -> f64 {
                let messages = facts.history.messages.iter().filter(|message| message.process == process);
                messages.map(|message| f64::from(message.bytes)).sum()
            };
            let receivers = (facts.plan.names().len() - 1) as f64;
            facts.plan.kb_per_second > 0
                && (0..facts.history.processes.len()).any(|it| sent(it) * receivers > 60e6)
        }),
    },
    Switch {
        name: "B6",
        fault: "A waiter loses its place to others that are nearer to the voters.",
        laws: &[Law::Fair],
        trigger: Trigger::Process(|facts, process, _| {
            // A voter is near to itself.
            facts.plan.latency_ms > 0
                || facts.plan.members.iter().any(|member| member.far_ms > 0)
                    && !facts.plan.voters().iter().all(|voter| voter == facts.name(process))
        }),
    },
];

fn is_rerun(facts: &Facts<'_>, process: usize) -> bool {
    facts.runs_of(facts.name(process)).next() != Some(process)
}

/// Returns whether a call has found no handler in spite of `keep_trying`.
fn has_kept_trying(call: &Call) -> bool {
    call.step.keep_trying
        && call.replies.iter().any(|it| matches!(it, Reply::Error { kind, .. } if kind == "NoHandler"))
}
