//! Prints the demo: with explanations for people, or one JSON object per line.

use std::collections::BTreeMap;
use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use anstyle::{AnsiColor, Style};
use serde_json::{Value, json};
use swim_core::{Fact, Name};

use crate::clock::Clock;
use crate::demo::cluster::{Cluster, Observation};
use crate::demo::{EXIT, Heading, RESTART, Roles};
use crate::json::{self, seconds};
use crate::problem::{Problem, StandardOutput};
use crate::text::{Line, assignment, count, readable};

/// With more nodes than this, only the first similar events are printed.
const MANY: usize = 8;
const SIMILAR_MAX: usize = 4;
/// Number of addresses per line.
const ADDRS_PER_LINE: usize = 3;

const BOLD: Style = Style::new().bold();
const DIM: Style = Style::new().dimmed();

/// Returns the measured times: name in JSON, what was reached, and since when.
fn measures(Roles { seed, setter, victim, .. }: &Roles) -> [(&'static str, &'static str, String); 8] {
    let unplugged = || format!("after {victim} lost power");
    [
        ("full_membership_s", "all nodes knew all members", format!("after the others contacted {seed}")),
        ("register_everywhere_s", "tag known everywhere", format!("after {setter} set it")),
        ("suspected_s", "crash suspected", unplugged()),
        ("detection_s", "crash declared", unplugged()),
        ("all_informed_s", "crash known everywhere", unplugged()),
        ("rejoin_s", "return known everywhere", format!("after {victim} started again")),
        ("leave_s", "leave known everywhere", format!("after {seed} began to leave")),
        ("exit_known_s", "exit known everywhere", format!("after {victim} was killed")),
    ]
}

