//! Compatibility with earlier releases: nodes, files and command lines.
//!
//! `SWIM_RELEASED` names a folder with the program of each release, as `81cf4bb/swim`; `.ci/run programs` makes it.
//! Without it the tests are reported as ignored.

mod clusters;
mod input;
mod tags;
mod three;
mod topics;
mod upgrades;

use std::env;
use std::path::Path;

use libtest_mimic::Trial;

use crate::process::Swim;

/// A name, and a test with the program of a release.
type Test = (&'static str, fn(&Release));

/// Tests for every release.
const TESTS: &[Test] = &[
    ("old_and_new_nodes_form_one_cluster", clusters::form),
    ("a_node_with_another_spelling_of_the_clusters_name_reports_how_to_join", clusters::quotes),
    ("old_and_new_members_exchange_the_values_of_state_channels", clusters::channels),
    ("new_and_old_nodes_can_use_each_others_state", input::state),
    ("keys_and_settings_files_are_read_as_before", input::settings),
    ("command_lines_and_variables_are_read_as_before", input::values),
    ("every_earlier_option_is_known", input::options),
    ("names_and_lists_are_complete_while_six_hosts_are_upgraded_and_go_back", upgrades::and_back),
];

/// Tests for releases with commands and messages.
const OF_COMMANDS: &[Test] = &[
    ("events_and_commands_pass_between_old_and_new_nodes", clusters::events),
    ("a_flush_is_confirmed_with_and_without_receipts", clusters::flush),
    ("a_write_of_an_old_member_wins_over_a_state_channel_of_a_new_one", clusters::later_write),
    ("tags_that_begin_with_state_are_listed_across_releases", tags::across_releases),
    ("any_252_topics_are_seen_and_more_since_0_4", topics::are_seen),
];

/// Tests of behaviour that release 0.6.0 lacks.
const OF_0_5: &[Test] = &[("a_tag_that_begins_with_state_works_as_before", tags::as_before)];

/// Tests of behaviour that changed after the first release.
const OF_THE_FIRST: &[Test] = &[
    ("commas_in_registers_are_read_as_before", input::commas),
    ("a_state_of_a_member_with_quotes_in_its_name_can_be_used", input::quoted_state),
];

/// The commit of a release, the version that its members publish (the first ones publish none), and its tests.
type TestedRelease = (&'static str, Option<&'static str>, &'static [&'static [Test]]);

const RELEASES: [TestedRelease; 10] = [
    ("81cf4bb", None, &[TESTS, OF_THE_FIRST]),
    ("7fba5368", None, &[TESTS, OF_COMMANDS]),
    ("4af54013", Some("0.2.0"), &[TESTS, OF_COMMANDS]),
    ("e95c3cb8", Some("0.3.0"), &[TESTS, OF_COMMANDS]),
    ("9a035194", Some("0.4.0"), &[TESTS, OF_COMMANDS]),
    ("56150805", Some("0.5.0"), &[TESTS, OF_COMMANDS, OF_0_5]),
    ("8a46cbec", Some("0.6.0"), &[TESTS, OF_COMMANDS]),
    ("9f9b690c", Some("0.7.0"), &[TESTS, OF_COMMANDS, OF_0_5]),
    ("705f8595", Some("0.8.0"), &[TESTS, OF_COMMANDS, OF_0_5]),
    ("d95fde97", Some("0.9.0"), &[TESTS, OF_COMMANDS, OF_0_5]),
];

/// The program of a release.
struct Release {
    program: String,
    version: Option<&'static str>,
}

impl Release {
    fn find(commit: &str, version: Option<&'static str>) -> Self {
        let Ok(folder) = env::var("SWIM_RELEASED") else {
            tests::cannot_run("SWIM_RELEASED names no folder")
        };
        let program = format!("{folder}/{commit}/swim");
        assert!(Path::new(&program).exists(), "{program} does not exist");
        Self { program, version }
    }

    fn start(&self, args: &str) -> Swim {
        Swim::start_other(&self.program, &[], args.split_whitespace())
    }

    /// Starts a node that prints JSON, on a port that the system chooses.
    fn node(&self, name: &str, more: &str) -> Swim {
        self.start(&format!("run --name {name} --bind 127.0.0.1:0 --json {more}"))
    }
}

/// A test with two releases and this one.
fn mixed() -> Trial {
    tests::full_trial(
        "released::members_with_identities_and_without_are_one_cluster_until_identities_are_required",
        || {
            let [(first, ..), (second, ..), ..] = RELEASES;
            clusters::mix(&Release::find(first, None), &Release::find(second, None));
        },
    )
}

/// A test with 0.5.0, a later release and this one.
fn three((later, ..): TestedRelease) -> Trial {
    let name = format!("released::{later}::three_releases_exchange_calls_messages_tags_and_channels");
    tests::full_trial(name, move || {
        three::exchange(&Release::find("56150805", None), &Release::find(later, None));
    })
}

pub(crate) fn trials() -> Vec<Trial> {
    let trials = RELEASES.iter().flat_map(|&(commit, version, tests)| {
        tests.iter().copied().flatten().map(move |&(name, test)| {
            tests::full_trial(format!("released::{commit}::{name}"), move || {
                test(&Release::find(commit, version));
            })
        })
    });
    let since_0_6 = RELEASES.into_iter().skip_while(|(commit, ..)| *commit != "8a46cbec");
    trials.chain([mixed()]).chain(since_0_6.map(three)).collect()
}
