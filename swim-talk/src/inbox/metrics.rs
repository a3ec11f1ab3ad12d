//! The metrics of each subscription and service, which show the topic that suffers.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use swim_core::{MetricKind, Metrics};

use super::{InboxQueue, Inboxes};

impl Inboxes {
    pub(crate) fn add_metrics(&self, metrics: &mut Metrics) {
        // Inboxes can have the same topics, and Prometheus rejects two samples with the same labels.
        let mut groups: BTreeMap<(String, &str), Vec<&InboxQueue>> = BTreeMap::new();
        for inbox in self.all.values() {
            let kind = if inbox.options.serves { "service" } else { "subscription" };
            groups.entry((inbox.label(), kind)).or_default().push(inbox);
        }
        let mut sum = |name, kind, help, value: fn(&InboxQueue) -> u64| {
            let samples = groups.iter().map(|((topic, kind), inboxes)| {
                let sum = inboxes.iter().copied().map(value).fold(0, u64::saturating_add);
                ([("topic", topic.as_str()), ("kind", kind)], sum)
            });
            metrics.all(name, kind, help, samples);
        };
        let (gauge, counter) = (MetricKind::Gauge, MetricKind::Counter);
        sum("swim_inbox_depth", gauge, "Messages and requests that wait in an inbox", InboxQueue::depth);
        sum(
            "swim_inbox_handled_total",
            counter,
            "Messages and requests that the program has taken",
            |inbox| inbox.handled,
        );
        sum("swim_inbox_missed_total", counter, "Messages that an inbox has missed", |inbox| {
            inbox.messages.missed
        });

        // The last service of a topic has taken over from the earlier ones.
        let services = groups.iter().filter_map(|((topic, _), inboxes)| {
            let last = inboxes.last().filter(|inbox| inbox.options.serves)?;
            Some((topic.as_str(), &last.latency))
        });
        let help = "Time from the arrival of a request until its handler has ended";
        metrics.histograms("swim_service_seconds", help, "topic", services);
    }
}