/// Measured times by their name in JSON.
#[derive(Default)]
pub(crate) struct Times(BTreeMap<&'static str, Duration>);

impl Times {
    pub(crate) fn insert(&mut self, measure: &'static str, took: Duration) {
        self.0.insert(measure, took);
    }

    /// Records when the first node has suspected the victim, and when the first one has declared it failed.
    pub(crate) fn record(&mut self, fact: &Fact, roles: &Roles, took: Duration) {
        let measure = match fact {
            Fact::Suspected { member, .. } if member.name == roles.victim => "suspected_s",
            Fact::Failed { member, .. } if member.name == roles.victim => "detection_s",
            _ => return,
        };
        self.0.entry(measure).or_insert(took);
    }
}

pub(crate) struct DemoReport {
    output: StandardOutput,
    clock: Clock,
    is_json: bool,
    /// Number of members that are asked to probe an unresponsive one.
    helpers: usize,
    steps: usize,
    /// Kinds of the printed events in this step.
    printed: Vec<Discriminant<Fact>>,
    /// Number of similar events that were not printed.
    hidden: usize,
}

impl DemoReport {
    /// Prints the introduction.
    pub(crate) fn open(
        is_json: bool,
        cluster: &Cluster,
        roles: &Roles,
        clock: Clock,
    ) -> Result<Self, Problem> {
        let config = cluster.config();
        let helpers = usize::from(config.indirect_probes).min(roles.len().saturating_sub(2));
        let (output, printed) = (StandardOutput::open(), Vec::new());
        let mut report = Self { output, clock, is_json, helpers, steps: 0, printed, hidden: 0 };
        if is_json {
            let addr = |name| cluster.addr(name).map(ToString::to_string);
            let nodes: Vec<_> =
                roles.all().map(|name| json!({"name": name.as_str(), "addr": addr(name)})).collect();
            report.object(clock.now(), json!({"event": "started", "nodes": nodes, "preset": "local"}))?;
            return Ok(report);
        }
        let (nodes, key) = (roles.len(), cluster.key_id());
        let [interval, timeout] = [config.probe_interval, config.probe_timeout].map(readable);
        report.output.line(&format!(
            "{BOLD}{nodes} nodes form a cluster, and detect each other's failures.{BOLD:#}\n\
             Each has its own sockets on this machine, and learns everything through them.\n\n  \
             packets  encrypted with a new key, ID {key} (AES-256-GCM)\n  \
             timing   a ping every {interval}, with a timeout of {timeout} (preset local)"
        ))?;
        let node = |name| cluster.addr(name).map_or_else(String::new, |addr| format!("{name} {addr}"));
        let nodes: Vec<_> = roles.all().map(node).collect();
        for (at, row) in nodes.chunks(ADDRS_PER_LINE).enumerate() {
            let head = if at == 0 { "nodes" } else { "" };
            let row: Vec<_> = row.iter().map(|node| format!("{node:<20}")).collect();
            report.output.line(format!("  {head:<7}  {}", row.join("  ")).trim_end())?;
        }
        Ok(report)
    }

    /// Prints the heading of a step.
    pub(crate) fn begin(&mut self, heading: &Heading, at: Duration) -> Result<(), Problem> {
        let Heading { id, title, about, goal, limit, action } = heading;
        if self.is_json {
            let limit = seconds(*limit);
            return self
                .object(at, json!({"event": "step_began", "step": id, "title": title, "bound_s": limit}));
        }
        self.steps += 1;
        self.printed.clear();
        self.hidden = 0;
        self.output.line(&format!("\n{BOLD}{}. {title}{BOLD:#}", self.steps))?;
        for line in about {
            self.output.line(&format!("   {DIM}{line}{DIM:#}"))?;
        }
        let limit = limit.as_secs_f64().ceil();
        self.output.line(&format!("   {DIM}Waiting until {goal}, for at most {limit} s.{DIM:#}"))?;
        match action {
            Some((node, action)) => self.row(Duration::ZERO, node, Style::new(), action),
            None => Ok(()),
        }
    }

    /// Prints an event, `took` after the beginning of the step.
    pub(crate) fn observation(
        &mut self,
        heading: &Heading,
        roles: &Roles,
        observation: &Observation,
        took: Duration,
    ) -> Result<(), Problem> {
        let Observation { at, observer, fact, members } = observation;
        if self.is_json {
            let object = json!({"step": heading.id, "step_t": seconds(took), "observer": observer.as_str()});
            let mut object = json::object(object);
            // The same fields as in the output of `swim run`.
            object.extend(json::fact(fact));
            return self.object(*at, Value::Object(json::with(object, "members", json!(members))));
        }
        let Some((color, text)) = describe(heading.id, observation, roles, self.helpers) else {
            return Ok(());
        };
        let kind = discriminant(fact);
        self.printed.push(kind);
        let similar = self.printed.iter().filter(|&&printed| printed == kind).count();
        if roles.len() > MANY && similar > SIMILAR_MAX {
            self.hidden += 1;
            return Ok(());
        }
        self.row(took, observer, Style::new().fg_color(Some(color.into())), &text)
    }

    /// Prints an action of a node that causes no event of the cluster.
    pub(crate) fn action(
        &mut self,
        step: &str,
        [at, took]: [Duration; 2],
        node: &Name,
        color: AnsiColor,
        text: &str,
    ) -> Result<(), Problem> {
        if self.is_json {
            let (took, node) = (seconds(took), node.as_str());
            return self.object(
                at,
                json!({"event": "deed", "step": step, "step_t": took, "node": node, "text": text}),
            );
        }
        self.row(took, node, Style::new().fg_color(Some(color.into())), text)
    }

    /// Prints that the goal of a step is reached.
    pub(crate) fn end(&mut self, heading: &Heading, at: Duration, took: Duration) -> Result<(), Problem> {
        if self.is_json {
            let took = seconds(took);
            return self.object(at, json!({"event": "step_ended", "step": heading.id, "took_s": took}));
        }
        if self.hidden > 0 {
            self.output.line(&format!("              {DIM}and {} similar events{DIM:#}", self.hidden))?;
        }
        let took = took.as_secs_f64();
        self.output.line(&format!("   {BOLD}{took:>+7.3} s  {}{BOLD:#}", heading.goal))
    }

    /// Prints the measured times. The caller prints the error, except in JSON.
    pub(crate) fn close(
        &mut self,
        Times(times): &Times,
        roles: &Roles,
        error: Option<&Problem>,
    ) -> Result<(), Problem> {
        if self.is_json {
            let time = |name| times.get(name).copied().map(seconds);
            let summary: Value =
                measures(roles).iter().map(|(name, ..)| ((*name).to_owned(), json!(time(name)))).collect();
            let mut last = json!({"summary": summary, "ok": error.is_none()});
            if let Some(problem) = error {
                last["reason"] = json!(problem.to_string());
            }
            return self.output.json(&last);
        }
        self.output.line(&format!("\n{BOLD}Measured{BOLD:#}"))?;
        for (name, what, since) in measures(roles) {
            let time = times.get(name).map_or_else(|| "-".into(), |time| readable(*time));
            self.output.line(&format!("   {what:<28}{time:>9}   {since}"))?;
        }
        match error {
            Some(_) => Ok(()),
            None => self.output.line("\nTo run your own nodes, see: swim run --help"),
        }
    }

    fn row(&mut self, took: Duration, node: &Name, style: Style, text: &str) -> Result<(), Problem> {
        let (took, node) = (took.as_secs_f64(), node.as_str());
        self.output.line(&format!("   {took:>+7.3} s  {node:<3}  {style}{text}{style:#}"))
    }

    /// Prints an object with its time.
    fn object(&mut self, at: Duration, object: Value) -> Result<(), Problem> {
        let mut fields = json::stamp(self.clock.date(at), at);
        fields.extend(json::object(object));
        self.output.json(&Value::Object(fields))
    }
}

/// Describes an event; `None` if it adds nothing to the others. `step` is the ID of the current step.
fn describe(
    step: &str,
    Observation { observer, fact, members, .. }: &Observation,
    roles: &Roles,
    helpers: usize,
) -> Option<(AnsiColor, String)> {
    let victim = &roles.victim;
    Some(match fact {
        Fact::Joined { member } if step == RESTART && member.name == *victim && observer != victim => {
            (AnsiColor::Green, format!("learns that {victim} is alive again"))
        }
        Fact::Joined { .. } if *members == roles.len() => {
            (AnsiColor::Green, format!("knows all {members} members"))
        }
        Fact::Joined { .. } | Fact::HasJoined { .. } => return None,
        // The heading of the step contains the node's own action.
        Fact::Updated { member, .. } if member == observer => return None,
        Fact::Left { member } if member.name == *observer => return None,
        Fact::Updated { member, key, value } => {
            (AnsiColor::Cyan, format!("knows {} of {member}", assignment(key, value.as_deref())))
        }
        Fact::Suspected { member, by } => {
            let member = &member.name;
            let text = match by {
                Some(by) if by == observer => {
                    let helpers = count(helpers, "helper");
                    format!("suspects {member}: no reply to its ping, nor to that of {helpers}")
                }
                Some(by) => format!("learns that {by} suspects {member}"),
                None => format!("learns that {member} is suspected"),
            };
            (AnsiColor::Yellow, text)
        }
        Fact::Refuted { member } => (AnsiColor::Green, format!("learns that {} is alive", member.name)),
        Fact::SelfRefuted { .. } => (AnsiColor::Yellow, "is suspected, and refutes".into()),
        Fact::Exited { member } => (AnsiColor::Red, format!("finds that the process of {member} has ended")),
        Fact::Failed { by: Some(by), .. } if step == EXIT && by == observer => return None,
        Fact::Failed { member, by } => {
            let member = &member.name;
            let text = match by {
                Some(by) if by == observer => {
                    format!("declares {member} failed: it did not refute in time")
                }
                Some(by) => format!("learns that {by} declared {member} failed"),
                None => format!("learns that {member} failed"),
            };
            (AnsiColor::Red, text)
        }
        Fact::Left { member } => (AnsiColor::Blue, format!("learns that {} left", member.name)),
        Fact::HasLeft => (AnsiColor::Blue, "has informed the others, and ends".into()),
        other => (AnsiColor::Magenta, Line::of(other).in_words()),
    })
}
