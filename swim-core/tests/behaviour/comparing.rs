//! Anti-entropy: which records are sent to which member, and what it costs.

use std::slice::from_ref;
use std::time::Duration;

use proptest::prelude::*;
use siphasher::sip::SipHasher13;
use swim_codec::{Bucket, Buckets, Challenge, Cookie, Digest, Message, Status, Want};
use swim_core::{Addr, Config, DropReason, Keyring, State, StreamId, Transmit};

use crate::lab::{Lab, MS, Puppet, SECOND, ack, addr, claims, cluster, ping, to_epoch};
use crate::world::World;

/// A digest that differs from the node's in every bucket.
const OTHER: Message<'static> = Message::Digest(Digest { sums: &[1; 512] });

fn group(count: u16) -> Vec<Puppet> {
    (0..count).map(|i| Puppet::new(&format!("member-{i:04}"), 100 + i)).collect()
}

/// A node that knows `count` members and has no more updates to gossip.
fn settled(count: u16) -> (Lab, Vec<Puppet>) {
    let all = group(count);
    (settled_among(&all), all)
}

fn settled_among(all: &[Puppet]) -> Lab {
    let config = Config::lan().with(|config| (config.gossip_fanout, config.datagram_limit) = (16, 65_507));
    let mut lab = Lab::with_members(config, all);
    lab.pass_with(SECOND * 10, all);
    lab.clear();
    lab
}

/// Time passes while the fingerprint of a member differs with every ping.
fn differ_for(lab: &mut Lab, from: Puppet, seconds: u32, responding: &[Puppet]) {
    for _ in 0..seconds {
        lab.receive(from, &[ping(1)]);
        lab.pass_with(SECOND, responding);
    }
}

fn records(messages: &[Message<'_>]) -> Vec<String> {
    let name = |message: &Message<'_>| match message {
        Message::Claim(claim) => Some(claim.name.to_owned()),
        Message::Register(register) => Some(format!("{}/{}", register.owner, register.key)),
        _ => None,
    };
    messages.iter().filter_map(name).collect()
}

/// The sums of the node itself, from the digest that it sends to a member with another fingerprint.
fn sums_of(lab: &mut Lab, other: Puppet) -> [u8; 512] {
    while lab.digests(other).is_empty() {
        differ_for(lab, other, 1, &[]);
    }
    let sums = lab.digests(other)[0].sums.try_into().expect("512 bytes");
    lab.clear();
    sums
}

fn altered(mut sums: [u8; 512], bucket: Bucket) -> [u8; 512] {
    sums[bucket.number() * 4] ^= 1;
    sums
}

#[test]
fn equal_tables_exchange_nothing() {
    let (mut lab, puppets) = settled(5);
    let sums = sums_of(&mut lab, puppets[0]);
    lab.receive(puppets[0], &[Message::Digest(Digest { sums: &sums })]);
    assert_eq!(lab.sent.len(), 0);
}

#[test]
fn a_lasting_difference_leads_to_a_digest_after_the_settle_time() {
    let (mut lab, puppets) = settled(5);
    lab.receive(puppets[0], &[ping(1)]);
    assert!(lab.digests(puppets[0]).is_empty(), "gossip may still resolve it");
    differ_for(&mut lab, puppets[0], 10, &[]);
    assert!(!lab.digests(puppets[0]).is_empty());
    assert_eq!(lab.node.stats().digests_sent, lab.digests(puppets[0]).len() as u64);
}

#[test]
fn a_matching_fingerprint_in_between_ends_the_difference() {
    // With few members, each one acks a probe often enough.
    let (mut lab, puppets) = settled(2);
    for _ in 0..60 {
        lab.receive(puppets[0], &[ping(1)]);
        lab.pass_with(SECOND, &puppets);
    }
    assert_eq!(lab.node.stats().digests_sent, 0);
}

#[test]
fn a_difference_with_one_member_leads_to_a_digest_although_all_others_agree() {
    let (mut lab, puppets) = settled(5);
    differ_for(&mut lab, puppets[0], 10, &puppets[1..]);
    assert_eq!(lab.node.stats().digests_sent, 0, "gossip may still resolve it");
    differ_for(&mut lab, puppets[0], 2, &puppets[1..]);
    assert_eq!(lab.digests(puppets[0]).len(), 1);
}

