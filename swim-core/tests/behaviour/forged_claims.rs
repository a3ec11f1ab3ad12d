//! Forged claims and registers harm no member for long. They are possible, because all members share one key, and
//! without keys any host may send.

use swim_codec::Message;
use swim_core::{Config, DropReason, Epoch, Instant, Keyring, Node, State};

use crate::lab::{Lab, Puppet, SECOND, ack, addr, cluster, group, keyring, local, the_node, to_epoch};
use crate::world::World;

/// Members `m1` to `m<count>` without a key, which know each other.
fn plain_world(count: u16) -> World {
    let mut world = World::new(Config::lan());
    world.keyring = Keyring::plain();
    (1..=count).for_each(|port| start(&mut world, port));
    world.pass(SECOND * 20);
    world.all_know(count.into());
    world
}

/// Joins through a member that the forged claims are not about.
fn start(world: &mut World, port: u16) {
    world.enter(port, port, 10, if port == 2 { 1 } else { 2 });
}

/// A sender without a key that uses the name, epoch and address of this member.
fn as_member(number: u16, epoch: u64) -> Puppet {
    Puppet::new(&format!("m{number}"), number).in_epoch(epoch).with_keys(Keyring::plain())
}

fn attacker() -> Puppet {
    Puppet::new("attacker", 66).with_keys(Keyring::plain())
}

fn role_of(world: &World, at: u16, member: &str) -> Option<String> {
    let member = world.nodes[&at].member(member)?;
    member.register("role").map(|role| String::from_utf8_lossy(role).into_owned())
}

/// Disconnects a member for longer than a suspicion lasts, and waits until the cluster has recovered.
fn cut_off_for_a_while(world: &mut World, port: u16) {
    let cut_off = world.stop(port);
    world.pass(SECOND * 120);
    world.nodes.insert(port, cut_off);
    world.pass(SECOND * 600);
}

/// Registers with two stamps, each as far above the last as a node's clock follows.
fn far_stamps(of: Puppet) -> [Message<'static>; 2] {
    [1 << 40, 1 << 41].map(|stamp| of.register("role", stamp, Some(b"forged")))
}

#[test]
fn no_member_can_make_the_registers_of_another_unacceptable() {
    let (mut world, attacker) = (plain_world(3), attacker());
    for to in 1..=3 {
        world.receive_from(to, attacker, &[&[attacker.alive(0)][..], &far_stamps(attacker)].concat());
    }
    world.set(1, "role", b"primary");
    world.pass(SECOND * 60);
    assert_eq!(role_of(&world, 2, "m1").as_deref(), Some("primary"));
    start(&mut world, 4);
    world.pass(SECOND * 20);
    assert_eq!(
        role_of(&world, 4, "m1").as_deref(),
        Some("primary"),
        "a new member never received the forged register"
    );
}

#[test]
fn no_member_can_make_the_registers_of_a_single_other_unacceptable() {
    let (mut world, attacker) = (plain_world(3), attacker());
    world.receive_from(1, attacker, &[&[attacker.alive(0)][..], &far_stamps(attacker)].concat());
    world.set(1, "role", b"primary");
    world.pass(SECOND * 60);
    assert_eq!(role_of(&world, 2, "m1").as_deref(), Some("primary"));
    assert_eq!(world.nodes[&2].stats().dropped(DropReason::ImplausibleStamp), 0);
}

#[test]
fn a_forged_register_is_overwritten_by_its_owner_whatever_its_stamp() {
    for stamps in [[1, 2], [1 << 40, 1 << 41], [1 << 62, (1 << 63) - 1], [1 << 63, u64::MAX]] {
        let mut world = plain_world(3);
        world.set(1, "role", b"primary");
        world.pass(SECOND * 10);
        let m1 = as_member(1, 10);
        world.receive_from(2, attacker(), &stamps.map(|stamp| m1.register("role", stamp, Some(b"forged"))));
        world.pass(SECOND * 30);
        assert_eq!(role_of(&world, 2, "m1").as_deref(), Some("primary"), "{stamps:?}");
        world.set(1, "role", b"backup");
        world.pass(SECOND * 30);
        for at in 2..=3 {
            assert_eq!(role_of(&world, at, "m1").as_deref(), Some("backup"), "{stamps:?}");
        }
    }
}

#[test]
fn a_new_member_learns_of_a_member_with_forged_claims_as_soon_as_of_all_others() {
    let forged = [
        (as_member(1, 10), 1 << 20),
        (as_member(1, 10), u64::MAX),
        (as_member(1, 20 + (1 << 41)), 0),
        (as_member(1, 10 + (2 << 41)), 0),
    ];
    for (m1, incarnation) in forged {
        let mut world = plain_world(20);
        world.receive_from(1, attacker(), &[m1.suspected(incarnation, attacker())]);
        world.pass(SECOND * 30);
        start(&mut world, 21);
        world.pass(SECOND * 5);
        let new_member = &world.nodes[&21];
        assert_eq!(new_member.members().len(), 21, "{} {incarnation}", m1.epoch.get());
        let known = new_member.member("m1").map(|m1| (m1.epoch(), m1.incarnation()));
        let itself = world.nodes[&1].local();
        assert_eq!(known, Some((itself.epoch(), itself.incarnation())));
    }
}

