//! Clusters in which some members lose packets, and healthy ones under faults that only resemble loss.
//!
//! Every lossy member must be named, its report must clear after the repair, and no other member may ever be named. Faults
//! affect whole hosts, which in some runs have several members.

use std::fmt::Write as _;

use crate::play::scenario::{Scenario, Time, nodes};
use crate::{NodeId, Rng, Seed};

/// Child of a run's seed that decides its scenario.
const CHILD: u64 = 45;
/// Child that decides how many members share a host.
const HOSTS_CHILD: u64 = 46;
/// Maximum number of hosts that have several members.
const SHARED_HOSTS_MAX: u32 = 12;
/// Time for which a node remembers a lost ping, with a margin for slower probes.
const WINDOW: &str = "150 s";
/// Time within which a report clears while the network keeps losing packets. A report ends at a much lower share than it
/// starts, which chance losses can reach in one window.
const TWO_WINDOWS: &str = "300 s";

/// The members that share an IP address.
type Host = Vec<NodeId>;

/// Returns the scenario of this seed. Every third one has lossy members, and one in seven has hosts with several members.
#[must_use]
pub fn draw(seed: u64) -> Scenario {
    Scenario::parse(&format!("lossy-{seed}"), &text(seed), None).expect("every command is valid")
}

/// Returns its text, as in the file of a scenario.
#[must_use]
pub fn text(seed: u64) -> String {
    let rng = &mut Rng::new(Seed::from(seed).child(CHILD));
    let size = match rng.below(1_000) {
        0..750 => 3..=8,
        750..970 => 9..=24,
        970..996 => 25..=64,
        _ => 65..=256,
    };
    let (count, per_host) = layout(seed, u32::try_from(rng.number(size)).unwrap_or(3));
    let members: Vec<_> = (0..count).map(NodeId).collect();
    let mut hosts: Vec<Host> = members.chunks(per_host).map(<[_]>::to_vec).collect();
    rng.shuffle(&mut hosts);
    let sharing = if per_host > 1 { format!(", per_host {per_host}") } else { String::new() };
    let has_lossy_members = seed.is_multiple_of(3);

    // Long round trips exceed the timeout of a ping, and some exceed the probe interval, too.
    let shortest =
        if rng.chance(0.2) { rng.number(50..=if has_lossy_members { 150 } else { 600 }) } else { 0 };
    let latency = format!("{} to {}", Time(shortest), Time(shortest + rng.number(1..=20 + shortest / 2)));
    let usual_loss = [0.0, 0.0, 0.3, 1.0][rng.index(4)];
    let usual = format!("{latency} loss {usual_loss} %");
    // With identities, a ping to a member that has restarted can be lost for lack of a certificate.
    let identities = if count <= 24 && rng.chance(0.15) { ", identities" } else { "" };
    // A key adds challenges. Most runs have none, because it doubles their time.
    let seal = if !identities.is_empty() || rng.chance(0.2) { " sealed aes" } else { "" };
    let mut text = format!(
        "# Seed {seed}: {count} nodes that report their packet loss.\n\n\
         cluster {count}{seal} with seed {seed}, watches, loss_reports, links {usual}{identities}{sharing}\n\
         expect meeting\nrun {}\n",
        Time(rng.number(0..=150_000))
    );
    if has_lossy_members {
        let clearing = if usual_loss >= 1.0 { TWO_WINDOWS } else { WINDOW };
        text += &lossy_hosts(rng, &hosts, &latency, &usual, clearing);
    } else {
        let mut broken = Vec::new();
        for _ in 0..rng.number(1..=3) {
            rng.shuffle(&mut hosts);
            text += &other_fault(rng, &hosts, &latency, &usual, &mut broken);
        }
        let except = if broken.is_empty() { String::new() } else { format!(" but {}", nodes(&broken)) };
        let _ = writeln!(text, "expect no lossy members{except}");
    }
    text
}

/// Returns the number of members, and how many share a host. The last host may have fewer.
fn layout(seed: u64, hosts: u32) -> (u32, usize) {
    // Planted bugs and known issues name none of these seeds. A third of them have lossy members.
    if seed % 21 < 18 {
        return (hosts, 1);
    }
    let rng = &mut Rng::new(Seed::from(seed).child(HOSTS_CHILD));
    let per_host: u8 = if rng.chance(0.7) { 2 } else { 3 };
    let missing = if rng.chance(0.3) { per_host - 1 } else { 0 };
    (hosts.min(SHARED_HOSTS_MAX) * u32::from(per_host) - u32::from(missing), per_host.into())
}

fn members_of(hosts: &[Host]) -> String {
    nodes(&hosts.concat()).to_string()
}

