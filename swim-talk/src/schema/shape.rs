//! The shape of a value: the steps that serde takes to write or read it, such as "field `id`, an unsigned integer".
//!
//! Two members that take the same steps over the same bytes have the same value. Compatible changes take the same steps:
//! a newtype has none, bytes are a list of `u8`, and a map is a list of pairs.
//!
//! Both members follow a [`Guide`]: the schema of the member that has sent the message or the request. The hash of a
//! shape has the kinds of all steps, and the names that the guide does not have.
//!
//! A reader with `#[serde(other)]` accepts a variant whose name it lacks. The second hash then serves as the parity of an
//! erasure code: it yields the hash of that one name, with which the first hash checks all the rest.
//!
//! The hashes are part of the wire format, and `docs/wire.md` defines them.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::{fmt, ptr, slice};

use super::parse::{Kind, Parts, Plain, UNKNOWN};
use super::{SchemaHash, escape};
use crate::owners::mix;

/// Number of bits of a [`ShapeHash`]: two of them and a tag fill an id.
pub(super) const HASH_BITS: u32 = 28;
/// Maximum number of combinations of aliases that are tried. Each adds a chance of 2⁻²⁷ that another shape matches.
const CHOICES_MAX: usize = 1_024;
/// The largest prime of [`HASH_BITS`] bits. A sum modulo a prime can be divided by the number of occurrences of a name.
const PRIME: u64 = (1 << HASH_BITS) - 57;
/// Maximum number of variants that are tried as the unknown one. Each adds a chance of 2⁻²⁸ that another shape matches.
const OTHERS_MAX: usize = 16;
/// An odd number without a pattern: 2⁶⁴ divided by the golden ratio.
pub(super) const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

#[derive(Clone, Copy)]
pub(super) enum Step {
    /// A value without parts, and the name of its type.
    Plain(Plain, &'static str),
    /// This number of bytes.
    Bytes(usize),
    /// An option that has a value, or not.
    Option(bool),
    /// This number of elements follows.
    List(usize),
    /// The field with this index follows, in a struct, a tuple or a variant.
    Field(usize, Name),
    /// The end of this number of fields. It is all that a unit has.
    End(usize),
    Variant(usize, Name),
}

/// The name of a field or a variant.
#[derive(Clone, Copy)]
pub(super) enum Name {
    None,
    One(&'static str),
    /// A name among its aliases. `written` is the index of the one that `Serialize` uses, or 0 if that is unknown.
    Aliased {
        names: &'static [&'static str],
        written: usize,
    },
}

impl Name {
    #[inline]
    pub(super) fn all(&self) -> &[&'static str] {
        match self {
            Self::None => &[],
            Self::One(name) => slice::from_ref(name),
            Self::Aliased { names, .. } => names,
        }
    }
}

impl Step {
    /// Returns the hash of the kinds of earlier steps and this one. Values with the same hash have the same parts.
    #[inline(always)]
    pub(super) fn add_to(self, kinds: u64) -> u64 {
        // A byte is only added, so that many take one multiplication.
        let add_bytes = |kinds: u64, count: usize| kinds.wrapping_add(GOLDEN.wrapping_mul(count as u64));
        match self {
            Self::Plain(Plain::U8, _) => add_bytes(kinds, 1),
            Self::Bytes(len) => add_bytes(roll(kinds, self.code()), len),
            _ => roll(kinds, self.code()),
        }
    }

