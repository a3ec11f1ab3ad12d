//! Requests with a single reply, as opposed to streams.

use std::collections::BTreeMap;
use std::fs;
use std::num::NonZero;
use std::thread::available_parallelism;
use std::time::Duration;

use serf_rpc::{Coordinate, ForceLeave, Query, Reply, Request, Status};
use smol::Timer;
use swim_core::internal::NodeInternals as _;
use swim_core::{Ban, BanOutcome, Member, Suite};

use super::client::{OpenQuery, stamp};
use super::contact::{Subject, require};
use super::members::{self, Filter};
use super::view::VIEW;
use super::{Agent, changes, join};
use crate::adapter::{Handle, own_name};
use crate::clock::{self, show_date};
use crate::credentials::fingerprints;
use crate::registers::{Maintenance, is_maintenance};
use crate::reports::messages::INTERNAL;
use crate::reports::{Report, node_metrics};
use crate::tasks;
use crate::text::printable;

/// Names of the texts in the report that `swim debug` prints, in that order.
pub(crate) const TEXTS: [&str; 3] = ["settings", "metrics", "log"];
/// Statistic with the fingerprint of the key that seals frames.
pub(crate) const SEALING_KEY: &str = "sealing_key";
/// Statistic that tells whether changes by commands survive a restart.
pub(crate) const KEEPS_STATE: &str = "keeps_state";
/// Statistic with the node's [contact](swim_core::Contact) to its cluster.
pub(crate) const CONTACT: &str = "contact";
/// Section of the statistics with the addresses of [missing](swim_core::Node::missing) members by name, if there are any.
pub(crate) const MISSING_MEMBERS: &str = "missing_members";
/// Internal queries that clients may send, too.
const OPEN_TO_CLIENTS: [&str; 2] = ["_serf_ping", VIEW];
const QUERY_TIMEOUT_MIN: Duration = Duration::from_millis(500);
const QUERY_TIMEOUT_MAX: Duration = Duration::from_secs(3_600);
/// Interval for comparing the end of a maintenance with the date, which may be set at any time.
const DATE_INTERVAL: Duration = Duration::from_secs(60);
/// Time to write the reply to a leave request before the process exits.
const LAST_REPLY_TIME: Duration = Duration::from_millis(200);

impl Agent {
    pub(super) async fn handle_request(&self, request: Request) -> Result<Reply, String> {
        match request {
            Request::Members => Ok(Reply::Members(self.members())),
            Request::MembersFiltered(filter) => {
                let filter = Filter::new(&filter)?;
                Ok(Reply::Members(
                    self.members().into_iter().filter(|member| filter.accepts(member)).collect(),
                ))
            }
            Request::Event(event) => {
                reject_internal("Events", &event.name)?;
                // A first member that still listens would only queue the event. The check has the reason for a failure.
                let _ = self.handle.joined().await;
                require(&self.handle, &self.peers, Subject::Members).await?;
                self.messages.send(&event.name, &event.payload, event.coalesce).await.map(|()| Reply::Done)
            }
            Request::Tags(tags) => {
                let changed = changes::set_tags(&self.handle, &self.overrides, &tags);
                self.end_maintenance_in_time();
                changed.map(|()| Reply::Done)
            }
            Request::Join(join) => {
                let replay = join.replay;
                let joined = join::join(&self.handle, &join.existing, &self.settings.name_servers()).await;
                if replay && joined.is_ok() {
                    tasks::spawn(self.messages.clone().replay()).detach();
                }
                joined.map(Reply::Joined)
            }
            Request::Leave => {
                self.leave().await;
                Ok(Reply::Done)
            }
            Request::ForceLeave(ForceLeave { node, prune }) => {
                if let Some(name) = swim_core::Name::new(&node).ok().filter(|_| prune) {
                    // Fails only while this node leaves, which the next line reports.
                    let _sent = self.handle.with(|talk, now| talk.prune_store(now, name.id()));
                }
                let payload = [&[u8::from(prune)], node.as_bytes()].concat();
                self.messages
                    .send(&format!("{INTERNAL}force-leave"), &payload, false)
                    .await
                    .map(|()| Reply::Done)
            }
            Request::InstallKey(_) | Request::UseKey(_) | Request::RemoveKey(_) | Request::ListKeys => {
                require(&self.handle, &self.peers, Subject::Values).await?;
                self.handle_key_request(&request).await.map(Reply::Keys)
            }
            Request::Stats => Ok(Reply::Stats(self.stats())),
            Request::Report => Ok(Reply::Report(self.report())),
            Request::Ban(ban) => self.ban(&ban.ban).map(|was_known| Reply::Banned { was_known }),
            Request::GetCoordinate(request) => {
                let coordinate = self.handle.with_node(|node| node.coordinate_of(&request.node));
                Ok(Reply::Coordinate(coordinate.map(|known| Coordinate {
                    adjustment: known.adjustment.into(),
                    error: known.error.into(),
                    height: known.height.into(),
                    vec: known.vector.map(f64::from).into(),
                })))
            }
            request => Err(format!("this agent does not support {}", request.command())),
        }
    }

