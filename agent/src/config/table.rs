//! The list of all settings, in the order in which they are applied and printed.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use swim_core::{Name, read_zone};
use swim_talk::LockSettings;

use crate::config::local_service::LocalService;
use crate::config::settings::{Change, Section, Setting, Settings, Shape, StatePath};
use crate::config::value::{
    self, choice, count, file, files, flag, moment, nearest, one, parse_all, quote, quote_all, quote_time,
    read, refusal, time, word,
};
use crate::credentials::looks_like_key;
use crate::endpoint::{DNS_PORT, HTTP_PORT, PORT, parse_peer, parse_selectable, parse_server};
use crate::registers::{INVALID_ZONE, SERVICE_PREFIX};
use crate::rpc::{self, Auth};
use crate::time::format_date;

pub(crate) fn all_settings() -> impl Iterator<Item = &'static Setting> + Clone {
    SETTINGS.iter().chain(PROTOCOL)
}

/// Finds a setting by its key or an alias. Hyphens match underscores.
pub(crate) fn find(name: &str) -> Option<&'static Setting> {
    let name = name.replace('-', "_");
    all_settings().find(|setting| setting.names().any(|known| known == name))
}

/// Finds the setting that a user probably means: one with a similar name, or with this name in a comparable system.
pub(crate) fn suggest_setting(name: &str) -> Option<&'static Setting> {
    let name = name.to_lowercase().replace('-', "_");
    let words = |setting: &'static Setting| setting.names().chain(setting.synonyms.iter().copied());
    let near = nearest(&name, all_settings().flat_map(words))?;
    all_settings().find(|&setting| words(setting).any(|word| word == near))
}

/// Defaults for the fields of a setting.
const COMMON: Setting = Setting {
    key: "",
    aliases: &[],
    synonyms: &[],
    section: Section::Node,
    is_option: true,
    metavar: "",
    help: "",
    sample: "",
    range: "",
    shape: Shape::One,
    change: Change::Restart,
    set: |_, _| Ok(()),
    show: |_| None,
};

