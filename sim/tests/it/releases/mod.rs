//! Files and functions of earlier releases do what they did. The script `record` has recorded what each release draws from
//! its first seeds, and what the faults do.

#![allow(deprecated, reason = "released programs use them")]

mod observe;
mod observe_messages;
mod observe_scenario;

use std::collections::BTreeMap;
use std::io::Read as _;

use flate2::read::GzDecoder;
use sim::scenario::Scenario;
use sim::swarm::{self, Class, Fault, Plan, Strike};
use sim::{Replay, messages, thieves};

const V0_1: &[u8] = include_bytes!("81cf4bb.txt.gz");
const V0_2: &[u8] = include_bytes!("4af54013.txt.gz");
const V0_3: &[u8] = include_bytes!("e95c3cb8.txt.gz");
const V0_4: &[u8] = include_bytes!("9a035194.txt.gz");
const V0_5: &[u8] = include_bytes!("56150805.txt.gz");

/// A file that a release has written, and the observation of its run, which is empty if it was not run.
struct Entry {
    name: String,
    file: String,
    observation: String,
}

impl Entry {
    fn seed(&self) -> u64 {
        self.name.parse().expect("a seed")
    }

    fn plan(&self) -> Plan {
        Replay::parse(&self.file).unwrap_or_else(|error| panic!("{error}\n{}", self.file)).plan
    }

    fn messages(&self) -> messages::Plan {
        assert!(messages::Replay::recognise(&self.file), "{}", self.file);
        messages::Replay::parse(&self.file).unwrap_or_else(|error| panic!("{error}\n{}", self.file)).messages
    }
}

/// Returns the entries of this kind, of which there is at least one.
fn entries(record: &[u8], kind: &str) -> Vec<Entry> {
    let mut text = String::from("\n");
    GzDecoder::new(record).read_to_string(&mut text).expect("a record");
    let mut entries = Vec::new();
    for entry in text.split("\n=== ").filter_map(|entry| entry.strip_prefix(kind)?.strip_prefix(' ')) {
        let (name, rest) = entry.split_once('\n').expect("a heading");
        let (file, observation) = rest.split_once("\n---\n").expect("a file");
        entries.push(Entry { name: name.into(), file: file.into(), observation: observation.into() });
    }
    assert!(!entries.is_empty(), "no entry is of the kind {kind}");
    entries
}

/// Returns the changes in an observation, with their times.
fn changes(observation: &str) -> impl Iterator<Item = (u64, &str)> {
    observation.lines().filter_map(|line| {
        let (time, change) = line.split_once(' ')?;
        Some((time.parse().ok()?, change))
    })
}

/// Runs the entries that the release has run, and compares the observations. Times may differ by `tolerance_ms`.
fn compare(entries: &[Entry], tolerance_ms: u64, run: impl Fn(&Entry) -> (String, Option<String>)) {
    let mut totals: BTreeMap<String, [u64; 2]> = BTreeMap::new();
    let mut differences = Vec::new();
    for entry in entries.iter().filter(|entry| !entry.observation.trim().is_empty()) {
        let (observation, violation) = run(entry);
        differences.extend(violation.map(|violation| format!("seed {}: {violation}", entry.name)));
        let both = [entry.observation.as_str(), observation.as_str()];
        let uncertain =
            both.into_iter().flat_map(changes).filter(|(_, it)| it.starts_with(observe::UNCERTAIN));
        let end = uncertain.map(|(time, _)| time).min().unwrap_or(u64::MAX);
        let [then, now] = both.map(|text| changes(text).filter(|(time, _)| *time < end).collect::<Vec<_>>());
        let differs = |place: &usize| match (then.get(*place), now.get(*place)) {
            (Some(then), Some(now)) => then.1 != now.1 || then.0.abs_diff(now.0) > tolerance_ms,
            _ => true,
        };
        if let Some(place) = (0..then.len().max(now.len())).find(differs) {
            differences.push(format!(
                "seed {}: was {:?}, is {:?}",
                entry.name,
                then.get(place),
                now.get(place)
            ));
        }
        for (side, text) in both.into_iter().enumerate() {
            for (name, total) in text.lines().filter_map(|line| line.strip_prefix("total ")?.split_once(' '))
            {
                totals.entry(name.into()).or_default()[side] += total.parse::<u64>().expect("a number");
            }
        }
    }
    assert!(!totals.is_empty(), "nothing was run");
    println!("totals, then and now: {totals:?}");
    for (name, [then, now]) in totals {
        // Whether a single run shows a symptom is chance, but not how many of them do.
        if then.abs_diff(now) > 3 + then / 8 {
            differences.push(format!("{name}: were {then}, are {now}"));
        }
    }
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
}

