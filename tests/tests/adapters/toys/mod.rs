//! Conformance tests of the drivers, run with a toy machine on each adapter.

mod datagrams;
mod sockets;
mod streams;
#[path = "../../../../adapter-std/tests/common/toy.rs"]
#[allow(unreachable_pub, reason = "the same toy as in the tests of one adapter")]
mod toy;
mod world;

use libtest_mimic::Trial;

use self::world::Behaviour;
use crate::adapter::Adapter;
use crate::{ipv6, page};

/// Lists of behaviours, and whether they need IPv6.
const LISTS: [(&[(&str, Behaviour)], bool); 4] =
    [(datagrams::ALL, false), (datagrams::OF_IPV6, true), (streams::ALL, false), (sockets::ALL, false)];

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for on in Adapter::ALL {
        for (list, needs_ipv6) in LISTS {
            for &(name, behaviour) in list {
                let title = format!("toys::{}::{name}", on.as_str());
                trials.push(ipv6::trial(title, needs_ipv6, move || behaviour(on)));
            }
        }
    }
    trials.push(page::trial("toys", page::table(&trials)));
    trials
}