#[test]
fn an_unanswered_digest_is_repeated_once_before_the_next_settle_time() {
    let (mut lab, puppets) = settled(5);
    while lab.digests(puppets[0]).is_empty() {
        differ_for(&mut lab, puppets[0], 1, &[]);
    }
    let sent = |lab: &Lab| lab.node.stats().digests_sent;
    differ_for(&mut lab, puppets[1], 2, &[]);
    assert_eq!(sent(&lab), 2);
    differ_for(&mut lab, puppets[1], 2, &[]);
    assert_eq!(sent(&lab), 2);
}

/// A node that has joined through the first of these members, which knows all of them.
fn joined(puppets: &[Puppet]) -> Lab {
    let mut lab = Lab::new();
    lab.join_through(puppets[0], &puppets.iter().map(|it| it.alive(0)).collect::<Vec<_>>());
    lab.clear();
    lab
}

#[test]
fn a_node_that_has_just_joined_compares_tables_after_two_gossip_rounds() {
    let puppets = group(5);
    let mut lab = joined(&puppets);
    lab.receive(puppets[1], &[ping(1)]);
    assert_eq!(lab.node.stats().digests_sent, 0);
    lab.pass(MS * 400);
    lab.receive(puppets[1], &[ping(1)]);
    assert_eq!(lab.digests(puppets[1]).len(), 1);
}

#[test]
fn after_a_difference_a_node_with_many_queued_claims_compares_tables_in_three_rounds() {
    for (count, waits, compares) in [(100, true, 3), (100, false, 0), (5, true, 0)] {
        let (mut lab, puppets) = if waits { Lab::in_group(count) } else { settled(count) };
        lab.pass(MS * 400);
        assert_eq!(lab.node.stats().digests_sent, 0, "no fingerprint differs");
        lab.receive(puppets[1], &[ping(1)]);
        lab.pass(MS * 1_200);
        assert_eq!(lab.node.stats().digests_sent, compares, "{count} members, updates are queued: {waits}");
    }
}

#[test]
fn a_difference_that_cannot_be_repaired_is_compared_less_and_less_often() {
    let puppets = group(5);
    let mut lab = joined(&puppets);
    let mut compared = vec![];
    for _ in 0..300 {
        lab.receive(puppets[0], &[ping(1)]);
        if lab.node.stats().digests_sent > compared.len() as u64 {
            compared.push(lab.now);
        }
        lab.pass(MS * 100);
    }
    let pauses: Vec<_> = compared.windows(2).map(|pair| pair[1].since(pair[0])).collect();
    // Every second digest repeats an unanswered one, and follows sooner.
    let last = pauses.iter().rev().take(2).max();
    assert!(pauses[0] <= MS * 700 && last.is_some_and(|&last| last >= MS * 1_500), "{pauses:?}");
}

#[test]
fn a_digest_is_answered_with_the_records_of_the_buckets_that_differ_and_a_want() {
    let (mut lab, puppets) = settled(200);
    let sums = sums_of(&mut lab, puppets[0]);
    let bucket = Bucket::of(puppets[7].id());
    lab.receive(puppets[0], &[Message::Digest(Digest { sums: &altered(sums, bucket) })]);
    let in_bucket = puppets.iter().filter(|puppet| Bucket::of(puppet.id()) == bucket);
    let mut expected: Vec<_> = in_bucket.map(|puppet| puppet.name.as_str().to_owned()).collect();
    if Bucket::of(lab.id()) == bucket {
        expected.push("node".to_owned());
    }
    let (mut sent, want) = (records(&lab.messages_to(puppets[0])), lab.wants(puppets[0]));
    sent.sort();
    expected.sort();
    assert_eq!(sent, expected);
    assert_eq!(want.len(), 1);
    assert_eq!(want[0].buckets, Buckets::from_iter([bucket]));
    assert_eq!(want[0].sums, &sums[bucket.number() * 4..][..4]);
    assert!(
        matches!(lab.messages_to(puppets[0]).last(), Some(Message::Want(_))),
        "records first, then the want"
    );
}

