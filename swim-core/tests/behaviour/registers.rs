//! Registers: the tags that each member publishes.

use proptest::prelude::*;
use swim_core::{DropReason, Fact, REGISTERS_MAX, RegisterError};

use crate::lab::{Lab, Puppet, SECOND, the_node};
use crate::world::World;

fn value(lab: &Lab, of: Puppet, key: &str) -> Option<Vec<u8>> {
    lab.node.member(of.name.as_str())?.register(key).map(<[u8]>::to_vec)
}

fn updates(lab: &Lab) -> Vec<(String, Option<Vec<u8>>)> {
    let facts = lab.facts.iter();
    facts
        .filter_map(|fact| match fact {
            Fact::Updated { key, value, .. } => Some((key.to_string(), value.as_ref().map(|v| v.to_vec()))),
            _ => None,
        })
        .collect()
}

#[test]
fn a_register_that_is_set_here_is_sent_to_every_member() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.set("port", b"80");
    lab.pass_with(SECOND, &[bob]);
    let sent = lab.registers(bob);
    assert!(sent.iter().any(|it| it.owner == "node" && it.value == Some(b"80")), "{sent:?}");
    assert_eq!(updates(&lab), [("port".into(), Some(b"80".to_vec()))]);
}

#[test]
fn setting_the_current_value_sends_no_update() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.set("load", b"5");
    lab.pass_with(SECOND * 30, &[bob]);
    let version = lab.node.version();
    lab.clear();
    lab.set("load", b"5");
    lab.pass_with(SECOND * 5, &[bob]);
    assert_eq!((lab.node.version(), updates(&lab)), (version, Vec::new()));
    assert!(lab.registers(bob).is_empty());
    lab.node.remove(lab.now, "load").expect("it runs");
    lab.set("load", b"5");
    lab.pass_with(SECOND, &[bob]);
    assert_eq!(updates(&lab), [("load".into(), None), ("load".into(), Some(b"5".to_vec()))]);
}

#[test]
fn only_the_last_of_a_thousand_values_of_a_key_is_sent() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.pass_with(SECOND * 30, &[bob]);
    lab.clear();
    for i in 0..1_000 {
        lab.set("load", format!("{i}").as_bytes());
    }
    lab.pass_with(SECOND * 30, &[bob]);
    let sent = lab.registers(bob);
    // Two early rounds, and the retransmit limit.
    assert!(sent.len() <= 2 + 8 && sent.iter().all(|it| it.value == Some(b"999")), "{sent:?}");
}

#[test]
fn the_register_with_the_larger_stamp_wins_in_any_order() {
    let bob = Puppet::new("bob", 2);
    for stamps in [[1, 2, 3], [3, 1, 2], [3, 2, 1]] {
        let mut lab = Lab::knowing(&[bob]);
        for stamp in stamps {
            let text = format!("{stamp}");
            lab.receive(bob, &[bob.register("key", stamp, Some(text.as_bytes()))]);
        }
        assert_eq!(value(&lab, bob, "key"), Some(b"3".to_vec()));
    }
}

#[test]
fn a_removed_register_stays_removed_if_an_older_value_arrives_late() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.receive(bob, &[bob.register("key", 1, Some(b"old")), bob.register("key", 2, None)]);
    lab.receive(bob, &[bob.register("key", 1, Some(b"old"))]);
    assert_eq!(value(&lab, bob, "key"), None);
    assert_eq!(updates(&lab), [("key".into(), Some(b"old".to_vec())), ("key".into(), None)]);
}

#[test]
fn a_restarted_member_starts_without_its_former_registers() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    let restarted = bob.in_epoch(11);
    lab.receive(bob, &[bob.register("key", 9, Some(b"old"))]);
    lab.receive(restarted, &[restarted.alive(0)]);
    assert_eq!(value(&lab, bob, "key"), None);
    assert!(matches!(lab.facts.last(), Some(Fact::Restarted { .. })));
    lab.receive(bob, &[bob.register("key", 10, Some(b"late"))]);
    assert_eq!(value(&lab, bob, "key"), None);
    lab.receive(restarted, &[restarted.register("key", 1, Some(b"new"))]);
    assert_eq!(value(&lab, bob, "key"), Some(b"new".to_vec()));
}

