//! Kinds of troubles. The log, the commands, the page, the metrics and the manual take their texts from this table.

use clap::ValueEnum;
use swim_core::DropReason;

/// Kinds in order of severity, the most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum TroubleKind {
    Zone,
    Failed,
    CrashLoop,
    Unreachable,
    CutOff,
    Alone,
    Blocked,
    TcpBlocked,
    Slow,
    Apart,
    WrongKey,
    OtherCluster,
    Identity,
    Conflict,
    Clock,
    KeyFile,
    Reload,
    State,
    Port,
    Busy,
    Foreign,
    LockVoters,
    LockSettings,
    VoterMissing,
    Service,
    Handler,
    LossyNetwork,
    Lossy,
    Flapping,
}

#[derive(Clone, Copy)]
pub(crate) struct TroubleInfo {
    pub(crate) kind: TroubleKind,
    /// Identifier in metrics, JSON and settings.
    pub(crate) name: &'static str,
    /// Text that follows the name of the member or zone: `db-1: does not respond`.
    pub(crate) fault: &'static str,
    pub(crate) advice: &'static str,
    /// Reasons for drops that indicate this trouble if they persist.
    drops: &'static [DropReason],
    /// Whether to print a line when it begins and ends. The events behind other troubles have their own lines.
    pub(crate) is_printed: bool,
}

const fn info(
    kind: TroubleKind,
    name: &'static str,
    fault: &'static str,
    advice: &'static str,
) -> TroubleInfo {
    TroubleInfo { kind, name, fault, advice, drops: &[], is_printed: false }
}

const fn printed(info: TroubleInfo) -> TroubleInfo {
    TroubleInfo { is_printed: true, ..info }
}

const fn with_drops(drops: &'static [DropReason], info: TroubleInfo) -> TroubleInfo {
    TroubleInfo { drops, ..info }
}

