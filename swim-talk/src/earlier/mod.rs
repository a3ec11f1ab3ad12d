//! Members of earlier releases: what they cannot do, how that shows, and the encodings that exist for their sake.
//!
//! No member says which release it runs. So each [`Sign`] proves a release, each [`Ability`] needs one, and [`can`] compares
//! the two. The rest of the crate asks for abilities, and never for a release.
//!
//! A member lacks all that has a later release in this table than its own. So one of 0.4.0 lacks all from 0.5 on.
//!
//! | from | a member can | known by | otherwise |
//! |---|---|---|---|
//! | 0.2 | count messages to itself alone | | it ignores that [id](ids) |
//! | 0.3 | confirm that it has accepted a link | [`Sign::Challenge`] | it gets messages at once, and a refusal loses them |
//! | 0.3 | compare the schemas of types | | it ignores that id |
//! | 0.4 | see more than 252 topics of a member | | the first four registers are filled first |
//! | 0.4 | in Python, read a reference to a long value | a space after its request | it is refused |
//! | 0.5 | confirm messages with receipts | [`Sign::LinkVersion`] | a flush sends a [`barrier`]; a link that hangs is not replaced |
//! | 0.5 | tell a served topic from a subscribed one | | each of its topics counts as served |
//! | 0.5 | send the [name of a topic](names) | the id is there | the subscriber learns only the hash; in Python it asks |
//! | 0.5 | in Python, take long values, and responses in the other format | its limit in a register; an id | it gets a reference |
//! | 0.5 | pass key-values on with their time, epoch and owner's name | they follow the values | only the owner's record orders them |
//! | 0.5 | accept a watch, and so be known to have exited | its offer | probes detect its end |
//! | 0.6 | take several long messages at once, and make their sender wait | [`Sign::LinkVersion`] | they wait for each other; beyond its memory they are dropped |
//! | 0.6 | return a request that waits, and offer slots | [`Sign::Registers`] | a call stays with the member that gets it |
//! | 0.6 | report reads for a whole prefix | [`Sign::Registers`] | each topic has its own window |
//! | 0.6 | check the shape of each value | the id is there | only schemas are compared |
//! | 0.6 | tell the version of key-values alone, and learn of restarts of their owner | | it responds with the values, and ignores the report |
//! | 0.6 | read a farewell, run a handler for a message, and tolerate a pause | | it ignores them |
//! | 0.6 | take state channels as records | a checksum in its response | it reads and writes registers |
//! | 0.6 | take part in locks | a voter has their topic | nothing stands in for them |
//! | 0.7 | tell `publish` from `tell` to all | the id is there | all that it sends to all counts as published |
//! | 0.7 | name the topics that share a subscription | its response | all messages to it keep one order |
//!
//! An empty sign means that nothing depends on knowing it: the member skips what it does not understand. Watches and channels are
//! the matter of `swim-core`, and Python's rows that of its package; each has a module `earlier`, too.
//!
//! A new feature needs new members, as locks do. It is not emulated for earlier ones, and gets no further disguise. The next change
//! of the wire begins with an announcement of what a member supports, and with tagged extensions.

pub(crate) mod barrier;
pub(crate) mod ids;
pub(crate) mod names;

/// The releases that a sign can tell apart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Release {
    V0_1,
    V0_3,
    V0_5,
    V0_6,
}

/// What a peer has shown of itself.
#[derive(Clone, Copy)]
pub(crate) enum Sign {
    /// Its challenge for a link, with or without the announcement that it will confirm the link.
    Challenge { announces_link: bool },
    /// The [version](crate::header::VERSION) in its first frame of a link.
    LinkVersion(u16),
    /// Its registers with topics, of which one has bit 62 set or none. A full register has no room for it, so a member whose
    /// registers are all full counts as an earlier one.
    Registers { has_flag: bool },
}

#[derive(Clone, Copy)]
pub(crate) enum Ability {
    ConfirmLinks,
    Receipts,
    Chunks,
    LateBinding,
    /// Without it, a reader reports each topic by itself, so the sum of many would never be reported.
    SharedWindows,
}

/// Returns whether a sign proves that a peer has an ability.
pub(crate) fn can(sign: Sign, ability: Ability) -> bool {
    let proven = match sign {
        Sign::LinkVersion(3..) | Sign::Registers { has_flag: true } => Release::V0_6,
        Sign::LinkVersion(2) => Release::V0_5,
        Sign::Challenge { announces_link: true } => Release::V0_3,
        Sign::LinkVersion(_) | Sign::Registers { .. } | Sign::Challenge { .. } => Release::V0_1,
    };
    let needed = match ability {
        Ability::ConfirmLinks => Release::V0_3,
        Ability::Receipts => Release::V0_5,
        Ability::Chunks | Ability::LateBinding | Ability::SharedWindows => Release::V0_6,
    };
    needed <= proven
}
