//! Conformance tests of the adapters: one list of behaviours, run with all nodes on each adapter and with a mixed
//! cluster, over UDP and TCP of both families and over Unix sockets with and without files.

mod behaviours;
mod quick_start;

use libtest_mimic::Trial;

use self::behaviours::{BEHAVIOURS, Behaviour, OF_IPV4, OF_IPV6};
use crate::places::Transport;
use crate::world::{Adapters, World};
use crate::{ipv6, log, page};

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for &transport in Transport::ALL {
        for adapters in Adapters::ALL {
            for &(name, behaviour) in BEHAVIOURS.iter().chain(only_over(transport)) {
                let title = format!("conformance::{}::{}::{name}", transport.as_str(), adapters.as_str());
                let needs_ipv6 = transport == Transport::Udp6;
                trials.push(ipv6::trial(title, needs_ipv6, move || {
                    behaviour(&World::new(transport, adapters));
                }));
            }
        }
    }
    // The page lists all transports, but only Linux has all of them.
    if cfg!(target_os = "linux") {
        trials.push(page::trial("conformance", page::table(&trials)));
        trials
            .push(tests::trial("builder::an_address_that_is_of_no_use_causes_a_warning", unusable_addresses));
    }
    trials.extend(quick_start::trials());
    trials
}

const fn only_over(transport: Transport) -> &'static [(&'static str, Behaviour)] {
    match transport {
        Transport::Udp => OF_IPV4,
        Transport::Udp6 => OF_IPV6,
        Transport::UnixPath | Transport::UnixAbstract => &[],
    }
}

fn unusable_addresses() {
    let id = format!("unusable-{}", std::process::id());
    let member = || adapter_std::member("addresses", "alice", adapter_std::Key::from_bytes([7; 32]));
    let start = |member: adapter_std::Builder| member.spawn().expect("it starts").0.shutdown();
    start(member().bind(format!("unix:@{id}")).join(format!("unix:@{id}")));
    start(member().bind(format!("unix:{}/{id}", std::env::temp_dir().display())));
    assert_eq!(log::lines_with("WARN", &id), 0);

    start(member().bind("127.0.0.1:0").advertise(format!("unix:@{id}")));
    assert_eq!(log::lines_with("ignored the address to advertise", &id), 1);
    start(member().bind(format!("unix:@{id}")).join(format!("{id}.invalid")));
    assert_eq!(log::lines_with("ignored the seed", &id), 1);
    start(member().bind(format!("unix:@{id}")).advertise(format!("unix:{id}")));
    assert_eq!(log::lines_with("use an absolute path", &id), 1);
}
