//! Lookups of seeds.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Mutex, mpsc};
use std::task::Waker;
use std::thread;
use std::time::Duration;

use swim_core::internal::NodeInternals as _;
use swim_core::{Addr, ClusterId, Config, Instant, JoinStatus, Keyring, Local, Name, Node, SeedList};
use swim_driver::internal::{Discovery, LookupError, LookupResult, Resolve};
use swim_driver::{Builder, Driving, Options, Sockets, epoch_now, start};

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

#[test]
fn a_member_with_named_seeds_is_resolving_before_it_can_respond_to_a_join() {
    let seed = Sockets::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).unwrap();
    let port = seed.local_addr().as_ip().unwrap().port();
    // Only the lower-case name counts as an address.
    for (host, is_name) in [("LocalHost", true), ("127.0.0.1", false)] {
        let member = Builder::new("lookups", "a", Keyring::plain(), |handle, _, _| {
            Ok(handle.with_node(Node::is_resolving_seeds))
        });
        assert_eq!(member.bind("127.0.0.1:0").join(format!("{host}:{port}")).spawn().unwrap(), is_name);
    }
}

/// Tries each socket once.
fn take_turn(driving: &Driving<Node>) {
    let mut turn = driving.turn(Waker::noop()).unwrap();
    for source in turn.sources().map(|(source, _)| source).collect::<Vec<_>>() {
        let interest = turn.interest(source);
        if interest.write {
            let _ = turn.write(source);
        }
        if interest.read {
            let _ = turn.read(source);
        }
    }
    turn.settle().unwrap();
}

#[test]
fn a_joining_node_tries_a_named_seed_that_has_found_it_first() {
    let member = |name| {
        let member =
            Builder::new("lookups", name, Keyring::plain(), |handle, _, driving| Ok((handle, driving)));
        member.bind("127.0.0.1:0").spawn().unwrap()
    };
    let ((a, driving_a), (b, driving_b)) = (member("a"), member("b"));
    let run_until = |is_done: &dyn Fn() -> bool| {
        while !is_done() {
            assert!(a.now() < Instant::ZERO + LIMIT);
            take_turn(&driving_a);
            take_turn(&driving_b);
            #[allow(clippy::disallowed_methods, reason = "the test has no poller")]
            thread::sleep(Duration::from_millis(1));
        }
    };
    a.with(|node, now| node.describe_seeds(now, SeedList::Pending));
    b.with(|node, now| node.join(now, &[a.local_addr().clone()]));
    run_until(&|| a.with_node(|node| node.members().len() == 2));

    let seed = b.local_addr().as_ip().unwrap();
    let (sender, rounds) = mpsc::channel();
    let discovery = Discovery { addrs: Vec::new(), names: vec![Seed::At(seed)], advertise: None };
    discovery.start(&a, move |round| drop(sender.send(round))).unwrap();
    rounds.recv_timeout(LIMIT).unwrap();
    // On a busy host, the time for the join may be over.
    assert!(a.with_node(|node| node.join_error().seed.is_some() || node.join_status() == JoinStatus::Joined));
}
