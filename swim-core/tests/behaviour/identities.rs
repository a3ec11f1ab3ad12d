//! Member identities and bans.

use std::time::Duration;

use swim_codec::limits::{BUCKETS, SUM_LEN};
use swim_codec::{Challenge, Cookie, Digest, Frame, Header, Message, Nonce, Proof, Proofs, Sequence};
use swim_core::{
    Ban, BanOutcome, Config, DropReason, Fact, Keyring, Machine as _, OperatorKey, State, StreamInput,
    Transmit,
};

use crate::lab::{Puppet, SECOND, addr, keyring, name};
use crate::world::World;

fn operator() -> OperatorKey {
    OperatorKey::new([7; 32], 0)
}

fn with_identity(number: u16, issued: u64, is_required: bool) -> Keyring {
    let mut keyring = keyring();
    let secret = [u8::try_from(number).unwrap() ^ u8::try_from(issued % 251).unwrap(); 32];
    let identity = operator().identity(name(&format!("m{number}")), secret, issued);
    keyring.set_identity(identity, is_required).unwrap();
    keyring
}

/// Members `m1` to `m<count>`. Those in `without` have no identity.
fn cluster(count: u16, without: &[u16], is_required: bool) -> World {
    let mut world = World::new(Config::lan());
    for port in 1..=count {
        if !without.contains(&port) {
            world.keyrings.insert(port, with_identity(port, 1_000, is_required));
        }
        world.start(port, port, 10);
    }
    (2..=count).for_each(|port| world.join(port, 1));
    world.pass(SECOND * 10);
    world
}

fn ban(number: u16, at: u64) -> Ban {
    operator().ban(name(&format!("m{number}")), at)
}

/// Numbers of the members that a node considers alive.
fn alive(world: &World, port: u16) -> Vec<u16> {
    let names = world.nodes[&port].members().filter(|member| member.state() == State::Alive);
    let mut numbers: Vec<u16> = names.map(|member| member.name().as_str()[1..].parse().unwrap()).collect();
    numbers.sort_unstable();
    numbers
}

/// Asserts that these members consider each other alive, and no other member.
#[track_caller]
fn all_see(world: &World, all: &[u16]) {
    all.iter().for_each(|port| assert_eq!(alive(world, *port), all, "{port}"));
}

/// Bans a member with a command to the first one.
fn give_ban(world: &mut World, of: u16) -> BanOutcome {
    let now = world.now;
    world.node(1).ban(now, &ban(of, 2_000))
}

#[test]
fn members_that_require_identities_find_each_other_and_seal_with_pairwise_keys() {
    let world = cluster(5, &[], true);
    all_see(&world, &[1, 2, 3, 4, 5]);
    for port in 1..=5 {
        let node = &world.nodes[&port];
        let mutual = node.members().filter(|member| node.keyring().is_mutual(member.name().id())).count();
        assert_eq!(mutual, 5, "{port} knows all, and itself");
        assert!(node.members().all(|member| member.has_identity() && member.requires_identity()));
        assert_eq!(node.stats().probes_failed, 0);
    }
}

#[test]
fn a_member_without_an_identity_is_accepted_until_identities_are_required() {
    let world = cluster(4, &[2, 3], false);
    all_see(&world, &[1, 2, 3, 4]);
    assert!(world.nodes[&1].keyring().is_mutual(name("m4").id()));
    assert!(!world.nodes[&1].keyring().is_mutual(name("m2").id()));

    let world = cluster(4, &[2], true);
    all_see(&world, &[1, 3, 4]);
    assert_eq!(alive(&world, 2), [2]);
    assert!(world.dropped(1, DropReason::NoIdentity) > 0);
}

#[test]
fn an_identity_of_another_operator_is_rejected() {
    let mut world = World::new(Config::lan());
    world.keyrings.insert(1, with_identity(1, 1_000, true));
    let mut foreign = keyring();
    let identity = OperatorKey::new([8; 32], 0).identity(name("m2"), [2; 32], 1_000);
    foreign.set_identity(identity, true).unwrap();
    world.keyrings.insert(2, foreign);
    (1..=2).for_each(|port| world.start(port, port, 10));
    world.join(2, 1);
    world.pass(SECOND * 30);
    assert_eq!((alive(&world, 1), alive(&world, 2)), (vec![1], vec![2]));
    assert!(world.dropped(1, DropReason::BadSignature) > 0);
}

