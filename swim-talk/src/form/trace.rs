//! Determines the parts of a type by deserializing it, and recording which value it requests.
//!
//! Each attempt follows one route from the type to a part, such as "field 2, variant 0", and ends there with an error.
//! So it creates no value, and runs no conversion of the program. The exception is a route to a later element of a
//! tuple: serde requests that only after the earlier ones, for which samples are tried.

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
/// Maximum nesting of values, which bounds the stack.
const DEPTH_MAX: usize = 90;
/// Maximum length of a tuple. The form of a longer one would not fit into a message.
const TUPLE_MAX: usize = 4_096;

/// Samples that types with a format, such as dates and addresses, may accept.
const TEXTS: [&str; 15] = [
    "",
    "a",
    "1",
    "2000-01-01T00:00:00Z",
    "2000-01-01",
    "00:00:00",
    "1.0.0",
    "http://a.example/",
    "127.0.0.1:1",
    "127.0.0.1",
    "2000-01-01T00:00:00+00:00[+00:00]",
    "2000-01-01T00:00:00",
    "PT1S",
    "Mon",
    "a@a.example",
];
/// Number of the `TEXTS` that earlier releases try.
const EARLIER_SAMPLES: usize = 10;
const NUMBERS: [u8; 5] = [0, 1, 2, 10, 100];
const LENGTHS: [usize; 10] = [0, 16, 32, 12, 20, 24, 64, 8, 4, 1];

/// Index of the node for all unknown parts.
const UNKNOWN: usize = 0;

/// The parts of a type. A type that occurs several times is one node, so recursive types are cycles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    pub(super) root: usize,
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

/// Returns the parts of a type. Without `may_panic`, only types of the standard library receive samples.
pub(super) fn trace<T: DeserializeOwned>(may_panic: bool) -> Graph {
    let trace = Trace {
        deserialize: |at| T::deserialize(at).is_ok(),
        may_panic,
        nodes: vec![Node { kind: Kind::Unknown, parts: Vec::new() }],
        known: BTreeMap::new(),
        samples: TEXTS.len(),
        rejected: BTreeMap::new(),
        reads: 0,
        attempt: Attempt::default(),
    };
    trace.explore()
}