    #[inline(always)]
    pub(super) fn code(self) -> u64 {
        match self {
            Self::Plain(plain, _) => plain as u64,
            Self::Bytes(len) | Self::List(len) => (len as u64) << 8 | 10,
            Self::Option(is_some) => u64::from(is_some) << 8 | 11,
            Self::Field(..) => 12,
            Self::End(_) => 13,
            Self::Variant(index, _) => (index as u64) << 8 | 14,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain(_, name) => f.write_str(name),
            Self::Bytes(_) => f.write_str("bytes"),
            Self::Option(_) => f.write_str("an option"),
            Self::List(_) => f.write_str("a list"),
            Self::Field(index, Name::None) => write!(f, "a tuple with an element {index}"),
            Self::Field(index, name) => write!(f, "{} as field {index}", name.all().join(" or ")),
            Self::End(0) => f.write_str("no fields"),
            Self::End(1) => f.write_str("1 field"),
            Self::End(count) => write!(f, "{count} fields"),
            Self::Variant(_, Name::None) => f.write_str("an enum"),
            Self::Variant(index, name) => write!(f, "{} as variant {index}", name.all().join(" or ")),
        }
    }
}

/// The schema of a value, as both members know it.
#[derive(Clone, Copy)]
pub(super) struct Guide<'a> {
    pub(super) parts: &'a Parts,
    pub(super) root: usize,
    /// Hash of the whole schema.
    pub(super) hash: SchemaHash,
    /// Set if a tuple in the schema may be a struct in the value, or an enum may have more variants.
    pub(super) hides_names: bool,
    /// Set if its author sends no shapes, so that nothing corrects a schema that misdescribes a value.
    pub(super) is_unverified: bool,
}

impl<'a> Guide<'a> {
    /// Returns the part to which a step leads, and its name: empty in a tuple, and `_` if it is unknown. Returns `None`
    /// if the schema has another kind of part.
    #[inline(always)]
    pub(super) fn follow(&self, at: usize, step: Step) -> Option<(usize, &'a str)> {
        let named = |(name, part): &'a (_, usize)| (*part, AsRef::<str>::as_ref(name));
        match (step, self.parts.kind(at)) {
            (Step::Plain(plain, _), Kind::Plain(expected)) if plain == *expected => Some((UNKNOWN, "")),
            (Step::Bytes(_), Kind::List(element)) => match self.parts.kind(*element) {
                Kind::Plain(Plain::U8) | Kind::Unknown => Some((UNKNOWN, "")),
                _ => None,
            },
            (Step::Option(_), Kind::Option(part)) | (Step::List(_), Kind::List(part)) => Some((*part, "")),
            (Step::Field(index, _), Kind::Fields(fields)) => fields.get(index).map(named),
            (Step::Field(..), Kind::Array { element, .. }) => Some((*element, "")),
            (Step::End(count), Kind::Fields(fields)) if count == fields.len() => Some((UNKNOWN, "")),
            (Step::End(count), Kind::Array { len, .. }) if count == *len => Some((UNKNOWN, "")),
            // A variant that was added at the end. The side that does not know it rejects the value.
            (Step::Variant(index, _), Kind::Variants(variants)) => {
                Some(variants.get(index).map_or((UNKNOWN, "_"), named))
            }
            (_, Kind::Unknown) => Some((UNKNOWN, "_")),
            _ => None,
        }
    }

    /// Returns whether this is a variant in a response that the caller has no name for. It rejects the variant, or reads it
    /// as that with `#[serde(other)]`.
    fn is_unknown_to_caller(&self, at: usize, step: Step) -> bool {
        let (Step::Variant(index, name), Kind::Variants(variants)) = (step, self.parts.kind(at)) else {
            return false;
        };
        let is_listed = |name: &&str| variants.iter().any(|(listed, _)| **listed == *escape(name));
        self.root == self.parts.response
            && !self.hides_names
            && index >= variants.len()
            && !name.all().iter().any(is_listed)
    }

    /// Returns whether the schema takes each of these names for a field or a variant, although some are aliases. Earlier
    /// releases write that for some types, and fill the end with unknown parts.
    #[inline]
    pub(super) fn lists_aliases(&self, at: usize, names: &[&str]) -> bool {
        if !self.is_unverified {
            return false;
        }
        let (Kind::Fields(parts) | Kind::Variants(parts)) = self.parts.kind(at) else { return false };
        parts.len() == names.len()
            && parts.last().is_some_and(|(_, last)| *self.parts.kind(*last) == Kind::Unknown)
            && parts.iter().zip(names).all(|((listed, _), name)| **listed == *escape(name))
    }
}

