//! Scenarios with faults of all kinds, after which the cluster must recover.
//!
//! A seed draws the size, the network, the settings and the keys, and a subset of all faults. An error when sending is not
//! drawn, because a machine cannot tell it from loss. Full disks and missing descriptors are tested with the agent and the
//! adapters.

use std::fmt::Write as _;
use std::ops::RangeInclusive;

use crate::play::scenario::{FaultDraws, Scenario, Time, draw_bound, draw_insider, draw_setting, nodes};
use crate::world::SWITCHES;
use crate::world::population::Addresses;
use crate::{NodeId, Rng, Seed};

/// Children of a run's seed: its scenario, and its switches, so a build with switches draws the same faults.
const CHILD: u64 = 16;
const SWITCHES_CHILD: u64 = 23;
/// The same for middleboxes and the tolerated pause.
const DETECTION_CHILD: u64 = 40;
/// The same for reports of packet loss.
const LOSS_CHILD: u64 = 44;
/// The same for the uptime of the first processes.
const UPTIME_CHILD: u64 = 47;
/// The same for `tombstone`, for the introduction of a key, and for jobs.
const TOMBSTONE_CHILD: u64 = 60;
const FIRST_KEY_CHILD: u64 = 61;
const JOBS_CHILD: u64 = 62;
/// The valid range of `tombstone`, in seconds, below and above its default. Only runs without long partitions get the lower
/// one: members that have forgotten each other need an operator.
const SHORT_TOMBSTONE: RangeInclusive<u64> = 1..=86_400;
const LONG_TOMBSTONE: RangeInclusive<u64> = 86_400..=30 * 86_400;
/// Share of the plain clusters that get their first key.
const WITH_FIRST_KEY: f64 = 0.2;
/// Share of the other runs with jobs, whose names are used once, and the maximum number of these.
const WITH_JOBS: f64 = 0.08;
const JOBS_MAX: u64 = 40;
/// Share of the runs whose first processes are old.
const WITH_UPTIME: f64 = 0.3;
/// Their uptime. The low 32 bits of an epoch wrap every 49.7 days.
const UPTIME_DAYS: RangeInclusive<u64> = 7..=400;
/// Duration of the faults, in milliseconds.
const CHAOS_MS: RangeInclusive<u64> = 10_000..=90_000;
/// Longer duration in a share of the runs, which is larger for small clusters, because their runs are cheap.
const LONG_CHAOS_MS: RangeInclusive<u64> = 120_000..=1_800_000;
const SMALL: u32 = 8;
const LONG_IF_SMALL: f64 = 0.125;
const LONG: f64 = 0.03;
/// Clusters of this size exchange hundreds of thousands of updates in a second of faults, so theirs are short.
const HUGE: u32 = 500;
const HUGE_CHAOS_MS: u64 = 15_000;
/// Factor of all latencies in some clusters, which are then up to 1.1 s.
const FAR: u64 = 5;
/// Maximum loss of datagrams until all nodes have met, in percent.
const BOOT_LOSS_MAX: u64 = 30;
/// Share of the runs of any class with an attacker that has the key, and no other fault. Some laws apply only then.
const INSIDERS: f64 = 0.1;
/// Minimum size of clusters with zones. In smaller ones, zones have too few members for their rules to apply.
const ZONED_MIN: u32 = 24;
/// Share of the runs in which nodes watch for exits. The others stand for event loops that do not ask for it.
pub(crate) const WATCHED: f64 = 0.7;
/// Share of these that have firewalls that forget, and proxies. They idle for minutes, so they are small.
const MIDDLEBOXES: f64 = 0.25;
const MIDDLEBOXES_NODES_MAX: u32 = 16;
/// Share of the runs with a tolerated pause.
const WITH_PAUSE: f64 = 0.3;
/// Share of runs with any switches, and share of the switches that are on in such a run.
const SWITCHED: f64 = 0.75;
const SWITCHES_ON: f64 = 0.25;
/// Switches that lose a request or its response.
pub(crate) const LOSING: [&str; 2] = ["HasNoRoomToSend", "ChallengesAgain"];

/// Size of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// 2 to 8 nodes.
    S,
    /// 9 to 64 nodes.
    M,
    /// 65 to 256 nodes.
    L,
    /// 500 nodes.
    Xl,
    /// 7 nodes, and an attacker with the key, without other faults.
    Insider,
}

impl Class {
    fn draw(rng: &mut Rng) -> Self {
        match rng.below(100) {
            0..60 => Self::S,
            60..90 => Self::M,
            90..99 => Self::L,
            _ => Self::Xl,
        }
    }

