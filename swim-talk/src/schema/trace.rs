//! Determines the parts of a type by deserializing it, and recording which value it requests.
//!
//! Each attempt follows one route from the type to a part, such as "field 2, variant 0", and ends there with an error.
//! So it creates no value, and runs no conversion of the program. The exception is a route to a later element of a
//! tuple: serde requests that only after the earlier ones. Those get a sample if only serde and the standard library see
//! it. Otherwise the later elements are unknown.
//!
//! Serde tells such types apart by nothing but [`type_name`]. If those names change, a test fails, and such values
//! are refused: see [`Schema::recognizes_derived_types`](super::Schema::recognizes_derived_types).

#[cfg(feature = "std")]
extern crate std;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::any::type_name;
use core::{fmt, mem};

use serde::de::value::{BorrowedStrDeserializer, U32Deserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};

/// Maximum number of values that are deserialized. Further parts are unknown.
const READS_MAX: u32 = 1_000_000;
/// Maximum nesting of values. The stack is that of the caller, and decoding such a value needs about as much.
const DEPTH_MAX: usize = 40;
/// Maximum length of a tuple. The schema of a longer one would not fit into a message.
const TUPLE_MAX: usize = 4_096;

/// Index of the node for all unknown parts.
const UNKNOWN: usize = 0;

/// The parts of a type. A type that occurs several times is one node, so recursive types are cycles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    pub(super) root: usize,
    pub(super) findings: Findings,
}