#[test]
fn a_register_of_an_earlier_epoch_is_not_accepted_for_the_current_one() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.receive(bob, &[bob.in_epoch(9).register("key", 1, Some(b"old"))]);
    assert_eq!(value(&lab, bob, "key"), None);
}

#[test]
fn a_register_of_an_unknown_epoch_removes_none() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    let unborn = bob.in_epoch(11);
    lab.receive(bob, &[bob.register("key", 1, Some(b"old"))]);
    for sender in [carol, unborn] {
        lab.receive(sender, &[unborn.register("key", 2, Some(b"new"))]);
        assert_eq!(value(&lab, bob, "key"), Some(b"old".to_vec()));
    }
    assert_eq!(lab.dropped(DropReason::UnknownEpoch), 2);
    lab.receive(bob, &[bob.register("key", 3, Some(b"newer"))]);
    assert_eq!(value(&lab, bob, "key"), Some(b"newer".to_vec()));
}

#[test]
fn a_register_of_a_member_that_was_first_reported_dead_is_not_gossiped() {
    let (bob, carol) = (Puppet::new("bob", 2), Puppet::new("carol", 3));
    let mut lab = Lab::knowing(&[carol]);
    lab.receive(carol, &[bob.dead(3, carol)]);
    lab.receive(carol, &[bob.register("key", 1, Some(b"value"))]);
    assert_eq!(lab.node.load().registers, 0);
    lab.pass_with(SECOND * 5, &[carol]);
    assert_eq!(lab.registers(carol), []);
}

#[test]
fn a_register_of_an_unknown_member_is_counted_and_dropped() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.receive(bob, &[Puppet::new("unknown", 3).register("key", 1, Some(b"value"))]);
    assert_eq!(lab.dropped(DropReason::UnknownOwner), 1);
}

/// The latest stamp and value of a register in datagrams to bob.
fn last_sent(lab: &Lab, bob: Puppet, key: &str) -> Option<(u64, Option<&'static [u8]>)> {
    let sent = lab.registers(bob).into_iter().filter(|it| it.key == key);
    sent.map(|it| (it.stamp, it.value)).max()
}

#[test]
fn two_values_with_one_stamp_resolve_equally_everywhere_and_change_the_fingerprint() {
    let bob = Puppet::new("bob", 2);
    let values = [Some(&b"a"[..]), Some(b"b"), None];
    let lab_of = |order: &[usize]| {
        let mut lab = Lab::knowing(&[bob]);
        order.iter().for_each(|&at| lab.receive(bob, &[bob.register("key", 5, values[at])]));
        lab
    };
    for order in [[0, 1, 2], [1, 0, 2], [2, 1, 0], [2, 0, 1]] {
        assert_eq!(value(&lab_of(&order), bob, "key"), Some(b"b".to_vec()));
    }
    let fingerprints = [0, 1, 2].map(|one| {
        let mut lab = lab_of(&[one]);
        lab.until_pinged(bob, &[]);
        lab.last_ping(bob).fingerprint
    });
    assert!(fingerprints[0] != fingerprints[1] && fingerprints[1] != fingerprints[2]);
}

#[test]
fn a_register_forged_in_the_nodes_name_is_overwritten() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.set("key", b"ours");
    lab.pass_with(SECOND * 5, &[bob]);
    lab.clear();
    // The same stamp with another value, a later stamp, and a register that the node never set.
    for (key, stamp, wins) in
        [("key", 1, (2, Some(&b"ours"[..]))), ("key", 99, (100, Some(b"ours"))), ("evil", 7, (101, None))]
    {
        lab.receive(bob, &[the_node().register(key, stamp, Some(b"theirs"))]);
        lab.pass_with(SECOND * 5, &[bob]);
        assert_eq!(last_sent(&lab, bob, key), Some(wins), "{key} {stamp}");
        assert_eq!(lab.node.local().register("key"), Some(&b"ours"[..]));
        lab.clear();
    }
    assert_eq!(lab.dropped(DropReason::ForeignRegister), 3);
    // The current register, or an older one, changes nothing.
    lab.receive(
        bob,
        &[the_node().register("key", 100, Some(b"ours")), the_node().register("key", 50, Some(b"old"))],
    );
    lab.pass_with(SECOND * 5, &[bob]);
    assert_eq!(last_sent(&lab, bob, "key"), None);
    assert_eq!(lab.dropped(DropReason::ForeignRegister), 3);
}

