//! Attacks with recorded, forged or genuinely sealed frames on two nodes that share a key.

use std::collections::BTreeSet;

use proptest::prelude::{ProptestConfig, Strategy, prop, prop_assert, prop_assert_eq, prop_oneof, proptest};
use swim_codec::{AddrRef, Claim, Echo, Header, Message, STREAM_PREFIX_LEN, Sequence, Status};
use swim_core::{
    Addr, Config, DropReason, Epoch, Incarnation, Instant, Key, Keyring, Machine, MemberId, State, StreamId,
    StreamInput, Suite, Transmit,
};

use crate::lab::{SECOND, addr, cluster, local, name, ping, to_epoch};
use crate::world::{Transmission, World};

const ALICE: u16 = 1;
const BOB: u16 = 2;

/// Multiplies a number of attempts for the deeper searches.
fn times(usual: u64) -> u64 {
    usual * depth::pick([1, 1, 5, 50])
}

fn under_every_seal(test: impl Fn(World)) {
    for suite in Suite::ALL {
        println!("{suite}");
        test(wire(suite));
    }
}

/// Alice and Bob, with a recording of everything that they send.
fn wire(suite: Suite) -> World {
    let mut wire = World::new(Config::lan());
    wire.keyring = Keyring::sealed(Key::new(suite, [5; 32]));
    wire.recorded = Some(vec![]);
    wire.run("bob", BOB, 1);
    wire.rejoin(1);
    wire.pass(10 * SECOND);
    wire.all_know(2);
    wire
}

impl World {
    fn run(&mut self, called: &str, port: u16, epoch: u64) {
        self.start_as(local(called, port, epoch), port);
    }

    /// Alice starts or restarts, and joins.
    fn rejoin(&mut self, epoch: u64) {
        self.run("alice", ALICE, epoch);
        self.join(ALICE, BOB);
    }

    /// The recorded output of one node.
    fn transmissions_of(&self, from: u16) -> impl Iterator<Item = &Transmission> {
        self.recorded.iter().flatten().filter(move |sent| sent.from == from)
    }

    fn datagrams_of(&self, from: u16) -> Vec<Vec<u8>> {
        let theirs = self.transmissions_of(from);
        let datagrams = theirs.filter(|sent| matches!(sent.transmit, Transmit::Datagram { .. }));
        datagrams.map(|sent| sent.bytes.clone()).collect()
    }

    /// Delivers a datagram, and returns the number of bytes that the node sends in response, to any address.
    fn inject(&mut self, to: u16, from: &Addr, bytes: &[u8]) -> usize {
        self.receive(to, from, &mut bytes.to_vec());
        let (mut buf, mut sent) = (vec![], 0);
        while self.node(to).poll_transmit(&mut buf).is_some() {
            sent += buf.len();
        }
        sent
    }

    fn sees_alive(&self, at: u16, called: &str) -> bool {
        self.nodes[&at].member(called).is_some_and(|member| member.state() == State::Alive)
    }

    /// A frame for Bob, with a valid tag.
    fn frame(&self, sender: MemberId, epoch: u64, sequence: u64, messages: &[Message<'_>]) -> Vec<u8> {
        let header = Header {
            cluster: cluster(),
            sender,
            epoch: to_epoch(epoch),
            sequence: Sequence::new(sequence).expect("below 2^48"),
            destination: name("bob").id().destination(),
        };
        let (mut keyring, mut bytes) = (self.keyring.clone(), vec![]);
        let mut frame = keyring.frame(&header, 1_400, &mut bytes);
        assert!(messages.iter().all(|message| frame.push(message)));
        frame.seal();
        bytes
    }

    /// A ping with a wrong tag.
    fn forged(&self, sender: &str, sequence: u64) -> Vec<u8> {
        let mut bytes = self.frame(name(sender).id(), 1, sequence, &[ping(1)]);
        *bytes.last_mut().expect("a frame") ^= 1;
        bytes
    }

    /// Has Bob challenge an unknown sender at this port, and returns the correct echo.
    fn echo_of(&mut self, sender: MemberId, epoch: u64, port: u16) -> Message<'static> {
        self.receive(BOB, &addr(port), &mut self.frame(sender, epoch, 1, &[ping(1)]));
        let mut buf = vec![];
        let asked = self.node(BOB).poll_transmit(&mut buf);
        assert_eq!(asked, Some(Transmit::Datagram { to: addr(port) }));
        let frame = self.keyring.open(cluster(), &mut buf).expect("an own frame");
        let Some(Ok(Message::Challenge(challenge))) = frame.messages().next() else { panic!("no challenge") };
        Message::Echo(Echo { cookie: challenge.cookie })
    }
}

