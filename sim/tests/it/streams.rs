//! Streams between machines, with an idealized kernel and one like Linux.

use std::collections::BTreeMap;

use sim::{Arrival, Cluster, Kernel, Link, NodeId};
use swim_core::{Instant, StreamId};

use crate::toy::{Received, Toy, addr, arrivals, idle, ms};

/// Connects two nodes with these kernels.
fn connected(kernel: Kernel) -> (Cluster<Toy>, [NodeId; 2], StreamId, StreamId) {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_kernel(kernel);
    let dialed = cluster.with(a, |toy, _| toy.connect(addr(1))).unwrap();
    cluster.run_for(ms(10));
    let accepted = cluster.events().iter().find_map(|seen| match seen.event {
        Received::Stream(stream @ StreamId::Accepted(_), _) => Some(stream),
        _ => None,
    });
    (cluster, [a, b], dialed, accepted.unwrap())
}

fn data(bytes: &[u8]) -> Arrival {
    Arrival::Data(bytes.to_vec())
}

#[test]
fn an_accepted_stream_has_the_ip_of_its_peer_but_not_the_port() {
    let (cluster, [a, b], ..) = connected(Kernel::Kind);
    assert_eq!(arrivals(&cluster, a), [Arrival::Connected]);
    let [Arrival::Accepted { from }] = &arrivals(&cluster, b)[..] else { panic!("not accepted") };
    assert_eq!(from.as_ip().unwrap().ip(), addr(0).as_ip().unwrap().ip());
    assert_ne!(*from, addr(0));
}

#[test]
fn a_finished_exchange_ends_on_both_sides() {
    let (mut cluster, [a, b], dialed, accepted) = connected(Kernel::Kind);
    cluster.with(a, |toy, _| {
        toy.write(dialed, b"what is new?");
        toy.finish(dialed);
    });
    cluster.run_for(ms(10));
    assert_eq!(arrivals(&cluster, a)[1..], [Arrival::Written]);
    assert_eq!(arrivals(&cluster, b)[1..], [data(b"what is new?"), Arrival::Finished]);
    cluster.with(b, |toy, _| toy.write(accepted, b"nothing"));
    cluster.run_for(ms(10));
    cluster.with(b, |toy, _| toy.finish(accepted));
    cluster.run_for(ms(10));
    assert_eq!(arrivals(&cluster, a)[2..], [data(b"nothing"), Arrival::Finished]);
    assert_eq!(arrivals(&cluster, b)[3..], [Arrival::Written]);
    assert_eq!(cluster.violation(), None);
}

#[test]
fn a_long_write_arrives_in_pieces_and_in_order_despite_loss() {
    let (mut cluster, [a, b], dialed, _) = connected(Kernel::Kind);
    cluster.network.set_links(Link { loss: 0.5, ..Link::default() });
    let long: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    cluster.with(a, |toy, _| toy.write(dialed, &long));
    cluster.run_for(ms(20_000));
    let pieces =
        cluster.events().iter().filter(|seen| matches!(seen.event, Received::Stream(_, Arrival::Data(_))));
    assert!(pieces.count() > 3);
    assert_eq!(arrivals(&cluster, b)[1..], [data(&long)]);
    assert_eq!(arrivals(&cluster, a)[1..], [Arrival::Written]);
}

#[test]
fn an_abort_fails_at_the_peer_and_drops_data_in_flight() {
    let (mut cluster, [a, b], dialed, _) = connected(Kernel::Kind);
    cluster.with(a, |toy, _| {
        toy.write(dialed, b"never mind");
        toy.abort(dialed);
    });
    cluster.run_for(ms(10));
    assert_eq!(arrivals(&cluster, a)[1..], []);
    assert_eq!(arrivals(&cluster, b)[1..], [Arrival::Failed]);
}

#[test]
fn a_connection_to_an_unused_address_or_a_crashed_node_is_refused() {
    for (to, is_paused) in [(9, false), (1, false), (1, true)] {
        let (mut cluster, [a, b]) = idle(1);
        if is_paused {
            cluster.pause(b);
        }
        cluster.crash(b);
        cluster.with(a, |toy, _| toy.connect(addr(to)));
        cluster.run_for(ms(10));
        assert_eq!(arrivals(&cluster, a), [Arrival::Failed], "{to}, paused: {is_paused}");
    }
}

