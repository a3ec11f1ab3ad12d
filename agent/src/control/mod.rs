//! Commands for a running node, in the RPC protocol of Serf's agents: its sockets here, its requests in the other
//! modules.
//!
//! Each client has a bounded queue. A client that does not read it is disconnected, so the node never waits for one.

pub(crate) mod changes;
pub(crate) mod channels;
mod client;
pub(crate) mod contact;
mod join;
mod keys;
pub(crate) mod locks;
pub(crate) mod members;
mod requests;
pub(crate) mod stores;
mod view;
pub(crate) mod voters;

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use serf_rpc::Token;
use smol::future::{FutureExt, block_on};
use smol::net::TcpListener;
use smol::{Task, Timer};
use swim_core::{Addr, Name};

use crate::adapter::{Handle, own_name};
use crate::config::{Settings, Shown};
use crate::discovery::ExpectedPeers;
use crate::endpoint::{Endpoint, listen};
use crate::overrides::Overrides;
use crate::ports::{self, ClientLimit, retry_open};
use crate::problem::{Problem, warn};
use crate::reports::Feed;
use crate::reports::messages::Messages;
use crate::reports::output::Output;
use crate::rpc::{self, Rpc};
use crate::serf_events::SerfEvent;
use crate::sync::{Hub, Mutex};
use crate::system::{self, SocketFile};
use crate::tasks;
use crate::trouble::{TroubleKind, Troubles};

pub(crate) use keys::NO_KEY;
pub(crate) use members::SUSPECT;
pub(crate) use requests::{CONTACT, KEEPS_STATE, MISSING_MEMBERS, SEALING_KEY, TEXTS};
pub(crate) use view::{NAMES, RemoteTrouble, RemoteVoter, VIEW, View, read_names};
pub(crate) use voters::NodeLocks;

/// Time for the replies to clients that have requested the leave.
const LAST_REPLIES_TIMEOUT: Duration = Duration::from_secs(1);

/// State that all clients share.
struct Agent {
    cluster: String,
    settings: Shown,
    handle: Handle,
    feed: Feed,
    output: Output,
    events: Hub<SerfEvent>,
    messages: Messages,
    troubles: Troubles,
    peers: ExpectedPeers,
    overrides: Overrides,
    /// Removes registers about maintenance when it ends.
    maintenance: Mutex<Option<Task<()>>>,
    leave: Box<dyn Fn() + Send + Sync>,
    /// Cloned for each client that waits for the node to leave. [`Control::shutdown`] waits until all clones are
    /// dropped.
    pending_replies: Mutex<Option<mpsc::Sender<Infallible>>>,
    /// Whether changes by commands survive a restart.
    keeps_state: bool,
    store: swim_talk::StoreConfig,
    /// Set if the node has lock voters.
    locks: Option<NodeLocks>,
    tokens: Tokens,
}

/// Serves commands until the process ends.
pub(crate) struct Control {
    agent: Arc<Agent>,
    replies_sent: mpsc::Receiver<Infallible>,
    port: CommandPort,
}

impl Control {
    /// Starts serving commands. If the socket cannot be opened, the node runs without it and retries.
    #[allow(clippy::too_many_arguments, reason = "commands reach each part of the node")]
    pub(crate) fn start(
        settings: &Settings,
        feed: &Feed,
        output: &Output,
        overrides: &Overrides,
        events: &Hub<SerfEvent>,
        troubles: &Troubles,
        peers: &ExpectedPeers,
        leave: impl Fn() + Send + Sync + 'static,
    ) -> Result<Self, Problem> {
        let handle = troubles.handle();
        let tokens = settings.token_file().map(rpc::read_tokens).transpose()?;
        let messages = Messages::start(handle.clone(), feed.clone(), output.clone());
        let (pending_replies, replies_sent) = mpsc::channel();
        let agent = Arc::new(Agent {
            cluster: settings.cluster.clone(),
            settings: Shown::new(settings),
            handle: handle.clone(),
            feed: feed.clone(),
            output: output.clone(),
            events: events.clone(),
            troubles: troubles.clone(),
            peers: peers.clone(),
            overrides: overrides.clone(),
            maintenance: Mutex::default(),
            messages,
            leave: Box::new(leave),
            pending_replies: Mutex::new(Some(pending_replies)),
            keeps_state: settings.state_file().is_some(),
            store: settings.store,
            locks: NodeLocks::open(settings, troubles)?,
            tokens: Tokens::default(),
        });
        tasks::spawn(keys::handle_internal_messages(Arc::clone(&agent))).detach();
        tasks::spawn(view::compare_with_others(Arc::clone(&agent))).detach();
        tasks::spawn(view::inherit_failures(Arc::clone(&agent))).detach();
        agent.end_maintenance_in_time();
        let port = CommandPort::new(Arc::clone(&agent));
        port.set(&settings.rpc, tokens)?;
        Ok(Self { agent, replies_sent, port })
    }