#[test]
fn every_replayed_datagram_is_dropped_and_counted() {
    under_every_seal(|mut wire| {
        wire.pass(60 * SECOND);
        let (recorded, version) = (wire.datagrams_of(ALICE), wire.nodes[&BOB].version());
        assert!(recorded.len() > 50);
        let before = wire.dropped(BOB, DropReason::Replayed);
        for datagram in &recorded {
            assert_eq!(wire.inject(BOB, &addr(1), datagram), 0, "no answer");
        }
        assert_eq!(wire.dropped(BOB, DropReason::Replayed) - before, recorded.len() as u64);
        assert_eq!(wire.nodes[&BOB].version(), version);
    });
}

#[test]
fn datagrams_recorded_before_a_restart_are_challenged_and_not_accepted() {
    under_every_seal(|mut wire| {
        wire.pass(60 * SECOND);
        let recorded = wire.datagrams_of(ALICE);
        wire.run("bob", BOB, 2);
        for datagram in &recorded {
            assert!(wire.inject(BOB, &addr(1), datagram) <= datagram.len(), "no more than was sent");
        }
        assert_eq!(wire.dropped(BOB, DropReason::Unproven), recorded.len() as u64);
        assert_eq!(wire.nodes[&BOB].members().len(), 1);
    });
}

#[test]
fn a_recorded_stream_is_refused_and_changes_nothing() {
    under_every_seal(|mut wire| {
        let requests =
            wire.transmissions_of(ALICE).filter(|sent| matches!(sent.transmit, Transmit::Write { .. }));
        let mut request: Vec<u8> = requests.flat_map(|sent| sent.bytes.clone()).collect();
        wire.run("bob", BOB, 2);
        let (now, bob, stream) = (wire.now, wire.node(BOB), StreamId::Accepted(1));
        bob.handle_stream(now, stream, StreamInput::Accepted { from: addr(1) });
        bob.handle_stream(now, stream, StreamInput::Data(&mut request));
        bob.handle_stream(now, stream, StreamInput::Finished);
        assert_eq!((bob.members().len(), bob.stats().dropped(DropReason::BadEcho)), (1, 1));
        let mut buf = vec![];
        let sent: Vec<_> = std::iter::from_fn(|| bob.poll_transmit(&mut buf)).collect();
        assert_eq!(sent.last(), Some(&Transmit::Abort { stream }));
    });
}

#[test]
fn a_frame_for_another_node_and_a_frame_sent_back_are_refused() {
    under_every_seal(|mut wire| {
        wire.pass(10 * SECOND);
        let (to_bob, to_alice) = (wire.datagrams_of(ALICE), wire.datagrams_of(BOB));
        wire.run("carol", 3, 1);
        for datagram in to_bob.iter().chain(&to_alice) {
            assert_eq!(wire.inject(3, &addr(1), datagram), 0);
        }
        let all = (to_bob.len() + to_alice.len()) as u64;
        assert_eq!((wire.dropped(3, DropReason::WrongDestination), wire.nodes[&3].members().len()), (all, 1));
        for datagram in &to_bob {
            assert_eq!(wire.inject(ALICE, &addr(2), datagram), 0);
        }
        assert_eq!(wire.dropped(ALICE, DropReason::LoopedBack), to_bob.len() as u64);
    });
}

#[test]
fn an_address_with_many_wrong_tags_is_ignored_for_the_rest_of_a_second() {
    under_every_seal(|mut wire| {
        let forged = wire.forged("alice", 1);
        for round in 1..=3 {
            (0..1_000).for_each(|_| assert_eq!(wire.inject(BOB, &addr(9), &forged), 0));
            assert_eq!(wire.dropped(BOB, DropReason::BadTag), round * 64, "checked");
            assert_eq!(wire.dropped(BOB, DropReason::TooManyForged), round * 936, "not checked");
            wire.pass(SECOND);
        }
    });
}

