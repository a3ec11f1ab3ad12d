//! The order, loss and repetition of messages do not matter.

use std::collections::BTreeMap;

use proptest::prelude::{Just, Strategy, any, prop, prop_assert_eq, prop_oneof, proptest};
use swim_codec::{Incarnation, MemberId, Message, Status};
use swim_core::{Config, DropReason, Epoch, Fact, Machine as _, Name, State};

use crate::lab::{Lab, Puppet, SECOND, the_node, to_epoch};

/// A generated message about one of a few members.
#[derive(Clone, Debug)]
enum Update {
    Claim { about: usize, epoch: u64, incarnation: u64, status: Status },
    Register { owner: usize, epoch: u64, key: &'static str, stamp: u64 },
}

const NAMES: [&str; 3] = ["ann", "ben", "cat"];
const KEYS: [&str; 2] = ["k", "l"];

fn updates() -> impl Strategy<Value = Vec<Update>> {
    let by = MemberId::from_bytes([1; 8]);
    let status = prop_oneof![
        Just(Status::Alive),
        Just(Status::Suspect { by }),
        Just(Status::Dead { by }),
        Just(Status::Left)
    ];
    let claim = (0..3usize, 10..12u64, 0..3u64, status)
        .prop_map(|(about, epoch, incarnation, status)| Update::Claim { about, epoch, incarnation, status });
    let register = (0..3usize, 10..12u64, 0..2usize, 1..4u64)
        .prop_map(|(owner, epoch, key, stamp)| Update::Register { owner, epoch, key: KEYS[key], stamp });
    prop::collection::vec(prop_oneof![claim, register], 1..20)
}

fn puppet(at: usize, epoch_of: u64) -> Puppet {
    let port = u16::try_from(at).expect("few") + 2;
    Puppet::new(NAMES[at], port).in_epoch(epoch_of)
}

fn receive(lab: &mut Lab, update: &Update) {
    let sender = Puppet::new("sender", 9);
    match *update {
        Update::Claim { about, epoch, incarnation, status } => {
            let about = puppet(about, epoch);
            lab.receive(sender, &[about.claim(incarnation, status)]);
        }
        Update::Register { owner, epoch, key, stamp } => {
            let value = format!("{epoch}-{stamp}");
            let owner = puppet(owner, epoch);
            lab.receive(sender, &[owner.register(key, stamp, Some(value.as_bytes()))]);
        }
    }
}

/// The live members of a table with their registers.
type Table = BTreeMap<Name, (State, Epoch, Incarnation, Vec<(String, Vec<u8>)>)>;

fn table(lab: &Lab) -> Table {
    let members = lab.node.members();
    let rows = members.map(|member| {
        let registers = member.registers().map(|(key, value)| (key.to_owned(), value.to_vec())).collect();
        (member.name().clone(), (member.state(), member.epoch(), member.incarnation(), registers))
    });
    rows.collect()
}

/// The final state of a member that does not refute. A death claim may first start a suspicion.
fn verdict(state: State) -> State {
    if state == State::Suspect { State::Dead } else { state }
}

/// The members that are alive and not suspected.
fn living(lab: &Lab) -> Table {
    table(lab).into_iter().filter(|(_, (state, ..))| *state == State::Alive).collect()
}

/// All members are known, because a register of an unknown member is dropped until tables are compared.
fn introduced() -> Lab {
    let puppets = [puppet(0, 1), puppet(1, 1), puppet(2, 1)];
    let config = Config::lan().with(|config| config.probe_interval = SECOND * 10);
    Lab::with_members(config, &puppets)
}

/// No member responds while a claim is checked.
fn stay_silent(lab: &mut Lab) {
    lab.pass(SECOND);
}

fn fold(facts: &[Fact]) -> Table {
    let mut folded = Table::new();
    for fact in facts {
        match fact.clone() {
            Fact::Joined { member } | Fact::Restarted { member } => {
                folded.insert(member.name, (member.state, member.epoch, member.incarnation, vec![]));
            }
            Fact::Suspected { member, .. }
            | Fact::Refuted { member }
            | Fact::AddressChanged { member, .. } => {
                let row = folded.get_mut(&member.name).expect("only members change");
                (row.0, row.1, row.2) = (member.state, member.epoch, member.incarnation);
            }
            Fact::Failed { member, .. } | Fact::Left { member } => {
                folded.remove(&member.name).expect("only members go");
            }
            Fact::Updated { member, key, value } => {
                let registers = &mut folded.get_mut(&member).expect("only members have registers").3;
                registers.retain(|(known, _)| **known != *key);
                registers.extend(value.map(|value| (key.to_string(), value.to_vec())));
                registers.sort();
            }
            _ => {}
        }
    }
    folded
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(depth::property_cases(256)))]

    #[test]
    fn any_order_and_repetition_of_updates_gives_the_same_table(
        (ordered, shuffled) in updates().prop_flat_map(|updates| {
            let repeated: Vec<_> = updates.iter().chain(&updates).cloned().collect();
            (Just(updates), Just(repeated).prop_shuffle())
        }),
    ) {
        let (mut one, mut other) = (introduced(), introduced());
        ordered.iter().for_each(|update| receive(&mut one, update));
        shuffled.iter().for_each(|update| receive(&mut other, update));
        // Registers of an unknown epoch are dropped, and sent again when tables are compared.
        for lab in [&mut one, &mut other] {
            stay_silent(lab);
            ordered.iter().for_each(|update| receive(lab, update));
            stay_silent(lab);
        }
        prop_assert_eq!(living(&one), living(&other));
        for name in NAMES {
            let view = |lab: &Lab| {
                let member = lab.node.member(name);
                member.map(|m| (verdict(m.state()), m.epoch(), m.incarnation(), m.addr().clone()))
            };
            prop_assert_eq!(view(&one), view(&other));
        }
    }

    #[test]
    fn folding_the_events_from_nothing_gives_the_members_at_every_moment(updates in updates()) {
        let mut lab = Lab::new();
        for update in &updates {
            receive(&mut lab, update);
            prop_assert_eq!(fold(&lab.facts), table(&lab));
        }
    }

    #[test]
    fn versions_rise_with_every_event_and_only_then(updates in updates(), slow in any::<bool>()) {
        let mut lab = Lab::new();
        let mut last = lab.node.version();
        for update in &updates {
            let before = lab.facts.len() as u64;
            receive(&mut lab, update);
            prop_assert_eq!(lab.node.version() - last, lab.facts.len() as u64 - before);
            last = lab.node.version();
            if slow { prop_assert_eq!(lab.node.poll_event(), None); }
        }
    }
}

