//! `swim demo`: runs a cluster on this machine, and prints what its nodes observe.
//!
//! The steps are always the same, but nodes and sockets are real, and so are the measured times. [`steps`] lists them,
//! except for the last one, in which the nodes exchange [messages].

mod cluster;
mod locks;
mod messages;
mod report;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, ValueEnum};
use swim_core::{Config, Fact, Name};

use crate::adapter::Adapter;
use crate::clock::Clock;
use crate::demo::cluster::{Cluster, Observation};
use crate::demo::report::{DemoReport, Times};
use crate::problem::Problem;
use crate::text::readable;
use crate::{log, signals};

#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(3..=50))]
    pub(crate) nodes: u8,
    /// Runtime of the nodes: std (a thread each), tokio, smol, or mixed (all of them)
    #[arg(long, value_enum, default_value_t = DemoAdapter::Std, hide_possible_values = true)]
    pub(crate) adapter: DemoAdapter,
    /// Print one JSON object per line; the last one is the summary
    #[arg(long)]
    pub(crate) json: bool,
}

/// Runtime of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DemoAdapter {
    /// A thread for each node
    Std,
    /// Tasks of tokio
    Tokio,
    /// Tasks of smol
    Smol,
    /// Each of them in turn
    Mixed,
}

impl DemoAdapter {
    /// Returns the adapter for a node with this number.
    fn of(self, number: u32) -> Adapter {
        match (self, number % 3) {
            (Self::Std, _) | (Self::Mixed, 0) => Adapter::Std,
            (Self::Tokio, _) | (Self::Mixed, 1) => Adapter::Tokio,
            (Self::Smol | Self::Mixed, _) => Adapter::Smol,
        }
    }
}

pub(crate) fn run(args: &DemoArgs, clock: Clock) -> Result<(), Problem> {
    signals::end_at_once()?;
    // Its lock voters start for the first time, and it kills nodes that have messages on their way to them.
    log::expect(&["expected only at the first start", "may not have arrived", "were lost"]);
    let roles = Roles::new(args.nodes);
    let mut cluster = Cluster::new(clock, args.adapter)?;
    for name in roles.all() {
        cluster.start(name, Some(name) == roles.busy())?;
    }
    let report = DemoReport::open(args.json, &cluster, &roles, clock)?;
    let mut demo = Demo { clock, roles, cluster, report, times: Times::default(), voter_files: None };
    let steps = steps(&demo.roles, demo.cluster.config());
    let result = steps.iter().try_for_each(|step| demo.run(step)).and_then(|()| demo.hand_over_a_lock());
    let result = result.and_then(|()| demo.exchange_messages());
    demo.report.close(&demo.times, &demo.roles, result.as_ref().err())?;
    result
}

struct Demo {
    clock: Clock,
    roles: Roles,
    cluster: Cluster,
    report: DemoReport,
    times: Times,
    /// Folder of the lock voters. Without one, as in an empty container, they use no files and warn of that.
    voter_files: Option<tempfile::TempDir>,
}

impl Demo {
    /// Runs a step, and waits until all running nodes have reached its goal.
    fn run(&mut self, step: &Step) -> Result<(), Problem> {
        let heading = &step.heading;
        if heading.id == EXIT {
            self.cluster.wait_for_watches(self.clock.now() + heading.limit);
        }
        self.report.begin(heading, self.clock.now())?;
        let began = self.clock.now();
        (step.run)(&mut self.cluster, &self.roles)?;
        let mut waiting: BTreeSet<Name> = self.cluster.running().cloned().collect();
        let (mut took, mut known_after) = (Duration::ZERO, Duration::ZERO);
        while !waiting.is_empty() {
            let Some(observation) = self.cluster.next_observation(began + heading.limit) else {
                let waiting: Vec<_> = waiting.iter().map(Name::as_str).collect();
                return Err(Problem::failed(format!(
                    "timed out after {}, before {}; still missing: {}. Is this machine overloaded, or UDP on 127.0.0.1 \
                     blocked? -vv prints more",
                    readable(heading.limit),
                    heading.goal,
                    waiting.join(", ")
                )));
            };
            took = observation.at.saturating_sub(began);
            self.times.record(&observation.fact, &self.roles, took);
            self.report.observation(heading, &self.roles, &observation, took)?;
            if (step.is_reached)(&observation, &self.roles) {
                waiting.remove(&observation.observer);
                // A node that leaves goes on gossiping for some rounds after all others know.
                if !matches!(observation.fact, Fact::HasLeft) {
                    known_after = took;
                }
            }
        }
        self.times.insert(step.measure, known_after);
        self.report.end(heading, self.clock.now(), took)
    }
}