#[test]
fn a_crash_fails_streams_at_the_peers_only() {
    let (mut cluster, [a, b], dialed, _) = connected(Kernel::Kind);
    cluster.with(a, |toy, _| toy.write(dialed, b"last words"));
    cluster.crash(a);
    cluster.restart(a, Toy::idle);
    cluster.run_for(ms(10));
    assert_eq!(arrivals(&cluster, a), [Arrival::Connected]);
    assert_eq!(arrivals(&cluster, b)[1..], [Arrival::Failed]);
}

#[test]
fn a_stream_outlives_a_short_partition() {
    let (mut cluster, [a, b], dialed, _) = connected(Kernel::Kind);
    cluster.network.isolate(b);
    cluster.with(a, |toy, _| toy.write(dialed, b"patience"));
    cluster.run_for(ms(5000));
    assert_eq!(arrivals(&cluster, b)[1..], []);
    cluster.network.repair();
    cluster.run_for(ms(1000));
    assert_eq!(arrivals(&cluster, b)[1..], [data(b"patience")]);
    assert_eq!(arrivals(&cluster, a)[1..], [Arrival::Written]);
}

#[test]
fn a_long_partition_fails_a_stream_at_both_ends() {
    let (mut cluster, [a, b], dialed, _) = connected(Kernel::Kind);
    cluster.network.isolate(b);
    cluster.with(a, |toy, _| toy.write(dialed, b"patience"));
    cluster.run_for(ms(12_000));
    assert_eq!(arrivals(&cluster, a)[1..], [Arrival::Failed]);
    assert_eq!(arrivals(&cluster, b)[1..], [Arrival::Failed]);
}

#[test]
fn a_connection_across_a_partition_fails_after_a_timeout() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.partition(&[&[a], &[b]]);
    cluster.with(a, |toy, _| toy.connect(addr(1)));
    cluster.run_for(ms(9000));
    assert_eq!(arrivals(&cluster, a), []);
    cluster.run_for(ms(3000));
    assert_eq!(arrivals(&cluster, a), [Arrival::Failed]);
    assert_eq!(arrivals(&cluster, b), []);
}

#[test]
fn misuse_of_a_stream_stops_the_run() {
    let breach = |command: fn(&mut Toy, StreamId)| {
        let (mut cluster, [a, _], dialed, _) = connected(Kernel::Kind);
        cluster.with(a, |toy, _| command(toy, dialed));
        let violation = cluster.violation().expect("no violation");
        assert_eq!((violation.rule, violation.node), ("contract", a));
        cluster.run_for(ms(10));
        assert_eq!(cluster.now(), Instant::ZERO + ms(10));
    };
    breach(|toy, _| toy.write(StreamId::Dialed(99), b"who?"));
    breach(|toy, stream| {
        toy.write(stream, b"one");
        toy.write(stream, b"two");
    });
    breach(|toy, stream| {
        toy.finish(stream);
        toy.write(stream, b"oh, and");
    });
    breach(|toy, stream| {
        toy.abort(stream);
        toy.finish(stream);
    });
    breach(|toy, _| {
        let stream = toy.connect(addr(1));
        toy.write(stream, b"hasty");
    });
}

#[test]
fn streams_of_a_killed_process_finish_and_fail_at_the_second_write() {
    let (mut cluster, [a, b], dialed, _) = connected(Kernel::Linux);
    cluster.crash(b);
    cluster.restart(b, Toy::idle);
    cluster.run_for(ms(60_000));
    assert_eq!(arrivals(&cluster, a)[1..], [Arrival::Finished]);
    cluster.with(a, |toy, _| toy.write(dialed, b"are you there?"));
    cluster.run_for(ms(60_000));
    assert_eq!(arrivals(&cluster, a)[2..], [Arrival::Written]);
    cluster.with(a, |toy, _| toy.write(dialed, b"hello?"));
    cluster.run_for(ms(1));
    assert_eq!(arrivals(&cluster, a)[3..], [Arrival::Failed]);
    assert!(matches!(arrivals(&cluster, b)[..], [Arrival::Accepted { .. }]));
    assert_eq!(cluster.violation(), None);
}

