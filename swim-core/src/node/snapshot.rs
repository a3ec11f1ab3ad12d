//! Snapshots: the state that a node keeps for its next start.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{
    AddrRef, ChannelRecord, Claim, Epoch, Keyring, MemberId, Name, Origin, Proof, Record, Snapshot,
    SnapshotError, SnapshotWriter, State, Status,
};

use crate::channels::Standing;
use crate::config::{Config, ConfigError, Local};
use crate::contact::Absence;
use crate::context::all_bans;
use crate::event::Fact;
use crate::gossip::Relay;
use crate::machine::Instant;
use crate::members::MemberIndex;
use crate::members::channels::PER_MILLISECOND;
use crate::members::departed::ADDRESSES_MAX;
use crate::members::missing::{Cause, MissingMember};
use crate::members::registers::{LOSSY, Register, RegisterError, message_of};
use crate::members::row::{STAMP_FOLLOWED_MAX, claim_of};
use crate::node::Node;
use crate::timers::Timer;

/// What a node knows about a member of its snapshot.
///
/// For a dead member, it is stored as the accuser, which is not restored otherwise. A file that does not use these accusers
/// has only dead members that count as gone.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Saved {
    /// It was live when the node last heard any member. If it is dead, its accuser is [`NOBODY`].
    Live,
    /// It has been silent since this date, in seconds since 1970, or 0 if that is not known. Its accuser is the complement of that.
    Silent(u32),
    /// It does not run. If it is dead, it has any other accuser.
    Gone,
}

const NOBODY: MemberId = MemberId::from_bytes([0; 8]);

impl Saved {
    fn read(claim: &Claim<'_>) -> Self {
        match claim.status {
            Status::Alive | Status::Suspect { .. } => Self::Live,
            Status::Dead { by } if by == NOBODY => Self::Live,
            Status::Dead { by } => {
                u32::try_from(!u64::from_be_bytes(*by.as_bytes())).map_or(Self::Gone, Self::Silent)
            }
            Status::Left => Self::Gone,
        }
    }

    fn record(self, mut claim: Claim<'_>, member: MemberId) -> Record<'_> {
        // Any accuser can arrive in a claim, also one that has a meaning here.
        // A missing member whose time has run out still has the claim that it is alive.
        if (claim.status.state() == State::Dead || matches!(self, Self::Silent(_)))
            && Self::read(&claim) != self
        {
            let by = match self {
                Self::Live => NOBODY,
                Self::Silent(date) => MemberId::from_bytes((!u64::from(date)).to_be_bytes()),
                Self::Gone => member,
            };
            claim.status = Status::Dead { by };
        }
        Record::Claim(claim)
    }
}

/// # Saving a snapshot
impl Node {
    /// Returns the state of this node, for [`restore`](Self::restore) after a restart: its name and epoch, its seeds,
    /// and all members with their addresses, claims and registers, and the state channels. It contains no keys. O(n).
    ///
    /// A damaged snapshot is rejected as a whole, so write it to a new file and then rename that over the old one. It
    /// takes some tens of bytes for each member, besides the registers.
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        let mut buf = Vec::new();
        self.snapshot_into(&mut buf);
        buf
    }