#[test]
fn a_member_with_an_identity_restarts_without_being_declared_dead() {
    for joins in [true, false] {
        let mut world = cluster(5, &[], true);
        world.facts.clear();
        world.start(3, 3, 11);
        if joins {
            world.join(3, 1);
        }
        world.pass(SECOND * 20);
        all_see(&world, &[1, 2, 3, 4, 5]);
        let failed = world.facts.iter().find(|(_, _, fact)| matches!(fact, Fact::Failed { .. }));
        assert!(failed.is_none(), "joins: {joins}, {failed:?}");
    }
}

#[test]
fn a_ban_given_to_one_member_takes_effect_everywhere() {
    let mut world = cluster(5, &[], true);
    world.facts.clear();
    assert_eq!(give_ban(&mut world, 3), BanOutcome::ShutOut);
    world.pass(SECOND);
    all_see(&world, &[1, 2, 4, 5]);
    let banned = Fact::Banned { member: name("m3") };
    assert!([1, 2, 4, 5].iter().all(|&port| !world.facts_at(port, |fact| *fact == banned).is_empty()));
    world.pass(SECOND * 60);
    all_see(&world, &[1, 2, 4, 5]);
    // The banned node still runs, and learns of its ban from the responses of others.
    assert!(world.nodes[&3].has_left());
    assert_eq!(world.facts_at(3, |_| true).last().map(|(_, fact)| *fact), Some(&banned));
}

#[test]
fn a_member_returns_with_an_identity_that_was_issued_after_its_ban() {
    let mut world = cluster(5, &[], true);
    give_ban(&mut world, 3);
    world.pass(SECOND * 5);
    for (issued, returns) in [(1_999, false), (2_001, true)] {
        world.keyrings.insert(3, with_identity(3, issued, true));
        world.enter(3, 3, 20 + issued, 1);
        world.pass(SECOND * 10);
        for port in [1, 2, 4, 5] {
            assert_eq!(alive(&world, port).contains(&3), returns, "{port}, issued {issued}");
        }
    }
}

/// Returns the bans that `m4` reports after it has joined through this member.
fn bans_reported_by_a_newcomer(world: &mut World, seed: u16) -> usize {
    world.keyrings.insert(4, with_identity(4, 1_000, true));
    world.enter(4, 4, 10, seed);
    world.pass(SECOND * 10);
    world.facts_at(4, |fact| matches!(fact, Fact::Banned { .. })).len()
}

#[test]
fn a_newcomer_reports_a_ban_only_until_its_member_has_rejoined() {
    for has_rejoined in [false, true] {
        let mut world = cluster(3, &[], true);
        give_ban(&mut world, 3);
        world.pass(SECOND * 5);
        if has_rejoined {
            world.keyrings.insert(3, with_identity(3, 2_001, true));
            world.enter(3, 3, 20, 1);
            world.pass(SECOND * 10);
        }
        assert_eq!(bans_reported_by_a_newcomer(&mut world, 1), usize::from(!has_rejoined));
        assert_eq!(alive(&world, 4).contains(&3), has_rejoined);
    }
}

#[test]
fn a_ban_outlives_the_restart_of_the_member_that_knows_it() {
    let mut world = cluster(2, &[], true);
    give_ban(&mut world, 2);
    let snapshot = world.nodes[&1].snapshot();
    world.restore(1, 1, 20, &snapshot);
    world.enter(2, 2, 20, 1);
    world.pass(SECOND * 30);
    assert_eq!(alive(&world, 1), [1]);
    assert!(world.nodes[&2].has_left());
}

#[test]
fn a_banned_member_that_restores_its_snapshot_ends_again_unless_it_has_a_later_identity() {
    let mut world = cluster(3, &[], true);
    give_ban(&mut world, 3);
    world.pass(SECOND * 20);
    let snapshot = world.nodes[&3].snapshot();
    world.restore(3, 3, 20, &snapshot);
    assert_eq!(world.nodes[&3].ended_by(), Some(&Fact::Banned { member: name("m3") }));

    world.keyrings.insert(3, with_identity(3, 2_001, true));
    world.restore(3, 3, 30, &snapshot);
    world.pass(SECOND * 20);
    all_see(&world, &[1, 2, 3]);
}