struct Trace {
    deserialize: fn(At<'_>) -> bool,
    may_panic: bool,
    nodes: Vec<Node>,
    /// Nodes by the name of their visitor.
    known: BTreeMap<(&'static str, Kind, &'static [&'static str]), usize>,
    /// Number of samples that are tried.
    samples: usize,
    /// Number of rejected samples, which is the index of the next one.
    rejected: BTreeMap<Sampled, usize>,
    reads: u32,
    attempt: Attempt,
}

/// The name of a type, and its position in a tuple. The position separates fields with `#[serde(with)]`, whose types
/// have equal names.
type Sampled = (&'static str, usize);

#[derive(Default)]
struct Attempt {
    outcome: Outcome,
    /// Identifies the last field or variant of the route. It is equal for a name and its aliases.
    identifier: Option<String>,
    /// Samples that were begun and not accepted, the innermost last, each with the number of choices for it.
    open: Vec<(Sampled, usize)>,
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
    fn explore(mut self) -> Graph {
        let Outcome::Found(root) = self.follow(&[]).outcome else {
            return Graph { nodes: self.nodes, root: UNKNOWN };
        };
        let (mut queue, mut aliased) = (VecDeque::from([(root, Vec::new())]), Vec::new());
        while let Some((node, route)) = queue.pop_front() {
            let (mut parts, mut previous) = (Vec::new(), None);
            let names: Vec<_> = self.nodes[node].parts.iter().map(|part| part.0).collect();
            for (step, &name) in names.iter().enumerate() {
                let (route, first_new) = ([&route[..], &[step]].concat(), self.nodes.len());
                let Attempt { outcome, identifier, .. } = self.follow(&route);
                let part = match outcome {
                    Outcome::Found(part) => part,
                    Outcome::Absent
                        if matches!(self.nodes[node].kind, Kind::Tuple(_) | Kind::Struct | Kind::Enum) =>
                    {
                        break;
                    }
                    Outcome::Absent | Outcome::Failed => UNKNOWN,
                };
                if identifier.is_some() && identifier == previous {
                    // Serde sorts a name among its aliases, and another member may have any of them.
                    parts.last_mut().into_iter().for_each(|(name, _)| *name = "");
                    continue;
                }
                previous = identifier;
                parts.push((name, part));
                if part >= first_new {
                    queue.push_back((part, route));
                }
            }
            if previous.is_some() && parts.len() < names.len() {
                aliased.push((node, route, names));
            }
            self.nodes[node].parts = parts;
        }
        self.match_earlier_releases(aliased);
        Graph { nodes: self.nodes, root }
    }

    /// Earlier releases notice aliases only when a struct accepts their samples, or an enum rejects a number. Otherwise
    /// they take each alias for a part, and refuse a form that does not.
    fn match_earlier_releases(&mut self, aliased: Vec<(usize, Vec<usize>, Vec<&'static str>)>) {
        self.samples = EARLIER_SAMPLES;
        self.rejected.clear();
        for (node, route, names) in aliased {
            if self.follow(&[&route[..], &[names.len()]].concat()).outcome == Outcome::Absent {
                continue;
            }
            let Node { kind, parts } = &mut self.nodes[node];
            if *kind == Kind::Struct && !self.may_panic {
                (*kind, *parts) = (Kind::Unknown, Vec::new());
            } else {
                parts.resize(names.len(), ("", UNKNOWN));
                parts.iter_mut().zip(names).for_each(|(part, name)| part.0 = name);
            }
        }
    }

    /// Follows a route, and repeats that with other samples while one is rejected.
    fn follow(&mut self, route: &[usize]) -> Attempt {
        loop {
            let deserialize = self.deserialize;
            let attempt = || deserialize(At { trace: self, goal: Goal::Part(route), depth: 0 });
            // A panic is a rejection like any other: an attempt records its results before it returns.
            #[cfg(feature = "std")]
            let _ = std::panic::catch_unwind(core::panic::AssertUnwindSafe(attempt));
            #[cfg(not(feature = "std"))]
            let _ = { attempt }();
            let attempt = mem::take(&mut self.attempt);
            let has_choice = |(sampled, choices): &&(Sampled, usize)| {
                self.rejected.get(sampled).copied().unwrap_or(0) < *choices
            };
            match attempt.open.iter().rev().find(has_choice) {
                Some(&(sampled, _)) if attempt.outcome == Outcome::Failed && self.reads < READS_MAX => {
                    *self.rejected.entry(sampled).or_default() += 1;
                }
                _ => return attempt,
            }
        }
    }

    /// Records the part at the end of the route.
    fn record(&mut self, visitor: Option<&'static str>, kind: Kind, names: &'static [&'static str]) {
        let new = self.nodes.len();
        let node = visitor.map_or(new, |visitor| *self.known.entry((visitor, kind, names)).or_insert(new));
        if node == new {
            let parts = match kind {
                Kind::Unknown | Kind::Plain(_) => Vec::new(),
                Kind::Option | Kind::List | Kind::Array(_) => vec![("", UNKNOWN)],
                Kind::Map => vec![("", UNKNOWN); 2],
                Kind::Tuple(len) => vec![("", UNKNOWN); len],
                Kind::Struct | Kind::Enum => names.iter().map(|&name| (name, UNKNOWN)).collect(),
            };
            self.nodes.push(Node { kind, parts });
        }
        self.attempt.outcome = Outcome::Found(node);
    }

    /// Begins a sample, and returns its index. A type that has rejected none uses the index of the enclosing one, which
    /// may have rejected the value as a whole.
    fn begin_sample(&mut self, sampled: Sampled, choices: usize, enclosing: usize) -> usize {
        self.attempt.open.push((sampled, choices));
        match self.rejected.get(&sampled) {
            Some(&rejected) if rejected < choices => rejected,
            _ => enclosing,
        }
    }
}

/// Returns whether the samples of a type consist of values of the standard library only. The content of an option or a
/// list is checked when it is needed.
fn is_standard(name: &str) -> bool {
    let mut paths = name.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
    name.starts_with("alloc::vec::Vec<")
        || name.starts_with("core::option::Option<")
        || paths.all(|path| {
            path.split_once("::").is_none_or(|(root, _)| matches!(root, "core" | "alloc" | "std"))
        })
}

#[derive(Clone, Copy)]
enum Goal<'t> {
    /// Find the part at the end of this route.
    Part(&'t [usize]),
    /// Create a value from the samples with this index.
    Sample(usize),
}

/// Deserializer of one value.
struct At<'t> {
    trace: &'t mut Trace,
    goal: Goal<'t>,
    depth: usize,
}

impl<'t> At<'t> {
    /// Begins a value, or ends the attempt if the route ends here. Parts with the same `visitor` are one node.
    fn enter(
        self,
        visitor: Option<&'static str>,
        kind: Kind,
        names: &'static [&'static str],
    ) -> Result<Parts<'t>, Refused> {
        let Self { trace, goal, depth } = self;
        trace.reads = trace.reads.saturating_add(1);
        if depth >= DEPTH_MAX || trace.reads >= READS_MAX {
            return Err(Refused);
        }
        let (step, route, sample) = match goal {
            Goal::Part([]) => {
                trace.record(visitor, kind, names);
                return Err(Refused);
            }
            Goal::Part([step, route @ ..]) => (Some(*step), route, 0),
            Goal::Sample(sample) => (None, &[][..], sample),
        };
        let len = match kind {
            Kind::Array(len) | Kind::Tuple(len) => len,
            Kind::Struct | Kind::Enum => names.len(),
            Kind::Map => step.map_or(0, |_| 2),
            // Every second sample of a list is empty.
            _ => step.map_or(sample % 2, |_| 1),
        };
        Ok(Parts { trace, step, route, sample, names, next: 0, len, depth: depth + 1 })
    }

    /// Returns the sample for a plain value.
    fn plain<T: Copy>(self, name: &'static str, samples: &[T]) -> Result<T, Refused> {
        Ok(samples[self.enter(None, Kind::Plain(name), &[])?.sample % samples.len()])
    }
}

/// The fields, items or variants of a value.
struct Parts<'t> {
    trace: &'t mut Trace,
    /// The part through which the route leads, and the route behind it. `None` in a sample.
    step: Option<usize>,
    route: &'t [usize],
    sample: usize,
    names: &'static [&'static str],
    next: usize,
    len: usize,
    depth: usize,
}

impl Parts<'_> {
    fn visit_seq<V: Visitor<'static>>(mut self, visitor: V) -> Result<V::Value, Refused> {
        let value = visitor.visit_seq(&mut self)?;
        let Some(step) = self.step else { return Ok(value) };
        if self.route.is_empty() && self.next <= step {
            self.trace.attempt.outcome = Outcome::Absent;
        }
        // Its destructor is code of the program, too.
        mem::forget(value);
        Err(Refused)
    }

    /// Returns the deserializer of the part through which the route leads.
    fn on_route(&mut self) -> At<'_> {
        At { trace: self.trace, goal: Goal::Part(self.route), depth: self.depth }
    }

    /// Returns the deserializer of the next part, which has the type of this name.
    fn begin(&mut self, name: &'static str) -> Result<At<'_>, Refused> {
        let position = self.next;
        self.next += 1;
        if self.step == Some(position) {
            return Ok(self.on_route());
        }
        // A visitor may ignore the error at the end of the route, and continue.
        if self.step.is_some_and(|step| step < position) || !(self.trace.may_panic || is_standard(name)) {
            return Err(Refused);
        }
        let sample = self.trace.begin_sample((name, position), self.trace.samples, self.sample);
        Ok(At { trace: self.trace, goal: Goal::Sample(sample), depth: self.depth })
    }

    fn read<S: DeserializeSeed<'static>>(&mut self, seed: S) -> Result<S::Value, Refused> {
        let open = self.trace.attempt.open.len();
        let value = seed.deserialize(self.begin(type_name::<S::Value>())?)?;
        self.trace.attempt.open.truncate(open);
        Ok(value)
    }

    /// Selects a field or a variant by its name, if the type was derived. Otherwise by its number, as postcard does.
    fn identify<S: DeserializeSeed<'static>>(&mut self, seed: S, index: usize) -> Result<S::Value, Refused> {
        match self.names.get(index) {
            Some(name) if type_name::<S::Value>().ends_with("::__Field") => {
                let field = seed.deserialize(BorrowedStrDeserializer::new(name))?;
                if self.step.is_some() && self.route.is_empty() {
                    self.trace.attempt.identifier = Some(format!("{:?}", mem::discriminant(&field)));
                }
                Ok(field)
            }
            _ => seed.deserialize(U32Deserializer::new(u32::try_from(index).map_err(|_| Refused)?)),
        }
    }
}

