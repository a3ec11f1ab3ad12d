//! Endpoints and tokens for commands: where a node accepts commands, and how commands find a node.

use std::fs;
use std::io;
use std::path::{self, Path, PathBuf};

use serf_rpc::{Right, Token};
use swim_core::Name;

use crate::endpoint::{Endpoint, is_switch, parse_endpoint, parse_own};
use crate::files::{self, cannot_read, shown, unquoted};
use crate::problem::{Problem, warn};
use crate::system;
use crate::text::hexadecimal;

/// Maximum size of a token file.
const TOKENS_MAX: usize = 64 << 10;
/// Maximum length of a node's name in the name of its socket. The path of a socket has room for about 100 bytes.
const NAME_MAX: usize = 40;
/// Default port of Serf's agents.
pub(crate) const PORT: u16 = 7373;
/// Extension of sockets for commands.
pub(crate) const SUFFIX: &str = ".sock";

const RIGHTS: [(&str, Right); 4] =
    [("read", Right::Read), ("events", Right::Events), ("send", Right::Send), ("all", Right::All)];

/// Endpoint where a node accepts commands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Rpc {
    /// A socket for this user, named after the node.
    #[default]
    Own,
    At(Endpoint),
    Off,
}

/// Parses `off`, a host and a port, or the path of a socket. A relative path becomes absolute.
pub(crate) fn parse(text: &str) -> Result<Rpc, String> {
    let named = text.strip_prefix("unix:").filter(|name| !name.starts_with('@'));
    let is_path = text.ends_with(SUFFIX) || text.contains('/') && !text.contains("://");
    match named.or(is_path.then_some(text)) {
        _ if text == "off" => Ok(Rpc::Off),
        Some(path) => {
            let whole =
                path::absolute(path).map_or_else(|_| path.into(), |whole| whole.display().to_string());
            parse_endpoint(&format!("unix:{whole}"), PORT).map(Rpc::At)
        }
        None if is_switch(text) => Err("expected HOST:PORT, the /PATH of a socket, or off".into()),
        None => parse_own(text, PORT).map(Rpc::At),
    }
}

/// Formats a value for [`parse`]; `None` for the default.
pub(crate) fn show(rpc: &Rpc) -> Option<String> {
    match rpc {
        Rpc::Own => None,
        Rpc::At(endpoint) => Some(endpoint.to_string()),
        Rpc::Off => Some("off".into()),
    }
}

/// A line of a token file: `TOKEN`, or `NAME RIGHT TOKEN`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TokenLine<'a> {
    /// Name of the client.
    name: Option<&'a str>,
    right: Right,
    token: &'a str,
}

/// Reads the tokens that a node accepts.
pub(crate) fn read_tokens(file: &Path) -> Result<Vec<Token>, Problem> {
    read_lines(file, |lines| {
        let token = |TokenLine { name, right, token }: &TokenLine<'_>| match name {
            Some(name) => Token::named(name, *right, token),
            None => Token::new(token),
        };
        lines.iter().map(token).collect()
    })
}

/// Reads the token that a command sends: the one with the most rights.
pub(crate) fn read_token(file: &Path) -> Result<String, Problem> {
    read_lines(file, |lines| {
        let most = lines.iter().max_by_key(|line| line.right);
        most.map(|line| line.token.into()).unwrap_or_default()
    })
}

