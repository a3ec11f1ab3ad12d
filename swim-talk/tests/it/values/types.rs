//! Descriptions of types: drawn ones, and changes to them.

use std::fmt;

use sim::Rng;

/// Maximum number of parts of a type that have a visitor of their own.
pub(super) const VISITORS_MAX: usize = 12;

/// Few names, so that changes often reuse one. Two of them are escaped alike in a schema.
const NAMES: [&str; 12] = [
    "a",
    "b",
    "id",
    "count",
    "price",
    "amount",
    "Stop",
    "Wipe",
    "a.b",
    "a b",
    "+",
    "a_name_of_several_words",
];

#[derive(Clone)]
pub(super) struct Type {
    pub(super) kind: Kind,
    pub(super) parts: Vec<Part>,
    /// Whether its visitor has another name than that of a derived type.
    pub(super) is_hand_written: bool,
    /// Selects the Rust type of its visitor, by which schemas tell parts apart.
    pub(super) visitor: usize,
    /// The names and aliases that its `Deserialize` lists.
    pub(super) names: &'static [&'static str],
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Plain(Plain),
    Bytes,
    Newtype,
    Option,
    List,
    Map,
    Tuple,
    Struct,
    /// Each part is a tuple or a struct. With `has_other`, the last one is a unit with `#[serde(other)]`.
    Enum {
        has_other: bool,
    },
    /// A hand-written list with one element for each part.
    Mixed,
    /// A hand-written pair: a byte, and the part that it selects.
    Tagged,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Plain {
    Bool,
    U8,
    I8,
    U32,
    U64,
    I32,
    I64,
    F64,
    Char,
    Str,
}

#[derive(Clone)]
pub(super) struct Part {
    /// The name that `Serialize` writes.
    pub(super) written: &'static str,
    /// The name and the aliases that `Deserialize` reads, sorted as by serde.
    pub(super) read: Vec<&'static str>,
    pub(super) skip: Skip,
    pub(super) ty: Type,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Skip {
    No,
    Serializing,
    Deserializing,
}

fn pick<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.index(all.len())]
}

impl Type {
    fn new(kind: Kind, parts: impl IntoIterator<Item = Self>) -> Self {
        let parts = parts.into_iter().map(|ty| Part { written: "", read: Vec::new(), skip: Skip::No, ty });
        Self { kind, parts: parts.collect(), is_hand_written: false, visitor: 0, names: &[] }
    }

    fn plain(rng: &mut Rng) -> Self {
        use Plain::*;
        Self::new(Kind::Plain(pick(rng, &[Bool, U8, I8, U32, U32, U32, U64, I32, I64, F64, Char, Str])), [])
    }

    pub(super) fn draw(rng: &mut Rng, depth: usize) -> Self {
        if depth == 0 || rng.chance(0.1) {
            return if rng.chance(0.1) { Self::new(Kind::Bytes, []) } else { Self::plain(rng) };
        }
        let (kind, len) = match rng.index(16) {
            0 => (Kind::Newtype, 1),
            1 => (Kind::Option, 1),
            2 | 3 => (Kind::List, 1),
            4 => (Kind::Map, 2),
            5..=8 => (Kind::Tuple, 2 + rng.index(2)),
            9..=11 => (Kind::Struct, 1 + rng.index(3)),
            12..=14 => (Kind::Enum { has_other: rng.chance(0.15) }, 1 + rng.index(3)),
            _ => (pick(rng, &[Kind::Mixed, Kind::Tagged]), 2),
        };
        let mut ty = Self::new(kind, []);
        ty.is_hand_written = match kind {
            Kind::Mixed | Kind::Tagged => true,
            Kind::Enum { has_other: true } => false,
            _ => rng.chance(0.08),
        };
        ty.fill(rng, len, depth);
        if kind == (Kind::Enum { has_other: true }) {
            let (name, ty_of_other) = ("Unknown", Self::new(Kind::Tuple, []));
            ty.parts.push(Part { written: name, read: vec![name], skip: Skip::No, ty: ty_of_other });
        }
        ty
    }

    fn fill(&mut self, rng: &mut Rng, len: usize, depth: usize) {
        for _ in 0..len {
            let mut part = self.draw_part(rng, depth);
            let may_have_alias = self.has_names() && !self.is_hand_written;
            if let (true, Some(alias)) =
                (may_have_alias && rng.chance(0.15), self.unused_name(rng, &part.read))
            {
                part.add_alias(alias);
            }
            if let (true, Some(name)) =
                (self.has_names() && rng.chance(0.03), self.unused_name(rng, &part.read))
            {
                part.written = name;
            }
            self.parts.push(part);
        }
    }