#[test]
fn a_member_that_missed_a_ban_receives_it_when_tables_are_compared() {
    let mut world = cluster(5, &[], true);
    world.silent.extend([4, 5]);
    give_ban(&mut world, 3);
    world.pass(SECOND * 2);
    // After the last gossip of the ban, and before the silent members are declared dead.
    world.silent.clear();
    world.pass(SECOND * 30);
    all_see(&world, &[1, 2, 4, 5]);
    assert!([1, 2, 4, 5].iter().all(|port| world.nodes[port].keyring().bans().count() == 1));
}

#[test]
fn a_member_receives_the_bans_at_its_new_address() {
    let mut world = cluster(5, &[], true);
    let mut keyring = world.stop(5).keyring().clone();
    give_ban(&mut world, 3);
    world.pass(SECOND * 2);
    let moved = Puppet::new("m5", 55);
    let header = Header { sequence: Sequence::MAX, ..moved.header(name("m1").id().destination()) };
    let mut claim = Vec::new();
    let mut frame = keyring.frame_to(name("m1").id(), &header, 1_400, &mut claim);
    assert!(frame.push(&moved.alive(100)));
    frame.seal();
    world.receive(1, &addr(5), &mut claim);
    world.recorded = Some(vec![]);
    world.pass(SECOND * 2);
    let mut sent = world.recorded.take().unwrap();
    sent.retain(|sent| sent.from == 1 && sent.transmit == Transmit::Datagram { to: addr(55) });
    let is_ban = |frame: Frame<'_>| Proofs::new(frame.body).any(|it| it == Ok(Proof::Ban(ban(3, 2_000))));
    assert!(sent.iter_mut().any(|sent| keyring.open(header.cluster, &mut sent.bytes).is_ok_and(is_ban)));
}

#[test]
fn a_digest_is_answered_with_the_bans_whatever_else_differs() {
    let mut world = cluster(5, &[], true);
    world.silent.insert(5);
    give_ban(&mut world, 3);
    world.pass(SECOND * 2);
    let (asker, mut keyring) = (Puppet::new("m5", 5), world.nodes[&5].keyring().clone());
    let header = Header { sequence: Sequence::MAX, ..asker.header(name("m1").id().destination()) };
    let (mut request, mut buf) = (Vec::new(), Vec::new());
    let mut frame = keyring.frame_to(name("m1").id(), &header, 1_400, &mut request);
    assert!(frame.push(&Message::Digest(Digest { sums: &[1; BUCKETS * SUM_LEN] })));
    frame.seal();
    world.receive(1, &asker.addr, &mut request);
    let node = world.node(1);
    let mut is_sent = false;
    while node.poll_transmit(&mut buf).is_some() {
        let frame = keyring.open(header.cluster, &mut buf);
        is_sent |= frame
            .is_ok_and(|frame| Proofs::new(frame.body).any(|proof| proof == Ok(Proof::Ban(ban(3, 2_000)))));
    }
    assert!(is_sent, "{:?}", node.stats().drops().filter(|(_, count)| *count > 0).collect::<Vec<_>>());
}

