//! `swim config --from-serf`: converts the configuration of a Serf agent to settings of a node that runs beside it, and
//! explains the options of `serf agent`.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use crate::config::check::open_host;
use crate::config::file::read_text;
use crate::config::settings::Settings;
use crate::config::table::find;
use crate::endpoint::{Host, PORT, parse_host};
use crate::files::cannot_read;
use crate::problem::Problem;
use crate::rpc::{self, Auth};
use crate::text::printable;

const KEY: &str = "/etc/swim/cluster.key";
const TOKEN: &str = "/etc/swim/rpc.token";
/// Comment after the name of the token file, if Serf has no token.
const NEW_TOKEN: &str = "  # new: write a token into this file, and give it to `serf` with -rpc-auth";
/// Comment after the choice of no token.
const NO_TOKEN: &str =
    "  # as with Serf, every user of this host can command the node; a file with a token prevents that";

/// Options of an agent, by their keys in its files.
type Agent = Map<String, Value>;

/// The file and key, or the flag, that has given an option, with the key and the value.
type Origin = (String, String, Value);

/// Keys and values of settings.
type Given = [(&'static str, Vec<String>)];

/// Returns a settings file for the options of `serf agent`, or for its files and folders. Settings for later steps of
/// the migration are comments.
pub(super) fn text(words: &[OsString]) -> Result<String, Problem> {
    if words.is_empty() {
        return Err(Problem::usage(
            "missing the configuration of Serf, as in: swim config --from-serf serf.json",
        ));
    }
    let (agent, origins) = read_options(words)?;
    convert(&agent).map_err(|problem| {
        // The option at fault is the last one that has the same error alone.
        let is_at_fault = |(_, key, value): &&Origin| {
            let alone = convert(&Agent::from_iter([(key.clone(), value.clone())]));
            alone.is_err_and(|other| other.to_string() == problem.to_string())
        };
        match origins.iter().rev().find(is_at_fault) {
            Some((place, ..)) => Problem::usage(format!("{place}: {problem}")),
            None => problem,
        }
    })
}

fn convert(agent: &Agent) -> Result<String, Problem> {
    let refused = |why: String| Problem::usage(format!("cannot convert the options of Serf: {why}"));
    let texts = |key: &str| agent.get(key).map(texts).unwrap_or_default();
    let tags = match texts("tags_file").first() {
        Some(file) => read_tags(Path::new(file))?,
        None => texts("tags"),
    };
    let role = texts("role").into_iter().map(|role| format!("role={role}"));
    let bind = texts("bind").pop().map_or_else(|| "0.0.0.0".into(), with_host);
    let port = parse_host(&bind, PORT).map_err(refused)?.port;
    // The node listens on the port after that of the agent.
    let next_port = |host: &String| {
        // Serf also accepts `NAME/HOST:PORT`.
        let host = parse_host(host.rsplit('/').next().unwrap_or(host), port)?;
        Ok(Host { port: host.port.saturating_add(1), ..host }.to_string())
    };
    let next_ports = |hosts: Vec<String>| hosts.iter().map(next_port).collect::<Result<Vec<_>, String>>();
    let advertise = next_ports(texts("advertise")).map_err(refused)?;
    let join = next_ports([texts("start_join"), texts("retry_join")].concat()).map_err(refused)?;
    // Serf listens on both families for this address.
    let has_ipv6 = advertise.iter().chain(&join).any(|host| host.starts_with('['));
    let bind = match bind.strip_prefix("0.0.0.0") {
        Some(port) if has_ipv6 => format!("[::]{port}"),
        _ => bind,
    };
    let keeps_state = !texts("snapshot_path").is_empty() || !texts("tags_file").is_empty();
    let now = [
        ("name", texts("node_name")),
        ("set", tags.into_iter().chain(role).collect()),
        ("bind", next_ports(vec![bind]).map_err(refused)?),
        ("advertise", advertise),
        ("join", join),
        ("key_file", vec![KEY.into()]),
        ("state", keeps_state.then(|| "/var/lib/swim/state".into()).into_iter().collect()),
        ("preset", vec![texts("profile").pop().unwrap_or_else(|| "lan".into())]),
    ];
    let when_nodes_run = [("on", texts("event_handlers"))];
    let commands = texts("rpc_addr").pop().map_or_else(|| "127.0.0.1:7373".into(), with_host);
    let has_token = !texts("rpc_auth").is_empty();
    let rpc = rpc::parse(&commands).map_err(refused)?;
    let (token, comment) = match (has_token, open_host(&rpc)) {
        (true, _) => (TOKEN, ""),
        (false, Some(_)) => (TOKEN, NEW_TOKEN),
        (false, None) => (Auth::NONE, NO_TOKEN),
    };
    let mut when_agents_stopped =
        lines(&[("rpc", vec![commands]), ("rpc_auth_file", vec![token.into()])]).map_err(refused)?;
    if let Some(line) = when_agents_stopped.last_mut() {
        line.push_str(comment);
    }

    let mut text = lines(&now).map_err(refused)?;
    for (title, lines) in [
        ("Once all nodes run", lines(&when_nodes_run).map_err(refused)?),
        ("Once all agents have stopped", when_agents_stopped),
        ("Not converted", agent.keys().filter_map(|key| why_not_converted(key)).collect()),
    ] {
        if !lines.is_empty() {
            text.extend([String::new(), format!("# {title}:")]);
            text.extend(lines.iter().map(|line| format!("# {line}")));
        }
    }
    Ok(text.join("\n"))
}

/// Completes `:PORT`, which means all addresses of the host to Serf.
fn with_host(addr: String) -> String {
    if addr.starts_with(':') && !addr.starts_with("::") { format!("0.0.0.0{addr}") } else { addr }
}

/// Reads options as `serf agent` does: the command line overrides the files, and a later file overrides an earlier one.
/// A word that is not an option is a file or a folder.
fn read_options(words: &[OsString]) -> Result<(Agent, Vec<Origin>), Problem> {
    let (mut files, mut flags, mut words) = (Vec::new(), Agent::new(), words.iter());
    while let Some(word) = words.next() {
        let text = word.to_string_lossy();
        let Some(flag) = text.strip_prefix("--").or_else(|| text.strip_prefix('-')) else {
            files.push(PathBuf::from(word));
            continue;
        };
        let (flag, value) = flag.split_once('=').map_or((flag, None), |(flag, value)| (flag, Some(value)));
        let option = SerfOption::with_flag(flag)
            .ok_or_else(|| Problem::usage(format!("`serf agent` has no option -{}", printable(flag))))?;
        let value = match (value, option.shape) {
            (Some(value), _) => value.into(),
            (None, Switch) => "true".into(),
            (None, _) => words
                .next()
                .ok_or_else(|| Problem::usage(format!("the option -{flag} of Serf needs a value")))?
                .to_string_lossy(),
        };
        match option.key {
            "" => files.push(PathBuf::from(&*value)),
            key => merge(&mut flags, key, option.value(&value)),
        }
    }
    let (mut agent, mut origins) = (Agent::new(), Vec::new());
    for file in files {
        for file in files_of(&file)? {
            for (key, value) in read(&file)? {
                // Serf ignores the case.
                let key = key.to_lowercase();
                let is_converted = |option: &SerfOption| {
                    option.key == key && option.shape != Switch && matches!(option.equivalent, Setting(_))
                };
                if OPTIONS.iter().any(is_converted) {
                    check_texts(&file, &key, &value)?;
                }
                origins.push((
                    format!("{}: {}", file.display(), printable(&key)),
                    key.clone(),
                    value.clone(),
                ));
                merge(&mut agent, &key, value);
            }
        }
    }
    for (key, value) in flags {
        let flag = OPTIONS.iter().find(|option| option.key == key).map_or("", |option| option.flag);
        origins.push((format!("-{flag}"), key.clone(), value.clone()));
        merge(&mut agent, &key, value);
    }
    Ok((agent, origins))
}

/// Adds an option. Lists and objects are joined, and any other value replaces the earlier one unless it is empty.
fn merge(agent: &mut Agent, key: &str, value: Value) {
    match (agent.get_mut(key), value) {
        (Some(Value::Array(all)), Value::Array(more)) => all.extend(more),
        (Some(Value::Object(all)), Value::Object(more)) => all.extend(more),
        (Some(_), value) if value.is_null() || value == "" => {}
        (_, value) => drop(agent.insert(key.into(), value)),
    }
}

/// Returns the file, or the files of a folder that Serf reads: those that end in `.json`, by name.
fn files_of(file: &Path) -> Result<Vec<PathBuf>, Problem> {
    if !file.is_dir() {
        return Ok(vec![file.into()]);
    }
    let read = || fs::read_dir(file)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>();
    let mut files = read().map_err(|error| Problem::usage(cannot_read("", file, &error)))?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "json") && !file.is_dir());
    files.sort();
    match files.is_empty() {
        true => Err(Problem::usage(format!("{} has no file that ends in .json", file.display()))),
        false => Ok(files),
    }
}