/// All settings except the parameters of the protocol.
const SETTINGS: &[Setting] = &[
    Setting {
        key: "name",
        synonyms: &["node", "node_name", "node_id", "id", "hostname"],
        metavar: "NAME",
        help: "Name of this node, unique in the cluster; the name of the host if not given",
        sample: "\"alice\"",
        range: "1 to 255 bytes",
        set: |settings, values| {
            Name::new(one(values)).map(|name| settings.name = Some(name)).map_err(|why| why.to_string())
        },
        show: |settings| settings.name.as_ref().map(quote),
        ..COMMON
    },
    Setting {
        key: "cluster",
        synonyms: &["cluster_name", "cluster_id"],
        metavar: "NAME",
        help: "Name of the cluster; nodes of different clusters ignore each other",
        range: "any text of at least 1 byte",
        set: |settings, values| {
            one(values).clone_into(&mut settings.cluster);
            match settings.cluster.is_empty() {
                true => Err("the name of a cluster has at least 1 byte; the default is 'swim'".into()),
                false => Ok(()),
            }
        },
        show: |settings| Some(quote(&settings.cluster)),
        ..COMMON
    },
    Setting {
        key: "set",
        aliases: &["registers"],
        synonyms: &["tags", "tag", "role", "labels", "label", "meta", "metadata", "values", "register"],
        metavar: "KEY=VALUE",
        help: "Tags of this node: small values that all members can read",
        sample: "{ role = \"web\" }",
        range: "keys of 1 to 64 bytes, values of at most 512",
        shape: Shape::Pairs,
        change: Change::Reload,
        set: |settings, values| value::registers(values).map(|registers| settings.registers = registers),
        show: |settings| {
            let pairs =
                settings.registers.iter().map(|(key, value)| format!("{} = {}", quote(key), quote(value)));
            let pairs: Vec<_> = pairs.collect();
            (!pairs.is_empty()).then(|| format!("{{ {} }}", pairs.join(", ")))
        },
        ..COMMON
    },
    Setting {
        key: "zone",
        synonyms: &["dc", "datacenter", "data_center", "availability_zone", "region"],
        metavar: "NAME",
        help: "Data centre or availability zone of this node. Calls prefer members of the same zone, and most gossip stays in it",
        sample: "\"eu-1\"",
        range: "1 to 64 bytes without spaces",
        change: Change::Reload,
        set: |settings, values| {
            let name = one(values);
            let zone = read_zone(name.as_bytes()).ok_or_else(|| refusal(name, INVALID_ZONE))?;
            settings.zone = Some(zone.into());
            Ok(())
        },
        show: |settings| settings.zone.as_ref().map(quote),
        ..COMMON
    },
    Setting {
        key: "adapter",
        section: Section::Network,
        metavar: "ADAPTER",
        help: "Runtime of the protocol: std uses threads, tokio and smol use their tasks",
        range: "std, tokio, smol",
        set: |settings, values| choice(one(values)).map(|adapter| settings.adapter = adapter),
        show: |settings| Some(quote(word(&settings.adapter))),
        ..COMMON
    },
    Setting {
        key: "bind",
        synonyms: &[
            "listen",
            "address",
            "addr",
            "bind_addr",
            "bind_address",
            "listen_address",
            "host",
            "port",
        ],
        section: Section::Network,
        metavar: "HOST:PORT",
        help: "Address to listen on, for both UDP and TCP; port 0 selects a free port. 0.0.0.0:7946 if not given. Or \
               unix:/PATH or unix:@NAME, for nodes on one host",
        sample: "\"0.0.0.0:7946\"",
        range: "an address, interface or range of this host, or a Unix socket",
        set: |settings, values| {
            read(one(values), |text| parse_selectable(text, PORT))
                .map(|endpoint| settings.bind = Some(endpoint))
        },
        show: |settings| settings.bind.as_ref().map(quote),
        ..COMMON
    },
    Setting {
        key: "socket_mode",
        section: Section::Network,
        metavar: "MODE",
        help: "File mode of a Unix socket: with 600, only this user can send to the node. Determined by the umask if not given",
        sample: "\"600\"",
        range: "three octal digits",
        set: |settings, values| {
            let text = one(values);
            let digits = text.strip_prefix("0o").or_else(|| text.strip_prefix('0')).unwrap_or(text);
            let mode = u32::from_str_radix(digits, 8).ok();
            let mode = mode.filter(|mode| digits.len() == 3 && *mode <= 0o777);
            settings.socket_mode =
                Some(mode.ok_or_else(|| refusal(text, "expected three octal digits, such as 600"))?);
            Ok(())
        },
        show: |settings| settings.socket_mode.map(|mode| quote(format_args!("{mode:03o}"))),
        ..COMMON
    },
    Setting {
        key: "advertise",
        synonyms: &["advertise_addr", "advertise_address", "public_address", "external_address"],
        section: Section::Network,
        metavar: "HOST:PORT",
        help: "Address at which other members reach this node, if it differs from bind; port 0 means the port of bind. Or a \
               Unix socket, if bind is one",
        sample: "\"10.0.0.5:7946\"",
        range: "an address, interface or range that other members can send to",
        set: |settings, values| {
            let endpoint = read(one(values), |text| parse_selectable(text, 0));
            endpoint.map(|endpoint| settings.advertise = Some(endpoint))
        },
        show: |settings| settings.advertise.as_ref().map(quote),
        ..COMMON
    },
    Setting {
        key: "join",
        aliases: &["peers"],
        synonyms: &["seeds", "seed", "retry_join", "start_join", "members", "nodes", "hosts"],
        section: Section::Join,
        metavar: "HOST:PORT",
        help: "Members to join the cluster through; one that responds is enough. Host names are resolved repeatedly. Or Unix \
               sockets, as unix:/PATH or unix:@NAME",
        sample: "[\"10.0.0.6:7946\", \"db-1.example.org:7946\"]",
        range: "any number",
        shape: Shape::List,
        change: Change::Reload,
        set: |settings, values| {
            let parsed = values.iter().map(|text| read(text, parse_peer));
            parsed.collect::<Result<_, _>>().map(|peers| settings.peers = peers)
        },
        show: |settings| quote_all(&settings.peers),
        ..COMMON
    },
    Setting {
        key: "discover",
        synonyms: &["discovery", "srv"],
        section: Section::Join,
        metavar: "NAME",
        help: "DNS names that list the members: NAME or NAME:PORT for address records, with the port of this node by default; \
               _SERVICE._PROTOCOL.NAME for SRV records. The node also finds its own address in them, and advertises it \
               unless bind or advertise has one",
        sample: "[\"tasks.web\", \"_swim._udp.example.org\"]",
        range: "any number",
        shape: Shape::List,
        change: Change::Reload,
        set: |settings, values| parse_all(values).map(|services| settings.discover = services),
        show: |settings| quote_all(&settings.discover),
        ..COMMON
    },
    Setting {
        key: "discover_command",
        synonyms: &["discovery_command", "join_command", "seed_command", "seeds_command", "auto_join"],
        section: Section::Join,
        metavar: "COMMAND",
        help: "Shell command that prints IP addresses of members, each with an optional port, such as the CLI of a cloud. It \
               runs at the start, repeatedly while the node is alone, and every 5 to 10 minutes after that",
        sample: "\"cat /etc/swim/hosts\"",
        range: "a command that ends within 30s",
        change: Change::Reload,
        set: |settings, values| {
            // An empty value lets the environment switch off the command of the file.
            settings.discover_command =
                Some(one(values).trim()).filter(|text| !text.is_empty()).map(Into::into);
            Ok(())
        },
        show: |settings| settings.discover_command.as_ref().map(quote),
        ..COMMON
    },
    Setting {
        key: "dns",
        synonyms: &["nameserver", "name_server", "nameservers", "name_servers", "resolver"],
        section: Section::Join,
        metavar: "IP:PORT",
        help: "Name servers to query; those of /etc/resolv.conf if not given",
        sample: "[\"127.0.0.53:53\"]",
        range: "any number",
        shape: Shape::List,
        change: Change::Reload,
        set: |settings, values| {
            let parsed = values.iter().map(|text| {
                let with_default_port = || text.parse().ok().map(|ip: IpAddr| SocketAddr::new(ip, 53));
                let server = text.parse().ok().or_else(with_default_port).filter(|addr| addr.port() != 0);
                server.ok_or_else(|| refusal(text, "expected IP:PORT, such as 127.0.0.53:53"))
            });
            parsed.collect::<Result<_, _>>().map(|servers| settings.dns = servers)
        },
        show: |settings| quote_all(&settings.dns),
        ..COMMON
    },
    Setting {
        key: "plain",
        synonyms: &["insecure", "unencrypted", "no_auth"],
        section: Section::Authentication,
        help: "Run without a key and without authentication: any program that can send to this port can forge messages",
        range: "true or false",
        shape: Shape::Flag,
        change: Change::Reload,
        set: |settings, values| flag(one(values)).map(|plain| settings.plain = plain),
        show: |settings| Some(settings.plain.to_string()),
        ..COMMON
    },
    Setting {
        key: "key_file",
        synonyms: &[
            "key",
            "keys",
            "key_path",
            "keyring",
            "keyring_file",
            "secret_file",
            "encrypt",
            "password",
        ],
        section: Section::Authentication,
        metavar: "FILE",
        help: "Files with the keys of the cluster, see `swim keygen`. The node seals with the first key, and accepts all",
        sample: "[\"cluster.key\"]",
        range: "1 to 8 files",
        shape: Shape::List,
        change: Change::Reload,
        set: |settings, values| {
            if values.iter().any(|text| looks_like_key(text)) {
                return Err("this is a key, not a file; save it in a file, or set SWIM_SECRET instead".into());
            }
            files(values).map(|files| settings.key_files = files)
        },
        show: |settings| quote_all(settings.key_files.iter().map(|file| file.display())),
        ..COMMON
    },
    Setting {
        key: "secret",
        is_option: false,
        section: Section::Authentication,
        help: "The keys themselves instead of files, as `swim keygen` prints them. Not accepted on the command line, which \
               other users can see",
        sample: "[\"0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\"]",
        range: "1 to 8 keys of 64 hexadecimal digits",
        shape: Shape::List,
        change: Change::Reload,
        set: |settings, values| {
            // The error does not quote the text, which may be a secret.
            let parsed = values.iter().map(|text| {
                swim_driver::internal::parse_key(text).map_err(|why| match Path::new(text).is_file() {
                    true => "this is a file, not a key; set key_file instead".into(),
                    false => why.to_string(),
                })
            });
            parsed.collect::<Result<_, _>>().map(|secrets| settings.secrets = secrets)
        },
        show: |settings| quote_all(settings.secrets.iter().map(|key| format!("key {}", key.fingerprint()))),
        ..COMMON
    },
    Setting {
        key: "plain_frames",
        section: Section::Authentication,
        metavar: "WHAT",
        help: "How to treat plain frames, which have no seal, while a cluster introduces its first key: refuse them, accept \
               them, or also send them",
        range: "refuse, accept, send",
        change: Change::Reload,
        set: |settings, values| choice(one(values)).map(|what| settings.plain_frames = what),
        show: |settings| Some(quote(word(&settings.plain_frames))),
        ..COMMON
    },
    Setting {
        key: "plain_until",
        section: Section::Authentication,
        metavar: "TIME",
        help: "Time after which plain frames are always refused",
        sample: "\"2030-01-31T12:00:00Z\"",
        range: "a time, in UTC unless it has an offset, at most 30 days away; required unless plain_frames is refuse",
        change: Change::Reload,
        set: |settings, values| moment(one(values)).map(|time| settings.plain_until = Some(time)),
        show: |settings| settings.plain_until.map(|time| quote(format_date(time))),
        ..COMMON
    },
    Setting {
        key: "identity",
        synonyms: &["identity_file", "certificate", "certificate_file", "cert", "cert_file"],
        section: Section::Authentication,
        metavar: "FILE",
        help: "File with the identity of this node, see `swim keygen --member`; each host needs its own. If a host is stolen, \
               its identity can be revoked, see `swim ban`",
        sample: "\"/etc/swim/db-1.id\"",
        range: "a file",
        set: |settings, values| {
            let file = one(values);
            if looks_like_key(file) || file.contains('\n') {
                // The error does not quote the text, which may be a secret.
                return Err(
                    "this is the content of a file, not its name; save it, and set identity to the file"
                        .into(),
                );
            }
            self::file(file).map(|file| settings.identity = Some(file))
        },
        show: |settings| settings.identity.as_ref().map(|file| quote(file.display())),
        ..COMMON
    },
    Setting {
        key: "identity_required",
        synonyms: &["require_identity", "require_identities", "identities_required"],
        section: Section::Authentication,
        help: "Ignore members without an identity. Set it on every node once all members have one; until then, identities do \
               not protect the cluster",
        range: "true or false",
        shape: Shape::Flag,
        change: Change::Reload,
        set: |settings, values| flag(one(values)).map(|required| settings.identity_required = required),
        show: |settings| Some(settings.identity_required.to_string()),
        ..COMMON
    },
    Setting {
        key: "bans",
        synonyms: &["ban", "banned", "ban_files"],
        section: Section::Authentication,
        metavar: "FILE",
        help: "Files with bans, see `swim ban`, or directories with such files. The node reads them at each start, so that \
               bans persist even if all members lose their state",
        sample: "[\"/etc/swim/db-3.ban\"]",
        range: "files or directories",
        shape: Shape::List,
        change: Change::Reload,
        set: |settings, values| files(values).map(|files| settings.bans = files),
        show: |settings| quote_all(settings.bans.iter().map(|file| file.display())),
        ..COMMON
    },
    Setting {
        key: "rpc",
        synonyms: &["rpc_addr", "control", "control_socket", "admin"],
        section: Section::Commands,
        metavar: "HOST:PORT",
        help: "Where this node accepts commands, such as `swim members`: HOST:PORT, the /PATH of a Unix socket, or off. A \
               Unix socket for this user if not given",
        sample: "\"127.0.0.1:7373\"",
        range: "an address of this host, a path, or off",
        change: Change::Reload,
        set: |settings, values| read(one(values), rpc::parse).map(|rpc| settings.rpc = rpc),
        show: |settings| rpc::show(&settings.rpc).map(quote),
        ..COMMON
    },
    Setting {
        key: "rpc_auth_file",
        synonyms: &["rpc_auth", "rpc_token", "token_file"],
        section: Section::Commands,
        metavar: "FILE",
        help: "File with the token that commands need, or with a line NAME RIGHT TOKEN for each client, where RIGHT is read, \
               events, send or all. Required if rpc is HOST:PORT; on a loopback address, none lets every local user \
               command the node",
        sample: "\"rpc.token\"",
        range: "a file, or none",
        change: Change::Reload,
        set: |settings, values| {
            settings.rpc_auth = Some(match one(values) {
                Auth::NONE => Auth::None,
                text => Auth::File(file(text)?),
            });
            Ok(())
        },
        show: |settings| match settings.rpc_auth.as_ref()? {
            Auth::File(file) => Some(quote(file.display())),
            Auth::None => Some(quote(Auth::NONE)),
        },
        ..COMMON
    },
    Setting {
        key: "lock_voters",
        synonyms: &["voters"],
        section: Section::Commands,
        metavar: "NAME",
        help: "Members that grant the locks of `swim lock`; the same on all nodes. Each voter keeps its token counter \
               beside its `state`",
        sample: "[\"db-1\", \"db-2\", \"db-3\"]",
        range: "1, 3 or 5 names",
        shape: Shape::List,
        set: |settings, values| {
            if let [list] = values
                && list.contains([' ', ',', ';'])
            {
                return Err(refusal(
                    list,
                    "this is one name; give a list, such as a,b,c or [\"a\", \"b\", \"c\"]",
                ));
            }
            if !values.is_empty() {
                LockSettings::new(values, LockSettings::DEFAULT_LEASE).map_err(|error| error.to_string())?;
            }
            if let Some(name) = values.iter().find(|name| name.contains(['"', '\'', '[', ']'])) {
                let why = "quotes and brackets are part of the name; outside of a settings file, write a,b,c";
                return Err(refusal(name, why));
            }
            settings.lock_voters = values.iter().map(ToString::to_string).collect();
            Ok(())
        },
        show: |settings| quote_all(&settings.lock_voters),
        ..COMMON
    },
    Setting {
        key: "lock_lease",
        section: Section::Commands,
        metavar: "TIME",
        help: "Time after which the lock of a crashed holder is free; the same on all nodes",
        range: "1s to 1m",
        set: |settings, values| {
            let lease = time(one(values))?;
            LockSettings::new(["any"], lease).map_err(|error| refusal(one(values), error))?;
            settings.lock_lease = lease;
            Ok(())
        },
        show: |settings| Some(quote_time(settings.lock_lease)),
        ..COMMON
    },
    Setting {
        key: "state",
        synonyms: &["state_file", "data_dir", "data", "snapshot", "snapshot_path", "rejoin", "tags_file"],
        section: Section::State,
        metavar: "FILE",
        help: "File for the state of this node, or off. After a restart, the node has the tags, keys and state channels in \
               it, and joins its members, even without join. ~/.local/state/swim/CLUSTER/NAME.state if not given",
        sample: "\"/var/lib/swim/state\"",
        range: "a file in a writable directory, or off",
        set: |settings, values| {
            settings.state = match one(values) {
                "off" => StatePath::Off,
                text => StatePath::At(file(text)?),
            };
            Ok(())
        },
        show: |settings| match &settings.state {
            StatePath::Default => None,
            StatePath::At(file) => Some(quote(file.display())),
            StatePath::Off => Some(quote("off")),
        },
        ..COMMON
    },
    Setting {
        key: "state_interval",
        section: Section::State,
        metavar: "TIME",
        help: "Interval between writes of the state. It is also written at the start and when the node leaves",
        range: "1s to 1day",
        set: |settings, values| up_to_a_day(one(values)).map(|time| settings.state_interval = time),
        show: |settings| Some(quote_time(settings.state_interval)),
        ..COMMON
    },
    Setting {
        key: "store_member_limit",
        section: Section::State,
        metavar: "MIB",
        help: "Maximum size in MiB of one member's key-values that this node copies for `swim store`",
        range: "a whole number",
        set: |settings, values| mebibytes(one(values)).map(|bytes| settings.store.max_bytes = bytes),
        show: |settings| Some((settings.store.max_bytes >> 20).to_string()),
        ..COMMON
    },
    Setting {
        key: "store_limit",
        section: Section::State,
        metavar: "MIB",
        help: "Maximum size in MiB of all these copies. Those of members that have left or failed take at most a quarter",
        range: "a whole number",
        set: |settings, values| {
            let bytes = mebibytes(one(values))?;
            settings.store = settings.store.max_total_bytes(bytes).max_departed_bytes(bytes / 4);
            Ok(())
        },
        show: |settings| Some((settings.store.max_total_bytes >> 20).to_string()),
        ..COMMON
    },
    Setting {
        key: "record",
        synonyms: &["trace", "record_file"],
        section: Section::State,
        metavar: "FILE",
        help: "File for a record of the node's inputs and outputs, for `sim replay`. It should be on a local disk, because the \
               node waits for each write. The record of the previous start is kept as FILE.last",
        sample: "\"/var/lib/swim/trace\"",
        range: "a file in a writable directory",
        set: |settings, values| file(one(values)).map(|file| settings.record = Some(file)),
        show: |settings| settings.record.as_ref().map(|file| quote(file.display())),
        ..COMMON
    },
    Setting {
        key: "record_limit",
        section: Section::State,
        metavar: "MIB",
        help: "Maximum size of the record in MiB. Recording then stops, and the node continues",
        range: "1 to 1048576",
        set: |settings, values| {
            let limit = count(one(values), u32::MAX)
                .map_err(|_| refusal(one(values), "expected a number of MiB, such as 1024"))?;
            if !(1..=1_048_576).contains(&limit) {
                return Err(refusal(one(values), "must be from 1 to 1048576, in MiB"));
            }
            settings.record_limit = limit;
            Ok(())
        },
        show: |settings| Some(settings.record_limit.to_string()),
        ..COMMON
    },
    Setting {
        key: "http",
        synonyms: &["http_addr", "metrics", "metrics_addr", "prometheus", "ui", "web", "telemetry"],
        section: Section::Operation,
        metavar: "ADDR",
        help: "Address of the HTTP server, with a page of the cluster, /metrics and /services for Prometheus, /health and \
               /ready: a port on 127.0.0.1, or HOST:PORT. Its clients can read all tags, and the names of channels and locks",
        sample: "\"127.0.0.1:7980\"",
        range: "a port, or an address of this host",
        set: |settings, values| {
            let host = read(one(values), |text| parse_server(text, HTTP_PORT));
            host.map(|host| settings.http = Some(host))
        },
        show: |settings| settings.http.as_ref().map(quote),
        ..COMMON
    },
    Setting {
        key: "http_channel_values",
        synonyms: &["http_values", "http_state_values", "show_values"],
        section: Section::Operation,
        help: "Show the values of state channels on the page and at /channels. Without it, clients of the HTTP server see only \
               their names, writers and sizes",
        range: "true or false",
        shape: Shape::Flag,
        set: |settings, values| flag(one(values)).map(|shows| settings.http_channel_values = shows),
        show: |settings| Some(settings.http_channel_values.to_string()),
        ..COMMON
    },
    Setting {
        key: "serve_dns",
        synonyms: &["dns_addr", "dns_port", "dns_listen"],
        section: Section::Operation,
        metavar: "ADDR",
        help: "Address of the DNS server, which resolves services and members, such as web.swim and db-1.node.swim: a port on \
               127.0.0.1, or HOST:PORT. Its clients can read all names and addresses",
        sample: "\"127.0.0.1:8600\"",
        range: "a port, or an address of this host",
        set: |settings, values| {
            let host = read(one(values), |text| parse_server(text, DNS_PORT));
            host.map(|host| settings.serve_dns = Some(host))
        },
        show: |settings| settings.serve_dns.as_ref().map(quote),
        ..COMMON
    },
    Setting {
        key: "keep_silent_instances",
        section: Section::Operation,
        metavar: "TIME",
        help: "Time for which DNS and /services/traefik keep the instances of members that failed while this node reached \
               nobody. The `tombstone` period if not given; 0 drops them immediately",
        sample: "\"5m\"",
        range: "0 or more",
        set: |settings, values| time(one(values)).map(|time| settings.keep_silent_instances = Some(time)),
        show: |settings| settings.keep_silent_instances.map(quote_time),
        ..COMMON
    },
    Setting {
        key: "on",
        synonyms: &["event_handler", "event_handlers", "handler", "handlers", "hook", "hooks"],
        section: Section::Operation,
        metavar: "EVENT=COMMAND",
        help: "Commands to run at events, such as member-failed,user:deploy=./deploy.sh. They get the same environment and \
               input as from Serf, and their output is the response to a query",
        sample: "[{ event = \"member-failed\", run = \"./page.sh\" }]",
        range: "member-join, member-leave, member-failed, member-update, member-reap, user, user:NAME, query, \
                query:NAME, * for all of these, member-banned, trouble, trouble:KIND, state-change, \
                state-change:CHANNEL, state-change:PREFIX/",
        shape: Shape::Rules,
        change: Change::Reload,
        set: |settings, values| {
            let rules = values.iter().map(|text| text.parse()).collect::<Result<_, _>>();
            rules.map(|rules| settings.on = rules)
        },
        show: |settings| {
            let rules = settings.on.iter().map(|rule| {
                format!("{{ event = {}, run = {} }}", quote(rule.events()), quote(&rule.command))
            });
            let rules: Vec<_> = rules.collect();
            (!rules.is_empty()).then(|| format!("[{}]", rules.join(", ")))
        },
        ..COMMON
    },
    Setting {
        key: "on_timeout",
        section: Section::Operation,
        metavar: "TIME",
        help: "Timeout of these commands, after which they are killed. Unlimited if not given; later events wait",
        sample: "\"5m\"",
        range: "1s to 1day",
        change: Change::Reload,
        set: |settings, values| up_to_a_day(one(values)).map(|time| settings.on_timeout = Some(time)),
        show: |settings| settings.on_timeout.map(quote_time),
        ..COMMON
    },
    Setting {
        key: "service",
        is_option: false,
        synonyms: &["services", "health_check"],
        section: Section::Operation,
        help: "Services on this host with their health checks: http://HOST:PORT/PATH, tcp://HOST:PORT or a command. All \
               members can read the results in the tags service/NAME",
        sample: "[{ name = \"web\", port = 8080, check = \"http://localhost:8080/health\" }]",
        range: "at most 32, with names of letters, digits and hyphens",
        shape: Shape::Services,
        change: Change::Reload,
        set: set_services,
        show: |settings| {
            let services = settings.services.iter().map(|LocalService { name, port, check }| {
                format!("{{ name = {}, port = {port}, check = {} }}", quote(name), quote(check))
            });
            let services: Vec<_> = services.collect();
            (!services.is_empty()).then(|| format!("[{}]", services.join(", ")))
        },
        ..COMMON
    },
    Setting {
        key: "check_interval",
        synonyms: &["interval", "service_interval"],
        section: Section::Operation,
        metavar: "TIME",
        help: "Interval between health checks of a service",
        range: "1s to 1day",
        change: Change::Reload,
        set: |settings, values| up_to_a_day(one(values)).map(|time| settings.check_interval = time),
        show: |settings| Some(quote_time(settings.check_interval)),
        ..COMMON
    },
];

