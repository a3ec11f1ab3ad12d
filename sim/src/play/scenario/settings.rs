//! Settings that the members of a scenario start with.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::{Config, Key, Keyring, Mode, Suite};
use swim_talk::StoreConfig;

use super::format::NodeSet;
use super::parse::Problem;
use super::play::node_of;
use super::words::Words;
use crate::world::KeyStep;
use crate::world::population::Addresses;
use crate::world::program::Reader;
use crate::{Link, Rng};

/// Number of the key with which a sealed cluster starts.
const FIRST: u8 = 1;
/// Maximum of a limit of key-values, in bytes.
const STORE_LIMIT_MAX: u64 = 1 << 30;

/// The steps by which a cluster gets its first key. The first two last as long as a keyring allows.
pub(super) const KEY_MODES: &[(&str, Mode)] = &[
    ("send-plain", Mode::SendPlain { until: u64::MAX }),
    ("accept-plain", Mode::AcceptPlain { until: u64::MAX }),
    ("strict", Mode::Strict),
];

/// Settings and keys that all members start with.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) config: Config,
    /// All keys of the scenario by number; none in a plain cluster. Each node has some of them.
    keys: BTreeMap<u8, Key>,
    pub(super) setup: Setup,
}

/// Settings of the cluster, which no member can change while it runs.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Setup {
    /// Decides everything that the scenario leaves open, unless the caller names another seed.
    pub(super) seed: Option<u64>,
    /// How members read published messages: the first member in the first way, and so on, in turns.
    pub(super) inboxes: Vec<Reader>,
    /// Number of receivers up to which members send directly.
    pub(super) max_direct: Option<u32>,
    /// Number of requests that a member handles at a time.
    pub(super) handlers: Option<u32>,
    pub(super) store_limits: StoreConfig,
    pub(super) addresses: Addresses,
    /// Number of members, from the first one, that share an IP address.
    pub(super) on_one_host: u32,
    /// Number of consecutive members that share an IP address, among the others.
    pub(super) per_host: u8,
    /// Minimum length of the names of members.
    pub(super) name_bytes: u8,
    pub(super) zones: u8,
    /// Number of nodes, up to the last one, that start only with `restart` and the like.
    pub(super) latecomers: u32,
    /// More such nodes, by name.
    pub(super) named_latecomers: NodeSet,
    /// Whether members need identities.
    pub(super) identities: bool,
    /// How members handle plain frames at first; `None` for the default of a keyring.
    pub(super) key_mode: Option<Mode>,
    /// Whether members watch for exits.
    pub(super) watches: bool,
    /// Whether members report their packet loss.
    pub(super) loss_reports: bool,
    /// Time after which firewalls forget an idle connection.
    pub(super) idle_timeout: Option<Duration>,
    /// Members whose address is that of a proxy.
    pub(super) proxied: NodeSet,
    /// Whether the dates of members are wrong by a day.
    pub(super) wrong_dates: bool,
    /// Time for which the processes that the command `cluster` starts have run before the scenario.
    pub(super) uptime: Duration,
    /// How links behave until a fault changes them.
    pub(super) links: Option<Link>,
}

#[derive(Clone, Copy)]
enum Setting {
    Time(fn(&mut Config) -> &mut Duration),
    Count(fn(&mut Config) -> &mut u32),
    Bytes(fn(&mut Config) -> &mut u16),
    Small(fn(&mut Config) -> &mut u8),
    StoreLimit(fn(&mut StoreConfig) -> &mut usize),
    ToleratedPause,
    KeepDeparted,
    Seed,
    Inbox,
    MaxDirect,
    Handlers,
    Addresses,
    OnOneHost,
    PerHost,
    NameBytes,
    Zones,
    Latecomers,
    Links,
    Identities,
    KeyMode,
    Watches,
    LossReports,
    IdleTimeout,
    Proxied,
    WrongDates,
    Uptime,
}

