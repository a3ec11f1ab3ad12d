//! Names that release 0.1.0 has read in another way: it kept the quotes that `docker run --env-file` passes on.
//!
//! The module `earlier` of `swim-talk` says what members of earlier releases cannot do.

use swim_core::{ClusterId, Local, Origin, Record, Snapshot};
use swim_driver::internal::copy_snapshot;

use crate::files::unquoted;

/// Finds a spelling of `name`, with other surrounding quotes or spaces, that identifies `cluster`.
pub(crate) fn written_as(name: &str, cluster: ClusterId) -> Option<String> {
    let bare = unquoted(name);
    let quoted = ["", "\"", "'"].map(|quote| format!("{quote}{bare}{quote}"));
    let forms = quoted.iter().flat_map(|form| {
        ["", " ", "\r"].into_iter().flat_map(move |end| ["", " "].map(|start| format!("{start}{form}{end}")))
    });
    forms.into_iter().find(|form| form != name && ClusterId::from_name(form) == cluster)
}

/// Migrates a snapshot with such names. Returns `None` unless the names of the member and the cluster differ from the
/// current ones only in that way.
pub(crate) fn rename_snapshot(snapshot: &[u8], local: &Local, cluster: &str) -> Option<Vec<u8>> {
    let (snapshot, name) = (Snapshot::open(snapshot).ok()?, local.name.as_str());
    let old = snapshot.origin;
    let is_same_cluster = old.cluster == local.cluster || written_as(cluster, old.cluster).is_some();
    let is_same_member = unquoted(old.name) == unquoted(name);
    if !is_same_cluster || !is_same_member || (old.cluster, old.name) == (local.cluster, name) {
        return None;
    }
    copy_snapshot(&snapshot, &Origin { cluster: local.cluster, name, ..old }, |record| match record {
        Record::Seed(_) => true,
        Record::Claim(claim) => claim.name != old.name,
        // The settings have the registers of this node.
        Record::Register(_) => false,
    })
}
