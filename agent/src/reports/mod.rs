//! Reports of a running node, for its output, its log and any number of readers in the process.

pub(crate) mod members;
pub(crate) mod messages;
pub(crate) mod output;

use std::sync::Arc;
use std::time::SystemTime;

use serf_rpc::LogLevel;
use swim_core::{Entry, Fact, Member, Membership as _, MetricKind, Metrics};

use crate::adapter::Handle;
use crate::clock::today;
use crate::losses::Loss;
use crate::reports::messages::{Query, UserEvent};
use crate::sync::{Hub, Item, Latest, Mutex, Queue};
use crate::trouble::{Trouble, Troubles};

/// Maximum number of reports that wait for a reader. A slow reader loses the oldest ones, and learns their number.
/// A join brings one for each tag of each member, all at once.
const QUEUE_MAX: usize = 8_192;
/// Number of log lines that are kept for new readers of the log.
const LOG_MAX: usize = 512;

#[derive(Debug)]
pub(crate) enum Report {
    Membership(Membership),
    Event(UserEvent),
    /// Any reader can respond to it.
    Query(Arc<Query>),
    Log(LogLine),
}

/// An event of the cluster.
#[derive(Debug)]
pub(crate) struct Membership {
    pub(crate) fact: Fact,
    /// The member with its registers, even if it has just been removed; `None` if the fact is not about a member.
    pub(crate) member: Option<Entry>,
}

#[derive(Clone, Debug)]
pub(crate) struct LogLine {
    pub(crate) at: SystemTime,
    pub(crate) level: LogLevel,
    /// One line without control characters.
    pub(crate) text: String,
    /// The line without information that only this host should have, if it contains any.
    pub(crate) public: Option<String>,
}

impl LogLine {
    /// Returns the text for other hosts.
    pub(crate) fn public(&self) -> &str {
        self.public.as_ref().unwrap_or(&self.text)
    }
}

/// Distributes reports to their readers. Clones share their state.
#[derive(Clone)]
pub(crate) struct Feed {
    hub: Hub<Report>,
    log: Arc<Mutex<Latest<Arc<Report>>>>,
}

impl Default for Feed {
    fn default() -> Self {
        Self { hub: Hub::default(), log: Arc::new(Mutex::new(Latest::new(LOG_MAX))) }
    }
}

impl Item for Report {}

impl Feed {
    /// Returns all reports from now on, except lines of the log.
    pub(crate) fn subscribe(&self) -> Arc<Queue<Report>> {
        self.hub.subscribe(QUEUE_MAX, Some(Loss::Internal), |report| !matches!(report, Report::Log(_)))
    }

    /// Returns the last lines of the log from this level on, and then new ones.
    pub(crate) fn subscribe_to_log(&self, least: LogLevel) -> Arc<Queue<Report>> {
        let log = self.log.lock();
        let is_wanted = move |report: &Report| matches!(report, Report::Log(line) if line.level >= least);
        // A warning about lost lines would be another line for this reader.
        let lines = self.hub.subscribe(2 * LOG_MAX, None, is_wanted);
        log.all.iter().for_each(|line| lines.push(line));
        lines
    }

    /// Returns the last lines of the log, the oldest first.
    pub(crate) fn log(&self) -> Vec<Arc<Report>> {
        self.log.lock().all.iter().cloned().collect()
    }

    /// Sends a report to all readers without waiting for them.
    pub(crate) fn publish(&self, report: Report) {
        let (report, mut log) = (Arc::new(report), self.log.lock());
        if matches!(&*report, Report::Log(line) if line.level >= LogLevel::Info) {
            log.push(Arc::clone(&report));
        }
        self.hub.publish(&report);
    }

    pub(crate) fn log_line(&self, level: LogLevel, text: String) {
        self.publish(Report::Log(LogLine { at: today(), level, text, public: None }));
    }

    pub(crate) fn has_readers(&self) -> bool {
        self.hub.has_readers()
    }