/// The hashes of a shape. They are equal unless they cover aliases or unit variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShapeHash {
    /// With the names that were written.
    pub(super) current: u32,
    /// With an alias in place of each name that has one, for a reader that predates the renames. Without aliases,
    /// the parity of the unit variants.
    pub(super) former: u32,
}

/// The steps of a value so far.
pub(super) struct Shape<'a> {
    pub(super) guide: Guide<'a>,
    /// Rolling hash of the kinds of all steps.
    pub(super) kinds: u64,
    /// Sum of the hashes of names, each multiplied by `kinds` at its step. In a sum, a name can be replaced by an alias
    /// without reading the value again.
    names: u64,
    /// The terms of that sum that have several names.
    aliased: Vec<Aliased>,
    /// The terms of that sum for which the sender may have any name.
    others: Vec<Other>,
    /// Sum of the hashes of the names of unit variants in `names`, modulo [`PRIME`].
    parity: u64,
    /// Hash of the name that the last step has added, if that was a variant.
    last_variant: Option<u64>,
    /// The first step that contradicts the guide, and the part there.
    conflict: Option<(usize, Step)>,
}

struct Aliased {
    names: &'static [&'static str],
    /// Index of the name that `Serialize` uses.
    written: usize,
    /// Sum of the factors of all its occurrences.
    factor: u64,
}

/// The occurrences of one index that an enum reads as its variant with `#[serde(other)]`.
struct Other {
    /// All names of the enum.
    names: &'static [&'static str],
    /// Name of that variant.
    name: &'static str,
    index: usize,
    count: u64,
    /// Sum of the factors of all occurrences.
    factor: u64,
}

#[derive(Clone, Copy)]
enum Choice {
    Current,
    Former,
}

impl Aliased {
    fn index(&self, choice: Choice) -> usize {
        match choice {
            Choice::Current => self.written,
            // Serde sorts aliases, so their age is unknown. This is the first one.
            Choice::Former => usize::from(self.written == 0),
        }
    }

    fn term(&self, index: usize) -> u64 {
        self.factor.wrapping_mul(hash_name(self.names[index]))
    }
}

impl<'a> Shape<'a> {
    pub(super) fn new(guide: Guide<'a>) -> Self {
        Self {
            guide,
            kinds: GOLDEN,
            names: 0,
            aliased: Vec::new(),
            others: Vec::new(),
            parity: 0,
            last_variant: None,
            conflict: None,
        }
    }

    /// Adds a step at a part of the guide, and returns the part to which it leads.
    // Inlined, so that only the branches for one kind of step remain.
    #[inline(always)]
    pub(super) fn step(&mut self, at: usize, step: Step) -> usize {
        self.kinds = step.add_to(self.kinds);
        // Only a unit variant can have `#[serde(other)]`, and a parity lengthens a response.
        if let (Some(name), Step::End(0)) = (self.last_variant.take(), step) {
            self.parity = (self.parity + name) % PRIME;
        }
        let (next, expected) = self.guide.follow(at, step).unwrap_or_else(|| {
            self.conflict.get_or_insert((at, step));
            (UNKNOWN, "_")
        });
        if let Step::Field(_, name) | Step::Variant(_, name) = step {
            match name {
                Name::None => {}
                // A tuple is compatible with a struct.
                _ if expected.is_empty() && !self.guide.hides_names => {}
                _ if expected != "_" && name.all().contains(&expected) => {}
                _ if self.guide.is_unknown_to_caller(at, step) => {}
                _ => self.add_name(at, step, name, expected),
            }
        }
        next
    }