#[test]
fn a_member_has_at_most_64_registers() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    for i in 0..=REGISTERS_MAX as u64 {
        let key = format!("key-{i}");
        lab.receive(bob, &[bob.register(&key, i + 1, Some(b"v"))]);
        let ours = lab.node.set(lab.now, &key, b"v");
        assert_eq!(ours, if i < REGISTERS_MAX as u64 { Ok(()) } else { Err(RegisterError::Full) });
    }
    assert_eq!(lab.known(bob).registers().count(), REGISTERS_MAX);
    assert_eq!(lab.dropped(DropReason::TooManyRegisters), 1);
}

#[test]
fn a_removed_register_makes_room_for_another() {
    let mut lab = Lab::new();
    for i in 0..1_000 {
        lab.set(&format!("key-{i}"), b"v");
        lab.node.remove(lab.now, &format!("key-{i}")).expect("it can be removed");
    }
    assert_eq!(lab.node.local().registers().count(), 0);
}

fn registers_of_m1(world: &World, at: u16) -> Vec<(&str, &[u8])> {
    world.nodes[&at].member("m1").expect("all know it").registers().collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(32)))]

    /// A new register takes the room of the tombstone before that is sent. With long values, the limit is that of bytes.
    #[test]
    fn registers_that_are_replaced_at_the_limit_reach_all_members(
        members in 2..12_u16,
        key_lens in prop::collection::vec(2..=60_usize, 1..4),
        len in prop_oneof![0..100_usize, 100..=512_usize],
        replaced in 1..=REGISTERS_MAX,
        pause in prop_oneof![Just(0), 0..500_u32],
    ) {
        let mut world = World::joined(members);
        let (value, now) = (vec![0; len], world.now);
        let key = |prefix, at: usize| format!("{prefix}/{at:0width$}", width = key_lens[at % key_lens.len()]);
        let fits = |at: &usize| world.node(1).set(now, &key("old", *at), &value).is_ok();
        let count = (0..).take_while(fits).count();
        world.pass(SECOND * 30);
        world.facts.clear();
        for at in 0..replaced.min(count) {
            let now = world.now;
            world.node(1).remove(now, &key("old", at)).expect("it runs");
            world.set(1, &key("new", at), &value);
            world.pass(SECOND / 1_000 * pause);
        }
        world.pass(SECOND * 60);
        for port in 2..=members {
            prop_assert!(registers_of_m1(&world, port) == registers_of_m1(&world, 1), "m{port} differs");
        }
        let other = world.facts.iter().find(|(.., fact)| !matches!(fact, Fact::Updated { .. }));
        prop_assert!(other.is_none(), "{other:?}");
        let digests = |world: &World| world.nodes.values().map(|node| node.stats().digests_sent).sum::<u64>();
        let settled = (world.facts.len(), digests(&world));
        world.pass(SECOND * 60);
        prop_assert_eq!((world.facts.len(), digests(&world)), settled, "the tables are equal, with their tombstones");
    }
}

#[test]
fn a_tombstone_without_room_is_sent_only_to_the_member_that_has_the_value() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    (0..REGISTERS_MAX).for_each(|i| lab.set(&format!("key/{i}"), b"v"));
    lab.pass_with(SECOND * 30, &[bob, carol]);
    lab.clear();
    let tombstones =
        |lab: &Lab, to| lab.registers(to).iter().filter(|it| it.key == "old" && it.value.is_none()).count();
    lab.receive(bob, &[the_node().register("old", 5, None)]);
    assert_eq!(tombstones(&lab, bob), 0, "two members would exchange tombstones for ever");
    for _ in 0..100 {
        lab.receive(bob, &[the_node().register("old", 5, Some(b"v"))]);
    }
    assert_eq!((tombstones(&lab, bob), tombstones(&lab, carol)), (REGISTERS_MAX, 0));
}