impl SeqAccess<'static> for Parts<'_> {
    type Error = Refused;

    fn next_element_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, Refused>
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
impl MapAccess<'static> for Parts<'_> {
    type Error = Refused;

    fn next_key_seed<S: DeserializeSeed<'static>>(&mut self, seed: S) -> Result<Option<S::Value>, Refused> {
        match self.step {
            None => Ok(None),
            Some(_) if self.next > 0 => Err(Refused),
            Some(_) if self.names.is_empty() => self.read(seed).map(Some),
            Some(step) => {
                self.next = step;
                self.identify(seed, step).map(Some)
            }
        }
    }

    fn next_value_seed<S: DeserializeSeed<'static>>(&mut self, seed: S) -> Result<S::Value, Refused> {
        self.read(seed)
    }

    /// Reaches the value without a sample of the key.
    fn next_entry_seed<K, V>(&mut self, key: K, value: V) -> Result<Option<(K::Value, V::Value)>, Refused>
    where
        K: DeserializeSeed<'static>,
        V: DeserializeSeed<'static>,
    {
        match self.step {
            None => return Ok(None),
            Some(0) => mem::forget(key.deserialize(self.on_route())),
            Some(_) => mem::forget(value.deserialize(self.on_route())),
        }
        Err(Refused)
    }
}

