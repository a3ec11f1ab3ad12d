//! `swim bridge swim-protocol`: connects a cluster with members that run Python's swim-protocol. Both sides see each
//! other's members.

mod members;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use interop::swim_protocol::{Node, Secret, Stats, Status, Transmit, Values};
use smol::channel::{self, Receiver, Sender};
use smol::future::{FutureExt, block_on};
use smol::io::{AsyncReadExt, AsyncWriteExt};
use smol::net::TcpListener;
use smol::{Async, Task, Timer};

use self::members::{ExportedMembers, ImportedMembers, ORIGIN, importable};
use crate::adapter::Handle;
use crate::bridge::{self, OTHER_SYSTEM};
use crate::clock::Clock;
use crate::config::Settings;
use crate::credentials::random;
use crate::endpoint::{Endpoint, PORT, parse_endpoint, parse_peer};
use crate::files;
use crate::ports::{self, ClientLimit, ClientSlot};
use crate::problem::{Problem, warn};
use crate::tasks::{StopSignal, Worker, timeout};

/// Maximum number of received packets that are queued.
const PACKETS_MAX: usize = 256;
/// Interval for exchanging changes between the systems.
const SYNC_INTERVAL: Duration = Duration::from_millis(250);
/// Register with the name of the bridge among the Python members.
const BRIDGE: &str = "bridge/swim-protocol";
/// Minimum time between warnings about dropped packets.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Time without a response of any Python member after which the user is warned.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer packets are sent over TCP, with one connection for each.
const DATAGRAM_MAX: usize = 1500;
/// Maximum size of a packet over TCP. Members with metadata of the size that we accept need much less.
const PACKET_MAX: u64 = 1 << 20;
/// Maximum number of concurrent TCP connections.
const CONNECTIONS_MAX: usize = 16;
/// Time for delivering or receiving one packet over TCP.
const TCP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// UDP and TCP address of this node for the Python members, which also use it as its name. The members of this
    /// cluster use the next 1000 ports
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_listen, help_heading = OTHER_SYSTEM)]
    listen: Endpoint,
    /// A Python member to join. May be repeated
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_peer, help_heading = OTHER_SYSTEM)]
    peer: Vec<Endpoint>,
    /// File with the secret that the Python members share
    #[arg(long, value_name = "FILE", help_heading = OTHER_SYSTEM)]
    peer_secret_file: PathBuf,
}

fn parse_listen(text: &str) -> Result<Endpoint, String> {
    parse_peer(text).map_err(|_| match parse_endpoint(text, PORT) {
        Ok(_) => "the Python members send to this address: use an address of this host, and a port".into(),
        Err(why) => why,
    })
}

struct SwimProtocolBridge {
    clock: Clock,
    ours: Handle,
    theirs: Node,
    sockets: NameSockets,
    packets: Receiver<NamedPacket>,
    exported: ExportedMembers,
    imported: ImportedMembers,
    next_sync: Duration,
    /// Whether this bridge exchanges the members. Other bridges are passive.
    is_oldest: bool,
    /// Versions of both systems from which `is_oldest` was determined.
    versions: Option<(u64, u64)>,
    /// Number of Python members that the log last named as ready for a takeover.
    standby: usize,
    last_warning: Option<(Duration, Stats)>,
    /// Configured peers, until one responds or the user was warned.
    silent_peers: Vec<String>,
}

pub(crate) fn start(options: &Args, settings: &Settings, ours: &Handle) -> Result<Worker, Problem> {
    if settings.identity_required {
        return Err(Problem::usage(
            "Python members have no identity, so this node would ignore them: remove identity_required",
        ));
    }
    let (sender, packets) = channel::bounded(PACKETS_MAX);
    let sockets = NameSockets::open(&options.listen.to_string(), sender.clone())
        .map_err(|error| Problem::failed(format!("cannot listen on {}: {error}", options.listen)))?;
    let seed = *random()?;
    let mut theirs = Node::new(read_secret(&options.peer_secret_file)?, &sockets.name, Values::new(), seed);
    options.peer.iter().for_each(|peer| theirs.join(Duration::ZERO, &peer.to_string()));
    // Before the node joins its cluster, so that its members know from the start that it is a bridge.
    bridge::announce(ours, BRIDGE, sockets.name.as_bytes());
    let bridge = SwimProtocolBridge {
        clock: Clock::start(),
        exported: ExportedMembers::new(&sockets.name, sender),
        imported: ImportedMembers::new(settings, ours)?,
        ours: ours.clone(),
        theirs,
        sockets,
        packets,
        next_sync: Duration::ZERO,
        is_oldest: true,
        versions: None,
        standby: 0,
        last_warning: None,
        silent_peers: options.peer.iter().map(ToString::to_string).collect(),
    };
    Worker::start("swim-bridge", move |stop| block_on(bridge.run(stop)))
}