/// Properties of a type that its parts do not show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Findings {
    /// Set if a value can take other steps: with a hand-written visitor, or a variant for all unknown ones.
    pub(super) is_irregular: bool,
    /// Set if a list or a map has a hand-written visitor, whose later elements can have other types.
    pub(super) has_irregular_lists: bool,
    /// Set if a hand-written enum rejects an index before its last name, so that its later variants were not found.
    pub(super) hides_variants: bool,
    pub(super) has_aliases: bool,
    pub(super) has_panicked: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) kind: Kind,
    /// Names and nodes. A name is empty unless it is known.
    pub(super) parts: Vec<(&'static str, usize)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Unknown,
    Plain(&'static str),
    Option,
    List,
    Array(usize),
    Map,
    Tuple(usize),
    Struct,
    Enum,
}

/// Returns the parts of a type.
pub(super) fn trace<T: DeserializeOwned>() -> Graph {
    let nodes = vec![Node { kind: Kind::Unknown, parts: Vec::new() }];
    let mut trace = Trace {
        deserialize: |at| mem::forget(T::deserialize(at)),
        graph: Graph { nodes, root: UNKNOWN, findings: Findings::default() },
        known: BTreeMap::new(),
        reads: 0,
        attempt: Attempt::default(),
    };
    // A type may unwrap the error that ends an attempt. The hook of the program reports that once, and the parts found
    // so far remain.
    #[cfg(feature = "std")]
    if std::panic::catch_unwind(core::panic::AssertUnwindSafe(|| trace.explore())).is_err() {
        trace.graph.findings.has_panicked = true;
    }
    #[cfg(not(feature = "std"))]
    trace.explore();
    trace.graph
}

struct Trace {
    deserialize: fn(Tracer<'_>),
    graph: Graph,
    /// Nodes by the name of their visitor.
    known: BTreeMap<(&'static str, Kind, &'static [&'static str]), usize>,
    reads: u32,
    attempt: Attempt,
}

#[derive(Default)]
struct Attempt {
    outcome: Outcome,
    /// Identifies the last field or variant of the route. It is equal for a name and its aliases.
    identifier: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Outcome {
    #[default]
    Failed,
    Found(usize),
    /// The type has fewer parts than the last step of the route expects.
    Absent,
}

impl Trace {
    /// Visits all parts breadth first, so that routes are as short as possible.
    fn explore(&mut self) {
        let Outcome::Found(root) = self.follow(&[]).outcome else { return };
        self.graph.root = root;
        let mut queue = VecDeque::from([(root, Vec::new())]);
        while let Some((node, route)) = queue.pop_front() {
            let (mut parts, mut previous) = (Vec::new(), None);
            let names: Vec<_> = self.graph.nodes[node].parts.iter().map(|part| part.0).collect();
            for (step, &name) in names.iter().enumerate() {
                let (route, first_new) = ([&route[..], &[step]].concat(), self.graph.nodes.len());
                let Attempt { outcome, identifier, .. } = self.follow(&route);
                let part = match outcome {
                    Outcome::Found(part) => part,
                    Outcome::Absent
                        if matches!(
                            self.graph.nodes[node].kind,
                            Kind::Tuple(_) | Kind::Struct | Kind::Enum
                        ) =>
                    {
                        break;
                    }
                    Outcome::Absent | Outcome::Failed => UNKNOWN,
                };
                if identifier.is_some() && identifier == previous {
                    // Serde sorts a name among its aliases, and another member may have any of them.
                    parts.last_mut().into_iter().for_each(|(name, _)| *name = "");
                    self.graph.findings.has_aliases = true;
                    continue;
                }
                previous = identifier;
                parts.push((name, part));
                if part >= first_new {
                    queue.push_back((part, route));
                }
            }
            let has_aliases = previous.is_some() && parts.len() < names.len();
            let is_enum = self.graph.nodes[node].kind == Kind::Enum;
            self.graph.findings.hides_variants |= is_enum && !has_aliases && parts.len() < names.len();
            let has_no_end = (has_aliases || is_enum)
                && self.follow(&[&route[..], &[names.len()]].concat()).outcome != Outcome::Absent;
            self.graph.findings.is_irregular |= has_no_end;
            // Earlier releases notice aliases only when a struct accepts their samples, or an enum rejects a number.
            // Otherwise they take each alias for a part, and refuse a schema that does not.
            if has_aliases && has_no_end {
                if self.graph.nodes[node].kind == Kind::Struct {
                    self.graph.nodes[node] = Node { kind: Kind::Unknown, parts: Vec::new() };
                    continue;
                }
                parts.resize(names.len(), ("", UNKNOWN));
                parts.iter_mut().zip(names).for_each(|(part, name)| part.0 = name);
            }
            self.graph.nodes[node].parts = parts;
        }
    }

    fn follow(&mut self, route: &[usize]) -> Attempt {
        (self.deserialize)(Tracer { trace: self, route: Some(route), depth: 0 });
        mem::take(&mut self.attempt)
    }

    /// Records the part at the end of the route.
    fn record(&mut self, visitor: Option<&'static str>, kind: Kind, names: &'static [&'static str]) {
        let new = self.graph.nodes.len();
        let node = visitor.map_or(new, |visitor| *self.known.entry((visitor, kind, names)).or_insert(new));
        if node == new {
            // The visitor of an option gets no value before it chooses a type.
            if kind != Kind::Option && visitor.is_some_and(is_hand_written) {
                self.graph.findings.is_irregular = true;
                self.graph.findings.has_irregular_lists |= matches!(kind, Kind::List | Kind::Map);
            }
            let parts = match kind {
                Kind::Unknown | Kind::Plain(_) => Vec::new(),
                Kind::Option | Kind::List | Kind::Array(_) => vec![("", UNKNOWN)],
                Kind::Map => vec![("", UNKNOWN); 2],
                Kind::Tuple(len) => vec![("", UNKNOWN); len],
                Kind::Struct | Kind::Enum => names.iter().map(|&name| (name, UNKNOWN)).collect(),
            };
            self.graph.nodes.push(Node { kind, parts });
        }
        self.attempt.outcome = Outcome::Found(node);
    }
}

/// Returns whether the sample of a type consists of values of the standard library only. An option or a list is empty.
fn is_standard(name: &str) -> bool {
    let mut paths = name.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
    name.starts_with("alloc::vec::Vec<")
        || name.starts_with("core::option::Option<")
        || paths.all(|path| {
            path.split_once("::").is_none_or(|(root, _)| matches!(root, "core" | "alloc" | "std"))
        })
}

pub(super) fn is_derived(visitor: &str) -> bool {
    visitor.contains("::__Visitor")
}

pub(super) fn is_hand_written(visitor: &str) -> bool {
    !(visitor.starts_with("serde::") || visitor.starts_with("serde_core::") || is_derived(visitor))
}

/// Returns whether a type is the derived enum that identifies a field or a variant.
#[inline]
pub(super) fn is_derived_identifier(name: &str) -> bool {
    name.ends_with("::__Field")
}

/// Deserializer of one value.
struct Tracer<'t> {
    trace: &'t mut Trace,
    /// Route from here to the part that is sought. `None` in a sample.
    route: Option<&'t [usize]>,
    depth: usize,
}

impl<'t> Tracer<'t> {
    /// Begins a value, or ends the attempt if the route ends here. Parts with the same `visitor` are one node.
    fn enter(
        self,
        visitor: Option<&'static str>,
        kind: Kind,
        names: &'static [&'static str],
    ) -> Result<Children<'t>, TraceError> {
        let Self { trace, route, depth } = self;
        trace.reads = trace.reads.saturating_add(1);
        if depth >= DEPTH_MAX || trace.reads >= READS_MAX {
            return Err(TraceError);
        }
        let (step, route) = match route {
            Some([]) => {
                trace.record(visitor, kind, names);
                return Err(TraceError);
            }
            Some([step, route @ ..]) => (Some(*step), route),
            None => (None, &[][..]),
        };
        let len = match kind {
            Kind::Array(len) | Kind::Tuple(len) => len,
            Kind::Struct | Kind::Enum => names.len(),
            Kind::Map => step.map_or(0, |_| 2),
            _ => step.map_or(0, |_| 1),
        };
        Ok(Children { trace, step, route, names, next: 0, len, depth: depth + 1, takes_samples: false })
    }

    /// Returns the sample for a plain value. All types of the standard library accept it.
    fn plain<T>(self, name: &'static str, sample: T) -> Result<T, TraceError> {
        self.enter(None, Kind::Plain(name), &[]).map(|_| sample)
    }
}

/// The fields, items or variants of a value.
struct Children<'t> {
    trace: &'t mut Trace,
    /// The part through which the route leads, and the route behind it. `None` in a sample.
    step: Option<usize>,
    route: &'t [usize],
    names: &'static [&'static str],
    next: usize,
    len: usize,
    depth: usize,
    /// Set unless the visitor is code of the program.
    takes_samples: bool,
}

impl Children<'_> {
    fn visit_seq<V: Visitor<'static>>(mut self, visitor: V) -> Result<V::Value, TraceError> {
        self.takes_samples = !is_hand_written(type_name::<V>());
        let value = visitor.visit_seq(&mut self)?;
        let Some(step) = self.step else { return Ok(value) };
        if self.route.is_empty() && self.next <= step {
            self.trace.attempt.outcome = Outcome::Absent;
        }
        // Its destructor is code of the program, too.
        mem::forget(value);
        Err(TraceError)
    }

    /// Returns the deserializer of the part through which the route leads.
    fn on_route(&mut self) -> Tracer<'_> {
        Tracer { trace: self.trace, route: Some(self.route), depth: self.depth }
    }

    fn read<S: DeserializeSeed<'static>>(&mut self, seed: S) -> Result<S::Value, TraceError> {
        let position = self.next;
        self.next += 1;
        match self.step {
            Some(step) if step == position => seed.deserialize(self.on_route()),
            // A visitor may ignore the error at the end of the route, and continue.
            Some(step) if step < position => Err(TraceError),
            Some(_) if !(self.takes_samples && is_standard(type_name::<S::Value>())) => Err(TraceError),
            _ => seed.deserialize(Tracer { trace: self.trace, route: None, depth: self.depth }),
        }
    }

    /// Selects a field or a variant by its name, if the type was derived. Otherwise by its number, as postcard does.
    fn identify<S: DeserializeSeed<'static>>(
        &mut self,
        seed: S,
        index: usize,
    ) -> Result<S::Value, TraceError> {
        match self.names.get(index) {
            Some(name) if is_derived_identifier(type_name::<S::Value>()) => {
                let field = seed.deserialize(BorrowedStrDeserializer::new(name))?;
                if self.step.is_some() && self.route.is_empty() {
                    self.trace.attempt.identifier = Some(format!("{:?}", mem::discriminant(&field)));
                }
                Ok(field)
            }
            _ => seed.deserialize(U32Deserializer::new(u32::try_from(index).map_err(|_| TraceError)?)),
        }
    }
}

