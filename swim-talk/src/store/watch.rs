//! Readers of changes. A slow one gets the latest values, and not each value in between.
//!
//! A watch remembers the keys that its reader has. So it reports each removal of one, and a map that follows it ends equal to the
//! copies. A key that comes and goes between two reads leaves nothing behind, which bounds the memory of a reader that never reads.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use swim_core::{MemberId, Name};

use crate::context::{Context, Ready};
use crate::store::copies::Copies;
use crate::store::replica::{Changed, Key};
use crate::store::types::StoreChange;

#[derive(Default)]
pub(super) struct Watches(BTreeMap<u64, Watch>);

#[derive(Default)]
struct Watch {
    prefix: Key,
    /// The keys whose values the reader has. No set is empty.
    known: BTreeMap<MemberId, BTreeSet<Key>>,
    unread: BTreeMap<MemberId, Unread>,
    /// Owners with unread changes, first in, first out, so that each gets its turn.
    turns: VecDeque<MemberId>,
    /// Whether the program found nothing, and waits for `poll_ready`.
    is_awaited: bool,
}

struct Unread {
    name: Option<Name>,
    /// The changed keys; `None` if all values were replaced.
    keys: Option<BTreeSet<Key>>,
}

impl Watch {
    fn unread(&mut self, member: MemberId, name: Option<&Name>) -> &mut Unread {
        self.unread.entry(member).or_insert_with(|| {
            self.turns.push_back(member);
            Unread { name: name.cloned(), keys: Some(BTreeSet::new()) }
        })
    }

    fn on_changed(&mut self, copies: &Copies, member: MemberId, changed: &Changed) {
        let (replica, prefix) = (copies.get(member), Key::clone(&self.prefix));
        if changed.replaces {
            self.unread(member, copies.name(member)).keys = None;
        }
        for key in changed.keys.iter().filter(|key| key.starts_with(&*prefix)) {
            let is_news = replica.is_some_and(|it| it.get(key).is_some())
                || self.known.get(&member).is_some_and(|it| it.contains(key));
            match &mut self.unread(member, copies.name(member)).keys {
                Some(keys) if is_news => _ = keys.insert(Key::clone(key)),
                Some(keys) => _ = keys.remove(key),
                None => break,
            }
        }
        let is_moot = |unread: &Unread| match &unread.keys {
            Some(keys) => keys.is_empty(),
            None => replica.is_none() && !self.known.contains_key(&member),
        };
        if self.unread.get(&member).is_some_and(is_moot) {
            self.unread.remove(&member);
            self.turns.retain(|&other| other != member);
        }
    }
}

impl Watches {
    pub(super) fn add(&mut self, id: u64, prefix: &str, copies: &Copies) {
        let mut watch = Watch { prefix: prefix.into(), ..Watch::default() };
        for (member, replica) in copies.iter() {
            if replica.prefix(prefix).next().is_some() {
                watch.unread(member, copies.name(member)).keys = None;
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
        let Some((member, Unread { name, keys })) =
            watch.turns.pop_front().and_then(|member| watch.unread.remove_entry(&member))
        else {
            watch.is_awaited = true;
            return None;
        };
        let (replica, replaces) = (copies.get(member), keys.is_none());
        let mut known = watch.known.remove(&member).unwrap_or_default();
        let keys = keys.unwrap_or_else(|| {
            let present = replica.into_iter().flat_map(|replica| replica.prefix(&watch.prefix));
            present.map(|(key, _)| key).chain(&known).cloned().collect()
        });
        let change = |key: Key| {
            let value = replica.and_then(|replica| replica.get(&key)).cloned();
            let _is_new = if value.is_some() { known.insert(Key::clone(&key)) } else { known.remove(&key) };
            (key, value)
        };
        let changes = keys.into_iter().map(change).collect();
        watch.known.extend((!known.is_empty()).then_some((member, known)));
        Some(StoreChange { member, name: copies.name(member).cloned().or(name), replaces, changes })
    }

    /// Records a change of a member's values for each reader.
    pub(super) fn notify(&mut self, cx: &mut Context, copies: &Copies, member: MemberId, changed: &Changed) {
        for (&id, watch) in &mut self.0 {
            watch.on_changed(copies, member, changed);
            if !watch.turns.is_empty() && core::mem::take(&mut watch.is_awaited) {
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
