//! `swim run`: one node as a process.

mod channels;
mod hidden;
mod last_member;
mod lines;
pub(crate) mod reload;
mod session;
pub(crate) mod start;
pub(crate) mod status;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::thread::JoinHandle;
use std::time::Duration;

use adapter_std::machine::Sockets;
use clap::Args;
use smol::net::TcpListener;
use swim_core::{Instant, SeedList};
use swim_driver::Events;
use swim_driver::internal::{StateFile, follow_selector};
use swim_talk::Talk;
use swim_trace::Recording;

use crate::adapter::{self, Handle};
use crate::clock::Clock;
use crate::config::{Options, Settings, Source};
use crate::control::Control;
use crate::credentials::{check_bans, read_bans};
use crate::discovery::{CommandRuns, ExpectedPeers, discover, seeds};
use crate::dns::{self, MemberIndex};
use crate::endpoint::Endpoint;
use crate::handlers::{self, Handlers};
use crate::http::{self, Awaited, Site};
use crate::log;
use crate::losses::warn_of_losses;
use crate::overrides::Overrides;
use crate::ports::Port;
use crate::problem::{self, Problem, QueuedMessages};
use crate::provenance::Provenance;
use crate::reports::Feed;
use crate::reports::output::{Output, on_output_closed};
use crate::run::hidden::HiddenLines;
use crate::run::last_member::LastMemberMark;
use crate::run::reload::{Reloader, reload_before_start};
use crate::run::session::Session;
use crate::run::start::{PreparedNode, StartError, apply_bans};
use crate::serf_events::{self, SerfEvent};
use crate::services::Services;
use crate::signals::Signals;
use crate::sync::Hub;
use crate::system;
use crate::tasks::{self, thread_error};
use crate::trouble::{TroubleKind, Troubles};

/// Time beyond the leave timeout that a leaving node has to answer requests that it has already received.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Args)]
pub(crate) struct RunArgs {
    /// Settings file, see `swim config --example`; reloaded on SIGHUP
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Print one JSON object per line
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) options: Options,
}

pub(crate) fn run(args: &RunArgs, clock: Clock) -> Result<(), Problem> {
    run_with(args, clock, |_, _| Ok(()))
}

/// Runs a node and a bridge to another system, which starts and ends with it.
pub(crate) fn run_with<B>(
    args: &RunArgs,
    clock: Clock,
    start_bridge: impl FnOnce(&Settings, &Handle) -> Result<B, Problem>,
) -> Result<(), Problem> {
    if args.json {
        problem::print_json(clock);
    }
    let signals = Signals::catch(clock)?;
    tasks::start()?;
    let source = Source::new(&args.options, args.config.as_ref());
    let mut settings = source.load_node()?;
    let output = Output::new(args.json, clock)?;
    on_output_closed(signals.leave_trigger())?;
    let mut has_refused_reload = false;
    let PreparedNode { node, sockets, http, dns, state, overrides, recording, provenance } = loop {
        match PreparedNode::new(&settings, &output, &signals) {
            Ok(prepared) => break prepared,
            Err(StartError::Problem(problem)) => return Err(problem),
            Err(StartError::ReloadRequested) => {
                has_refused_reload = !reload_before_start(&mut settings, &source, &output);
            }
        }
    };

    let bans = read_bans(&settings.bans)?;
    check_bans(node.node().keyring(), &bans)?;
    let restored = node.node().channels("").map(|channel| channel.name.into()).collect();
    // Dropped after `running`, whose end may warn.
    let _messages = QueuedMessages::start().map_err(|error| thread_error(&error))?;
    let (handle, events) = spawn(&settings, node, sockets)?;
    let mark = settings.state_file().as_deref().map(LastMemberMark::open);
    let expected_peers = ExpectedPeers::new(&settings, mark.as_ref().is_some_and(|mark| mark.is_set));
    let parts = Parts::new(settings, output, handle, &overrides, clock);
    let Parts { settings, output, handle, services, feed, serf_events, troubles, .. } = &parts;
    troubles.report(TroubleKind::Reload, "", has_refused_reload.then(String::new));
    let mut running = parts.start_reports(&signals, recording)?;
    let control = running.control.insert(Control::start(
        settings,
        feed,
        output,
        &overrides,
        serf_events,
        troubles,
        &expected_peers,
        signals.leave_trigger(),
    )?);
    signals.before_exit({
        let port = control.port();
        move || port.remove_socket_file()
    });
    running.leave = Some(Box::new(parts.leave()));
    if let Some((state, mark)) = state.zip(mark) {
        running.state_writer = Some(parts.keep_state(state, mark)?);
    }
    running.bridge = Some(start_bridge(settings, handle)?);
    let mut session = parts.session();

    // The parts below print lines, too. Those wait until `session` has printed the first one.
    let first_line = output.hold();
    let handlers = parts.start_handlers(&overrides, restored)?;
    running.handlers = Some(handlers.clone());
    parts.serve(dns, http, &handlers, Awaited { peers: expected_peers.clone(), locks: control.locks() });
    services.set(&settings.services, settings.check_interval)?;
    apply_bans(handle, &bans);
    system::notify_ready();
    let watched = handle.clone();
    tasks::spawn(system::notify_watchdog(move || !adapter::is_stalled(&watched))).detach();
    discover(settings, output, &expected_peers, troubles, &parts.seed_commands)?;
    parts
        .reloader(source, overrides, expected_peers, handlers, control, provenance)
        .start(signals.reloads)?;
    tasks::spawn(status::warn_of_missing_members(handle.clone(), settings.keep_silent_instances)).detach();
    let ended = session.run(events, first_line);
    let drained = running.shutdown();
    ended.and(drained)
}