    /// Appends a [`snapshot`](Self::snapshot) to a buffer.
    pub fn snapshot_into(&self, buf: &mut Vec<u8>) {
        let local = self.cx.table.local();
        let origin = Origin {
            cluster: self.cx.cluster,
            name: local.name().as_str(),
            epoch: local.epoch,
            incarnation: local.incarnation,
            stamp: self.cx.stamp,
        };
        let Some(mut writer) = SnapshotWriter::new(&origin, buf) else {
            return violated!("the local name is within its limit");
        };
        // All state is within the limits of a record. Only a Unix address that a program built by hand may not be, and
        // nothing could be sent to it either.
        let mut write = |record: &Record<'_>| {
            let _is_within_limits = writer.push(record);
        };
        write(&Record::PlainTags);
        for (addr, _) in self.sync.seeds() {
            write(&Record::Seed(addr.as_ref()));
        }
        for row in self.cx.table.rows().filter(|row| row.announced) {
            let saved = match Absence::of(&row, &self.cx.keyring) {
                Some(Absence::Excused | Absence::Ended) => Saved::Gone,
                Some(Absence::Silent) if !self.cx.contact.doubts(&row, &self.cx.keyring) => {
                    Saved::Silent(self.date_before(self.cx.now.since(row.since)))
                }
                Some(Absence::Silent) | None => Saved::Live,
            };
            write(&saved.record(claim_of(&row), row.id));
            for &place in row.registers().places() {
                // A restarted node measures again.
                let register = self.cx.registers.get(place).filter(|register| *register.key != *LOSSY);
                if let Some(message) = register.and_then(|register| message_of(register, &self.cx.table)) {
                    write(&Record::Register(message));
                }
            }
        }
        for member in self.cx.contact.missing.values().filter(|member| self.is_saved(member)) {
            let saved =
                if member.was_live() { Saved::Live } else { Saved::Silent(self.silent_since(member)) };
            write(&saved.record(member.claim(), member.name().id()));
            for message in member.register_messages() {
                write(&Record::Register(message));
            }
        }
        // These are the oldest, so they come last: a restored node keeps the first 256 addresses.
        for addr in self.cx.lost_addresses.addrs() {
            write(&Record::Seed(addr.as_ref()));
        }
        all_bans(&self.cx.keyring).iter().for_each(|proof| writer.push_proof(proof));
        for record in self.cx.channels.records() {
            let _is_within_limits = writer.push_channel(&record.message(self.cx.now));
        }
        writer.finish();
    }

    /// Returns whether a member still counts as the tombstone that this node would have without its restarts.
    fn is_saved(&self, member: &MissingMember) -> bool {
        let is_due = self.silent_since(member) > self.date_before(self.cx.config.tombstone)
            || self.cx.table.is_dead(member.id());
        (member.cause != Cause::Silent || is_due) && !self.is_banned(member.id())
    }

    fn silent_since(&self, member: &MissingMember) -> u32 {
        let restored_at = self.cx.contact.restored_at.filter(|_| member.cause != Cause::Expired);
        let time = restored_at.map_or(self.cx.config.tombstone, |at| self.cx.now.since(at));
        member.silent_since.unwrap_or_else(|| self.date_before(time))
    }

    /// Returns the date of this time ago, in seconds since 1970.
    fn date_before(&self, time: Duration) -> u32 {
        u32::try_from(Duration::from_millis(self.cx.epoch_now()).saturating_sub(time).as_secs())
            .unwrap_or(u32::MAX)
    }
}