impl SeqAccess<'static> for Children<'_> {
    type Error = TraceError;

    fn next_element_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, TraceError>
    where
        S: DeserializeSeed<'static>,
    {
        if self.next < self.len { self.read(seed).map(Some) } else { Ok(None) }
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.len - self.next)
    }
}

/// A map with one entry, or a struct as a map with only the field on the route.
impl MapAccess<'static> for Children<'_> {
    type Error = TraceError;

    fn next_key_seed<S: DeserializeSeed<'static>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, TraceError> {
        match self.step {
            None => Ok(None),
            // A visitor that skips invalid entries continues until the end.
            Some(_) if self.next > 0 => Ok(None),
            Some(_) if self.names.is_empty() => self.read(seed).map(Some),
            Some(step) => {
                self.next = step;
                self.identify(seed, step).map(Some)
            }
        }
    }

    fn next_value_seed<S: DeserializeSeed<'static>>(&mut self, seed: S) -> Result<S::Value, TraceError> {
        self.read(seed)
    }

    /// Reaches the value without a sample of the key.
    fn next_entry_seed<K, V>(&mut self, key: K, value: V) -> Result<Option<(K::Value, V::Value)>, TraceError>
    where
        K: DeserializeSeed<'static>,
        V: DeserializeSeed<'static>,
    {
        match self.step.filter(|_| mem::replace(&mut self.next, 1) == 0) {
            None => return Ok(None),
            Some(0) => mem::forget(key.deserialize(self.on_route())),
            Some(_) => mem::forget(value.deserialize(self.on_route())),
        }
        Err(TraceError)
    }
}