#[test]
fn members_and_other_addresses_get_responses_while_an_attacker_sends_wrong_tags() {
    under_every_seal(|mut wire| {
        let epoch = wire.nodes[&ALICE].local().epoch().get();
        for sequence in 1..=1_000 {
            wire.inject(BOB, &addr(9), &wire.forged("mallory", sequence));
            wire.inject(BOB, &addr(1), &wire.forged("alice", sequence));
        }
        assert_eq!(
            wire.dropped(BOB, DropReason::BadTag),
            64 + 1_000,
            "frames in a member's name are always checked"
        );
        let unknown = wire.frame(name("carol").id(), 1, 1, &[ping(1)]);
        assert!(wire.inject(BOB, &addr(3), &unknown) > 0, "an unknown sender elsewhere is challenged");
        let member = wire.frame(name("alice").id(), epoch, 1_000_000, &[ping(1)]);
        assert!(wire.inject(BOB, &addr(1), &member) > 0, "a member is answered");
        assert_eq!(wire.inject(BOB, &addr(9), &unknown), 0);
    });
}

#[test]
fn an_unknown_sender_with_the_key_gets_no_more_bytes_than_it_sent() {
    under_every_seal(|mut wire| {
        let mallory = name("mallory").id();
        for sequence in 1..=times(1_000) {
            let messages = [ping(1), invented("ghost"), invented("another")];
            let datagram =
                wire.frame(mallory, 1, sequence, &messages[..usize::try_from(sequence % 4).expect("small")]);
            assert!(wire.inject(BOB, &addr(9), &datagram) <= datagram.len());
        }
        assert_eq!(wire.dropped(BOB, DropReason::Unproven), times(1_000));
        assert_eq!(wire.nodes[&BOB].members().len(), 2);
    });
}

#[test]
fn a_frame_in_a_members_name_with_the_largest_sequence_blocks_it_for_a_round_trip() {
    under_every_seal(|mut wire| {
        let forged = wire.frame(name("alice").id(), 1, (1 << 48) - 1, &[ping(1)]);
        assert!(wire.inject(BOB, &addr(1), &forged) > 0, "the attack took effect");
        wire.pass(60 * SECOND);
        let unaccepted = wire.dropped(BOB, DropReason::TooOld);
        assert!(
            (1..=2).contains(&unaccepted),
            "{unaccepted}: what is dropped is challenged, and the echo is accepted"
        );
        assert!(wire.sees_alive(BOB, "alice"));
    });
}

/// An echo moves the replay window back only once, also after its sender has sent a thousand frames.
#[test]
fn a_recorded_echo_moves_no_window_back() {
    under_every_seal(|mut wire| {
        let alice = name("alice").id();
        wire.inject(BOB, &addr(1), &wire.frame(alice, 1, (1 << 48) - 1, &[ping(1)]));
        let earlier = wire.datagrams_of(ALICE).len();
        wire.pass(3 * SECOND);
        assert!(wire.dropped(BOB, DropReason::TooOld) > 0, "it was challenged");
        let recorded = wire.datagrams_of(ALICE).split_off(earlier);
        // The requests that these frames respond to have expired.
        wire.pass(10 * SECOND);
        let (_, last) = unique(&wire, ALICE).into_iter().next_back().expect("many");
        wire.inject(BOB, &addr(1), &wire.frame(alice, 1, last + 2_000, &[ping(1)]));
        let late =
            |wire: &World| wire.dropped(BOB, DropReason::Replayed) + wire.dropped(BOB, DropReason::TooOld);
        let before = late(&wire);
        for datagram in &recorded {
            wire.inject(BOB, &addr(1), datagram);
        }
        assert_eq!(late(&wire) - before, recorded.len() as u64);
    });
}

#[test]
fn a_forged_later_epoch_at_another_address_blocks_no_member() {
    under_every_seal(|mut wire| {
        let alice = name("alice").id();
        let echo = wire.echo_of(alice, 500, 9);
        assert!(
            wire.inject(BOB, &addr(9), &wire.frame(alice, 500, 2, &[echo, ping(1)])) > 0,
            "the echo was right"
        );
        wire.pass(60 * SECOND);
        assert_eq!(wire.dropped(BOB, DropReason::EarlierEpoch), 0);
        assert!(wire.sees_alive(BOB, "alice"));
        assert_eq!(wire.nodes[&BOB].member("alice").map(|member| member.addr()), Some(addr(1)));
    });
}

