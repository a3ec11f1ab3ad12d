//! Seeds by name, for members of the library.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use adapter_tokio::{Handle, Key, member};
use swim_driver::internal::{Backoff, Discovery, LookupError, LookupResult, Resolve};

/// Far more than any step takes.
const LIMIT: Duration = Duration::from_secs(120);

static RECORDS: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());

/// A name with the addresses in [`RECORDS`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Service;

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("tasks.web")
    }
}

impl Resolve for Service {
    fn resolve(&self) -> LookupResult {
        let records = RECORDS.lock().expect("no panic").clone();
        if records.is_empty() { Err(LookupError::UnknownName) } else { Ok(records) }
    }
}

async fn pair(names: [&str; 2]) -> [Handle; 2] {
    let builder = |name| member("discovery", name, Key::from_bytes([7; 32])).bind("127.0.0.1:0");
    let first = builder(names[0]).spawn().expect("a member").0;
    let second = builder(names[1]).join(first.local_addr()).spawn().expect("a member").0;
    tokio::time::timeout(LIMIT, first.wait_for(|members| members.len() == 2)).await.expect("they meet");
    [first, second]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn two_clusters_merge_once_a_name_lists_both_and_its_failure_is_new_only_once() {
    let ([alice, _bob], [carol, _dave]) = (pair(["alice", "bob"]).await, pair(["carol", "dave"]).await);
    let (sender, rounds) = mpsc::channel();
    let discovery = Discovery { addrs: Vec::new(), names: vec![Service], advertise: None };
    discovery.start(&alice, move |round| drop(sender.send(round))).expect("a thread");
    let are_new = [(); 2].map(|()| rounds.recv_timeout(LIMIT).expect("a round").failures[0].is_new);
    assert_eq!(are_new, [true, false]);
    RECORDS
        .lock()
        .expect("no panic")
        .extend([&alice, &carol].iter().filter_map(|it| it.local_addr().as_ip()));
    tokio::time::timeout(LIMIT, alice.wait_for(|members| members.len() == 4)).await.expect("they merge");
}

#[test]
fn pauses_double_up_to_the_longest() {
    let mut backoff = Backoff::default();
    let pauses: Vec<_> = (0..7).map(|_| backoff.pause().as_secs()).collect();
    assert_eq!(pauses, [1, 2, 4, 8, 16, 30, 30]);
}
