//! The schema of a type: a description of its values, as one line of text.
//!
//! ```text
//! {id: u32, lines: [{name: str, count: u16}], state: <Open | Paid(u64) | Sent{by: Option<str>}>} -> bool
//! ```
//!
//! `docs/wire.md` has the grammar. Messages carry a hash of it, so members with the same types exchange nothing else.
//!
//! The schema comes from the type's `Deserialize`, so it is known before a value is decoded or a request runs, names the
//! difference, and can be compared with those of earlier releases. [`check`] covers what it does not show.
//! `serde-reflection` needs a call for each nested enum and a sample for each type that validates its values, and
//! overflows the stack if the first variant of an enum is recursive.

#![cfg_attr(not(feature = "postcard"), allow(dead_code, reason = "only that format checks values"))]

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;
use core::any::type_name;
use core::fmt::{self, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::sha256::first_bits;

mod cache;
pub(crate) mod check;
mod compare;
mod observers;
mod parse;
mod read;
mod sender;
mod shape;
mod trace;
mod write;

pub(crate) use self::compare::{Difference, compare};
#[cfg(feature = "json")]
pub(crate) use self::observers::find_false_nulls;
use self::parse::NESTING_MAX;
pub(crate) use self::parse::Parts;
pub use self::sender::SenderSchema;
pub(crate) use self::sender::{SchemaText, ShapeId};
use self::trace::{Findings, Graph, Kind, Node};

/// Maximum length of a schema, in bytes.
pub(crate) const SCHEMA_MAX: usize = 16 << 10;

/// A description of a type. Members compare it with that of their own type for the topic, so that no value is decoded
/// as one of another type.
#[derive(Clone, PartialEq, Eq)]
pub struct Schema {
    name: &'static str,
    /// Name of the type of the response.
    response_name: &'static str,
    /// Parts of the type, without those of the response.
    graph: Graph,
    parts: Parts,
    hash: SchemaHash,
    is_complete: bool,
    /// Set if a tuple in the text may be a struct in a value, or an enum may have more variants.
    hides_names: bool,
    /// See [`recognizes_derived_types`](Self::recognizes_derived_types).
    knows_derive: bool,
    /// Coverage of the message or the request, and of the response.
    request: Coverage,
    response: Coverage,
}

/// How well the text of a schema describes the values of a type.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Coverage {
    /// Set if it has each step and each name that the type's `Deserialize` can read.
    is_exact: bool,
    has_aliases: bool,
    /// Set if the type's `Deserialize` has panicked at an error.
    has_panicked: bool,
}

impl Schema {
    /// Returns the schema of a type, found by running its `Deserialize`. It may not be [complete](Self::is_complete).
    ///
    /// Each run of `Deserialize` is ended by an error, so no value of the type is created.
    ///
    /// # Panics
    ///
    /// If the `Deserialize` of the type panics at an error. The feature `std` catches that.
    #[must_use]
    pub fn of<T: DeserializeOwned>() -> Option<Self> {
        Self::new([type_name::<T>(), ""], trace::trace::<T>(), None)
    }

    /// Returns whether the schema has all parts of the type and their names. A schema omits names with aliases, tuple elements
    /// that follow a type from outside `std`, and details beyond 16 KiB. Members check those parts in each value
    /// instead.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns whether swim recognizes the code that this build's `serde_derive` generates. It relies on the names of
    /// generated types, which a later `serde_derive` may change. If this is `false`, `Postcard` refuses the values of derived
    /// types, because it could not tell an alias from a name.
    #[must_use]
    pub fn recognizes_derived_types() -> bool {
        #[derive(Deserialize)]
        enum Probe {
            #[serde(alias = "Other")]
            One,
        }

        let Findings { has_aliases, is_irregular, .. } = trace::trace::<Probe>().findings;
        has_aliases && !is_irregular
    }

    /// Returns the schema of a request with this response.
    #[must_use]
    pub fn with_answer(&self, response: &Self) -> Option<Self> {
        Self::new([self.name, response.name], self.graph.clone(), Some(&response.graph))
    }

