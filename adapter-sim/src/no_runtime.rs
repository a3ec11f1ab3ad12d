//! Replaces `runtime` in a build without tokio's runtime.

use std::sync::Arc;

use sim::Seed;
use swim_core::Instant;

use crate::host::Host;

/// Cannot be created.
pub(crate) enum Runtime {}

impl Runtime {
    pub(crate) fn new(_now: Instant, _seed: Seed, _host: &Arc<Host>) -> Self {
        panic!(
            "a cluster with tokio needs the feature `tokio` of adapter-sim, and these lines in `.cargo/config.toml`:\n\n\
             [build]\nrustflags = [\"--cfg\", \"tokio_unstable\"]\n\n\
             The variable RUSTFLAGS, if it is set, replaces them, and needs the same flag."
        );
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        match *self {}
    }

    pub(crate) fn is_woken(&self) -> bool {
        match *self {}
    }

    pub(crate) fn run(&mut self, _now: Instant) {
        match *self {}
    }

    pub(crate) fn check_timers(&mut self, _now: Instant, _is_any_ready: impl FnOnce() -> bool) {
        match *self {}
    }

    pub(crate) fn is_check_due(&self, _now: Instant) -> bool {
        match *self {}
    }

    pub(crate) fn poll<T>(&mut self, _now: Instant, _poll: impl FnOnce() -> T) -> T {
        match *self {}
    }
}