    pub(crate) fn locks(&self) -> Option<NodeLocks> {
        self.agent.locks.clone()
    }

    pub(crate) fn port(&self) -> CommandPort {
        self.port.clone()
    }

    /// Returns the settings that clients can read. Reloads update them.
    pub(crate) fn settings(&self) -> Shown {
        self.agent.settings.clone()
    }

    /// Replies to clients that have requested the leave, and removes the socket file. Call this after the node has
    /// ended.
    pub(crate) fn shutdown(self) {
        drop(self.agent.pending_replies.lock().take());
        let _timed_out = self.replies_sent.recv_timeout(LAST_REPLIES_TIMEOUT);
        // Not left to a destructor: the tasks that serve clients hold the port until the process exits.
        self.port.remove_socket_file();
    }
}

/// Tokens that clients have to present, which a reload may change. Without any, all clients are accepted.
#[derive(Default)]
struct Tokens {
    all: Mutex<Vec<Token>>,
    version: AtomicU64,
}

impl Tokens {
    /// Replaces the tokens, and returns whether they have changed. Clients with a removed token are disconnected.
    fn set(&self, tokens: Vec<Token>) -> bool {
        let mut all = self.all.lock();
        if *all == tokens {
            return false;
        }
        *all = tokens;
        self.version.fetch_add(1, Ordering::Relaxed);
        true
    }

    fn all(&self) -> Vec<Token> {
        self.all.lock().clone()
    }

    /// Number of changes.
    fn version(&self) -> u64 {
        self.version.load(Ordering::Relaxed)
    }
}

/// Interval for checking that the socket file still exists. systemd deletes a session's runtime directory at logout
/// while the node keeps running.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Name of the setting.
const RPC: &str = "rpc";
/// Maximum number of nodes on one host that have the same name.
const SAME_NAME_MAX: usize = 100;

/// The address at which a node serves commands. Clones share it.
#[derive(Clone)]
pub(crate) struct CommandPort(Arc<CommandPortState>);

struct CommandPortState {
    agent: Arc<Agent>,
    limit: ClientLimit,
    current: Mutex<Listener>,
}

/// Configuration and state of the current address.
struct Listener {
    rpc: Rpc,
    /// Whether `rpc_auth_file` is set.
    has_tokens: bool,
    /// Token in the socket file, for systems whose sockets do not protect themselves.
    token: Option<String>,
    /// The socket file. Dropping it removes the file.
    file: Option<SocketFile>,
    /// Dropping it closes the sockets.
    serving: Option<Task<()>>,
}

enum CommandSockets {
    Local(system::LocalListener),
    Tcp(Vec<TcpListener>),
}

impl CommandPort {
    /// Does not listen before [`set`](Self::set) is called.
    fn new(agent: Arc<Agent>) -> Self {
        let current = Listener { rpc: Rpc::Off, has_tokens: false, token: None, file: None, serving: None };
        Self(Arc::new(CommandPortState {
            agent,
            limit: ClientLimit::of_descriptors(),
            current: Mutex::new(current),
        }))
    }

    /// Changes the address and the tokens that clients have to present. Clients stay connected, except those with a
    /// removed token. Returns whether the tokens have changed.
    pub(crate) fn set(&self, rpc: &Rpc, tokens: Option<Vec<Token>>) -> Result<bool, Problem> {
        let has_tokens = tokens.is_some();
        let is_same = |current: &Listener| current.rpc == *rpc && current.has_tokens == has_tokens;
        if is_same(&self.0.current.lock()) {
            return Ok(tokens.is_some_and(|tokens| self.0.agent.tokens.set(tokens)));
        }
        let token = match (&tokens, rpc) {
            (None, Rpc::Own) => system::new_socket_token().map_err(|error| {
                Problem::failed(format!("the system's random number generator failed: {error}"))
            })?,
            _ => None,
        };
        self.close();
        let tokens = tokens.unwrap_or_else(|| token.as_deref().map(Token::new).into_iter().collect());
        let has_changed = self.0.agent.tokens.set(tokens);
        *self.0.current.lock() = Listener { rpc: rpc.clone(), has_tokens, token, file: None, serving: None };
        if *rpc != Rpc::Off {
            let (port, bound) = (self.clone(), self.bind());
            if let Err(why) = &bound {
                warn(&format!("commands cannot reach this node: {why}. It keeps trying"));
            }
            self.0.current.lock().serving = Some(tasks::spawn(async move { port.serve(bound).await }));
        }
        Ok(has_changed)
    }

