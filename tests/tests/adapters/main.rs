//! The adapters on the sockets of this machine: members, messages, servers, and a toy machine.
//!
//! No test depends on the speed of the machine: every wait is for something that must happen, and ends after the
//! timeout.

#![forbid(unsafe_code)]

#[path = "../../support/adapter.rs"]
mod adapter;
#[path = "../../support/adapters.rs"]
mod adapters;
#[cfg(unix)]
mod bindings;
mod conformance;
#[cfg(unix)]
mod cooperation;
mod ipv6;
mod log;
#[cfg(unix)]
mod messages;
mod page;
#[path = "../../support/places.rs"]
mod places;
#[path = "../../support/runtime.rs"]
mod runtime;
mod server;
#[path = "../../support/timeout.rs"]
mod timeout;
#[cfg(unix)]
mod toys;
#[path = "../../support/world.rs"]
mod world;

fn main() {
    #[cfg(unix)]
    if bindings::run_if_child() {
        return;
    }
    log::record();
    let mut trials = conformance::trials();
    trials.extend(server::trials());
    #[cfg(unix)]
    trials.extend(messages::trials().into_iter().chain(toys::trials()).chain(bindings::trials()));
    #[cfg(unix)]
    trials.extend(cooperation::trials());
    tests::run(trials).exit();
}
