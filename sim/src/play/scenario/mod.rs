//! Scenarios: text files that say what happens to a cluster, and what must follow.
//!
//! A scenario is a list of commands, each with its output below it, so it is documentation and test in one:
//!
//! ```text
//! # A member crashes, and all others learn of it.
//!
//! cluster 5
//! expect agreement within 10 s
//!     true after 0.6 s
//!
//! crash n3
//! expect everyone believes n3 dead within 15 s
//!     true after 6.9 s
//! ```
//!
//! * A line that begins with `#` is a comment. The first one is the title.
//! * A line that begins with a space is output, which is not read. Tests compare it, and `UPDATE=1` rewrites it.
//! * Any other line is a command: see [`verbs`].
//!
//! Nodes are called n0, n1 and so on, and named as `n0..n3, n7`, `everyone`, `everyone but n3`, `half`, `third`,
//! `quarter` (the first half and so on), `minority` (as many as possible below half), `last`, and `rest` (those that the
//! line has not named before). Times have a unit (ms, s, min, h, days). In output, times count from the last command that
//! changed something.
//!
//! The [laws](crate::laws) of membership and those of messages are checked at every call of every node. Three kinds of
//! scenarios are held to fewer:
//!
//! | scenario | not checked | reason |
//! |---|---|---|
//! | 40 members or more exchange messages | membership | it would take most of the time |
//! | `with identities` | membership | the laws cannot open frames that are sealed for one receiver |
//! | with `steal` | messages, too, until `expect progress` | a thief may send in any name; the laws of identities apply instead |

mod announce;
mod command;
mod draws;
mod expect;
mod format;
mod messages;
mod parse;
mod play;
mod progress;
mod recovery;
mod report;
mod settings;
mod shrink;
mod verbs;
mod words;

pub(crate) use draws::FaultDraws;
pub(crate) use format::{Size, Time, nodes};
pub use parse::{BYTES_PER_PAIR, Problem, Scenario, ScenarioError, similar};
pub use play::{Ending, Outcome, Told};
pub use report::fact;
pub(crate) use settings::{draw as draw_setting, draw_bound};
pub use shrink::SHRINK_RUNS_MAX;
pub(crate) use shrink::round;
pub(crate) use verbs::draw_insider;
#[cfg(test)]
pub(crate) use verbs::drawn_faults;
pub use verbs::{Verb, verbs};

/// Scenarios that come with the simulator: name and text, sorted by name.
pub const LIBRARY: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/library.rs"));

/// Returns the text of a scenario of the [`LIBRARY`], which may have an earlier name.
#[must_use]
pub fn text_of(name: &str) -> Option<&'static str> {
    let name = RENAMED.iter().find(|(earlier, _)| *earlier == name).map_or(name, |(_, name)| name);
    LIBRARY.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

/// Earlier names, and the present ones.
const RENAMED: &[(&str, &str)] = &[
    ("a_goodbye_is_quick_in_a_large_cluster", "leaving_is_quick_in_a_large_cluster"),
    ("a_half_detached_member_disturbs_nobody", "a_lossy_member_disturbs_no_other"),
    ("a_lonely_member_comes_back", "an_isolated_member_comes_back"),
    ("a_pause_blames_nobody", "a_paused_member_accuses_no_other"),
    ("a_polite_goodbye", "a_member_leaves"),
    ("a_restart_that_nobody_noticed", "a_restart_goes_unnoticed"),
    ("a_short_pause_goes_unpunished", "a_short_pause_causes_no_false_death"),
    ("a_short_split_buries_nobody", "a_short_split_causes_no_false_deaths"),
    ("a_slow_application_blocks_nobody", "a_slow_application_blocks_no_member"),
    ("nobody_can_be_aimed_at_another", "pings_cannot_be_aimed_at_a_victim"),
    ("nobody_can_say_goodbye_for_another", "no_member_can_leave_for_another"),
    ("nobody_can_take_a_name", "no_member_can_take_a_name"),
    ("one_update_stops_nobody", "one_update_stops_no_member"),
    ("registers_reach_everybody", "registers_reach_all_members"),
    ("restarts_leave_no_ghosts", "restarts_leave_no_extra_members"),
    ("round_trips_longer_than_the_patience", "round_trips_longer_than_the_probe_timeout"),
    ("slow_members_do_not_bury_the_fast", "slow_members_cause_no_false_deaths"),
    ("ten_of_fifty_crash_and_nobody_else_suffers", "ten_of_fifty_crash_without_false_deaths"),
    ("the_first_ones_are_gone", "the_seeds_crash"),
    ("the_forgotten_stay_forgotten", "forgotten_members_stay_forgotten"),
    ("three_islands", "a_split_in_three"),
    ("two_goodbyes_end", "two_departures_end"),
    ("two_restarted_strangers_meet", "two_restarted_members_meet"),
    ("two_who_buried_each_other_find_peace", "two_members_that_declared_each_other_dead_meet_again"),
    ("who_hoards_streams_keeps_nobody_out", "hoarded_streams_keep_no_member_out"),
    ("who_left_may_come_back", "a_member_that_left_may_come_back"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scenario_is_found_by_its_earlier_name() {
        for (earlier, name) in RENAMED {
            assert!(text_of(earlier).is_some() && text_of(earlier) == text_of(name), "{earlier}");
        }
    }
}
