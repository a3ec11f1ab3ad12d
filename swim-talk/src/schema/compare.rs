//! Parses the schemas of two members, and compares them.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Maximum number of pairs of parts that are compared. Schemas that need more are incompatible.
const PAIRS_MAX: usize = 20_000;
/// Maximum depth of the comparison, beyond which schemas are incompatible: cycles can have different lengths.
const DEPTH_MAX: usize = 200;
/// Maximum nesting of a received schema.
pub(super) const NESTING_MAX: usize = 100;
/// Maximum length of a part in an error message, in characters.
const EXCERPT_MAX: usize = 200;

/// Postcard encodes these alike, and rejects a number that is too large for the reader. A single byte is encoded
/// differently.
const UNSIGNED: [&str; 4] = ["u16", "u32", "u64", "u128"];
const SIGNED: [&str; 4] = ["i16", "i32", "i64", "i128"];

/// The first difference between two schemas.
#[derive(Debug)]
pub(crate) struct Difference {
    /// Whether the types of the responses differ, and not those of the requests or messages.
    pub(crate) is_in_response: bool,
    /// The position, and the types of both sides there.
    pub(crate) text: String,
}

/// Returns whether a reader can decode the values of a sender.
pub(crate) fn compare(sent: &str, read: &str) -> Result<(), Difference> {
    let (Some(sent), Some(read)) = (Parts::parse(sent), Parts::parse(read)) else {
        return Err(Difference {
            is_in_response: false,
            text: "its sender has sent a malformed schema".into(),
        });
    };
    let compare = |is_in_response, [one, other]: [usize; 2], sides| {
        let (sent, read, seen) = (&sent, &read, BTreeSet::new());
        let compared = Comparison { sent, read, sides, seen, depth: 0 }.compare_parts(one, other, "");
        compared.map_err(|text| Difference { is_in_response, text })
    };
    compare(false, [sent.request, read.request], ["sender", "reader"])?;
    compare(true, [sent.response, read.response], ["caller", "server"])
}

struct Comparison<'c> {
    sent: &'c Parts<'c>,
    read: &'c Parts<'c>,
    /// Names of the two members in an error message.
    sides: [&'static str; 2],
    /// Pairs that were compared. Recursive types would never end without it.
    seen: BTreeSet<(usize, usize)>,
    depth: usize,
}

impl Comparison<'_> {
    fn compare_parts(&mut self, sent: usize, read: usize, place: &str) -> Result<(), String> {
        if !self.seen.insert((sent, read)) {
            return Ok(());
        }
        if self.seen.len() > PAIRS_MAX || self.depth >= DEPTH_MAX {
            return Err("the two types are recursive in different ways".into());
        }
        self.depth += 1;
        let compared = self.compare_pair(sent, read, place);
        self.depth -= 1;
        compared
    }

    fn compare_pair(&mut self, sent: usize, read: usize, place: &str) -> Result<(), String> {
        let (sent_parts, read_parts) = (self.sent, self.read);
        let fits = match (&sent_parts.all[sent].kind, &read_parts.all[read].kind) {
            (Kind::Unknown, _) | (_, Kind::Unknown) => true,
            (Kind::Plain(a), Kind::Plain(b)) => {
                a == b || [UNSIGNED, SIGNED].iter().any(|alike| alike.contains(a) && alike.contains(b))
            }
            (Kind::Plain("bytes"), Kind::List(part)) => read_parts.is_byte(*part),
            (Kind::List(part), Kind::Plain("bytes")) => sent_parts.is_byte(*part),
            (Kind::Option(a), Kind::Option(b)) => return self.compare_parts(*a, *b, place),
            (Kind::List(a), Kind::List(b)) => return self.compare_parts(*a, *b, &format!("{place}[]")),
            (Kind::Array(a, sent), Kind::Array(b, read)) if sent == read => {
                return self.compare_parts(*a, *b, &format!("{place}[]"));
            }
            (Kind::Fields(a), Kind::Fields(b)) if a.len() == b.len() && have_same_names(a, b) => {
                return self.compare_fields(a, b, place);
            }
            // The side that does not know a variant rejects its values.
            (Kind::Variants(a), Kind::Variants(b)) if have_same_names(a, b) && !has_alias_moved(a, b) => {
                return self.compare_fields(a, b, place);
            }
            _ => false,
        };
        if fits {
            return Ok(());
        }
        let at = if place.is_empty() { String::new() } else { format!("at {place} ") };
        let (sent, read) = (sent_parts.excerpt(sent), read_parts.excerpt(read));
        let [one, other] = self.sides;
        Err(format!("{at}its {one} has {sent}, and its {other} {read}"))
    }

    fn compare_fields(
        &mut self,
        sent: &[(&str, usize)],
        read: &[(&str, usize)],
        place: &str,
    ) -> Result<(), String> {
        for (number, (&(name, a), &(_, b))) in sent.iter().zip(read).enumerate() {
            let dot = if place.is_empty() { "" } else { "." };
            let name = if name.is_empty() { format!("{number}") } else { name.into() };
            self.compare_parts(a, b, &format!("{place}{dot}{name}"))?;
        }
        Ok(())
    }
}

