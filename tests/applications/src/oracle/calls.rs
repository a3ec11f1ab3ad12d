//! The laws of calls and streamed responses.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::{INBOX, OVERHEAD, Sent};
use super::{Facts, Law, Subject, Verdict};
use crate::history::{Call, CallEnd, Handler, Inbox, Job, Reply, seconds};
use crate::plan::{CallOption, Serve, To, Way, is_many};

/// A call with the handlers that have started for it.
struct Calling<'a> {
    facts: &'a Facts<'a>,
    number: usize,
    call: &'a Call,
    handlers: Vec<&'a Handler>,
}

pub(super) fn judge(facts: &Facts<'_>, verdict: &mut Verdict) {
    let history = facts.history;
    for (number, call) in history.calls.iter().enumerate() {
        let handlers = history.handlers.iter().filter(|handler| handler.job == Job::Call(number)).collect();
        let calling = Calling { facts, number, call, handlers };
        calling.judge_starts(verdict);
        calling.judge_responses(verdict);
        if facts.is_calm_until(calling.deadline() + facts.settle) {
            calling.judge_progress(verdict);
            calling.judge_missing_handler(verdict);
            calling.judge_wait_for_restart(verdict);
            calling.judge_handlers(verdict);
            calling.judge_leaving_servers(verdict);
            calling.judge_pace(verdict);
        }
    }
    judge_share(facts, verdict);
}

/// Compares the time of one-way jobs at the only worker with the time for which calls wait for it.
fn judge_share(facts: &Facts<'_>, verdict: &mut Verdict) {
    let history = facts.history;
    let services: Vec<&Inbox> = history.inboxes.iter().filter(|inbox| inbox.service().is_some()).collect();
    let ([worker], true) = (services.as_slice(), facts.is_calm()) else { return };
    let step = serve(worker);
    let mut waits = Vec::new();
    for handler in &history.handlers {
        // Manual: "Calls to a named member or an owner queue at that member. So do calls with `run_to_end`."
        if let Job::Call(number) = handler.job
            && let call = &history.calls[number]
            && call.step.to.is_none()
            && !call.step.run_to_end
        {
            waits.push((number, call.began.max(worker.opened) + facts.settle..handler.began));
        }
    }
    let longest = waits.into_iter().max_by(|(_, a), (_, b)| (a.end - a.start).total_cmp(&(b.end - b.start)));
    let Some((number, wait)) = longest else { return };
    let jobs =
        history.handlers.iter().filter(|it| matches!(it.job, Job::Message(_)) && wait.contains(&it.began));
    let (count, each) = (jobs.count() as f64, seconds(step.work_ms + step.job_ms));
    let handlers = if step.handlers == 0 { 16.0 } else { f64::from(step.handlers) };
    if count > 0.0 {
        // Manual: "While both wait, calls get two thirds of a worker's time, and one-way jobs the rest."
        let (used, waited) = (count * each / handlers, wait.end - wait.start);
        verdict.demand(Law::Share, used <= 0.6 * waited + each, || {
            (
                Subject::Call(number),
                format!("jobs have taken {used:.3} s of the {waited:.3} s for which a call has waited"),
            )
        });
    }
}

fn serve(inbox: &Inbox) -> &Serve {
    inbox.service().expect("only a service runs handlers")
}

