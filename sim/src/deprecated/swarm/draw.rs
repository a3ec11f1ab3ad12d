//! Draws the plan of a seed. Programs have written down seeds, so the order of all draws is frozen. The search of today is
//! [`draw`](crate::swarm::draw).

use super::strikes::{self, Strikes};
use super::{Addresses, Fault, Plan, Preset, Strike, Tweak};
use crate::search::swarm::Class;
use crate::world::SWITCHES;
use crate::{Rng, Seed};

/// Children of a run's seed: its plan, its switches, its names and addresses, and its latecomers.
const CHILD: u64 = 16;
const SWITCHES_CHILD: u64 = 23;
const ADDRESSES: u64 = 25;
const LATECOMERS: u64 = 26;

const DAY_S: u64 = 24 * 3_600;
const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

impl Plan {
    /// Returns the plan of this seed. By default, the class is drawn, too.
    #[must_use]
    pub fn draw(seed: u64, class: Option<Class>) -> Self {
        let rng = &mut Rng::new(Seed::from(seed).child(CHILD));
        let drawn = match rng.below(100) {
            0..60 => Class::S,
            60..90 => Class::M,
            90..99 => Class::L,
            _ => Class::Xl,
        };
        let nodes = u32::try_from(rng.number(class.unwrap_or(drawn).nodes())).unwrap_or(2);
        let is_insider = class == Some(Class::Insider) || rng.chance(0.02);
        let mut plan = if is_insider { insider(seed, nodes, rng) } else { chaos(seed, nodes, rng) };

        let rng = &mut Rng::new(Seed::from(seed).child(SWITCHES_CHILD));
        let share = if rng.chance(0.75) { 0.25 } else { 0.0 };
        plan.switches = SWITCHES.iter().filter(|_| rng.chance(share)).map(|&name| name.into()).collect();
        if is_insider {
            // A lost response could confirm a false suspicion of an attacker with the key.
            plan.switches.retain(|name| !crate::search::swarm::LOSING.contains(&name.as_str()));
        }

        let rng = &mut Rng::new(Seed::from(seed).child(ADDRESSES));
        plan.addresses = match rng.below(100) {
            0..60 => Addresses::V4,
            60..70 => Addresses::V6,
            70..80 => Addresses::Unix,
            _ => Addresses::Mixed,
        };
        if rng.chance(0.2) {
            plan.name_bytes = u8::try_from(rng.number(8..=255)).unwrap_or(u8::MAX);
        }
        if rng.chance(0.05) && plan.tombstone_s == DAY_S {
            plan.preset = Preset::Wan;
            plan.latency_ms = plan.latency_ms.map(|ms| ms * 5);
            // With long latencies, a stream must not time out before a response can arrive.
            plan.tweaks.retain(|tweak| !matches!(tweak, Tweak::StreamTimeout(_)));
        }
        plan
    }
}

/// Draws faults of all kinds.
fn chaos(seed: u64, nodes: u32, rng: &mut Rng) -> Plan {
    let sealed = rng.chance(0.5);
    let forgets_soon = rng.chance(0.05);
    let kinds = strikes::draw_kinds(rng, forgets_soon);
    let loss_max = match forgets_soon {
        true => 5,
        false if rng.chance(0.1) => 60,
        false => 30,
    };
    let loss = if rng.chance(0.3) { 0 } else { rng.number(1..=loss_max) };
    let mut chaos_ms = rng.number(10_000..=90_000);
    if nodes >= 500 {
        chaos_ms = chaos_ms.min(15_000);
    } else if rng.chance(if nodes <= 8 { 0.125 } else { 0.03 }) {
        chaos_ms = rng.scaled(120_000..=1_800_000);
    }
    let mut core: Vec<_> = (0..nodes).collect();
    rng.shuffle(&mut core);
    let rest = core.split_off(usize::try_from(rng.number(2..=u64::from(nodes))).unwrap_or(2));

    // Never the first node, through which all others join.
    let mut late_rng = Rng::new(Seed::from(seed).child(LATECOMERS));
    let share = if late_rng.chance(0.3) { 0.4 } else { 0.0 };
    let latecomers: Vec<_> = (1..nodes).filter(|_| late_rng.chance(share)).collect();
    Plan {
        seed,
        nodes,
        foreigners: if rng.chance(0.2) { 2 } else { 0 },
        sealed,
        preset: if rng.chance(0.2) { Preset::Local } else { Preset::Lan },
        addresses: Addresses::default(),
        name_bytes: 0,
        max_events: if rng.chance(0.3) { 16 } else { 4_096 },
        tombstone_s: if forgets_soon { 20 } else { DAY_S },
        loss: u32::try_from(loss).unwrap_or(0),
        latency_ms: {
            let shortest = rng.number(0..=20);
            [shortest, shortest + if rng.chance(0.3) { rng.number(1..=200) } else { rng.number(1..=20) }]
        },
        chaos_ms,
        core,
        cut_off: rest.into_iter().filter(|_| !forgets_soon && rng.chance(0.3)).collect(),
        core_s: if rng.chance(0.02) { 600 } else { 30 },
        tweaks: tweaks(rng, |rng| tweak(rng, nodes)),
        switches: Vec::new(),
        strikes: Strikes::new(rng, nodes, &latecomers, sealed).draw(&kinds, chaos_ms),
        latecomers,
    }
}

