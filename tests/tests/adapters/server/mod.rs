//! Conformance tests of the datagram servers: one list of behaviours, run on each adapter and with clients of another
//! one, over UDP of both families and over Unix sockets with and without files.

mod handlers;
mod lifecycle;
#[cfg(target_os = "linux")]
mod unix;
mod world;

use libtest_mimic::Trial;

use self::world::{Adapters, World};
use crate::places::Transport;
use crate::{ipv6, page};

type Behaviour = fn(&World);

/// Behaviours in which Wine differs from Windows: a port stays in use for a moment after its socket is closed, and a
/// client is not notified that nothing listens at a port.
const NOT_IN_WINE: [&str; 3] = [
    "a_client_keeps_working_after_its_server_restarts",
    "an_address_in_use_is_an_error_and_free_again_after_the_shutdown",
    "a_client_learns_that_its_server_has_ended",
];

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for &transport in Transport::ALL {
        // The clients of these tests let the system choose their address. For Unix sockets, only Linux does that.
        if transport == Transport::UnixPath && cfg!(not(target_os = "linux")) {
            continue;
        }
        for adapters in Adapters::all() {
            for (name, behaviour) in behaviours_over(transport) {
                let title = format!("server::{}::{}::{name}", transport.as_str(), adapters.as_str());
                let needs_ipv6 = transport == Transport::Udp6;
                trials.push(ipv6::trial(title, needs_ipv6, move || {
                    behaviour(&World::new(transport, adapters));
                }));
            }
        }
    }
    // The page lists all transports, but only Linux has all of them.
    if cfg!(target_os = "linux") {
        trials.push(page::trial("server", page::table(&trials)));
    }
    trials
}

fn behaviours_over(transport: Transport) -> Vec<(&'static str, Behaviour)> {
    let of_all = [handlers::BEHAVIOURS, lifecycle::BEHAVIOURS].concat();
    let of_unix = match transport {
        #[cfg(target_os = "linux")]
        Transport::UnixAbstract => unix::BEHAVIOURS.to_vec(),
        #[cfg(target_os = "linux")]
        Transport::UnixPath => [unix::BEHAVIOURS, unix::OF_FILES].concat(),
        _ => Vec::new(),
    };
    let mut behaviours = [of_all, of_unix].concat();
    behaviours.retain(|(name, _)| cfg!(unix) || !NOT_IN_WINE.contains(name));
    behaviours
}