/// Starts the node, and lets it follow the address of its host.
fn spawn(settings: &Settings, mut node: Talk, sockets: Sockets) -> Result<(Handle, Events<Talk>), Problem> {
    // The node answers joins and commands before the discovery starts, and must not pass for the first member meanwhile.
    let (seeds, own) = (seeds(settings, 0), node.node().local().addr());
    let has_lookups = !seeds.names.is_empty() || settings.discover_command.is_some();
    let has_other_addrs = seeds.addrs.iter().any(|addr| addr.clone().canonical() != own);
    if has_other_addrs || has_lookups && sockets.local_addr().as_ip().is_some() {
        node.describe_seeds(Instant::ZERO, SeedList::Pending);
    } else if !matches!(&settings.bind, Some(Endpoint::Host(host)) if host.port == 0) {
        // Other members may have this address as their seed from an earlier run.
        node.describe_seeds(Instant::ZERO, SeedList::OnlySelf);
    }
    let started = settings.adapter.spawn(node, sockets);
    let (handle, events) =
        started.map_err(|error| Problem::failed(format!("cannot start the node: {error}")))?;
    if settings.advertise.is_none() {
        handle.follow_address(&seeds.addrs).map_err(|error| thread_error(&error))?;
    }
    if let Some(selector) = settings.selector() {
        follow_selector(&handle, selector).map_err(|error| thread_error(&error))?;
    }
    Ok((handle, events))
}

/// What the parts of a running node share.
struct Parts {
    settings: Settings,
    output: Output,
    handle: Handle,
    clock: Clock,
    services: Services,
    seed_commands: CommandRuns,
    feed: Feed,
    serf_events: Hub<SerfEvent>,
    troubles: Troubles,
    hidden: HiddenLines,
}

impl Parts {
    fn new(settings: Settings, output: Output, handle: Handle, overrides: &Overrides, clock: Clock) -> Self {
        let feed = Feed::default();
        Self {
            services: Services::new(handle.clone(), overrides.tags.clone(), clock),
            seed_commands: CommandRuns::default(),
            serf_events: serf_events::start(&feed, clock),
            troubles: Troubles::new(handle.clone()),
            hidden: HiddenLines::default(),
            settings,
            output,
            handle,
            clock,
            feed,
        }
    }

    /// Returns a function that ends the services and the commands for seeds, and then leaves.
    fn leave(&self) -> impl Fn() + Send + use<> {
        let (handle, services) = (self.handle.clone(), self.services.clone());
        let seed_commands = self.seed_commands.clone();
        move || {
            services.end();
            seed_commands.end();
            let leave_timeout = handle.with_node(|node| node.config().leave_timeout);
            adapter::leave(&handle, leave_timeout + DRAIN_TIMEOUT);
        }
    }

