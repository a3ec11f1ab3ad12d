//! Loads the settings: the command line overrides the environment, which overrides the file, which overrides the
//! defaults.
//!
//! In the environment, `SWIM_NAME` has a value, and `SWIM_NAME_FILE` names a file with it. `SWIM_DEFAULT_NAME` sets a
//! default for an image or a unit, which a settings file overrides.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsStr;
use std::fmt;
use std::path::{Path, PathBuf};

use clap::builder::{PossibleValue, StringValueParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, Error, FromArgMatches, ValueHint};
use dns_lookup::get_hostname;
use swim_core::{Config, ConfigError, Name};
use zeroize::Zeroizing;

use crate::config::file::{self, read_text};
use crate::config::settings::{Section, Setting, Settings, Shape, variable};
use crate::config::table::{all_settings, find, suggest_setting};
use crate::config::value::{
    check_pair, has_variable, has_variable_in_tag, refusal, script, split_values, without_quotes,
};
use crate::credentials::looks_like_key;
use crate::endpoint::{Endpoint, Host, PORT, is_unix};
use crate::files::{cannot_read, decode, unquoted, warn_if_readable};
use crate::problem::Problem;

/// Variable with the path of the settings file.
const CONFIG_VARIABLE: &str = "SWIM_CONFIG";
/// Prefix of variables that override the settings file.
const PREFIX: &str = "SWIM_";
/// Prefix of variables that the settings file overrides.
const DEFAULT_PREFIX: &str = "SWIM_DEFAULT_";
/// Variables with the prefix that are not settings.
const OTHER_VARIABLES: [&str; 4] = [CONFIG_VARIABLE, "SWIM_LOG", "SWIM_RPC_ADDR", "SWIM_RPC_AUTH"];

/// Maximum length of one value in bytes. Linux passes no longer command to a shell.
const VALUE_MAX: usize = 128 << 10;

/// Settings that select the kind of authentication. Only one of them can be used.
const AUTHENTICATION: [&str; 3] = ["plain", "key_file", "secret"];

