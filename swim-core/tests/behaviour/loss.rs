//! Reports of packet loss. `sim sweep --class h` checks that they name the right members.

use std::time::Duration;

use swim_codec::Header;
use swim_core::{Node, REGISTER_BYTES_MAX, REGISTERS_MAX, RegisterError};

use crate::world::World;

const MINUTE: Duration = Duration::from_secs(60);

/// Returns four members after `m1` has lost about 40 % of its datagrams for three minutes.
fn with_a_lossy_member(prepare: impl FnOnce(&mut World)) -> World {
    let mut world = World::joined(4);
    prepare(&mut world);
    let (lossy, mut random) = (world.node(1).local().name().id(), 1_u64);
    world.drops = Box::new(move |datagram| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        Header::claimed_sender(datagram) == Some(lossy) && (random >> 33) % 10 < 4
    });
    world.pass(3 * MINUTE);
    world
}

fn report_loss(world: &mut World) {
    world.nodes.values_mut().for_each(Node::report_loss);
}

fn lossy_at(world: &mut World, port: u16) -> Vec<String> {
    world.node(port).lossy_members().map(|member| member.name().to_string()).collect()
}

#[test]
fn all_members_see_the_lossy_one_which_alone_estimates_its_loss() {
    let mut world = with_a_lossy_member(report_loss);
    for port in 1..=4 {
        assert_eq!(lossy_at(&mut world, port), ["m1"]);
    }
    assert!(world.node(1).packet_loss().is_some_and(|share| (0.2..0.6).contains(&share)));
    assert_eq!(world.node(2).packet_loss(), Some(0.0));
    assert_eq!(world.node(2).member("m1").map(|member| member.listed_registers().count()), Some(0));
}

#[test]
fn a_node_that_was_not_asked_to_report_its_loss_is_never_named() {
    let mut world = with_a_lossy_member(|world| (2..=4).for_each(|port| world.node(port).report_loss()));
    assert_eq!((world.node(1).packet_loss(), lossy_at(&mut world, 2)), (None, vec![]));
}

#[test]
fn the_report_takes_no_room_from_the_registers_of_the_application() {
    let mut world = with_a_lossy_member(report_loss);
    for number in 0..REGISTERS_MAX {
        world.set(1, &format!("key{number}"), b"value");
    }
    let now = world.now;
    assert_eq!(world.node(1).set(now, "another", b""), Err(RegisterError::Full));
    world.pass(MINUTE);
    for port in 1..=4 {
        let registers = world.node(port).member("m1").map(|member| member.listed_registers().count());
        assert_eq!(registers, Some(REGISTERS_MAX), "at m{port}");
    }
}

/// Returns a lossy member whose registers have room for this many bytes, beside the 8 bytes of its report.
fn with_free_bytes(free: usize) -> World {
    let mut world = with_a_lossy_member(report_loss);
    for number in 0..16 {
        // With its key, each of the others takes a sixteenth of the room.
        let len = REGISTER_BYTES_MAX / 16 - 2 - if number == 0 { 8 + free } else { 0 };
        world.set(1, &format!("{number:02}"), &vec![0; len]);
    }
    assert!(world.node(1).is_lossy());
    world
}

#[test]
fn a_register_that_is_too_large_anyway_does_not_withdraw_the_report() {
    let mut world = with_free_bytes(10);
    let (now, version) = (world.now, world.node(1).version());
    assert_eq!(world.node(1).set(now, "k", &[0; 18]), Err(RegisterError::Full));
    assert!(world.node(1).is_lossy());
    assert_eq!(world.node(1).version(), version);
}

#[test]
fn the_report_is_withdrawn_for_a_new_or_longer_value_that_then_just_fits() {
    for (key, len) in [("k", 17), ("00", REGISTER_BYTES_MAX / 16 - 2)] {
        let mut world = with_free_bytes(10);
        world.set(1, key, &vec![0; len]);
        assert!(!world.node(1).is_lossy(), "{key}");
    }
}

#[test]
fn a_restored_node_does_not_repeat_its_report() {
    let mut world = with_a_lossy_member(report_loss);
    let snapshot = world.stop(1).snapshot();
    world.restore(1, 1, 11, &snapshot);
    assert!(!world.node(1).local().is_lossy());
}

#[test]
fn the_report_clears_when_the_last_peer_is_gone() {
    let mut world = with_a_lossy_member(report_loss);
    (2..=4).for_each(|port| drop(world.stop(port)));
    world.pass(5 * MINUTE);
    assert!(!world.node(1).is_lossy() && !world.node(1).local().is_lossy());
}
