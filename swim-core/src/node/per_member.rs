//! State about other members, and when it ends.
//!
//! [`Detector::update_member`] applies each restart, return and departure, and [`Detector::forget_member`] the end of a tombstone.
//! The parts that the detector cannot reach follow in [`Node::release_forgotten`]. The functions that remove a member name each
//! field of their owners, so a new one does not compile until it has its place below.
//!
//! | state | restart | return in the same epoch | failure or leave | end of the tombstone |
//! |---|---|---|---|---|
//! | registers, zone | removed | kept | kept | removed |
//! | seen exit, refusing firewall | cleared | the exit is cleared | kept | removed |
//! | dismissal; any response clears it, too | cleared | cleared | kept | removed |
//! | blocked datagrams, detours, coordinate, round trips | kept ¹ | kept | kept | removed |
//! | time of the last restart | set | kept | kept | removed |
//! | false alarms | kept ¹ | added | kept | removed |
//! | suspicion | ends | – | ends | – |
//! | queued gossip | replaced | replaced | replaced | removed |
//! | recently departed | kept | kept | added | removed |
//! | missing member | removed | removed | removed by a leave | added if it was silent ² |
//! | lost address | kept | kept | kept | added if it had failed ² |
//! | certificate | no longer mutual | kept | kept | removed |
//! | replay window | replaced by the next echo | kept | kept ³ | removed |
//! | plain sender that accepts sealed frames | kept: a challenge corrects it | kept | kept | removed |
//! | watch, check of an exit | end: they name their epoch | renewed | end | – |
//! | probe, check of a claim | ignored: they name their claim | ignored | ignored | time out |
//! | confirmation of this node's leave, member tried for custody | kept ⁴ | kept | kept | kept |
//!
//! The rest is a single entry or a short list that later ones replace within seconds: the last sender, ack, probers and accuser, awaited
//! digests and pings, the member at a seed, rate limits, and the pings of the loss meter. Each use checks the entry against the table.
//!
//! ¹ They describe the host and its network, which a restart does not change. The next acks or some time correct them.
//! ² On purpose, within their limits: see [`contact`](crate::contact) and [`LostAddresses`](crate::members::departed::LostAddresses).
//! ³ It rejects recordings of the member. Without it, they are challenged.
//! ⁴ They exist only for the seconds of a leave.
//!
//! [`Detector::update_member`]: crate::detector::Detector::update_member
//! [`Detector::forget_member`]: crate::detector::Detector::forget_member

use core::mem;

use crate::node::Node;

impl Node {
    /// Removes the rest of the state about the members that the table has dropped.
    #[cold]
    pub(super) fn release_forgotten(&mut self) {
        let Self {
            cx,
            replay,
            // It has dropped them.
            detector: _,
            // Their entries end by themselves.
            watches: _,
            sync: _,
            verify: _,
            channels: _,
            leave_confirmed_by: _,
            introductions: _,
            mismatches: _,
            accepted_links: _,
            payloads: _,
            inbound: _,
            // Nothing about a member.
            refutation: _,
            handoff: _,
            recent_tags: _,
            subject_pings: _,
            has_links: _,
            bad_tags: _,
            bad_signatures: _,
            journal: _,
        } = self;
        for member in mem::take(&mut cx.forgotten) {
            // The same input may have added it again.
            if cx.table.find_id(member).is_none() {
                replay.forget(member);
            }
        }
    }
}