/// Draws an attacker with the key, without any other fault.
fn insider(seed: u64, nodes: u32, rng: &mut Rng) -> Plan {
    let by = strikes::insider(rng, |_| true);
    let every_ms = rng.number(5..=200);
    let for_ms = rng.number(1_000..=30_000);
    Plan {
        seed,
        nodes,
        foreigners: 0,
        sealed: true,
        preset: if rng.chance(0.5) { Preset::Local } else { Preset::Lan },
        addresses: Addresses::default(),
        name_bytes: 0,
        max_events: 4_096,
        tombstone_s: DAY_S,
        loss: 0,
        latency_ms: [rng.number(0..=5), rng.number(5..=20)],
        chaos_ms: for_ms,
        latecomers: Vec::new(),
        core: (0..nodes).collect(),
        cut_off: Vec::new(),
        core_s: 0,
        tweaks: tweaks(rng, |rng| if rng.chance(0.5) { tweak(rng, nodes) } else { low_limit(rng, nodes) }),
        switches: Vec::new(),
        strikes: vec![Strike { at_ms: 0, fault: Fault::Attack { by, every_ms, for_ms } }],
    }
}

fn tweaks(rng: &mut Rng, draw: impl Fn(&mut Rng) -> Tweak) -> Vec<Tweak> {
    let count = if rng.chance(0.3) { rng.index(3) + 1 } else { 0 };
    (0..count).map(|_| draw(rng)).collect()
}

/// Draws a setting that violates no law by itself.
pub(super) fn tweak(rng: &mut Rng, nodes: u32) -> Tweak {
    let mut small = |least: u64, most: u64| u8::try_from(rng.number(least..=most)).unwrap_or(u8::MAX);
    match small(0, 13) {
        0 => Tweak::IndirectProbes(small(0, 8)),
        1 => Tweak::SuspicionMultiplier(small(1, 100)),
        2 => Tweak::SuspicionMaxMultiplier(small(1, 100)),
        3 => Tweak::HealthMax(small(0, 32)),
        4 => Tweak::GossipInterval(rng.scaled(10..=1_000)),
        5 => Tweak::GossipFanout(small(1, 16)),
        6 => Tweak::RetransmitMultiplier(small(1, 8)),
        7 => Tweak::GossipToDead(rng.scaled(0..=HOUR_MS)),
        8 => Tweak::DatagramLimit([1_024, 1_400, 9_000, 65_507][rng.index(4)]),
        9 => Tweak::HealInterval(rng.scaled(200..=HOUR_MS)),
        10 => Tweak::StreamTimeout(rng.scaled(1_000..=10 * MINUTE_MS)),
        11 => Tweak::StreamsPerSource(small(1, 64)),
        12 => Tweak::NewcomersPerMinute(nodes + u32::from(small(0, 8))),
        _ => Tweak::MaxEvents(u32::from(small(16, 64))),
    }
}

/// Draws a limit that an attacker soon reaches.
fn low_limit(rng: &mut Rng, nodes: u32) -> Tweak {
    let few = nodes + u32::try_from(rng.below(8)).unwrap_or(0);
    match rng.below(5) {
        0 => Tweak::MaxMembers(few),
        1 => Tweak::NewcomersPerMinute(few),
        2 => Tweak::StreamsPerSource(1),
        3 => Tweak::MaxEvents(16),
        _ => Tweak::DatagramLimit(1_024),
    }
}

/// Draws a setting at one end of its range, for a single node.
pub(super) fn extreme(rng: &mut Rng) -> Tweak {
    let end = usize::from(!rng.chance(0.5));
    match rng.below(18) {
        0 => Tweak::IndirectProbes([0, 8][end]),
        1 => Tweak::SuspicionMultiplier([1, 100][end]),
        2 => Tweak::SuspicionMaxMultiplier([1, 100][end]),
        3 => Tweak::HealthMax([0, 32][end]),
        4 => Tweak::GossipInterval([1, MINUTE_MS][end]),
        5 => Tweak::GossipFanout([1, 16][end]),
        6 => Tweak::RetransmitMultiplier([1, 16][end]),
        7 => Tweak::GossipToDead([0, HOUR_MS][end]),
        8 => Tweak::DatagramLimit([1_024, 65_507][end]),
        9 => Tweak::HealInterval([10, HOUR_MS][end]),
        10 => Tweak::StreamTimeout([10, 10 * MINUTE_MS][end]),
        11 => Tweak::StreamsPerSource([1, 64][end]),
        12 => Tweak::NewcomersPerMinute([1, 1 << 20][end]),
        13 => Tweak::MaxEvents([16, 1 << 20][end]),
        14 => Tweak::ProbeTimeout([1, 999][end]),
        // A node that forgets dead members, or has no room for them, violates a law by itself.
        15 => Tweak::Tombstone(30 * 24 * HOUR_MS),
        16 => Tweak::LeaveTimeout([10, MINUTE_MS][end]),
        _ => Tweak::MaxMembers(1 << 20),
    }
}
