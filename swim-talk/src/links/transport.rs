//! The interface between links and the node: frames, and the node's view of other members.
//!
//! Links use the node only through these traits, so that a model can copy their whole state at each step.

use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{FrameWriter, LinkMessages};
use swim_core::internal::{BrokenLink, NodeInternals};
use swim_core::{Addr, Epoch, MemberId, Node, State, StreamId};

/// The node below the links. See the methods of [`Node`].
pub(crate) trait Transport {
    type Wire: Wire;

    fn dial_link(&mut self, peer: MemberId) -> Option<(Self::Wire, Addr)>;
    fn link_frame<'a>(&'a mut self, wire: &mut Self::Wire, buf: &'a mut Vec<u8>) -> Option<FrameWriter<'a>>;
    fn read_link<'a, 'b: 'a>(
        &mut self,
        wire: &'a mut Self::Wire,
        input: &mut &'b mut [u8],
    ) -> Result<Option<LinkMessages<'a>>, BrokenLink>;
    fn random(&mut self) -> u64;
    fn round_trip(&self, member: MemberId) -> Option<Duration>;
    fn state_of(&self, member: MemberId) -> Option<State>;
    fn epoch_of(&self, member: MemberId) -> Option<Epoch>;
    fn addr_of(&self, member: MemberId) -> Option<Addr>;
    fn local_addr(&self) -> Addr;
}

/// The framing of one link. See the methods of [`swim_core::internal::Link`].
pub(crate) trait Wire {
    fn stream(&self) -> StreamId;
    fn id(&self) -> u64;
    fn peer(&self) -> MemberId;
    fn epoch(&self) -> Epoch;
    fn is_proven(&self) -> bool;
    fn is_ready(&self) -> bool;
    fn is_confirmed_by_peer(&self) -> bool;
}

impl Transport for Node {
    type Wire = swim_core::internal::Link;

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

    fn round_trip(&self, member: MemberId) -> Option<Duration> {
        Self::round_trip(self, member)
    }

    fn state_of(&self, member: MemberId) -> Option<State> {
        self.member_by_id(member).map(|member| member.state())
    }

    fn epoch_of(&self, member: MemberId) -> Option<Epoch> {
        self.member_by_id(member).map(|member| member.epoch())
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

    fn id(&self) -> u64 {
        Self::id(self)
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

    fn is_confirmed_by_peer(&self) -> bool {
        Self::is_confirmed_by_peer(self)
    }
}