/// # Restoring a snapshot
impl Node {
    /// Restarts the node that wrote the snapshot.
    ///
    /// * Its epoch is `local.epoch`, or the one after the snapshot's if that is larger.
    /// * Its own registers are set again. Removed ones stay removed.
    /// * It has the same state channels, until it learns of later writes.
    /// * Everything else is out of date, and is neither trusted nor gossiped. The node pings the seeds and the
    ///   addresses of members, 256 in all and those of live members first, and exchanges tables with those that
    ///   respond. Members that do not respond are not suspected. Call [`join`](Self::join) as without a snapshot;
    ///   [`Fact::HasJoined`](crate::Fact::HasJoined) reports only those seeds.
    /// * Members that may still run are [missing](Self::missing), so the node does not take itself for the only one.
    /// * If it was banned and has no later identity, it has [ended](Self::ended_by) again.
    ///
    /// Read other parts of a snapshot, such as the registers of other members, with [`Snapshot`].
    ///
    /// Write a new snapshot soon. Restoring the same one twice results in the same epoch if the clock stands still.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] says why the snapshot cannot be used. Then start without it, with [`new`](Self::new).
    ///
    /// # Example
    ///
    /// ```
    /// use swim_core::{ClusterId, Config, Epoch, Instant, Keyring, Local, Name, Node};
    ///
    /// let local = |epoch| Local {
    ///     cluster: ClusterId::from_name("orders"),
    ///     name: Name::new("alice").unwrap(),
    ///     addr: std::net::SocketAddr::from(([127, 0, 0, 1], 7000)).into(),
    ///     epoch: Epoch::new(epoch).unwrap(),
    /// };
    /// let (config, keyring, seed) = (Config::lan(), Keyring::plain(), [7; 32]);
    /// let mut node = Node::new(config.clone(), local(5), keyring.clone(), seed, Instant::ZERO)?;
    /// node.set(Instant::ZERO, "role", b"primary")?;
    /// let bytes = node.snapshot();
    ///
    /// // The clock went back meanwhile.
    /// let node = Node::restore(config, local(3), keyring, seed, Instant::ZERO, &bytes)?;
    /// assert_eq!(node.local().epoch().get(), 6);
    /// assert_eq!(node.local().register("role"), Some(&b"primary"[..]));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn restore(
        config: Config,
        mut local: Local,
        keyring: Keyring,
        seed: [u8; 32],
        now: Instant,
        snapshot: &[u8],
    ) -> Result<Self, RestoreError> {
        let snapshot = Snapshot::open(snapshot)?;
        let Origin { cluster, name, epoch, .. } = snapshot.origin;
        if cluster != local.cluster {
            return Err(RestoreError::ForeignCluster);
        }
        if name != local.name.as_str() {
            return Err(RestoreError::ForeignName);
        }
        // The new epoch is larger than the previous one even if the clock went back.
        let initial_epoch = local.epoch;
        local.epoch = initial_epoch.max(epoch.next().ok_or(RestoreError::NoEpochLeft)?);
        let mut node = Self::new(config, local, keyring, seed, now)?;
        node.cx.initial_epoch = initial_epoch;
        node.restore_registers(&snapshot)?;
        // Their ages lack the time in which this node was down.
        node.channels.end_custody();
        node.restore_missing(&snapshot);
        node.restore_addresses(&snapshot);
        if node.cx.lost_addresses.addrs().next().is_some() {
            node.sync.wait_for_join(&node.cx, node.cx.now);
        }
        node.cx.timers.set(Timer::LostAddresses, node.cx.now);
        node.publish_identity();
        for proof in snapshot.proofs() {
            match proof {
                Proof::Ban(ban) => drop(node.cx.keyring.ban(&ban)),
                Proof::Certificate(certificate) => drop(node.cx.keyring.add_certificate(&certificate)),
                _ => {}
            }
        }
        // The members ignore it, and it could not open the frames that would repeat its ban.
        if node.cx.keyring.is_banned(node.cx.id()) {
            let member = node.local().name().clone();
            node.cx.stop(Fact::Banned { member });
        }
        Ok(node)
    }

    fn restore_missing(&mut self, snapshot: &Snapshot<'_>) {
        let contact = &mut self.cx.contact;
        contact.restored_at = Some(self.cx.now);
        for record in snapshot.records() {
            match record {
                Record::Claim(claim) if claim.name != snapshot.origin.name => {
                    let Ok(name) = Name::new(claim.name) else { continue };
                    let saved = Saved::read(&claim);
                    if saved != Saved::Gone {
                        let mut member = MissingMember::new(name, &claim, saved == Saved::Live);
                        member.cause = Cause::Restored;
                        if let Saved::Silent(date @ 1..) = saved {
                            member.silent_since = Some(date);
                        }
                        contact.add_missing(member, self.cx.config.max_members);
                    }
                }
                Record::Register(register) => {
                    if let Ok(owner) = Name::new(register.owner)
                        && let Some(member) = contact.missing.get_mut(&owner.id())
                    {
                        member.add_register(&register);
                    }
                }
                _ => {}
            }
        }
    }

    /// Chooses the addresses to ping. Where pods come and go, hundreds of departed members would hide the few live ones.
    fn restore_addresses(&mut self, snapshot: &Snapshot<'_>) {
        let live: BTreeSet<_> =
            self.missing().filter(|it| it.was_live()).map(|it| it.addr().clone()).collect();
        // The other half leaves room for the seeds.
        let first = live.iter().take(ADDRESSES_MAX / 2).cloned();
        let own = self.cx.table.local().addr();
        for addr in first.chain(known_addrs(snapshot).map(|addr| addr.to_addr())) {
            if addr != own && !self.cx.lost_addresses.add(addr) {
                break;
            }
        }
        self.cx.lost_addresses.shuffle(&mut self.cx.rng, &live);
    }

    /// Restores the state channels, and sets the node's own registers again, without the tombstones of its previous epoch.
    fn restore_registers(&mut self, snapshot: &Snapshot<'_>) -> Result<(), RegisterError> {
        self.cx.stamp = snapshot.origin.stamp.min(STAMP_FOLLOWED_MAX);
        for record in snapshot.channels() {
            self.channels.on_record(&mut self.cx, &record, Relay::Suppress, Standing::Stays);
        }
        let has_plain_tags = snapshot.records().any(|record| record == Record::PlainTags);
        for record in snapshot.records() {
            if let Record::Register(saved) = record
                && saved.owner == snapshot.origin.name
                && saved.value.is_some()
                && (has_plain_tags || self.migrate_register(&saved))
            {
                let (key, value) = (saved.key.into(), saved.value.map(Into::into));
                let stamp = saved.stamp.min(STAMP_FOLLOWED_MAX);
                self.cx.stamp = self.cx.stamp.max(stamp);
                self.cx.merge_register(
                    Register { owner: MemberIndex::LOCAL, key, stamp, value },
                    Relay::Forward,
                )?;
            }
        }
        Ok(())
    }

    /// Reads an own register of a snapshot without [`Record::PlainTags`]. Returns whether it is a tag.
    ///
    /// There, `state/<channel>` is also a write to that channel. It is either a tag, or a *mirror*: the copy of a record, with
    /// a stamp that tags avoided.
    fn migrate_register(&mut self, saved: &swim_codec::Register<'_>) -> bool {
        /// Distance between the stamps of a record and its mirror.
        const BELOW: u64 = 2;

        let Some(channel) = saved.key.strip_prefix("state/").filter(|channel| !channel.is_empty()) else {
            return true;
        };
        if let Some(record) = self.cx.channels.find(channel) {
            let is_mirror = saved.stamp % PER_MILLISECOND == PER_MILLISECOND - 1 - BELOW
                && record.stamp >= saved.stamp.saturating_add(BELOW);
            return !is_mirror;
        }
        // The oldest files have no records, so the register is all that they have of the channel.
        let record = ChannelRecord::new(channel, saved.owner, saved.stamp, 0, saved.value);
        self.channels.on_record(&mut self.cx, &record, Relay::Suppress, Standing::Stays);
        true
    }
}