    pub(crate) fn nodes(self) -> RangeInclusive<u64> {
        match self {
            Self::S => 2..=8,
            Self::M => 9..=64,
            Self::L => 65..=256,
            Self::Xl => 500..=500,
            Self::Insider => 7..=7,
        }
    }
}

/// Returns the scenario of this seed. By default, the class is drawn, too.
#[must_use]
pub fn draw(seed: u64, class: Option<Class>) -> Scenario {
    Scenario::parse(&format!("seed-{seed}"), &text(seed, class), None).expect("every command is valid")
}

/// Returns its text, as in the file of a scenario.
#[must_use]
pub fn text(seed: u64, class: Option<Class>) -> String {
    let rng = &mut Rng::new(Seed::from(seed).child(CHILD));
    let drawn = Class::draw(rng);
    let nodes = u32::try_from(rng.number(class.unwrap_or(drawn).nodes())).unwrap_or(2);
    let mut switch_rng = Rng::new(Seed::from(seed).child(SWITCHES_CHILD));
    let share = if switch_rng.chance(SWITCHED) { SWITCHES_ON } else { 0.0 };
    let mut switches: Vec<_> = SWITCHES.iter().copied().filter(|_| switch_rng.chance(share)).collect();
    if class == Some(Class::Insider) || rng.chance(INSIDERS) {
        // A lost response could confirm a false suspicion of an attacker with the key.
        assert!(SWITCHES.is_empty() || LOSING.iter().all(|name| SWITCHES.contains(name)), "each is a switch");
        switches.retain(|name| !LOSING.contains(name));
        return insider(seed, nodes, rng, &switches);
    }
    chaos(seed, nodes, rng, &switches)
}

/// Draws the setting `uptime` for some seeds. A restart then raises an epoch by weeks or months.
pub(crate) fn draw_uptime(seed: u64) -> Option<String> {
    let mut rng = Rng::new(Seed::from(seed).child(UPTIME_CHILD));
    rng.chance(WITH_UPTIME).then(|| format!("uptime {} days", rng.number(UPTIME_DAYS)))
}

