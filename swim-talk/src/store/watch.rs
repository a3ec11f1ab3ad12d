//! Readers of changes. A slow one gets the latest values, and not each value in between.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use swim_core::{MemberId, Name};

use crate::context::{Context, Ready};
use crate::store::copies::Copies;
use crate::store::replica::{Changed, Key, Replica};
use crate::store::types::StoreChange;

/// A reader gets all values of a member in place of the changes once more keys are unread than this, and than the
/// member has values.
const UNREAD_MIN: usize = 1_024;
/// Maximum number of owners with unread changes, besides those that have a copy. Readers that never read stay bounded.
const GONE_MAX: usize = 65_536;

#[derive(Default)]
pub(super) struct Watches(BTreeMap<u64, Watch>);

struct Watch {
    prefix: Key,
    unread: BTreeMap<MemberId, Unread>,
    /// Owners with unread changes, first in, first out, so that each gets its turn.
    turns: VecDeque<MemberId>,
    /// Whether the program found nothing, and waits for `poll_ready`.
    is_awaited: bool,
}

struct Unread {
    name: Option<Name>,
    replaces: bool,
    /// Changed keys, or with `replaces` those that may be removed; `None` if there were too many.
    keys: Option<BTreeSet<Key>>,
}

impl Watch {
    fn unread(&mut self, member: MemberId, name: Option<&Name>) -> &mut Unread {
        self.unread.entry(member).or_insert_with(|| {
            self.turns.push_back(member);
            Unread { name: name.cloned(), replaces: false, keys: Some(BTreeSet::new()) }
        })
    }
}

impl Watches {
    pub(super) fn add(&mut self, id: u64, prefix: &str, copies: &Copies) {
        let mut watch = Watch {
            prefix: prefix.into(),
            unread: BTreeMap::new(),
            turns: VecDeque::new(),
            is_awaited: false,
        };
        for (member, replica) in copies.iter() {
            if replica.prefix(prefix).next().is_some() {
                watch.unread(member, copies.name(member)).replaces = true;
            }
        }
        self.0.insert(id, watch);
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        self.0.contains_key(&id)
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.0.remove(&id);
    }

    pub(super) fn next(&mut self, id: u64, copies: &Copies) -> Option<StoreChange> {
        let watch = self.0.get_mut(&id)?;
        let Some((member, unread)) =
            watch.turns.pop_front().and_then(|member| watch.unread.remove_entry(&member))
        else {
            watch.is_awaited = true;
            return None;
        };
        let Unread { name, replaces, keys } = unread;
        let replica = copies.get(member);
        let value = |key: &Key| replica.and_then(|replica| replica.get(key));
        let removed =
            keys.as_ref().map(|keys| keys.iter().filter(|key| value(key).is_none()).cloned().collect());
        let changes: Vec<_> = match keys {
            Some(keys) if !replaces => {
                keys.into_iter().map(|key| (Key::clone(&key), value(&key).cloned())).collect()
            }
            _ => {
                let values = replica.into_iter().flat_map(|replica| replica.prefix(&watch.prefix));
                values.map(|(key, value)| (Key::clone(key), Some(value.clone()))).collect()
            }
        };
        Some(StoreChange { member, name: copies.name(member).cloned().or(name), replaces, changes, removed })
    }

    /// Records a change of a member's values for each reader.
    pub(super) fn notify(&mut self, cx: &mut Context, copies: &Copies, member: MemberId, changed: &Changed) {
        let unread_max = UNREAD_MIN.max(copies.get(member).map_or(0, Replica::len));
        for (&id, watch) in &mut self.0 {
            let prefix = Key::clone(&watch.prefix);
            let mut matching = changed.keys.iter().filter(|key| key.starts_with(&*prefix)).peekable();
            if matching.peek().is_none() && !changed.replaces {
                continue;
            }
            let unread = watch.unread(member, copies.name(member));
            if let Some(keys) = &mut unread.keys {
                keys.extend(matching.cloned());
                if keys.len() > unread_max {
                    unread.keys = None;
                }
            }
            unread.replaces |= changed.replaces || unread.keys.is_none();
            if watch.turns.len() > GONE_MAX + copies.len()
                && let Some(at) = watch.turns.iter().position(|&owner| copies.get(owner).is_none())
                && let Some(oldest) = watch.turns.remove(at)
            {
                watch.unread.remove(&oldest);
            }
            if core::mem::take(&mut watch.is_awaited) {
                cx.ready.push(Ready::Watch(id));
            }
        }
    }
}

#[cfg(test)]
impl crate::audit::Audit for Watches {
    fn audit(&self, path: &str, sizes: &mut crate::audit::Sizes) {
        let Self(all) = self;
        all.audit(path, sizes);
    }
}
