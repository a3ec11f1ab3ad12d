//! Behaviours of nodes, by name. Comments cite the capability of an earlier system that swim replaces.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use smol::Timer;
use swim_core::internal::NodeInternals as _;
use swim_core::{Fact, Key, Keyring, Node, RegisterError};
use swim_driver::Error;
use tests::bind_addr;

use crate::log;
use crate::page::list;
use crate::timeout::with_timeout;
use crate::world::{Member, Settings, World, bind_free};

pub(crate) type Behaviour = fn(&World);

pub(crate) const BEHAVIOURS: &[(&str, Behaviour)] = list![
    nodes_that_join_through_one_find_each_other,
    a_register_reaches_all_watchers,
    a_member_that_is_shut_down_is_detected_as_failed,
    a_member_whose_sockets_close_is_reported_as_exited,
    a_member_that_leaves_is_reported_as_left,
    a_member_that_restarts_at_its_address_returns_with_a_later_epoch,
    a_member_that_has_left_can_return_at_another_address,
    a_node_with_another_key_cannot_join,
    registers_that_exceed_a_datagram_arrive_over_a_stream,
    a_slow_consumer_gets_a_thousand_events_in_order,
    a_consumer_that_is_too_slow_learns_how_many_events_it_missed,
    dropping_the_last_handle_leaves_the_cluster_if_configured,
    dropping_the_last_handle_ends_the_node_at_once_otherwise,
    all_threads_may_use_handles_at_once,
    events_end_with_the_machine_and_handles_still_work,
    a_member_that_has_ended_refuses_registers,
    waiting_for_the_end_ends_when_nothing_is_open,
];

/// Behaviours that only IPv4 addresses can show.
pub(crate) const OF_IPV4: &[(&str, Behaviour)] = list![the_advertised_address_may_differ_from_the_bound_one];

/// Behaviours that only IPv6 addresses can show.
pub(crate) const OF_IPV6: &[(&str, Behaviour)] =
    list![one_socket_serves_both_families, a_node_on_ipv4_alone_warns_that_it_cannot_send_to_ipv6,];

/// S32: datagrams and streams at one address.
fn nodes_that_join_through_one_find_each_other(world: &World) {
    for member in world.cluster(["a", "b", "c"]) {
        assert_eq!(member.handle.names(), ["a", "b", "c"]);
        assert_eq!(member.addr(), member.handle.local_addr());
    }
}

fn a_register_reaches_all_watchers(world: &World) {
    let members = world.cluster(["a", "b", "c"]);
    members[0].handle.set("role", b"web");
    for member in &members {
        let seen = member
            .handle
            .watch_until(|roster| roster.get("a").is_some_and(|entry| entry.registers.contains_key("role")));
        assert_eq!(seen.get("a").unwrap().registers["role"][..], *b"web");
        assert_eq!(seen.len(), 3);
    }
}

fn a_member_that_is_shut_down_is_detected_as_failed(world: &World) {
    let [crashed, mut b, mut c] = world.cluster(["a", "b", "c"]);
    crashed.handle.shutdown();
    b.lose_patience();
    c.lose_patience();
    for member in [&mut b, &mut c] {
        let fact = member.wait_for(|fact| matches!(fact, Fact::Failed { .. } | Fact::Left { .. }));
        assert!(matches!(fact, Fact::Failed { .. }), "{fact:?}");
    }
}

fn a_member_whose_sockets_close_is_reported_as_exited(world: &World) {
    let [ended, mut b, mut c] = world.cluster(["a", "b", "c"]);
    // All at once, because a member that is dialed before it offers watches is not dialed again.
    ended.handle.with(|first| {
        b.handle.with(|second| {
            c.handle.with(Node::watch_exits);
            second.watch_exits();
        });
        first.watch_exits();
    });
    // Two outbound and two inbound ones. No event reports them.
    with_timeout(async {
        while [&ended, &b, &c].iter().any(|member| member.handle.with(|node| node.watches().count()) < 4) {
            Timer::after(Duration::from_millis(10)).await;
        }
    });
    ended.handle.shutdown();
    if cfg!(windows) {
        b.lose_patience();
        c.lose_patience();
    }
    for member in [&mut b, &mut c] {
        let fact = member.wait_for(|fact| matches!(fact, Fact::Exited { .. } | Fact::Failed { .. }));
        // Windows may reset the streams, and reports a refusal only after its retries.
        assert!(matches!(fact, Fact::Exited { .. }) || cfg!(windows), "{fact:?}");
    }
}

fn a_member_that_leaves_is_reported_as_left(world: &World) {
    let [mut leaver, mut b, mut c] = world.cluster(["a", "b", "c"]);
    assert!(leaver.handle.leave());
    leaver.wait_for(|fact| matches!(fact, Fact::HasLeft));
    assert_eq!(leaver.events.next(), None);
    for member in [&mut b, &mut c] {
        let fact = member.wait_for(|fact| matches!(fact, Fact::Failed { .. } | Fact::Left { .. }));
        assert!(matches!(fact, Fact::Left { .. }), "{fact:?}");
        assert_eq!(member.handle.names(), ["b", "c"]);
    }
}