const SETTINGS: &[(&str, Setting)] = &[
    ("tolerated_pause", Setting::ToleratedPause),
    ("probe_interval", Setting::Time(|config| &mut config.probe_interval)),
    ("probe_timeout", Setting::Time(|config| &mut config.probe_timeout)),
    ("heal_interval", Setting::Time(|config| &mut config.heal_interval)),
    ("tombstone", Setting::Time(|config| &mut config.tombstone)),
    ("gossip_interval", Setting::Time(|config| &mut config.gossip_interval)),
    ("gossip_to_dead", Setting::Time(|config| &mut config.gossip_to_dead)),
    ("stream_timeout", Setting::Time(|config| &mut config.stream_timeout)),
    ("leave_timeout", Setting::Time(|config| &mut config.leave_timeout)),
    ("max_members", Setting::Count(|config| &mut config.max_members)),
    ("max_events", Setting::Count(|config| &mut config.max_events)),
    ("newcomers_per_minute", Setting::Count(|config| &mut config.newcomers_per_minute)),
    ("datagram_limit", Setting::Bytes(|config| &mut config.datagram_limit)),
    ("indirect_probes", Setting::Small(|config| &mut config.indirect_probes)),
    ("suspicion_multiplier", Setting::Small(|config| &mut config.suspicion_multiplier)),
    ("suspicion_max_multiplier", Setting::Small(|config| &mut config.suspicion_max_multiplier)),
    ("health_max", Setting::Small(|config| &mut config.health_max)),
    ("gossip_fanout", Setting::Small(|config| &mut config.gossip_fanout)),
    ("retransmit_multiplier", Setting::Small(|config| &mut config.retransmit_multiplier)),
    ("streams_per_source", Setting::Small(|config| &mut config.streams_per_source)),
    ("seed", Setting::Seed),
    ("inbox", Setting::Inbox),
    ("max_direct", Setting::MaxDirect),
    ("handlers", Setting::Handlers),
    ("store_limit", Setting::StoreLimit(|limits| &mut limits.max_total_bytes)),
    ("store_member_limit", Setting::StoreLimit(|limits| &mut limits.max_bytes)),
    ("store_departed_limit", Setting::StoreLimit(|limits| &mut limits.max_departed_bytes)),
    ("keep_departed", Setting::KeepDeparted),
    ("addresses", Setting::Addresses),
    ("on_one_host", Setting::OnOneHost),
    ("per_host", Setting::PerHost),
    ("name_bytes", Setting::NameBytes),
    ("zones", Setting::Zones),
    ("latecomers", Setting::Latecomers),
    ("links", Setting::Links),
    ("identities", Setting::Identities),
    ("key_mode", Setting::KeyMode),
    ("watches", Setting::Watches),
    ("loss_reports", Setting::LossReports),
    ("idle_timeout", Setting::IdleTimeout),
    ("proxied", Setting::Proxied),
    ("wrong_dates", Setting::WrongDates),
    ("uptime", Setting::Uptime),
];

/// Settings that seeds draw, with two ranges: for the whole cluster, where no value may violate a law by itself, and for a
/// single node for a while. Times are in milliseconds.
///
/// Rounds of gossip must be shorter than suspicions, and streams must last longer than a few slow round trips. A node that forgets
/// members behind a partition violates a law by itself. So `max_members` is left out, and `tombstone` depends on the faults.
pub(super) const DRAWN: &[(&str, &str, [u64; 2], [u64; 2])] = &[
    ("indirect_probes", "", [0, 8], [0, 8]),
    ("suspicion_multiplier", "", [1, 100], [1, 100]),
    ("suspicion_max_multiplier", "", [1, 100], [1, 100]),
    ("health_max", "", [0, 32], [0, 32]),
    ("gossip_fanout", "", [1, 16], [1, 16]),
    ("retransmit_multiplier", "", [1, 8], [1, 16]),
    ("streams_per_source", "", [1, 64], [1, 64]),
    ("max_events", "", [16, 64], [16, 1 << 20]),
    ("datagram_limit", "", [1_024, 65_507], [1_024, 65_507]),
    ("gossip_interval", " ms", [10, 1_000], [1, 60_000]),
    ("gossip_to_dead", " ms", [1, 3_600_000], [0, 3_600_000]),
    ("heal_interval", " ms", [200, 3_600_000], [10, 3_600_000]),
    ("stream_timeout", " ms", [1_000, 600_000], [10, 600_000]),
    // These only have values for a single node.
    ("leave_timeout", " ms", [0, 0], [10, 60_000]),
    ("probe_timeout", " ms", [0, 0], [1, 999]),
    ("newcomers_per_minute", "", [0, 0], [1, 1 << 20]),
];
/// Number of the settings for the whole cluster.
const FOR_ALL: usize = DRAWN.len() - 3;