/// Sets the services. Registers are set before, so that a conflict is found here.
fn set_services(settings: &mut Settings, values: &[&str]) -> Result<(), String> {
    let mut services = Vec::new();
    for text in values {
        let service: LocalService = text.parse()?;
        let key = format!("{SERVICE_PREFIX}{}", service.name);
        if settings.registers.contains_key(&key) {
            return Err(format!("{key} is also given in set; remove one of them"));
        }
        service.add_to(&mut services)?;
    }
    settings.services = services;
    Ok(())
}

fn up_to_a_day(text: &str) -> Result<Duration, String> {
    let time = time(text)?;
    let is_in_range = (1..=86_400).contains(&time.as_secs());
    is_in_range.then_some(time).ok_or_else(|| refusal(text, "must be from 1s to 1day"))
}

/// Describes a parameter: a duration, or a number of this type.
macro_rules! protocol {
    ($field:ident, Duration, $help:literal) => {
        protocol!($field, "TIME", time, quote_time, $help)
    };
    ($field:ident, $type:ty, $help:literal) => {
        protocol!($field, "N", |text| count(text, <$type>::MAX), |count: $type| count.to_string(), $help)
    };
    ($field:ident, $metavar:literal, $read:expr, $show:expr, $help:literal) => {
        Setting {
            key: stringify!($field),
            section: Section::Protocol,
            metavar: $metavar,
            help: $help,
            change: Change::Reload,
            set: |settings, values| $read(one(values)).map(|value| settings.protocol.$field = value),
            show: |settings| Some($show(settings.protocol.$field)),
            ..COMMON
        }
    };
}

