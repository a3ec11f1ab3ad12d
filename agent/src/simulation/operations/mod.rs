//! Random sequences of an operator's actions, which run the agent's own code for starts, reloads, commands and events.
//!
//! | invariant, after each step | |
//! |---|---|
//! | a reload equals a restart | both give the same tags, services, keys and requirements; a refused reload changes nothing |
//! | a member that has rejoined is like one that never went | its next failure alerts |
//! | a script ends with the true table | also a slow one, which sees the order that a quick one sees |
//! | a script gets each user event | unless a later one of its name replaces it, whatever other names are sent |
//! | a node loses no report | also at the join of a cluster with many tags |
//! | the list of maintenances is true | it has the latest end of those that cover a member |
//! | line ends do not matter | a settings file with CRLF gives the same settings |
//!
//! A failure prints its seed, and the shortest sequence that still fails. `SEQUENCES` overrides the number of seeds:
//!
//! ```sh
//! TEST_SEED=$RANDOM$RANDOM SEQUENCES=5000 cargo test --profile search -p agent --lib random_sequences
//! ```
//!
//! Threads, sockets and the messages between agents are not simulated: a command calls what its request would call.

mod files;
mod invariants;
mod process;
mod world;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use sim::{Rng, Seed};

use self::files::{Credentials, Edit, Mistake};
use self::world::World;