/// Settings from one source, or from several sources combined, by key.
#[derive(Clone, Default)]
pub(crate) struct Layer(BTreeMap<&'static str, GivenSetting>);

/// The values of a setting, and where they come from.
#[derive(Clone)]
pub(crate) struct GivenSetting {
    /// Name that the user has written: the key, or an alias.
    pub(crate) name: &'static str,
    pub(crate) values: Vec<Zeroizing<String>>,
    pub(crate) origin: Origin,
}

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    File { file: PathBuf, line: usize, key: &'static str },
    Variable(String),
    Option(String),
}

impl Layer {
    pub(crate) fn insert(&mut self, setting: &Setting, given: GivenSetting) {
        self.0.insert(setting.key, given);
    }

    pub(crate) fn get(&self, key: &str) -> Option<&GivenSetting> {
        self.0.get(key)
    }

    /// Overrides settings with those of another layer. A new kind of authentication replaces all others.
    fn override_with(&mut self, above: Self) -> Result<(), Problem> {
        // `plain = false` selects nothing.
        let is_selected =
            |given: &GivenSetting| given.values.iter().any(|value| !value.eq_ignore_ascii_case("false"));
        let given = AUTHENTICATION.iter().filter_map(|key| above.0.get_key_value(key));
        let selected: Vec<_> = given.filter(|(_, given)| is_selected(given)).collect();
        match selected[..] {
            [] => {}
            [(selected, _)] => self.0.retain(|key, _| key == selected || !AUTHENTICATION.contains(key)),
            [(_, first), (_, second), ..] => {
                return Err(Problem::usage(format!(
                    "{} and {} cannot be combined; remove one of them",
                    first.origin, second.origin
                )));
            }
        }
        self.0.extend(above.0);
        Ok(())
    }
}

impl GivenSetting {
    pub(crate) fn new(name: &'static str, values: impl IntoIterator<Item = String>, origin: Origin) -> Self {
        Self { name, values: values.into_iter().map(Zeroizing::new).collect(), origin }
    }
}

impl Origin {
    /// Returns the origin without the name of the setting, if it is a file.
    pub(crate) fn location(&self) -> String {
        match self {
            Self::File { file, line, .. } => format!("{}:{line}", file.display()),
            Self::Variable(_) | Self::Option(_) => self.to_string(),
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { key, .. } => write!(f, "{}: {key}", self.location()),
            Self::Variable(name) => f.write_str(name),
            Self::Option(name) => write!(f, "--{name}"),
        }
    }
}

/// Returns the error for a missing setting, with all ways to set it.
pub(crate) fn missing(key: &str) -> Problem {
    let ways = find(key).map_or_else(String::new, |setting| {
        let option = setting.option().map(|option| format!("--{option} {}, ", setting.metavar));
        let variable = setting.variable();
        format!(". Set {}{variable} in the environment, or {key} in the file", option.unwrap_or_default())
    });
    Problem::usage(format!("missing {key}{ways}"))
}

/// Settings with their origins.
pub(crate) struct Loaded {
    pub(crate) settings: Settings,
    given: Layer,
}

/// The command line and the settings file.
pub(crate) struct Source {
    options: Layer,
    file: Option<PathBuf>,
}

impl Source {
    /// Uses the file from the command line, or else from `SWIM_CONFIG`.
    pub(crate) fn new(options: &Options, file: Option<&PathBuf>) -> Self {
        let from_environment = || {
            let file = PathBuf::from(env::var_os(CONFIG_VARIABLE).filter(|name| !name.is_empty())?);
            // `docker run --env-file` keeps quotes and spaces.
            let bare = file.to_str().map(unquoted).map(PathBuf::from);
            Some(bare.filter(|_| !file.exists()).unwrap_or(file))
        };
        Self { options: options.0.clone(), file: file.cloned().or_else(from_environment) }
    }

    pub(crate) fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    pub(crate) fn load(&self) -> Result<Loaded, Problem> {
        reject_typos()?;
        let mut given = Layer::default();
        given.override_with(read_environment(DEFAULT_PREFIX)?)?;
        given.override_with(self.file().map(file::read).transpose()?.unwrap_or_default())?;
        given.override_with(read_environment(PREFIX)?)?;
        given.override_with(self.options.clone())?;
        Loaded::new(given)
    }

    /// Loads the settings of a node to run. Name and address default to the host name and `0.0.0.0:7946`.
    pub(crate) fn load_node(&self) -> Result<Settings, Problem> {
        let mut settings = self.load()?.settings;
        if settings.name.is_none() {
            let host = get_hostname().unwrap_or_default();
            // Hosts without a name are all called localhost, but names are unique in a cluster.
            let name = (!host.starts_with("localhost")).then(|| Name::new(&host).ok()).flatten();
            settings.name = Some(name.ok_or_else(|| missing("name"))?);
        }
        settings.bind = Some(bind_or_default(&settings));
        Ok(settings)
    }
}

pub(crate) fn bind_or_default(settings: &Settings) -> Endpoint {
    settings.bind.clone().unwrap_or_else(|| Endpoint::Host(Host { name: "0.0.0.0".into(), port: PORT }))
}

impl Loaded {
    fn new(given: Layer) -> Result<Self, Problem> {
        let mut settings = Settings::default();
        for setting in all_settings() {
            if let Some(GivenSetting { name, values, origin }) = given.get(setting.key) {
                if *name != setting.key {
                    settings.aliases.insert(setting.key, name);
                }
                let values: Vec<&str> = values.iter().map(|value| value.as_str()).collect();
                if values.iter().any(|value| value.len() > VALUE_MAX) {
                    return Err(Problem::usage(format!(
                        "{origin}: a value has at most {} KiB",
                        VALUE_MAX >> 10
                    )));
                }
                check_variables(setting, &values, origin)?;
                if setting.shape == Shape::Pairs && !matches!(origin, Origin::File { .. }) {
                    let checked = values.iter().try_for_each(|pair| check_pair(pair));
                    checked.map_err(|why| Problem::usage(format!("{origin}: {why}")))?;
                }
                (setting.set)(&mut settings, &values)
                    .map_err(|why| Problem::usage(format!("{origin}: {why}")))?;
            }
        }
        // All peers on Unix sockets have the same source address, so the limit per source is that for a whole cluster.
        let is_on_unix_socket = settings.bind.as_ref().is_some_and(is_unix);
        if is_on_unix_socket && given.get("streams_per_source").is_none() {
            settings.protocol.streams_per_source = Config::local().streams_per_source;
        }
        let loaded = Self { settings, given };
        loaded.settings.protocol.validate().map_err(|error| loaded.out_of_range(&error))?;
        Ok(loaded)
    }

    /// Returns the origin of a setting; `None` for a default.
    pub(crate) fn origin(&self, key: &str) -> Option<&Origin> {
        self.given.get(key).map(|given| &given.origin)
    }

    /// Adds the origin of the invalid value to an error. If two settings conflict and one has its default, the error
    /// names the other.
    fn out_of_range(&self, error: &ConfigError) -> Problem {
        let origin = match error {
            ConfigError::Below { field, .. } | ConfigError::Above { field, .. } => self.origin(field),
            ConfigError::NotBelow { field, other } => self.origin(field).or_else(|| self.origin(other)),
            ConfigError::PauseTooShort { .. } => self.origin("tolerated_pause"),
            _ => None,
        };
        let location = origin.map(|origin| format!("{}: ", origin.location())).unwrap_or_default();
        Problem::usage(format!("{location}{error}"))
    }
}

/// Rejects values that contain a variable, because none is expanded.
fn check_variables(setting: &Setting, values: &[&str], origin: &Origin) -> Result<(), Problem> {
    let is_command =
        matches!(setting.shape, Shape::Rules | Shape::Services) || setting.key == "discover_command";
    let is_secret = !setting.is_option;
    let has_variable = if setting.key == "set" { has_variable_in_tag } else { has_variable };
    let Some(text) = values
        .iter()
        .find(|text| has_variable(text) && !is_command && !is_secret && !Path::new(text).exists())
    else {
        return Ok(());
    };
    let remedy = match setting.key {
        "name" => "remove it, and the node has the name of its host",
        _ => "write the value itself",
    };
    let why = refusal(text, format_args!("variables are not expanded here; {remedy}"));
    Err(Problem::usage(format!("{origin}: {why}")))
}

/// Reads all variables with a prefix.
fn read_environment(prefix: &str) -> Result<Layer, Problem> {
    let mut layer = Layer::default();
    for setting in all_settings() {
        if let Some(given) = given_variable(setting, prefix)? {
            layer.insert(setting, given);
        }
    }
    Ok(layer)
}

fn given_variable(setting: &Setting, prefix: &str) -> Result<Option<GivenSetting>, Problem> {
    let mut given: Option<GivenSetting> = None;
    for name in setting.aliases.iter().copied().chain([setting.key]) {
        let Some((text, variable)) = value_of(&variable(name).replacen(PREFIX, prefix, 1))? else {
            continue;
        };
        match &given {
            Some(GivenSetting { origin, .. }) => {
                return Err(Problem::usage(format!(
                    "{origin} and {variable} are the same setting; remove one of them"
                )));
            }
            None => {
                let values = split_values(setting, name, &text, &variable);
                given = Some(GivenSetting::new(name, values, Origin::Variable(variable)));
            }
        }
    }
    Ok(given)
}

/// Rejects variables that are probably mistyped settings.
fn reject_typos() -> Result<(), Problem> {
    let variables = env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
    for (name, value) in variables {
        let Some(word) = name.strip_prefix(PREFIX).filter(|_| !OTHER_VARIABLES.contains(&&*name)) else {
            continue;
        };
        let word = word.strip_prefix("DEFAULT_").unwrap_or(word);
        let is_known = |word: &str| find(&word.to_lowercase()).is_some();
        let (whole, word) = (word, word.strip_suffix("_FILE").unwrap_or(word));
        // Kubernetes sets `SWIM_PORT` and others for a service with the name swim, and `SWIM_DNS_PORT` for swim-dns.
        let is_link =
            ["tcp://", "udp://"].iter().any(|scheme| value.as_encoded_bytes().starts_with(scheme.as_bytes()));
        let is_kubernetes =
            is_link || word == "PORT" || word.starts_with("PORT_") || word.starts_with("SERVICE_");
        if is_known(word) || is_known(whole) || is_kubernetes || value.is_empty() {
            continue;
        }
        if let Some(setting) = suggest_setting(word) {
            return Err(Problem::usage(format!(
                "unknown variable {name}; did you mean {}?",
                setting.variable()
            )));
        }
    }
    Ok(())
}

/// Returns the value of `variable` and its origin. `{variable}_FILE` takes precedence.
fn value_of(variable: &str) -> Result<Option<(Zeroizing<String>, String)>, Problem> {
    let indirect = format!("{variable}_FILE");
    let Some(file) = variable_text(&indirect)? else {
        return Ok(variable_text(variable)?.map(|text| (text, variable.into())));
    };
    if looks_like_key(&file) {
        return Err(Problem::usage(format!("{indirect}: this is a key, not a file; set {variable} instead")));
    }
    let file =
        Path::new(if Path::new(&*file).exists() { file.as_str() } else { without_quotes(&file, &indirect) });
    let text = read_text(file).map_err(|error| {
        let why = cannot_read("", file, &error);
        Problem::usage(format!("{indirect}: {why}. Correct the path, or set {variable} instead"))
    })?;
    if variable.ends_with("_SECRET") {
        warn_if_readable(file, "key");
    }
    Ok(Some((text, indirect)))
}

fn variable_text(variable: &str) -> Result<Option<Zeroizing<String>>, Problem> {
    let Some(value) = env::var_os(variable) else { return Ok(None) };
    // A secret store passes a file on as it was saved, also with its byte order mark.
    let text = decode(&Zeroizing::new(value.into_encoded_bytes()));
    text.map(Some).ok_or_else(|| Problem::usage(format!("the value of {variable} is not text in UTF-8")))
}

/// Settings from the command line.
#[derive(Clone, Default)]
pub(crate) struct Options(pub(crate) Layer);

impl clap::Args for Options {
    fn augment_args(command: Command) -> Command {
        command.args(all_settings().filter_map(arg))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Options {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let mut layer = Layer::default();
        for setting in all_settings() {
            if let Some(given) = given(setting, matches) {
                layer.insert(setting, given);
            }
        }
        Ok(Self(layer))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

fn arg(setting: &'static Setting) -> Option<Arg> {
    // clap needs static names, and there is a fixed number of them.
    let option: &str = setting.option()?.leak();
    let (action, more) = match setting.shape {
        Shape::One => (ArgAction::Set, ""),
        Shape::Flag => (ArgAction::SetTrue, ""),
        Shape::List | Shape::Pairs | Shape::Rules | Shape::Services => {
            (ArgAction::Append, ". Can be repeated")
        }
    };
    let arg = Arg::new(setting.key)
        .long(option)
        .aliases(setting.aliases.iter().copied())
        .action(action)
        .help(format!("{}{more}", setting.help))
        .help_heading(setting.section.title())
        // Few users change the parameters of the protocol, so only `--help` lists them, not `-h`.
        .hide_short_help(setting.section == Section::Protocol && setting.key != "preset");
    if setting.shape == Shape::Flag {
        return Some(arg);
    }
    let words: Vec<_> = setting.range.split(", ").collect();
    let is_choice =
        |word: &&str| !word.contains(' ') && (setting.set)(&mut Settings::default(), &[word]).is_ok();
    let choices = if words.len() > 1 && words.iter().all(is_choice) { words } else { Vec::new() };
    let hint = if setting.metavar == "FILE" { ValueHint::FilePath } else { ValueHint::Other };
    let arg = arg.value_parser(Words(choices)).hide_possible_values(true).value_hint(hint);
    Some(arg.value_name(setting.metavar))
}

/// Accepts any text, because the setting itself validates it, and provides these words to shell completions.
#[derive(Clone)]
struct Words(Vec<&'static str>);

impl TypedValueParser for Words {
    type Value = String;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<String, Error> {
        StringValueParser::new().parse_ref(command, arg, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        let words = self.0.iter().map(PossibleValue::new);
        (!self.0.is_empty()).then(|| Box::new(words) as Box<dyn Iterator<Item = _>>)
    }
}

fn given(setting: &Setting, matches: &ArgMatches) -> Option<GivenSetting> {
    let option = setting.option()?;
    if matches.value_source(setting.key) != Some(ValueSource::CommandLine) {
        return None;
    }
    let origin = format!("--{option}");
    let texts = || matches.get_many::<String>(setting.key);
    let values = match setting.shape {
        Shape::Flag => vec!["true".into()],
        Shape::Pairs => texts()?.filter(|text| !text.is_empty()).cloned().collect(),
        Shape::Rules => texts()?.filter_map(|text| script(text, &origin)).collect(),
        _ => texts()?.flat_map(|text| split_values(setting, setting.key, text, &origin)).collect(),
    };
    Some(GivenSetting::new(setting.key, values, Origin::Option(option)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the error for a variable of the environment, which is that of the file and the command line.
    fn refused(key: &'static str, value: &str) -> String {
        let setting = find(key).expect("a setting");
        let mut given = Layer::default();
        let origin = Origin::Variable(setting.variable());
        let values = split_values(setting, key, value, "");
        given.insert(setting, GivenSetting::new(key, values, origin));
        Loaded::new(given).err().map(|problem| problem.to_string()).unwrap_or_default()
    }

    #[test]
    fn an_implausible_value_is_refused_with_a_remedy() {
        let loopback = if cfg!(target_os = "macos") { "lo0" } else { "lo" };
        let host_name = "variables are not expanded here; remove it, and the node has the name of its host";
        for (key, value, why) in [
            ("name", "${HOSTNAME}", host_name),
            ("name", "$HOSTNAME", host_name),
            ("name", "web-$(HOSTNAME)", host_name),
            ("name", "%H", host_name),
            ("cluster", "${CLUSTER}", "variables are not expanded here; write the value itself"),
            ("set", "role=${ROLE}", "variables are not expanded here; write the value itself"),
            ("name", "%COMPUTERNAME%", host_name),
            ("http", loopback, "this is a network interface; use its address, 127.0.0.1"),
            ("http", "eth99:7946", "this is a network interface; use its address, see `ip addr`"),
            ("bind", "*:7946", "use 0.0.0.0 for all addresses of this host, or [::] if it has IPv6"),
            ("join", "10.0.0.5/24", "this is a network; use one address, such as 10.0.0.5"),
            ("bind", "10.0.0.5/24", "use the address 10.0.0.5, or the range 10.0.0.0/24"),
            ("bind", "{{ GetPrivateIP }}", "variables are not expanded here; write the value itself"),
            ("advertise", "auto", "expected HOST:PORT, such as 127.0.0.1:7001"),
            ("join", "db-1 db-2", "separate several hosts with commas"),
            ("join", "# the seeds", "comments are not allowed here; remove this line"),
            ("join", "true", "expected HOST:PORT, such as 127.0.0.1:7001"),
            ("discover", "true", "expected NAME, NAME:PORT or _SERVICE._PROTOCOL.NAME, such as tasks.web"),
            ("http", "true", "expected a port, such as 7980; without this setting there is no server"),
            ("serve_dns", "on", "expected a port, such as 8600; without this setting there is no server"),
            ("rpc", "true", "expected HOST:PORT, the /PATH of a socket, or off"),
            ("state", "true", "expected the path of a file"),
            ("state", "~/swim.state", "only a shell expands ~; write the full path"),
            ("record", "$HOME/trace", "variables are not expanded here; write the value itself"),
            ("key_file", "yes", "expected the path of a file"),
            ("record_limit", "1GB", "expected a number of MiB, such as 1024"),
            (
                "on",
                "member-failed ./a",
                "write an equals sign between the events and the command, as in member-failed=./page.sh",
            ),
        ] {
            let variable = find(key).expect("a setting").variable();
            assert_eq!(refused(key, value), format!("{variable}: '{value}': {why}"));
        }
    }

    #[test]
    fn text_that_resembles_a_variable_is_accepted() {
        for (key, value) in [
            ("name", "a$"),
            ("name", "50%"),
            ("name", "a$(touch b)"),
            ("set", "class=Outer$Inner"),
            ("set", "rule=Host({{ .Name }})"),
            ("bind", "[fe80::1%eth0]:1"),
            ("on", "user:a=./a $SERF_EVENT"),
            ("state", "./a$1"),
        ] {
            assert_eq!(refused(key, value), "", "{value}");
        }
    }

    #[test]
    fn a_huge_value_is_refused_with_the_limit_and_a_long_one_is_not_quoted_whole() {
        assert_eq!(refused("preset", &"x".repeat(900_000)), "SWIM_PRESET: a value has at most 128 KiB");
        assert!((1..500).contains(&refused("preset", &"x".repeat(100_000)).len()));
        assert_eq!(refused("on", &format!("user=echo {}", "x".repeat(100_000))), "");
    }
}