    /// Writes the schema with as much detail as fits.
    fn new([name, response_name]: [&'static str; 2], graph: Graph, response: Option<&Graph>) -> Option<Self> {
        let all = Detail { levels: usize::MAX, repeated_levels: usize::MAX, has_field_names: true };
        // Most types are large because they repeat others, which are still compared at their first occurrence. After
        // that, the outer parts matter most: the order of variants, and the fields of a message.
        let fewer_repeats = [2, 1, 0].map(|repeated_levels| Detail { repeated_levels, ..all });
        let fewer_levels = [usize::MAX, 8, 6, 4, 3, 2, 1, 0].map(|levels| Detail {
            levels,
            repeated_levels: 0,
            has_field_names: false,
        });
        let write = |detail| {
            let mut writer = Writer { detail, ..Writer::default() };
            let request = writer.graph(&graph).ok()?;
            let response = match response {
                Some(response) => writer.write_str(" -> ").and_then(|()| writer.graph(response)).ok()?,
                None => Coverage { is_exact: true, ..Coverage::default() },
            };
            Some((writer, request, response))
        };
        let written = [all].into_iter().chain(fewer_repeats).chain(fewer_levels).find_map(write);
        // Even a schema that says nothing lets members check the values.
        let unknown = || Writer { text: "?".into(), has_gaps: true, ..Writer::default() };
        let (writer, request, response) =
            written.unwrap_or_else(|| (unknown(), Coverage::default(), Coverage::default()));
        let Writer { text, has_gaps, hides_names, .. } = writer;
        let (parts, hash, is_complete) = (Parts::parse(&text)?, SchemaHash::of(&text), !has_gaps);
        let knows_derive = Self::recognizes_derived_types();
        Some(Self {
            name,
            response_name,
            graph,
            parts,
            hash,
            is_complete,
            hides_names,
            knows_derive,
            request,
            response,
        })
    }

    /// Returns the name of the type, which is not compared.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the error for a value of another type.
    pub(crate) fn mismatch(&self, why: &Difference) -> String {
        let Difference { is_in_response, text } = why;
        let what = if *is_in_response { ("its response", self.response_name) } else { ("it", self.name) };
        alloc::format!(
            "{} is no {}: {text}. Add variants at the end, and give other types a topic of another name",
            what.0,
            what.1
        )
    }

    pub(crate) fn text(&self) -> &str {
        &self.parts.text
    }

    pub(crate) fn hash(&self) -> SchemaHash {
        self.hash
    }
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.text())
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Schema").field("name", &self.name).field("text", &self.text()).finish_non_exhaustive()
    }
}

/// Limits that shorten a schema.
#[derive(Clone, Copy, Default)]
struct Detail {
    /// Maximum nesting of structs and enums. Deeper ones are unknown.
    levels: usize,
    /// Maximum nesting within a struct or an enum that was written before.
    repeated_levels: usize,
    /// Whether structs have their names, or are written as tuples.
    has_field_names: bool,
}

/// Writes a schema, and fails when that exceeds [`SCHEMA_MAX`].
#[derive(Default)]
struct Writer {
    text: String,
    /// Set if a part or a name is missing.
    has_gaps: bool,
    /// Set if the current graph has such a gap, or a name that was escaped.
    is_approximate: bool,
    hides_names: bool,
    detail: Detail,
    /// The nodes that are being written, the outermost first.
    enclosing: Vec<usize>,
    is_written: Vec<bool>,
}

impl Writer {
    fn graph(&mut self, graph: &Graph) -> Result<Coverage, fmt::Error> {
        let Findings { is_irregular, has_irregular_lists, hides_variants, has_aliases, has_panicked } =
            graph.findings;
        self.is_written = alloc::vec![false; graph.nodes.len()];
        self.is_approximate = false;
        self.hides_names |= has_irregular_lists || hides_variants;
        self.part(graph, graph.root, self.detail.levels)?;
        Ok(Coverage { is_exact: !(self.is_approximate || is_irregular), has_aliases, has_panicked })
    }

