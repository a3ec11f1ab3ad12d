//! Settings of a node, and `swim config`, which checks, prints and converts them. [`table`] lists all settings; the
//! other modules work with this list.

mod check;
pub(crate) mod file;
mod from_serf;
mod load;
mod local_service;
mod rule;
mod settings;
mod table;
mod value;

use std::ffi::OsString;
use std::fmt::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use swim_core::{Bound, ConfigError, Instant};

use crate::config::load::Origin;
use crate::config::settings::{Preset, Section};
use crate::credentials::{check_bans, read_bans};
use crate::problem::{Problem, StandardOutput};
use crate::sync::Mutex;
use crate::time::format_duration;

pub(crate) use check::{
    check, check_files, check_own, check_peers, check_rpc, describe, identify, keyring, mode, unreachable,
};
pub(crate) use from_serf::explain_flag;
pub(crate) use load::{Options, Source, missing};
pub(crate) use local_service::{Check, LocalService};
pub(crate) use rule::{Rule, STATE_CHANGE};
pub(crate) use settings::{Change, Setting, Settings, StatePath};
pub(crate) use table::{all_settings, suggest_setting};
pub(crate) use value::{refusal, word};

#[derive(Args)]
pub(crate) struct ConfigArgs {
    #[command(flatten)]
    pub(crate) what: ConfigWhat,
    /// Settings file; the environment is used as well
    pub(crate) file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) options: Options,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
pub(crate) struct ConfigWhat {
    /// Check the settings
    #[arg(long)]
    pub(crate) check: bool,
    /// Print a settings file with the description and the default of each setting
    #[arg(long)]
    pub(crate) example: bool,
    /// Print the effective settings, and where each comes from
    #[arg(long)]
    pub(crate) show: bool,
    /// Convert the options of `serf agent`, or its files and folders, to settings of a node beside it
    #[arg(long, value_name = "FILE|OPTION", num_args = 0.., allow_hyphen_values = true)]
    pub(crate) from_serf: Option<Vec<OsString>>,
}

/// `swim config`
pub(crate) fn run(args: &ConfigArgs) -> Result<(), Problem> {
    let mut output = StandardOutput::open();
    if args.what.example {
        return output.line(example().trim_end());
    }
    if let Some(words) = &args.what.from_serf {
        let file = args.file.iter().map(|file| file.clone().into_os_string());
        return output.line(&from_serf::text(&file.chain(words.iter().cloned()).collect::<Vec<_>>())?);
    }
    let source = Source::new(&args.options, args.file.as_ref());
    let loaded = source.load()?;
    if args.what.show {
        let lines = all_settings().map(|setting| {
            let origin = loaded.origin(setting.key).map_or_else(|| "default".into(), Origin::location);
            line(setting, &loaded.settings, &format!("  # {origin}"))
        });
        return output.line(lines.collect::<Vec<_>>().join("\n").trim_end());
    }
    let settings = &loaded.settings;
    let has_authentication = settings.plain || !settings.key_files.is_empty() || !settings.secrets.is_empty();
    if has_authentication {
        let mut keyring = keyring(settings, Instant::ZERO)?;
        identify(settings, &mut keyring)?;
        check_bans(&keyring, &read_bans(&settings.bans)?)?;
    }
    check(&Settings { bind: Some(load::bind_or_default(settings)), ..settings.clone() })?;
    let subject = source.file().map_or_else(|| "the environment".into(), |file| file.display().to_string());
    output.line(&match has_authentication {
        true => format!("{subject} is valid and complete"),
        false => format!("{subject} is valid, but incomplete: a node also needs key_file"),
    })
}

/// Maximum length of a comment line in the example.
const WIDTH: usize = 100;
const EXAMPLE_HEAD: &str = "Settings of a node: swim run --config FILE.\n\nAll values are defaults. Settings without a \
                            default, and those that the preset determines, are comments. The environment overrides \
                            the file, and the command line overrides both. `swim config --check FILE` checks a file.";

/// Returns the line for a setting in TOML, followed by the remark.
fn line(setting: &Setting, settings: &Settings, remark: &str) -> String {
    let name = settings.name_of(setting);
    match (setting.show)(settings) {
        // The fingerprint of a key is not a valid value.
        Some(value) if setting.key == "secret" => format!("# secret: {value}{remark}"),
        Some(value) => format!("{name} = {value}{remark}"),
        None => format!("# {name} is not set"),
    }
}

/// The settings of a running node without secrets and commands. Clones share them.
#[derive(Clone)]
pub(crate) struct Shown(Arc<Mutex<Public>>);

#[derive(Clone)]
struct Public {
    text: String,
    /// Events with a handler.
    events: Vec<String>,
    name_servers: Vec<SocketAddr>,
}

impl Shown {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self(Arc::new(Mutex::new(public(settings, settings))))
    }

    /// Updates the settings after a reload. Some keep the values with which the node has started.
    pub(crate) fn change(&self, started: &Settings, read: &Settings) {
        *self.0.lock() = public(started, read);
    }

    pub(crate) fn text(&self) -> String {
        self.0.lock().text.clone()
    }

    /// Returns the events with a handler.
    pub(crate) fn events(&self) -> Vec<String> {
        self.0.lock().events.clone()
    }

    pub(crate) fn name_servers(&self) -> Vec<SocketAddr> {
        self.0.lock().name_servers.clone()
    }
}

