//! Metrics of a member, in the text format of Prometheus.

use alloc::format;
use alloc::string::{String, ToString as _};
use core::fmt::{Display, Write as _};

use swim_codec::{Name, State};

use crate::node::Node;
use crate::stats::Histogram;

/// Metrics in the text format of Prometheus, each with its type, help and samples.
#[derive(Clone, Debug, Default)]
pub struct Metrics(String);

/// Type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum MetricKind {
    /// The value only increases.
    Counter,
    /// The value increases and decreases.
    Gauge,
}

impl Metrics {
    /// Starts with a metric that identifies the member, its cluster and the version of the library.
    #[must_use]
    pub fn new(cluster: &str, name: &Name) -> Self {
        let mut metrics = Self::default();
        let labels = [("name", name.as_str()), ("cluster", cluster), ("version", env!("CARGO_PKG_VERSION"))];
        metrics.all(
            "swim_info",
            MetricKind::Gauge,
            "The node, its cluster and its version; always 1",
            [(labels, 1)],
        );
        metrics
    }

    /// Adds a metric with one value.
    pub fn one(&mut self, name: &str, kind: MetricKind, help: &str, value: impl Display) {
        self.all(name, kind, help, [([("", ""); 0], value)]);
    }

    /// Adds a metric with one label, and a value for each value of the label.
    pub fn each<L: AsRef<str>, V: Display>(
        &mut self,
        name: &str,
        kind: MetricKind,
        help: &str,
        label: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) {
        self.all(name, kind, help, samples.into_iter().map(|(value, sample)| ([(label, value)], sample)));
    }

    /// Adds a metric with any labels.
    pub fn all<'l, L: AsRef<str>, V: Display>(
        &mut self,
        name: &str,
        kind: MetricKind,
        help: &str,
        samples: impl IntoIterator<Item = (impl IntoIterator<Item = (&'l str, L)>, V)>,
    ) {
        let kind = match kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
        };
        self.begin(name, kind, help);
        for (labels, sample) in samples {
            self.sample(name, labels, sample);
        }
    }

    /// Adds a histogram of times.
    pub fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) {
        self.begin(name, "histogram", help);
        self.buckets(name, None, histogram);
    }

    /// Adds a histogram of times for each value of a label.
    pub fn histograms<'h>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        histograms: impl IntoIterator<Item = (&'h str, &'h Histogram)>,
    ) {
        self.begin(name, "histogram", help);
        for (value, histogram) in histograms {
            self.buckets(name, Some((label, value)), histogram);
        }
    }

    fn buckets(&mut self, name: &str, label: Option<(&str, &str)>, histogram: &Histogram) {
        let bounds = histogram.buckets().map(|(bound, count)| (bound.as_secs_f64().to_string(), count));
        for (bound, count) in bounds.chain([("+Inf".to_string(), histogram.count())]) {
            self.sample(&format!("{name}_bucket"), label.into_iter().chain([("le", bound.as_str())]), count);
        }
        self.sample(&format!("{name}_sum"), label, histogram.sum().as_secs_f64());
        self.sample(&format!("{name}_count"), label, histogram.count());
    }

    fn sample<'l>(
        &mut self,
        name: &str,
        labels: impl IntoIterator<Item = (&'l str, impl AsRef<str>)>,
        sample: impl Display,
    ) {
        self.0.push_str(name);
        let mut before = '{';
        for (label, value) in labels {
            let escaped = value.as_ref().replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            let _ = write!(self.0, "{before}{label}=\"{escaped}\"");
            before = ',';
        }
        self.0.push_str(if before == ',' { "} " } else { " " });
        let _ = writeln!(self.0, "{sample}");
    }

    fn begin(&mut self, name: &str, kind: &str, help: &str) {
        let _ = write!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
    }

    /// Returns the text.
    #[must_use]
    pub fn into_string(self) -> String {
        self.0
    }
}

/// Returns the name of a state in metrics.
const fn state_label(state: State) -> &'static str {
    match state {
        State::Alive => "alive",
        State::Suspect => "suspect",
        State::Dead => "failed",
        State::Left => "left",
    }
}

