//! Trials that need IPv6.

use libtest_mimic::Trial;

/// A trial that is reported as ignored on a machine without IPv6.
pub(crate) fn trial(title: String, needs_ipv6: bool, body: impl FnOnce() + Send + 'static) -> Trial {
    tests::trial(title, move || {
        if needs_ipv6 {
            tests::require::ipv6();
        }
        body();
    })
}