impl<'t> EnumAccess<'static> for Parts<'t> {
    type Error = Refused;
    type Variant = At<'t>;

    fn variant_seed<S: DeserializeSeed<'static>>(mut self, seed: S) -> Result<(S::Value, At<'t>), Refused> {
        let index = self.step.unwrap_or(self.next);
        let variant = self.identify(seed, index);
        if self.step.is_some() && variant.is_err() {
            self.trace.attempt.outcome = Outcome::Absent;
        }
        if index >= self.len {
            return Err(Refused);
        }
        let goal = if self.step.is_some() { Goal::Part(self.route) } else { Goal::Sample(self.sample) };
        Ok((variant?, At { trace: self.trace, goal, depth: self.depth }))
    }
}

/// The content of a variant. It has no visitor to be recognised by, because those of one enum have equal names.
impl VariantAccess<'static> for At<'_> {
    type Error = Refused;

    fn unit_variant(self) -> Result<(), Refused> {
        self.enter(None, Kind::Tuple(0), &[]).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'static>>(self, seed: S) -> Result<S::Value, Refused> {
        self.enter(None, Kind::Tuple(1), &[])?.read(seed)
    }

    fn tuple_variant<V: Visitor<'static>>(self, len: usize, visitor: V) -> Result<V::Value, Refused> {
        self.enter(None, Kind::Tuple(len.min(TUPLE_MAX)), &[])?.visit_seq(visitor)
    }

    fn struct_variant<V: Visitor<'static>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refused> {
        visit_struct(self.enter(None, Kind::Struct, fields)?, visitor)
    }
}

