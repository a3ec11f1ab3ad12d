//! Tests of the program `swim`: processes, sockets, files and signals.
//!
//! No test depends on the speed of the machine: every wait is for something that must happen, and ends after the
//! timeout.

#![forbid(unsafe_code)]

#[macro_use]
extern crate test_attribute;

mod audit;
mod capture;
mod channel_reports;
mod channels;
mod clocks;
mod configuration;
mod contact;
mod control;
mod debug;
mod demo;
mod discovery;
mod dns;
mod documentation;
mod documents;
mod handlers;
mod http;
mod identities;
mod interface;
mod keys;
mod lock_jobs;
mod lock_voters;
mod locks;
mod maintenance;
mod membership;
mod mistakes;
mod names;
mod originals;
mod packaging;
mod ports;
mod process;
mod reference;
mod reload;
mod restarts;
mod scratch;
mod serf;
mod serve_dns;
mod services;
mod signals_and_output;
mod state;
mod stored;
mod stores;
mod traces;
mod trouble;
mod typed;
mod unauthorized;
mod zones;

fn main() -> std::process::ExitCode {
    // These have tests that wait up to half a minute for a trouble. The others run meanwhile.
    const FIRST: [&str; 7] =
        ["lock_voters::", "serf::", "originals::", "trouble::", "zones::", "keys::", "services::"];
    let mut trials = tests::registered();
    trials.extend([originals::trials(), restarts::trials(), serf::trials()].into_iter().flatten());
    trials.sort_by_key(|trial| {
        FIRST.iter().position(|module| trial.name().starts_with(module)).unwrap_or(FIRST.len())
    });
    tests::run(trials).exit_code()
}