fn a_member_that_restarts_at_its_address_returns_with_a_later_epoch(world: &World) {
    let [killed, mut b, mut c] = world.cluster(["a", "b", "c"]);
    let (place, first_life) = (killed.addr(), killed.handle.members()[0].epoch);
    killed.handle.shutdown();
    let mut again = world.node_with("a", Settings { bind: Some(place), ..Settings::default() });
    again.join(&b.addr());
    again.wait_for_members(3);
    for member in [&mut b, &mut c] {
        member.wait_for(|fact| matches!(fact, Fact::Restarted { .. } | Fact::Joined { .. }));
        assert!(member.handle.with(|node| node.member("a").unwrap().epoch()) > first_life);
    }
}

fn a_member_that_has_left_can_return_at_another_address(world: &World) {
    let [leaver, mut b, mut c] = world.cluster(["a", "b", "c"]);
    assert!(leaver.handle.leave());
    b.wait_for(|fact| matches!(fact, Fact::Left { .. }));
    c.wait_for(|fact| matches!(fact, Fact::Left { .. }));
    let mut again = world.node("a");
    again.join(&b.addr());
    again.wait_for_members(3);
    for member in [&mut b, &mut c] {
        member.wait_for_members(3);
        assert_eq!(member.handle.with(|node| node.member("a").unwrap().addr()), again.addr());
    }
}

fn a_node_with_another_key_cannot_join(world: &World) {
    let [a, b] = world.cluster(["a", "b"]);
    let keyring = Keyring::sealed(Key::from_bytes([9; 32]));
    let mut eve = world.node_with("eve", Settings { keyring, ..Settings::default() });
    eve.join(&a.addr());
    for _ in 0..2 {
        eve.wait_for(|fact| matches!(fact, Fact::JoinFailed { .. }));
    }
    assert_eq!(eve.handle.names(), ["eve"]);
    for member in [a, b] {
        assert_eq!(member.handle.names(), ["a", "b"]);
    }
}

/// S33.
fn registers_that_exceed_a_datagram_arrive_over_a_stream(world: &World) {
    let rich = world.node("rich");
    for number in 0..15u8 {
        rich.handle.set(&number.to_string(), &[number; 500]);
    }
    let poor = world.node("poor");
    poor.join(&rich.addr());
    let all =
        poor.handle.watch_until(|roster| roster.get("rich").is_some_and(|entry| entry.registers.len() == 15));
    for number in 0..15u8 {
        assert_eq!(all.get("rich").unwrap().registers[number.to_string().as_str()][..], [number; 500]);
    }
    assert!(poor.handle.stats().streams_opened > 0);
}

fn a_slow_consumer_gets_a_thousand_events_in_order(world: &World) {
    let mut member = world.node("a");
    for number in 0..1_000u32 {
        member.handle.set("count", &number.to_le_bytes());
    }
    for number in 0..1_000u32 {
        let fact = member.wait_for(|fact| matches!(fact, Fact::Updated { .. } | Fact::Lagged { .. }));
        let Fact::Updated { value: Some(value), .. } = fact else { panic!("{fact:?}") };
        assert_eq!(value[..], number.to_le_bytes());
    }
}

fn a_consumer_that_is_too_slow_learns_how_many_events_it_missed(world: &World) {
    let mut settings = Settings::default();
    settings.config.max_events = 16;
    let mut member = world.node_with("a", settings);
    for number in 0..1_000u32 {
        member.handle.set("count", &number.to_le_bytes());
    }
    // The first event is the node itself.
    let received = (0..16).filter(|_| member.events.next().is_some()).count();
    let Fact::Lagged { missed } = member.events.next().unwrap().fact else {
        panic!("the loss was not reported")
    };
    assert_eq!(received as u64 + missed, 1_001);
    member.handle.set("count", b"last");
    let last = member.wait_for(|_| true);
    assert!(matches!(&last, Fact::Updated { value: Some(value), .. } if value[..] == *b"last"), "{last:?}");
}

fn dropping_the_last_handle_leaves_the_cluster_if_configured(world: &World) {
    let mut a = world.node("a");
    let settings = Settings { on_drop: Some(Node::leave), ..Settings::default() };
    let mut polite = world.node_with("polite", settings);
    polite.join(&a.addr());
    a.wait_for_members(2);
    polite.wait_for_members(2);
    let another = polite.handle.clone();
    drop(polite);
    assert_eq!(another.members().len(), another.names().len());
    drop(another);
    let fact = a.wait_for(|fact| matches!(fact, Fact::Failed { .. } | Fact::Left { .. }));
    assert!(matches!(fact, Fact::Left { .. }), "{fact:?}");
}

