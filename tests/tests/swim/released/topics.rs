//! Which topics of a member of this release the members of earlier ones see. The program of a release is such a member:
//! its query `NAME` is a call to the members with the topic `serf/query/NAME`.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use adapter_std::Keyring;
use adapter_std::talk::{SubscribeOptions, TopicId, member};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serf_rpc::{Client, Query, Record};

use super::Release;
use crate::process::{PATIENT, eventually};
use crate::scratch::Scratch;

/// Number of topics that every release sees.
const SEEN_BY_ALL: usize = 252;

/// The member opens and closes topics until it has a drawn number of them, in each range that fills its registers in
/// another way.
pub(crate) fn are_seen(release: &Release) {
    let version = release.version.unwrap_or("0.1.0");
    let sees_all = !["0.1.0", "0.2.0", "0.3.0"].contains(&version);
    let seed = version.bytes().map(u64::from).sum();
    println!("seed {seed}");
    let mut rng = SmallRng::seed_from_u64(seed);

    let scratch = Scratch::new();
    let socket = scratch.path("old.sock");
    let mut old = release.node("old", &format!("--plain {PATIENT} --rpc {socket}"));
    let builder = member("swim", "new", Keyring::plain()).bind("127.0.0.1:0").join(old.addr());
    let (new, _events) = builder.spawn().expect("a member");
    old.wait_for_member("joined", "new");
    let mut client = Client::connect_unix(&socket, None).expect("the node accepts commands");

    let (mut inboxes, mut hidden) = (BTreeMap::new(), BTreeSet::new());
    for count in [rng.random_range(125..=224), SEEN_BY_ALL, rng.random_range(253..=504)] {
        new.with(|talk, now| {
            inboxes.retain(|_, inbox| {
                let stays = rng.random_ratio(4, 5);
                if !stays {
                    talk.close(now, *inbox);
                }
                stays
            });
            while inboxes.len() < count {
                let name = format!("q{}", rng.random::<u64>());
                if inboxes.len() >= SEEN_BY_ALL {
                    hidden.insert(name.clone());
                }
                let topic = TopicId::new(&format!("serf/query/{name}"), "raw");
                inboxes
                    .insert(name, talk.open(now, &[topic], SubscribeOptions::new()).expect("there is room"));
            }
            assert_eq!(talk.stats().topics_hidden, hidden.len() as u64);
        });
        let expected = inboxes.keys().filter(|name| sees_all || !hidden.contains(*name));
        let mut unseen: BTreeSet<String> = expected.cloned().collect();
        // The registers need a few gossip rounds.
        let are_all_seen = eventually(|| {
            unseen = &unseen - &acknowledged(&mut client, &unseen);
            unseen.is_empty()
        });
        assert!(are_all_seen, "{version} does not see {} of {count} topics", unseen.len());
    }
    if !sees_all {
        assert_eq!(acknowledged(&mut client, &hidden), BTreeSet::new(), "they are counted as hidden");
    }
}

/// Lets the old member send these queries, and returns those that the new one has received.
fn acknowledged(client: &mut Client<UnixStream>, names: &BTreeSet<String>) -> BTreeSet<String> {
    let (mut open, mut received) = (BTreeMap::new(), BTreeSet::new());
    for name in names {
        let query = Query {
            name: name.clone(),
            filter_nodes: vec!["new".into()],
            request_ack: true,
            ..Query::default()
        };
        open.insert(client.query(query.with_timeout(Duration::from_millis(300))).expect("it starts"), name);
    }
    while !open.is_empty() {
        match client.next_record().expect("the node runs") {
            (seq, Record::Ack { .. }) => received.extend(open.get(&seq).copied().cloned()),
            (seq, Record::Done) => drop(open.remove(&seq)),
            _ => {}
        }
    }
    received
}