/// Reads the secret without the final line break, like the Python members.
fn read_secret(file: &Path) -> Result<Secret, Problem> {
    let text = fs::read(file).map_err(|error| Problem::failed(files::cannot_read("", file, &error)))?;
    files::warn_if_readable(file, "secret");
    let end = text.iter().rposition(|byte| !b"\r\n".contains(byte)).map_or(0, |last| last + 1);
    Ok(Secret::new(&text[..end]))
}

impl SwimProtocolBridge {
    async fn run(mut self, stop: StopSignal) {
        loop {
            self.theirs.handle_timeout(self.clock.now());
            self.sync();
            while let Some(packet) = self.theirs.poll_transmit() {
                self.sockets.send(packet);
            }
            let pause = self.theirs.poll_timeout().saturating_sub(self.clock.now()).min(SYNC_INTERVAL);
            let packet = async { self.packets.recv().await.ok() };
            let timer = async {
                Timer::after(pause).await;
                None
            };
            let ended = async {
                stop.wait().await;
                None
            };
            if let Some(NamedPacket { to, bytes }) = ended.or(packet).or(timer).await {
                self.theirs.handle_packet(self.clock.now(), &to, &bytes);
            }
            if stop.is_set() {
                return self.imported.leave(&self.ours).await;
            }
        }
    }

    /// Exchanges changes between the systems, if it is time.
    fn sync(&mut self) {
        let now = self.clock.now();
        if now < self.next_sync {
            return;
        }
        self.next_sync = now + SYNC_INTERVAL;
        bridge::announce(&self.ours, BRIDGE, self.sockets.name.as_bytes());
        let versions = (self.ours.with_node(swim_core::Node::version), self.theirs.version());
        if self.versions.replace(versions) != Some(versions) {
            self.is_oldest = self.is_oldest();
            self.log_standby();
        }
        self.imported.update(&self.ours, &self.theirs, self.is_oldest);
        self.exported.update(now, &self.ours, &mut self.theirs, &self.imported, self.is_oldest);
        self.warn_about_drops(now);
        self.warn_about_silence(now);
    }

    /// Another bridge is connected if its name is a Python member. The members that it has imported may be known
    /// earlier.
    fn is_oldest(&self) -> bool {
        let names: BTreeSet<&str> = self.theirs.members().map(|member| member.name).collect();
        let is_online = |name: &[u8]| {
            let mut members = self.theirs.members();
            members.any(|member| member.name.as_bytes() == name && member.status != Status::Offline)
        };
        self.ours.with(|member, _| {
            let mut imported = member.node().members().filter(|member| member.register(ORIGIN).is_some());
            let has_other_bridge = imported.any(|member| {
                names.contains(member.name().as_str()) && !self.imported.contains(member.name())
            });
            bridge::is_oldest(member.node(), BRIDGE, |name| has_other_bridge || is_online(name))
        })
    }

    /// Logs how many members a passive bridge could import. Their metadata arrives by gossip, within seconds.
    fn log_standby(&mut self) {
        let online = importable(&self.theirs).filter(|member| member.status != Status::Offline);
        let count = if self.is_oldest { 0 } else { online.count() };
        if std::mem::replace(&mut self.standby, count) != count && count > 0 {
            tracing::info!("ready to take over {count} of the Python members");
        }
    }

    /// Warns if no Python member has responded. Members with another secret do not respond either.
    fn warn_about_silence(&mut self, now: Duration) {
        if self.theirs.members().any(|member| member.metadata.is_some()) {
            self.silent_peers.clear();
        } else if now >= RESPONSE_TIMEOUT && !self.silent_peers.is_empty() {
            let peers = std::mem::take(&mut self.silent_peers).join(", ");
            warn(&format!(
                "no Python member responds at {peers}: check that it runs there, that UDP reaches it, and that \
                 --peer-secret-file contains its secret. The bridge keeps trying"
            ));
        }
    }