    fn record_gap(&mut self) {
        self.has_gaps = true;
        self.is_approximate = true;
    }

    fn part(&mut self, graph: &Graph, node: usize, mut levels: usize) -> fmt::Result {
        if let Some(distance) = self.enclosing.iter().rev().position(|&enclosing| enclosing == node) {
            return write!(self, "^{}", distance + 1);
        }
        let Node { kind, parts } = &graph.nodes[node];
        let has_names = matches!(kind, Kind::Struct | Kind::Enum);
        if has_names && self.is_written[node] {
            levels = levels.min(self.detail.repeated_levels);
        }
        // A map takes two levels of nesting, and a `?` in it a third.
        let has_room = self.enclosing.len() + 3 <= NESTING_MAX && (levels > 0 || !has_names);
        let kind = if has_room { *kind } else { Kind::Unknown };
        let (open, separator, close) = match kind {
            Kind::Unknown => {
                self.record_gap();
                return self.write_str("?");
            }
            Kind::Plain(name) => return self.write_str(name),
            Kind::Option => ("Option<", "", ">"),
            Kind::List | Kind::Array(_) => ("[", "", "]"),
            Kind::Map => ("[(", ", ", ")]"),
            Kind::Struct if self.detail.has_field_names => ("{", ", ", "}"),
            Kind::Struct | Kind::Tuple(_) => ("(", ", ", ")"),
            Kind::Enum => ("<", " | ", ">"),
        };
        let outer = self.enclosing.len();
        self.enclosing.push(node);
        if kind == Kind::Map {
            // The pair, to which nothing refers.
            self.enclosing.push(usize::MAX);
        }
        self.is_written[node] = true;
        self.write_str(open)?;
        for (number, &(name, part)) in parts.iter().enumerate() {
            self.write_str(if number > 0 { separator } else { "" })?;
            match kind {
                Kind::Struct if self.detail.has_field_names => {
                    self.name(name)?;
                    self.write_str(": ")?;
                }
                Kind::Struct => {
                    self.record_gap();
                    self.hides_names = true;
                }
                Kind::Enum => {
                    self.name(name)?;
                    let content = &graph.nodes[part];
                    if content.kind != Kind::Unknown && content.parts.is_empty() {
                        continue;
                    }
                }
                _ => {}
            }
            self.part(graph, part, levels - usize::from(has_names))?;
        }
        if let Kind::Array(len) = kind {
            write!(self, "; {len}")?;
        }
        self.enclosing.truncate(outer);
        self.write_str(close)
    }

    fn name(&mut self, name: &str) -> fmt::Result {
        let escaped = escape(name);
        if !escaped.contains(is_kept) {
            self.record_gap();
        }
        self.is_approximate |= escaped != name;
        self.write_str(&escaped)
    }
}

/// Returns a name without the characters that have a meaning in a schema.
fn escape(name: &str) -> Cow<'_, str> {
    let mut chars = name.chars();
    match (chars.next(), chars.next()) {
        (None, _) => "_".into(),
        // As `_`, it would match all names.
        (Some(symbol), None) if !is_kept(symbol) => alloc::format!("U{:04X}", u32::from(symbol)).into(),
        _ if name.chars().all(|c| is_kept(c) || c == '_') => name.into(),
        _ => name.replace(|c| !is_kept(c), "_").into(),
    }
}

fn is_kept(c: char) -> bool {
    c.is_alphanumeric() || c == '-'
}

impl Write for Writer {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.text.push_str(text);
        if self.text.len() <= SCHEMA_MAX { Ok(()) } else { Err(fmt::Error) }
    }
}

/// A hash of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SchemaHash(u32);

impl SchemaHash {
    pub(crate) fn of(text: &str) -> Self {
        Self((first_bits(text.as_bytes(), text.len(), b"form") >> 32) as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serde_derive_still_uses_the_names_that_a_trace_looks_for() {
        assert!(Schema::recognizes_derived_types(), "adapt `is_derived` and `is_derived_identifier`");
    }
}