/// All kinds, in the order of the enum.
pub(crate) const ALL: [TroubleInfo; 29] = [
    info(
        TroubleKind::Zone,
        "zone",
        "no connection between this zone and the others",
        "check the network between them, and the hosts of this zone",
    ),
    info(TroubleKind::Failed, "failed", "does not respond", "check its process, host and network"),
    printed(info(TroubleKind::CrashLoop, "crash-loop", "crashes repeatedly", "check its log for the cause")),
    with_drops(
        &[DropReason::LoopedBack],
        info(
            TroubleKind::Unreachable,
            "unreachable",
            "other members cannot reach its advertised address",
            "check its firewall, its setting `advertise`, and whether its host or link is overloaded",
        ),
    ),
    printed(info(
        TroubleKind::CutOff,
        "cut-off",
        "reaches at most half of the cluster",
        "check the network, and the missing hosts",
    )),
    info(
        TroubleKind::Alone,
        "alone",
        "cannot join any other member",
        "check the addresses in `join` and `discover`",
    ),
    printed(info(
        TroubleKind::Blocked,
        "blocked",
        "UDP datagrams to or from it are lost",
        "check that firewalls pass UDP to its port",
    )),
    printed(info(
        TroubleKind::TcpBlocked,
        "tcp-blocked",
        "TCP connections to it fail",
        "check that firewalls pass TCP to its port",
    )),
    printed(info(
        TroubleKind::Slow,
        "slow",
        "TCP connections succeed, but responses take over 5 s",
        "check the bandwidth, load and MTU of its link",
    )),
    printed(info(
        TroubleKind::Apart,
        "apart",
        "cannot reach another member directly",
        "check the network between the two",
    )),
    printed(with_drops(
        &[
            DropReason::PlainRefused,
            DropReason::SealedRefused,
            DropReason::UnknownKey,
            DropReason::BadTag,
            DropReason::TooManyForged,
        ],
        info(
            TroubleKind::WrongKey,
            "wrong-key",
            "its key differs from that of other members",
            "if it belongs to this cluster, copy the key to its host and restart it",
        ),
    )),
    printed(with_drops(
        &[DropReason::ForeignCluster],
        info(
            TroubleKind::OtherCluster,
            "cluster",
            "sends messages to members of another cluster",
            "remove them from its `join`, or set its `cluster` to theirs if it belongs to them",
        ),
    )),
    printed(with_drops(
        &[DropReason::NoIdentity, DropReason::BadSignature],
        info(
            TroubleKind::Identity,
            "identity",
            "has no identity that other members accept, and they require one",
            "sign one with `swim keygen --member`, or remove identity_required on all members",
        ),
    )),
    with_drops(
        &[DropReason::OwnFrame],
        info(
            TroubleKind::Conflict,
            "conflict",
            "another node has the same name",
            "give one of them another name",
        ),
    ),
    printed(with_drops(
        &[DropReason::ImplausibleEpoch],
        info(TroubleKind::Clock, "clock", "its clock is wrong", "synchronize it with NTP"),
    )),
    printed(info(
        TroubleKind::KeyFile,
        "key-file",
        "its key_file does not contain the key in use",
        "add that key to the file, and send SIGHUP",
    )),
    info(
        TroubleKind::Reload,
        "reload",
        "has refused its new settings, so its next start may fail",
        "correct the error that its log or `swim config --check FILE` names, and send SIGHUP",
    ),
    info(
        TroubleKind::State,
        "state",
        "cannot save its state",
        "fix this before it restarts, or it loses the latest changes",
    ),
    printed(info(
        TroubleKind::Port,
        "port",
        "cannot listen on a configured address",
        "free the address, or choose another one",
    )),
    printed(with_drops(
        &[
            DropReason::TableFull,
            DropReason::TooManyNewcomers,
            DropReason::TooManyStreams,
            DropReason::TooManyStreamsFromAddress,
            DropReason::OutboxFull,
        ],
        info(
            TroubleKind::Busy,
            "busy",
            "has reached a limit, and rejects other members",
            "check its CPU load, and who connects to it",
        ),
    )),
    printed(with_drops(
        &[
            DropReason::TooShort,
            DropReason::BadMagic,
            DropReason::UnknownVersion,
            DropReason::Malformed,
            DropReason::OutOfPlace,
            DropReason::FrameTooLong,
            DropReason::ImplausibleIncarnation,
            DropReason::ImplausibleStamp,
            DropReason::ImplausibleCoordinate,
        ],
        info(
            TroubleKind::Foreign,
            "foreign",
            "sends data that members cannot parse",
            "check which program there connects to the port of the cluster",
        ),
    )),
    printed(info(
        TroubleKind::LockVoters,
        "lock-voters",
        "reaches no majority of the lock voters",
        "start the missing voters, and compare lock_voters and lock_lease",
    )),
    printed(info(
        TroubleKind::LockSettings,
        "lock-settings",
        "has other lock voters or another lease than other members",
        "make lock_voters and lock_lease equal, and restart it",
    )),
    printed(info(
        TroubleKind::VoterMissing,
        "voter-missing",
        "this lock voter is missing",
        "start it with lock_voters, and do not stop another voter yet",
    )),
    info(TroubleKind::Service, "service", "a service is unhealthy", "check it on that host"),
    printed(info(
        TroubleKind::Handler,
        "handler",
        "a handler has been running for over 60 s, and later events wait for it",
        "check what it is waiting for, and set on_timeout if it may hang",
    )),
    printed(info(
        TroubleKind::LossyNetwork,
        "lossy-network",
        "most members lose packets",
        "check the switches and links that they share",
    )),
    printed(info(
        TroubleKind::Lossy,
        "lossy",
        "loses at least 10 % of its pings",
        "check the network link and the load of its host",
    )),
    printed(info(
        TroubleKind::Flapping,
        "flapping",
        "is repeatedly declared dead, and rejoins without a restart",
        "check its network link, and whether its process is paused",
    )),
];