#[test]
fn a_member_with_a_forged_incarnation_that_none_can_refute_comes_back_after_a_partition() {
    for incarnation in [1 << 21, u64::MAX] {
        let (mut world, m2) = (plain_world(4), as_member(2, 10));
        world.receive_from(1, m2, &[m2.alive(incarnation)]);
        world.pass(SECOND * 60);
        cut_off_for_a_while(&mut world, 2);
        let known = [1, 3, 4].map(|at| world.nodes[&at].member("m2").map(|m2| m2.state()));
        assert_eq!(known, [Some(State::Alive); 3]);
    }
}

#[test]
fn a_member_that_has_moved_receives_the_forged_incarnation_that_others_reject() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.receive(bob, &[bob.alive(u64::MAX)]);
    let moved = bob.at(66);
    lab.receive(carol, &[moved.alive(1)]);
    lab.pass_with(SECOND * 3, &[carol, moved]);
    assert!(lab.claims(moved, "bob").iter().any(|claim| claim.incarnation.get() == u64::MAX));
}

#[test]
fn a_member_with_a_forged_epoch_beyond_its_own_comes_back_after_a_partition() {
    for epoch in [20 + (1 << 41), 20 + (2 << 41), 10 + (3 << 41)] {
        let mut world = plain_world(4);
        world.set(2, "role", b"primary");
        world.pass(SECOND * 10);
        let m2 = as_member(2, epoch);
        world.receive_from(1, m2, &[m2.alive(0)]);
        world.pass(SECOND * 60);
        assert_eq!(role_of(&world, 1, "m2").as_deref(), Some("primary"), "{epoch}");
        cut_off_for_a_while(&mut world, 2);
        assert_eq!(world.nodes[&1].member("m2").map(|m2| m2.state()), Some(State::Alive), "{epoch}");
    }
}

#[test]
fn an_implausible_incarnation_of_a_node_is_answered_with_a_later_epoch() {
    let carol = Puppet::new("carol", 3);
    let mut lab = Lab::knowing(&[carol]);
    for incarnation in [(1 << 20) + 1, u64::MAX] {
        lab.receive(carol, &[the_node().suspected(incarnation, carol)]);
    }
    assert_eq!((lab.node.local().epoch(), lab.node.local().incarnation().get()), (to_epoch(11), 0));
    assert_eq!(
        lab.dropped(DropReason::ImplausibleIncarnation),
        1,
        "the second claim is about an earlier epoch"
    );
    lab.pass_with(SECOND, &[carol]);
    assert!(lab.claims(carol, "node").iter().any(|claim| claim.epoch == to_epoch(11)));
}

/// Largest plausible difference between the clocks of two members, in milliseconds.
const CLOCKS_APART_MAX: u64 = 1 << 41;

#[test]
fn an_implausible_epoch_is_accepted_if_the_member_responds_with_it() {
    let (bob, carol) = (Puppet::new("bob", 2), Puppet::new("carol", 3));
    let late = bob.in_epoch(20 + CLOCKS_APART_MAX);
    for is_known in [true, false] {
        let mut lab = if is_known { Lab::knowing(&[bob, carol]) } else { Lab::knowing(&[carol]) };
        lab.clear();
        for _ in 0..5 {
            lab.receive(carol, &[late.alive(3)]);
        }
        let asked = lab.pings(late);
        assert_eq!((asked.len(), lab.dropped(DropReason::ImplausibleEpoch)), (1, 5));
        lab.receive(late, &[ack(asked[0].nonce)]);
        let known = lab.known(bob);
        assert_eq!((known.epoch(), known.incarnation().get(), known.state()), (late.epoch, 0, State::Alive));
        // The epoch is accepted now, so further claims need no check.
        lab.receive(carol, &[late.alive(4)]);
        assert_eq!(lab.known(bob).incarnation().get(), 4);
        assert_eq!(lab.dropped(DropReason::ImplausibleEpoch), 5);
    }
}