impl<'t> EnumAccess<'static> for Children<'t> {
    type Error = TraceError;
    type Variant = Tracer<'t>;

    fn variant_seed<S: DeserializeSeed<'static>>(
        mut self,
        seed: S,
    ) -> Result<(S::Value, Tracer<'t>), TraceError> {
        let index = self.step.unwrap_or(0);
        let variant = self.identify(seed, index);
        if self.step.is_some() && variant.is_err() {
            self.trace.attempt.outcome = Outcome::Absent;
        }
        if index >= self.len {
            return Err(TraceError);
        }
        Ok((variant?, Tracer { trace: self.trace, route: self.step.map(|_| self.route), depth: self.depth }))
    }
}

/// The content of a variant. It has no visitor to be recognised by, because those of one enum have equal names.
impl VariantAccess<'static> for Tracer<'_> {
    type Error = TraceError;

    fn unit_variant(self) -> Result<(), TraceError> {
        self.enter(None, Kind::Tuple(0), &[]).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'static>>(self, seed: S) -> Result<S::Value, TraceError> {
        self.enter(None, Kind::Tuple(1), &[])?.read(seed)
    }

    fn tuple_variant<V: Visitor<'static>>(self, len: usize, visitor: V) -> Result<V::Value, TraceError> {
        self.enter(None, Kind::Tuple(len.min(TUPLE_MAX)), &[])?.visit_seq(visitor)
    }

    fn struct_variant<V: Visitor<'static>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TraceError> {
        visit_struct(self.enter(None, Kind::Struct, fields)?, visitor)
    }
}

fn visit_struct<V: Visitor<'static>>(fields: Children<'_>, visitor: V) -> Result<V::Value, TraceError> {
    // A derived struct is also a map, so each field is reached without samples of those before it. Other visitors may
    // only read sequences.
    if is_derived(type_name::<V>()) && fields.step.is_some_and(|step| step < fields.len) {
        visitor.visit_map(fields)
    } else {
        fields.visit_seq(visitor)
    }
}

