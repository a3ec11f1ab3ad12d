//! Creates a node, and looks up its members.

use alloc::collections::{BTreeSet, VecDeque};

use swim_codec::{Headers, Incarnation, KeyMismatches, Keyring, MemberId, Status};

use crate::channels::Channels;
use crate::config::{Config, ConfigError, Local, validate_addr};
use crate::context::Context;
use crate::detector::Detector;
use crate::detector::watch::Watches;
use crate::limits::{BadSignatureLimit, BadTagLimit, IntroductionLimit, RateLimit};
use crate::machine::Instant;
use crate::members::row::Belief;
use crate::members::view::{Member, Members};
use crate::members::{MemberIndex, Table};
use crate::node::handoff::Handoff;
use crate::node::{LAST, Node};
use crate::refutation::Refutation;
use crate::replay::ReplayProtection;
use crate::rng::{Rng, first_sequence};
use crate::sync::Sync;
use crate::timers::Timer;
use crate::verify::Verify;

/// # Creating a node
impl Node {
    /// Creates a node without other members.
    ///
    /// `seed` determines every random choice. Take it from the operating system, or from a test.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] names the field of `config` that is out of range, or rejects an address in `local` to which
    /// nothing can be sent.
    pub fn new(
        config: Config,
        local: Local,
        keyring: Keyring,
        seed: [u8; 32],
        now: Instant,
    ) -> Result<Self, ConfigError> {
        config.validate()?;
        let local = Local { addr: local.addr.canonical(), ..local };
        validate_addr(&local.addr)?;
        let now = now.min(LAST);
        let mut rng = Rng::new(seed);
        let belief = Belief {
            addr: local.addr,
            epoch: local.epoch,
            incarnation: Incarnation::default(),
            status: Status::Alive,
        };
        let table = Table::new(local.cluster, local.name, belief, now, &mut rng);
        let replay = ReplayProtection::new(config.max_members, &mut rng);
        let introductions = IntroductionLimit::new(now, &mut rng);
        let headers = Headers::new(local.cluster, table.local().id, local.epoch, first_sequence(seed));
        let mut cx = Context::new(config, local.cluster, keyring, headers, table, now, rng);
        cx.announce_arrival(MemberIndex::LOCAL);
        let heal_interval = cx.config.heal_interval;
        cx.timers.set(Timer::Heal, now + heal_interval / 2 + cx.rng.duration_up_to(heal_interval));
        let mut node = Self {
            cx,
            detector: Detector::default(),
            watches: Watches::default(),
            sync: Sync::new(),
            verify: Verify::default(),
            refutation: Refutation::default(),
            inbound: super::inbound::Inbound::default(),
            channels: Channels::default(),
            handoff: Handoff::Idle,
            recent_tags: super::RecentTags::default(),
            leave_confirmed_by: BTreeSet::new(),
            introductions,
            subject_pings: RateLimit::default(),
            replay,
            has_links: false,
            accepted_links: VecDeque::new(),
            payloads: VecDeque::new(),
            bad_tags: BadTagLimit::default(),
            bad_signatures: BadSignatureLimit::default(),
            mismatches: KeyMismatches::default(),
            journal: None,
        };
        node.publish_identity();
        Ok(node)
    }
}

/// # Members
impl Node {
    /// Returns the live and suspect members, this node first (until it leaves). O(1) for each.
    #[must_use]
    pub fn members(&self) -> Members<'_> {
        Members::new(&self.cx.table, &self.cx.registers)
    }

    /// Returns the members that have failed or left and are not forgotten yet.
    pub fn departed(&self) -> impl Iterator<Item = Member<'_>> {
        let rows = self.cx.table.departed().iter().filter_map(|&index| self.cx.table.get(index));
        rows.filter(|row| row.announced).map(|row| Member::new(row, &self.cx.registers))
    }

    /// Returns a member by its name, in any state. O(1).
    #[must_use]
    pub fn member(&self, name: &str) -> Option<Member<'_>> {
        self.announced(self.cx.table.find(name))
    }

    /// Returns a member by its id, in any state. O(1).
    #[must_use]
    pub fn member_by_id(&self, id: MemberId) -> Option<Member<'_>> {
        self.announced(self.cx.table.find_id(id))
    }

    pub(super) fn announced(&self, index: Option<MemberIndex>) -> Option<Member<'_>> {
        let row = self.cx.table.get(index?)?;
        row.announced.then(|| Member::new(row, &self.cx.registers))
    }

    /// Returns this node as a member.
    #[must_use]
    pub fn local(&self) -> Member<'_> {
        Member::new(self.cx.table.local(), &self.cx.registers)
    }
}