/// Returns the addresses of seeds and members. Those of members that left come last: they left on purpose, but possibly
/// because the whole cluster was stopped.
fn known_addrs<'a>(snapshot: &Snapshot<'a>) -> impl Iterator<Item = AddrRef<'a>> {
    let known = |has_left: bool| {
        snapshot.records().filter_map(move |record| match record {
            Record::Seed(addr) => (!has_left).then_some(addr),
            Record::Claim(claim) => ((claim.status.state() == State::Left) == has_left).then_some(claim.addr),
            _ => None,
        })
    };
    known(false).chain(known(true))
}

/// Error of [`Node::restore`]. Except after [`Config`](Self::Config), start without the snapshot, with [`Node::new`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The data is damaged, not a snapshot, or of another version.
    #[error("{0}; start empty")]
    Unreadable(SnapshotError),
    /// The snapshot is of a member of another cluster.
    #[error("the snapshot is of another cluster; start empty")]
    ForeignCluster,
    /// The snapshot is of a member with another name.
    #[error("the snapshot is of a member with another name; start empty")]
    ForeignName,
    /// The snapshot has the largest epoch, [`Epoch::MAX`].
    #[error("the snapshot is of epoch {}, and there is none after it; start empty", Epoch::MAX)]
    NoEpochLeft,
    /// The node's own registers in the snapshot exceed the limits.
    #[error("the registers of the snapshot: {0}; start empty")]
    Registers(RegisterError),
    /// The settings are invalid. [`Node::new`] would reject them, too.
    #[error("{0}")]
    Config(ConfigError),
}

impl From<SnapshotError> for RestoreError {
    fn from(error: SnapshotError) -> Self {
        Self::Unreadable(error)
    }
}

impl From<RegisterError> for RestoreError {
    fn from(error: RegisterError) -> Self {
        Self::Registers(error)
    }
}

impl From<ConfigError> for RestoreError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}
