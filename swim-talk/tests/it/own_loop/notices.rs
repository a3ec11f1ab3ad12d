//! Notices tell a loop all that it needs, and no queue grows if it ignores them.

use std::collections::BTreeMap;
use std::iter::from_fn;

use swim_core::{Instant, Machine as _, Name};
use swim_talk::internal::TalkInternals as _;
use swim_talk::{
    Bytes, CallOptions, Dest, LockError, LockSettings, Notice, Raw, RawResponse, SendError, StoreConfig,
    StoreWrite, SubscribeOptions, Topic, VoterRecord,
};

use super::{COUNT, DOUBLE, Loop, talk};
use crate::app::{for_each_seed, id, ms};

#[test]
fn a_loop_that_takes_some_items_for_each_notice_gets_all() {
    for_each_seed(60, |_, rng| {
        let mut it = Loop::joined();
        let options = SubscribeOptions::new().max_active(rng.number(1..=4).try_into().unwrap());
        let service = it.talks[0].serve(it.now, &[&DOUBLE], options).unwrap();
        let inbox = it.talks[0].subscribe(it.now, &[&COUNT], options).unwrap();
        it.run(1_000);
        let sender = usize::from(rng.number(0..=3) > 0);
        let mut calls = BTreeMap::new();
        let (mut sent, mut received) = (0, 0);
        for turn in 0..400 {
            for _ in 0..if turn < 10 { rng.number(0..=6) } else { 0 } {
                let call =
                    it.talks[sender].call(it.now, Dest::Any, &DOUBLE, &sent, CallOptions::new()).unwrap();
                calls.insert(call.id(), (call, sent));
                assert_eq!(it.talks[sender].publish_value(it.now, &COUNT, &sent), Ok(1));
                sent += 1;
            }
            it.run(10);
            for notice in [it.news(0), it.news(1)].concat() {
                match notice {
                    Notice::Readable(id) if id == service.id() => {
                        if let Some((value, request)) = it.talks[0].next_request(it.now, &service) {
                            it.talks[0].respond(it.now, request, Ok(2 * value));
                        }
                    }
                    Notice::Readable(id) if id == inbox.id() => {
                        for _ in 0..rng.number(1..=2) {
                            if let Some(message) = it.talks[0].next_message(it.now, &inbox) {
                                assert_eq!(message.unwrap().0, received);
                                received += 1;
                            }
                        }
                    }
                    Notice::Reply(call) => {
                        let (call, value) = calls.remove(&call).expect("an open call");
                        assert_eq!(
                            it.talks[sender].next_response(it.now, &call),
                            Some(Ok((2 * value, id(0))))
                        );
                    }
                    other => panic!("{other:?}"),
                }
            }
        }
        assert_eq!((received, calls.len()), (sent, 0));
    });
}

#[test]
fn a_new_inbox_and_a_new_call_are_ready_without_a_first_read() {
    let (mut talk, now) = (talk(0), Instant::ZERO);
    let service = talk.serve(now, &[&DOUBLE], SubscribeOptions::new()).unwrap();
    let call = talk.call(now, Dest::Any, &DOUBLE, &1, CallOptions::new()).unwrap();
    assert_eq!(talk.poll_ready(), Some(service.id().number()));
    let (_, request) = talk.next_request(now, &service).unwrap();
    talk.respond(now, request, Ok(2));
    assert_eq!(talk.poll_ready(), Some(call.id().number()));
}

#[test]
fn an_ignored_queue_stays_bounded_and_keeps_what_is_still_unread() {
    let (mut talk, now) = (talk(0), Instant::ZERO);
    let unread = talk.subscribe(now, &[&COUNT], SubscribeOptions::new()).unwrap();
    talk.tell_value(now, Dest::Any, &COUNT, &1).unwrap();
    let service = talk.serve(now, &[&DOUBLE], SubscribeOptions::new()).unwrap();
    for round in 0..5_000 {
        let call = talk.call(now, Dest::One(id(0)), &DOUBLE, &1, CallOptions::new()).unwrap();
        while let Some((_, request)) = talk.next_request(now, &service) {
            if round % 2 == 0 {
                talk.respond(now, request, Ok(2));
            }
        }
        talk.cancel(now, call.id());
        talk.handle_timeout(now);
    }
    let numbers: Vec<u64> = from_fn(|| talk.poll_ready()).collect();
    assert!(numbers.len() < 8_200, "{}", numbers.len());
    assert_eq!(numbers[0], unread.id().number());
    assert!(talk.next_warning().unwrap().contains("call `poll_notice`"));
}

