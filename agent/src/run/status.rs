//! Reports the condition of the node: its members and counters on SIGUSR1, troubles when they begin and end, and a
//! recording that has stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;
use serde_json::json;
use smol::Timer;
use swim_core::{Entry, Instant, Node, Roster};
use swim_driver::internal::lost_address;
use swim_trace::Recording;

use crate::adapter::Handle;
use crate::json;
use crate::overrides::KeyOverrides;
use crate::registers::{SERVICE_PREFIX, is_tag};
use crate::reports::Feed;
use crate::reports::output::Output;
use crate::run::hidden::HiddenLines;
use crate::serf_events::{Audience, SerfEvent};
use crate::sync::Hub;
use crate::tasks;
use crate::text::{self, Label, Line, printable};
use crate::time::format_duration;
use crate::trouble::{TROUBLE, TROUBLES_MAX, Trouble, TroubleKind, Troubles};

const INTERVAL: Duration = Duration::from_secs(1);
/// Time in which an operator can add a new key to the key file after `swim keys use` has activated it.
const KEY_FILE_GRACE: Duration = Duration::from_secs(30);
/// Flap damping: if a trouble recurs within this time, its next end is reported only after it has been absent this
/// long.
const FLAPPING: Duration = Duration::from_secs(120);

/// Queues the members and counters for output.
pub(super) fn print_members(handle: &Handle, output: &Output) {
    let io = handle.stats();
    let (roster, stats) = handle.with_node(|node| (Roster::of(node), node.stats().clone()));
    let member_line = |entry: &Entry| {
        let registers = entry.registers.iter().filter(|(key, _)| is_tag(key));
        let registers: Vec<_> = registers.map(|(key, value)| text::assignment(key, Some(value))).collect();
        let state = format!("{:?}", entry.peer.state).to_lowercase();
        let detail = format!("{:<21}  {state}  {}", entry.peer.addr.to_string(), registers.join(", "));
        Line::new(Label::plain("member"), text::show(&entry.peer.name), detail)
    };
    let lines = || {
        let total = format!("{}; {}", text::count(roster.len(), "member"), text::summary(&stats));
        roster.members().map(member_line).chain([Line::new(Label::plain("status"), "", total)]).collect()
    };
    let object = || {
        vec![json::object(json!({
            "event": "status",
            "members": roster.len(),
            "roster": json::roster(&roster),
            "stats": json::stats(&stats, &io),
        }))]
    };
    output.queue_all(lines, object);
}

/// Warns if the recording stops, for example because it has reached its limit or the disk is full.
pub(super) fn watch_recording(recording: Recording, output: Output) {
    tasks::spawn(async move {
        loop {
            Timer::after(INTERVAL).await;
            if let Some(why) = recording.stopped() {
                let why = why.to_string();
                let line = || {
                    Line::new(
                        Label::warning("not recorded"),
                        "",
                        format!("{why}. The node continues without it"),
                    )
                };
                return output
                    .queue(line, || json::object(json!({"event": "recording_stopped", "reason": why})));
            }
        }
    })
    .detach();
}

/// Warns if the first join finds nobody while the state has instances of other members, which no list of members shows.
pub(super) async fn warn_of_missing_members(handle: Handle, keep_silent: Option<Duration>) {
    if keep_silent == Some(Duration::ZERO) {
        return;
    }
    let _may_have_failed = handle.joined().await;
    let warning = handle.with_node(|node| {
        let tombstone = node.config().tombstone;
        let names: BTreeSet<_> = node
            .missing()
            .filter(|member| member.registers().any(|(key, _)| key.starts_with(SERVICE_PREFIX)))
            .map(|member| member.name().as_str())
            .collect();
        (!names.is_empty() && !node.contact().knows_cluster() && !node.has_left()).then(|| {
            format!(
                "earlier members do not respond ({}). This node may be cut off, so it keeps their instances of services \
                 for {}; if one will not return, run `swim force-leave NAME --prune`",
                text::abbreviate(names.into_iter()),
                format_duration(keep_silent.map_or(tombstone, |time| time.min(tombstone)))
            )
        })
    });
    if let Some(warning) = warning {
        tracing::warn!("{warning}");
    }
}