fn read(file: &Path) -> Result<Agent, Problem> {
    let text = read_text(file).map_err(|error| Problem::usage(cannot_read("", file, &error)))?;
    match serde_json::from_str(&text) {
        Ok(Value::Object(object)) => Ok(object),
        Ok(_) => Err(Problem::usage(format!("{} is not a JSON object", file.display()))),
        // Errors of syntax have a line and a column, and quote nothing that could be a secret.
        Err(error) => Err(Problem::usage(format!("{} is not a JSON object: {error}", file.display()))),
    }
}

/// Rejects a number or a boolean in place of a text, as Serf does.
fn check_texts(file: &Path, key: &str, value: &Value) -> Result<(), Problem> {
    match value {
        Value::String(_) | Value::Null => Ok(()),
        Value::Array(values) => values.iter().try_for_each(|value| check_texts(file, key, value)),
        Value::Object(fields) => {
            fields.iter().try_for_each(|(field, value)| check_texts(file, &format!("{key}.{field}"), value))
        }
        Value::Bool(_) | Value::Number(_) => Err(Problem::usage(format!(
            "{}: {} is not a string; put quotes around its value",
            file.display(),
            printable(key)
        ))),
    }
}

/// Reads the file in which Serf saves tags. It does not exist before a command changes one.
fn read_tags(file: &Path) -> Result<Vec<String>, Problem> {
    match file.try_exists() {
        Ok(false) => Ok(Vec::new()),
        _ => {
            let tags = Value::Object(read(file)?);
            check_texts(file, "tags", &tags)?;
            Ok(texts(&tags))
        }
    }
}