    /// Adds a name in whose place the guide has `expected`.
    fn add_name(&mut self, at: usize, step: Step, name: Name, expected: &str) {
        let is_known = !matches!(expected, "" | "_");
        if is_known && !name.all().iter().any(|name| escape(name) == expected) {
            self.conflict.get_or_insert((at, step));
        }
        let factor = self.kinds | 1;
        match name {
            Name::None => {}
            Name::One(name) => {
                let name = hash_name(name);
                self.names = self.names.wrapping_add(factor.wrapping_mul(name));
                if let Step::Variant(..) = step {
                    self.last_variant = Some(name);
                }
            }
            Name::Aliased { names, written } => {
                match self.aliased.iter_mut().find(|known| ptr::eq(known.names, names)) {
                    Some(known) => known.factor = known.factor.wrapping_add(factor),
                    None => self.aliased.push(Aliased { names, written, factor }),
                }
            }
        }
    }

    /// Records that the last step was to an index that an enum with these names reads as `name`, its variant with
    /// `#[serde(other)]`.
    pub(super) fn record_other(
        &mut self,
        at: usize,
        index: usize,
        names: &'static [&'static str],
        name: &'static str,
    ) {
        let step = Step::Variant(index, Name::One(name));
        let expected = self.guide.follow(at, step).map_or("_", |(_, expected)| expected);
        // A step beyond the last variant has had no name.
        let is_hashed = self.last_variant.is_some();
        if expected != "_" {
            // The schema of an earlier release may list aliases, which shifts its names.
            let has_moved = !self.guide.is_unverified && expected != name && names.contains(&expected);
            if has_moved && !is_hashed {
                self.add_name(at, step, Name::One(name), expected);
            }
            return;
        }
        if self.guide.is_unknown_to_caller(at, Step::Variant(index, Name::None)) {
            return;
        }
        if !is_hashed {
            self.add_name(at, step, Name::One(name), "_");
        }
        let factor = self.kinds | 1;
        if let Some(known) = self.others.iter_mut().find(|known| known.index == index && known.names == names)
        {
            known.count += 1;
            known.factor = known.factor.wrapping_add(factor);
        } else if self.others.len() < OTHERS_MAX {
            self.others.push(Other { names, name, index, count: 1, factor });
        }
    }

    /// Describes the first difference from the guide. The sides are the author of the guide, and this member.
    pub(super) fn difference(&self, [one, other]: [&str; 2]) -> Option<String> {
        let (at, step) = self.conflict?;
        Some(format!("its {one} has {}, and its {other} {step}", self.guide.parts.excerpt(at)))
    }

    pub(super) fn hash(&self) -> ShapeHash {
        let hash = |choice| {
            let terms = self.aliased.iter().map(|aliased| aliased.term(aliased.index(choice)));
            self.finish(terms.fold(self.names, u64::wrapping_add))
        };
        let has_parity = self.aliased.is_empty() && self.parity != 0;
        let former = if has_parity { (self.parity & 0xffff_ffff) as u32 } else { hash(Choice::Former) };
        ShapeHash { current: hash(Choice::Current), former }
    }

    fn finish(&self, names: u64) -> u32 {
        (mix(self.kinds ^ mix(names)) >> (64 - HASH_BITS)) as u32
    }

    /// Returns the number of combinations of its names and aliases.
    pub(super) fn choices(&self) -> usize {
        self.aliased.iter().fold(1, |choices, aliased| choices.saturating_mul(aliased.names.len()))
    }

    /// Copies from the shape of the same value which names are written, and which are aliases.
    pub(super) fn copy_written_names(&mut self, other: &Shape<'_>) {
        for aliased in &mut self.aliased {
            if let Some(known) = other.aliased.iter().find(|known| ptr::eq(known.names, aliased.names)) {
                aliased.written = known.written;
            }
        }
    }

    /// Returns whether a combination of its names and aliases has one of the hashes, or only an unknown variant differs.
    pub(super) fn matches(&self, hash: ShapeHash) -> bool {
        let search = |choice, changes| self.search(hash, &self.aliased, self.names, choice, changes);
        // The likely ones first: the same type, the type before all renames, and those with one more rename.
        [0, 1].into_iter().any(|changes| search(Choice::Current, changes) || search(Choice::Former, changes))
            || (self.choices() <= CHOICES_MAX && search(Choice::Current, usize::MAX))
            || (self.aliased.is_empty() && self.others.iter().any(|other| self.matches_except(hash, other)))
    }

    /// Returns whether the sender has the same shape, but a name for `other` that the enum does not know.
    fn matches_except(&self, hash: ShapeHash, other: &Other) -> bool {
        // Each occurrence adds the difference of the two names to that of the parities.
        let difference = (u64::from(hash.former) + PRIME - self.parity) % PRIME;
        let mut sums = (0..other.count).map(|wraps| difference + wraps * PRIME);
        let Some(sum) = sums.find(|sum| sum.is_multiple_of(other.count)) else { return false };
        let own = hash_name(other.name);
        let sent = (own + sum / other.count) % PRIME;
        let names = self.names.wrapping_add(other.factor.wrapping_mul(sent.wrapping_sub(own)));
        // A variant that has moved must not arrive as an unknown one.
        let is_known = other.names.iter().any(|name| hash_name(name) == sent);
        self.finish(names) == hash.current && !is_known
    }

    /// Tries the combinations for `aliased` that differ from `choice` in at most `changes` names.
    fn search(&self, hash: ShapeHash, aliased: &[Aliased], sum: u64, choice: Choice, changes: usize) -> bool {
        let Some((first, rest)) = aliased.split_first() else {
            let own = self.finish(sum);
            return own == hash.current || own == hash.former;
        };
        for index in 0..first.names.len() {
            if let Some(changes) = changes.checked_sub(usize::from(index != first.index(choice)))
                && self.search(hash, rest, sum.wrapping_add(first.term(index)), choice, changes)
            {
                return true;
            }
        }
        false
    }
}