    fn close(&self) {
        self.remove_socket_file();
        let serving = self.0.current.lock().serving.take();
        if let Some(serving) = serving {
            block_on(serving.cancel());
            self.0.agent.troubles.report(TroubleKind::Port, RPC, None);
        }
    }

    /// Makes the node invisible to commands. Clients stay connected.
    pub(crate) fn remove_socket_file(&self) {
        drop(self.0.current.lock().file.take());
    }

    /// Serves clients. If the sockets cannot be opened or the socket file disappears, retries until they are open.
    async fn serve(&self, mut bound: Result<CommandSockets, String>) {
        let mut was_lost = false;
        loop {
            let sockets = match bound {
                Ok(sockets) => sockets,
                // Binds in this task, because a thread would continue after the task is cancelled.
                Err(why) => retry_open(RPC, &self.0.agent.troubles, why, || ready(self.bind())).await,
            };
            if let Some(file) = self.0.current.lock().file.as_ref().filter(|_| was_lost) {
                let path = file.path().display();
                tracing::info!(%path, "recreated the socket for commands, because its file had been removed");
            }
            let served = async {
                match sockets {
                    CommandSockets::Local(socket) => {
                        let serve = |stream, slot| {
                            let user = system::peer_user(&stream);
                            client::serve(stream, slot, user, Arc::clone(&self.0.agent))
                        };
                        ports::serve("commands", &[socket], &self.0.limit, serve).await;
                    }
                    CommandSockets::Tcp(sockets) => {
                        let serve = |stream: smol::net::TcpStream, slot| {
                            let peer =
                                stream.peer_addr().map_or_else(|_| "?".into(), |addr| addr.to_string());
                            client::serve(stream, slot, peer, Arc::clone(&self.0.agent))
                        };
                        ports::serve("commands", &sockets, &self.0.limit, serve).await;
                    }
                }
            };
            let file_removed = async {
                while self.0.current.lock().file.as_ref().is_none_or(SocketFile::exists) {
                    Timer::after(CHECK_INTERVAL).await;
                }
            };
            served.or(file_removed).await;
            (bound, was_lost) = (self.bind(), true);
            if let Err(why) = &bound {
                warn(&format!("commands cannot reach this node, because its socket file was removed: {why}"));
            }
        }
    }

    fn bind(&self) -> Result<CommandSockets, String> {
        let mut current = self.0.current.lock();
        let token = current.token.as_deref();
        let (socket, file) = match &current.rpc {
            Rpc::At(Endpoint::Host(host)) => {
                let bound = listen(host).map(CommandSockets::Tcp);
                return bound.map_err(|error| format!("cannot listen on {host}: {error}"));
            }
            Rpc::At(Endpoint::Unix(Addr::UnixPath(path))) => {
                let path = String::from_utf8_lossy(path);
                system::listen_locally(Path::new(&*path), token)
                    .map_err(|error| format!("cannot listen on {path}: {error}"))?
            }
            Rpc::At(endpoint) => return Err(format!("{endpoint} is not a path")),
            _ => listen_by_name(&own_name(&self.0.agent.handle), token)?,
        };
        current.file = Some(file);
        Ok(CommandSockets::Local(socket))
    }
}

/// Opens a socket named after the node. If other nodes of this user have the same name, a number is appended.
fn listen_by_name(name: &Name, token: Option<&str>) -> Result<(system::LocalListener, SocketFile), String> {
    let folders = system::socket_folders();
    let Some(folder) = folders.iter().find(|folder| system::create_private_folder(folder)) else {
        let names: Vec<_> = folders.iter().map(|folder| folder.display().to_string()).collect();
        return Err(format!("none of {} belongs to this user alone", names.join(", ")));
    };
    let stem = rpc::stem(name.as_str());
    let mut file = rpc::file(folder, &stem);
    for number in 2..=SAME_NAME_MAX {
        match system::listen_locally(&file, token) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                file = rpc::file(folder, &format!("{stem}-{number}"));
            }
            bound => return bound.map_err(|error| format!("cannot listen on {}: {error}", file.display())),
        }
    }
    Err(format!("{SAME_NAME_MAX} nodes of this user have the same name"))
}
