//! Remembers across a restart that a node was the last member of its cluster.

use std::fs;
use std::path::{Path, PathBuf};

use swim_core::Contact;

use crate::files::{follow_links, replace, with_suffix};

/// A file beside the state that exists while this node has lost all other members. The next start is then ready without
/// waiting for them, also if they were only silent: otherwise a load balancer might have no host left.
pub(super) struct LastMemberMark {
    file: PathBuf,
    pub(super) is_set: bool,
}

impl LastMemberMark {
    pub(super) fn open(state: &Path) -> Self {
        let file = with_suffix(&follow_links(state), ".survivor");
        let is_set = file.exists();
        Self { file, is_set }
    }

    pub(super) fn update(&mut self, contact: Contact) {
        let is_last = match contact {
            Contact::Last | Contact::CutOff => true,
            Contact::InContact => false,
            // This run has learned nothing yet.
            _ => return,
        };
        if is_last == self.is_set {
            return;
        }
        let written = if is_last { replace(&self.file, b"") } else { fs::remove_file(&self.file) };
        if let Err(error) = written {
            tracing::debug!(%error, "cannot record whether this node is the last member");
        }
        self.is_set = is_last;
    }
}

#[cfg(test)]
mod tests {
    use swim_core::Contact::{CutOff, First, InContact, Joining, Last, PresumedFirst};

    use super::*;

    #[test]
    fn a_node_is_the_last_member_only_if_there_were_others() {
        let folder = std::env::temp_dir().join(format!("swim-last-member-{}", std::process::id()));
        fs::create_dir_all(&folder).expect("a folder");
        let state = folder.join("state");
        let run = |seen: &[Contact]| {
            let mut mark = LastMemberMark::open(&state);
            seen.iter().for_each(|&contact| mark.update(contact));
            LastMemberMark::open(&state).is_set
        };
        assert!(!run(&[]) && !run(&[First]), "it has never had others");
        assert!(!run(&[First, InContact]), "there are others");
        assert!(!run(&[Joining, PresumedFirst]), "it has not found them again");
        for gone in [Last, CutOff] {
            assert!(
                run(&[InContact, gone]) && run(&[]) && run(&[Joining]),
                "they are gone, also after a restart"
            );
            assert!(!run(&[Joining, InContact]), "they are back");
        }
        fs::remove_dir_all(&folder).expect("it is there");
    }
}
