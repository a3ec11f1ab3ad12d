//! Parses the text of a schema, which another member may have written.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Maximum nesting of a received schema.
pub(super) const NESTING_MAX: usize = 100;
/// Maximum length of a part in an error message, in characters.
const EXCERPT_MAX: usize = 200;
/// Index of a part that is unknown in each schema.
pub(super) const UNKNOWN: usize = 0;

/// A parsed schema: a graph, because types can be recursive.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Parts {
    pub(super) text: Box<str>,
    all: Vec<Part>,
    /// Indices of the types of the message, or the request, and of the response.
    pub(super) request: usize,
    pub(super) response: usize,
}

#[derive(Clone, PartialEq, Eq)]
struct Part {
    kind: Kind,
    /// Range in the text.
    from: usize,
    to: usize,
}

/// The kind of a part, with the indices of those that it consists of.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Kind {
    Unknown,
    Plain(Plain),
    Option(usize),
    List(usize),
    Array {
        element: usize,
        len: usize,
    },
    /// The names are empty in a tuple.
    Fields(Vec<(Box<str>, usize)>),
    Variants(Vec<(Box<str>, usize)>),
}

/// A value without parts. Postcard encodes all integers of one sign alike, and rejects a number that is too large for
/// the reader. A single byte is encoded differently.
// The numbers are part of the hash of a shape, and so of the wire format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Plain {
    /// A word that this release does not know.
    Other = 0,
    Bool = 1,
    U8 = 2,
    I8 = 3,
    Unsigned = 4,
    Signed = 5,
    F32 = 6,
    F64 = 7,
    Char = 8,
    Str = 9,
}

impl Plain {
    fn of(word: &str) -> Self {
        match word {
            "bool" => Self::Bool,
            "u8" => Self::U8,
            "i8" => Self::I8,
            "u16" | "u32" | "u64" | "u128" => Self::Unsigned,
            "i16" | "i32" | "i64" | "i128" => Self::Signed,
            "f32" => Self::F32,
            "f64" => Self::F64,
            "char" => Self::Char,
            "str" => Self::Str,
            _ => Self::Other,
        }
    }
}

impl Parts {
    /// Returns `None` if the text is malformed.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parser = Parser { text, at: 0, all: Vec::new(), enclosing: Vec::new() };
        parser.add(Kind::Unknown);
        let request = parser.part()?;
        let response = if parser.take(" -> ") { parser.part()? } else { UNKNOWN };
        (parser.at == text.len()).then(|| Self { text: text.into(), all: parser.all, request, response })
    }

    #[inline]
    pub(super) fn kind(&self, part: usize) -> &Kind {
        &self.all[part].kind
    }

    /// Returns the text of a part for an error message.
    pub(super) fn excerpt(&self, part: usize) -> String {
        let text = &self.text[self.all[part].from..self.all[part].to];
        match text.char_indices().nth(EXCERPT_MAX) {
            Some((end, _)) => format!("{} …", &text[..end]),
            None if text.is_empty() => "()".into(),
            None => text.into(),
        }
    }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    all: Vec<Part>,
    /// The parts that are being parsed, the outermost first.
    enclosing: Vec<usize>,
}

impl<'a> Parser<'a> {
    fn add(&mut self, kind: Kind) -> usize {
        self.all.push(Part { kind, from: self.at, to: self.at });
        self.all.len() - 1
    }

    /// Skips a token if it is next.
    fn take(&mut self, token: &str) -> bool {
        let is_next = self.text[self.at..].starts_with(token);
        self.at += if is_next { token.len() } else { 0 };
        is_next
    }

    fn word(&mut self) -> Option<&'a str> {
        let rest = &self.text[self.at..];
        let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_' && c != '-').unwrap_or(rest.len());
        self.at += end;
        rest.get(..end).filter(|word| !word.is_empty())
    }

    fn part(&mut self) -> Option<usize> {
        if self.take("^") {
            let levels: usize = self.word()?.parse().ok()?;
            // The reference itself does not count as a level.
            return self.enclosing.iter().rev().nth(levels.checked_sub(1)?).copied();
        }
        if self.enclosing.len() >= NESTING_MAX {
            return None;
        }
        let part = self.add(Kind::Unknown);
        self.enclosing.push(part);
        let kind = self.kind()?;
        self.enclosing.pop();
        (self.all[part].kind, self.all[part].to) = (kind, self.at);
        Some(part)
    }

    fn kind(&mut self) -> Option<Kind> {
        if self.take("?") {
            return Some(Kind::Unknown);
        }
        if self.take("Option<") {
            let part = self.part()?;
            return self.take(">").then_some(Kind::Option(part));
        }
        if self.take("[") {
            let element = self.part()?;
            let kind = if self.take("; ") {
                Kind::Array { element, len: self.word()?.parse().ok()? }
            } else {
                Kind::List(element)
            };
            return self.take("]").then_some(kind);
        }
        if self.take("(") {
            return self.fields(")", false).map(Kind::Fields);
        }
        if self.take("{") {
            return self.fields("}", true).map(Kind::Fields);
        }
        if self.take("<") {
            return self.variants().map(Kind::Variants);
        }
        let from = self.at;
        match self.word()? {
            // Postcard encodes them as a list.
            "bytes" => {
                let byte = self.add(Kind::Plain(Plain::U8));
                self.all[byte].from = from;
                Some(Kind::List(byte))
            }
            word => Some(Kind::Plain(Plain::of(word))),
        }
    }

    fn fields(&mut self, end: &str, have_names: bool) -> Option<Vec<(Box<str>, usize)>> {
        let mut fields = Vec::new();
        while !self.take(end) {
            if !fields.is_empty() && !self.take(", ") {
                return None;
            }
            let name = if have_names { self.word()? } else { "" };
            if have_names && !self.take(": ") {
                return None;
            }
            fields.push((name.into(), self.part()?));
        }
        Some(fields)
    }

    fn variants(&mut self) -> Option<Vec<(Box<str>, usize)>> {
        let mut variants = Vec::new();
        while !self.take(">") {
            if !variants.is_empty() && !self.take(" | ") {
                return None;
            }
            let name = self.word()?;
            let has_value = self.text[self.at..].starts_with(['(', '{', '?']);
            let part = if has_value { self.part()? } else { self.add(Kind::Fields(Vec::new())) };
            variants.push((name.into(), part));
        }
        Some(variants)
    }
}
