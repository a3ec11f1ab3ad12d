//! The interface between links and the node: frames, and the node's view of other members.
//!
//! Links use the node only through these traits, so that a model can copy their whole state at each step.

use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{FrameWriter, LinkMessages};
use swim_core::internal::{BrokenLink, NodeInternals};
use swim_core::{Addr, Epoch, Instant, Member, MemberId, Node, State, StreamId};

use super::packet::PACKET_MAX;
use crate::owners::mix;
use crate::subscriptions::{can_talk, is_leaving};
use crate::version::has_other_version;

/// The node below the links. See the methods of [`Node`].
pub(crate) trait Transport {
    type Wire: Wire;
    const PACKET_MAX: usize;

    fn dial_link(&mut self, peer: MemberId) -> Option<(Self::Wire, Addr)>;
    fn link_frame<'a>(&'a mut self, wire: &mut Self::Wire, buf: &'a mut Vec<u8>) -> Option<FrameWriter<'a>>;
    fn read_link<'a, 'b: 'a>(
        &mut self,
        wire: &'a mut Self::Wire,
        input: &mut &'b mut [u8],
    ) -> Result<Option<LinkMessages<'a>>, BrokenLink>;
    fn random(&mut self) -> u64;
    /// Returns a number that no other process of this member gets.
    fn draw_run(&mut self) -> u64;
    fn uptime(&self, now: Instant) -> Duration;
    fn round_trip(&self, member: MemberId) -> Option<Duration>;
    fn listed(&self, member: MemberId) -> Option<Listed>;
    /// Returns the other members that can relay.
    fn relays(&self) -> Vec<MemberId>;
    fn addr_of(&self, member: MemberId) -> Option<Addr>;
    fn local_addr(&self) -> Addr;
}

/// A member in the node's table.
#[derive(Clone, Copy)]
pub(crate) struct Listed {
    /// One with another version of messaging counts as left.
    pub(super) state: State,
    pub(super) since: Instant,
    pub(super) epoch: Epoch,
    pub(super) is_banned: bool,
    pub(super) is_leaving: bool,
    /// Whether it has announced messaging. That can arrive after its first request.
    pub(super) talks: bool,
}

impl Listed {
    pub(super) fn is_live(self) -> bool {
        self.state <= State::Suspect
    }
}

/// The framing of one link. See the methods of [`swim_core::internal::Link`].
pub(crate) trait Wire {
    fn stream(&self) -> StreamId;
    fn peer(&self) -> MemberId;
    fn epoch(&self) -> Epoch;
    fn is_proven(&self) -> bool;
    fn is_ready(&self) -> bool;
}

impl Transport for Node {
    type Wire = swim_core::internal::Link;
    const PACKET_MAX: usize = PACKET_MAX;

    fn dial_link(&mut self, peer: MemberId) -> Option<(Self::Wire, Addr)> {
        NodeInternals::dial_link(self, peer)
    }

    #[inline]
    fn link_frame<'a>(&'a mut self, wire: &mut Self::Wire, buf: &'a mut Vec<u8>) -> Option<FrameWriter<'a>> {
        NodeInternals::link_frame(self, wire, buf)
    }

    #[inline]
    fn read_link<'a, 'b: 'a>(
        &mut self,
        wire: &'a mut Self::Wire,
        input: &mut &'b mut [u8],
    ) -> Result<Option<LinkMessages<'a>>, BrokenLink> {
        NodeInternals::read_link(self, wire, input)
    }

    fn random(&mut self) -> u64 {
        NodeInternals::random(self)
    }

    fn draw_run(&mut self) -> u64 {
        // With the epoch, because a custom loop may pass the same seed at each start.
        NodeInternals::random(self) ^ mix(self.local().epoch().get())
    }

    fn uptime(&self, now: Instant) -> Duration {
        now.since(NodeInternals::started(self))
    }

    fn round_trip(&self, member: MemberId) -> Option<Duration> {
        Self::round_trip(self, member)
    }

    fn listed(&self, id: MemberId) -> Option<Listed> {
        let member = self.member_by_id(id)?;
        Some(Listed {
            state: if has_other_version(&member) { State::Left } else { member.state() },
            since: member.since(),
            epoch: member.epoch(),
            is_banned: member.state() == State::Dead && self.is_banned(id),
            is_leaving: is_leaving(&member),
            talks: can_talk(&member),
        })
    }

    fn relays(&self) -> Vec<MemberId> {
        let can_relay =
            |member: &Member<'_>| member.state() == State::Alive && can_talk(member) && !is_leaving(member);
        // The first one is this member.
        self.members().skip(1).filter(can_relay).map(|member| member.name().id()).collect()
    }

    fn addr_of(&self, member: MemberId) -> Option<Addr> {
        self.member_by_id(member).map(|member| member.addr())
    }

    fn local_addr(&self) -> Addr {
        self.local().addr()
    }
}

impl Wire for swim_core::internal::Link {
    fn stream(&self) -> StreamId {
        Self::stream(self)
    }

    fn peer(&self) -> MemberId {
        Self::peer(self)
    }

    fn epoch(&self) -> Epoch {
        Self::epoch(self)
    }

    fn is_proven(&self) -> bool {
        Self::is_proven(self)
    }

    fn is_ready(&self) -> bool {
        Self::is_ready(self)
    }
}
