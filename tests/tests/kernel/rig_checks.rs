//! Checks the rig itself with numbered datagrams between sockets on two hosts.

use std::io::ErrorKind;
use std::net::UdpSocket;
use std::thread;
use std::time::Duration;

use rustix::net::sockopt::set_socket_recv_buffer_size_force;

use crate::link::{Faults, address};
use crate::rig::{Rig, now};

const PORT: u16 = 9;
/// Number of datagrams for measuring a probability.
const COUNT: u32 = 2_000;
/// Number of end markers, so that at least one arrives with any loss.
const END_MARKERS: usize = 100;
const END_MARKER: u32 = u32::MAX;
/// Longer than any datagram takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Size of the socket buffer, so that only the rig drops datagrams.
const BUFFER: usize = 16 << 20;
/// Content after the number, which can be damaged.
const BODY: [u8; 32] = [0x55; 32];

type Check = fn(&mut Rig);

pub(crate) const CHECKS: &[(&str, Check)] = &[
    (
        "a_reliable_link_loses_duplicates_and_corrupts_nothing",
        a_reliable_link_loses_duplicates_and_corrupts_nothing,
    ),
    ("the_loss_is_as_configured_in_each_direction", the_loss_is_as_configured),
    ("delayed_packets_arrive_no_sooner_and_jitter_changes_the_order", delayed_packets_arrive_no_sooner),
    ("packets_are_duplicated_and_corrupted_as_configured", packets_are_duplicated_and_corrupted),
    ("a_cut_is_silent_and_cuts_one_direction", a_cut_is_silent_and_cuts_one_direction),
    ("a_blocked_sender_gets_an_error", a_blocked_sender_gets_an_error),
    ("an_unplugged_host_gets_nothing_until_it_is_plugged_in", an_unplugged_host_gets_nothing),
];

fn a_reliable_link_loses_duplicates_and_corrupts_nothing(rig: &mut Rig) {
    let wire = Wire::between(rig, 0, 1);
    let arrived = wire.send_many();
    assert_eq!(arrived.order, (0..COUNT).collect::<Vec<_>>());
    assert_eq!(arrived.damaged, 0);
}

/// Within six standard deviations.
fn the_loss_is_as_configured(rig: &mut Rig) {
    rig.lose(300);
    for (from, to) in [(0, 1), (1, 0)] {
        let arrived = Wire::between(rig, from, to).send_many();
        let lost = COUNT as usize - arrived.order.len();
        assert!((477..=723).contains(&lost), "{lost} of {COUNT} lost instead of 600");
    }
}

fn delayed_packets_arrive_no_sooner(rig: &mut Rig) {
    let delay = Duration::from_millis(60);
    rig.faults(Faults { delay, ..Faults::default() });
    let wire = Wire::between(rig, 0, 1);
    let sent = now();
    wire.send(0);
    assert_eq!(wire.receive(), 0);
    assert!(now() - sent >= delay, "too early");

    rig.faults(Faults { delay, jitter: delay / 2, ..Faults::default() });
    let sent = now();
    (0..COUNT).for_each(|number| wire.send(number));
    let mut order = vec![wire.receive()];
    assert!(now() - sent >= delay / 2, "too early");
    order.extend((1..COUNT).map(|_| wire.receive()));
    assert!(!order.is_sorted(), "no packet overtakes another");
    order.sort_unstable();
    assert_eq!(order, (0..COUNT).collect::<Vec<_>>());
}

/// Within six standard deviations.
fn packets_are_duplicated_and_corrupted(rig: &mut Rig) {
    rig.faults_between(0, 1, Faults { doubled: 200, damaged: 100, ..Faults::default() });
    let arrived = Wire::between(rig, 0, 1).send_many();
    let doubled = arrived.order.len() + arrived.damaged - COUNT as usize;
    assert!((293..=507).contains(&doubled), "{doubled} of {COUNT} doubled instead of 400");
    assert!((152..=328).contains(&arrived.damaged), "{} damaged instead of 240", arrived.damaged);
    let back = Wire::between(rig, 1, 0).send_many();
    assert_eq!((back.order.len(), back.damaged), (COUNT as usize, 0), "the other direction is clear");
}

