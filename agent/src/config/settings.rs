//! The values of all settings, and the description of one setting.

use std::collections::BTreeMap;
use std::iter;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::ValueEnum;
use swim_core::{Addr, ClusterId, Config, Key, Keyring, Name, ZONE};
use swim_driver::internal::Selector;

use crate::adapter::Adapter;
use crate::config::local_service::LocalService;
use crate::config::rule::Rule;
use crate::endpoint::{Endpoint, Host, ServiceName, selector_of};
use crate::provenance::Provenance;
use crate::registers::Registers;
use crate::rpc::{self, Auth, Rpc};
use crate::system;
use crate::tags::ConfiguredTags;
use crate::text::hexadecimal;

/// The values of all settings, each within its range.
#[derive(Clone)]
pub(crate) struct Settings {
    /// Aliases that the user has written, by the key of their setting.
    pub(crate) aliases: BTreeMap<&'static str, &'static str>,
    pub(crate) name: Option<Name>,
    pub(crate) cluster: String,
    pub(crate) registers: Registers,
    pub(crate) zone: Option<String>,
    pub(crate) adapter: Adapter,
    pub(crate) bind: Option<Endpoint>,
    pub(crate) socket_mode: Option<u32>,
    pub(crate) advertise: Option<Endpoint>,
    pub(crate) peers: Vec<Endpoint>,
    pub(crate) discover: Vec<ServiceName>,
    pub(crate) discover_command: Option<String>,
    pub(crate) dns: Vec<SocketAddr>,
    pub(crate) plain: bool,
    pub(crate) key_files: Vec<PathBuf>,
    pub(crate) secrets: Vec<Key>,
    pub(crate) plain_frames: PlainFrames,
    pub(crate) plain_until: Option<SystemTime>,
    pub(crate) identity: Option<PathBuf>,
    pub(crate) identity_required: bool,
    /// Files, or directories with such files.
    pub(crate) bans: Vec<PathBuf>,
    pub(crate) rpc: Rpc,
    pub(crate) rpc_auth: Option<Auth>,
    pub(crate) state: StatePath,
    pub(crate) state_interval: Duration,
    pub(crate) store: swim_talk::StoreConfig,
    pub(crate) lock_voters: Vec<String>,
    pub(crate) lock_lease: Duration,
    pub(crate) record: Option<PathBuf>,
    /// MiB.
    pub(crate) record_limit: u32,
    pub(crate) http: Option<Host>,
    pub(crate) http_channel_values: bool,
    pub(crate) serve_dns: Option<Host>,
    pub(crate) keep_silent_instances: Option<Duration>,
    pub(crate) on: Vec<Rule>,
    pub(crate) on_timeout: Option<Duration>,
    pub(crate) services: Vec<LocalService>,
    pub(crate) check_interval: Duration,
    pub(crate) preset: Preset,
    pub(crate) protocol: Config,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            aliases: BTreeMap::new(),
            name: None,
            cluster: "swim".into(),
            registers: Registers::new(),
            zone: None,
            adapter: Adapter::Std,
            bind: None,
            socket_mode: None,
            advertise: None,
            peers: Vec::new(),
            discover: Vec::new(),
            discover_command: None,
            dns: Vec::new(),
            plain: false,
            key_files: Vec::new(),
            secrets: Vec::new(),
            plain_frames: PlainFrames::Refuse,
            plain_until: None,
            identity: None,
            identity_required: false,
            bans: Vec::new(),
            rpc: Rpc::Own,
            rpc_auth: None,
            state: StatePath::Default,
            state_interval: Duration::from_secs(30),
            store: swim_talk::StoreConfig::new(),
            lock_voters: Vec::new(),
            lock_lease: swim_talk::LockSettings::DEFAULT_LEASE,
            record: None,
            record_limit: 1_024,
            http: None,
            http_channel_values: false,
            serve_dns: None,
            keep_silent_instances: None,
            on: Vec::new(),
            on_timeout: None,
            services: Vec::new(),
            check_interval: Duration::from_secs(10),
            preset: Preset::Lan,
            protocol: Preset::Lan.config(),
        }
    }
}

impl Settings {
    /// Returns the interface or range that selects the advertised address.
    pub(crate) fn selector(&self) -> Option<Selector> {
        match &self.advertise {
            Some(Endpoint::Host(host)) => selector_of(host),
            _ => None,
        }
    }

    /// Returns the file with the tokens that clients need.
    pub(crate) fn token_file(&self) -> Option<&Path> {
        self.rpc_auth.as_ref()?.file()
    }

    /// Returns the state file. The default needs a name of the node, and a home of its user.
    pub(crate) fn state_file(&self) -> Option<PathBuf> {
        match &self.state {
            StatePath::Default => {
                let [cluster, name] = [&*self.cluster, self.name.as_ref()?.as_str()].map(rpc::stem);
                Some(system::state_folder()?.join("swim").join(cluster).join(format!("{name}.state")))
            }
            StatePath::At(file) => Some(file.clone()),
            StatePath::Off => None,
        }
    }