#[test]
fn a_later_epoch_that_is_not_accepted_costs_a_member_one_challenge() {
    under_every_seal(|mut wire| {
        wire.run("bob", BOB, 2);
        let alice = name("alice").id();
        let echo = wire.echo_of(alice, 500, 9);
        wire.inject(BOB, &addr(9), &wire.frame(alice, 500, 2, &[echo]));
        wire.pass(10 * SECOND);
        assert!(wire.sees_alive(BOB, "alice"));
        let challenged = wire.dropped(BOB, DropReason::EarlierEpoch);
        assert!(challenged > 0, "the later epoch was received");
        wire.pass(60 * SECOND);
        assert_eq!(wire.dropped(BOB, DropReason::EarlierEpoch), challenged);
        // Recorded messages are not accepted again either.
        let before = wire.nodes[&BOB].version();
        for datagram in &wire.datagrams_of(ALICE) {
            wire.inject(BOB, &addr(1), datagram);
        }
        assert_eq!(wire.nodes[&BOB].version(), before);
        assert_eq!(wire.dropped(BOB, DropReason::EarlierEpoch), challenged);
    });
}

/// Otherwise two nodes with one name would keep a third sending corrections.
#[test]
fn a_member_that_keeps_using_an_earlier_epoch_receives_the_later_one_once_per_interval() {
    under_every_seal(|mut wire| {
        wire.rejoin(9);
        wire.pass(20 * SECOND);
        let alice = name("alice").id();
        let echo = wire.echo_of(alice, 3, 9);
        let responds = |wire: &mut World, sequence| {
            wire.inject(BOB, &addr(9), &wire.frame(alice, 3, sequence, &[echo])) > 0
        };
        assert_eq!((2..20).filter(|&sequence| responds(&mut wire, sequence)).count(), 1);
        wire.now = wire.now + SECOND;
        assert_eq!((20..40).filter(|&sequence| responds(&mut wire, sequence)).count(), 1);
    });
}

#[test]
fn no_pair_of_epoch_and_sequence_repeats_even_if_a_clock_goes_back() {
    under_every_seal(|mut wire| {
        wire.rejoin(9);
        wire.pass(20 * SECOND);
        // The clock went back before this restart.
        wire.run("alice", ALICE, 3);
        wire.pass(60 * SECOND);
        assert_eq!(wire.nodes[&ALICE].local().epoch().get(), 10, "above the epoch that the others remember");
        wire.all_know(2);
        let epochs: BTreeSet<u64> = unique(&wire, ALICE).into_iter().map(|(epoch, _)| epoch).collect();
        assert_eq!(epochs.into_iter().collect::<Vec<_>>(), [1, 3, 9, 10]);
    });
}

/// The first sequence number depends on the seed, so both larger and smaller ones occur.
#[test]
fn a_member_that_restarts_with_its_former_epoch_is_accepted_at_once_and_repeats_no_pair() {
    under_every_seal(|mut wire| {
        for _ in 0..10 {
            wire.rejoin(1);
            wire.pass(SECOND);
            let before = wire.dropped(BOB, DropReason::TooOld);
            wire.pass(20 * SECOND);
            assert_eq!(wire.dropped(BOB, DropReason::TooOld), before, "it is accepted");
            assert!(
                [ALICE, BOB].iter().all(|&at| wire.sees_alive(at, "alice") && wire.sees_alive(at, "bob"))
            );
        }
        assert_eq!(wire.dropped(BOB, DropReason::Replayed), 0);
        assert!(wire.dropped(BOB, DropReason::TooOld) > 0, "some began lower");
        assert!(unique(&wire, ALICE).into_iter().all(|(epoch, _)| epoch == 1));
    });
}

/// The pairs of epoch and sequence number in all frames of one node. Panics if one repeats.
fn unique(wire: &World, from: u16) -> BTreeSet<(u64, u64)> {
    let mut seen = BTreeSet::new();
    for sent in wire.transmissions_of(from).filter(|sent| !sent.bytes.is_empty()) {
        let is_datagram = matches!(sent.transmit, Transmit::Datagram { .. });
        let mut bytes = sent.bytes[if is_datagram { 0 } else { STREAM_PREFIX_LEN }..].to_vec();
        let header = wire.keyring.clone().open(cluster(), &mut bytes).expect("an own frame").header;
        let pair = (header.epoch.get(), header.sequence.get());
        assert!(seen.insert(pair), "{pair:?} came twice");
    }
    seen
}