impl TroubleKind {
    pub(crate) const fn info(self) -> &'static TroubleInfo {
        &ALL[self as usize]
    }

    pub(crate) const fn as_str(self) -> &'static str {
        self.info().name
    }

    /// Whether it only informs: it changes no exit code, and handlers get it only if they name its kind.
    pub(crate) const fn is_advisory(self) -> bool {
        matches!(self, Self::LossyNetwork | Self::Lossy | Self::Flapping)
    }

    /// Returns `None` for a kind that only a later release knows.
    pub(crate) fn find(name: &str) -> Option<Self> {
        ALL.iter().find(|info| info.name == name).map(|info| info.kind)
    }

    /// Returns the names of all kinds, separated by commas.
    pub(crate) fn names() -> String {
        ALL.iter().map(|info| info.name).collect::<Vec<_>>().join(", ")
    }

    /// Returns the kinds that explain this one if they concern the same member.
    pub(crate) const fn causes(self) -> &'static [Self] {
        match self {
            Self::Failed | Self::CutOff | Self::Blocked => &[Self::Unreachable],
            Self::TcpBlocked | Self::Slow => &[Self::Unreachable, Self::Apart, Self::CrashLoop, Self::Busy],
            Self::VoterMissing => &[Self::Failed, Self::CrashLoop, Self::Unreachable],
            Self::Flapping => &[Self::Lossy, Self::Unreachable, Self::CrashLoop],
            _ => &[],
        }
    }

    /// Returns advice that is more specific than that of the kind.
    pub(crate) const fn advice_for(reason: DropReason) -> Option<&'static str> {
        Some(match reason {
            DropReason::TableFull => "raise max_members",
            DropReason::TooManyNewcomers => "raise newcomers_per_minute",
            DropReason::TooManyStreamsFromAddress => "raise streams_per_source",
            _ => return None,
        })
    }

    /// Returns the trouble that persistent drops for this reason indicate. Healthy networks and restarts cause the
    /// others.
    pub(crate) fn of_drop(reason: DropReason) -> Option<Self> {
        ALL.iter().find(|info| info.drops.contains(&reason)).map(|info| info.kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Drops that also occur in a healthy cluster, for any length of time.
    const HARMLESS: [DropReason; 20] = [
        DropReason::WrongDestination,
        DropReason::Replayed,
        DropReason::TooOld,
        DropReason::EarlierEpoch,
        DropReason::Unproven,
        DropReason::BadEcho,
        DropReason::UnexpectedAnswer,
        DropReason::UnknownTarget,
        DropReason::TooManyRelays,
        DropReason::UnknownOwner,
        DropReason::UnknownEpoch,
        DropReason::ForeignRegister,
        DropReason::TooManyRegisters,
        DropReason::SlowStream,
        DropReason::UnknownAddress,
        DropReason::TooManyDigests,
        DropReason::FalseLeave,
        DropReason::FalseAccusation,
        DropReason::TooManyExits,
        DropReason::TooManyChannels,
    ];

    #[test]
    fn every_reason_for_drops_is_a_trouble_or_harmless() {
        // Banned members continue to send, and new ones have not proved their identity yet. A conflict of names is
        // reported by the members that have the name.
        let known = [DropReason::Banned, DropReason::Unmet, DropReason::NameTaken];
        for reason in DropReason::ALL {
            let is_harmless = HARMLESS.contains(&reason) || known.contains(&reason);
            assert_ne!(TroubleKind::of_drop(reason).is_some(), is_harmless, "{reason}");
        }
    }

    #[test]
    fn every_trouble_has_texts_an_alert_and_an_entry_in_the_manual() {
        let manual = include_str!("../../../docs/operations.md");
        let alerts = include_str!("../../../packaging/monitoring/alerts.yaml");
        for (index, kind) in TroubleKind::value_variants().iter().enumerate() {
            let TroubleInfo { kind: listed, name, fault, advice, .. } = &ALL[index];
            assert_eq!((listed, TroubleKind::find(name)), (kind, Some(*kind)));
            assert!(!fault.is_empty() && !advice.is_empty(), "{name}");
            assert!(manual.contains(&format!("`{name}`")), "{name} is not in the manual");
            let kinds = alerts.split("kind=").map(|rest| rest.split('}').next().unwrap_or_default());
            let mut words = kinds.flat_map(|kinds| kinds.split(|c: char| !(c.is_alphanumeric() || c == '-')));
            assert!(words.any(|word| word == *name), "{name} has no alert");
        }
    }
}