fn visit_struct<V: Visitor<'static>>(fields: Parts<'_>, visitor: V) -> Result<V::Value, Refused> {
    // A derived struct is also a map, so each field is reached without samples of those before it. Other visitors may
    // only read sequences.
    let is_derived = type_name::<V>().contains("::__Visitor");
    if is_derived && fields.step.is_some_and(|step| step < fields.len) {
        visitor.visit_map(fields)
    } else {
        fields.visit_seq(visitor)
    }
}

macro_rules! numbers {
    ($($method:ident $visit:ident $type:ident)*) => {$(
        fn $method<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Refused> {
            visitor.$visit($type::from(self.plain(stringify!($type), &NUMBERS)?))
        }
    )*};
}

macro_rules! unknown {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'static>>(self, _: V) -> Result<V::Value, Refused> {
            Err(Refused)
        }
    )*};
}

impl Deserializer<'static> for At<'_> {
    type Error = Refused;

    numbers! {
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
        deserialize_char visit_char char
    }

    // Formats that are not self-describing, such as postcard, do not support these either.
    unknown! { deserialize_any deserialize_identifier deserialize_ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_i8<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_i8(self.plain("i8", &NUMBERS)?.cast_signed())
    }

    fn deserialize_bool<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_bool(self.plain("bool", &[false, true])?)
    }

    fn deserialize_str<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_borrowed_str(self.plain("str", &TEXTS)?)
    }

    fn deserialize_string<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_borrowed_bytes(&[0; 64][..self.plain("bytes", &LENGTHS)?])
    }

    fn deserialize_byte_buf<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Refused> {
        let mut content = self.enter(Some(type_name::<V>()), Kind::Option, &[])?;
        if content.step.is_some() { visitor.visit_some(content.on_route()) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.unit_variant()?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V>(self, _name: &'static str, visitor: V) -> Result<V::Value, Refused>
    where
        V: Visitor<'static>,
    {
        self.deserialize_unit(visitor)
    }

    /// A newtype has the form of its content.
    fn deserialize_newtype_struct<V>(self, _name: &'static str, visitor: V) -> Result<V::Value, Refused>
    where
        V: Visitor<'static>,
    {
        if self.depth >= DEPTH_MAX {
            return Err(Refused);
        }
        visitor.visit_newtype_struct(Self { depth: self.depth + 1, ..self })
    }

    fn deserialize_seq<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.enter(Some(type_name::<V>()), Kind::List, &[])?.visit_seq(visitor)
    }

    fn deserialize_tuple<V: Visitor<'static>>(self, len: usize, visitor: V) -> Result<V::Value, Refused> {
        let kind = match len {
            _ if type_name::<V::Value>().starts_with('[') => Kind::Array(len),
            ..=TUPLE_MAX => Kind::Tuple(len),
            _ => return Err(Refused),
        };
        self.enter(Some(type_name::<V>()), kind, &[])?.visit_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'static>>(
        self,
        _name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Refused> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_map<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_map(self.enter(Some(type_name::<V>()), Kind::Map, &[])?)
    }

    fn deserialize_struct<V: Visitor<'static>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refused> {
        visit_struct(self.enter(Some(type_name::<V>()), Kind::Struct, fields)?, visitor)
    }

    fn deserialize_enum<V: Visitor<'static>>(
        self,
        _name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refused> {
        let mut parts = self.enter(Some(type_name::<V>()), Kind::Enum, variants)?;
        if parts.step.is_none() {
            let sampled = (type_name::<V>(), 0);
            // A sample that contains its own enum would never end, so an enclosing one tries another variant.
            if variants.is_empty() || parts.trace.attempt.open.iter().any(|open| open.0 == sampled) {
                return Err(Refused);
            }
            parts.next = parts.trace.begin_sample(sampled, variants.len(), parts.sample) % variants.len();
        }
        visitor.visit_enum(parts)
    }
}

/// Ends an attempt: the route has ended, or the type rejects a sample.
#[derive(Debug)]
struct Refused;

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the value is refused")
    }
}

impl core::error::Error for Refused {}

impl serde::de::Error for Refused {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }
}