fn a_cut_is_silent_and_cuts_one_direction(rig: &mut Rig) {
    rig.cut(0, 1);
    let (there, back) = (Wire::between(rig, 0, 1), Wire::between(rig, 1, 0));
    back.send(7);
    assert_eq!(back.receive(), 7);
    there.send(1);
    // Packets keep their order, so the earlier one has been dropped by now.
    let aside = Wire::between(rig, 0, 2);
    aside.send(2);
    assert_eq!(aside.receive(), 2);
    assert_eq!(there.try_receive(), None);
    rig.heal();
    there.send(3);
    assert_eq!(there.receive(), 3);
}

fn a_blocked_sender_gets_an_error(rig: &mut Rig) {
    rig.block(0);
    let wire = Wire::between(rig, 0, 1);
    let refused = wire.sender.send_to(&[0], (address(1), PORT)).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::PermissionDenied);
    rig.heal();
    wire.send(1);
    assert_eq!(wire.receive(), 1);
}

fn an_unplugged_host_gets_nothing(rig: &mut Rig) {
    let wire = Wire::between(rig, 0, 1);
    rig.unplug(1);
    wire.send(1);
    let aside = Wire::between(rig, 0, 2);
    aside.send(2);
    assert_eq!(aside.receive(), 2);
    rig.plug_in(1);
    wire.send(3);
    assert_eq!(wire.receive(), 3);
}

/// Two sockets on two hosts.
struct Wire {
    sender: UdpSocket,
    receiver: UdpSocket,
    to: usize,
}

/// Datagrams that arrived before the end marker.
#[derive(Default)]
struct Arrived {
    /// Numbers of the intact datagrams.
    order: Vec<u32>,
    damaged: usize,
}

impl Wire {
    fn between(rig: &Rig, from: usize, to: usize) -> Self {
        let socket = |host: usize, port: u16| {
            rig.host(host).run(move || UdpSocket::bind((address(host), port))).expect("the host's address")
        };
        let receiver = socket(to, PORT);
        set_socket_recv_buffer_size_force(&receiver, BUFFER).expect("root may");
        receiver.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        Self { sender: socket(from, 0), receiver, to }
    }

    fn send(&self, number: u32) {
        let datagram = [&number.to_be_bytes()[..], &BODY].concat();
        self.sender.send_to(&datagram, (address(self.to), PORT)).expect("the kernel takes it");
    }

    /// Number of the next datagram, which must be intact.
    fn receive(&self) -> u32 {
        self.next().expect("a datagram arrives").expect("as it was sent")
    }

    fn try_receive(&self) -> Option<u32> {
        self.receiver.set_nonblocking(true).expect("a socket");
        let next = self.next();
        self.receiver.set_nonblocking(false).expect("a socket");
        next.and_then(Result::ok)
    }

    /// The next datagram, if any: its number, or an error if it is damaged.
    fn next(&self) -> Option<Result<u32, ()>> {
        let mut buffer = [0; 64];
        let length = tests::uninterrupted(|| self.receiver.recv(&mut buffer)).ok()?;
        let (number, body) = buffer[..length].split_first_chunk::<4>().expect("nothing gets shorter");
        let number = u32::from_be_bytes(*number);
        let is_whole = body == BODY && (number < COUNT || number == END_MARKER);
        Some(if is_whole { Ok(number) } else { Err(()) })
    }

    fn send_many(&self) -> Arrived {
        thread::scope(|scope| {
            scope.spawn(|| {
                (0..COUNT).for_each(|number| self.send(number));
                (0..END_MARKERS).for_each(|_| self.send(END_MARKER));
            });
            let mut arrived = Arrived::default();
            loop {
                match self.next().expect("an end marker arrives") {
                    Ok(END_MARKER) => return arrived,
                    Ok(number) => arrived.order.push(number),
                    Err(()) => arrived.damaged += 1,
                }
            }
        })
    }
}