/// The register that is set, and its value.
const KEY: &str = "role";
const VALUE: &str = "database";

/// Length of a line that fits 80 columns with its indentation.
const WIDTH: usize = 76;
/// Factor for the time limits, because a busy machine may need longer than the protocol.
const SLACK: u32 = 2;

/// The ID of the step in which a node returns.
const RESTART: &str = "restart";
/// The ID of the step in which a process ends.
const EXIT: &str = "exit";

/// The nodes, named n1, n2 and so on, by their role.
struct Roles {
    /// All others join through it. It leaves in the end.
    seed: Name,
    /// Sets a register, and calls the others.
    setter: Name,
    others: Vec<Name>,
    /// Fails in both ways, and returns.
    victim: Name,
}

impl Roles {
    /// Assigns the roles. There are at least three nodes.
    fn new(nodes: u8) -> Self {
        #[allow(clippy::expect_used, reason = "two to four letters are a valid name")]
        let name = |number: u8| Name::new(&format!("n{number}")).expect("a short name");
        Self {
            seed: name(1),
            setter: name(2),
            others: (3..nodes).map(name).collect(),
            victim: name(nodes.max(3)),
        }
    }

    fn all(&self) -> impl Iterator<Item = &Name> {
        [&self.seed, &self.setter].into_iter().chain(&self.others).chain([&self.victim])
    }

    /// Returns the node that responds slowly, if there are more than three.
    fn busy(&self) -> Option<&Name> {
        self.others.first()
    }

    fn len(&self) -> usize {
        3 + self.others.len()
    }

    /// Lists all nodes but the seed: `n2, n3, n4 and n5`, or `n2 to n12`.
    fn list_joiners(&self) -> String {
        let names: Vec<_> = self.all().skip(1).map(Name::as_str).collect();
        match names.as_slice() {
            [first, .., last] if names.len() > 6 => format!("{first} to {last}"),
            [most @ .., last] => format!("{} and {last}", most.join(", ")),
            [] => String::new(),
        }
    }
}

/// Texts about a step.
struct Heading {
    /// Name in JSON.
    id: &'static str,
    title: String,
    /// Explanation in lines that fit a terminal.
    about: Vec<String>,
    /// A node and its action, unless the title says it.
    action: Option<(Name, String)>,
    goal: String,
    /// Time limit for the goal.
    limit: Duration,
}

/// An action, and how each node observes its result.
struct Step {
    heading: Heading,
    /// Name of the measured time.
    measure: &'static str,
    run: fn(&mut Cluster, &Roles) -> Result<(), Problem>,
    /// Whether the observing node has reached the goal.
    is_reached: fn(&Observation, &Roles) -> bool,
}