/// Safety, which holds under all faults.
impl Calling<'_> {
    fn judge_starts(&self, verdict: &mut Verdict) {
        let step = &self.call.step;
        let members: BTreeSet<&str> = self.handlers.iter().map(|handler| self.member_of(handler)).collect();
        let most = if is_many(step.to.as_ref()) { members.len() } else { 1 };
        // Manual: "the handler starts at most once, unless `idempotent`"
        if !step.is_idempotent() {
            let count = self.handlers.len();
            verdict.demand(Law::AtMostOnce, count <= most, || {
                self.violation(&format!("has started {count} handlers"))
            });
        }
        for reply in &self.call.replies {
            let Reply::Error { from, may_have_run: false, text, .. } = reply else { continue };
            let has_run = match from {
                Some(member) if step.ask_many && is_many(step.to.as_ref()) => {
                    members.contains(member.as_str())
                }
                _ => !members.is_empty(),
            };
            verdict.demand(Law::NotRun, !has_run, || {
                self.violation(&format!("has run at {members:?}, and failed: {text}"))
            });
        }
        for handler in &self.handlers {
            let (inboxes, own) = (&self.facts.history.inboxes, &self.facts.history.inboxes[handler.inbox]);
            // Manual: "until you serve the topic again, or abort the task"
            let is_replaced = inboxes[handler.inbox + 1..].iter().any(|later| {
                later.process == own.process && later.service().is_some() && later.opened < self.call.began
            });
            if matches!(serve(own).way, None | Some(Way::Stream)) {
                verdict
                    .demand(Law::Replaced, !is_replaced, || self.violation("has started a replaced handler"));
            }
        }
    }

    fn judge_responses(&self, verdict: &mut Verdict) {
        let mut parts: BTreeMap<&str, u32> = BTreeMap::new();
        let mut open = BTreeSet::new();
        for reply in &self.call.replies {
            let is_right = match reply {
                Reply::Response { from, call, part } => {
                    let next = parts.entry(from).or_default();
                    *next += 1;
                    if part.is_some() {
                        open.insert(from.as_str());
                    }
                    *call == self.number && part.unwrap_or(0) + 1 == *next && self.has_finished_at(from)
                }
                Reply::End { from } => {
                    open.remove(from.as_str());
                    let count = parts.get(from.as_str()).copied().unwrap_or(0);
                    let mut handlers = self.handlers.iter().filter(|handler| self.member_of(handler) == from);
                    handlers.any(|handler| serve(&self.facts.history.inboxes[handler.inbox]).parts == count)
                }
                Reply::Error { from: Some(from), .. } => {
                    open.remove(from.as_str());
                    true
                }
                // Manual: "At the timeout, `Done` lists the members that have not finished."
                Reply::Error { from: None, .. } | Reply::Done { unanswered: 1.. } => {
                    open.clear();
                    true
                }
                Reply::Done { unanswered: 0 } => true,
            };
            verdict.demand(Law::Response, is_right, || self.violation(&format!("has got {reply:?}")));
        }
        if matches!(self.call.end, Some((_, CallEnd::Returned))) {
            let has_end = open.is_empty() && !self.call.replies.is_empty();
            verdict
                .demand(Law::Response, has_end, || self.violation("has ended without its end or an error"));
        }
    }

    fn member_of(&self, handler: &Handler) -> &str {
        self.facts.name(self.facts.history.inboxes[handler.inbox].process)
    }

    fn has_finished_at(&self, member: &str) -> bool {
        self.handlers.iter().any(|handler| handler.finished.is_some() && self.member_of(handler) == member)
    }

    fn violation(&self, what: &str) -> (Subject, String) {
        let (caller, began) = (self.facts.describe(self.call.process), self.call.began);
        (Subject::Call(self.number), format!("call {} of {caller} at {began:.3} s {what}", self.number))
    }
}