/// Version and seal are in one byte, the key's id in the next.
#[test]
fn a_frame_of_another_version_seal_or_key_is_counted_and_changes_nothing() {
    under_every_seal(|mut wire| {
        let original = wire.frame(name("alice").id(), 1, 1 << 47, &[ping(1)]);
        let refused = |wire: &World| {
            let reasons = [
                DropReason::UnknownVersion,
                DropReason::UnknownKey,
                DropReason::BadTag,
                DropReason::PlainRefused,
                DropReason::Unmet,
            ];
            reasons.iter().map(|&reason| wire.dropped(BOB, reason)).sum::<u64>()
        };
        let believed =
            |wire: &World| wire.nodes[&BOB].members().map(|member| member.to_peer()).collect::<Vec<_>>();
        let (known, before, mut tried) = (believed(&wire), refused(&wire), 0);
        for at in [2, 3] {
            for value in (0..=u8::MAX).filter(|&value| value != original[at]) {
                let mut changed = original.clone();
                changed[at] = value;
                assert_eq!(wire.inject(BOB, &addr(1), &changed), 0, "byte {at}: {value}");
                tried += 1;
            }
        }
        assert_eq!((refused(&wire) - before, believed(&wire)), (tried, known));
        wire.rejoin(2);
        wire.pass(10 * SECOND);
        // Joins still succeed.
        wire.all_know(2);
    });
}

/// For a minute, eight members with the key send claims about members that do not exist.
#[test]
fn however_many_members_are_invented_memory_is_bounded_and_real_members_stay() {
    const INTRODUCERS: u64 = 8;
    const CLAIMS: u64 = 10;
    let rounds = times(10_000) / INTRODUCERS / CLAIMS;
    let mut wire = wire(Suite::HmacSha256);
    let used = allocation_counter::measure(|| {
        (0..INTRODUCERS).for_each(|number| introduce(&mut wire, number));
        for round in 0..rounds {
            for number in 0..INTRODUCERS {
                let names: Vec<_> = (0..CLAIMS).map(|claim| format!("{number}.{round}.{claim}")).collect();
                let claims: Vec<_> = names.iter().map(|name| invented(name)).collect();
                let mut datagram = wire.frame(introducer(number), 1, 3 + round, &claims);
                wire.receive(BOB, &addr(100), &mut datagram);
            }
            wire.pass(60 * SECOND / u32::try_from(rounds).expect("few"));
            wire.recorded.iter_mut().for_each(Vec::clear);
            wire.facts.clear();
            let node = &wire.nodes[&BOB];
            let members = node.members().len() + node.departed().count();
            assert!(members <= node.config().max_members as usize, "{members}");
            assert!(wire.sees_alive(ALICE, "bob") && wire.sees_alive(BOB, "alice"), "in round {round}");
        }
    });
    println!("{} members, {} bytes", wire.nodes[&BOB].members().len(), used.bytes_max);
    assert!(
        wire.dropped(BOB, DropReason::TooManyNewcomers) + wire.nodes[&BOB].stats().claims_adopted > 1_000
    );
    assert!(used.bytes_max <= 64 << 20, "{} bytes", used.bytes_max);
}

fn introducer(number: u64) -> MemberId {
    name(&format!("mallory{number}")).id()
}

/// Echoes Bob's challenge, so that he accepts its claims.
fn introduce(wire: &mut World, number: u64) {
    let echo = wire.echo_of(introducer(number), 1, 100);
    wire.receive(BOB, &addr(100), &mut wire.frame(introducer(number), 1, 2, &[echo]));
}

fn invented(called: &str) -> Message<'_> {
    Message::Claim(Claim {
        name: called,
        addr: AddrRef::V4([10, 9, 9, 9], 9),
        epoch: Epoch::default(),
        incarnation: Incarnation::default(),
        status: Status::Alive,
    })
}

/// Jumps of a driver's clock, from an hour back to ten years ahead, in nanoseconds.
fn jumps() -> impl Strategy<Value = Vec<i64>> {
    const HOUR: i64 = 3_600_000_000_000;
    const YEAR: i64 = 8_766 * HOUR;
    let jump = prop_oneof![-HOUR..0, 0..1_000_000_000i64, 0..HOUR, 0..10 * YEAR];
    prop::collection::vec(jump, 1..12)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(64)))]

    #[test]
    fn clocks_that_jump_back_an_hour_or_ahead_ten_years_cause_no_death(jumps in jumps()) {
        let mut wire = wire(Suite::HmacSha256);
        for jump in jumps {
            let shown = wire.now.as_nanos().saturating_add_signed(jump);
            // The clocks of the two nodes differ.
            wire.node(ALICE).handle_timeout(Instant::from_nanos(shown));
            wire.now = wire.now.max(Instant::from_nanos(shown));
            wire.flush();
            wire.pass(2 * SECOND);
            prop_assert_eq!(wire.nodes[&ALICE].local().state(), State::Alive);
        }
        wire.pass(30 * SECOND);
        prop_assert!(wire.sees_alive(ALICE, "bob") && wire.sees_alive(BOB, "alice"));
    }
}