#[test]
fn a_member_with_an_outdated_certificate_receives_nothing_although_its_successor_returned() {
    let mut known = with_identity(1, 1_000, true);
    let [outdated, successor] = [1_000, 3_000].map(|issued| with_identity(2, issued, true));
    let certificate_of = |keyring: &Keyring| keyring.identity().unwrap().certificate().clone();
    known.ban(&ban(2, 2_000));
    known.add_certificate(&certificate_of(&successor));
    // Its entry in the table has expired.
    known.forget(name("m2").id());
    let mut world = World::new(Config::lan());
    world.keyrings.insert(1, known);
    world.start(1, 1, 10);
    let now = world.now;
    world.join(1, 2);
    let node = world.node(1);
    let mut buf = Vec::new();
    let stream = loop {
        if let Some(Transmit::Connect { stream, .. }) = node.poll_transmit(&mut buf) {
            break stream;
        }
    };
    node.handle_stream(now, stream, StreamInput::Connected);
    let header = Puppet::new("m2", 2).header(name("m1").id().destination());
    let (mut shared, mut shown) = (keyring(), Vec::new());
    let mut frame = shared.stream_frame(&header, 1_000, &mut shown);
    let challenge = Challenge { nonce: Nonce::from_u64(0), cookie: Cookie::from_bytes([1; 8]) };
    assert!(frame.push(&Message::Challenge(challenge)));
    assert!(frame.push_proof(&Proof::Certificate(certificate_of(&outdated))));
    frame.seal();
    node.handle_stream(now, stream, StreamInput::Data(&mut shown));
    let sent: Vec<Transmit> = std::iter::from_fn(|| node.poll_transmit(&mut buf)).collect();
    assert!(!sent.iter().any(|transmit| matches!(transmit, Transmit::Write { .. })), "{sent:?}");
}

#[test]
fn a_banned_member_that_moved_before_the_ban_is_not_accepted_at_its_new_address() {
    let mut world = cluster(3, &[], true);
    // Its files are used on another host while its own is down, so the others still check the old address.
    world.stop(3);
    world.keyrings.insert(13, with_identity(3, 1_000, true));
    world.enter(3, 13, 11, 1);
    world.pass(SECOND / 10);
    give_ban(&mut world, 3);
    world.facts.clear();
    world.pass(SECOND * 20);
    let joins = |fact: &Fact| matches!(fact, Fact::Joined { .. } | Fact::Restarted { .. });
    assert_eq!([world.facts_at(1, joins), world.facts_at(2, joins)], [vec![], vec![]]);
}

#[test]
fn a_ban_counts_only_if_the_operator_signed_it_and_the_identity_is_no_later_one() {
    let mut world = cluster(2, &[], true);
    let now = world.now;
    let node = world.node(1);
    let foreign = OperatorKey::new([8; 32], 0).ban(name("m2"), 2_000);
    assert_eq!(node.ban(now, &foreign), BanOutcome::Untrusted);
    assert_eq!(node.ban(now, &ban(2, 999)), BanOutcome::Outlived { issued: 1_000 });
    assert_eq!(node.ban(now, &ban(2, 999)), BanOutcome::Outlived { issued: 1_000 });
    world.pass(SECOND * 10);
    assert_eq!((alive(&world, 1), alive(&world, 2)), (vec![1, 2], vec![1, 2]));
}

#[test]
fn members_with_names_of_any_length_exchange_certificates_with_the_first_ping() {
    let mut world = cluster(12, &[], true);
    world.pass(SECOND * 30);
    for node in world.nodes.values() {
        assert_eq!((node.members().len(), node.stats().probes_indirect), (12, 0));
    }
}

#[test]
fn a_banned_member_learns_of_its_ban_although_members_without_the_ban_respond_first() {
    let mut world = cluster(3, &[2], false);
    assert_eq!(give_ban(&mut world, 3), BanOutcome::ShutOut);
    world.pass(SECOND * 20);
    assert!(world.nodes[&3].has_left());
}

#[test]
fn a_member_that_is_banned_right_after_its_start_learns_of_it_within_seconds() {
    for restarts in [&[3][..], &[1, 2, 3]] {
        for delay in [0, 50, 300, 1_200] {
            // The last ping to a suspect would tell it, too.
            let mut config = Config::lan();
            config.suspicion_multiplier = 100;
            let mut world = World::new(config);
            let start = |world: &mut World, port, epoch| {
                world.keyrings.insert(port, with_identity(port, 1_000, true));
                world.enter(port, port, epoch, if port == 1 { 2 } else { 1 });
                world.pass(Duration::from_millis(delay));
            };
            (1..=3).for_each(|port| start(&mut world, port, 10));
            world.pass(SECOND * 10);
            for &port in restarts {
                world.stop(port);
                start(&mut world, port, 20);
            }
            assert_eq!(give_ban(&mut world, 3), BanOutcome::ShutOut);
            world.pass(SECOND * 10);
            assert!(world.nodes[&3].has_left(), "{restarts:?}, {delay} ms: {:?}", world.nodes[&3].stats());
        }
    }
}
