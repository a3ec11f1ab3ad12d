//! Whether this node can answer for its cluster. Each command and route that does so asks here first.

use std::collections::BTreeSet;

use swim_core::internal::LOST_PEERS;
use swim_core::{Contact, Node};

use crate::adapter::Handle;
use crate::discovery::ExpectedPeers;
use crate::instances::are_unknown;
use crate::text::abbreviate;

/// Query that ends with a failure unless the node knows what its payload names: a [`Subject`].
pub(crate) const KNOWS: &str = "_serf_knows";
/// Beginning of each such failure, by which commands recognise it in a refusal.
pub(crate) const NOT_KNOWN: &str = "the node does not know its cluster";

/// A seed is an address, at which any member may run. So no dismissal of a member ends the wait for it.
const LOST_SEED: &str = "If a seed is gone for good, remove it from `join` and restart this node";

/// What an answer is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subject {
    /// Who is a member. A node that is cut off can tell: to it, the others have failed.
    Members,
    /// What members may have changed out of this node's reach: state channels, key-values and keys.
    Values,
}

impl Subject {
    pub(crate) const fn as_bytes(self) -> &'static [u8] {
        match self {
            Self::Members => b"members",
            Self::Values => b"values",
        }
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Self {
        if bytes == Self::Members.as_bytes() { Self::Members } else { Self::Values }
    }
}

/// Like [`check`], but waits for the end of a join that is in progress.
pub(super) async fn require(handle: &Handle, peers: &ExpectedPeers, subject: Subject) -> Result<(), String> {
    if check(handle, peers, subject).is_err() {
        // The check below has the reason.
        let _ = handle.joined().await;
    }
    check(handle, peers, subject)
}

/// Fails with the reason if an answer of this node may be wrong.
pub(crate) fn check(handle: &Handle, peers: &ExpectedPeers, subject: Subject) -> Result<(), String> {
    // The node has no timer for the end of its join, which this call notices.
    let contact = handle.contact();
    handle.with_node(|node| {
        let is_known = match subject {
            Subject::Members => !are_unknown(node, peers),
            Subject::Values => contact.knows_cluster(),
        };
        if is_known { Ok(()) } else { Err(format!("{NOT_KNOWN}: {}", explain(node, contact))) }
    })
}

fn explain(node: &Node, contact: Contact) -> String {
    let missing: BTreeSet<_> = node.missing().map(|member| member.name().as_str()).collect();
    match contact {
        // No list shows them.
        _ if !missing.is_empty() => format!(
            "earlier members do not respond ({}); if one will not return, run `swim force-leave NAME --prune`. \
             {LOST_SEED}",
            abbreviate(missing.into_iter())
        ),
        Contact::CutOff => LOST_PEERS.into(),
        Contact::PresumedFirst => format!("{}. {LOST_SEED}", node.join_error()),
        _ => node.join_error().to_string(),
    }
}