/// Publishes the beginning and the end of each trouble, until the node has left.
pub(super) fn watch_troubles(
    troubles: Troubles,
    hidden: HiddenLines,
    keys: KeyOverrides,
    events: Hub<SerfEvent>,
    feed: Feed,
    output: Output,
) {
    tasks::spawn(async move {
        let handle = troubles.handle().clone();
        let mut changes = TroubleEvents::default();
        let mut key_file_matched = handle.now();
        loop {
            if keys.is_active_key_configured() {
                key_file_matched = handle.now();
            }
            let is_outdated = handle.now().since(key_file_matched) > KEY_FILE_GRACE;
            troubles.report(TroubleKind::KeyFile, "", is_outdated.then(String::new));
            troubles.report(TroubleKind::Unreachable, "", lost_address(handle.local_addr()));
            troubles.report(TroubleKind::Busy, "", lack_of_descriptors());
            let current = troubles.with_symptoms();
            // A node that has left does not see any troubles, but they have not ended.
            if handle.with_node(Node::has_left) {
                return;
            }
            let print = |trouble: &Trouble, begins: bool| {
                // The session prints a line for the events behind other troubles, unless a zone was lost then.
                let is_failure = begins && trouble.kind == TroubleKind::Failed;
                if trouble.kind.info().is_printed || (is_failure && hidden.reveal(&trouble.member)) {
                    print_trouble(trouble, begins, &feed, &output);
                }
            };
            for event in changes.update(handle.now(), current, print) {
                events.publish(&Arc::new(event));
            }
            Timer::after(INTERVAL).await;
        }
    })
    .detach();
}

/// Returns the cause and the cure if this process cannot open another socket.
fn lack_of_descriptors() -> Option<String> {
    let error = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).err()?;
    let cause = "it has no free file descriptor; raise LimitNOFILE= of the service, or `ulimit -n`";
    (Errno::from_io_error(&error) == Some(Errno::MFILE)).then(|| cause.into())
}

fn print_trouble(trouble: &Trouble, begins: bool, feed: &Feed, output: &Output) {
    let line = || {
        let (label, text) = match begins {
            true => (Label::bad(TROUBLE), trouble.text()),
            false => (Label::good("resolved"), trouble.title()),
        };
        Line::new(label, printable(&trouble.member), printable(&text))
    };
    let object = || {
        let fields = json::object(trouble.object());
        json::with(json::with(fields, "event", json!(TROUBLE)), "begins", json!(begins))
    };
    output.log(feed, line, object);
}

/// Turns the lists of current troubles into events for handlers.
#[derive(Default)]
pub(crate) struct TroubleEvents {
    shown: Debounce,
    with_symptoms: Debounce,
}

impl TroubleEvents {
    /// Calls `show` with each trouble that begins or clears for people, who see no symptoms.
    pub(crate) fn update(
        &mut self,
        now: Instant,
        current: Vec<Trouble>,
        show: impl Fn(&Trouble, bool),
    ) -> Vec<SerfEvent> {
        let mut events = Vec::new();
        let without_symptoms = current.iter().filter(|trouble| !trouble.is_symptom).cloned().collect();
        for (trouble, begins) in self.shown.update(now, without_symptoms) {
            show(&trouble, begins);
            if !trouble.kind.is_advisory() {
                events.push(SerfEvent::Trouble { trouble, begins, audience: Audience::AllKinds });
            }
        }
        for (trouble, begins) in self.with_symptoms.update(now, current) {
            events.push(SerfEvent::Trouble { trouble, begins, audience: Audience::OneKind });
        }
        events
    }
}

/// Keeps flapping troubles from flooding operators.
#[derive(Default)]
struct Debounce(BTreeMap<Trouble, Phase>);

/// The last report about a trouble.
#[derive(Clone, Copy)]
enum Phase {
    Begun {
        /// The trouble had ended shortly before.
        is_flapping: bool,
        last_seen: Instant,
    },
    Ended {
        at: Instant,
    },
}