/// Returns a text, the texts of a list, or `KEY=VALUE` for each field of an object.
fn texts(value: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().filter(|text| !text.is_empty()).map(ToOwned::to_owned);
    match value {
        Value::Array(values) => values.iter().filter_map(text).collect(),
        Value::Object(values) => values
            .iter()
            .map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default()))
            .collect(),
        value => text(value).into_iter().collect(),
    }
}

/// Explains what replaces an option; `None` if a setting does.
fn why_not_converted(key: &str) -> Option<String> {
    let option = OPTIONS.iter().find(|option| !key.is_empty() && option.key == key);
    let why = match option.map(|option| &option.equivalent) {
        Some(Setting(_)) => return None,
        Some(Similar(setting)) => format!("see {setting}"),
        Some(Advice(text)) => (*text).to_owned(),
        None => "unknown".into(),
    };
    Some(format!("{}: {why}", printable(key)))
}

/// Returns the lines of a settings file.
fn lines(given: &Given) -> Result<Vec<String>, String> {
    let mut settings = Settings::default();
    let mut lines = Vec::new();
    for (key, values) in given.iter().filter(|(_, values)| !values.is_empty()) {
        let Some(setting) = find(key) else { continue };
        let values: Vec<_> = values.iter().map(String::as_str).collect();
        (setting.set)(&mut settings, &values)?;
        lines.extend((setting.show)(&settings).map(|value| format!("{key} = {value}")));
    }
    Ok(lines)
}

