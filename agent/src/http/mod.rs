//! `--http`: a page about the cluster, metrics for Prometheus, endpoints for probes, and lists of members, services,
//! channels and locks for other programs.
//!
//! The server is read-only. Values that members have set reach a browser as JSON, never as HTML.

mod channels;
mod locks;
pub(crate) mod request;
mod services;
mod state;

use std::io;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use adapter_std::seed;
use serde_json::{Value, json};
use serf_rpc::{Member, MembersFiltered};
use smol::Timer;
use smol::future::FutureExt;
use smol::io::AsyncWriteExt;
use smol::net::{TcpListener, TcpStream};
use swim_core::{MetricKind, Node};

use crate::adapter::{Handle, is_stalled, own_name};
use crate::clock::Clock;
use crate::config::Settings;
use crate::control::NodeLocks;
use crate::control::contact::{self, Subject};
use crate::control::members::{self, Filter};
use crate::discovery::ExpectedPeers;
use crate::handlers::Handlers;
use crate::http::request::{Access, HostNames, Rejection, Request, Response, StatusCode, read_request};
use crate::http::state::Journal;
use crate::json;
use crate::ports::{self, ClientLimit, ClientSlot};
use crate::reports::output::Output;
use crate::reports::{Feed, node_metrics};
use crate::tasks::{self, timeout, within};
use crate::text::{Label, Line, escape_controls, hexadecimal, printable};
use crate::time::parse_duration;
use crate::trouble::{Trouble, TroubleKind, Troubles};

const PAGE: &str = include_str!("page.html");
/// Placeholder in the page for the nonce of its script and style.
const NONCE: &str = "{mark}";
/// Browsers and monitoring systems need one connection each, for a few milliseconds.
const CLIENTS_MAX: usize = 32;
/// Time for a client to send its request, and to read the response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Serves HTTP until the process ends.
pub(crate) fn serve(listeners: Vec<TcpListener>, site: Site, output: &Output) {
    let addr = ports::address(&listeners);
    output.queue(
        || {
            let paths = "also /members, /services, /metrics, /health and /ready";
            Line::new(Label::plain("page"), "", format!("http://{addr}/  {paths}"))
        },
        || json::object(json!({"event": "http", "addr": addr})),
    );
    let site = Arc::new(site);
    tasks::spawn(async move {
        let serve = |stream, slot| serve_client(stream, slot, Arc::clone(&site));
        ports::serve("the page", &listeners, &ClientLimit::new(CLIENTS_MAX), serve).await;
    })
    .detach();
}

/// Handles one request for each connection.
async fn serve_client(mut stream: TcpStream, mut slot: ClientSlot, site: Arc<Site>) -> io::Result<()> {
    let is_loopback = stream.local_addr()?.ip().to_canonical().is_loopback();
    let access = if is_loopback { Access::LocalOnly(&site.host_names) } else { Access::Any };
    let (response, has_body) = match timeout(TIMEOUT, read_request(&mut stream, access)).await? {
        // It waits for the voters, which needs no thread.
        Ok(request) if request.path == "/locks" => (locks::list(&site).await, request.has_body),
        Ok(request) => {
            if request.path == "/members" && request.pairs().any(|(key, _)| key == "wait") {
                slot.release_during(wait_for_members(&site, &request)).await;
            }
            let has_body = request.has_body;
            // Listing a large cluster takes a while.
            (smol::unblock(move || site.respond(&request)).await, has_body)
        }
        Err(Rejection { response, has_body }) => (response, has_body),
    };
    timeout(TIMEOUT, stream.write_all(response.encode(has_body).as_bytes())).await
}

/// Data for all pages.
pub(crate) struct Site {
    handle: Handle,
    journal: Journal,
    handlers: Handlers,
    troubles: Troubles,
    clock: Clock,
    cluster: String,
    host_names: HostNames,
    /// Clients that wait for a change of the members.
    waiting: ClientLimit,
    awaited: Awaited,
    shows_channel_values: bool,
    keep_silent_instances: Option<Duration>,
    last_locks: locks::LastListing,
}

/// What a node waits for until it is ready.
pub(crate) struct Awaited {
    pub(crate) peers: ExpectedPeers,
    pub(crate) locks: Option<NodeLocks>,
}

