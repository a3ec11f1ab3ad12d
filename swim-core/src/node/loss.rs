//! Publishes whether this node is lossy. See `detector::loss` for the estimate.

use alloc::boxed::Box;
use core::net::IpAddr;

use swim_codec::Addr;

use crate::context::Context;
use crate::detector::loss::{Host, LossMeter};
use crate::members::MemberIndex;
use crate::members::registers::{LOSSY, Register};
use crate::members::view::Member;
use crate::node::Node;
use crate::node::commands::JournalInput;
use crate::{REGISTER_BYTES_MAX, REGISTERS_MAX};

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
    ///
    /// If the other members span two more hosts or zones, each host counts as one member, and pings within the own host are
    /// ignored. A host is an IP address other than loopback.
    #[must_use]
    pub fn packet_loss(&self) -> Option<f64> {
        let (meter, cx) = (self.detector.loss.as_ref()?, &self.cx);
        let by_host = meter.estimate(cx.now, cx.config.probe_interval, hosts(cx));
        by_host.or_else(|| meter.estimate(cx.now, cx.config.probe_interval, |_| Host::Unknown))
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
        let host_of = hosts(cx);
        let neighbours = cx.table.others().members(zone);
        let has_neighbours = neighbours.is_some_and(|ring| {
            (0..ring.len()).filter_map(|place| ring.get(place)).any(|member| host_of(member) != Host::Own)
        });
        // A node without peers stops probing, so nothing would end its report later.
        let is_lossy = !cx.table.others().is_empty()
            && meter.is_lossy(cx.now, cx.config.probe_interval, has_neighbours, host_of, reports_loss);
        self.set_loss_report(is_lossy);
    }

    /// Withdraws the report if an own register fits without it. Returns whether it has.
    pub(super) fn withdraw_loss_report_for(&mut self, new: &Register) -> bool {
        // Tombstones give up their room, too.
        let (mut count, mut bytes) = (1, new.bytes());
        for (key, value) in self.local().registers() {
            if *key != *new.key && key != LOSSY {
                count += 1;
                bytes += key.len() + value.len();
            }
        }
        count <= REGISTERS_MAX && bytes <= REGISTER_BYTES_MAX && self.set_loss_report(false)
    }

    /// Returns whether the report has changed. It fails if the registers are full, and is then tried again after the next loss.
    fn set_loss_report(&mut self, is_lossy: bool) -> bool {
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

/// Returns a function that finds the host of a member.
fn hosts(cx: &Context) -> impl Fn(MemberIndex) -> Host + Copy {
    let ip_of = |member| cx.table.get(member).and_then(|row| host_address(&row.addr()));
    let own = ip_of(MemberIndex::LOCAL);
    // Behind a single address, members can only be compared with each other.
    let others = cx.table.others();
    let has_other_hosts =
        (0..others.len()).filter_map(|place| others.get(place)).any(|member| ip_of(member) != own);
    move |member| match ip_of(member).filter(|_| has_other_hosts) {
        None => Host::Unknown,
        Some(ip) if Some(ip) == own => Host::Own,
        Some(ip) => Host::At(ip),
    }
}

/// Returns `None` for loopback addresses and Unix sockets, which lead over no link.
fn host_address(addr: &Addr) -> Option<IpAddr> {
    addr.as_ip().map(|addr| addr.ip()).filter(|ip| !ip.is_loopback())
}
