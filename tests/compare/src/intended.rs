//! The differences for the worse that are intended. Each is a line of docs/upgrading.md, and goes when its release does.

use crate::judge::Difference;
use crate::plan::{Lengths, To};
use crate::seen::Measure::{Error, Failed, Seconds};

pub fn is_intended(it: &Difference<'_>) -> bool {
    let app = &it.plan.app;
    let failed = it.of(&Failed("call"));
    // A queue in which healthy jobs fail with the earlier release, too.
    let is_overloaded = app.to == To::Any && failed.before() > 0.0;
    let has_long_jobs = matches!(app.lengths, Lengths::Exponential | Lengths::FewLong) || app.hung > 0.0;
    match (it.version, it.measure) {
        // A member whose peers have fallen silent no longer reports a success.
        ("0.6.0", Failed(what) | Seconds(what)) if what.ends_with("without peers") => true,
        // An overloaded queue refuses jobs in place of cutting them off. Long jobs then use their time, so fewer can finish.
        ("0.6.0", Error("call", kind)) => is_overloaded && kind == "Busy",
        ("0.6.0", Failed("call")) => {
            is_overloaded && has_long_jobs && it.rise() < it.before().min(0.1 * it.attempts())
        }
        // A burst keeps its order longer. Old calls are then answered or cut off, where new ones were answered at once.
        ("0.7.0", Error("call", kind)) => is_overloaded && kind == "TimedOut",
        ("0.7.0", Seconds("call")) => is_overloaded,
        _ => false,
    }
}
