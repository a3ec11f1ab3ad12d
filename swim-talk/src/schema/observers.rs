//! The results of serializing a value, from the cheapest to the most complete.

use alloc::vec::Vec;

use serde::Serialize;

use super::shape::{GOLDEN, Guide, Name, Shape, Step, hash_bytes, roll};
use super::write::{Observer, Result, observe};
use crate::owners::mix;

/// Returns a hash of the steps and names of a value, for this process only. Produces no output, so the compiler removes
/// most of the work.
pub(super) fn fingerprint<T: Serialize>(value: &T) -> u64 {
    let mut fingerprint = Fingerprint(GOLDEN);
    // The encoding reports an error of the value itself.
    let _error = observe(value, &mut fingerprint, ());
    fingerprint.0
}

/// Returns whether a value takes only the steps and has only the names that the guide has.
pub(super) fn follows<T: Serialize>(value: &T, guide: Guide<'_>) -> bool {
    let mut follower = Follower { guide, has_left: false };
    let _error = observe(value, &mut follower, guide.root);
    !follower.has_left
}

/// Returns the parts of a value that JSON can only write as `null`: infinities, NaNs, and `Some` of what is `null` itself. Each has
/// a hash of the fields and variants that lead to it. They are sorted, so the order of a hash map does not matter.
#[cfg(feature = "json")]
pub(crate) fn find_false_nulls<T: Serialize>(value: &T) -> Vec<(u64, &'static str)> {
    struct FalseNulls(Vec<(u64, &'static str)>);

    impl Observer for FalseNulls {
        /// With whether the last step was into a `Some`.
        type At = (u64, bool);
        const IS_TEXT: bool = true;

        fn step(&mut self, (path, is_in_some): Self::At, step: Step) -> Result<Self::At> {
            match step {
                Step::Field(index, _) | Step::Variant(index, _) => {
                    return Ok((roll(!path, index as u64), false));
                }
                Step::Option(false) if is_in_some => self.0.push((path, "`Some(None)`")),
                Step::End(0) if is_in_some => self.0.push((path, "`Some(())`")),
                _ => {}
            }
            Ok((path, matches!(step, Step::Option(true))))
        }

        fn on_float(&mut self, (path, _): Self::At, value: f64) {
            if value.is_nan() {
                self.0.push((path, "the number NaN"));
            } else if value.is_infinite() {
                self.0.push((path, if value > 0.0 { "the number inf" } else { "the number -inf" }));
            }
        }
    }

    let mut found = FalseNulls(Vec::new());
    // The encoding reports an error of the value itself.
    let _error = observe(value, &mut found, (0, false));
    found.0.sort_unstable();
    found.0
}

/// A value in postcard, with its steps. One pass finds both, because a value behind a lock can change between two.
pub(super) struct Encoding {
    pub(super) bytes: Vec<u8>,
    /// Hash of the kinds of its steps.
    pub(super) kinds: u64,
    /// Names of all fields and variants, in order.
    pub(super) names: Vec<&'static str>,
    /// The first field that `skip_serializing_if` has left out.
    pub(super) skipped: Option<&'static str>,
}

impl Encoding {
    pub(super) fn of<T: Serialize>(value: &T) -> Result<Self> {
        let postcard = postcard::Serializer::from_flavor(Vec::new());
        let mut encoder = Encoder { postcard, kinds: GOLDEN, names: Vec::new(), skipped: None };
        observe(value, &mut encoder, ())?;
        let Encoder { postcard, kinds, names, skipped } = encoder;
        Ok(Self { bytes: postcard.finalize()?, kinds, names, skipped })
    }

    /// Returns a hash of the steps and names, for this process only.
    #[inline]
    pub(super) fn fingerprint(&self) -> u64 {
        self.names.iter().fold(self.kinds, |hash, name| roll(hash, address(name)))
    }
}

/// Identifies a constant text, faster than its content does.
#[inline]
pub(super) fn address(text: &'static str) -> u64 {
    (text.as_ptr().addr() as u64).wrapping_add((text.len() as u64) << 48)
}

/// A value in postcard, with its shape as it is written and a hash of its content.
pub(super) struct Recording<'a> {
    pub(super) bytes: Vec<u8>,
    pub(super) shape: Shape<'a>,
    names: Vec<&'static str>,
    /// Sum of the hashes of all plain values with their paths. A path has no index of a list, so the order of a hash map
    /// does not matter.
    content: u64,
}

impl<'a> Recording<'a> {
    pub(super) fn of<T: Serialize>(value: &T, guide: Guide<'a>) -> Result<Self> {
        let shape = Shape::new(guide);
        let mut recording = Self { bytes: Vec::new(), shape, names: Vec::new(), content: 0 };
        observe(value, &mut recording, Position { part: guide.root, path: 0 })?;
        Ok(recording)
    }

    /// Returns whether both have the same value, apart from the order in lists and maps.
    pub(super) fn has_same_value(&self, other: &Self) -> bool {
        let sorted_names = |recording: &Self| {
            let mut names = recording.names.clone();
            names.sort_unstable();
            names
        };
        self.content == other.content && sorted_names(self) == sorted_names(other)
    }
}

struct Fingerprint(u64);

impl Observer for Fingerprint {
    type At = ();

    #[inline(always)]
    fn step(&mut self, (): (), step: Step) -> Result<()> {
        // Linear, so that the compiler merges the steps of a struct into one.
        self.0 = self.0.wrapping_mul(GOLDEN).wrapping_add(step.code());
        if let Step::Field(_, Name::One(name)) | Step::Variant(_, Name::One(name)) = step {
            self.0 = self.0.wrapping_mul(GOLDEN).wrapping_add(address(name));
        }
        Ok(())
    }
}

struct Encoder {
    postcard: postcard::Serializer<Vec<u8>>,
    kinds: u64,
    names: Vec<&'static str>,
    skipped: Option<&'static str>,
}

impl Observer for Encoder {
    type At = ();

    #[inline(always)]
    fn step(&mut self, (): (), step: Step) -> Result<()> {
        self.kinds = step.add_to(self.kinds);
        if let Step::Field(_, Name::One(name)) | Step::Variant(_, Name::One(name)) = step {
            self.names.push(name);
        }
        Ok(())
    }

    #[inline]
    fn write<T: Serialize + ?Sized>(&mut self, (): (), value: &T) -> Result<()> {
        value.serialize(&mut self.postcard)
    }

    fn skip(&mut self, field: &'static str) {
        self.skipped.get_or_insert(field);
    }
}

struct Follower<'a> {
    guide: Guide<'a>,
    has_left: bool,
}