fn public(started: &Settings, read: &Settings) -> Public {
    let events = read.on.iter().flat_map(|rule| rule.events.clone()).collect();
    let on = read.on.iter().map(|rule| Rule { command: "...".into(), ..rule.clone() }).collect();
    let services = read.services.iter().map(LocalService::public).collect();
    let discover_command = read.discover_command.as_ref().map(|_| "...".into());
    let read = Settings { on, services, discover_command, ..read.clone() };
    let lines = all_settings().map(|setting| match setting.change {
        Change::Reload => line(setting, &read, ""),
        Change::Restart => line(setting, started, ""),
    });
    Public { text: lines.collect::<Vec<_>>().join("\n"), events, name_servers: read.dns.clone() }
}

/// Returns a settings file with a description and the default of each setting. `docs/swim.toml` is a copy of it.
pub(crate) fn example() -> String {
    let mut text = String::new();
    comment(&mut text, EXAMPLE_HEAD);
    for section in Section::ALL {
        let _ = write!(text, "\n\n# --- {} ---\n", section.title());
        for setting in all_settings().filter(|setting| setting.section == section) {
            let restart = match setting.change {
                Change::Reload => "",
                Change::Restart => " A change needs a restart.",
            };
            text.push('\n');
            comment(&mut text, &format!("{}.", setting.help));
            comment(&mut text, &format!("Allowed: {}.{restart}", range(setting)));
            text.push_str(&example_line(setting));
            text.push('\n');
        }
    }
    text
}

fn example_line(setting: &Setting) -> String {
    let key = setting.key;
    let Some(default) = (setting.show)(&Settings::default()) else {
        return format!("# {key} = {}", setting.sample);
    };
    // A parameter in the file would override the preset, so it is a comment, with the values of the other presets.
    let is_parameter = setting.section == Section::Protocol && key != "preset";
    let others = [Preset::Local, Preset::Wan].into_iter().filter(|_| is_parameter).filter_map(|preset| {
        let settings = Settings { protocol: preset.config(), ..Settings::default() };
        let value = (setting.show)(&settings).filter(|value| *value != default)?;
        Some(format!("{} {value}", word(&preset)))
    });
    let others: Vec<_> = others.collect();
    let others = if others.is_empty() { String::new() } else { format!(" # {}", others.join(", ")) };
    let mark = if is_parameter { "# " } else { "" };
    format!("{mark}{key} = {default}{others}")
}

/// Appends a comment with wrapped lines.
fn comment(text: &mut String, words: &str) {
    for paragraph in words.split('\n') {
        let mut line = String::from("#");
        for word in paragraph.split_whitespace() {
            if line.len() + word.len() + 1 > WIDTH {
                text.push_str(&line);
                text.push('\n');
                line.truncate(1);
            }
            line.push(' ');
            line.push_str(word);
        }
        text.push_str(&line);
        text.push('\n');
    }
}

/// Describes the allowed values. The bounds of a parameter are those in the protocol's errors.
fn range(setting: &Setting) -> String {
    if !setting.range.is_empty() {
        return setting.range.into();
    }
    let bound_after = |texts: [&str; 2]| {
        texts.into_iter().find_map(|text| {
            let mut settings = Settings::default();
            (setting.set)(&mut settings, &[text]).ok()?;
            match settings.protocol.validate() {
                Err(ConfigError::Below { min: bound, .. } | ConfigError::Above { max: bound, .. }) => {
                    Some(match bound {
                        Bound::Time(time) => format_duration(time),
                        count => count.to_string(),
                    })
                }
                _ => None,
            }
        })
    };
    let least = bound_after(["0", "0s"]).unwrap_or_else(|| "0".into());
    let greatest = bound_after(["4294967295", "1000days"]).unwrap_or_else(|| "any".into());
    format!("{least} to {greatest}")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const REFERENCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/swim.toml");

    #[test]
    fn the_reference_is_up_to_date() {
        let expected = example();
        if std::env::var_os("UPDATE").is_some() {
            fs::write(REFERENCE, &expected).expect("the file");
        }
        let written = fs::read_to_string(REFERENCE).expect("the file");
        assert!(written == expected, "docs/swim.toml is outdated: UPDATE=1 cargo test -p agent reference");
    }

    #[test]
    fn every_parameter_of_the_protocol_is_a_setting() {
        let fields = format!("{:#?}", swim_core::Config::lan());
        let fields = fields
            .lines()
            .filter_map(|line| line.strip_prefix("    ")?.split_once(": "))
            .map(|(name, _)| name);
        let protocol =
            all_settings().filter(|setting| setting.section == Section::Protocol).map(|setting| setting.key);
        let protocol: std::collections::BTreeSet<_> = protocol.filter(|&key| key != "preset").collect();
        assert_eq!(protocol, fields.collect());
    }
}
