//! Publishes whether this node is lossy. See `detector::loss` for the estimate.

use alloc::boxed::Box;

use crate::detector::loss::LossMeter;
use crate::members::MemberIndex;
use crate::members::registers::LOSSY;
use crate::members::view::Member;
use crate::node::Node;
use crate::node::commands::JournalInput;

/// # Packet loss
impl Node {
    /// Measures the packet loss of this node with the probes that it sends anyway, and tells the other members while it is
    /// [lossy](Member::is_lossy). That changes no failure detection, timer or route. The builders of the adapters call this.
    pub fn report_loss(&mut self) {
        self.record(self.cx.now, &JournalInput::ReportLoss);
        self.detector.loss.get_or_insert_with(|| Box::new(LossMeter::new()));
    }

    /// Returns the share of this node's pings that got no direct ack in the last 120 probe intervals, from 0 to 1. It ignores
    /// the target with the most losses, and probes without any answer, so it underestimates a loss of 80 % or more.
    ///
    /// `None` without [`report_loss`](Self::report_loss), and until two other members have answered. Each other zone counts as
    /// one member.
    #[must_use]
    pub fn packet_loss(&self) -> Option<f64> {
        self.detector.loss.as_ref()?.estimate(self.cx.now, self.cx.config.probe_interval)
    }

    /// Returns the live members that are [lossy](Member::is_lossy), which may include this node. O(n).
    pub fn lossy_members(&self) -> impl Iterator<Item = Member<'_>> {
        self.members().filter(Member::is_lossy)
    }

    /// Returns whether this node is [lossy](Member::is_lossy). It is cheaper than the query of its own member.
    #[must_use]
    pub fn is_lossy(&self) -> bool {
        self.detector.loss.as_ref().is_some_and(|meter| meter.is_reported)
    }

    /// Starts or ends the report after a probe.
    pub(super) fn update_loss_report(&mut self) {
        let Some(meter) = &mut self.detector.loss else { return };
        if !meter.take_change() {
            return;
        }
        let cx = &self.cx;
        let reports_loss =
            |index| cx.table.get(index).is_some_and(|row| Member::new(row, &cx.registers).is_lossy());
        let zone = cx.table.zone_of(MemberIndex::LOCAL);
        let has_neighbours = cx.table.others().members(zone).is_some_and(|members| members.len() > 0);
        // A node without peers stops probing, so nothing would end its report later.
        let is_lossy = !cx.table.others().is_empty()
            && meter.is_lossy(cx.now, cx.config.probe_interval, has_neighbours, reports_loss);
        self.set_loss_report(is_lossy);
    }

    /// Returns whether the report has changed. It fails if the registers are full, and is then tried again after the next loss.
    pub(super) fn set_loss_report(&mut self, is_lossy: bool) -> bool {
        if is_lossy == self.is_lossy()
            || self.write_register(self.cx.now, LOSSY, is_lossy.then_some(&[])).is_err()
        {
            return false;
        }
        if let Some(meter) = &mut self.detector.loss {
            meter.is_reported = is_lossy;
        }
        true
    }
}