/// Compares the names of fields or variants. Those of a tuple are empty, and `_` is an unknown name.
fn have_same_names(a: &[(&str, usize)], b: &[(&str, usize)]) -> bool {
    let is_any = |name: &str| name.is_empty() || name == "_";
    a.iter().zip(b).all(|((a, _), (b, _))| a == b || is_any(a) || is_any(b))
}

/// Returns whether a variant was inserted before one with aliases, whose name is unknown and so matches the new one:
/// `<Run | _>` and `<Run | Pause | _>`.
fn has_alias_moved(a: &[(&str, usize)], b: &[(&str, usize)]) -> bool {
    let (short, long) = if a.len() < b.len() { (a, b) } else { (b, a) };
    let is_aliased = |variant: &(&str, usize)| variant.0 == "_";
    // Earlier releases know no name of an enum with aliases.
    !short.iter().all(is_aliased)
        && short.iter().zip(long).any(|(short, long)| is_aliased(short) && !is_aliased(long))
        && long[short.len()..].iter().any(is_aliased)
}

/// A parsed schema: a graph, because types can be recursive.
struct Parts<'a> {
    text: &'a str,
    all: Vec<Part<'a>>,
    /// Indices of the types of the message, or the request, and of the response.
    request: usize,
    response: usize,
}

struct Part<'a> {
    kind: Kind<'a>,
    /// Range in the text.
    from: usize,
    to: usize,
}