/// Returns a hash that is less than [`PRIME`], so that a parity holds all of it.
fn hash_name(name: &str) -> u64 {
    hash_bytes(0, name.as_bytes()) % PRIME
}

/// Adds a word to a hash that depends on the order.
#[inline]
pub(super) fn roll(hash: u64, word: u64) -> u64 {
    (hash ^ word).wrapping_mul(GOLDEN).rotate_left(26)
}

#[inline]
pub(super) fn hash_bytes(seed: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let mut hash = roll(seed, bytes.len() as u64);
    for word in words {
        hash = roll(hash, u64::from_be_bytes(*word));
    }
    roll(hash, rest.iter().fold(0, |word, &byte| word << 8 | u64::from(byte)))
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use serde::Serialize;

    use super::*;
    use crate::schema::observers::Recording;

    #[test]
    fn the_example_of_the_wire_format_has_the_hashes_on_its_page() {
        #[derive(Serialize)]
        enum State {
            _Open,
            Paid,
        }
        #[derive(Serialize)]
        struct Order {
            id: u32,
            quantities: Vec<u8>,
            note: Option<&'static str>,
            state: State,
        }
        let order = Order { id: 7, quantities: vec![1, 2], note: Some("x"), state: State::Paid };
        let (parts, hash) = (&Parts::parse("?").unwrap(), SchemaHash::of("?"));
        let guide = Guide { parts, root: parts.request, hash, hides_names: false, is_unverified: false };
        let ShapeHash { current, former } = Recording::of(&order, guide).unwrap().shape.hash();
        let sentence = format!("Its current hash is `{current:07x}`, and its parity `{former:07x}`.");
        assert!(include_str!("../../../docs/wire.md").contains(&sentence), "{sentence}");
    }
}