macro_rules! numbers {
    ($($method:ident $visit:ident $type:ident)*) => {$(
        fn $method<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, TraceError> {
            visitor.$visit(self.plain(stringify!($type), $type::from(true))?)
        }
    )*};
}

macro_rules! unknown {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'static>>(self, _: V) -> Result<V::Value, TraceError> {
            Err(TraceError)
        }
    )*};
}

impl Deserializer<'static> for Tracer<'_> {
    type Error = TraceError;

    numbers! {
        deserialize_bool visit_bool bool
        deserialize_i8 visit_i8 i8
        deserialize_i16 visit_i16 i16
        deserialize_i32 visit_i32 i32
        deserialize_i64 visit_i64 i64
        deserialize_i128 visit_i128 i128
        deserialize_u8 visit_u8 u8
        deserialize_u16 visit_u16 u16
        deserialize_u32 visit_u32 u32
        deserialize_u64 visit_u64 u64
        deserialize_u128 visit_u128 u128
        deserialize_f32 visit_f32 f32
        deserialize_f64 visit_f64 f64
    }

    // Formats that are not self-describing, such as postcard, do not support these either.
    unknown! { deserialize_any deserialize_identifier deserialize_ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_char<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, TraceError> {
        visitor.visit_char(self.plain("char", 'a')?)
    }

    fn deserialize_str<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, TraceError> {
        visitor.visit_borrowed_str(self.plain("str", "")?)
    }

    fn deserialize_string<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, TraceError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, TraceError> {
        visitor.visit_borrowed_bytes(self.plain("bytes", &[])?)
    }

    fn deserialize_byte_buf<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, TraceError> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, TraceError> {
        let mut content = self.enter(Some(type_name::<V>()), Kind::Option, &[])?;
        if content.step.is_some() { visitor.visit_some(content.on_route()) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, TraceError> {
        self.unit_variant()?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V>(self, _name: &'static str, visitor: V) -> Result<V::Value, TraceError>
    where
        V: Visitor<'static>,
    {
        self.deserialize_unit(visitor)
    }

    /// A newtype has the schema of its content.
    fn deserialize_newtype_struct<V>(self, _name: &'static str, visitor: V) -> Result<V::Value, TraceError>
    where
        V: Visitor<'static>,
    {
        if self.depth >= DEPTH_MAX {
            return Err(TraceError);
        }
        visitor.visit_newtype_struct(Self { depth: self.depth + 1, ..self })
    }

    fn deserialize_seq<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, TraceError> {
        self.enter(Some(type_name::<V>()), Kind::List, &[])?.visit_seq(visitor)
    }

    fn deserialize_tuple<V: Visitor<'static>>(self, len: usize, visitor: V) -> Result<V::Value, TraceError> {
        let kind = match len {
            _ if type_name::<V::Value>().starts_with('[') => Kind::Array(len),
            ..=TUPLE_MAX => Kind::Tuple(len),
            _ => return Err(TraceError),
        };
        self.enter(Some(type_name::<V>()), kind, &[])?.visit_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'static>>(
        self,
        _name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, TraceError> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_map<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, TraceError> {
        visitor.visit_map(self.enter(Some(type_name::<V>()), Kind::Map, &[])?)
    }

    fn deserialize_struct<V: Visitor<'static>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TraceError> {
        visit_struct(self.enter(Some(type_name::<V>()), Kind::Struct, fields)?, visitor)
    }

    fn deserialize_enum<V: Visitor<'static>>(
        self,
        _name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TraceError> {
        visitor.visit_enum(self.enter(Some(type_name::<V>()), Kind::Enum, variants)?)
    }
}

/// Ends an attempt: the route has ended, or cannot be followed. It has no message, so it costs nothing.
#[derive(Debug, thiserror::Error)]
#[error("the value is refused")]
pub(super) struct TraceError;

impl serde::de::Error for TraceError {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }
}
