//! Crashes that are aimed at disk operations. Most storage bugs need a crash within a few microseconds, which a random time misses.

use crate::thread::Turn;

/// Moment at which a crash can be aimed.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Point {
    /// Before a flush completes.
    Flush,
    /// After a name was created, renamed or removed.
    Name,
    /// After a write or a truncation.
    Write,
}

/// A crash that waits for its moment.
#[derive(Clone, Copy)]
pub(crate) struct Crash {
    pub(crate) point: Point,
    /// Number of such moments that pass first.
    pub(crate) skipped: u64,
    /// Whether the host loses power. Otherwise its program is killed.
    pub(crate) loses_power: bool,
}

impl Crash {
    pub(crate) fn describe(&self) -> String {
        let effect = if self.loses_power { "loses power" } else { "is killed" };
        let number = self.skipped + 1;
        match self.point {
            Point::Flush => format!("{effect} during flush {number}"),
            Point::Name => format!("{effect} after directory change {number}"),
            Point::Write => format!("{effect} after write or truncation {number}"),
        }
    }
}

impl Turn {
    /// Crashes the current host if a fault is aimed at this moment, and then does not return.
    pub(crate) fn pass(&mut self, point: Point) {
        let host = self.host();
        let mut due = None;
        for (id, crash) in &mut self.hosts[host.0].crashes {
            if crash.point == point {
                match crash.skipped.checked_sub(1) {
                    Some(skipped) => crash.skipped = skipped,
                    None => due = Some((*id, crash.loses_power)),
                }
            }
        }
        let Some((id, loses_power)) = due else { return };
        self.hosts[host.0].crashes.remove(&id);
        if loses_power {
            self.say(host, "-- power off");
            self.power_off(host);
        } else {
            self.say(host, "-- killed");
            self.end_process(host);
        }
        self.wait_for_ever();
    }
}