impl Site {
    pub(crate) fn new(
        settings: &Settings,
        handle: Handle,
        feed: &Feed,
        handlers: Handlers,
        troubles: Troubles,
        awaited: Awaited,
        clock: Clock,
    ) -> Self {
        let journal = Journal::start(feed.subscribe(), clock);
        let cluster = settings.cluster.clone();
        let host_names = HostNames::new(settings.http.as_ref().map_or("localhost", |host| &host.name));
        let waiting = ClientLimit::new(WAITING_MAX);
        Self {
            handle,
            journal,
            handlers,
            troubles,
            clock,
            cluster,
            host_names,
            waiting,
            awaited,
            keep_silent_instances: settings.keep_silent_instances,
            shows_channel_values: settings.http_channel_values,
            last_locks: locks::LastListing::default(),
        }
    }

    fn respond(&self, request: &Request) -> Response {
        match &*request.path {
            "/" => page(),
            "/state" => {
                let (version, after) = (request.number("version"), request.number("after"));
                Response::json(json::text(&state::state(self, version, after.unwrap_or_default())))
            }
            // An empty list would make a proxy drop all instances. After an error, it keeps those that it has.
            "/members" | "/services" | "/services/traefik"
                if let Err(refusal) = self.check(Subject::Members) =>
            {
                refusal
            }
            "/members" => list_members(self, request),
            "/services" => services::for_prometheus(self, request),
            "/services/traefik" => services::for_traefik(self, request),
            "/channels" => channels::list(self, request),
            "/metrics" => Response::metrics(self.metrics()),
            "/health" | "/ready" if is_stalled(&self.handle) => Response::text(
                StatusCode::Unavailable,
                "stalled: the node has missed its deadlines for several seconds",
            ),
            "/health" => match self.handle.with_node(Node::has_left) {
                false => Response::text(StatusCode::Ok, "running"),
                true => Response::text(StatusCode::Unavailable, "left"),
            },
            "/ready" => self.readiness(request),
            _ => Response::text(
                StatusCode::NotFound,
                "not found; the paths are /, /members, /services, /services/traefik, /channels, /locks, /state, \
                 /metrics, /health and /ready",
            ),
        }
    }

    /// Fails with the response of a node that cannot answer for its cluster.
    fn check(&self, subject: Subject) -> Result<(), Response> {
        let checked = contact::check(&self.handle, &self.awaited.peers, subject);
        checked.map_err(|why| Response::text(StatusCode::Unavailable, &printable(&why)))
    }

    /// The node is ready once it has joined its cluster, or if there is no other member to join. A rollout then stops the next
    /// node, so a lock voter must also have caught up.
    fn readiness(&self, request: &Request) -> Response {
        let (members, has_left) = self.handle.with_node(|node| (node.members().len(), node.has_left()));
        let has_joined = self.journal.read().has_joined;
        let Awaited { peers, locks } = &self.awaited;
        let must_join = peers.exist() && !peers.was_last_member;
        let own = own_name(&self.handle).to_string();
        let is_obstacle = |trouble: &Trouble| match trouble.kind {
            TroubleKind::Unreachable => trouble.member == own,
            TroubleKind::Alone => must_join && !has_joined,
            _ => false,
        };
        let why_ready = match self.troubles.now().iter().find(|trouble| is_obstacle(trouble)) {
            _ if has_left => return Response::text(StatusCode::Unavailable, "left"),
            Some(trouble) => return Response::text(StatusCode::Unavailable, &printable(&trouble.text())),
            None if has_joined => "joined",
            None if members > 1 => "others joined",
            None if !peers.exist() => "the first member",
            None if !must_join => "the only member left",
            None => return Response::text(StatusCode::Unavailable, "joining"),
        };
        match locks.as_ref().and_then(NodeLocks::voter_that_holders_await) {
            Some(state) if !request.pairs().any(|(key, value)| key == "locks" && value == "false") => {
                let why = format!("its lock voter {state}; /ready?locks=false does not wait for it");
                Response::text(StatusCode::Unavailable, &why)
            }
            Some(_) | None => Response::text(StatusCode::Ok, why_ready),
        }
    }

    fn metrics(&self) -> String {
        let mut metrics = node_metrics(&self.handle, &self.cluster, &self.troubles);
        let started = self.clock.date(Duration::ZERO).duration_since(UNIX_EPOCH).unwrap_or_default();
        metrics.one(
            "process_start_time_seconds",
            MetricKind::Gauge,
            "Start of the process in seconds since 1970",
            started.as_secs_f64(),
        );
        metrics.each(
            "swim_events_total",
            MetricKind::Counter,
            "Events of the node by kind",
            "event",
            self.journal.read().counts.clone(),
        );
        metrics.each(
            "swim_handler_runs_total",
            MetricKind::Counter,
            "Events for handlers by outcome",
            "outcome",
            self.handlers.counts(),
        );
        metrics.one(
            "swim_handler_events_waiting",
            MetricKind::Gauge,
            "Events that wait for a running handler",
            self.handlers.backlog(),
        );
        // Not an outcome of `swim_handler_runs_total`, because alert rules take those for failures.
        metrics.one(
            "swim_handler_events_replaced_total",
            MetricKind::Counter,
            "Events that a later one with the same subject replaced while they waited for a handler",
            self.handlers.replaced(),
        );
        // The format has no escapes for these characters, so a label contains a backslash and their number.
        escape_controls(&metrics.into_string(), |code| format!("\\\\u{{{code:x}}}"))
    }
}