#[test]
fn an_implausible_epoch_is_refused_if_the_member_responds_with_another_or_not_at_all() {
    let (bob, carol) = (Puppet::new("bob", 2), Puppet::new("carol", 3));
    // It sends from port 77, and claims that bob is at his known address or at port 77.
    let attacker = bob.at(77).in_epoch(20 + (2 << 41));
    for port in [2, 77] {
        for responding in [&[bob, carol][..], &[carol]] {
            let mut lab = Lab::knowing(&[bob, carol]);
            lab.receive(attacker, &[attacker.at(port).alive(0)]);
            lab.pass_with(SECOND * 2, responding);
            assert_eq!(lab.known(bob).epoch(), bob.epoch);
        }
    }
}

#[test]
fn a_moved_member_with_an_implausible_epoch_is_pinged_at_its_old_and_then_at_its_new_address() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    let late = bob.at(77).in_epoch(20 + CLOCKS_APART_MAX);
    lab.receive(carol, &[late.alive(0)]);
    assert_eq!((lab.pings(bob).len(), lab.pings(late).len()), (1, 0));
    lab.pass_with(SECOND * 3, &[carol, late]);
    assert_eq!((lab.known(bob).addr().clone(), lab.known(bob).epoch()), (addr(77), late.epoch));
}

#[test]
fn an_answer_to_another_check_does_not_prevent_the_check_of_an_epoch() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    let twin = bob.at(66).in_epoch(500);
    lab.receive(twin, &[twin.alive(0)]);
    lab.pass_with(SECOND, &[bob, carol]);
    assert_eq!(lab.dropped(DropReason::NameTaken), 1, "bob answered");
    lab.clear();
    let late = bob.in_epoch(20 + CLOCKS_APART_MAX);
    lab.receive(carol, &[late.alive(0)]);
    lab.pass_with(SECOND, &[late, carol]);
    assert_eq!(lab.known(bob).epoch(), late.epoch);
}

#[test]
fn eight_implausible_epochs_are_checked_per_interval() {
    let (carol, members) = (Puppet::new("carol", 3), group(20));
    let mut lab = Lab::knowing(&[carol]);
    let late = |of: &Puppet| of.at(200).in_epoch(20 + CLOCKS_APART_MAX).alive(0);
    for _ in 0..3 {
        lab.receive(carol, &members.iter().map(late).collect::<Vec<_>>());
    }
    assert_eq!(lab.pings(members[0].at(200)).len(), 8);
}

#[test]
fn the_last_possible_epoch_is_never_accepted() {
    let (carol, last) = (Puppet::new("carol", 3), Puppet::new("bob", 2).in_epoch(Epoch::MAX.get()));
    let mut lab = Lab::knowing(&[carol]);
    lab.receive(last, &[last.alive(0)]);
    lab.receive(last, &[ack(lab.pings(last)[0].nonce)]);
    assert!(lab.node.member("bob").is_none(), "no later epoch could ever replace it");
}

#[test]
fn a_dead_member_with_an_implausible_epoch_is_pinged_at_the_claimed_address() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.declare_dead(&[bob], &[carol]);
    lab.clear();
    let late = bob.at(77).in_epoch(3_600_000 + CLOCKS_APART_MAX);
    lab.receive(carol, &[late.alive(0)]);
    let asked = lab.pings(late);
    assert_eq!(asked.len(), 1);
    lab.receive(late, &[ack(asked[0].nonce)]);
    // The known address does not respond either.
    lab.pass_with(SECOND * 2, &[carol]);
    assert_eq!((lab.known(bob).addr().clone(), lab.known(bob).epoch()), (addr(77), late.epoch));
}

#[test]
fn a_dead_member_that_also_responds_at_its_old_address_returns_with_an_implausible_epoch() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.declare_dead(&[bob], &[carol]);
    lab.clear();
    let old = bob.in_epoch(3_600_000 + CLOCKS_APART_MAX);
    let late = old.at(77);
    lab.receive(carol, &[late.alive(0)]);
    lab.receive(late, &[ack(lab.pings(late)[0].nonce), late.alive(0)]);
    lab.receive(old, &[ack(lab.pings(bob)[0].nonce), late.alive(0)]);
    assert_eq!((lab.known(bob).addr().clone(), lab.known(bob).epoch()), (addr(77), late.epoch));
}

#[test]
fn a_register_can_be_set_whatever_stamps_were_received() {
    let mut bytes = vec![];
    let origin = swim_core::Origin {
        cluster: cluster(),
        name: "node",
        epoch: to_epoch(10),
        incarnation: swim_core::Incarnation::default(),
        stamp: u64::MAX,
    };
    swim_codec::SnapshotWriter::new(&origin, &mut bytes).expect("a name").finish();
    let node = Node::restore(Config::lan(), local("node", 1, 11), keyring(), [4; 32], Instant::ZERO, &bytes);
    let mut lab = Lab::of(node.expect("its own"));
    for value in [&b"primary"[..], b"backup"] {
        assert_eq!(lab.node.set(lab.now, "role", value), Ok(()));
        assert_eq!(lab.node.local().register("role"), Some(value));
    }
}