#[test]
fn a_want_is_answered_with_the_records_of_what_still_differs() {
    let (mut lab, puppets) = settled(5);
    let sums = sums_of(&mut lab, puppets[0]);
    let (same, other) = (Bucket::of(puppets[1].id()), Bucket::of(puppets[2].id()));
    assert!(same < other);
    let theirs = [&sums[same.number() * 4..][..4], &[9, 9, 9, 9]].concat();
    let buckets = [same, other].into_iter().collect();
    lab.receive(puppets[0], &[Message::Want(Want { buckets, sums: &theirs })]);
    assert_eq!(records(&lab.messages_to(puppets[0])), [puppets[2].name.as_str()]);
    assert_eq!(lab.wants(puppets[0]).len(), 0, "both have sent their records by now");
}

#[test]
fn an_unsolicited_want_is_dropped() {
    let (mut lab, puppets) = settled(5);
    sums_of(&mut lab, puppets[0]);
    let want = Message::Want(Want { buckets: Buckets::ALL, sums: &[7; 512] });
    lab.clear();
    lab.receive(puppets[1], &[want]);
    assert_eq!((lab.sent.len(), lab.dropped(DropReason::UnexpectedAnswer)), (0, 1));
    lab.receive(puppets[0], &[want]);
    assert!(!records(&lab.messages_to(puppets[0])).is_empty());
    lab.clear();
    lab.receive(puppets[0], &[want]);
    assert_eq!((lab.sent.len(), lab.dropped(DropReason::UnexpectedAnswer)), (0, 2), "one want per digest");
}

#[test]
fn an_unknown_sender_of_a_digest_gets_no_records() {
    let (unknown, mut lab) = (Puppet::new("unknown", 2), settled(5).0);
    lab.receive(unknown, &[OTHER]);
    assert_eq!(lab.messages_to(unknown), []);
    assert_eq!(lab.connects(), from_ref(&unknown.addr), "a stream, which proves its address");
    for port in 3..10 {
        lab.receive(Puppet::new("another", port), &[OTHER]);
    }
    assert_eq!(lab.connects().len(), 4, "four at a time");
}

#[test]
fn a_known_sender_at_another_address_gets_no_records() {
    let (mut lab, puppets) = settled(5);
    let elsewhere = puppets[0].at(9_999);
    lab.receive(elsewhere, &[OTHER]);
    assert_eq!(lab.connects(), from_ref(&elsewhere.addr), "a stream, which proves its address");
    assert_eq!(lab.sent.len(), 1);
}

#[test]
fn a_link_local_address_is_the_same_with_and_without_its_scope() {
    let (bob, seen) = link_local();
    let mut lab = settled_among(&[bob]);
    lab.receive(bob.at_addr(seen), &[OTHER]);
    assert!(lab.connects().is_empty());
    assert_eq!(lab.wants(bob).len(), 1);
}

/// Bob at a link-local address, and the same address as a socket reports it, with its scope.
fn link_local() -> (Puppet, Addr) {
    let at = |addr: &str| Addr::Ip(addr.parse().expect("an address"));
    (Puppet::new("bob", 7).at_addr(at("[fe80::2]:7946")), at("[fe80::2%3]:7946"))
}

#[test]
fn a_challenged_node_pings_again_also_at_a_link_local_address() {
    let ((bob, seen), carol) = (link_local(), Puppet::new("carol", 3));
    let mut lab = Lab::knowing(&[carol]);
    lab.receive(carol, &[bob.alive(0)]);
    lab.pass_with(SECOND * 3, &[carol]);
    let asked = lab.pings(bob);
    lab.clear();
    for ping in &asked {
        let challenge = Challenge { nonce: ping.nonce, cookie: Cookie::from_bytes([9; 8]) };
        lab.receive_at(&seen, bob, &[Message::Challenge(challenge)]);
    }
    let again = lab.pings(bob.at_addr(seen));
    assert!(again.iter().any(|ping| asked.contains(ping)), "{again:?}");
}

#[test]
fn an_ack_to_a_pending_ping_proves_freshness_also_at_a_link_local_address() {
    let ((bob, seen), carol) = (link_local(), Puppet::new("carol", 3));
    let mut lab = Lab::knowing(&[carol]);
    lab.receive(carol, &[bob.alive(0)]);
    lab.clear();
    let nonce = lab.until_pinged(bob, &[carol]);
    let before = lab.dropped(DropReason::Unproven);
    lab.receive_at(&seen, bob, &[ack(nonce)]);
    assert_eq!(lab.dropped(DropReason::Unproven), before);
}