/// The kind of a part, with the indices of those that it consists of.
enum Kind<'a> {
    Unknown,
    Plain(&'a str),
    Option(usize),
    List(usize),
    Array(usize, &'a str),
    /// The names are empty in a tuple.
    Fields(Vec<(&'a str, usize)>),
    Variants(Vec<(&'a str, usize)>),
}

impl<'a> Parts<'a> {
    /// Parses a text that another member may have written. Returns `None` if it is malformed.
    fn parse(text: &'a str) -> Option<Self> {
        let mut parser = Parser { text, at: 0, all: Vec::new(), enclosing: Vec::new() };
        let request = parser.part()?;
        // Without a response, its type is unknown.
        let response = if parser.take(" -> ") { parser.part()? } else { parser.add() };
        (parser.at == text.len()).then_some(Self { text, all: parser.all, request, response })
    }

    /// Returns the text of a part for an error message.
    fn excerpt(&self, part: usize) -> String {
        let text = &self.text[self.all[part].from..self.all[part].to];
        match text.char_indices().nth(EXCERPT_MAX) {
            Some((end, _)) => format!("{} …", &text[..end]),
            None => text.into(),
        }
    }

    fn is_byte(&self, part: usize) -> bool {
        matches!(self.all[part].kind, Kind::Plain("u8") | Kind::Unknown)
    }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    all: Vec<Part<'a>>,
    /// The parts that are being parsed, the outermost first.
    enclosing: Vec<usize>,
}

impl<'a> Parser<'a> {
    fn add(&mut self) -> usize {
        self.all.push(Part { kind: Kind::Unknown, from: self.at, to: self.at });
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
        let part = self.add();
        self.enclosing.push(part);
        let kind = self.kind()?;
        self.enclosing.pop();
        (self.all[part].kind, self.all[part].to) = (kind, self.at);
        Some(part)
    }

    fn kind(&mut self) -> Option<Kind<'a>> {
        if self.take("?") {
            return Some(Kind::Unknown);
        }
        if self.take("Option<") {
            let part = self.part()?;
            return self.take(">").then_some(Kind::Option(part));
        }
        if self.take("[") {
            let part = self.part()?;
            let kind = if self.take("; ") { Kind::Array(part, self.word()?) } else { Kind::List(part) };
            return self.take("]").then_some(kind);
        }
        if self.take("(") {
            return self.fields(")", false).map(Kind::Fields);
        }
        if self.take("{") {
            return self.fields("}", true).map(Kind::Fields);
        }
        if self.take("<") { self.variants().map(Kind::Variants) } else { self.word().map(Kind::Plain) }
    }

    fn fields(&mut self, end: &str, have_names: bool) -> Option<Vec<(&'a str, usize)>> {
        let mut fields = Vec::new();
        while !self.take(end) {
            if !fields.is_empty() && !self.take(", ") {
                return None;
            }
            let name = if have_names { self.word()? } else { "" };
            if have_names && !self.take(": ") {
                return None;
            }
            fields.push((name, self.part()?));
        }
        Some(fields)
    }

    fn variants(&mut self) -> Option<Vec<(&'a str, usize)>> {
        let mut variants = Vec::new();
        while !self.take(">") {
            if !variants.is_empty() && !self.take(" | ") {
                return None;
            }
            let name = self.word()?;
            let has_value = self.text[self.at..].starts_with(['(', '{', '?']);
            let part = if has_value { self.part()? } else { self.add() };
            if !has_value {
                self.all[part].kind = Kind::Fields(Vec::new());
            }
            variants.push((name, part));
        }
        Some(variants)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_documented_changes_are_compatible() {
        let fits = |sent: &str, read: &str| compare(sent, read).is_ok() && compare(read, sent).is_ok();
        for (old, new) in [
            ("<Run | Stop>", "<Run | Stop | Pause>"),
            ("u16", "u64"),
            ("{a: ?, b: u8}", "{a: {c: str}, b: u8}"),
            ("(u8, str)", "{a: u8, b: str}"),
            ("{_: u8}", "{a: u8}"),
            ("<Run | _>", "<Run | _ | _>"),
            ("<_ | _>", "<Run | _ | _>"),
            ("bytes", "[u8]"),
            ("u8", "u8 -> str"),
            ("{next: Option<^2>}", "{next: Option<{next: Option<^2>}>}"),
        ] {
            assert!(fits(old, new), "{old} and {new}");
        }
        for (old, new) in [
            ("i32", "u32"),
            ("u8", "u16"),
            ("<Run | Stop>", "<Run | Pause | Stop>"),
            ("<Run | _>", "<Run | Pause | _>"),
            ("{a: u8, b: u8}", "{b: u8, a: u8}"),
            ("{a: u8}", "{a: u8, b: u8}"),
            ("[str; 2]", "[str; 3]"),
            ("u8 -> str", "u8 -> bytes"),
            ("{next: Option<^2>}", "{next: Option<{next: Option<^2>, new: u8}>}"),
        ] {
            assert!(!fits(old, new), "{old} and {new}");
        }
        let (old, new) = ("{lines: [{count: u8}], a: u8}", "{lines: [{count: i8}], a: u8}");
        let why = compare(old, new).expect_err("they differ");
        assert_eq!(why.text, "at lines[].count its sender has u8, and its reader i8");
    }

    #[test]
    fn schemas_of_others_may_be_any_text() {
        for damaged in
            ["", "^1", "^0", "[^9]", "{a u8}", "<A | >", "(u8", "u8)", "u8 -> ", "[u8; ]", "Option<>", "é{"]
        {
            assert!(compare(damaged, "u8").is_err(), "{damaged}");
        }
        assert!(compare(&"[".repeat(100_000), "u8").is_err());
        // Cycles end.
        assert!(compare("[^1]", "[[^1]]").is_ok());
        let text = "{id: u64, state: <Open | Paid(u64) | Sent{by: Option<str>}>, notes: [(str, [f32; 3])], next: [^2]}";
        for end in (0..text.len()).filter(|&end| text.is_char_boundary(end)) {
            assert!(compare(&text[..end], text).is_err(), "{end}");
        }
    }

    #[test]
    fn a_comparison_that_exceeds_its_limits_refuses_the_value() {
        let cycle = |len: usize| format!("{}^{len}{}", "[".repeat(len), "]".repeat(len));
        assert!(compare(&cycle(7), &cycle(9)).is_ok());
        assert!(compare(&cycle(97), &cycle(99)).is_err());
    }
}
