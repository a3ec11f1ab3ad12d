//! Lookups of seeds.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Duration;

use swim_core::{Addr, ClusterId, Config, Instant, Keyring, Local, Name, Node};
use swim_driver::internal::{Discovery, LookupError, LookupResult, Resolve};
use swim_driver::{Options, Sockets, epoch_now, start};

/// Far more than any step takes.
const LIMIT: Duration = Duration::from_secs(120);

/// Held while the name server does not respond.
static SLOW_SERVER: Mutex<()> = Mutex::new(());

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Seed {
    At(SocketAddr),
    Slow,
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl Resolve for Seed {
    fn resolve(&self) -> LookupResult {
        match *self {
            Self::At(addr) => Ok(vec![addr]),
            Self::Slow => {
                drop(SLOW_SERVER.lock());
                Err(LookupError::UnknownName)
            }
        }
    }

    fn timeout(&self) -> Duration {
        LIMIT
    }
}

#[test]
fn a_node_resolves_its_seeds_until_the_first_round_of_lookups_has_ended() {
    let bind = || Sockets::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).unwrap();
    let (sockets, other) = (bind(), bind());
    let addr = sockets.local_addr().clone();
    let local = Local::new(ClusterId::from_name("lookups"), Name::new("a").unwrap(), addr, epoch_now());
    let node = Node::new(Config::lan(), local, Keyring::plain(), [1; 32], Instant::ZERO).unwrap();
    let (handle, _events, _driving) = start(node, sockets, Options::default());

    let server = SLOW_SERVER.lock().unwrap();
    let seed = other.local_addr().as_ip().unwrap();
    let discovery = Discovery { addrs: Vec::new(), names: vec![Seed::At(seed), Seed::Slow], advertise: None };
    let (sender, rounds) = mpsc::channel();
    discovery.start(&handle, move |round| drop(sender.send(round))).unwrap();
    let has_seed = |node: &Node| node.join_error().seed.is_some_and(|(addr, _)| addr == Addr::from(seed));
    while !handle.with_node(has_seed) {
        assert!(handle.now() < Instant::ZERO + LIMIT);
        #[allow(clippy::disallowed_methods, reason = "nothing signals a partial result")]
        thread::sleep(Duration::from_millis(1));
    }
    assert!(handle.with_node(Node::is_resolving_seeds));

    drop(server);
    rounds.recv_timeout(LIMIT).unwrap();
    assert!(!handle.with_node(Node::is_resolving_seeds));
}