/// # Prometheus metrics
impl Node {
    /// Adds the metrics of this node to others.
    pub fn add_metrics(&self, metrics: &mut Metrics) {
        use MetricKind::{Counter, Gauge};

        let (stats, load) = (self.stats(), self.load());
        let mut members =
            [State::Alive, State::Suspect, State::Dead, State::Left].map(|state| (state, 0_u64));
        for member in self.members().chain(self.departed()) {
            let state = if member.is_dismissed() { State::Left } else { member.state() };
            members.iter_mut().filter(|(known, _)| *known == state).for_each(|(_, count)| *count += 1);
        }
        metrics.each(
            "swim_members",
            Gauge,
            "Members by state, this node included",
            "state",
            members.map(|(state, count)| (state_label(state), count)),
        );
        metrics.one(
            "swim_health_score",
            Gauge,
            "Lifeguard's local health score: 0 is healthy; each point adds the configured timeout of probes once more",
            self.health(),
        );
        metrics.one(
            "swim_packet_loss_ratio",
            Gauge,
            "Share of this node's recent pings that got no direct ack, without the worst target; 0 if it is unknown",
            self.packet_loss().unwrap_or(0.0),
        );
        metrics.one(
            "swim_lossy",
            Gauge,
            "1 while this node reports lasting packet loss",
            u8::from(self.is_lossy()),
        );
        metrics.one(
            "swim_late_seconds_total",
            Counter,
            "Total delay of the node's timers, caused by a lack of processor time",
            stats.late.as_secs_f64(),
        );

        let mut count = |name, help, value: u64| metrics.one(name, Counter, help, value);
        count("swim_probes_total", "Probes started", stats.probes);
        count(
            "swim_probes_indirect_total",
            "Probes that asked other members for indirect pings",
            stats.probes_indirect,
        );
        count(
            "swim_probes_by_stream_total",
            "Probes for which a TCP connection was opened",
            stats.probes_by_stream,
        );
        count("swim_probes_failed_total", "Probes without an ack", stats.probes_failed);
        count("swim_refutations_total", "Suspicions of this node that it refuted", stats.refutations);
        count("swim_syncs_total", "Tables of members that were exchanged over a stream", stats.syncs);
        metrics.histogram(
            "swim_round_trip_seconds",
            "Round trips of pings that were answered directly",
            &stats.round_trips,
        );

        metrics.each(
            "swim_queue_length",
            Gauge,
            "Length of the node's queues: updates to gossip, and work in progress",
            "queue",
            [
                ("claims", load.claims),
                ("registers", load.registers),
                ("streams", load.streams),
                ("relays", load.relays),
                ("deadlines", load.deadlines),
            ],
        );
        metrics.each(
            "swim_datagrams_total",
            Counter,
            "Datagrams of the protocol",
            "direction",
            [("sent", stats.datagrams_sent), ("received", stats.datagrams_received)],
        );
        metrics.each(
            "swim_datagram_bytes_total",
            Counter,
            "Bytes of the datagrams of the protocol",
            "direction",
            [("sent", stats.datagram_bytes_sent), ("received", stats.datagram_bytes_received)],
        );
        metrics.one(
            "swim_other_zone_bytes_total",
            Counter,
            "Bytes of datagrams that were sent to members in other zones",
            stats.other_zone_bytes_sent,
        );
        metrics.each(
            "swim_dropped_total",
            Counter,
            "Received frames and messages that the node dropped, by reason",
            "reason",
            stats.drops().map(|(reason, count)| (reason.as_str().replace(' ', "_"), count)),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sample_is_a_line_with_its_labels() {
        let mut metrics = Metrics::default();
        metrics.one("a", MetricKind::Counter, "One", 1);
        metrics.all("b", MetricKind::Gauge, "Two", [([("x", "1"), ("y", "2")], 0.5)]);
        let expected =
            "# HELP a One\n# TYPE a counter\na 1\n# HELP b Two\n# TYPE b gauge\nb{x=\"1\",y=\"2\"} 0.5\n";
        assert_eq!(metrics.into_string(), expected);
    }

    #[test]
    fn a_name_cannot_end_its_label() {
        let mut metrics = Metrics::default();
        metrics.each("m", MetricKind::Gauge, "Help", "name", [("a\"} 1\nb\\", 2)]);
        assert_eq!(metrics.into_string(), "# HELP m Help\n# TYPE m gauge\nm{name=\"a\\\"} 1\\nb\\\\\"} 2\n");
    }
}