    fn warn_about_drops(&mut self, now: Duration) {
        let (stats, (since, known)) = (self.theirs.stats(), self.last_warning.unwrap_or_default());
        let is_too_soon = self.last_warning.is_some() && now < since + WARNING_INTERVAL;
        let dropped =
            |stats: &Stats| [stats.wrong_signature, stats.unreadable, stats.damaged, stats.too_many_members];
        if is_too_soon || dropped(&stats) == dropped(&known) {
            return;
        }
        self.last_warning = Some((now, stats));
        let [signature, unreadable, damaged, members] = dropped(&stats);
        warn(&format!(
            "packets dropped so far: {signature} with another secret or from another version than 0.6.3, {damaged} damaged, \
             {unreadable} unreadable; {members} members did not fit into the table"
        ));
    }
}

/// A packet for one of the names of the node.
struct NamedPacket {
    to: Arc<str>,
    bytes: Vec<u8>,
}

/// Sockets for one name, which is the address `host:port`. Dropping it closes them.
struct NameSockets {
    name: Arc<str>,
    udp: Arc<Async<UdpSocket>>,
    _tasks: [Task<()>; 2],
}

impl NameSockets {
    fn open(name: &str, packets: Sender<NamedPacket>) -> io::Result<Self> {
        let udp = Arc::new(Async::new(UdpSocket::bind(name)?)?);
        let tcp = Async::new(std::net::TcpListener::bind(name)?)?.into();
        let name: Arc<str> = name.into();
        let tasks = [
            smol::spawn(receive_datagrams(Arc::clone(&udp), Arc::clone(&name), packets.clone())),
            smol::spawn(accept_connections(tcp, Arc::clone(&name), packets)),
        ];
        Ok(Self { name, udp, _tasks: tasks })
    }

    /// Sends a packet. The protocol tolerates lost ones.
    fn send(&self, packet: Transmit) {
        match packet.to.parse::<SocketAddr>() {
            Ok(addr) if packet.bytes.len() <= DATAGRAM_MAX => {
                let _lost = self.udp.get_ref().send_to(&packet.bytes, addr);
            }
            _ => {
                let udp = Arc::clone(&self.udp);
                let sending = async {
                    if let Err(error) = timeout(TCP_TIMEOUT, resolve_and_send(udp, packet)).await {
                        tracing::debug!(%error, "a packet was lost");
                    }
                };
                smol::spawn(sending).detach();
            }
        }
    }
}

async fn resolve_and_send(udp: Arc<Async<UdpSocket>>, Transmit { to, bytes }: Transmit) -> io::Result<()> {
    let addrs = smol::net::resolve(&*to).await?;
    // The Python members are bound to IPv4 addresses.
    let addr = addrs.iter().find(|addr| addr.is_ipv4()).or(addrs.first()).copied();
    let addr = addr.ok_or(io::ErrorKind::NotFound)?;
    if bytes.len() <= DATAGRAM_MAX {
        return udp.send_to(&bytes, addr).await.map(drop);
    }
    let mut connection = Async::<TcpStream>::connect(addr).await?;
    connection.write_all(&bytes).await?;
    connection.close().await
}

async fn receive_datagrams(udp: Arc<Async<UdpSocket>>, to: Arc<str>, packets: Sender<NamedPacket>) {
    let mut buffer = vec![0; 1 << 16];
    loop {
        // Errors concern datagrams that this socket has sent.
        let Ok((len, _)) = udp.recv_from(&mut buffer).await else { continue };
        let packet = NamedPacket { to: Arc::clone(&to), bytes: buffer[..len].to_vec() };
        if packets.send(packet).await.is_err() {
            return;
        }
    }
}

async fn accept_connections(tcp: TcpListener, to: Arc<str>, packets: Sender<NamedPacket>) {
    let read = |connection: smol::net::TcpStream, slot| {
        let (to, packets) = (Arc::clone(&to), packets.clone());
        timeout(TCP_TIMEOUT, async move {
            let mut bytes = Vec::new();
            connection.take(PACKET_MAX).read_to_end(&mut bytes).await?;
            // Fails if the bridge has ended.
            let _unread = packets.send(NamedPacket { to, bytes }).await;
            drop::<ClientSlot>(slot);
            Ok(())
        })
    };
    ports::serve("a bridge", &[tcp], &ClientLimit::new(CONNECTIONS_MAX), read).await;
}