fn chaos(seed: u64, count: u32, rng: &mut Rng, switches: &[&str]) -> String {
    let suites = rng.chance(0.5).then(|| draw_suites(rng));
    let forgets_soon = rng.chance(0.05);
    let is_far = !forgets_soon && rng.chance(0.05);
    let loss = match rng.below(10) {
        0..3 => 0,
        _ if forgets_soon => rng.number(1..=5),
        3 => rng.number(1..=60),
        _ => rng.number(1..=30),
    };
    let shortest = rng.number(0..=20);
    let longest = shortest + if rng.chance(0.3) { rng.number(1..=200) } else { rng.number(1..=20) };
    let latency = [shortest, longest].map(|ms| Time(if is_far { ms * FAR } else { ms }));
    let links = |loss: u64| format!("links {} to {} loss {loss} %", latency[0], latency[1]);

    let mut settings = vec![format!("seed {seed}"), links(loss.min(BOOT_LOSS_MAX))];
    settings.extend(draw_tombstone(seed, forgets_soon));
    let first_key = &mut Rng::new(Seed::from(seed).child(FIRST_KEY_CHILD));
    let gets_key = suites.is_none() && first_key.chance(WITH_FIRST_KEY);
    if gets_key {
        settings.push("key_mode send-plain".into());
    }
    if rng.chance(0.3) {
        settings.push("max_events 16".into());
    }
    // Never the first node, through which all others join.
    let latecomers = if rng.chance(0.3) { rng.number(0..=u64::from(count - 1) / 2) } else { 0 };
    let latecomers = u32::try_from(latecomers).unwrap_or(0);
    if latecomers > 0 {
        settings.push(format!("latecomers {latecomers}"));
    }
    if count >= ZONED_MIN && rng.chance(0.25) {
        settings.push(format!("zones {}", [2, 3, 9][rng.index(3)]));
    }
    let has_watches = rng.chance(WATCHED);
    settings.extend(has_watches.then(|| "watches".into()));
    if has_watches && Rng::new(Seed::from(seed).child(LOSS_CHILD)).chance(0.5) {
        settings.push("loss_reports".into());
    }
    settings.extend(draw_uptime(seed));
    settings.extend(draw_addresses(rng));
    let tweaks = if rng.chance(0.3) { rng.index(3) + 1 } else { 0 };
    let tweaks = (0..tweaks).map(|_| draw_setting(rng, count)).collect::<Vec<_>>();
    // With long latencies, a stream must not time out before a response can arrive.
    settings.extend(tweaks.into_iter().filter(|setting| !(is_far && setting.starts_with("stream_timeout"))));
    let preset = match rng.chance(0.2) {
        _ if is_far => "wan",
        true => "local",
        false => "lan",
    };

    let detection = &mut Rng::new(Seed::from(seed).child(DETECTION_CHILD));
    let interval_ms = if is_far { 5_000 } else { 1_000 };
    let has_middleboxes = detection.chance(MIDDLEBOXES) && has_watches && count <= MIDDLEBOXES_NODES_MAX;
    if detection.chance(WITH_PAUSE) {
        settings
            .push(format!("tolerated_pause {}", Time(detection.number(3 * interval_ms..=10 * interval_ms))));
    }
    let mut proxied = Vec::new();
    if has_middleboxes && detection.chance(0.5) {
        settings.push(format!("idle_timeout {}", Time(interval_ms * detection.number(60..=400))));
    } else if has_middleboxes {
        proxied.extend((0..count).map(NodeId).filter(|_| detection.chance(0.3)));
    }
    if !proxied.is_empty() {
        let names: Vec<_> = proxied.iter().map(NodeId::to_string).collect();
        settings.push(format!("proxied {}", names.join(" ")));
    }

    // At the recovery, two nodes or more meet first, while the others are down or behind a partition.
    let mut all: Vec<_> = (0..count).map(NodeId).collect();
    rng.shuffle(&mut all);
    let rest = all.split_off(usize::try_from(rng.number(2..=u64::from(count))).unwrap_or(2));
    let beside: Vec<_> = rest.into_iter().filter(|_| !forgets_soon && rng.chance(0.3)).collect();
    let (mut core, together) = (all, if rng.chance(0.02) { 600 } else { 30 });
    core.sort_unstable();

    let first_suites = if gets_key { Some(draw_suites(first_key)) } else { suites };
    let mut text = cluster(seed, count, preset, first_suites, &settings);
    if rng.chance(0.2) {
        text += "foreigners 2\n";
    }
    text += "expect meeting\n";
    if loss > BOOT_LOSS_MAX {
        text += &format!("{}\n", links(loss));
    }
    text += &turn_on(switches);
    let chaos_ms = draw_chaos_ms(rng, count);
    let mut draws = FaultDraws::new(rng, count, latecomers);
    (draws.core, draws.suites, draws.forgets_soon) = (core.clone(), suites, forgets_soon);
    (draws.has_middleboxes, draws.proxied, draws.gets_key) = (has_middleboxes, proxied, gets_key);
    let jobs = &mut Rng::new(Seed::from(seed).child(JOBS_CHILD));
    if gets_key {
        introduce_key(&mut draws, first_key, chaos_ms);
    } else if jobs.chance(WITH_JOBS) {
        let count = jobs.number(1..=JOBS_MAX);
        draws.add_line(0, format!("jobs {count} every {}", Time(jobs.scaled(1..=chaos_ms / count))));
    }
    text += &draws.draw(chaos_ms);
    let _ = write!(text, "expect recovery of {}", nodes(&core));
    if !beside.is_empty() {
        let _ = write!(text, " beside {}", nodes(&beside));
    }
    text + &format!(" for {together} s\nexpect shutdown\n")
}

fn draw_tombstone(seed: u64, forgets_soon: bool) -> Option<String> {
    let mut rng = Rng::new(Seed::from(seed).child(TOMBSTONE_CHILD));
    let seconds = match forgets_soon {
        true if rng.chance(0.3) => 20,
        true => rng.scaled(SHORT_TOMBSTONE),
        false if rng.chance(0.1) => rng.scaled(LONG_TOMBSTONE),
        false => return None,
    };
    Some(format!("tombstone {seconds} s"))
}

/// Takes one node after the other from `send-plain` to `accept-plain`, and then to `strict`. Most runs stop midway, so that
/// the cluster has to recover with two modes.
fn introduce_key(draws: &mut FaultDraws<'_>, rng: &mut Rng, chaos_ms: u64) {
    let mut order: Vec<_> = (0..draws.nodes).map(NodeId).collect();
    rng.shuffle(&mut order);
    let all =
        ["accept-plain", "strict"].into_iter().flat_map(|mode| order.iter().map(move |node| (node, mode)));
    let steps = rng.number(1..=2 * u64::from(draws.nodes));
    for (step, (node, mode)) in (0..steps).zip(all) {
        draws.add_line(chaos_ms * step / steps, format!("keys {node} {mode}"));
    }
}