/// Draws a setting for the whole cluster.
pub(crate) fn draw(rng: &mut Rng, nodes: u32) -> String {
    let Some((name, unit, [least, most], _)) = DRAWN[..FOR_ALL].get(rng.index(FOR_ALL + 1)) else {
        return format!("newcomers_per_minute {}", u64::from(nodes) + rng.below(9));
    };
    let value = if *most > 1_000 { rng.scaled(*least..=*most) } else { rng.number(*least..=*most) };
    format!("{name} {value}{unit}")
}

/// Draws a low limit, which a hostile member soon reaches.
pub(crate) fn draw_bound(rng: &mut Rng, nodes: u32) -> String {
    let few = u64::from(nodes) + rng.below(8);
    match rng.below(5) {
        0 => format!("max_members {few}"),
        1 => format!("newcomers_per_minute {few}"),
        2 => "streams_per_source 1".into(),
        3 => "max_events 16".into(),
        _ => "datagram_limit 1024".into(),
    }
}

impl Settings {
    /// Returns the settings of a plain cluster.
    pub(super) fn new(config: Config) -> Self {
        Self { config, keys: BTreeMap::new(), setup: Setup::default() }
    }

    /// Reads settings such as `tombstone 30 s, max_events 16`.
    pub(super) fn read(&mut self, words: &mut Words<'_>) -> Result<(), Problem> {
        loop {
            let setup = &mut self.setup;
            match words.one_of(SETTINGS)? {
                Setting::Time(field) => *field(&mut self.config) = words.duration()?,
                Setting::Count(field) => *field(&mut self.config) = words.whole()?,
                Setting::Bytes(field) => *field(&mut self.config) = words.whole()?,
                Setting::Small(field) => *field(&mut self.config) = words.whole()?,
                Setting::StoreLimit(field) => {
                    let bytes = words.size(STORE_LIMIT_MAX)?;
                    *field(&mut setup.store_limits) = usize::try_from(bytes).unwrap_or(usize::MAX);
                }
                Setting::ToleratedPause => self.config.tolerated_pause = Some(words.duration()?),
                Setting::KeepDeparted => setup.store_limits.keep_departed = words.duration()?,
                Setting::Seed => setup.seed = Some(words.whole()?),
                Setting::Inbox => setup.inboxes.push(words.one_of(Reader::NAMED)?),
                Setting::MaxDirect => setup.max_direct = Some(words.number_in(2..=1_024)?),
                Setting::Handlers => setup.handlers = Some(words.number_in(1..=1_024)?),
                Setting::Addresses => setup.addresses = words.one_of(Addresses::NAMED)?,
                Setting::OnOneHost => setup.on_one_host = words.whole()?,
                Setting::PerHost => setup.per_host = words.whole()?,
                Setting::NameBytes => setup.name_bytes = words.whole()?,
                Setting::Zones => setup.zones = words.whole()?,
                Setting::Latecomers if node_of(words.peek()).is_some() => {
                    read_nodes(words, &mut setup.named_latecomers)?;
                }
                Setting::Latecomers => setup.latecomers = words.whole()?,
                Setting::Identities if self.keys.is_empty() => {
                    return Err(Problem::Setting { text: "only a sealed cluster has identities".into() });
                }
                Setting::Identities => setup.identities = true,
                Setting::KeyMode if self.keys.is_empty() => {
                    return Err(Problem::Setting { text: "only a sealed cluster has a key_mode".into() });
                }
                Setting::KeyMode => setup.key_mode = Some(words.one_of(KEY_MODES)?),
                Setting::Watches => setup.watches = true,
                Setting::LossReports => setup.loss_reports = true,
                Setting::IdleTimeout => setup.idle_timeout = Some(words.period()?),
                Setting::Proxied => read_nodes(words, &mut setup.proxied)?,
                Setting::WrongDates => setup.wrong_dates = true,
                Setting::Uptime => setup.uptime = words.duration()?,
                Setting::Links => setup.links = Some(words.link()?),
            }
            if !words.eat(",") {
                break;
            }
        }
        self.config.validate().map_err(|error| Problem::Setting { text: error.to_string() })
    }