#[test]
fn an_unknown_member_that_keeps_pinging_is_asked_for_its_table() {
    let (unknown, (mut lab, all)) = (Puppet::new("unknown", 2), settled(5));
    let settle = Config::lan().settle_time(6) * 2;
    lab.receive(unknown, &[ping(1)]);
    lab.pass_with(settle - MS, &all);
    lab.receive(unknown, &[ping(1)]);
    assert_eq!(lab.connects(), [], "gossip about it may be on its way");
    lab.pass_with(MS, &all);
    lab.receive(unknown, &[ping(1)]);
    lab.receive(unknown, &[ping(1)]);
    assert_eq!(lab.connects(), from_ref(&unknown.addr), "once");
}

#[test]
fn a_member_that_pings_with_an_outdated_epoch_receives_the_later_one() {
    let (ghost, (mut lab, all)) = (Puppet::new("ghost", 2), settled(5));
    lab.receive(all[0], &[ghost.at(9_999).in_epoch(20).dead(0, all[0])]);
    for _ in 0..5 {
        lab.receive(ghost, &[ping(1)]);
        lab.pass_with(SECOND, &all);
    }
    assert_eq!(lab.connects(), from_ref(&ghost.addr), "once");
    let stream = lab.last_dialed(&ghost.addr);
    lab.connected(stream, ghost);
    let sent = lab.finish(stream);
    let claimed: Vec<_> = claims(&sent, "ghost").map(|it| (it.epoch, it.status.state())).collect();
    assert_eq!(claimed, [(to_epoch(20), State::Dead)]);
}

#[test]
fn a_burst_of_digests_gets_a_bounded_number_of_responses() {
    let (mut lab, puppets) = settled(5);
    for _ in 0..100 {
        lab.receive(puppets[0], &[OTHER]);
    }
    assert_eq!((lab.wants(puppets[0]).len(), lab.dropped(DropReason::TooManyDigests)), (8, 92));
    lab.clear();
    lab.pass(MS * 200);
    lab.receive(puppets[0], &[OTHER]);
    assert_eq!(lab.wants(puppets[0]).len(), 1);
}

#[test]
fn a_large_difference_goes_over_a_stream_with_only_the_differing_buckets() {
    let (mut lab, puppets) = Lab::in_group(2_000);
    let sums = sums_of(&mut lab, puppets[0]);
    let buckets: Buckets = Bucket::all().filter(|bucket| bucket.number() % 2 == 0).collect();
    let theirs = buckets.iter().fold(sums, altered);
    lab.receive(puppets[0], &[Message::Digest(Digest { sums: &theirs })]);
    assert_eq!(lab.connects(), [puppets[0].addr.clone()]);
    assert_eq!(lab.messages_to(puppets[0]), [], "and nothing in datagrams");
    let stream = lab.last_dialed(&puppets[0].addr);
    lab.connected(stream, puppets[0]);
    let written = lab.finish(stream);
    assert!(matches!(written[..2], [Message::Sync(_), Message::Want(want)] if want.buckets == buckets));
    let sent = records(&written);
    let expected = puppets.iter().filter(|puppet| buckets.contains(Bucket::of(puppet.id()))).count();
    let own = usize::from(buckets.contains(Bucket::of(lab.id())));
    assert_eq!(sent.len(), expected + own);
}

#[test]
fn a_request_that_wants_some_buckets_is_answered_with_those_that_still_differ() {
    let (mut lab, puppets) = settled(200);
    let sums = sums_of(&mut lab, puppets[0]);
    let bucket = Bucket::of(puppets[7].id());
    let want = Want { buckets: Buckets::ALL, sums: &altered(sums, bucket) };
    let answered = lab.request(StreamId::Accepted(7), puppets[0], &[Message::Want(want)]);
    let names = records(&answered);
    assert!(names.contains(&puppets[7].name.as_str().to_owned()));
    assert!(
        puppets.iter().all(|p| names.iter().all(|n| n != p.name.as_str()) || Bucket::of(p.id()) == bucket)
    );
}