/// Returns all steps.
fn steps(roles: &Roles, config: &Config) -> [Step; 7] {
    let Roles { seed, setter, victim, .. } = roles;
    let (nodes, others) = (roles.len(), roles.len() - 1);
    // The order of probes is shuffled in each round, so up to two rounds pass between two probes of the same member.
    let probe = config.probe_interval * (2 * u32::try_from(nodes).unwrap_or(u32::MAX));
    // A node that has missed all gossip notices a difference at the next probe.
    let gossip = config.settle_time(nodes) + probe;
    // The first attempt may fail.
    let join = SLACK * (config.stream_timeout + config.heal_interval + gossip);
    let suspicion = config.suspicion_time(nodes, 0);
    let failure = SLACK * (probe + 2 * config.probe_interval + suspicion + gossip);
    let has_failed = |observation: &Observation, roles: &Roles| matches!(&observation.fact, Fact::Failed { member, .. } if member.name == roles.victim);
    let restart = || Step {
        heading: Heading {
            id: RESTART,
            title: format!("{victim} starts again under the same name"),
            about: wrap(&format!(
                "A later start of a node overrides the failure of the earlier one, so {victim} is a member again \
                     immediately. It receives the updates that it has missed."
            )),
            action: Some((victim.clone(), format!("starts again, and joins through {seed}"))),
            goal: format!("all {nodes} nodes know all {nodes} members again"),
            limit: join,
        },
        measure: "rejoin_s",
        run: |cluster, roles| {
            cluster.start(&roles.victim, false)?;
            cluster.join(&roles.victim, &roles.seed);
            Ok(())
        },
        is_reached: |observation, roles| observation.members == roles.len(),
    };
    [
        Step {
            heading: Heading {
                id: "join",
                title: format!("{} join through {seed}", roles.list_joiners()),
                about: wrap(&format!(
                    "Each of them knows only the address of {seed}. {seed} responds with the list of members, and gossip \
                     informs the other nodes about the new ones."
                )),
                action: None,
                goal: format!("all {nodes} nodes know all {nodes} members"),
                limit: join,
            },
            measure: "full_membership_s",
            run: |cluster, roles| {
                roles.all().skip(1).for_each(|name| cluster.join(name, &roles.seed));
                Ok(())
            },
            is_reached: |observation, roles| observation.members == roles.len(),
        },
        Step {
            heading: Heading {
                id: "set",
                title: format!("{setter} sets a tag that all members can read: {KEY} = {VALUE}"),
                about: wrap(
                    "Every node keeps a copy of the tags of all members. A new tag travels in the packets that the \
                     nodes exchange anyway, and in a few more while it is new.",
                ),
                action: Some((setter.clone(), format!("sets {KEY} = {VALUE}"))),
                goal: format!("all {nodes} nodes know the {KEY} of {setter}"),
                limit: SLACK * gossip,
            },
            measure: "register_everywhere_s",
            run: |cluster, roles| cluster.set(&roles.setter, KEY, VALUE),
            is_reached: |observation, roles| {
                matches!(&observation.fact, Fact::Updated { member, key, .. }
                    if *member == roles.setter && **key == *KEY)
            },
        },
        Step {
            heading: Heading {
                id: "crash",
                title: format!("the host of {victim} loses power"),
                about: wrap(
                    "Every node pings one other node per interval. If there is no response, it asks other nodes to probe \
                     the target, and then suspects it. A suspect that does not refute in time is declared failed.",
                ),
                action: Some((victim.clone(), "falls silent".into())),
                goal: format!("all {others} survivors know that {victim} failed"),
                limit: failure,
            },
            measure: "all_informed_s",
            run: |cluster, roles| {
                cluster.unplug(&roles.victim);
                Ok(())
            },
            is_reached: has_failed,
        },
        restart(),
        Step {
            heading: Heading {
                id: EXIT,
                title: format!("the process of {victim} is killed, and its host continues"),
                about: wrap(
                    "Every node keeps idle connections to two members. The kernel closes those of a process that ends, \
                     and refuses new ones. Each node checks that itself, and waits for no suspicion to expire.",
                ),
                action: Some((victim.clone(), "is killed".into())),
                goal: format!("all {others} survivors know that {victim} failed"),
                limit: failure,
            },
            measure: "exit_known_s",
            run: |cluster, roles| {
                cluster.kill(&roles.victim);
                Ok(())
            },
            is_reached: has_failed,
        },
        restart(),
        Step {
            heading: Heading {
                id: "leave",
                title: format!("{seed} leaves the cluster"),
                about: wrap(&format!(
                    "A node that leaves informs the others, so they need not detect it. All nodes joined through {seed}, \
                     but the cluster continues without it."
                )),
                action: Some((seed.clone(), "announces that it leaves".into())),
                goal: format!("{seed} has left, and all {others} others know it"),
                limit: SLACK * (config.leave_timeout + gossip),
            },
            measure: "leave_s",
            run: |cluster, roles| {
                cluster.leave(&roles.seed);
                Ok(())
            },
            is_reached: |observation, roles| match &observation.fact {
                Fact::Left { member } => member.name == roles.seed && observation.observer != roles.seed,
                Fact::HasLeft => observation.observer == roles.seed,
                _ => false,
            },
        },
    ]
}

/// Splits text into lines.
fn wrap(text: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.is_empty() => line.push_str(word),
            Some(line) if line.len() + 1 + word.len() <= WIDTH => line.extend([" ", word]),
            _ => lines.push(word.into()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_has_one_role() {
        for nodes in 3..=50 {
            let roles = Roles::new(nodes);
            let names: Vec<_> = roles.all().map(Name::as_str).collect();
            let expected: Vec<_> = (1..=nodes).map(|number| format!("n{number}")).collect();
            assert_eq!(names, expected);
            assert_eq!(roles.len(), usize::from(nodes));
        }
    }

    #[test]
    fn long_lists_are_abbreviated() {
        assert_eq!(Roles::new(3).list_joiners(), "n2 and n3");
        assert_eq!(Roles::new(5).list_joiners(), "n2, n3, n4 and n5");
        assert_eq!(Roles::new(12).list_joiners(), "n2 to n12");
    }
}