fn run_plan(entry: &Entry) -> (String, Option<String>) {
    observe::plan(&entry.plan())
}

#[depth::large_test]
fn four_hundred_replay_files_of_0_3_0_keep_their_faults() {
    let entries = entries(V0_3, "small");
    assert_eq!(entries.len(), 400);
    compare(&entries, 0, run_plan);
}

#[depth::large_test]
fn replay_files_of_earlier_releases_keep_their_faults() {
    // A file names a preset, and the `datagram_limit` of the presets is lower now.
    let with_lower_limit = |observation: &str| observation.replace("] [1400, ", "] [1232, ");
    for record in [V0_1, V0_2] {
        let mut entries = entries(record, "small");
        for entry in &mut entries {
            entry.observation = with_lower_limit(&entry.observation);
        }
        compare(&entries, 0, |entry| {
            let (observation, violation) = run_plan(entry);
            (with_lower_limit(&observation), violation)
        });
    }
}

#[depth::large_test]
fn replay_files_with_an_insider_keep_their_attacker() {
    compare(&entries(V0_3, "insider"), 0, run_plan);
}

#[depth::large_test]
fn replay_files_of_members_that_exchange_messages_keep_their_steps() {
    for record in [V0_2, V0_3] {
        // Members that leave at the same moment do so 20 ms after each other.
        compare(&entries(record, "messages"), 60, |entry| observe_messages::plan(&entry.messages()));
    }
}

#[depth::large_test]
fn scenarios_that_0_4_0_draws_keep_their_faults() {
    compare(&entries(V0_4, "scenario"), 0, |entry| observe_scenario::scenario(&entry.file));
}

#[depth::large_test]
fn scenarios_that_0_5_0_draws_keep_their_faults() {
    compare(&entries(V0_5, "scenario"), 0, |entry| observe_scenario::scenario(&entry.file));
}

#[depth::large_test]
fn every_file_of_every_release_is_read() {
    for record in [V0_1, V0_2, V0_3, V0_4, V0_5] {
        for entry in entries(record, "any") {
            assert_eq!(entry.plan().seed, entry.seed());
        }
        for Entry { name, file, .. } in entries(record, "library") {
            assert_eq!(Scenario::parse(&name, &file, None).err(), None);
            assert!(sim::scenario::text_of(&name).is_some(), "{name}");
        }
    }
    for record in [V0_4, V0_5] {
        for Entry { name, file, .. } in entries(record, "scenario") {
            assert_eq!(Scenario::parse(&name, &file, None).err(), None);
        }
    }
    for entry in entries(V0_4, "messages") {
        let plan = entry.messages();
        assert_eq!(plan.scenario().map(|scenario| scenario.to_string()).ok(), plan.text);
    }
}

#[depth::large_test]
fn a_seed_is_the_plan_that_it_was() {
    for record in [V0_1, V0_2, V0_3] {
        for (kind, class) in [("small", Some(Class::S)), ("insider", Some(Class::Insider)), ("any", None)] {
            for entry in entries(record, kind) {
                // Only a build with `--cfg buggify` draws switches.
                assert_eq!(Plan { switches: Vec::new(), ..Plan::draw(entry.seed(), class) }, entry.plan());
            }
        }
    }
    for record in [V0_3, V0_5] {
        for entry in entries(record, "messages") {
            assert_eq!(messages::Plan::draw(entry.seed()), entry.messages());
        }
    }
}

#[test]
fn a_seed_is_the_theft_that_it_was() {
    for entry in entries(V0_3, "theft") {
        let plan = thieves::Plan::draw(entry.seed());
        let (story, faults) = entry.file.split_once('\n').expect("two lines");
        assert_eq!(format!("{} faults", plan.faults()), faults, "{story}");
        let text = plan.to_string();
        for part in story.split("; ") {
            let line = match part.split(' ').collect::<Vec<_>>()[..] {
                ["seed", _, members, "members", ..] => format!("cluster {members} "),
                [node, "gets", "a", "new", "identity"] => {
                    format!("renew {node}\nexpect agreement within 30 s")
                }
                ["a", "thief", "of", node, "acts", "every", ms, ..] => format!("steal {node} every {ms} ms"),
                [_, "members", "are", "cut", "off", ..] => "partition ".into(),
                [node, "restarts"] => format!("recover {node}"),
                [node, "gets", "the", "ban", ..] => format!(" at {node}\n"),
                _ => panic!("{part}"),
            };
            assert!(text.contains(&line), "{story}\n{text}");
        }
    }
}