/// Lets the first hosts lose packets until all know, and repairs them. Their reports must end within `clearing`.
fn lossy_hosts(rng: &mut Rng, hosts: &[Host], latency: &str, usual: &str, clearing: &str) -> String {
    // Half of the hosts are no longer an exception, but the network.
    let most = ((hosts.len() - 1) / 2).min(3 + hosts.len() / 8);
    let lossy = &hosts[..if rng.chance(0.5) { 1 } else { 1 + rng.index(most) }];
    let (mut text, mut repair) = (String::new(), String::new());
    for host in lossy {
        // Packets within a host do not cross its link.
        let others: Vec<_> = hosts.iter().filter(|other| *other != host).cloned().collect();
        let others = if host.len() == 1 { "everyone".into() } else { members_of(&others) };
        let host = nodes(host);
        let path =
            if rng.chance(0.5) { format!("{host} -> {others}") } else { format!("{others} -> {host}") };
        let _ = writeln!(text, "link {path} {latency} loss {} %", rng.number(30..=80));
        let _ = writeln!(repair, "link {path} {usual}");
    }
    for node in lossy.iter().flatten() {
        let _ = writeln!(text, "expect everyone believes {node} lossy within 10 min");
    }
    let lossy = members_of(lossy);
    let _ = write!(
        text,
        "run {}\n{repair}expect everyone believes {lossy} not lossy within {clearing}\n\
         expect no lossy members but {lossy}\n",
        Time(rng.number(0..=300_000))
    );
    text
}

/// Draws a fault that is no lasting loss of a member. The cluster is whole again afterwards. A member that may be named
/// nevertheless is added to `broken`.
fn other_fault(
    rng: &mut Rng,
    hosts: &[Host],
    latency: &str,
    usual: &str,
    broken: &mut Vec<NodeId>,
) -> String {
    let (some, rest) = hosts.split_at(1 + rng.index(hosts.len() / 2));
    let is_single = some.len() == 1;
    let (one, some, others) = (some[0][0], members_of(some), members_of(&rest[1..]));
    let (survivor, rest) = (rest[0][0], members_of(rest));
    let time = Time(rng.scaled(1_000..=180_000));
    let fault = match rng.below(10) {
        0 => format!("crash {some}\nrun {time}\nrestart {some} through {survivor}"),
        1 => format!("vanish {some}\nrun {time}\nrejoin {some}\nrestart {some} through {survivor}"),
        2 => {
            let every = Time(rng.number(500..=(120_000 / hosts.concat().len() as u64).max(500)));
            format!(
                "restart {some} through {survivor} every {every}\nrestart {rest} through {one} every {every}"
            )
        }
        3 => format!("pause {some}\nrun {time}\nresume {some}"),
        4 => format!("partition {some} | {rest}\nrun {time}\nreconnect"),
        // The survivor is in neither group, so indirect probes cross the partition.
        5 => format!("partition {some} | {others}\nrun 3 min\nreconnect"),
        6 => {
            // A single host that is cut off half of the time does lose half of its packets.
            broken.extend(hosts[0].iter().filter(|_| is_single));
            format!("flap {some} | {rest} every {} for 3 min", Time(rng.number(10_000..=30_000)))
        }
        7 => format!("only streams between {some} | {rest}\nrun 3 min\nrepair\nlinks {usual}"),
        8 => {
            let (loss, time) = (rng.number(20..=80), Time(rng.number(1_000..=15_000)));
            format!("links {latency} loss {loss} %\nrun {time}\nlinks {usual}\nrun {WINDOW}")
        }
        _ => lossy_link_between_zones(rng, hosts, latency, usual),
    };
    format!("{fault}\nrun {}\n", Time(rng.number(30_000..=90_000)))
}

fn lossy_link_between_zones(rng: &mut Rng, hosts: &[Host], latency: &str, usual: &str) -> String {
    let count = if hosts.len() >= 6 && rng.chance(0.5) { 3 } else { 2 };
    let zone = |zone| members_of(&hosts.iter().skip(zone).step_by(count).cloned().collect::<Vec<_>>());
    let zones = (0..count).map(zone).collect::<Vec<_>>().join(" | ");
    format!(
        "zones {zones}\nrun 30 s\nzones {zones} {latency} loss {} %\nrun 3 min\nzones {zones} {usual}\nrun {WINDOW}",
        rng.number(10..=60)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_is_a_scenario_and_each_fault_comes_up() {
        let texts: Vec<_> = (0..100).inspect(|&seed| drop(draw(seed))).map(text).collect();
        for fault in [
            "link everyone ->",
            "-> everyone",
            "crash",
            "vanish",
            "pause",
            "partition",
            "flap",
            "only",
            "zones",
            "per_host",
        ] {
            assert!(texts.iter().any(|text| text.contains(fault)), "{fault}");
        }
    }
}
