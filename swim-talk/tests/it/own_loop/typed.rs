//! Typed topics have the checks and the defaults of the adapters.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swim_talk::{Bytes, CallErrorKind, CallEvent, CallOptions, Dest, Loss, SubscribeOptions, Topic};

use super::{COUNT, DOUBLE, Loop};
use crate::app::id;

#[test]
fn a_struct_with_swapped_fields_is_refused_and_both_sides_are_warned() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Transfer {
        from: u8,
        to: u8,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Swapped {
        to: u8,
        from: u8,
    }
    const SENT: Topic<Transfer> = Topic::new("transfer");
    const READ: Topic<Swapped> = Topic::new("transfer");

    let mut it = Loop::joined();
    let inbox = it.talks[0].subscribe(it.now, &[&READ], SubscribeOptions::new()).unwrap();
    let service = it.talks[0].serve(it.now, &[&READ], SubscribeOptions::new()).unwrap();
    it.run(1_000);
    let transfer = Transfer { from: 1, to: 2 };
    it.talks[1].publish_value(it.now, &SENT, &transfer).unwrap();
    it.talks[1].tell_value(it.now, Dest::One(id(0)), &SENT, &transfer).unwrap();
    it.talks[1].broadcast_value(it.now, &SENT, &transfer).unwrap();
    let call = it.talks[1].call(it.now, Dest::Any, &SENT, &transfer, CallOptions::new()).unwrap();
    it.run(500);
    for _ in 0..3 {
        assert!(matches!(it.talks[0].next_message(it.now, &inbox), Some(Err(Loss::Unreadable { .. }))));
    }
    assert!(it.talks[0].next_request(it.now, &service).is_none());
    it.run(500);
    let error = it.talks[1].next_response(it.now, &call).unwrap().unwrap_err();
    assert_eq!((error.kind(), error.topic()), (CallErrorKind::CodecError, Some("transfer")));
    assert!(it.count_warnings(0, "to \"transfer\" cannot be read") > 0);
    assert_eq!(it.count_warnings(1, "\"m0\" cannot read what this program sends"), 1);
}

#[test]
fn a_subscriber_owns_no_keys_and_a_service_runs_told_messages_but_no_published_ones() {
    let mut it = Loop::joined();
    let _inbox = it.talks[1].subscribe(it.now, &[&COUNT], SubscribeOptions::new()).unwrap();
    let service = it.talks[0].serve(it.now, &[&COUNT], SubscribeOptions::new()).unwrap();
    it.run(1_000);
    assert_eq!(it.talks[1].owners(it.now, COUNT.id(), b"key", 2), [id(0)]);
    it.talks[1].publish_value(it.now, &COUNT, &1).unwrap();
    it.talks[1].publish_value(it.now, &COUNT, &2).unwrap();
    it.talks[1].tell_value(it.now, Dest::One(id(0)), &COUNT, &3).unwrap();
    it.run(500);
    assert_eq!(it.talks[0].next_request(it.now, &service).unwrap().0, 3);
    assert!(it.talks[0].next_request(it.now, &service).is_none());
}

#[test]
fn bytes_that_are_not_a_value_are_reported_and_their_caller_gets_an_error() {
    let Loop { mut talks, now, .. } = Loop::joined();
    let talk = &mut talks[0];
    let inbox = talk.subscribe(now, &[&COUNT], SubscribeOptions::new()).unwrap();
    let service = talk.serve(now, &[&DOUBLE], SubscribeOptions::new()).unwrap();
    talk.tell(now, Dest::Any, COUNT.id(), Bytes::new()).unwrap();
    let call = talk.ask(now, Dest::Any, DOUBLE.id(), Bytes::new(), CallOptions::new()).unwrap();
    assert!(talk.next_message(now, &inbox).unwrap().unwrap_err().to_string().contains("expected u64"));
    assert!(talk.next_request(now, &service).is_none());
    assert!(matches!(talk.next_reply(now, call), Some(CallEvent::Error(..))));
    assert_eq!(talk.stats().messages_unreadable, 2);
}

#[test]
fn an_error_that_a_handler_passes_on_does_not_run_the_request_again() {
    let Loop { mut talks, now, .. } = Loop::joined();
    let talk = &mut talks[0];
    let service = talk.serve(now, &[&DOUBLE], SubscribeOptions::new()).unwrap();
    let call = talk.call(now, Dest::Any, &DOUBLE, &1, CallOptions::new()).unwrap();
    let (_, request) = talk.next_request(now, &service).unwrap();
    talk.respond(now, request, Err(CallErrorKind::Busy.into()));
    assert!(talk.next_response(now, &call).unwrap().unwrap_err().kind().may_have_run());
}

#[test]
fn the_first_response_ends_a_call_to_several_members() {
    let Loop { mut talks, now, .. } = Loop::joined();
    let talk = &mut talks[0];
    let service = talk.serve(now, &[&DOUBLE], SubscribeOptions::new()).unwrap();
    let call = talk.call(now, Dest::All, &DOUBLE, &1, CallOptions::new().acks()).unwrap();
    let (_, request) = talk.next_request(now, &service).unwrap();
    talk.respond(now, request, Ok(2));
    assert_eq!(talk.next_response(now, &call), Some(Ok((2, id(0)))));
    assert_eq!(talk.next_call_event(now, &call), None);
}

#[test]
fn a_detached_call_reaches_all_handlers_and_is_freed_however_it_ends() {
    for (responds, has_ended) in [(true, false), (false, false), (true, true)] {
        let mut it = Loop::joined();
        let services =
            [0, 1].map(|at| it.talks[at].serve(it.now, &[&DOUBLE], SubscribeOptions::new()).unwrap());
        it.run(1_000);
        // A call owns its condition, so the count shows whether it is kept.
        let witness = Arc::new(true);
        let matches = Arc::clone(&witness);
        let call = it.talks[0]
            .call(it.now, Dest::matching(&move |_| *matches), &DOUBLE, &1, CallOptions::new())
            .unwrap();
        if !has_ended {
            it.talks[0].detach(call.id());
        }
        it.run(500);
        assert_eq!(Arc::strong_count(&witness), 2);
        for (talk, service) in it.talks.iter_mut().zip(&services) {
            let (_, request) = talk.next_request(it.now, service).unwrap();
            if responds {
                talk.respond(it.now, request, Ok(2));
            }
        }
        it.run(if responds { 500 } else { 6_000 });
        if has_ended {
            it.talks[0].detach(call.id());
        }
        assert_eq!(Arc::strong_count(&witness), 1);
    }
}

#[test]
fn a_publisher_is_warned_if_its_topic_has_only_servers() {
    let mut it = Loop::joined();
    let service = it.talks[0].serve(it.now, &[&COUNT], SubscribeOptions::new()).unwrap();
    it.run(1_000);
    for count in 0..2 {
        assert_eq!(it.talks[1].publish_value(it.now, &COUNT, &count), Ok(0));
    }
    it.run(500);
    assert_eq!(it.talks[0].next_delivery(it.now, service.id()), None);
    assert_eq!(it.count_warnings(1, "\"count\" has servers and no subscriber"), 1);
}