    fn members(&self) -> Vec<serf_rpc::Member> {
        let now = self.handle.now();
        self.handle.with_node(|node| members::all(node, self.troubles.departures(), now))
    }

    /// Removes the registers about maintenance when it ends, so that operators need not remember it.
    pub(super) fn end_maintenance_in_time(&self) {
        let has_any =
            self.handle.with_node(|node| node.local().registers().any(|(key, _)| is_maintenance(key)));
        *self.maintenance.lock() =
            has_any.then(|| tasks::spawn(remove_ended_maintenance(self.handle.clone())));
    }

    /// Leaves the cluster, and delays the exit of the process until the client has its reply.
    async fn leave(&self) {
        let pending_reply = self.pending_replies.lock().clone();
        let reports = self.feed.subscribe();
        (self.leave)();
        while reports.next().await.is_some() {}
        tasks::spawn(async move {
            Timer::after(LAST_REPLY_TIME).await;
            drop(pending_reply);
        })
        .detach();
    }

    pub(super) fn start_query(&self, query: &Query) -> Result<OpenQuery, String> {
        if !OPEN_TO_CLIENTS.contains(&&*query.name) {
            reject_internal("Queries", &query.name)?;
        }
        let tags = members::compile_all(&query.filter_tags, members::unanchored)?;
        // As in Serf, an expression may match a part of the value, unlike in filters for lists.
        let names = query.filter_nodes.clone();
        let is_recipient = move |member: &Member<'_>| {
            let value = |tag: &str| members::value(tag, |tag| member.register(tag)).unwrap_or_default();
            (names.is_empty() || names.iter().any(|name| name == member.name().as_str()))
                && tags.iter().all(|(tag, regex)| regex.is_match(&String::from_utf8_lossy(value(tag))))
        };
        let timeout = match u64::try_from(query.timeout_nanos) {
            Ok(0) | Err(_) => {
                // As in Serf: 16 rounds of gossip, and more in a large cluster.
                let (interval, members) =
                    self.handle.with_node(|node| (node.config().gossip_interval, node.members().count()));
                (interval * 16 * ((members + 1).ilog10() + 1)).max(QUERY_TIMEOUT_MIN)
            }
            Ok(nanos) => Duration::from_nanos(nanos),
        };
        let timeout = timeout.min(QUERY_TIMEOUT_MAX);
        let answers = self.messages.ask(&query.name, &query.payload, timeout, is_recipient)?;
        Ok(OpenQuery { answers, acks: query.request_ack, timeout, until_answered: query.until_answered })
    }

    fn stats(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        // Before the node is read: it has no timer for the end of its join, which this call notices.
        let (contact, io) = (self.handle.contact(), self.handle.stats());
        let now = self.handle.now();
        let (swim, serf, tags) = self.handle.with_node(|node| {
            // As `swim members` lists them, also after `swim force-leave`.
            let status = |member: Member<'_>| self.troubles.departures().status_of(&member.to_peer());
            let inherited =
                self.troubles.departures().inherited(node, now).into_iter().map(|_| Status::Failed);
            let departed: Vec<Status> = node.departed().filter_map(status).chain(inherited).collect();
            let count = |status| departed.iter().filter(|listed| **listed == status).count();
            let time = self.messages.time().to_string();
            // HMAC authenticates frames, but does not encrypt them.
            let is_encrypted =
                node.keyring().keys().next().is_some_and(|key| key.suite() != Suite::HmacSha256);
            let serf = [
                ("members", (node.members().count() + departed.len()).to_string()),
                ("failed", count(Status::Failed).to_string()),
                ("left", count(Status::Left).to_string()),
                ("health_score", node.health().to_string()),
                ("member_time", node.version().to_string()),
                ("event_time", time.clone()),
                ("query_time", time),
                ("intent_queue", node.load().claims.to_string()),
                // Events and queries are sent at once.
                ("event_queue", "0".into()),
                ("query_queue", "0".into()),
                ("encrypted", is_encrypted.to_string()),
                ("coordinate_resets", "0".into()),
            ];
            let stats = node.stats();
            let counters = [
                ("datagrams_sent", stats.datagrams_sent),
                ("datagrams_received", stats.datagrams_received),
                ("probes", stats.probes),
                ("probes_failed", stats.probes_failed),
                ("watches", node.watches().count() as u64),
                ("refutations", stats.refutations),
                ("syncs", stats.syncs),
                ("dropped", stats.drops().map(|(_, count)| count).sum()),
                ("streams_opened", io.streams_opened),
            ];
            let mut swim = section(counters.map(|(name, count)| (name, count.to_string())));
            swim.insert(CONTACT.into(), contact.as_str().into());
            swim.insert(KEEPS_STATE.into(), self.keeps_state.to_string());
            swim.extend(fingerprints(node.keyring()).into_iter().next().map(|key| (SEALING_KEY.into(), key)));
            (swim, section(serf), members::tags(node.local().listed_registers()))
        });
        let name = own_name(&self.handle).to_string();
        let processors = available_parallelism().map_or(1, NonZero::get).to_string();
        // Commands may contain secrets of this host.
        let handlers = self.settings.events().into_iter().map(|event| (event, "...".to_owned()));
        let runtime = [
            ("cpu_count", processors.clone()),
            ("max_procs", processors),
            // Number of threads, the closest equivalent.
            ("goroutines", fs::read_dir("/proc/self/task").map_or(1, Iterator::count).to_string()),
            ("os", std::env::consts::OS.to_owned()),
            ("arch", std::env::consts::ARCH.to_owned()),
            ("version", format!("swim {}", env!("CARGO_PKG_VERSION"))),
        ];
        let missing: BTreeMap<_, _> = self.handle.with_node(|node| {
            node.missing().map(|member| (member.name().to_string(), member.addr().to_string())).collect()
        });
        [
            ("agent", section([("name", name)])),
            ("event_handlers", handlers.collect()),
            ("runtime", section(runtime)),
            ("serf", serf),
            ("swim", swim),
            ("tags", tags),
        ]
        .into_iter()
        .chain((!missing.is_empty()).then_some((MISSING_MEMBERS, missing)))
        .map(|(name, section)| (name.to_owned(), section))
        .collect()
    }

    /// Returns the texts for `swim debug`. Users publish them, so they contain neither keys nor tokens nor commands.
    fn report(&self) -> BTreeMap<String, String> {
        let log = self.feed.log();
        let lines = log.iter().filter_map(|report| match &**report {
            Report::Log(line) => Some(format!("{} {}", stamp(line), line.public())),
            _ => None,
        });
        let metrics = node_metrics(&self.handle, &self.cluster, &self.troubles).into_string();
        let texts = [self.settings.text(), metrics, lines.collect::<Vec<_>>().join("\n")];
        TEXTS.map(str::to_owned).into_iter().zip(texts).collect()
    }

    /// Returns whether the ban was known already.
    fn ban(&self, text: &str) -> Result<bool, String> {
        let ban: Ban = text.parse().map_err(|why| format!("invalid ban: {why}"))?;
        let member = printable(ban.name().as_str());
        Err(match self.handle.ban(&ban) {
            BanOutcome::ShutOut => return Ok(false),
            BanOutcome::Known => return Ok(true),
            BanOutcome::Outlived { issued } if issued > clock::now() => {
                let issued = show_date(issued);
                format!(
                    "the identity of {member} has the date {issued}, because the operator's clock was ahead: set that clock to \
                     a later time, and sign the ban again"
                )
            }
            BanOutcome::Outlived { issued } => {
                let [issued, at] = [issued, ban.at()].map(show_date);
                format!(
                    "this ban of {at} does not apply to the identity of {member}, which was signed at {issued}: sign a new ban \
                     with: swim ban {member} --signed-by operator.key FILE"
                )
            }
            BanOutcome::Untrusted if self.handle.with_node(|node| node.keyring().identity().is_none()) => {
                "this node has no identity, so it cannot verify the ban: send it to a node that has one".into()
            }
            BanOutcome::Untrusted => {
                "the ban is not signed by the operator of this cluster: sign it with the key that signed the identities"
                    .into()
            }
            BanOutcome::Full => {
                "the maximum number of bans is reached: create a new operator's key, and sign new identities with it"
                    .into()
            }
            _ => "this node does not support bans".into(),
        })
    }
}

/// Registers without a valid date are values of the user, and stay.
async fn remove_ended_maintenance(handle: Handle) {
    loop {
        let next_end = handle.with(|member, now| {
            let local = member.node().local();
            let registers = local.registers().filter(|(key, _)| is_maintenance(key));
            let times = registers.filter_map(|(key, value)| {
                Some((key.to_owned(), Maintenance::read(str::from_utf8(value).ok()?)?.left()))
            });
            let (ended, ongoing): (Vec<_>, Vec<_>) = times.partition(|(_, left)| left.is_zero());
            for (key, _) in ended {
                // Fails only if the node is leaving.
                let _removed = member.remove(now, &key);
            }
            ongoing.into_iter().map(|(_, left)| left).min()
        });
        match next_end {
            Some(left) => Timer::after(left.min(DATE_INTERVAL)).await,
            None => return,
        };
    }
}

fn section<const N: usize>(values: [(&str, String); N]) -> BTreeMap<String, String> {
    values.map(|(name, value)| (name.to_owned(), value)).into()
}

fn reject_internal(what: &str, name: &str) -> Result<(), String> {
    match name.starts_with(INTERNAL) {
        true => Err(format!("{what} cannot contain the '{INTERNAL}' prefix")),
        false => Ok(()),
    }
}