#[test]
fn any_number_of_senders_that_one_turn_wakes_is_reported() {
    let mut talk = talk(0);
    for round in 0..3 {
        let now = Instant::ZERO + ms(round * 10_000);
        let waiting: Vec<u64> = (0..10_000).map(|_| talk.wait_for_room(now, COUNT.id())).collect();
        talk.handle_timeout(now + ms(9_000));
        talk.handle_timeout(now + ms(9_000));
        assert!(from_fn(|| talk.poll_ready()).eq(waiting));
    }
}

#[test]
fn a_notice_of_a_command_ends_the_sleep_of_the_loop() {
    let mut it = Loop::joined();
    let inbox = it.talks[0].subscribe(it.now, &[&COUNT], SubscribeOptions::new()).unwrap();
    it.run(1_000);
    it.talks[0].tell_value(it.now, Dest::Any, &COUNT, &1).unwrap();
    assert_eq!(it.talks[0].poll_timeout(), Some(it.now));
    it.turn(0);
    assert!(matches!(it.news(0)[..], [Notice::Readable(id)] if id == inbox.id()));
    assert!(it.talks[0].poll_timeout() > Some(it.now), "an inbox that is left unread lets it sleep");
}

#[test]
fn a_sender_that_meets_backpressure_gets_one_notice_of_room() {
    const BULK: Topic<Bytes, (), Raw> = Topic::new("bulk");
    let mut it = Loop::joined();
    let inbox = it.talks[0].subscribe(it.now, &[&BULK], SubscribeOptions::new().max_messages(20)).unwrap();
    it.run(1_000);
    let body = Bytes::from(vec![0; 100_000]);
    let results: Vec<_> = (0..30).map(|_| it.talks[0].publish_value(it.now, &BULK, &body)).collect();
    assert_eq!(results[20], Err(SendError::Full));
    while it.talks[0].next_message(it.now, &inbox).is_some() {}
    it.run(10);
    assert!(matches!(it.news(0)[..], [Notice::RoomToSend(topic)] if topic == BULK.id()));
    assert_eq!(it.talks[0].publish_value(it.now, &BULK, &body), Ok(1));
}

#[test]
fn a_handler_learns_of_room_for_its_next_part_and_of_a_cancellation() {
    let mut it = Loop::joined();
    let talk = &mut it.talks[0];
    let service = talk.serve(it.now, &[&DOUBLE], SubscribeOptions::new()).unwrap();
    let call = talk.call(it.now, Dest::Any, &DOUBLE, &1, CallOptions::new().in_parts()).unwrap();
    let request = talk.next_request(it.now, &service).unwrap().1.id();
    assert!(talk.next_request(it.now, &service).is_none());
    while talk.has_room(request) {
        talk.answer(it.now, request, RawResponse::Part(vec![0; 100_000].into())).unwrap();
    }
    talk.wait_to_answer(request);
    while talk.next_call_event(it.now, &call).is_some() {}
    it.run(10);
    assert!(matches!(it.news(0)[..], [Notice::RoomToAnswer(id)] if id == request));
    it.talks[0].cancel(it.now, call.id());
    it.run(10);
    assert!(matches!(it.news(0)[..], [Notice::Cancelled(id)] if id == request));
}