    fn draw_part(&self, rng: &mut Rng, depth: usize) -> Part {
        let ty = if let Kind::Enum { .. } = self.kind {
            let (kind, len) =
                if rng.chance(0.3) { (Kind::Struct, 1 + rng.index(2)) } else { (Kind::Tuple, rng.index(3)) };
            let mut content = Self { is_hand_written: self.is_hand_written, ..Self::new(kind, []) };
            content.fill(rng, len, depth);
            content
        } else {
            let depth = rng.index(depth).max(rng.index(depth));
            Self::draw(rng, depth)
        };
        let name = if self.has_names() { self.unused_name(rng, &[]).unwrap_or("last") } else { "" };
        Part { written: name, read: vec![name], skip: Skip::No, ty }
    }

    fn has_names(&self) -> bool {
        matches!(self.kind, Kind::Struct | Kind::Enum { .. })
    }

    fn unused_name(&self, rng: &mut Rng, taken: &[&str]) -> Option<&'static str> {
        let is_used = |name: &&str| self.parts.iter().any(|part| part.has_name(name)) || taken.contains(name);
        let unused: Vec<_> = NAMES.into_iter().filter(|name| !is_used(name)).collect();
        (!unused.is_empty()).then(|| pick(rng, &unused))
    }

    /// Returns whether this type or one in it has a property.
    pub(super) fn any(&self, has: fn(&Self) -> bool) -> bool {
        has(self) || self.parts.iter().any(|part| part.ty.any(has))
    }

    pub(super) fn has_skips(&self) -> bool {
        self.parts.iter().any(|part| part.skip != Skip::No)
    }

    /// Returns the parts that `Deserialize` reads.
    pub(super) fn read_parts(&self) -> impl Iterator<Item = (usize, &Part)> {
        self.parts.iter().enumerate().filter(|(_, part)| part.skip != Skip::Deserializing)
    }

    /// Returns the type with its visitors and lists of names, or `None` if it needs too many visitors.
    pub(super) fn finish(&self) -> Option<&'static Self> {
        fn number(ty: &mut Type, count: &mut usize) {
            if !matches!(ty.kind, Kind::Plain(_) | Kind::Bytes | Kind::Newtype) {
                ty.visitor = *count;
                *count += 1;
            }
            if ty.has_names() {
                ty.names = ty.read_parts().flat_map(|(_, part)| part.read.clone()).collect::<Vec<_>>().leak();
            }
            for part in &mut ty.parts {
                number(&mut part.ty, count);
            }
        }
        let (mut ty, mut count) = (self.clone(), 0);
        number(&mut ty, &mut count);
        (count <= VISITORS_MAX).then(|| &*Box::leak(Box::new(ty)))
    }

    /// Returns a drawn part, and whether it is the content of a variant.
    fn somewhere(&mut self, rng: &mut Rng, is_content: bool) -> (&mut Self, bool) {
        if self.parts.is_empty() || rng.chance(0.3) {
            return (self, is_content);
        }
        let (is_enum, has_other) = match self.kind {
            Kind::Enum { has_other } => (true, has_other),
            _ => (false, false),
        };
        // Attributes restrict the types of some parts.
        let index = rng.index(self.parts.len());
        if self.parts[index].skip != Skip::No || (has_other && index + 1 == self.parts.len()) {
            return (self, is_content);
        }
        self.parts[index].ty.somewhere(rng, is_enum)
    }

    /// Makes one of the changes that the manual calls compatible.
    pub(super) fn change_compatibly(&mut self, rng: &mut Rng) {
        let (ty, is_content) = self.somewhere(rng, false);
        match ty.kind {
            Kind::Plain(Plain::U32) => ty.kind = Kind::Plain(Plain::U64),
            Kind::Plain(Plain::I32) => ty.kind = Kind::Plain(Plain::I64),
            Kind::Bytes => *ty = Self::new(Kind::List, [Self::new(Kind::Plain(Plain::U8), [])]),
            Kind::Map => {
                let pair = Self::new(Kind::Tuple, ty.parts.iter().map(|part| part.ty.clone()));
                *ty = Self::new(Kind::List, [pair]);
            }
            Kind::Enum { has_other: false } if rng.chance(0.4) => {
                let ty_of_new = Self::new(Kind::Tuple, []);
                if !ty.parts.iter().any(|part| part.has_name("New")) {
                    ty.parts.push(Part { written: "New", read: vec!["New"], skip: Skip::No, ty: ty_of_new });
                }
            }
            Kind::Struct | Kind::Enum { has_other: false } if !ty.is_hand_written => {
                let index = rng.index(ty.parts.len());
                // One rename in an upgrade, so that each alias is a name of the old type.
                let new = pick(rng, &["A-new-name", "new", "z-new"]);
                let is_renamed = |part: &Part| part.written.contains("new");
                if !is_renamed(&ty.parts[index])
                    && ty.parts[index].written != "New"
                    && !ty.parts.iter().any(|part| part.has_name(new))
                {
                    ty.parts[index].written = new;
                    ty.parts[index].add_alias(new);
                }
            }
            _ if !is_content => *ty = Self::new(Kind::Newtype, [ty.clone()]),
            _ => {}
        }
    }

    /// Makes any change. Most keep the length of the values, so that they decode without an error.
    pub(super) fn change(&mut self, rng: &mut Rng) {
        let (ty, is_content) = self.somewhere(rng, false);
        let has_other = ty.kind == Kind::Enum { has_other: true };
        let len = ty.parts.len() - usize::from(has_other);
        let is_list_of_parts = !matches!(ty.kind, Kind::Newtype | Kind::Option | Kind::List | Kind::Map);
        if len == 0 || !is_list_of_parts {
            if !is_content {
                *ty = if rng.chance(0.8) { Self::plain(rng) } else { Self::draw(rng, 1) };
            }
            return;
        }
        let [one, other] = [rng.index(len), rng.index(len)];
        let unused = ty.unused_name(rng, &[]).filter(|_| ty.has_names());
        match (rng.index(8), unused) {
            (0, Some(name)) => {
                ty.parts[one].written = name;
                ty.parts[one].read = vec![name];
            }
            (1, Some(alias)) if !ty.is_hand_written => ty.parts[one].add_alias(alias),
            (2, _) if len > 1 => drop(ty.parts.remove(one)),
            (3, _) if len < 4 && (unused.is_some() || !ty.has_names()) => {
                let part = ty.draw_part(rng, 1);
                ty.parts.insert(one, part);
            }
            (4, Some(_)) if ty.kind == Kind::Struct && !ty.has_skips() => ty.kind = Kind::Tuple,
            (5, Some(_)) if !ty.is_hand_written => ty.add_skips(rng, one, other),
            _ => ty.parts.swap(one, other),
        }
    }

    /// Adds attributes with which `Serialize` and `Deserialize` count the parts differently.
    pub(super) fn add_skips_somewhere(&mut self, rng: &mut Rng) {
        let (ty, _) = self.somewhere(rng, false);
        let len = ty.parts.len() - usize::from(ty.kind == Kind::Enum { has_other: true });
        if ty.has_names() && !ty.is_hand_written {
            let [one, other] = [rng.index(len), rng.index(len)];
            ty.add_skips(rng, one, other);
        }
    }

    fn add_skips(&mut self, rng: &mut Rng, one: usize, other: usize) {
        if self.kind != Kind::Struct {
            self.parts[one].skip = Skip::Deserializing;
            return;
        }
        for (index, skip) in [(one, Skip::Serializing), (other, Skip::Deserializing)] {
            if rng.chance(0.9) {
                self.parts[index].skip = skip;
                self.parts[index].ty = Self::new(Kind::Plain(Plain::U32), []);
            }
        }
    }
}

impl fmt::Debug for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:?}", if self.is_hand_written { "hand-written " } else { "" }, self.kind)?;
        if self.parts.is_empty() { Ok(()) } else { self.parts.fmt(f) }
    }
}

impl Part {
    pub(super) fn has_name(&self, name: &str) -> bool {
        self.written == name || self.read.contains(&name)
    }

    fn add_alias(&mut self, alias: &'static str) {
        self.read.push(alias);
        self.read.sort_unstable();
    }
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.written.is_empty() {
            write!(f, "{} {:?}: ", self.written, self.read)?;
        }
        if self.skip != Skip::No {
            write!(f, "skip {:?} ", self.skip)?;
        }
        self.ty.fmt(f)
    }
}