    /// Connects the signals and the log with the node.
    fn start_reports<B>(&self, signals: &Signals, recording: Recording) -> Result<Running<B>, Problem> {
        let output_finished = signals.on_terminate(self.leave())?;
        signals.on_status({
            let (handle, output) = (self.handle.clone(), self.output.clone());
            move || status::print_members(&handle, &output)
        });
        status::watch_recording(recording, self.output.clone());
        log::copy_to_feed(&self.feed);
        tasks::spawn(warn_of_losses()).detach();
        let feed = self.feed.clone();
        Ok(Running {
            feed,
            output_finished,
            bridge: None,
            leave: None,
            handlers: None,
            control: None,
            state_writer: None,
        })
    }

    fn keep_state(&self, state: StateFile, mut mark: LastMemberMark) -> Result<JoinHandle<()>, Problem> {
        let troubles = self.troubles.clone();
        let writer = state.keep(&self.handle, self.settings.state_interval, move |failure| {
            troubles.report(TroubleKind::State, "", failure.map(Into::into));
            if let Some(contact) =
                troubles.handle().with_node(|node| (!node.has_left()).then(|| node.contact()))
            {
                mark.update(contact);
            }
        });
        writer.map_err(|error| thread_error(&error))
    }

    fn session(&self) -> Session<'_> {
        let Self { settings, output, handle, feed, troubles, hidden, .. } = self;
        Session::new(settings, output.clone(), handle.clone(), feed.clone(), troubles.clone(), hidden.clone())
    }

    /// Starts the handlers of events, and the reports of troubles and of state channels, which are events, too.
    fn start_handlers(&self, overrides: &Overrides, restored: Vec<Arc<str>>) -> Result<Handlers, Problem> {
        let Self { settings, output, handle, clock, feed, serf_events, troubles, hidden, .. } = self;
        let handlers = Handlers::start(
            &settings.on,
            settings.on_timeout,
            troubles.clone(),
            serf_events.clone(),
            *clock,
        )?;
        status::watch_troubles(
            troubles.clone(),
            hidden.clone(),
            overrides.keys.clone(),
            serf_events.clone(),
            feed.clone(),
            output.clone(),
        );
        channels::watch(handle.clone(), restored, serf_events.clone(), feed.clone(), output.clone(), *clock);
        Ok(handlers)
    }

    fn serve(
        &self,
        dns: Option<Port<dns::DnsSockets>>,
        http: Option<Port<Vec<TcpListener>>>,
        handlers: &Handlers,
        awaited: Awaited,
    ) {
        let Self { settings, output, handle, clock, feed, troubles, .. } = self;
        if let Some(port) = dns {
            let index = MemberIndex::new(settings, troubles.clone(), awaited.peers.clone());
            let output = output.clone();
            port.serve(troubles, move |sockets| dns::serve(sockets, index, &output));
        }
        if let Some(port) = http {
            let (handle, handlers) = (handle.clone(), handlers.clone());
            let site = Site::new(settings, handle, feed, handlers, troubles.clone(), awaited, *clock);
            let output = output.clone();
            port.serve(troubles, move |listeners| http::serve(listeners, site, &output));
        }
    }

    fn reloader(
        &self,
        source: Source,
        overrides: Overrides,
        expected_peers: ExpectedPeers,
        handlers: Handlers,
        control: &Control,
        provenance: Provenance,
    ) -> Reloader {
        Reloader {
            source,
            handle: self.handle.clone(),
            output: self.output.clone(),
            overrides,
            expected_peers,
            handlers,
            services: self.services.clone(),
            seed_commands: self.seed_commands.clone(),
            troubles: self.troubles.clone(),
            port: control.port(),
            started: self.settings.clone(),
            current: self.settings.clone(),
            shown: control.settings(),
            provenance,
        }
    }
}

/// Parts of the process that end in a fixed order.
struct Running<B> {
    feed: Feed,
    output_finished: Sender<()>,
    bridge: Option<B>,
    leave: Option<Box<dyn Fn()>>,
    handlers: Option<Handlers>,
    control: Option<Control>,
    state_writer: Option<JoinHandle<()>>,
}

impl<B> Running<B> {
    /// Fails if events were left without their handlers.
    fn shutdown(&mut self) -> Result<(), Problem> {
        // Clients that requested the leave wait for the end of the feed.
        self.feed.end();
        // After a signal, the process exits a few seconds later if this is not sent.
        let _ = self.output_finished.send(());
        // Members of the other system leave while this node still gossips.
        drop(self.bridge.take());
        // Does nothing if the node has left already. It has not if its output was closed or its start failed.
        if let Some(leave) = self.leave.take() {
            leave();
        }
        // Before the socket closes, because handlers run commands such as `swim members`.
        let drained = self.handlers.take().map_or(Ok(()), |handlers| handlers.drain(handlers::DRAIN_TIMEOUT));
        if let Some(control) = self.control.take() {
            control.shutdown();
        }
        // It may still be printing a warning about the last write.
        drop(self.state_writer.take().map(JoinHandle::join));
        drained
    }
}