/// An option of `serf agent`.
struct SerfOption {
    /// Name of the flag without its hyphen; empty if only the files have this option.
    flag: &'static str,
    /// Key in the files; empty if the option names such files.
    key: &'static str,
    shape: SerfShape,
    equivalent: Equivalent,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SerfShape {
    One,
    List,
    /// `KEY=VALUE`, in the files an object.
    Pairs,
    /// A flag without a value.
    Switch,
}

/// Replacement for an option.
enum Equivalent {
    /// `swim config --from-serf` sets this setting.
    Setting(&'static str),
    /// This setting is similar, but the value cannot be converted.
    Similar(&'static str),
    Advice(&'static str),
}

use Equivalent::{Advice, Setting, Similar};
use SerfShape::{List, One, Pairs, Switch};

const OPTIONS: &[SerfOption] = &[
    option("advertise", "advertise", One, Setting("advertise")),
    option("bind", "bind", One, Setting("bind")),
    option("broadcast-timeout", "broadcast_timeout", One, Similar("leave_timeout")),
    option("config-dir", "", List, Advice("its files have to be converted")),
    option("config-file", "", List, Advice("the file has to be converted")),
    option("disable-compression", "disable_compression", Switch, Advice("swim does not compress messages")),
    option(
        "discover",
        "discover",
        One,
        Advice("swim does not use multicast; set join, or discover with a DNS name"),
    ),
    option("encrypt", "encrypt_key", One, Setting("key_file")),
    option("event-handler", "event_handlers", List, Setting("on")),
    option("iface", "interface", One, Advice("set bind to this interface")),
    option("join", "start_join", List, Setting("join")),
    option("keyring-file", "keyring_file", One, Setting("key_file")),
    option("log-level", "log_level", One, Advice("set SWIM_LOG in the environment")),
    option("node", "node_name", One, Setting("name")),
    option("profile", "profile", One, Setting("preset")),
    option("protocol", "protocol", One, Advice("all releases of swim understand each other")),
    option("rejoin", "rejoin_after_leave", Switch, Setting("state")),
    option("replay", "replay_on_join", Switch, Advice("use `serf join -replay` with the node")),
    option("retry-interval", "retry_interval", One, Advice("a node tries to join until it succeeds")),
    option("retry-join", "retry_join", List, Setting("join")),
    option("retry-max", "retry_max_attempts", One, Advice("a node tries to join until it succeeds")),
    option("role", "role", One, Setting("set")),
    option("rpc-addr", "rpc_addr", One, Setting("rpc")),
    option("snapshot", "snapshot_path", One, Setting("state")),
    option("syslog", "enable_syslog", Switch, Advice("the log goes to the standard error output")),
    option("tag", "tags", Pairs, Setting("set")),
    option("tags-file", "tags_file", One, Setting("state")),
    option("", "disable_coordinates", Switch, Advice("a node always estimates round-trip times")),
    option("", "disable_name_resolution", Switch, Advice("two nodes never share a name")),
    option("", "enable_compression", Switch, Advice("swim does not compress messages")),
    option("", "leave_on_terminate", Switch, Advice("a node leaves at SIGTERM")),
    option("", "query_response_size_limit", One, Advice(SIZE_LIMIT)),
    option("", "query_size_limit", One, Advice(SIZE_LIMIT)),
    option("", "reconnect_interval", One, Similar("heal_interval")),
    option("", "reconnect_timeout", One, Similar("tombstone")),
    option("", "rpc_auth", One, Setting("rpc_auth_file")),
    option(
        "",
        "skip_leave_on_interrupt",
        Switch,
        Advice("a node leaves at Ctrl-C; after SIGKILL it counts as failed"),
    ),
    option("", "statsd_addr", One, Advice(METRICS)),
    option("", "statsite_addr", One, Advice(METRICS)),
    option("", "syslog_facility", One, Advice("the log goes to the standard error output")),
    option("", "tombstone_timeout", One, Similar("tombstone")),
    option("", "user_event_size_limit", One, Advice(SIZE_LIMIT)),
];

const fn option(
    flag: &'static str,
    key: &'static str,
    shape: SerfShape,
    equivalent: Equivalent,
) -> SerfOption {
    SerfOption { flag, key, shape, equivalent }
}

const SIZE_LIMIT: &str = "events, queries and responses can have 9 kB";
const METRICS: &str = "set http, which has metrics for Prometheus";

impl SerfOption {
    fn with_flag(flag: &str) -> Option<&'static Self> {
        OPTIONS.iter().find(|option| !flag.is_empty() && option.flag == flag)
    }

    /// Converts the text of a flag to a value as in the files.
    fn value(&self, text: &str) -> Value {
        match self.shape {
            One => json!(text),
            List => json!([text]),
            Pairs => {
                let (key, value) = text.split_once('=').unwrap_or((text, ""));
                json!({ key: value })
            }
            Switch => json!(text == "true"),
        }
    }
}

/// Returns the equivalent of a flag of `serf agent`, with its hyphens, for a node that was started with it.
pub(crate) fn explain_flag(flag: &str) -> Option<String> {
    let equivalent = match SerfOption::with_flag(flag.trim_start_matches('-'))?.equivalent {
        Setting(key) | Similar(key) => format!("did you mean --{}?", find(key)?.option()?),
        Advice(text) => format!("{text}."),
    };
    Some(format!(
        "unknown option {flag}; {equivalent} `swim config --from-serf`, followed by all options of `serf agent`, converts them"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A folder with these files, which is removed on drop.
    struct Folder(PathBuf);

    impl Folder {
        fn new(name: &str, files: &[(&str, &str)]) -> Self {
            let folder = std::env::temp_dir().join(format!("swim-{}-{name}", std::process::id()));
            fs::create_dir_all(&folder).expect("a folder");
            for (file, text) in files {
                fs::write(folder.join(file), text).expect("a file");
            }
            Self(folder)
        }

        /// Converts these words, in which `DIR` is the folder.
        fn convert(&self, words: &[&str]) -> Result<String, Problem> {
            let folder = self.0.display().to_string();
            text(&words.iter().map(|word| word.replace("DIR", &folder).into()).collect::<Vec<_>>())
        }
    }

    impl Drop for Folder {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.0);
        }
    }

    fn has(text: &str, line: &str) -> bool {
        text.lines().any(|other| other == line)
    }

    #[test]
    fn files_folders_and_flags_are_read_as_by_serf() {
        let folder = Folder::new(
            "from-serf",
            &[
                ("a.json", r#"{"Node_Name": "a", "tags": {"x": "1", "y": "1"}, "start_join": ["10.0.0.1"]}"#),
                ("b.json", r#"{"node_name": "b", "tags": {"y": "2"}, "event_handlers": ["user:a=./a"]}"#),
                ("c.txt", "not JSON"),
            ],
        );
        let flags = ["-tag", "z=3", "-event-handler=user:b=./b", "--join=10.0.0.2", "-rejoin", "-node", "c"];
        let all = folder.convert(&[&["-config-dir=DIR"], &flags[..]].concat()).expect("settings");
        for line in [
            r#"name = "c""#,
            r#"set = { "x" = "1", "y" = "2", "z" = "3" }"#,
            r#"join = ["10.0.0.1:7947", "10.0.0.2:7947"]"#,
            r#"# on = [{ event = "user:a", run = "./a" }, { event = "user:b", run = "./b" }]"#,
        ] {
            assert!(has(&all, line), "{line}\n{all}");
        }
        let flags = ["-config-file", "DIR/b.json", "-config-file=DIR/a.json"];
        assert!(has(&folder.convert(&flags).expect("settings"), r#"name = "a""#), "the last file counts");
        assert_eq!(
            folder.convert(&["DIR"]).expect("settings"),
            folder.convert(&["-config-dir=DIR"]).expect("settings")
        );
        for (words, why) in [
            (["-bnd=10.0.0.1"], "`serf agent` has no option -bnd"),
            (["-bind"], "the option -bind of Serf needs a value"),
        ] {
            assert_eq!(folder.convert(&words).expect_err("a mistake").to_string(), why);
        }
    }

    #[test]
    fn a_port_alone_and_empty_values_mean_what_they_mean_to_serf() {
        let files = [
            ("a.json", r#"{"node_name": "a", "bind": ":7946", "tags": {"x": "1"}}"#),
            ("b.json", r#"{"node_name": "", "bind": "", "tags": null}"#),
        ];
        let all = Folder::new("empty", &files).convert(&["DIR"]).expect("settings");
        for line in [r#"name = "a""#, r#"bind = "0.0.0.0:7947""#, r#"set = { "x" = "1" }"#] {
            assert!(has(&all, line), "{line}\n{all}");
        }
    }

    #[test]
    fn a_file_that_serf_refuses_is_refused_with_the_place() {
        let files = [("comma", "{\n\"role\": \"web\",\n}"), ("number", r#"{"tags": {"weight": 10}}"#)];
        let folder = Folder::new("refused", &files);
        for (file, why) in
            [("DIR/comma", "trailing comma at line 3"), ("DIR/number", "tags.weight is not a string")]
        {
            let error = folder.convert(&[file]).expect_err(file).to_string();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn a_value_that_cannot_be_converted_is_refused_with_its_file_and_key() {
        let files = [("a.json", r#"{"start_join": ["db 1"]}"#), ("b.json", r#"{"start_join": ["db-2"]}"#)];
        let folder = Folder::new("value", &files);
        for (words, place) in [
            (&["DIR/a.json", "DIR/b.json"], "a.json: start_join: "),
            (&["DIR/b.json", "-profile=fast"], "-profile: "),
        ] {
            let error = folder.convert(words).expect_err(place).to_string();
            assert!(error.contains(place), "{error}");
        }
    }

    #[test]
    fn a_file_for_tags_may_not_exist_yet() {
        let folder = Folder::new("no-tags", &[]);
        let all = folder.convert(&["-tags-file=DIR/tags.json"]).expect("settings");
        assert!(!all.contains("\nset = ") && all.contains("\nstate = "), "{all}");
    }

    #[test]
    fn a_handler_of_several_lines_stays_one_line() {
        let folder = Folder::new("lines", &[]);
        let all = folder.convert(&["-event-handler=user:a=cd /srv\n./a \"$1\""]).expect("settings");
        assert!(has(&all, r##"# on = [{ event = "user:a", run = "cd /srv\n./a \"$1\"" }]"##), "{all}");
    }

    #[test]
    fn commands_from_other_hosts_get_the_missing_token() {
        let folder = Folder::new("token", &[]);
        for (addr, has_token) in [("0.0.0.0:7373", true), ("10.0.0.1:7373", true), ("127.0.0.1:7374", false)]
        {
            let all = folder.convert(&["-rpc-addr", addr]).expect("settings");
            let line = format!("# rpc_auth_file = \"{TOKEN}\"{NEW_TOKEN}");
            assert_eq!(has(&all, &line), has_token, "{all}");
            assert_eq!(has(&all, &format!("# rpc_auth_file = \"none\"{NO_TOKEN}")), !has_token, "{all}");
        }
    }

    #[test]
    fn a_node_with_ipv6_seeds_listens_on_ipv6() {
        let folder = Folder::new("ipv6", &[]);
        for (seed, bind) in [("[2001:db8::1]:7946", "[::]"), ("192.0.2.1", "0.0.0.0")] {
            let all = folder.convert(&["-join", seed]).expect("settings");
            assert!(has(&all, &format!("bind = \"{bind}:7947\"")), "{all}");
        }
    }

    #[test]
    fn options_without_a_setting_are_named() {
        let folder = Folder::new("others", &[("a.json", r#"{"tombstone_timeout": "1h", "mdns": {}}"#)]);
        let words = ["DIR/a.json", "-discover=web", "-broadcast-timeout=3s"];
        let all = folder.convert(&words).expect("settings");
        let (_, others) = all.split_once("\n# Not converted:\n").expect("a list");
        let expected = "# tombstone_timeout: see tombstone\n# mdns: unknown\n# discover: swim does not use multicast; set join, \
                        or discover with a DNS name\n# broadcast_timeout: see leave_timeout";
        assert_eq!(others, expected);
    }

    #[test]
    fn every_equivalent_is_a_setting() {
        for option in OPTIONS {
            if let Setting(key) | Similar(key) = option.equivalent {
                assert!(find(key).is_some(), "{key}");
            }
        }
    }

    #[test]
    fn the_flags_of_serf_are_answered_with_the_names_of_swim() {
        for (flag, answer) in [
            ("-event-handler", "did you mean --on?"),
            ("-tag", "did you mean --set?"),
            ("-node", "did you mean --name?"),
            ("--log-level", "set SWIM_LOG in the environment."),
        ] {
            let explained = explain_flag(flag).expect(flag);
            assert!(explained.starts_with(&format!("unknown option {flag}; {answer} ")), "{explained}");
        }
        assert_eq!(explain_flag("-rpc-auth"), None, "only the files of Serf have it");
        assert_eq!(explain_flag("-"), None);
    }
}