fn dropping_the_last_handle_ends_the_node_at_once_otherwise(world: &World) {
    let [mut a, rude] = world.cluster(["a", "rude"]);
    let Member { handle, mut events } = rude;
    drop(handle);
    while events.next().is_some() {}
    a.lose_patience();
    let fact = a.wait_for(|fact| matches!(fact, Fact::Failed { .. } | Fact::Left { .. }));
    assert!(matches!(fact, Fact::Failed { .. }), "{fact:?}");
}

fn all_threads_may_use_handles_at_once(world: &World) {
    let [a, b] = world.cluster(["a", "b"]);
    std::thread::scope(|scope| {
        for thread in 0..8u8 {
            let handle = a.handle.clone();
            scope.spawn(move || {
                for turn in 0..50u8 {
                    handle.set(&thread.to_string(), &[turn]);
                }
            });
        }
    });
    b.handle.watch_until(|roster| {
        let registers = roster.get("a").map(|entry| &entry.registers);
        registers.is_some_and(|all| all.len() == 8 && all.values().all(|value| value[..] == [49]))
    });
}

fn events_end_with_the_machine_and_handles_still_work(world: &World) {
    let [a, b] = world.cluster(["a", "b"]);
    let Member { handle, mut events } = a;
    handle.shutdown();
    while events.next().is_some() {}
    assert_eq!(handle.names(), ["a", "b"]);
    handle.shutdown();
    assert_eq!(b.handle.names().len(), 2);
}

/// After any kind of end, because no member would receive the register.
fn a_member_that_has_ended_refuses_registers(world: &World) {
    let [left, shut_down] = world.cluster(["left", "shut down"]);
    left.handle.leave();
    shut_down.handle.shutdown();
    for member in [left, shut_down] {
        let refused = member.handle.try_set("role", b"replica");
        assert!(matches!(refused, Err(Error::Register(RegisterError::Leaving))), "{refused:?}");
    }
}

/// From another thread, and from the node's own.
fn waiting_for_the_end_ends_when_nothing_is_open(world: &World) {
    let [a, b] = world.cluster(["a", "b"]);
    std::thread::scope(|scope| {
        let ended = scope.spawn(|| a.handle.closed());
        let left = scope.spawn(|| b.handle.closed());
        assert!(!a.handle.is_closed() && !b.handle.is_closed());
        a.handle.abort();
        assert!(a.handle.is_closed());
        // No member is left to confirm it.
        b.lose_patience();
        b.handle.with_time(Node::leave);
        ended.join().expect("it is told");
        left.join().expect("it is told");
    });
    for member in [a, b] {
        assert!(member.handle.is_closed());
        member.handle.closed();
        drop(bind_free(&member.addr()));
    }
}

/// S03: the bound address differs from the advertised one.
fn the_advertised_address_may_differ_from_the_bound_one(world: &World) {
    let mut everywhere = world.node_with("everywhere", bound_to(Ipv4Addr::UNSPECIFIED.into()));
    assert_ne!(everywhere.handle.local_addr(), everywhere.addr());
    let mut other = world.node("other");
    other.join(&everywhere.addr());
    everywhere.wait_for_members(2);
    other.wait_for_members(2);
    let known = other.handle.with(|node| node.member("everywhere").unwrap().addr());
    assert_eq!(known, everywhere.addr());
}

fn one_socket_serves_both_families(world: &World) {
    let mut both = world.node_with("both", bound_to(Ipv6Addr::UNSPECIFIED.into()));
    let bind = Some(bind_addr(Ipv4Addr::LOCALHOST).into());
    let mut four = world.node_with("four", Settings { bind, ..Settings::default() });
    let mut six = world.node_with("six", bound_to(Ipv6Addr::UNSPECIFIED.into()));
    four.join(&both.addr());
    let port = both.addr().as_ip().unwrap().port();
    six.join(&SocketAddr::from((Ipv6Addr::LOCALHOST, port)).into());
    for member in [&mut both, &mut four, &mut six] {
        member.wait_for_members(3);
    }
}

/// A stream still reaches the other node, so it joins.
fn a_node_on_ipv4_alone_warns_that_it_cannot_send_to_ipv6(world: &World) {
    let six = world.node("six");
    let bind = Some(bind_addr(Ipv4Addr::LOCALHOST).into());
    let mut four = world.node_with("four", Settings { bind, ..Settings::default() });
    four.join(&six.addr());
    while four.handle.stats().unreachable_families == 0 {
        four.events.next().expect("an event, and not the end");
    }
    let advice = format!("listens on IPv4 only, at {}; bind it to [::]", four.addr());
    assert_eq!(log::lines_with("WARN", &advice), 1);
}

/// Binds any port of this address. Others reach the node at 127.0.0.1.
fn bound_to(ip: IpAddr) -> Settings {
    let bind = Some(SocketAddr::from((ip, 0)).into());
    Settings { bind, advertised: Some(Ipv4Addr::LOCALHOST.into()), ..Settings::default() }
}
