//! Interoperability with the systems that swim replaces: their unchanged programs exchange messages through a bridge.
//!
//! `SWIM_ORIGINALS` names a Python that has the packages of these systems; `.ci/run test programs` makes one. Without it the
//! tests are reported as ignored.

mod call;
mod channel;
mod member;
mod pairs;
mod python;

use libtest_mimic::Trial;

const TESTS: &[(&str, fn())] = &[
    ("member::members_of_both_clusters_see_each_other_and_their_values", member::see_each_other),
    ("member::a_crash_on_either_side_is_a_failure_on_the_other_until_the_return", member::crash_and_return),
    ("member::packets_of_unknown_senders_are_dropped_and_counted", member::unknown_members),
    ("call::clients_call_members_and_members_call_services", call::calls),
    ("call::a_service_that_does_not_respond_gets_no_calls_until_it_does", call::silence),
    ("channel::contexts_on_both_sides_share_channels_states_and_requests", channel::channels),
    ("pairs::contexts_and_members_receive_each_message_once_through_two_bridges", pairs::channels),
    ("pairs::members_appear_once_through_two_bridges", pairs::members),
    ("pairs::members_stay_when_the_older_of_two_bridges_leaves", pairs::handover),
    ("member::a_value_that_is_too_long_is_reported_once", member::long_values),
    ("pairs::a_service_gets_a_notification_once_from_two_bridges", pairs::notifications),
];

pub(crate) fn trials() -> Vec<Trial> {
    TESTS.iter().map(|&(name, test)| tests::full_trial(format!("originals::{name}"), test)).collect()
}