fn read_lines<T>(file: &Path, convert: impl FnOnce(&[TokenLine<'_>]) -> T) -> Result<T, Problem> {
    let text = files::read(file, TOKENS_MAX)
        .map_err(|error| Problem::failed(cannot_read("the token file ", file, &error)))?;
    let lines = parse_lines(&text)
        .map_err(|why| Problem::failed(format!("invalid token file {}: {why}", shown(file))))?;
    Ok(convert(&lines))
}

/// Parses the lines of a token file. A token may contain spaces if it is the only one. Otherwise, comments are skipped.
pub(crate) fn parse_lines(text: &str) -> Result<Vec<TokenLine<'_>>, String> {
    let alone = |token| TokenLine { name: None, right: Right::All, token };
    // Some editors end lines with a carriage return alone.
    let all = text.lines().flat_map(|line| line.split('\r'));
    let texts = (1..).zip(all.map(unquoted)).filter(|(_, line)| !line.is_empty());
    let (comments, texts): (Vec<_>, Vec<_>) = texts.partition(|(_, line)| is_comment(line));
    let lines = match texts[..] {
        [] if comments.len() == 1 => {
            let (_, only) = comments[0];
            vec![parse_named(only).unwrap_or(alone(only))]
        }
        [] => return Err("it is empty; write a token into it".into()),
        [(_, only)] => {
            if let Some((word, right)) = mistyped_right(only) {
                warn(&format!(
                    "the only line of the token file is taken as one token with all rights. If it is meant as NAME RIGHT \
                     TOKEN, replace {word} with {right}"
                ));
            }
            vec![parse_named(only).unwrap_or(alone(only))]
        }
        _ => {
            let is_word = |text: &str| !text.contains(char::is_whitespace);
            let line = |(number, text)| {
                let line = parse_named(text).or_else(|| is_word(text).then(|| alone(text)));
                // The error does not quote the line, which may contain a token.
                line.ok_or_else(|| {
                    format!(
                        "line {number} is neither a token nor NAME RIGHT TOKEN, where RIGHT is read, events, send or all"
                    )
                })
            };
            texts.into_iter().map(line).collect::<Result<_, _>>()?
        }
    };
    if let Some(text) = mistaken_comment(&lines) {
        warn(text);
    }
    let is_duplicate =
        |line: &TokenLine<'_>| lines.iter().filter(|other| other.token == line.token).count() > 1;
    match lines.iter().any(is_duplicate) {
        true => Err("it contains a token twice; give each client its own".into()),
        false => Ok(lines),
    }
}

fn parse_named(line: &str) -> Option<TokenLine<'_>> {
    let words: Vec<_> = line.split_whitespace().collect();
    let [name, right, token] = words[..] else { return None };
    let (_, right) = RIGHTS.into_iter().find(|(word, _)| *word == right)?;
    Some(TokenLine { name: Some(name), right, token })
}

/// A single word such as `#x7Kq` is no comment, because a generated token may begin with `#`.
fn is_comment(line: &str) -> bool {
    line.starts_with('#') && (line.contains(char::is_whitespace) || line.trim_matches('#').is_empty())
}

