//! Compares the schemas of two members. An unknown part matches all others: the values are checked there.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

use super::parse::{Kind, Parts};

/// Maximum number of pairs of parts that are compared. Schemas that need more are incompatible.
const PAIRS_MAX: usize = 20_000;
/// Maximum depth of the comparison, beyond which schemas are incompatible: cycles can have different lengths.
const DEPTH_MAX: usize = 200;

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
    sent: &'c Parts,
    read: &'c Parts,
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
        let fits = match (sent_parts.kind(sent), read_parts.kind(read)) {
            (Kind::Unknown, _) | (_, Kind::Unknown) => true,
            (Kind::Plain(a), Kind::Plain(b)) => a == b,
            (Kind::Option(a), Kind::Option(b)) => return self.compare_parts(*a, *b, place),
            (Kind::List(a), Kind::List(b)) => return self.compare_parts(*a, *b, &format!("{place}[]")),
            (Kind::Array { element: a, len: sent }, Kind::Array { element: b, len: read })
                if sent == read =>
            {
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
        sent: &[(Box<str>, usize)],
        read: &[(Box<str>, usize)],
        place: &str,
    ) -> Result<(), String> {
        for (number, ((name, a), (_, b))) in sent.iter().zip(read).enumerate() {
            let dot = if place.is_empty() { "" } else { "." };
            let name = if name.is_empty() { format!("{number}") } else { String::from(&**name) };
            self.compare_parts(*a, *b, &format!("{place}{dot}{name}"))?;
        }
        Ok(())
    }
}

/// Compares the names of fields or variants. Those of a tuple are empty, and `_` is an unknown name.
fn have_same_names(a: &[(Box<str>, usize)], b: &[(Box<str>, usize)]) -> bool {
    let is_any = |name: &str| name.is_empty() || name == "_";
    a.iter().zip(b).all(|((a, _), (b, _))| a == b || is_any(a) || is_any(b))
}

/// Returns whether a variant was inserted before one with aliases, whose name is unknown and so matches the new one:
/// `<Run | _>` and `<Run | Pause | _>`.
fn has_alias_moved(a: &[(Box<str>, usize)], b: &[(Box<str>, usize)]) -> bool {
    let (short, long) = if a.len() < b.len() { (a, b) } else { (b, a) };
    let is_aliased = |variant: &(Box<str>, usize)| &*variant.0 == "_";
    // Earlier releases know no name of an enum with aliases.
    !short.iter().all(is_aliased)
        && short.iter().zip(long).any(|(short, long)| is_aliased(short) && !is_aliased(long))
        && long[short.len()..].iter().any(is_aliased)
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