    /// Returns whether any setting names or finds other members.
    pub(crate) fn has_seeds(&self) -> bool {
        !self.peers.is_empty() || !self.discover.is_empty() || self.discover_command.is_some()
    }

    /// Describes the node of these settings, with their keys and its advertised address.
    pub(crate) fn provenance(&self, name: &Name, keyring: &Keyring, addr: &Addr) -> Provenance {
        let peers = self.peers.iter().map(ToString::to_string);
        let names = self.discover.iter().map(ToString::to_string);
        // The command may contain secrets.
        let command =
            self.discover_command.iter().map(|command| hexadecimal(ClusterId::from_name(command).as_bytes()));
        Provenance::new(&self.cluster, name, keyring, peers.chain(names).chain(command).collect(), addr)
    }

    /// Returns the tags of the node, including the zone.
    pub(crate) fn tags(&self) -> ConfiguredTags {
        let zone = self.zone.iter().map(|zone| (ZONE.to_owned(), zone.clone()));
        ConfiguredTags {
            values: self.registers.clone().into_iter().chain(zone).collect(),
            checked: self.services.iter().map(LocalService::tag).collect(),
        }
    }

    /// Returns the name of a setting as the user has written it.
    pub(crate) fn name_of(&self, setting: &Setting) -> &'static str {
        self.aliases.get(setting.key).copied().unwrap_or(setting.key)
    }
}

/// Where a node keeps its state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StatePath {
    /// In the platform's folder for this user, by cluster and name.
    Default,
    At(PathBuf),
    Off,
}

/// Policy of a node with a key for unsealed frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum PlainFrames {
    /// Refuse them
    Refuse,
    /// Accept them, but send sealed frames
    Accept,
    /// Accept and send them
    Send,
}

/// Distance between the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Preset {
    /// One machine or one rack
    Local,
    /// One data centre
    Lan,
    /// Across the internet
    Wan,
}

impl Preset {
    pub(crate) const fn config(self) -> Config {
        match self {
            Self::Local => Config::local(),
            Self::Lan => Config::lan(),
            Self::Wan => Config::wan(),
        }
    }
}

/// Description of a setting. The settings file, the environment, the command line and the reference are generated from
/// it.
pub(crate) struct Setting {
    /// Name in the settings file. The names of the variable and of the option are derived from it.
    pub(crate) key: &'static str,
    /// Other names that are accepted.
    pub(crate) aliases: &'static [&'static str],
    /// Names in comparable systems. They are not accepted, but the error suggests this setting.
    pub(crate) synonyms: &'static [&'static str],
    pub(crate) section: Section,
    /// Whether the command line accepts it. It must not accept secrets, because other users can see it.
    pub(crate) is_option: bool,
    /// Placeholder for the value in the help.
    pub(crate) metavar: &'static str,
    pub(crate) help: &'static str,
    /// An example in TOML for a setting without a default.
    pub(crate) sample: &'static str,
    /// Allowed values, for people; empty if the protocol defines the range.
    pub(crate) range: &'static str,
    pub(crate) shape: Shape,
    pub(crate) change: Change,
    /// Parses and stores the values, or explains why they are invalid.
    pub(crate) set: fn(&mut Settings, &[&str]) -> Result<(), String>,
    /// Returns the value in TOML; `None` if it is not set. A secret is replaced with its fingerprint.
    pub(crate) show: fn(&Settings) -> Option<String>,
}

/// Number and kind of the values of a setting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    One,
    /// `true` or `false`.
    Flag,
    List,
    /// A list of `KEY=VALUE`.
    Pairs,
    /// A list of `EVENT=COMMAND`; in the file also tables.
    Rules,
    /// A list of `NAME:PORT=CHECK`; in the file also tables.
    Services,
}

/// How a changed setting takes effect on a running node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// After SIGHUP.
    Reload,
    Restart,
}

/// Section of the settings file and of the help.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    Node,
    Network,
    Join,
    Authentication,
    Commands,
    State,
    Operation,
    Protocol,
}

impl Section {
    pub(crate) const ALL: [Self; 8] = [
        Self::Node,
        Self::Network,
        Self::Join,
        Self::Authentication,
        Self::Commands,
        Self::State,
        Self::Operation,
        Self::Protocol,
    ];

    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Node => "This node",
            Self::Network => "Sockets and addresses",
            Self::Join => "Joining a cluster",
            Self::Authentication => "Authentication",
            Self::Commands => "Commands for the running node",
            Self::State => "Files for state and records",
            Self::Operation => "Monitoring, events and services",
            Self::Protocol => "Protocol",
        }
    }
}

impl Setting {
    /// Name of the environment variable.
    pub(crate) fn variable(&self) -> String {
        variable(self.key)
    }

    /// Name of the command-line option without leading hyphens.
    pub(crate) fn option(&self) -> Option<String> {
        self.is_option.then(|| self.key.replace('_', "-"))
    }

    /// Returns the key and all aliases.
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        iter::once(self.key).chain(self.aliases.iter().copied())
    }
}

/// Returns the environment variable for a name of a setting.
pub(crate) fn variable(name: &str) -> String {
    format!("SWIM_{}", name.to_uppercase())
}
