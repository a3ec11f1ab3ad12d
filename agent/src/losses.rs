//! Counts events that this process loses, wherever that happens, for the log and the metrics.
//!
//! Counting neither blocks nor locks, so it is safe in a queue that the log passes through.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use smol::Timer;

use crate::text::count;

/// Interval of warnings, so that a flood of losses is not a flood of lines.
const INTERVAL: Duration = Duration::from_secs(1);

/// Place at which events are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// Between the sender and this node.
    Delivery,
    /// In a queue between two parts of the program.
    Internal,
    Handler,
    Client,
    Output,
}

static COUNTS: [AtomicU64; Loss::ALL.len()] = [const { AtomicU64::new(0) }; Loss::ALL.len()];

impl Loss {
    pub(crate) const ALL: [Self; 5] =
        [Self::Delivery, Self::Internal, Self::Handler, Self::Client, Self::Output];

    pub(crate) fn add(self, events: u64) {
        COUNTS[self as usize].fetch_add(events, Ordering::Relaxed);
    }

    pub(crate) fn total(self) -> u64 {
        COUNTS[self as usize].load(Ordering::Relaxed)
    }

    /// Label in the metrics.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Delivery => "delivery",
            Self::Internal => "internal",
            Self::Handler => "handler",
            Self::Client => "client",
            Self::Output => "output",
        }
    }

    const fn describe(self) -> &'static str {
        match self {
            Self::Delivery => "other members sent them, but this node did not receive them in time",
            Self::Internal => "they arrived faster than this node processed them",
            Self::Handler => "the queue of the handlers is full; check what the running handler waits for",
            Self::Client => "an RPC client reads too slowly",
            Self::Output => "the reader of the standard output is too slow",
        }
    }
}

/// Warns of new losses until the process ends.
pub(crate) async fn warn_of_losses() {
    let mut reported = [0; Loss::ALL.len()];
    loop {
        Timer::after(INTERVAL).await;
        for (loss, reported) in Loss::ALL.into_iter().zip(&mut reported) {
            let total = loss.total();
            let lost = usize::try_from(total - std::mem::replace(reported, total)).unwrap_or(usize::MAX);
            if lost > 0 {
                // The standard error output may be the pipe that is full.
                smol::unblock(move || tracing::warn!("lost {}: {}", count(lost, "event"), loss.describe()))
                    .await;
            }
        }
    }
}