    /// Seals all frames with a key of this suite.
    pub(super) fn seal(&mut self, suite: Suite) {
        self.keys.insert(FIRST, key(FIRST, suite));
    }

    /// Returns the key with this number for a step of a rotation. Installing creates it.
    pub(super) fn key(&mut self, step: KeyStep, suite: Option<Suite>, number: u8) -> Result<Key, Problem> {
        let wrong = |text: &str| Err(Problem::Setting { text: text.into() });
        let Some(usual) = self.keys.get(&FIRST).map(Key::suite) else {
            return wrong("only a sealed cluster has keys: `cluster N sealed`");
        };
        match self.keys.get(&number) {
            Some(known) if suite.is_some_and(|suite| known.suite() != suite) => wrong("a key has one suite"),
            Some(known) => Ok(known.clone()),
            None if step == KeyStep::Install => {
                let new = key(number, suite.unwrap_or(usual));
                Ok(self.keys.entry(number).or_insert(new).clone())
            }
            None => wrong("no node has that key"),
        }
    }

    /// Returns the two keys that take turns in `rotate`. The second one has the next suite, so that the suite changes, too.
    pub(super) fn rotating_keys(&mut self) -> Result<[Key; 2], Problem> {
        let first = self.key(KeyStep::Use, None, FIRST)?;
        let next = Suite::ALL.into_iter().cycle().skip_while(|suite| *suite != first.suite()).nth(1);
        Ok([first, self.key(KeyStep::Install, next, FIRST + 1)?])
    }

    /// Returns the keyring with which nodes start.
    pub(super) fn keyring(&self) -> Keyring {
        let mut keyring = self.keys.get(&FIRST).cloned().map_or_else(Keyring::plain, Keyring::sealed);
        if let Some(mode) = self.setup.key_mode {
            keyring.set_mode(mode).expect("only a sealed cluster has a mode");
        }
        keyring
    }

    /// Returns a keyring with all keys of the scenario, to read every frame.
    pub(super) fn reader(&self) -> Keyring {
        let mut reader = self.keyring();
        if self.setup.key_mode.is_some() {
            reader.set_mode(Mode::AcceptPlain { until: u64::MAX }).expect("only a sealed cluster has a mode");
        }
        for key in self.keys.iter().filter(|(number, _)| **number != FIRST).map(|(_, key)| key) {
            reader.install(key.clone()).expect("fewer keys than a keyring takes");
        }
        reader
    }
}

/// Reads one node or more, without commas, which separate the settings.
fn read_nodes(words: &mut Words<'_>, nodes: &mut NodeSet) -> Result<(), Problem> {
    if node_of(words.peek()).is_none() {
        return Err(words.unexpected("a node"));
    }
    while let Some(node) = node_of(words.peek()) {
        words.text("a node")?;
        nodes.0.insert(node);
    }
    Ok(())
}

fn key(number: u8, suite: Suite) -> Key {
    Key::new(suite, [number; 32])
}