#[test]
fn an_exchange_takes_a_bounded_number_of_datagrams_however_large_the_registers_are() {
    for registers in [1, 8, 16, 60] {
        let (mut lab, puppets) = settled(3);
        (0..registers).for_each(|i| lab.set(&format!("key-{i:02}"), &[7; 100]));
        lab.clear();
        lab.receive(puppets[0], &[OTHER]);
        let sent = lab.datagrams().count();
        assert!((1..=9).contains(&sent), "{sent} datagrams for {registers} registers");
        assert_eq!(lab.wants(puppets[0]).len(), 1);
    }
}

/// A puppet without a key, which needs no handshake.
fn plain(called: &str, port: u16) -> Puppet {
    Puppet::new(called, port).with_keys(Keyring::plain())
}

/// Two nodes, `m1` and `m2`. No time passes while they exchange packets, so everything they do is part of one exchange.
fn pair() -> World {
    let mut pair = World::new(Config::lan().with(|config| {
        (config.gossip_interval, config.gossip_fanout, config.retransmit_multiplier) = (MS, 16, 1);
    }));
    pair.keyring = Keyring::plain();
    for port in [1, 2] {
        pair.start(port, port, 10);
    }
    pair.receive_from(1, plain("unknown", 9), &[Puppet::new("m2", 2).alive(0)]);
    pair.receive_from(2, plain("unknown", 9), &[Puppet::new("m1", 1).alive(0)]);
    pair
}

fn introduce(pair: &mut World, at: u16, some: &[Puppet]) {
    for some in some.chunks(50) {
        pair.receive_from(at, plain("unknown", 9), &some.iter().map(|it| it.alive(0)).collect::<Vec<_>>());
    }
}

/// Drops all packets for a while.
fn lose_all_for(pair: &mut World, time: Duration) {
    pair.silent.extend([1, 2]);
    pair.pass(time);
    pair.silent.clear();
}

/// Cost of one exchange, in bytes.
struct Exchange {
    datagrams: Vec<usize>,
    stream_bytes: usize,
}

/// Lets the first node see a difference for long enough to send the second a digest. `lost` is the number of a datagram
/// to drop.
fn compare(pair: &mut World, lost: Option<usize>) -> Exchange {
    let other = plain("m2", 2);
    pair.receive_from(1, other, &[ping(1)]);
    pair.now = pair.now + SECOND * 60;
    pair.receive_from(1, other, &[ping(1)]);
    let mut numbers = 0..;
    pair.drops = Box::new(move |_| numbers.next() == lost);
    pair.recorded = Some(vec![]);
    pair.flush();
    let (mut datagrams, mut stream_bytes) = (vec![], 0);
    for sent in pair.recorded.iter().flatten() {
        match &sent.transmit {
            Transmit::Datagram { to } if [addr(1), addr(2)].contains(to) => datagrams.push(sent.bytes.len()),
            Transmit::Write { .. } => stream_bytes += sent.bytes.len(),
            _ => {}
        }
    }
    Exchange { datagrams, stream_bytes }
}

/// A node's view of the live members, with their registers.
fn beliefs(pair: &World, at: u16) -> Vec<String> {
    let belief = |member: swim_core::Member<'_>| {
        let registers: Vec<_> =
            member.registers().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        format!("{} {:?} {registers:?}", member.name(), member.incarnation())
    };
    let mut beliefs: Vec<_> = pair.nodes[&at].members().map(belief).collect();
    beliefs.sort();
    beliefs
}

#[test]
fn one_missed_claim_costs_one_bucket_in_datagrams() {
    let puppets = group(1_000);
    for (behind, ahead) in [(1, 2), (2, 1)] {
        let mut pair = pair();
        introduce(&mut pair, behind, &puppets[1..]);
        introduce(&mut pair, ahead, &puppets);
        // No update is queued any more, so only the comparison can carry the changes to the other node.
        lose_all_for(&mut pair, MS * 499);
        let exchange = compare(&mut pair, None);
        assert_eq!(beliefs(&pair, 1), beliefs(&pair, 2));
        assert_eq!(exchange.stream_bytes, 0);
        assert!(exchange.datagrams.iter().sum::<usize>() < 2_000, "{:?}", exchange.datagrams);
    }
}

#[test]
fn whichever_datagram_of_an_exchange_is_lost_the_next_exchange_repairs_it() {
    let puppets = group(30);
    for lost in 0..4 {
        let mut pair = pair();
        introduce(&mut pair, 1, &puppets[..20]);
        introduce(&mut pair, 2, &puppets[10..]);
        compare(&mut pair, Some(lost));
        compare(&mut pair, None);
        assert_eq!(beliefs(&pair, 1), beliefs(&pair, 2));
        assert_eq!(beliefs(&pair, 1).len(), 32);
    }
}

