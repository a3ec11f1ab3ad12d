//! The program `swim` makes a host a member of a cluster, for operators and for programs that do not link the library. It
//! checks and publishes services, runs commands under locks and at events, and serves DNS, metrics and a live page.
//!
//! This library has only its `main`, so that tests can build the program, too.
//!
//! * `swim demo` shows how a cluster reacts, with real nodes on real sockets.
//! * `swim run` runs a node.
//! * `swim bridge` runs a node that is also a peer in another system.
//! * `swim config` checks, shows and explains settings.
//! * `swim keygen` creates keys and identities.
//! * `swim members` and the other commands in `commands` query and change a running node.
//!
//! Output for people goes to standard output, coloured on a terminal; with `--json`, each line is an object. Errors and
//! logs go to standard error. The exit code is 0 for success, 1 for a failure, and 2 for an invalid command line.

#![forbid(unsafe_code)]

mod adapter;
mod bridge;
mod cli;
mod clock;
mod commands;
mod config;
mod control;
mod credentials;
mod demo;
mod departures;
mod discovery;
mod dns;
mod endpoint;
mod files;
#[doc(hidden)]
pub mod fuzz;
mod handlers;
mod http;
mod instances;
mod json;
mod log;
mod losses;
mod mismatch;
mod overrides;
mod ports;
mod problem;
mod provenance;
mod registers;
mod reports;
mod rpc;
mod run;
mod serf_events;
mod services;
mod signals;
#[cfg(test)]
mod simulation;
mod sync;
#[cfg_attr(windows, path = "system_windows.rs")]
mod system;
mod tags;
mod tasks;
mod text;
mod time;
mod trouble;

use std::process::ExitCode;

use crate::cli::{Cli, Command};
use crate::clock::Clock;
use crate::problem::Problem;

/// Runs the command in the arguments of this process.
pub fn main() -> ExitCode {
    #[cfg(unix)]
    if let Some(code) = commands::lock::guard::run_if_requested() {
        return code;
    }
    let clock = Clock::start();
    let cli = match cli::parse() {
        Ok(cli) => cli,
        Err(code) => return code,
    };
    log::start(cli.verbose, clock);
    match dispatch(&cli, clock) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => problem.report(),
    }
}

fn dispatch(cli: &Cli, clock: Clock) -> Result<(), Problem> {
    match &cli.command {
        Command::Demo(args) => demo::run(args, clock),
        Command::Run(args) => run::run(args, clock),
        Command::Bridge(args) => bridge::run(args, clock),
        Command::Config(args) => config::run(args),
        Command::Keygen(args) => credentials::run_keygen(args),
        Command::Agent(command) => commands::run(command),
        Command::Completions { shell } => cli::print_completions(*shell),
        Command::Man => cli::print_manual(),
    }
}
