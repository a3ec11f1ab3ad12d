//! The differences for the worse that are intended. Each is a line of docs/upgrading.md, and goes when its release does.

use crate::judge::Difference;
use crate::plan::{Fault, FaultKind, Lengths, To};
use crate::seen::Measure::{Error, Failed, Seconds};

pub fn is_intended(it: &Difference<'_>) -> bool {
    let app = &it.plan.app;
    let failed = it.of(&Failed("call"));
    let [lost, busy, no_handler, timed_out] =
        ["Lost", "Busy", "NoHandler", "TimedOut"].map(|kind| Error("call", kind.into()));
    // A queue in which healthy jobs fail with the earlier release, too.
    let is_overloaded = app.to == To::Any && failed.before() > 0.0;
    let has_long_jobs = matches!(app.lengths, Lengths::Exponential | Lengths::FewLong) || app.hung > 0.0;
    let is_on_trial = app.to == To::Any && app.refused > 0.0 && app.reports > 0;
    let finishes_more = is_overloaded && failed.rise() < 0.0;
    // A wrong verdict idles a worker for a quarter of a timeout. A queue that is overloaded anyway cannot make up for that.
    let share = if failed.before() > 0.05 * failed.attempts() { 0.1 } else { 0.05 };
    let cost_of_trials = share * failed.attempts();
    // A worker on trial idles until two calls for each worker have arrived. A nearly full queue keeps that backlog.
    let keeps_backlog = app.to == To::Any && app.refused > 0.0 && app.load >= 0.85;
    let backlog = 2 * (app.members - app.callers);
    let ends_caller = |fault: &&Fault| {
        matches!(fault.kind, FaultKind::Deployment | FaultKind::Kill)
            && fault.members.iter().any(|&member| member < app.callers)
    };
    let ends_of_callers = it.plan.faults.iter().filter(ends_caller).count();
    let lost_with_callers = (backlog * ends_of_callers) as f64;
    let loses_backlog = keeps_backlog && it.rise() <= lost_with_callers;
    let has_outage = it.plan.faults.iter().any(|fault| fault.kind == FaultKind::Outage);
    let waits_for_owners = app.to == To::Owner && app.keeps_trying && has_outage;
    let outlasting = if is_overloaded { -it.of(&no_handler).rise() } else { 0.0 };
    // All slots share those jobs, and the queue has lost no more time than the faults took.
    let delay_by_outlasting = || {
        let slots = (app.members - app.callers) * app.slots;
        let downtime: f64 = it.plan.faults.iter().map(|fault| fault.time.end - fault.time.start).sum();
        (outlasting * app.job / slots as f64).min(downtime)
    };
    let workers_times_faults = || ((app.members - app.callers) * it.plan.faults.len()) as f64;
    match (it.version, it.measure) {
        // Calls that timed out at the first owner after an outage are now answered, so their wait counts in the median.
        ("0.6.0" | "0.7.0", Seconds("call")) if waits_for_owners && failed.rise() < 0.0 => true,
        // A member whose peers have fallen silent no longer reports a success.
        ("0.6.0", Failed(what) | Seconds(what)) if what.ends_with("without peers") => true,
        // A worker that has just refused several requests in a row gets few calls, and the others may have long jobs.
        ("0.6.0", Failed("call") | Error("call", _) | Seconds("call"))
            if is_on_trial && failed.rise() < cost_of_trials =>
        {
            true
        }
        // That backlog takes the time of two jobs, and ends with its caller.
        ("0.6.0", Seconds("call")) if keeps_backlog && it.rise() <= 2.0 * app.job => true,
        ("0.6.0", Error("call", kind)) if kind == "Lost" && loses_backlog => true,
        ("0.6.0", Failed("call")) if loses_backlog && it.of(&lost).rise() > 0.0 => true,
        // An overloaded queue refuses jobs in place of cutting them off. Long jobs then use their time, so fewer can finish.
        ("0.6.0", Error("call", kind)) if kind == "Busy" => is_overloaded,
        ("0.6.0", Failed("call")) => {
            let most =
                if app.load > 1.0 { 0.25 * it.attempts() } else { it.before().min(0.25 * it.attempts()) };
            is_overloaded && has_long_jobs && it.rise() < most
        }
        // Waiting calls outlast an outage that ended them with `NoHandler`. They then run out of time, end with their caller, or
        // lengthen the queue. This does not excuse more failures in all.
        ("0.6.0", Error("call", kind)) if kind == "TimedOut" && it.rise() <= outlasting => finishes_more,
        ("0.6.0", Error("call", kind))
            if kind == "Lost" && ends_of_callers > 0 && it.rise() <= outlasting =>
        {
            true
        }
        ("0.6.0", Seconds("call")) if it.rise() <= delay_by_outlasting() => true,
        // Jobs that were cut off, or failed at a broken worker, now wait and run. A leave waits for them.
        ("0.6.0", Seconds("call" | "leave")) => finishes_more,
        ("0.6.0", Error("call", _)) => finishes_more && app.has_broken_worker,
        // A fault can take their responses; a job that was cut off had none. All flushes that are open at the verdict report
        // that, or else the next one: fewer than two for each worker, on average.
        ("0.6.0", Failed("flush")) => {
            let cuts_off_fewer = is_overloaded && it.of(&timed_out).rise() < 0.0;
            (finishes_more || cuts_off_fewer) && it.rise() <= 2.0 * workers_times_faults()
        }
        ("0.6.0", Failed("leave")) => finishes_more && it.rise() <= workers_times_faults(),
        // A call that has ended early with `Lost` now keeps trying, possibly until its timeout.
        ("0.7.0", Error("call", _) | Seconds("call")) if app.keeps_trying && it.of(&lost).rise() < 0.0 => {
            true
        }
        // A caller that is cut off keeps its queue, so those calls say that they have not run, where they were `Lost`.
        ("0.7.0", Error("call", kind))
            if ["Busy", "NoHandler", "Unreachable"].contains(&&**kind)
                && it.rise() <= -it.of(&lost).rise() =>
        {
            true
        }
        // A burst keeps its order longer. Old calls are then answered or cut off, where they expired with `Busy`.
        ("0.7.0", Error("call", _)) => {
            is_overloaded && it.rise() <= -it.of(&busy).rise() + 0.01 * it.attempts()
        }
        ("0.7.0", Seconds("call")) => is_overloaded,
        _ => false,
    }
}