impl Observer for Follower<'_> {
    type At = usize;

    #[inline(always)]
    fn step(&mut self, at: usize, step: Step) -> Result<usize> {
        match (self.guide.follow(at, step), step) {
            (Some((_, expected)), Step::Field(_, Name::One(name)) | Step::Variant(_, Name::One(name)))
                if name != expected => {}
            (Some((next, _)), _) => return Ok(next),
            (None, _) => {}
        }
        self.has_left = true;
        Err(serde::ser::Error::custom(""))
    }
}

#[derive(Clone, Copy)]
pub(super) struct Position {
    /// Part of the guide.
    part: usize,
    /// Hash of the fields and variants that lead here.
    path: u64,
}

impl Observer for Recording<'_> {
    type At = Position;

    #[inline(always)]
    fn step(&mut self, at: Position, step: Step) -> Result<Position> {
        let index = match step {
            Step::Field(index, name) | Step::Variant(index, name) => {
                if let Name::One(name) = name {
                    self.names.push(name);
                }
                index as u64
            }
            _ => u64::MAX,
        };
        Ok(Position { part: self.shape.step(at.part, step), path: roll(!at.path, index) })
    }

    fn write<T: Serialize + ?Sized>(&mut self, at: Position, value: &T) -> Result<()> {
        let start = self.bytes.len();
        postcard::to_extend(value, &mut self.bytes)?;
        self.content = self.content.wrapping_add(mix(hash_bytes(at.path, &self.bytes[start..])));
        Ok(())
    }
}
