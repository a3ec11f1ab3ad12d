//! Endpoints and tokens for commands: where a node accepts commands, and how commands find a node.

use std::fs;
use std::io;
use std::path::{self, Path, PathBuf};

use serf_rpc::{Right, Token};
use swim_core::ClusterId;

use crate::endpoint::{Endpoint, is_switch, parse_endpoint, parse_own};
use crate::files::{self, cannot_read, shown, unquoted, warn_if_readable};
use crate::problem::Problem;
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

/// Tokens that a node requires of its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Auth {
    File(PathBuf),
    /// The operator has chosen to let every local user command the node.
    None,
}

impl Auth {
    /// Value of the setting for [`Self::None`].
    pub(crate) const NONE: &str = "none";

    pub(crate) fn file(&self) -> Option<&Path> {
        match self {
            Self::File(file) => Some(file),
            Self::None => None,
        }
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
    let token = read_lines(file, |lines| {
        let most = lines.iter().max_by_key(|line| line.right);
        most.map(|line| line.token.into()).unwrap_or_default()
    })?;
    warn_if_readable(file, "token");
    Ok(token)
}

fn read_lines<T>(file: &Path, convert: impl FnOnce(&[TokenLine<'_>]) -> T) -> Result<T, Problem> {
    let text = files::read(file, TOKENS_MAX)
        .map_err(|error| Problem::failed(cannot_read("the token file ", file, &error)))?;
    let lines = parse_lines(&text)
        .map_err(|why| Problem::failed(format!("invalid token file {}: {why}", shown(file))))?;
    Ok(convert(&lines))
}

/// Parses a token file: one token alone, or a line `NAME RIGHT TOKEN` for each client. A word that begins with `#` starts
/// a comment. Errors quote no line, because it may contain a token.
pub(crate) fn parse_lines(text: &str) -> Result<Vec<TokenLine<'_>>, String> {
    // Some editors end lines with a carriage return alone.
    let all = text.lines().flat_map(|line| line.split('\r'));
    let texts: Vec<_> = (1..).zip(all.map(words)).filter(|(_, words)| !words.is_empty()).collect();
    let mut lines: Vec<TokenLine<'_>> = Vec::new();
    for (number, words) in &texts {
        let line = match words[..] {
            [token] if texts.len() == 1 => Some(TokenLine { name: None, right: Right::All, token }),
            [name, right, token] => {
                let right = RIGHTS.into_iter().find(|(word, _)| *word == right);
                right.map(|(_, right)| TokenLine { name: Some(name), right, token })
            }
            _ => None,
        };
        let Some(line) = line.filter(|line| !is_markup(line.token)) else {
            return Err(format!(
                "line {number} is neither NAME RIGHT TOKEN, where RIGHT is read, events, send or all, nor the only \
                 token of the file; a token has no spaces, and a comment begins with #"
            ));
        };
        if lines.iter().any(|other| other.token == line.token) {
            return Err("it contains a token twice; give each client its own".into());
        }
        lines.push(line);
    }
    if lines.is_empty() {
        return Err("it is empty, apart from comments, which begin with #; write a token into it".into());
    }
    Ok(lines)
}

fn words(line: &str) -> Vec<&str> {
    unquoted(line).split_whitespace().take_while(|word| !word.starts_with('#')).map(unquoted).collect()
}

/// Whether a word is a heading, a rule, a comment of another format or a placeholder, which anybody could guess.
fn is_markup(word: &str) -> bool {
    let is_between = |open, close| word.starts_with(open) && word.ends_with(close);
    let is_label = |text: &str| text.chars().all(char::is_alphabetic);
    !word.contains(char::is_alphanumeric)
        || [("[", ']'), ("<", '>'), ("${", '}'), ("{{", '}')]
            .into_iter()
            .any(|(open, close)| is_between(open, close))
        || word.strip_suffix(':').or(word.strip_prefix(';')).or(word.strip_prefix("//")).is_some_and(is_label)
}

/// Encodes the name of a node or a cluster as the name of a file, without an extension.
pub(crate) fn stem(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let bytes = name.bytes();
    let written: String = bytes
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect();
    match written.get(..NAME_MAX) {
        Some(start) if written.len() > NAME_MAX => {
            format!("{start}-{}", hexadecimal(ClusterId::from_name(name).as_bytes()))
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
    system::all_socket_folders()
        .iter()
        .filter(|folder| system::is_trusted_folder(folder))
        .flat_map(sockets_in)
        .collect()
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
        assert_eq!(stem("web-1.example"), "web-1.example");
        assert_eq!(stem("../a b\n"), "%2Fa%20b%0A");
        let (long, other) = (stem(&"é".repeat(100)), stem(&format!("{}e", "é".repeat(99))));
        assert!(long != other && long.len() < 70, "{long}");
    }

    fn tokens(text: &str) -> Result<Vec<(Right, &str)>, String> {
        parse_lines(text).map(|lines| lines.iter().map(|line| (line.right, line.token)).collect())
    }

    #[test]
    fn a_file_has_one_token_or_a_line_for_each_client() {
        for lone in ["s3cret", "a#b", "//x7Kq+Zw==", "[x7Kq"] {
            assert_eq!(tokens(&format!("\n{lone}\r\n")), Ok(vec![(Right::All, lone)]));
        }
        let ci = TokenLine { name: Some("ci"), right: Right::Send, token: "t0ken" };
        assert_eq!(parse_lines("ci  send\t\"t0ken\""), Ok(vec![ci]));
        assert_eq!(tokens("ops all a1\n\nci read b2\n"), Ok(vec![(Right::All, "a1"), (Right::Read, "b2")]));
    }

    #[test]
    fn a_comment_grants_nothing() {
        assert_eq!(
            tokens("#ops\n# Tokens\n####\n#ci send old\nops all new\n"),
            Ok(vec![(Right::All, "new")])
        );
        assert_eq!(tokens("dash read t0ken # for the wall"), Ok(vec![(Right::Read, "t0ken")]));
        assert_eq!(tokens("s3cret #note"), Ok(vec![(Right::All, "s3cret")]));
        for text in [" \n", "#ops", "# tokens of clients", "#ci read t0ken"] {
            assert!(tokens(text).is_err_and(|why| why.starts_with("it is empty")), "{text}");
        }
    }

    #[test]
    fn a_doubtful_line_is_refused_by_its_number() {
        let lone =
            ["[tokens]", "---", "tokens:", ";ops", "//ops", "${TOKEN}", "<token>", "Tokens of clients"];
        let named =
            ["ci raed t0ken", "ci read", "ci read t0ken more", "ci all ${TOKEN}", "ops\nci read t0ken"];
        for text in lone.into_iter().chain(named) {
            let why = tokens(&format!("# a comment\n{text}")).expect_err(text);
            assert!(why.starts_with("line 2 is neither") && !why.contains("t0ken"), "{why}");
        }
        assert!(tokens("a all s3cret\nb send s3cret").is_err_and(|why| why.contains("a token twice")));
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