/// The parameters of the protocol, whose ranges `swim_core::Config` defines. The preset comes first, because it
/// replaces the values of the others.
const PROTOCOL: &[Setting] = &[
    Setting {
        key: "preset",
        synonyms: &["profile"],
        section: Section::Protocol,
        metavar: "PRESET",
        help: "Distance between the nodes, the same on all of them: local (one machine or rack), lan (one data centre) \
               or wan (across the internet). It determines the defaults of the following settings",
        range: "local, lan, wan",
        change: Change::Reload,
        set: |settings, values| {
            settings.preset = choice(one(values))?;
            settings.protocol = settings.preset.config();
            Ok(())
        },
        show: |settings| Some(quote(word(&settings.preset))),
        ..COMMON
    },
    Setting {
        key: "tolerated_pause",
        synonyms: &["failure_timeout", "node_timeout", "acceptable_heartbeat_pause"],
        section: Section::Protocol,
        metavar: "TIME",
        help: "Longest pause that does not count as a failure. If a member stays unresponsive, all members know of its failure \
               within three more probe intervals. If not given, the detection time grows with the cluster",
        sample: "\"5s\"",
        range: "3 probe intervals to 1day",
        change: Change::Reload,
        set: |settings, values| {
            time(one(values)).map(|pause| settings.protocol.tolerated_pause = Some(pause))
        },
        show: |settings| settings.protocol.tolerated_pause.map(quote_time),
        ..COMMON
    },
    protocol!(probe_interval, Duration, "Interval between probes"),
    protocol!(probe_timeout, Duration, "Timeout of a direct probe; less than probe_interval"),
    protocol!(indirect_probes, u8, "Number of members that are asked to probe an unresponsive member"),
    protocol!(
        suspicion_multiplier,
        u8,
        "Minimum number of probe intervals in which a suspected member can refute"
    ),
    protocol!(
        suspicion_max_multiplier,
        u8,
        "Factor by which this time is extended while only one member suspects it"
    ),
    protocol!(
        health_max,
        u8,
        "Maximum health score; a node with a high score is slow itself and extends its probe timeouts; 0 disables this"
    ),
    protocol!(gossip_interval, Duration, "Interval between gossip rounds"),
    protocol!(gossip_fanout, u8, "Number of members that receive gossip in one round"),
    protocol!(
        retransmit_multiplier,
        u8,
        "How often an update is sent: this times the logarithm of the number of members"
    ),
    protocol!(gossip_to_dead, Duration, "How long a dead member still receives some gossip"),
    protocol!(
        datagram_limit,
        u16,
        "Maximum size of a datagram, and of a TCP segment, in bytes; larger messages use TCP"
    ),
    protocol!(
        heal_interval,
        Duration,
        "Interval between attempts to reach departed members, and maximum interval between attempts to join"
    ),
    protocol!(tombstone, Duration, "How long members that failed or left are remembered"),
    protocol!(leave_timeout, Duration, "Maximum time for announcing a leave"),
    protocol!(stream_timeout, Duration, "Timeout of an exchange over TCP"),
    protocol!(
        streams_per_source,
        u8,
        "Maximum streams from one address while others need the capacity; raise it if many members share an address"
    ),
    protocol!(newcomers_per_minute, u32, "Maximum new members that one member can introduce per minute"),
    protocol!(max_members, u32, "Maximum number of remembered members, including failed and left ones"),
    protocol!(max_events, u32, "Maximum number of undelivered events"),
    protocol!(
        watched_members,
        u8,
        "Number of members to which a node keeps an idle connection, to detect a process exit immediately; 0 disables this"
    ),
];

/// Reads a number of MiB, and returns the bytes.
fn mebibytes(text: &str) -> Result<usize, String> {
    count(text, u32::MAX).map(|count| usize::try_from(u64::from(count) << 20).unwrap_or(usize::MAX))
}