impl Debounce {
    /// Returns the troubles to report, each with whether it begins. A list of `TROUBLES_MAX` may be incomplete, so it
    /// does not end any.
    fn update(&mut self, now: Instant, troubles: Vec<Trouble>) -> Vec<(Trouble, bool)> {
        let is_full = troubles.len() >= TROUBLES_MAX;
        let mut changes = Vec::new();
        for trouble in troubles {
            let phase = match self.0.get(&trouble) {
                Some(Phase::Begun { is_flapping, .. }) => {
                    Phase::Begun { is_flapping: *is_flapping, last_seen: now }
                }
                None if self.0.len() >= TROUBLES_MAX => continue,
                ended => {
                    changes.push((trouble.clone(), true));
                    Phase::Begun { is_flapping: ended.is_some(), last_seen: now }
                }
            };
            self.0.insert(trouble, phase);
        }
        self.0.retain(|trouble, phase| match *phase {
            Phase::Begun { last_seen, .. } if last_seen == now || is_full => true,
            Phase::Begun { is_flapping: true, last_seen } if now.since(last_seen) < FLAPPING => true,
            Phase::Begun { .. } => {
                changes.push((trouble.clone(), false));
                *phase = Phase::Ended { at: now };
                true
            }
            Phase::Ended { at } => now.since(at) < FLAPPING,
        });
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(members: std::ops::Range<usize>) -> Vec<Trouble> {
        members.map(|number| Trouble::new(TroubleKind::Failed, format!("{number:04}"))).collect()
    }

    fn after(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn each_trouble_is_reported_when_it_begins_and_when_it_ends() {
        let mut debounce = Debounce::default();
        let mut words = |at, now| -> Vec<String> {
            let changes = debounce.update(after(at), now).into_iter();
            changes.map(|(trouble, begins)| format!("{} {begins}", trouble.member)).collect()
        };
        assert_eq!(words(1, failed(1..3)), ["0001 true", "0002 true"]);
        assert_eq!(words(2, failed(1..3)), [""; 0]);
        assert_eq!(words(3, failed(2..4)), ["0003 true", "0001 false"]);
        assert_eq!(words(4, Vec::new()), ["0002 false", "0003 false"]);
    }

    #[test]
    fn a_trouble_that_flaps_for_an_hour_is_reported_twice() {
        let mut debounce = Debounce::default();
        let is_present = |at: u64| at < 3_600 && at % 50 < 30;
        let reports =
            (0..4_000).flat_map(|at| debounce.update(after(at), failed(0..usize::from(is_present(at)))));
        assert_eq!(reports.map(|(_, begins)| begins).collect::<Vec<_>>(), [true, false, true, false]);
    }

    #[test]
    fn a_handler_of_all_troubles_also_gets_the_advisory_ones_that_it_names() {
        let kinds = [TroubleKind::Failed, TroubleKind::Lossy, TroubleKind::Flapping];
        let events = TroubleEvents::default().update(
            after(1),
            kinds.map(|kind| Trouble::new(kind, "a")).into(),
            |_, _| {},
        );
        let runs = |events_of_rule: &str| {
            let rule: crate::config::Rule = format!("{events_of_rule}=x").parse().expect("a rule");
            events.iter().filter(|event| rule.matches(event)).count()
        };
        let rules = [
            "trouble",
            "trouble,trouble:failed",
            "trouble,trouble:lossy",
            "trouble,trouble:lossy,trouble:flapping",
        ];
        assert_eq!(rules.map(runs), [1, 1, 2, 3]);
    }

    #[test]
    fn a_full_list_does_not_end_troubles() {
        let mut debounce = Debounce::default();
        assert_eq!(debounce.update(after(1), failed(100..100 + TROUBLES_MAX)).len(), TROUBLES_MAX);
        assert_eq!(debounce.update(after(2), failed(0..TROUBLES_MAX)), []);
        assert_eq!(debounce.update(after(3), failed(100..101)).len(), TROUBLES_MAX - 1);
    }
}