fn implausible(of: Puppet) -> Message<'static> {
    of.alive((1 << 20) + 1)
}

#[test]
fn an_implausible_incarnation_is_refused_and_its_owner_pinged_once_per_interval() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    for _ in 0..20 {
        lab.receive(carol, &[implausible(bob), implausible(bob)]);
    }
    assert_eq!(lab.dropped(DropReason::ImplausibleIncarnation), 40);
    assert_eq!(lab.known(bob).incarnation().get(), 0);
    assert_eq!((lab.pings(bob).len(), lab.pings(carol).len()), (1, 0));
    // Bob is alive: the tables are compared, which reveals his own claim.
    lab.reply(bob);
    assert!(!lab.digests(bob).is_empty());
}

#[test]
fn a_later_epoch_does_not_start_with_an_implausible_incarnation() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.receive(carol, &[implausible(bob.in_epoch(500))]);
    assert_eq!(lab.known(bob).epoch(), bob.epoch);
    assert_eq!(lab.dropped(DropReason::ImplausibleIncarnation), 1);
}

#[test]
fn a_member_that_is_dead_here_and_alive_elsewhere_in_one_incarnation_is_pinged() {
    for status in [Status::Left, Status::Dead { by: Puppet::new("carol", 3).id() }] {
        let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
        match status {
            Status::Dead { .. } => lab.declare_dead(&[bob], &[carol]),
            _ => lab.receive_leave(bob, 0),
        }
        lab.clear();
        lab.receive(carol, &[bob.alive(0); 2]);
        assert_eq!(lab.pings(bob).len(), 1, "{status:?}");
        let sent = lab.claims(bob, "bob");
        assert!(
            sent.iter().any(|claim| claim.status == status),
            "it receives the claim that it has to refute"
        );
    }
}