#[test]
fn a_register_without_room_is_returned_to_its_owner_a_few_times_per_gossip_interval() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    let keys: Vec<_> = (0..REGISTERS_MAX).map(|i| format!("key/{i}")).collect();
    for (stamp, key) in (100..).zip(&keys) {
        lab.receive(bob, &[bob.register(key, stamp, Some(b"bob"))]);
    }
    lab.pass_with(SECOND * 10, &[bob, carol]);
    lab.clear();
    let returned = |lab: &Lab| lab.registers(bob).iter().filter(|it| it.key == "lie").count();
    lab.receive(carol, &[bob.register("lie", 5, None)]);
    assert_eq!(returned(&lab), 0, "a removal is dropped without a response");
    for _ in 0..20 {
        lab.receive(carol, &[bob.register("lie", 5, Some(b"carol"))]);
    }
    assert_eq!(returned(&lab), 8);
    lab.pass_with(SECOND, &[bob, carol]);
    lab.receive(carol, &[bob.register("lie", 5, Some(b"carol"))]);
    assert_eq!(returned(&lab), 9);
    assert_eq!(value(&lab, bob, "lie"), None);
    assert_eq!(lab.dropped(DropReason::TooManyRegisters), 22);
}

#[test]
fn a_removed_register_makes_room_for_a_value_however_old() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    for stamp in 0..REGISTERS_MAX as u64 {
        lab.receive(bob, &[bob.register(&format!("removed/{stamp}"), 100 + stamp, None)]);
    }
    lab.receive(bob, &[bob.register("old", 5, Some(b"value"))]);
    assert_eq!(value(&lab, bob, "old"), Some(b"value".to_vec()));
    assert_eq!(lab.dropped(DropReason::TooManyRegisters), 0);
    lab.receive(bob, &[bob.register("removed/0", 100, None)]);
    assert_eq!(lab.dropped(DropReason::TooManyRegisters), 1, "nothing was removed before that");
}

#[test]
fn keys_and_values_out_of_bounds_are_refused_with_the_bound() {
    let mut lab = Lab::new();
    let mut set =
        |key: &str, value: &[u8]| lab.node.set(lab.now, key, value).expect_err("refused").to_string();
    assert_eq!(set("", b""), "key must have at least 1 byte");
    assert_eq!(set(&"k".repeat(65), b""), "key must have at most 64 bytes, this one has 65");
    assert_eq!(set("k", &[0; 513]), "value must have at most 512 bytes, this one has 513");
    assert_eq!(lab.node.set(lab.now, &"k".repeat(64), &[0; 512]), Ok(()));
    assert_eq!(lab.node.set(lab.now, "empty", b""), Ok(()));
    assert_eq!(lab.node.local().register("empty"), Some(&b""[..]));
}

#[test]
fn removing_a_missing_register_does_nothing() {
    let mut lab = Lab::new();
    let version = lab.node.version();
    assert_eq!(lab.node.remove(lab.now, "nothing"), Ok(()));
    assert_eq!(lab.node.version(), version);
    assert_eq!(lab.node.remove(lab.now, ""), Err(RegisterError::EmptyKey));
}

#[test]
fn a_write_gets_a_larger_stamp_than_those_received_before() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.receive(bob, &[bob.register("leader", 41, Some(b"bob"))]);
    lab.clear();
    lab.set("leader", b"node");
    lab.pass_with(SECOND, &[bob]);
    assert_eq!(last_sent(&lab, bob, "leader"), Some((42, Some(&b"node"[..]))));
}

#[test]
fn the_tombstone_of_a_reserved_register_is_an_event_only_if_it_removes_a_value() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.clear();
    for (stamp, value) in [(1, None), (2, None), (3, Some(&b"x"[..])), (4, None), (5, None)] {
        lab.receive(bob, &[bob.register("talk/99", stamp, value)]);
    }
    assert_eq!(updates(&lab), [("talk/99".into(), Some(b"x".to_vec())), ("talk/99".into(), None)]);
}