#[depth::large_test]
fn a_plan_shrinks_to_the_plan_that_it_did() {
    for entry in entries(V0_3, "shrunk") {
        assert_eq!(sim::shrink(&Plan::draw(entry.seed(), Some(Class::S)), observe::has_bug), entry.plan());
    }
    for entry in entries(V0_3, "shrunk-messages") {
        let plan = messages::Plan::draw(entry.seed());
        assert_eq!(messages::shrink(&plan, observe_messages::has_bug), entry.messages());
    }
}

#[depth::large_test]
fn drawn_plans_recover_and_count_their_faults() {
    for (seed, class) in (0..4).map(|seed| (seed, Class::S)).chain([(0, Class::Insider)]) {
        let plan = Plan::draw(seed, Some(class));
        let outcome = swarm::run(&plan, Vec::new());
        assert_eq!(outcome.failure.map(|failure| failure.explanation), None, "{plan}");
        assert_eq!(outcome.faults, plan.strikes.len() as u64, "{plan}");
    }
    let plan = messages::Plan::draw(1);
    let outcome = messages::run(&plan, Vec::new());
    assert_eq!((outcome.explanation, outcome.faults), (None, plan.faults()), "{plan}");
}

#[test]
fn a_changed_field_of_a_drawn_plan_changes_its_run() {
    let mut plan = messages::Plan::draw(1);
    plan.members += 1;
    plan.steps = vec![messages::Step::Bounce { member: plan.members - 1, down_ms: 1_500 }];
    let scenario = plan.scenario().expect("a valid plan");
    assert_eq!(scenario.nodes(), plan.members);
    let bounce = format!("at 0 ms bounce n{} down 1.5 s", plan.members - 1);
    assert_eq!(scenario.commands().filter(|line| line.starts_with("at ")).collect::<Vec<_>>(), [bounce]);
}

/// Shrinking and editing leave faults that no seed draws.
#[test]
fn empty_lists_zeros_and_odd_keys_are_valid_as_they_were() {
    let mut plan = Plan::draw(0, Some(Class::Insider));
    let faults = [
        Fault::Partition { groups: vec![vec![0, 1], Vec::new()] },
        Fault::Flap { groups: vec![vec![0], vec![1]], period_ms: 0, times: 2 },
        Fault::Oneway { from: Vec::new(), to: vec![1] },
        Fault::Hold { from: vec![1], to: Vec::new() },
        Fault::Ring { nodes: Vec::new() },
        Fault::Clog { nodes: vec![1], within_ms: 0 },
        Fault::Nat { nodes: Vec::new(), memory_ms: 0 },
        Fault::Join { node: 1, through: Vec::new() },
        Fault::Chatter { node: 1, times: 0 },
        Fault::Rotate { nodes: 0 },
        Fault::Replay { count: 0 },
        Fault::Batch { node: 1, within_ms: 0, at_most: Some(0) },
        Fault::Streams { reset: 0, piece: 0, stalled: 0, stall_ms: 0, boastful: 0 },
        Fault::Set { node: 1, key: "1st key, a=b\ncrash n0".into(), bytes: 0 },
        Fault::Attack {
            by: swarm::AttackerKind::Caller { lies: Vec::new(), tricks: Vec::new() },
            every_ms: 10,
            for_ms: 100,
        },
    ];
    plan.strikes = faults.map(|fault| Strike { at_ms: 0, fault }).into();
    assert_eq!(plan.validate(), Ok(()));
    assert!(!plan.to_string().contains("\ncrash"), "{plan}");
    assert_eq!(observe::plan(&plan).1, None);
}

#[test]
fn a_key_without_a_meaning_is_refused_in_a_strike_too() {
    let text = entries(V0_3, "insider")[0].file.replacen("at_ms = ", "colour = 3\nat_ms = ", 1);
    assert_eq!(Replay::parse(&text), Err("unknown key colour in strike in plan".into()));
}