#[test]
fn data_of_a_killed_process_arrives_as_far_as_its_kernel_had_buffered_it() {
    let (mut cluster, [a, b], dialed, _) = connected(Kernel::Linux);
    cluster.with(a, |toy, _| toy.write(dialed, &[7; 1_000_000]));
    cluster.crash(a);
    cluster.run_for(ms(10));
    let [_, Arrival::Data(bytes), Arrival::Finished] = &arrivals(&cluster, b)[..] else { panic!("no end") };
    assert_eq!(bytes.len(), 256 << 10);
}

#[test]
fn a_write_completes_when_the_kernel_has_buffered_it() {
    let (mut cluster, [a, b], dialed, _) = connected(Kernel::Linux);
    cluster.network.isolate(b);
    for _ in 0..2 {
        cluster.with(a, |toy, _| toy.write(dialed, &[7; 100_000]));
        cluster.run_for(ms(1));
    }
    assert_eq!(arrivals(&cluster, a)[1..], [Arrival::Written, Arrival::Written]);
    cluster.with(a, |toy, _| toy.write(dialed, &[7; 100_000]));
    cluster.run_for(ms(1_000));
    assert_eq!(arrivals(&cluster, a)[3..], []);
    cluster.network.repair();
    cluster.run_for(ms(3_000));
    assert_eq!(arrivals(&cluster, a)[3..], [Arrival::Written]);
    assert_eq!(arrivals(&cluster, b)[1..], [data(&[7; 300_000])]);
}

#[test]
fn streams_resume_at_different_times_after_a_partition() {
    let (mut cluster, [a, b], first, _) = connected(Kernel::Linux);
    let streams: Vec<_> = (0..9).map(|_| cluster.with(a, |toy, _| toy.connect(addr(1))).unwrap()).collect();
    cluster.run_for(ms(10));
    cluster.network.isolate(b);
    for stream in streams.into_iter().chain([first]) {
        cluster.with(a, |toy, _| toy.write(stream, b"patience"));
    }
    cluster.run_for(ms(20_000));
    cluster.network.repair();
    let repaired = cluster.now();
    cluster.run_for(ms(20_000));
    let mut went_on = BTreeMap::new();
    for seen in cluster.events() {
        if let Received::Stream(stream, Arrival::Data(_)) = seen.event {
            went_on.entry(stream).or_insert(seen.at.since(repaired));
        }
    }
    assert_eq!(went_on.len(), 10);
    assert!(went_on.values().any(|after| *after < ms(5_000)), "{went_on:?}");
    assert!(went_on.values().any(|after| *after > ms(5_000)), "{went_on:?}");
}

#[test]
fn a_writer_times_out_after_a_quarter_of_an_hour_and_its_peer_fails_at_the_next_write() {
    let (mut cluster, [a, b], dialed, accepted) = connected(Kernel::Linux);
    cluster.network.isolate(b);
    cluster.with(a, |toy, _| toy.write(dialed, b"patience"));
    cluster.run_for(ms(16 * 60_000));
    cluster.network.repair();
    cluster.run_for(ms(600_000));
    assert_eq!(arrivals(&cluster, a)[1..], [Arrival::Written, Arrival::Failed]);
    assert_eq!(arrivals(&cluster, b)[1..], []);
    cluster.with(b, |toy, _| toy.write(accepted, b"what is new?"));
    cluster.run_for(ms(10));
    assert_eq!(arrivals(&cluster, b)[1..], [Arrival::Written, Arrival::Failed]);
}

#[test]
fn a_blocked_writer_fails_after_a_partition_if_the_reader_has_aborted() {
    let (mut cluster, [a, b], dialed, accepted) = connected(Kernel::Linux);
    cluster.network.set_links(Link { latency: ms(10)..=ms(10), ..Link::default() });
    // More than the send buffer of this link.
    cluster.with(a, |toy, _| toy.write(dialed, &vec![7; 3_000_000]));
    while arrivals(&cluster, b).len() < 2 {
        cluster.run_for(ms(1));
    }
    cluster.network.isolate(b);
    cluster.with(b, |toy, _| toy.abort(accepted));
    cluster.run_for(ms(10_000));
    assert_eq!(arrivals(&cluster, a)[1..], []);
    cluster.network.repair();
    cluster.run_for(ms(20_000));
    assert_eq!(arrivals(&cluster, a)[1..], [Arrival::Failed]);
}