/// Progress, which holds without faults.
impl Calling<'_> {
    fn deadline(&self) -> f64 {
        self.call.began + seconds(self.call.step.timeout())
    }

    /// Returns whether all its requests are sent, however early the caller stops waiting.
    fn outlives_cancellation(&self) -> bool {
        // Manual: "A cancelled call to many members still sends its remaining requests"
        self.call.step.run_to_end && is_many(self.call.step.to.as_ref())
    }

    /// Returns the time from which the caller knows a service.
    fn known(&self, inbox: &Inbox) -> f64 {
        (inbox.opened + self.facts.settle).max(self.facts.since(inbox.process))
    }

    fn closed(&self, inbox: &Inbox) -> f64 {
        inbox.closed.unwrap_or(f64::INFINITY).min(self.facts.ending(inbox.process))
    }

    /// Returns the services of the topic that the destination allows.
    fn services(&self) -> Vec<&Inbox> {
        let is_allowed = |inbox: &&Inbox| match &self.call.step.to {
            Some(To::Named(name)) => self.facts.name(inbox.process) == name,
            Some(To::Nearest | To::NearestFew(_)) => inbox.process != self.call.process,
            _ => true,
        };
        let inboxes =
            self.facts.history.inboxes.iter().filter(|inbox| inbox.options().covers(&self.call.step.topic));
        inboxes.filter(|inbox| inbox.service().is_some()).filter(is_allowed).collect()
    }

    /// Returns more than the seconds that all work beside this call takes until `end`, or `None` if it may exceed a limit.
    fn time_needed(&self, end: f64) -> Option<f64> {
        let (facts, history) = (self.facts, self.facts.history);
        let services: Vec<&Serve> = history.inboxes.iter().filter_map(Inbox::service).collect();
        let work = services.iter().map(|serve| seconds(serve.work_ms + serve.job_ms)).fold(0.0, f64::max);
        let response =
            services.iter().map(|it| f64::from(it.bytes) * f64::from(it.parts.max(1))).fold(0.0, f64::max);
        // The request of a call that has not succeeded may be on its way, or run, long after the call.
        let is_beside = |call: &&Call| {
            let is_over = call.has_succeeded() && !is_many(call.step.to.as_ref());
            call.began <= end && (!is_over || call.end.is_some_and(|(at, _)| at > self.call.began))
        };
        // Manual: "lets handlers run until the timeout if the call is cancelled"
        let stalls = |call: &Call| call.step.run_to_end && !std::ptr::eq(call, self.call);
        if services.iter().any(|serve| serve.streams()) && history.calls.iter().filter(is_beside).any(stalls)
        {
            return None;
        }
        let requests = history.calls.iter().filter(is_beside).map(|call| call.step.bytes);
        let messages =
            history.messages.iter().filter(|message| message.began <= end).map(|message| message.bytes);
        let writes = history.writes.iter().map(|write| f64::from(write.bytes)).sum::<f64>();
        let sizes: Vec<f64> = requests.chain(messages).map(|bytes| f64::from(bytes) + OVERHEAD).collect();
        let (count, bytes) = (sizes.len().max(1), sizes.iter().sum::<f64>() + writes);

        // Manual: "Requests beyond them are rejected with `Busy`."
        let overflows = |serve: &&Serve| {
            let max_bytes = if serve.inbox.max_bytes == 0 { INBOX } else { f64::from(serve.inbox.max_bytes) };
            bytes > max_bytes || (1..count).contains(&(serve.inbox.max_messages as usize))
        };
        // Manual: "4 MiB per member, 64 MiB in total"
        let is_alone = count == 1 && writes == 0.0;
        if !facts.fits_all_queues(bytes)
            || !is_alone && (bytes > facts.queue_limit() || services.iter().any(overflows))
        {
            return None;
        }
        let count = count as f64;
        Some(
            facts.settle
                + count * (work + 2.0 * facts.round_trip)
                + facts.transfer_time(bytes + count * response),
        )
    }

    /// Demands the right error even under overload, when no response is promised.
    fn judge_missing_handler(&self, verdict: &mut Verdict) {
        let (facts, call) = (self.facts, self.call);
        let Some((end, CallEnd::Returned)) = call.end else { return };
        let services = self.services();
        let lasts = |inbox: &&Inbox| self.known(inbox) <= call.began && self.closed(inbox) > end;
        // Manual: "`NoHandler` | no member served the topic in time"
        if is_many(call.step.to.as_ref())
            || services.is_empty()
            || !services.iter().all(lasts)
            || !facts.is_in_cluster(call.process, call.began)
            || facts.ending(call.process) <= end
        {
            return;
        }
        let error = self.no_handler_error();
        verdict.demand(Law::Served, error.is_none(), || self.violation(&format!("has got {error:?}")));
    }

    /// Demands that a call which begins between a server's leave and its restart does not give up before its timeout.
    fn judge_wait_for_restart(&self, verdict: &mut Verdict) {
        let (facts, call) = (self.facts, self.call);
        let Some((end, CallEnd::Returned)) = call.end else { return };
        // Manual: "Unless you set `wait_for_handler`, a call waits for its whole timeout while any member is leaving or has left
        // in the last 30 s"
        let has_default_wait =
            !call.step.keep_trying && !matches!(call.step.option, Some(CallOption::WaitForHandler(_)));
        if !has_default_wait || is_many(call.step.to.as_ref()) || facts.ending(call.process) <= end {
            return;
        }
        let is_awaited = |inbox: &&Inbox| {
            let Some(leave) = facts.leave_of(inbox.process) else { return false };
            let was_known = self.known(inbox).max(facts.since(call.process)) <= leave.began;
            // Manual: "calls that start after the rejoin wait only 1 s for `serve`"
            let mut later_runs = facts.runs_of(facts.name(inbox.process)).filter(|&run| run > inbox.process);
            let has_restarted = later_runs.any(|run| facts.process(run).started <= call.began);
            let is_recent = (leave.began..leave.began + 30.0 - facts.settle).contains(&call.began);
            was_known && inbox.closed.is_none() && is_recent && !has_restarted
        };
        if self.services().iter().any(is_awaited) {
            let has_given_up = self.no_handler_error().is_some() && end + 0.001 < self.deadline();
            verdict.demand(Law::Awaited, !has_given_up, || {
                self.violation(&format!("has failed with `NoHandler` at {end:.3} s, before its timeout"))
            });
        }
    }

    fn no_handler_error(&self) -> Option<&Reply> {
        self.call.replies.iter().find(|it| matches!(it, Reply::Error { kind, .. } if kind == "NoHandler"))
    }

    /// Demands that a handler finishes if it is due within the time of its member's leave.
    fn judge_leaving_servers(&self, verdict: &mut Verdict) {
        let (facts, call) = (self.facts, self.call);
        for handler in &self.handlers {
            let inbox = &facts.history.inboxes[handler.inbox];
            let Some(leave) = facts.leave_of(inbox.process) else { continue };
            let due = handler.began + seconds(serve(inbox).work_ms);
            // Manual: "Its future is dropped when the caller no longer waits."
            let is_awaited = call.step.drop_ms == 0
                && due + facts.settle < self.deadline()
                && facts.stays(call.process)
                && (call.step.ask_many || !is_many(call.step.to.as_ref()));
            // Manual: "Running handlers get up to 8 s to finish"
            let is_running = handler.began < leave.began && leave.began < due;
            let has_time = due + 0.001 < leave.began + leave.timeout;
            if is_awaited && is_running && has_time && inbox.closed.is_none() {
                verdict.demand(Law::Drained, handler.finished.is_some(), || {
                    self.violation(&format!(
                        "has lost its handler at the leave of {}",
                        self.member_of(handler)
                    ))
                });
            }
        }
    }

    fn judge_progress(&self, verdict: &mut Verdict) {
        match self.call.end {
            Some((end, CallEnd::Returned)) => self.judge_response(end, verdict),
            Some((_, CallEnd::Dropped)) => {}
            None => return,
        }
        if self.outlives_cancellation()
            && let Some(servers) = self.servers_until(self.deadline())
        {
            let has_run =
                |member: &str| self.handlers.iter().any(|handler| self.member_of(handler) == member);
            verdict.demand(Law::RunsToEnd, self.has_reached(&servers, has_run), || {
                self.violation(&format!("has started only {} handlers", self.handlers.len()))
            });
        }
    }

    fn judge_response(&self, end: f64, verdict: &mut Verdict) {
        let call = self.call;
        let Some(servers) = self.servers_until(end) else { return };
        let is_answered_by = |member: &str| {
            call.replies.iter().any(|reply| {
                matches!(reply, Reply::End { from } | Reply::Response { from, part: None, .. } if from == member)
            })
        };
        let has_succeeded = match call.step.ask_many && is_many(call.step.to.as_ref()) {
            true => self.has_reached(&servers, is_answered_by),
            false => call.has_succeeded(),
        };
        verdict.demand(Law::Answered, has_succeeded, || {
            let errors: Vec<_> =
                call.replies.iter().filter(|it| !matches!(it, Reply::Response { .. })).collect();
            self.violation(&format!("has ended at {end:.3} s with {errors:?}"))
        });
    }

    /// Returns whether a call to many has reached all servers that it knew, or as many as it has asked for.
    fn has_reached(&self, servers: &[&Inbox], is_reached: impl Fn(&str) -> bool) -> bool {
        let name = |inbox: &&Inbox| self.facts.name(inbox.process);
        let known: BTreeSet<&str> =
            servers.iter().filter(|it| self.known(it) <= self.call.began).map(name).collect();
        let Some(To::NearestFew(count)) = self.call.step.to else { return known.into_iter().all(is_reached) };
        // Manual: "`Dest::Nearest(3)` for the nearest servers"
        let reached: BTreeSet<&str> = servers.iter().map(name).filter(|member| is_reached(member)).collect();
        reached.len() >= known.len().min(count as usize)
    }

    /// Returns the services that last beyond `end`, if the call has to succeed by then.
    fn servers_until(&self, end: f64) -> Option<Vec<&Inbox>> {
        let (facts, call, step) = (self.facts, self.call, &self.call.step);
        // Manual: "After this step, messages, broadcasts and writes fail with `Leaving`, and new calls may get no response."
        if facts.ending(call.process) <= end {
            return None;
        }
        let services = self.services();
        // Manual: "the handler returned an error or panicked"
        // Manual: "the handler streams its response; use `ask_many`"
        let fails =
            |inbox: &&Inbox| serve(inbox).failure.is_some() || serve(inbox).streams() && !step.ask_many;
        if !facts.is_in_cluster(call.process, call.began) || services.iter().any(fails) {
            return None;
        }
        // Manual: "Give calls a timeout of at least four times your longest job"
        let needed = self
            .time_needed(end)
            .filter(|needed| call.began + 4.0 * needed - 3.0 * facts.settle < self.deadline())?;
        let is_gone = |inbox: &&Inbox| {
            let gone = inbox.closed.or(facts.process(inbox.process).ended).unwrap_or(f64::INFINITY);
            // Only a watch detects a crash at once, and it may not be open yet.
            gone + if facts.process(inbox.process).has_crashed { 30.0 } else { facts.settle } < call.began
        };
        let (lasting, ending): (Vec<&Inbox>, Vec<&Inbox>) = services
            .iter()
            .filter(|inbox| !is_gone(inbox))
            .partition(|inbox| self.closed(inbox) > end + needed);

        let is_patient = step.keep_trying
            && !matches!(step.option, Some(CallOption::MaxCrashes | CallOption::WaitForHandler(_)));
        let must_succeed = if is_patient && matches!(step.to, None | Some(To::Owner | To::Named(_))) {
            // Manual: "An idempotent call is not retried after `Refused`, after a partial response, or at a named member that was
            // declared dead."
            // Manual: "So the call fails with `Lost` once three processes have died with its request"
            let is_named_gone = matches!(&step.to, Some(To::Named(name)) if !call.members.contains(name)
                || facts.runs_of(name).any(|run| facts.process(run).has_crashed || (call.began - 30.0..=end).contains(&facts.ending(run)) && facts.process(run).ended.is_none_or(|at| at + facts.settle > call.began)));
            let crashes = facts.history.processes.iter().filter(|process| process.has_crashed).count();
            !is_named_gone
                && crashes < 3
                && !ending.iter().any(|inbox| serve(inbox).streams())
                && lasting.iter().any(|inbox| {
                    self.known(inbox).max(call.began) + 4.0 * needed + 10.0 * crashes as f64
                        <= self.deadline()
                        && self.closed(inbox) > self.deadline()
                })
        } else {
            // Manual: "Running handlers get up to 8 s to finish"
            // Manual: "the member has restarted, was declared dead, or could not be reached for 3 s after the request was sent"
            ending.is_empty() && lasting.iter().any(|inbox| self.known(inbox) <= call.began)
        };
        must_succeed.then_some(lasting)
    }

    /// Judges whether the handlers of a call without a waiting caller run on or stop.
    fn judge_handlers(&self, verdict: &mut Verdict) {
        let (facts, call) = (self.facts, self.call);
        let caller = facts.process(call.process);
        // Manual: "If the cancellation is lost with a connection, the handler runs until it returns or its deadline passes."
        if caller.has_crashed {
            return;
        }
        for handler in &self.handlers {
            let inbox = &facts.history.inboxes[handler.inbox];
            let due = handler.began + seconds(serve(inbox).work_ms);
            // Manual: "lets handlers run until the timeout if the call is cancelled"
            // Manual: "it returns the first result of a handler, and the other handlers continue."
            let is_detached = is_many(call.step.to.as_ref())
                && !call.step.ask_many
                && matches!(call.end, Some((_, CallEnd::Returned)));
            if (call.step.run_to_end || is_detached)
                && due + facts.settle < self.deadline()
                // The end of `main` drops a handler that is due in the same millisecond.
                && due + 0.001 < facts.ending(inbox.process)
            {
                let what = format!("has lost its handler at {}", self.member_of(handler));
                verdict.demand(Law::RunsToEnd, handler.finished.is_some(), || self.violation(&what));
            }
            // Manual: "Its future is dropped when the caller no longer waits."
            if let Some((dropped, CallEnd::Dropped)) = call.end
                && !call.step.run_to_end
                && matches!(serve(inbox).way, None | Some(Way::Run | Way::Stream))
                && due > handler.began.max(dropped + self.time_to_cancel()) + 0.1 + 10.0 * facts.round_trip
            {
                let what = format!("was dropped at {dropped:.3} s, and its handler has run until {due:.3} s");
                verdict.demand(Law::Cancelled, handler.finished.is_none(), || self.violation(&what));
            }
        }
    }

    /// Returns more than the time for which a cancellation waits behind other bytes of its caller.
    fn time_to_cancel(&self) -> f64 {
        let backlogs = self.facts.backlogs(self.call.process, |_| true);
        self.facts.transfer_time(backlogs[&Sent::Request(self.number)])
    }

    /// Compares the last of many equal calls in a row with the second one, if nothing else happens.
    fn judge_pace(&self, verdict: &mut Verdict) {
        let (history, call) = (self.facts.history, self.call);
        let is_last = call.step.count >= 4 && call.position + 1 == call.step.count && !call.step.at_once;
        let is_alone = history.calls.len() == call.step.count as usize
            && history.messages.is_empty()
            && history.writes.is_empty()
            && history.inboxes.len() == 1;
        if !is_last || !is_alone || !history.calls.iter().all(Call::has_succeeded) {
            return;
        }
        let time = |call: &Call| call.end.map_or(0.0, |(at, _)| at - call.began);
        let (second, last) = (time(&history.calls[1]), time(call));
        verdict.demand(Law::Steady, last <= 1.5 * second + 0.1 + 4.0 * self.facts.round_trip, || {
            self.violation(&format!("has taken {last:.3} s, and the second one {second:.3} s"))
        });
    }
}