    /// Ends the queues of all readers after the reports that wait in them.
    pub(crate) fn end(&self) {
        self.hub.end();
    }
}

/// Returns the metrics of a node for Prometheus.
pub(crate) fn node_metrics(handle: &Handle, cluster: &str, troubles: &Troubles) -> Metrics {
    let mut metrics = handle.with(|talk, _| {
        let mut metrics = Metrics::new(cluster, talk.node().local().name());
        talk.add_metrics(&mut metrics);
        metrics
    });
    handle.stats().add_metrics(&mut metrics);
    let (identified, bans) = handle.with_node(|node| {
        let identified = node.members().filter(Member::has_identity).count();
        (identified, node.keyring().bans().count())
    });
    let help = "Alive or suspected members with an identity";
    metrics.one("swim_members_with_identity", MetricKind::Gauge, help, identified);
    let help = "Members with a ban, including those that have returned with a new identity";
    metrics.one("swim_bans", MetricKind::Gauge, help, bans);
    let losses = Loss::ALL.map(|loss| (loss.as_str(), loss.total()));
    metrics.each("swim_events_lost_total", MetricKind::Counter, "Lost events by place", "place", losses);
    let series = troubles.series();
    metrics.all(
        "swim_trouble",
        MetricKind::Gauge,
        "Current troubles from the view of this node, with the affected member; always 1. Another trouble may explain a symptom",
        series.troubles.into_iter().map(|Trouble { kind, member, what, is_symptom, .. }| {
            let labels =
                [("cluster", cluster.to_owned()), ("kind", kind.as_str().into()), ("member", member)];
            let what = (!what.is_empty()).then_some(("what", what));
            let symptom = is_symptom.then(|| ("symptom", "true".into()));
            (labels.into_iter().chain(what).chain(symptom), 1)
        }),
    );
    metrics.all(
        "swim_member_missing",
        MetricKind::Gauge,
        "Members that this node does not reach while it is cut off, and that may be healthy; always 1",
        series.missing.into_iter().map(|member| ([("cluster", cluster.to_owned()), ("member", member)], 1)),
    );
    metrics
}

#[cfg(test)]
mod tests {
    use smol::future::block_on;

    use super::*;
    use crate::sync::Received;

    #[test]
    fn each_reader_has_room_for_the_tags_of_a_hundred_members() {
        let feed = Feed::default();
        let reports = feed.subscribe();
        let member = swim_core::Name::new("alice").expect("a name");
        for _ in 0..100 * 40 {
            let fact = Fact::Updated { member: member.clone(), key: "role".into(), value: None };
            feed.publish(Report::Membership(Membership { fact, member: None }));
        }
        assert_eq!(reports.with_waiting(|waiting| waiting.len()), 100 * 40);
    }

    #[test]
    fn a_new_reader_of_the_log_gets_the_last_lines_of_its_level() {
        let feed = Feed::default();
        for number in 0..LOG_MAX + 3 {
            feed.log_line(if number % 2 == 0 { LogLevel::Info } else { LogLevel::Warn }, number.to_string());
        }
        let [all, warnings] = [LogLevel::Trace, LogLevel::Warn].map(|least| feed.subscribe_to_log(least));
        feed.log_line(LogLevel::Err, "last".into());
        feed.end();
        let text = |received| match received {
            Received::Item(report) => match &*report {
                Report::Log(line) => line.text.clone(),
                other => panic!("{other:?} is not a line"),
            },
            Received::Missed(count) => panic!("{count} lines are lost"),
        };
        let lines = |queue: &Queue<Report>| -> Vec<String> {
            std::iter::from_fn(|| block_on(queue.next())).map(text).collect()
        };
        let (all, warnings) = (lines(&all), lines(&warnings));
        assert_eq!((all.len(), &*all[0], &*all[LOG_MAX]), (LOG_MAX + 1, "3", "last"));
        assert_eq!((&*warnings[0], &*warnings[1]), ("3", "5"));
    }
}