#[test]
fn stores_channels_and_flushes_have_notices_and_the_calls_of_the_store_have_none() {
    let mut it = Loop::joined();
    it.talks[0].open_store(it.now, StoreConfig::new(), StoreWrite::new().set("a", "1")).unwrap();
    it.run(1_000);
    it.talks[1].open_store(it.now, StoreConfig::new(), StoreWrite::new()).unwrap();
    assert!(it.talks[1].wait_for_stores().unwrap().is_some());
    it.run(2_000);
    assert!(matches!(it.news(1)[..], [Notice::StoresProgressed]));

    it.talks[1].watch_store("").unwrap();
    it.run(10);
    assert!(matches!(&it.news(1)[..], [Notice::StoreChanged { change, .. }] if change.member == id(0)));
    it.talks[0].write_store(it.now, StoreWrite::new().set("a", "2")).unwrap();
    let started = it.talks[0].flush(it.now, ms(2_000));
    it.run(2_000);
    assert!(matches!(it.news(1)[..], [Notice::StoreChanged { .. }]));
    assert!(matches!(it.news(0)[..], [Notice::Flushed { flush, result: Ok(()) }] if flush == started));

    it.talks[0].set_state(it.now, "mode", b"drain").unwrap();
    it.run(2_000);
    assert!(matches!(it.news(1)[..], [Notice::ChannelsChanged]));
}

/// Returns members of which the first one votes, with this content of its file.
fn with_voter(file: Option<&[u8]>) -> Loop {
    let mut it = Loop::joined();
    let settings = LockSettings::new(["m0"], ms(1_000)).unwrap();
    let record = VoterRecord::load(&settings, &Name::new("m0").unwrap(), file).unwrap();
    it.talks[0].open_locks(it.now, settings.clone(), Some(record), ms(1)).unwrap();
    it.talks[1].open_locks(it.now, settings, None, ms(1)).unwrap();
    it
}

fn records(it: &mut Loop) -> Vec<VoterRecord> {
    let record = |notice| if let Notice::SaveVoterRecord(record) = notice { Some(record) } else { None };
    it.take(0).into_iter().filter_map(record).collect()
}

#[test]
fn a_lock_is_granted_listed_and_lost_by_notices_also_after_a_restart() {
    let mut file = None;
    let mut last_token = 0;
    for _ in 0..2 {
        let mut it = with_voter(file.as_deref());
        it.run(2_000);
        let [record] = records(&mut it).try_into().unwrap();
        it.talks[0].on_voter_record_written(it.now, Some(&record));
        file = Some(record.encode());

        let own = it.talks[1].claim_lock(it.now, "job", None).unwrap();
        it.run(3_000);
        let [Notice::Granted { claim, token }] = it.news(1)[..] else { panic!("no grant") };
        assert!(claim == own && token > last_token);
        last_token = token;
        it.talks[1].list_locks(it.now).unwrap();
        it.run(3_000);
        assert!(
            matches!(&it.news(1)[..], [Notice::LocksListed { result: Ok(locks), .. }] if locks.len() == 1)
        );
        it.talks[1].on_host_suspended(it.now);
        it.run(10);
        assert!(matches!(it.news(1)[..], [Notice::ClaimEnded { error: LockError::Lost, .. }]));
    }
}

#[test]
fn a_record_that_is_not_saved_is_named_and_a_failed_write_is_repeated_after_a_pause() {
    let mut it = with_voter(None);
    it.run(25_000);
    assert_eq!(it.count_warnings(0, "call `on_voter_record_written`"), 1);
    assert_eq!(records(&mut it).len(), 1);
    it.talks[0].on_voter_record_written(it.now, None);
    it.run(900);
    assert_eq!(records(&mut it).len(), 0);
    it.run(200);
    assert_eq!(records(&mut it).len(), 1);
}

#[test]
fn a_leave_ends_each_claim_once_and_warns_of_what_it_drops() {
    let mut it = with_voter(None);
    it.talks[1].claim_lock(it.now, "job", None).unwrap();
    let _service = it.talks[1].serve(it.now, &[&DOUBLE], SubscribeOptions::new()).unwrap();
    it.talks[1].tell_value(it.now, Dest::Any, &DOUBLE, &1).unwrap();
    it.talks[1].leave_within(it.now, ms(100));
    it.run(20_000);
    assert_eq!(it.talks[1].poll_timeout(), None);
    assert_eq!(it.count_warnings(1, "no handler has begun"), 1);
    assert_eq!(it.news(1).iter().filter(|notice| matches!(notice, Notice::ClaimEnded { .. })).count(), 1);
}
