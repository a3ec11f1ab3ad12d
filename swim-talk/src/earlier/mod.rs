//! Members of earlier releases: what they cannot do, how that shows, and the encodings that exist for their sake.
//!
//! The protocol has no field for the release of a member; only the program `swim` publishes one, for people. So each [`Sign`]
//! proves a release, each [`Ability`] needs one, and [`can`] compares the two. The rest of the crate asks for abilities, and never
//! for a release.
//!
//! A member lacks all that has a later release in this table than its own. So one of 0.4.0 lacks all from 0.5 on. An *id* is a field
//! that travels among the parent topics of a message; see [`ids`].
//!
//! | from | a member can | others know that by | an earlier member |
//! |---|---|---|---|
//! | 0.2 | count the messages to itself alone | | skips that id |
//! | 0.3 | confirm that it has accepted a link | [`Sign::Challenge`] | gets messages at once, and loses them if it refuses the link |
//! | 0.3 | compare the schemas of types | | skips that id |
//! | 0.4 | see more than 252 topics of a member | | reads only the first four registers, which are filled first |
//! | 0.4 | in Python, fetch a long response in pieces | a space at the end of its request | gets a refusal |
//! | 0.5 | confirm messages with receipts | [`Sign::LinkVersion`] | gets a [`barrier`] at a flush, and keeps a link that hangs |
//! | 0.5 | mark the topics that it only subscribes to | | seems to serve all its topics, and rejects such calls |
//! | 0.5 | send the [name of a topic](names) | the name in its message | sends only the hash; in Python it is asked for the name |
//! | 0.5 | in Python, take long values, and responses in the other format | its limit in a register; an id | has to fetch them in pieces |
//! | 0.5 | pass key-values on with their time, epoch and owner's name | those fields behind the values | omits them |
//! | 0.5 | accept a watch, and so be known to have exited | its offer | is only probed |
//! | 0.6 | take several long messages at once, and make their sender wait | [`Sign::LinkVersion`] | gets one after the other |
//! | 0.6 | cancel the calls that it gives up at a break | [`Sign::LinkVersion`] | has all its requests cancelled at any break |
//! | 0.6 | return a request that waits, and offer slots | [`Sign::Registers`] | keeps each call that it gets |
//! | 0.6 | report reads for a whole prefix | [`Sign::Registers`] | gets a window for each topic |
//! | 0.6 | check the shape of each value | the shape in its message | compares only schemas |
//! | 0.6 | tell the version of key-values alone, and learn of restarts of their owner | | sends the values, and skips the report |
//! | 0.6 | read a farewell, run a handler for a message, and tolerate a pause | | does none of that |
//! | 0.6 | take state channels as records | a checksum in its response | reads and writes them as registers |
//! | 0.6 | take part in locks | their topic, at a voter | takes no part |
//! | 0.7 | tell `publish` from `tell` to all | a mark in its message | seems to publish all that it sends to all |
//! | 0.7 | name the topics that share a subscription | its response | gets all messages in one order |
//! | 0.10 | queue the parts of responses beside its messages | [`Sign::LinkVersion`] | gets smaller windows for them |
//! | 0.10 | tell subscribers from servers beyond 224 topics | | takes such a subscriber for a server of some topics |
//! | 0.10 | keep the order of broadcasts across their sender's runs | | starts its stamps at 1, and skips a frontier on a link |
//! | 0.10 | send and take a schema ahead of its first value, and forward a mismatch | | sends it on request, and only directly |
//! | 0.10 | keep a request with `run_to_end` open after its link has broken | | skips that id |
//!
//! Where no sign is named, members treat all releases alike. Watches and channels are the matter of `swim-core`, and Python's rows
//! that of its package; each has a module `earlier`, too.
//!
//! A new feature needs new members, as locks do. It is not emulated for earlier ones, and gets no id. The next change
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
    V0_10,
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
    CancelAfterBreak,
    /// Without it, the parts of its responses and its messages share one send queue.
    PartsBudget,
    LateBinding,
    /// Without it, a reader reports each topic by itself, so the sum of many would never be reported.
    SharedWindows,
}

/// Returns whether a sign proves that a peer has an ability.
pub(crate) fn can(sign: Sign, ability: Ability) -> bool {
    let proven = match sign {
        Sign::LinkVersion(4..) => Release::V0_10,
        Sign::LinkVersion(3) | Sign::Registers { has_flag: true } => Release::V0_6,
        Sign::LinkVersion(2) => Release::V0_5,
        Sign::Challenge { announces_link: true } => Release::V0_3,
        Sign::LinkVersion(_) | Sign::Registers { .. } | Sign::Challenge { .. } => Release::V0_1,
    };
    let needed = match ability {
        Ability::ConfirmLinks => Release::V0_3,
        Ability::Receipts => Release::V0_5,
        Ability::Chunks | Ability::CancelAfterBreak | Ability::LateBinding | Ability::SharedWindows => {
            Release::V0_6
        }
        Ability::PartsBudget => Release::V0_10,
    };
    needed <= proven
}