/// Covers the errors during startup, too.
impl<B> Drop for Running<B> {
    fn drop(&mut self) {
        // The error of the startup is the one to report.
        let _ = self.shutdown();
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};
    use std::sync::mpsc;

    use adapter_std::epoch_now;
    use swim_core::internal::{Journal, JournalInput, NodeInternals as _};
    use swim_core::{ClusterId, Config, Event, Keyring, Local, Name, Node, Transmit};

    use super::*;
    use crate::endpoint::parse_peer;

    fn bind() -> Sockets {
        Sockets::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).expect("a free port")
    }

    fn node_at(sockets: &Sockets) -> Node {
        let (name, addr) = (Name::new("alice").expect("a name"), sockets.local_addr().clone());
        let local = Local::new(ClusterId::from_name("seeds"), name, addr, epoch_now());
        Node::new(Config::lan(), local, Keyring::plain(), [1; 32], Instant::ZERO).expect("a node")
    }

    fn settings(peers: &[&str], command: Option<&str>) -> Settings {
        let peers = peers.iter().map(|peer| parse_peer(peer).expect("a peer")).collect();
        Settings { peers, discover_command: command.map(Into::into), ..Settings::default() }
    }

    #[test]
    fn a_node_with_other_seeds_awaits_them_before_its_discovery_starts() {
        let seed = bind();
        let other = seed.local_addr().to_string();
        for (peers, command, awaits_seeds) in [
            (&[][..], None, false),
            (&["own"], None, false),
            (&["own", &other], None, true),
            (&["seed.invalid:7946"], None, true),
            (&["own"], Some("echo"), true),
        ] {
            let sockets = bind();
            let own = sockets.local_addr().to_string();
            let addrs: Vec<_> = peers.iter().map(|&peer| if peer == "own" { &*own } else { peer }).collect();
            let node = Talk::without_messages(node_at(&sockets));
            let (handle, _events) = spawn(&settings(&addrs, command), node, sockets).expect("it starts");
            assert_eq!(handle.with_node(Node::is_resolving_seeds), awaits_seeds, "{peers:?}, {command:?}");
        }
    }

    /// Reports the calls about seeds, and each time that the driver asks for output.
    struct Calls(Sender<&'static str>);

    impl Journal for Calls {
        fn told(&mut self, _: Instant, told: &JournalInput<'_>) {
            let _ = match told {
                JournalInput::Join(_) => self.0.send("join"),
                JournalInput::DescribeSeeds(SeedList::Pending) => self.0.send("pending"),
                _ => Ok(()),
            };
        }

        fn sent(&mut self, _: Option<&Transmit>, _: &[u8], _: Option<Instant>) {
            let _ = self.0.send("output");
        }

        fn event(&mut self, _: Option<&Event>) {}
    }

    #[test]
    fn a_node_sends_nothing_between_joining_its_addresses_and_announcing_its_lookups() {
        let seed = bind();
        let seed_addr = seed.local_addr().to_string();
        let command = format!("echo {seed_addr}");
        for command in [Some(&*command), None] {
            let (settings, sockets) = (settings(&[&seed_addr], command), bind());
            let (mut node, (sender, calls)) = (node_at(&sockets), mpsc::channel());
            node.keep_journal(Box::new(Calls(sender)));
            let (handle, _events) =
                spawn(&settings, Talk::without_messages(node), sockets).expect("it starts");
            let output = Output::new(true, Clock::start()).expect("an output");
            let (expected, troubles) = (ExpectedPeers::new(&settings, false), Troubles::new(handle.clone()));
            discover(&settings, &output, &expected, &troubles, &CommandRuns::default()).expect("it starts");

            let after_join = calls.try_iter().skip_while(|&call| call != "join").nth(1);
            assert_eq!(after_join == Some("pending"), command.is_some(), "{after_join:?}");
            assert!(command.is_some() || !handle.with_node(Node::is_resolving_seeds));
        }
    }
}