/// An attacker with the key, and honest members, some of which get new addresses.
fn insider(seed: u64, count: u32, rng: &mut Rng, switches: &[&str]) -> String {
    let (shortest, longest) = (rng.number(0..=5), rng.number(5..=20));
    let mut settings = vec![format!("seed {seed}"), format!("links {shortest} ms to {longest} ms")];
    settings.extend(rng.chance(WATCHED).then(|| "watches".into()));
    settings.extend(draw_uptime(seed));
    settings.extend(draw_addresses(rng));
    let tweaks = if rng.chance(0.3) { rng.index(3) + 1 } else { 0 };
    settings.extend(
        (0..tweaks).map(|_| if rng.chance(0.5) { draw_setting(rng, count) } else { draw_bound(rng, count) }),
    );
    let (preset, suites) = (if rng.chance(0.5) { "local" } else { "lan" }, draw_suites(rng));
    let mut text =
        cluster(seed, count, preset, Some(suites), &settings) + "expect meeting\n" + &turn_on(switches);
    let (every, time) = (Time(rng.number(5..=200)), rng.number(1_000..=30_000));
    let _ = writeln!(text, "at 0 s attack {} every {every} for {}", draw_insider(rng, |_| true), Time(time));
    let moves = if rng.chance(0.3) { rng.number(1..=3) } else { 0 };
    for turn in 1..=moves {
        let node = NodeId(u32::try_from(rng.number(1..=u64::from(count) - 1)).unwrap_or(1));
        let to = ["", " beside", " reusing"][rng.index(3)];
        let _ = writeln!(text, "at {} readdress {node}{to}", Time(time * turn / 4));
    }
    text + &format!("run {}\nexpect recovery\nexpect shutdown\n", Time(time - time * moves / 4))
}

fn cluster(seed: u64, count: u32, preset: &str, suites: Option<[&str; 2]>, settings: &[String]) -> String {
    let sealed = suites.map_or_else(String::new, |[suite, _]| format!(" sealed {suite}"));
    let settings = settings.join(", ");
    format!("# seed {seed}: {count} nodes\n\ncluster {count} {preset}{sealed} with {settings}\n")
}

fn turn_on(switches: &[&str]) -> String {
    if switches.is_empty() { String::new() } else { format!("switches {}\n", switches.join(" ")) }
}

/// Draws the suites of the two keys that take turns.
fn draw_suites(rng: &mut Rng) -> [&'static str; 2] {
    [["hmac", "chacha"], ["chacha", "aes"], ["aes", "hmac"]][rng.index(3)]
}

fn draw_addresses(rng: &mut Rng) -> Vec<String> {
    let addresses = match rng.below(100) {
        0..40 => Addresses::V4,
        40..50 => Addresses::V6,
        50..60 => Addresses::Unix,
        _ => Addresses::Mixed,
    };
    let mut settings = Vec::new();
    if addresses != Addresses::V4 {
        settings.push(format!("addresses {}", addresses.name()));
    }
    if rng.chance(0.2) {
        settings.push(format!("name_bytes {}", rng.number(8..=255)));
    }
    settings
}

fn draw_chaos_ms(rng: &mut Rng, nodes: u32) -> u64 {
    let long = if nodes <= SMALL { LONG_IF_SMALL } else { LONG };
    let chaos_ms = rng.number(CHAOS_MS);
    match nodes {
        HUGE.. => chaos_ms.min(HUGE_CHAOS_MS),
        _ if rng.chance(long) => rng.scaled(LONG_CHAOS_MS),
        _ => chaos_ms,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::play::scenario::drawn_faults;

    #[test]
    fn every_seed_is_a_scenario() {
        for seed in 0..depth::pick([20, 1_000]) {
            assert_eq!(draw(seed, None).seed(), Some(seed));
            let _scenario = draw(seed, Some(Class::Insider));
        }
    }

    #[depth::large_test]
    fn a_class_is_a_range_of_sizes_and_most_clusters_are_small() {
        let sizes = |class| (0..200).map(move |seed| draw(seed, class).nodes());
        assert!(sizes(Some(Class::Xl)).all(|nodes| nodes >= 500));
        assert!((90..=150).contains(&sizes(None).filter(|&nodes| nodes <= 10).count()));
    }

    #[test]
    fn seeds_draw_every_fault() {
        let text: String = (0..400).map(|seed| text(seed, Some(Class::S))).collect();
        let drawn: BTreeSet<_> = text
            .lines()
            .filter_map(|line| {
                let mut words = line.split(' ');
                let verb = words.next()?;
                if verb == "at" { words.nth(2) } else { Some(verb) }
            })
            .collect();
        let missing: Vec<_> = drawn_faults().filter(|name| !drawn.contains(name)).collect();
        assert_eq!(missing, Vec::<&str>::new());
    }
}