#[test]
fn two_members_that_declared_each_other_dead_find_each_other() {
    let (mut pair, unknown) = (pair(), plain("unknown", 9));
    pair.receive_from(1, unknown, &[Puppet::new("m2", 2).suspected(0, unknown)]);
    pair.receive_from(2, unknown, &[Puppet::new("m1", 1).suspected(0, unknown)]);
    lose_all_for(&mut pair, SECOND * 60);
    assert_eq!([beliefs(&pair, 1).len(), beliefs(&pair, 2).len()], [1, 1]);
    compare(&mut pair, None);
    compare(&mut pair, None);
    assert_eq!(beliefs(&pair, 1).len(), 2);
    assert_eq!(beliefs(&pair, 1), beliefs(&pair, 2));
}

/// A member with its incarnation, state, and possibly a register.
type Record = (u16, u64, u8, Option<(u8, u64)>);

fn any_records() -> impl Strategy<Value = Vec<Record>> {
    let register = prop::option::weighted(0.3, (0..4u8, 1..4u64));
    prop::collection::vec((0..300u16, 0..3u64, 0..3u8, register), 0..400)
}

fn receive_all(pair: &mut World, at: u16, records: &[Record]) {
    let (puppets, sender) = (group(300), plain("unknown", 9));
    for &(member, incarnation, state, register) in records {
        let puppet = puppets[usize::from(member)];
        let by = puppet.id();
        // No deaths and no second refutations: a death claim may only start a suspicion, and a member that is suspected
        // again is pinged first.
        let incarnation = if state == 1 { 2 } else { incarnation };
        let status = [Status::Alive, Status::Suspect { by }, Status::Left][usize::from(state)];
        pair.receive_from(at, sender, &[puppet.alive(0)]);
        pair.receive_from(at, sender, &[puppet.claim(incarnation, status)]);
        if let Some((key, stamp)) = register {
            let value = vec![key; usize::from(member) + usize::try_from(stamp).expect("small")];
            let key = ["a", "b", "c", "d"][usize::from(key)];
            pair.receive_from(at, sender, &[puppet.register(key, stamp, Some(&value))]);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(48)))]

    #[test]
    fn two_nodes_with_any_tables_agree_after_one_exchange(one in any_records(), two in any_records()) {
        let mut pair = pair();
        receive_all(&mut pair, 1, &one);
        receive_all(&mut pair, 2, &two);
        compare(&mut pair, None);
        prop_assert_eq!(beliefs(&pair, 1), beliefs(&pair, 2));
        prop_assert!(compare(&mut pair, None).stream_bytes == 0);
    }
}

/// Other implementations compute the same fingerprint from docs/wire.md.
#[test]
fn a_fingerprint_is_the_sum_of_a_hash_for_each_claim_and_register() {
    let (mut lab, bob) = (Lab::new(), Puppet::new("bob", 7));
    lab.receive(bob, &[bob.alive(3)]);
    lab.receive(bob, &[bob.register("role", 5, Some(b"db")), bob.register("zone", 6, None)]);
    lab.clear();
    lab.receive(bob, &[ping(1)]);
    let fingerprint = lab.acks(bob)[0].fingerprint.get();

    let cluster = u64::from_le_bytes(*cluster().as_bytes());
    let hash = |parts: &[&[u8]]| SipHasher13::new_with_keys(cluster, 0).hash(&parts.concat());
    let (node, bob) = (lab.id(), bob.id());
    let [none, three, five, six, ten] = [0, 3, 5, 6, 10].map(u64::to_le_bytes);
    let hashes = [
        hash(&[node.as_bytes(), &ten, &none, &[10, 0, 0, 1], &[0, 1]]),
        hash(&[bob.as_bytes(), &ten, &three, &[10, 0, 0, 1], &[0, 7]]),
        hash(&[bob.as_bytes(), &ten, &five, b"role", &[0xff], b"db"]),
        hash(&[bob.as_bytes(), &ten, &six, b"zone", &[0xfe]]),
    ];
    assert_eq!(fingerprint, hashes.into_iter().fold(0, u64::wrapping_add));
}