/// The nonce is random for each response, so a script that a member has injected cannot have it.
fn page() -> Response {
    match seed() {
        Ok(seed) => {
            let nonce = hexadecimal(&seed[..16]);
            Response::page(PAGE.replace(NONCE, &nonce), &nonce)
        }
        Err(_) => Response::text(StatusCode::Unavailable, "the system's random number generator failed"),
    }
}

/// Maximum number of waiting clients. A new one ends the wait of the one that has waited for longest.
const WAITING_MAX: usize = 64;
const TIMEOUT_MAX: Duration = Duration::from_secs(300);
/// Interval for checking whether the cluster has changed.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Parameters of `/members`.
pub(crate) struct MembersQuery {
    filter: Filter,
    /// Version of the list that the client has.
    version: Option<String>,
    timeout: Duration,
}

fn list_members(site: &Site, request: &Request) -> Response {
    match MembersQuery::parse(request) {
        Ok(query) => {
            let members = query.list(site);
            let objects: Vec<_> = members.iter().map(members::object).collect();
            Response::json(json::text(&json!({"version": hash(&members), "members": objects})))
        }
        Err(why) => Response::text(StatusCode::BadRequest, &why),
    }
}

/// Waits until the list differs from the one that the client has, or until its timeout.
async fn wait_for_members(site: &Arc<Site>, request: &Request) {
    let Ok(query) = MembersQuery::parse(request).map(Arc::new) else { return };
    let slot = site.waiting.admit();
    let changed = async {
        let mut seen = None;
        loop {
            let current = (site.handle.with_node(Node::version), site.troubles.departures().changes());
            let (site, query) = (Arc::clone(site), Arc::clone(&query));
            if seen.replace(current) != Some(current)
                && smol::unblock(move || query.version != Some(hash(&query.list(&site)))).await
            {
                return;
            }
            Timer::after(POLL_INTERVAL).await;
        }
    };
    within(Some(query.timeout), changed.or(slot.evicted())).await;
}

impl MembersQuery {
    pub(crate) fn parse(request: &Request) -> Result<Self, String> {
        let (mut filter, mut version, mut timeout) = (MembersFiltered::default(), None, Duration::ZERO);
        for (key, value) in request.pairs() {
            match &*key {
                "status" => {
                    members::check_status(&value)?;
                    filter.status = value.into();
                }
                "name" => filter.name = value.into(),
                "tag" => {
                    let (tag, value) =
                        value.split_once('=').ok_or("expected tag=KEY=VALUE, such as tag=role=web")?;
                    if filter.tags.insert(tag.into(), value.into()).is_some_and(|earlier| earlier != value) {
                        return Err("a key occurs twice in tag; for several values, write tag=KEY=a|b".into());
                    }
                }
                "version" => version = Some(value.into()),
                "wait" => {
                    let parsed = parse_duration(&value);
                    let parsed =
                        parsed.map_err(|error| format!("wait: {error}; expected a time like wait=60s"))?;
                    timeout = parsed.min(TIMEOUT_MAX);
                }
                _ => {
                    return Err(
                        "unknown parameter; /members supports status, name, tag, version and wait".into()
                    );
                }
            }
        }
        Ok(Self { filter: Filter::new(&filter)?, version, timeout })
    }

    /// Returns the matching members by name, so that the order is the same on all nodes.
    fn list(&self, site: &Site) -> Vec<Member> {
        let now = site.handle.now();
        let mut members = site.handle.with_node(|node| members::all(node, site.troubles.departures(), now));
        members.retain(|member| self.filter.accepts(member));
        members.sort_by(|a, b| a.name.cmp(&b.name));
        members
    }
}

/// Returns a hash of all fields but the time since the last change.
fn hash(members: &[Member]) -> String {
    // FNV-1a, because the hash has to be the same on all nodes, whichever compiler has built them.
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for member in members {
        let mut object = members::object(member);
        object["since"] = Value::Null;
        for byte in object.to_string().bytes() {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
    format!("{hash:016x}")
}