/// The tags that commands and edits change: an ordinary one, one that is named like a channel, and that of a service.
const ROLE: &str = "role";
const MODE: &str = "state/mode";
const WEB: &str = "service/web";
/// Number of failing seeds that are shrunk and printed.
const FAILURES_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// `swim set`, or `swim unset`.
    Set(&'static str, Option<&'static str>),
    /// `swim state set mode`, or `swim state remove mode`.
    State(Option<&'static str>),
    /// A query of `swim keys` with the number of a key.
    Keys(&'static str, usize),
    /// Edits the settings, and reloads them if the node runs.
    Edit(Edit),
    /// Reloads settings with a mistake, and then corrects the file.
    Refused(Mistake),
    /// The health of the service changes.
    Health(bool),
    Stop(Stop),
    /// Starts or resumes the node, after a ban with a new identity. A running node restarts.
    Start,
    /// `swim force-leave` for this host.
    ForceLeave {
        prune: bool,
    },
    /// `swim maintenance --member` for this host, or `off` without days.
    MaintenanceOf {
        /// Selects one of the hosts that run.
        by: usize,
        days: Option<u8>,
    },
    /// `swim maintenance` on this host for a number of days, or `off`.
    Maintenance(Option<u8>),
    /// `swim event` several times in one burst: each name, and whether it may be coalesced.
    Events([(&'static str, bool); 5]),
    Ban,
    Handlers(Pace),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    Leave,
    Kill,
    PowerOff,
    Pause,
    /// A pause with a `swim force-leave` before any member has noticed it.
    RemovedPause {
        prune: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pace {
    Quick,
    Slow,
    Hung,
}

/// A host, and an action for it. One that does not fit the state of the host is skipped, so any subsequence is valid.
type Step = (usize, Action);

#[derive(Clone, Debug)]
struct Sequence {
    seed: u64,
    hosts: usize,
    has_identities: bool,
    /// Number of further tags of each host, which no action changes.
    fixed_tags: usize,
    steps: Vec<Step>,
}

impl Sequence {
    /// Each sequence has few kinds of actions, mostly for one host, so that they meet often.
    fn random(seed: u64) -> Self {
        let mut rng = Rng::new(Seed::from(seed));
        let subjects: Vec<_> = (0..=rng.index(2)).map(|_| rng.index(10)).collect();
        // A join then brings over 600 reports at once. Such a sequence takes as long as dozens of others.
        let is_large = rng.chance(0.01);
        let (hosts, fixed_tags) = if is_large { (12, 52) } else { (3 + usize::from(rng.chance(0.2)), 0) };
        let mut steps = Vec::new();
        for _ in 0..rng.number(4..=10) {
            let subject = subjects[rng.index(subjects.len())];
            // A channel has several writers, and scripts see all members.
            let is_spread = subject == 7 || rng.chance(if subject == 1 { 0.4 } else { 0.15 });
            let host = if is_spread { rng.index(hosts) } else { 0 };
            steps.extend(random_actions(&mut rng, subject).into_iter().map(|action| (host, action)));
        }
        if subjects.contains(&7) {
            steps.insert(0, (0, Action::Handlers([Pace::Slow, Pace::Hung][rng.index(2)])));
        }
        let has_identities = subjects.iter().any(|subject| [4, 6].contains(subject));
        Self { seed, hosts, has_identities, fixed_tags, steps }
    }

    fn play(&self, credentials: &Credentials) -> Result<(), String> {
        let mut world = World::new(self, credentials)?;
        for &(host, action) in &self.steps {
            world.step(host, action)?;
        }
        world.finish()
    }

    /// Removes steps for as long as the sequence fails. Returns the last failure.
    fn shrink(&mut self, credentials: &Credentials, mut failure: String) -> String {
        let mut index = self.steps.len();
        while index > 0 {
            index -= 1;
            let mut shorter = self.clone();
            shorter.steps.remove(index);
            if let Err(why) = shorter.play(credentials) {
                (*self, failure) = (shorter, why);
                index = self.steps.len();
            }
        }
        failure
    }
}

fn random_actions(rng: &mut Rng, subject: usize) -> Vec<Action> {
    use Action::{Ban, ForceLeave, Health, Keys, Maintenance, MaintenanceOf, Refused, Set, Start, State};
    let is_on = rng.chance(0.7);
    let [role, mode, port] = [["web", "db"], ["normal", "read-only"], ["8080", "9090"]]
        .map(|values| rng.chance(0.8).then(|| values[rng.index(2)]));
    let mistake = [Mistake::Value, Mistake::KeyFile, Mistake::BanFile, Mistake::TooManyTags][rng.index(4)];
    let removed_pause = Stop::RemovedPause { prune: !is_on };
    let stops = [Stop::Leave, Stop::Kill, Stop::Kill, Stop::PowerOff, Stop::Pause, removed_pause];
    let (stop, kill) = (Action::Stop(stops[rng.index(stops.len())]), Action::Stop(Stop::Kill));
    let days = [1, 2, 3][rng.index(3)];
    let by = rng.index(3);
    let maintenance_of = |is_on: bool| MaintenanceOf { by, days: is_on.then_some(days) };
    let pace = Action::Handlers([Pace::Quick, Pace::Slow, Pace::Hung][rng.index(3)]);
    let events = Action::Events([(); 5].map(|()| (["deploy", "order"][rng.index(2)], rng.chance(0.7))));
    let edit = |key, value| Action::Edit(Edit::Tag(key, value));
    let choices: &[&[Action]] = match subject {
        0 => &[
            &[Set(ROLE, role)],
            &[edit(ROLE, role)],
            &[edit(ROLE, role)],
            &[Refused(mistake)],
            &[kill],
            &[Start],
        ],
        1 => &[&[Set(MODE, mode)], &[State(mode)], &[edit(MODE, mode)], &[kill], &[Start]],
        2 => &[
            &[Set(WEB, port)],
            &[edit(WEB, port)],
            &[Action::Edit(Edit::Check(is_on))],
            &[Action::Edit(Edit::Check(!is_on))],
            &[Health(is_on)],
            &[Start],
        ],
        3 => &[
            &[Keys("install-key", 2 + rng.index(2))],
            &[Keys("use-key", rng.index(2))],
            &[Keys("remove-key", 2 + rng.index(2))],
            &[Action::Edit(Edit::Keys([&[0, 1][..], &[1, 0], &[0, 1, 2]][rng.index(3)]))],
            &[Refused(mistake)],
            &[Start],
        ],
        4 => &[
            &[Action::Edit(Edit::RequireIdentity(is_on))],
            &[Action::Edit(Edit::RemoveIdentity)],
            &[Refused(mistake)],
            &[Start],
        ],
        5 => &[
            &[stop],
            &[stop, ForceLeave { prune: !is_on }],
            &[stop, maintenance_of(true)],
            &[maintenance_of(is_on)],
            &[Maintenance((!is_on).then_some(days))],
            &[Start],
            &[Start],
            &[Start],
        ],
        6 => &[&[Ban], &[stop], &[ForceLeave { prune: !is_on }], &[Start], &[Start]],
        7 => {
            &[&[Set(ROLE, role)], &[Set(ROLE, role)], &[Set(ROLE, role)], &[kill], &[stop], &[Start], &[pace]]
        }
        8 => &[
            &[Maintenance(Some(days))],
            &[kill, maintenance_of(true)],
            &[kill, maintenance_of(true)],
            &[maintenance_of(is_on)],
            &[maintenance_of(false)],
            &[Start],
        ],
        _ => &[&[events], &[events], &[events], &[pace], &[Start]],
    };
    choices[rng.index(choices.len())].to_vec()
}

#[test]
fn random_sequences_of_an_operators_actions_keep_the_invariants() {
    let chosen = std::env::var("SEQUENCES").ok().map(|count| count.parse().expect("SEQUENCES is a number"));
    let seeds = chosen.map_or_else(|| depth::seeds([3, 200, 5_000, 50_000]), |count| depth::seeds([count]));
    let (credentials, mut failures) = (Credentials::new(), Vec::new());
    for seed in seeds {
        println!("seed {seed}");
        let mut sequence = Sequence::random(seed);
        if let Err(failure) = sequence.play(&credentials) {
            let failure = sequence.shrink(&credentials, failure);
            failures.push((sequence, failure));
        }
        if failures.len() == FAILURES_MAX {
            break;
        }
    }
    let distinct: BTreeMap<_, _> = failures.iter().map(|it| (format!("{:?}", it.0.steps), it)).collect();
    let mut report = String::new();
    for (steps, (sequence, failure)) in distinct {
        let _ = write!(report, "\nseed {}: {steps}\n    {failure}", sequence.seed);
    }
    assert!(failures.is_empty(), "{} sequences fail:{report}", failures.len());
}

/// Plays actions for the first of three hosts.
#[track_caller]
fn play(actions: &[Action]) {
    play_steps(actions.iter().map(|action| (0, *action)).collect());
}

#[track_caller]
fn play_steps(steps: Vec<Step>) {
    let sequence = Sequence { seed: 1, hosts: 3, has_identities: true, fixed_tags: 0, steps };
    assert_eq!(sequence.play(&Credentials::new()), Ok(()));
}

#[test]
fn a_member_that_is_removed_before_its_failure_counts_as_left_until_it_resumes() {
    play(&[Action::Stop(Stop::RemovedPause { prune: false }), Action::Start, Action::Stop(Stop::Kill)]);
}

#[test]
fn a_script_sees_the_failure_of_a_member_that_was_pruned_before_it() {
    play(&[Action::Stop(Stop::RemovedPause { prune: true })]);
}

#[test]
fn a_script_sees_the_removal_of_a_member_that_failed_before_its_node_started() {
    for prune in [false, true] {
        play_steps(vec![
            (0, Action::Stop(Stop::Kill)),
            (1, Action::Start),
            (0, Action::ForceLeave { prune }),
        ]);
    }
}

#[test]
fn the_maintenance_of_a_failed_member_covers_only_that_failure() {
    let kill = Action::Stop(Stop::Kill);
    play(&[kill, Action::MaintenanceOf { by: 0, days: Some(1) }, Action::Start, kill]);
}

#[test]
fn a_result_of_a_check_replaces_a_tag_from_a_command_for_good() {
    let [add, remove] = [true, false].map(|has_check| Action::Edit(Edit::Check(has_check)));
    play(&[Action::Set(WEB, Some("8080")), add, remove, Action::Start]);
}
