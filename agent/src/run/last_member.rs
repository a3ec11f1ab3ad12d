//! Remembers across a restart that a node was the last member of its cluster.

use std::fs;
use std::path::{Path, PathBuf};

use crate::files::{follow_links, replace, with_suffix};

/// A file beside the state that exists while this node is the last member of its cluster. The next start is then ready
/// without waiting for other members.
pub(super) struct LastMemberMark {
    file: PathBuf,
    pub(super) is_set: bool,
    /// There have been other members, in this run or before the mark was set.
    had_others: bool,
}

impl LastMemberMark {
    pub(super) fn open(state: &Path) -> Self {
        let file = with_suffix(&follow_links(state), ".survivor");
        let is_set = file.exists();
        Self { file, is_set, had_others: is_set }
    }

    pub(super) fn update(&mut self, has_others: bool) {
        self.had_others |= has_others;
        let is_last = self.had_others && !has_others;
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
    use super::*;

    #[test]
    fn a_node_is_the_last_member_only_if_there_were_others() {
        let folder = std::env::temp_dir().join(format!("swim-last-member-{}", std::process::id()));
        fs::create_dir_all(&folder).expect("a folder");
        let state = folder.join("state");
        let run = |seen: &[bool]| {
            let mut mark = LastMemberMark::open(&state);
            seen.iter().for_each(|&has_others| mark.update(has_others));
            LastMemberMark::open(&state).is_set
        };
        assert!(!run(&[]) && !run(&[false]), "it has never had others");
        assert!(!run(&[false, true]), "there are others");
        assert!(!run(&[false]), "it has not found them again");
        assert!(run(&[true, false]) && run(&[]) && run(&[false]), "they are gone, also after a restart");
        assert!(!run(&[false, true]), "they are back");
        fs::remove_dir_all(&folder).expect("it is there");
    }
}