/// Returns a warning for a line that looks like a comment, but grants access. It does not quote the line.
fn mistaken_comment(lines: &[TokenLine<'_>]) -> Option<&'static str> {
    match lines {
        [only] if only.name.is_none() && is_comment(only.token) => Some(
            "the only line of the token file looks like a comment, but is taken as a token with all rights. If it is a \
             comment, add a random token",
        ),
        [only] if only.name.is_some_and(|name| name.starts_with('#')) => Some(
            "the only line of the token file looks like a comment, but its token stays valid. To revoke it, add a line \
             with another token",
        ),
        [_, _, ..] if lines.iter().any(|line| line.name.is_none() && line.token.starts_with('#')) => Some(
            "a word after # in the token file is a token with all rights. Put a space after the # of a comment",
        ),
        _ => None,
    }
}

/// Returns the second of three words and the right that it is probably meant to be.
fn mistyped_right(line: &str) -> Option<(&str, &'static str)> {
    let words: Vec<_> = line.split_whitespace().collect();
    let [_, word, _] = words[..] else { return None };
    let is_near = |right: &&str| strsim::damerau_levenshtein(&word.to_lowercase(), right) <= 1;
    let right = RIGHTS.map(|(right, _)| right).into_iter().find(is_near)?;
    (right != word).then_some((word, right))
}

/// Returns the name of a node's socket without the extension.
pub(crate) fn stem(name: &Name) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let bytes = name.as_str().bytes();
    let written: String = bytes
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect();
    match written.get(..NAME_MAX) {
        Some(start) if written.len() > NAME_MAX => {
            format!("{start}-{}", hexadecimal(name.id().as_bytes()))
        }
        _ => written.trim_start_matches('.').into(),
    }
}

pub(crate) fn file(folder: &Path, stem: &str) -> PathBuf {
    folder.join(format!("{stem}{SUFFIX}"))
}

/// Finds the sockets of running nodes that this user can command. Those in the preferred directory come first.
pub(crate) fn find_sockets() -> Vec<PathBuf> {
    let sockets_in = |folder: &PathBuf| {
        let files = fs::read_dir(folder).into_iter().flatten().filter_map(Result::ok).map(|file| file.path());
        let mut found: Vec<PathBuf> = files
            .filter(|path| path.to_str().is_some_and(|path| path.ends_with(SUFFIX)))
            // A node that was killed leaves its socket behind.
            .filter(|path| system::connect_locally(path).is_ok())
            .collect();
        found.sort();
        found
    };
    system::all_socket_folders().iter().flat_map(sockets_in).collect()
}

/// Finds a directory with sockets that this user may not open.
pub(crate) fn find_inaccessible() -> Option<PathBuf> {
    let is_denied = |error: io::Error| error.kind() == io::ErrorKind::PermissionDenied;
    system::all_socket_folders().into_iter().find(|folder| match fs::read_dir(folder) {
        Ok(files) => files
            .filter_map(Result::ok)
            .any(|file| system::connect_locally(&file.path()).is_err_and(is_denied)),
        Err(error) => is_denied(error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_has_a_short_name_without_special_characters() {
        let stem = |name: &str| stem(&Name::new(name).expect("a name"));
        assert_eq!(stem("web-1.example"), "web-1.example");
        assert_eq!(stem("../a b\n"), "%2Fa%20b%0A");
        let (long, other) = (stem(&"é".repeat(100)), stem(&format!("{}e", "é".repeat(99))));
        assert!(long != other && long.len() < 70, "{long}");
    }

    #[test]
    fn a_token_may_have_a_name_and_a_right() {
        let alone = |token| TokenLine { name: None, right: Right::All, token };
        for lone in ["s3cret", "correct horse staple", "four words and more"] {
            assert_eq!(parse_lines(&format!("\n{lone}\r\n")), Ok(vec![alone(lone)]));
        }
        let ci = TokenLine { name: Some("ci"), right: Right::Send, token: "t0ken" };
        assert_eq!(parse_lines("ci  send\tt0ken"), Ok(vec![ci]));
        assert_eq!(parse_lines("# s3cret"), Ok(vec![alone("# s3cret")]));
        let lines =
            parse_lines("# read by all\ns3cret\n\nci send t0ken\nci read other\n").expect("three tokens");
        assert_eq!(
            lines.iter().map(|line| line.right).collect::<Vec<_>>(),
            [Right::All, Right::Send, Right::Read]
        );
        for (text, why) in [
            (" \n", "it is empty"),
            ("s3cret\nci sned t0ken", "line 2 is neither a token nor NAME RIGHT TOKEN"),
            ("s3cret\nci send s3cret", "it contains a token twice"),
        ] {
            assert!(
                parse_lines(text).is_err_and(|error| error.starts_with(why) && !error.contains("t0ken")),
                "{text}"
            );
        }
    }

    #[test]
    fn a_comment_beside_a_token_grants_nothing() {
        let tokens = |text| parse_lines(text).map(|lines| lines.iter().map(|it| it.token).collect());
        assert_eq!(tokens("# Tokens\n#\n####\n#ci send old\nops all new\n"), Ok(vec!["new"]));
        assert_eq!(tokens("#x7Kq\nops all new"), Ok(vec!["#x7Kq", "new"]));
        assert!(tokens("#\n#ci send old").is_err());
    }

    #[test]
    fn commenting_out_the_only_client_does_not_raise_its_rights() {
        let ci = TokenLine { name: Some("#ci"), right: Right::Read, token: "t0ken" };
        assert_eq!(parse_lines("#ci read t0ken\n"), Ok(vec![ci]));
    }

    #[test]
    fn a_line_that_looks_like_a_comment_but_grants_access_is_recognised() {
        let warns = |text| mistaken_comment(&parse_lines(text).expect("tokens")).is_some();
        for text in ["s3cret\n#clients", "#ci all t0ken", "# tokens of clients", "# ci read t0ken"] {
            assert!(warns(text), "{text}");
        }
        for text in ["s3cret\n# ci all t0ken", "# clients\nci all #t0ken", "#s3cret"] {
            assert!(!warns(text), "{text}");
        }
    }

    #[test]
    fn a_mistyped_right_is_recognised() {
        assert_eq!(mistyped_right("mon raed 77c1"), Some(("raed", "read")));
        assert_eq!(mistyped_right("mon Send 77c1"), Some(("Send", "send")));
        assert_eq!(["mon read 77c1", "correct horse staple", "a b"].map(mistyped_right), [None; 3]);
    }

    #[test]
    fn commands_are_accepted_at_an_address_or_a_path_or_not_at_all() {
        assert_eq!(parse("off"), Ok(Rpc::Off));
        assert_eq!(parse("/run/a.sock"), parse("unix:/run/a.sock"));
        let whole = std::env::current_dir().expect("a directory").join("a.sock");
        for path in ["a.sock", "./a.sock", "unix:a.sock"] {
            assert_eq!(parse(path), parse(whole.to_str().expect("UTF-8")), "{path}");
        }
        assert!(matches!(parse("127.0.0.1:7373"), Ok(Rpc::At(Endpoint::Host(_)))));
        assert!(["7373", "", "unix:", "http://a:1"].iter().all(|text| parse(text).is_err()));
    }
}