/// Others reject that incarnation, so they neither pass the death on, nor can they refute it.
#[test]
fn a_member_that_is_dead_here_with_an_implausible_incarnation_and_alive_elsewhere_is_pinged() {
    for (incarnation, pings) in [(1 << 20, 0), ((1 << 20) + 1, 1)] {
        let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
        lab.declare_dead(&[bob], &[carol]);
        lab.receive(bob, &[bob.dead(incarnation, carol)]);
        assert_eq!((lab.known(bob).state(), lab.known(bob).incarnation().get()), (State::Dead, incarnation));
        lab.clear();
        lab.receive(carol, &[bob.alive(0); 2]);
        assert_eq!(lab.pings(bob).len(), pings, "{incarnation}");
        let is_told = lab.claims(bob, "bob").iter().any(|claim| claim.status.state() == State::Dead);
        assert_eq!(is_told, pings > 0);
    }
}

#[test]
fn an_implausible_incarnation_is_accepted_from_its_owner() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.receive(bob, &[implausible(bob)]);
    assert_eq!(lab.known(bob).incarnation().get(), (1 << 20) + 1);
    assert_eq!(lab.dropped(DropReason::ImplausibleIncarnation), 0);
}

#[test]
fn an_implausible_incarnation_of_an_unknown_member_is_accepted() {
    let (bob, carol) = (Puppet::new("bob", 2), Puppet::new("carol", 3));
    let mut lab = Lab::knowing(&[carol]);
    lab.receive(carol, &[implausible(bob)]);
    assert_eq!(lab.known(bob).incarnation().get(), (1 << 20) + 1);
}

/// Largest plausible difference between the clocks of two members, in milliseconds.
const CLOCKS_APART_MAX: u64 = 1 << 41;

#[test]
fn an_implausible_epoch_is_refused_and_its_owner_pinged() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    for late in [11 + CLOCKS_APART_MAX, Epoch::MAX.get()].map(|epoch| bob.in_epoch(epoch)) {
        lab.receive(carol, &[late.alive(0), late.dead(0, carol), late.left(0)]);
    }
    assert_eq!(lab.dropped(DropReason::ImplausibleEpoch), 6);
    assert_eq!(lab.known(bob).epoch(), bob.epoch);
    assert_eq!(lab.pings(bob).len(), 1);
    lab.receive(carol, &[bob.in_epoch(10 + CLOCKS_APART_MAX).alive(0)]);
    assert_eq!(lab.known(bob).epoch(), to_epoch(10 + CLOCKS_APART_MAX));
}

#[test]
fn a_node_can_exceed_the_largest_epoch_of_a_process_that_started_later_under_its_name() {
    let carol = Puppet::new("carol", 3);
    let mut lab = Lab::knowing(&[carol]);
    let largest = lab.node.local().epoch().get() + 5_000 + 2 * CLOCKS_APART_MAX + 1;
    lab.pass_with(SECOND * 6, &[carol]);
    lab.receive(carol, &[the_node().in_epoch(largest).dead(0, carol)]);
    assert_eq!(lab.node.local().epoch().get(), largest + 1);
}

#[test]
fn a_node_can_exceed_every_epoch_that_others_accepted_and_keeps_epochs_for_later_restarts() {
    let carol = Puppet::new("carol", 3);
    let mut lab = Lab::knowing(&[carol]);
    let began = lab.node.local().epoch().get();
    for years in [CLOCKS_APART_MAX, 2 * CLOCKS_APART_MAX] {
        lab.receive(carol, &[the_node().in_epoch(began + years).dead(3, carol)]);
        assert_eq!(lab.node.local().epoch().get(), began + years + 1);
    }
    // One forged epoch on top of another leads no further.
    for epoch in [began + 2 * CLOCKS_APART_MAX + 1, Epoch::MAX.get()] {
        lab.receive(carol, &[the_node().in_epoch(epoch).dead(3, carol)]);
    }
    let reached = began + 2 * CLOCKS_APART_MAX + 2;
    assert!(lab.node.local().epoch().get() <= reached);
    assert!(lab.dropped(DropReason::ImplausibleEpoch) > 0);
}