#[test]
fn an_implausible_stamp_is_counted_and_refused() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    for stamp in [u64::MAX, 1 << 63] {
        lab.receive(bob, &[bob.register("key", stamp, Some(b"late"))]);
    }
    assert_eq!((lab.dropped(DropReason::ImplausibleStamp), value(&lab, bob, "key")), (2, None));
    lab.receive(bob, &[bob.register("key", (1 << 63) - 1, Some(b"large"))]);
    assert_eq!(value(&lab, bob, "key"), Some(b"large".to_vec()));
}

#[test]
fn a_received_stamp_advances_the_clock_by_a_bounded_step() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    let stamp = |lab: &mut Lab, key| {
        lab.clear();
        lab.set(key, b"value");
        lab.pass_with(SECOND, &[bob]);
        last_sent(lab, bob, key).map(|(stamp, _)| stamp)
    };
    lab.receive(bob, &[bob.register("key", (1 << 63) - 1, Some(b"large"))]);
    assert_eq!(stamp(&mut lab, "one"), Some((1 << 40) + 1));
    lab.receive(bob, &[bob.register("other", 1 << 40, Some(b"small"))]);
    assert_eq!(stamp(&mut lab, "two"), Some((1 << 40) + 2));
}

#[test]
fn a_register_that_is_refused_changes_nothing() {
    let mut lab = Lab::new();
    // 15 values take 15 * 514 = 7 710 bytes, and 5 removed keys another 320.
    for at in 0..5 {
        let key = format!("{at:064}");
        lab.set(&key, b"");
        lab.node.remove(lab.now, &key).expect("a valid key");
    }
    for at in 0..15 {
        lab.node.set(lab.now, &format!("{at:02}"), &[0; 512]).expect("room");
    }
    let before = (lab.node.load().registers, lab.node.version());
    for _ in 0..3 {
        assert_eq!(lab.node.set(lab.now, "more", &[0; 480]), Err(RegisterError::Full));
    }
    assert_eq!((lab.node.load().registers, lab.node.version()), before);
    // There is room for this one without all five removed keys, but not without four of them.
    assert_eq!(lab.node.set(lab.now, "more", &[0; 420]), Ok(()));
    assert_eq!(lab.node.load().registers, 16);
}

#[test]
fn forged_registers_take_no_room_from_the_nodes_own() {
    let (mut lab, [liar]) = Lab::among(["liar"]);
    (0..9).for_each(|at| lab.set(&format!("own-{at}"), &[1; 500]));
    let keys: Vec<_> = (0..55).map(|at| format!("{at:064}")).collect();
    let forged: Vec<_> = keys.iter().map(|key| the_node().register(key, 1, None)).collect();
    lab.receive(liar, &forged);
    // 10 * 505 bytes are little more than half of a member's limit.
    assert_eq!(lab.node.set(lab.now, "own-9", &[1; 500]), Ok(()));
}

#[depth::large_test]
fn a_new_member_is_seen_with_the_registers_that_it_has_set_before_it_joins() {
    let mut late = vec![];
    for size in [5, 30, 80] {
        let mut world = World::joined(size);
        for port in 100..120 {
            world.start(port, port, 10);
            world.set(port, "role", b"indexer");
            world.set(port, "version", b"1.2.3");
            world.facts.clear();
            world.join(port, 1 + port % size);
            world.pass(5 * SECOND + SECOND / 7);
            let name = format!("m{port}");
            for (at, joined, fact) in &world.facts {
                if matches!(fact, Fact::Joined { member } if member.name.as_str() == name) {
                    let is_update =
                        |fact: &Fact| matches!(fact, Fact::Updated { member, .. } if member.as_str() == name);
                    let updates = world
                        .facts
                        .iter()
                        .filter(|(by, time, fact)| by == at && time == joined && is_update(fact));
                    late.extend((updates.count() < 2).then_some((size, port, *at)));
                }
            }
        }
        world.all_know(usize::from(size) + 20);
    }
    assert_eq!(late, [], "size of the cluster, new member, and who has seen it without them");
}
