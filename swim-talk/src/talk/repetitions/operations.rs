//! The operations. Each is brought to a point at which both members hold state for it, and is ended there.

use alloc::format;
use alloc::vec::Vec;
use core::iter;
use core::time::Duration;

use bytes::Bytes;

use super::world::{ACTOR, End, MESSAGES_MAX, NEWS, PEER, SERVICE, TICK, World, id, serve, subscribe};
use crate::{
    CallErrorKind, CallEvent, CallId, CallOptions, ClaimState, Delivery, Dest, InboxId, RawResponse,
    RequestId, SendError, StoreWrite, TopicId, TraceContext,
};

const PART: usize = 64 << 10;

fn bytes(len: usize) -> Bytes {
    alloc::vec![7; len].into()
}

fn timeout(end: End) -> Duration {
    if end == End::Timeout { Duration::from_secs(1) } else { Duration::from_secs(3_000) }
}

/// For a call whose topic the next process of its member does not serve. After a leave, it would wait until its deadline.
fn without_next_handler(end: End) -> CallOptions {
    let options = CallOptions::new().timeout(timeout(end));
    if end == End::Leave(PEER) { options.wait_for_handler(Duration::from_secs(30)) } else { options }
}

fn take_requests(world: &mut World, inbox: InboxId) -> Vec<RequestId> {
    let request = |delivery| match delivery {
        Delivery::Message(message) => message.request().map(|request| request.id()),
        _ => None,
    };
    world.read(inbox).into_iter().filter_map(request).collect()
}

fn await_requests(world: &mut World, inbox: InboxId, count: usize) -> Vec<RequestId> {
    let mut requests = Vec::new();
    world.until(|world| {
        requests.extend(take_requests(world, inbox));
        requests.len() >= count
    });
    requests
}

fn answer(world: &mut World, requests: &[RequestId], response: &RawResponse) {
    for &request in requests {
        // The caller may have ended it.
        let _closed = world.with(PEER, |talk, now| talk.answer(now, request, response.clone()));
    }
}

/// Reads an inbox, and responds to its requests.
pub(super) fn drain(world: &mut World, inbox: InboxId) {
    let requests = take_requests(world, inbox);
    answer(world, &requests, &RawResponse::Last(Bytes::new()));
}

fn ask(world: &mut World, to: Dest<'_>, topic: TopicId, len: usize, options: CallOptions) -> CallId {
    world.with(ACTOR, |talk, now| talk.ask(now, to, topic, bytes(len), options).unwrap())
}

/// Reads the replies of calls until all have ended. The service responds to the requests that it takes meanwhile.
fn await_calls(world: &mut World, mut calls: Vec<(CallId, bool)>, is_served: bool) {
    world.until(|world| {
        if is_served {
            drain(world, world.service);
        }
        calls.retain(|&(call, is_many)| {
            let is_last = |reply: &CallEvent| match reply {
                CallEvent::Done { .. } => true,
                CallEvent::Answer { last: false, .. } | CallEvent::Ack(_) => false,
                _ => !is_many,
            };
            !world
                .with(ACTOR, |talk, now| iter::from_fn(|| talk.next_reply(now, call)).any(|it| is_last(&it)))
        });
        calls.is_empty()
    });
}

/// Ends calls whose handlers run.
fn end_calls(
    world: &mut World,
    end: End,
    calls: Vec<(CallId, bool)>,
    requests: &[RequestId],
    last: &RawResponse,
) {
    let [has_actor, has_peer] = world.interrupt(end);
    match end {
        End::Response => answer(world, requests, last),
        End::Error => answer(world, requests, &RawResponse::Error(CallErrorKind::Refused.into())),
        End::Cancellation => {
            for (call, _) in calls {
                world.with(ACTOR, |talk, now| talk.cancel(now, call));
            }
            return world.run(10 * TICK);
        }
        End::Timeout | End::Crash(_) | End::Restart(_) | End::Leave(_) => {}
    }
    // A call that has waited for a slot waits for the next process.
    world.recover();
    if has_actor {
        await_calls(world, calls, end != End::Timeout);
    }
    // The handlers notice the end, and never respond.
    if has_peer {
        world.until(|world| world.with(PEER, |talk, _| !requests.iter().any(|&it| talk.is_open(it))));
    }
}

/// Calls to each destination, of which some wait for a handler at either member.
pub(super) fn calls(world: &mut World, end: End) {
    let options = CallOptions::new().timeout(timeout(end));
    let traced = options.trace(TraceContext::new([1; 16], [2; 8], 1)).acks();
    let mut calls = Vec::new();
    for to in [Dest::One(id(PEER)), Dest::Owner(b"key"), Dest::All, Dest::Any] {
        for options in [options, traced, options.in_parts()] {
            calls.push((ask(world, to, SERVICE, 10, options), to.is_many()));
        }
    }
    calls.push((ask(world, Dest::One(id(PEER)), SERVICE, 70_000, traced), false));
    // Neither of these is read.
    let withdrawn = ask(world, Dest::One(id(PEER)), SERVICE, 10, traced);
    world.with(ACTOR, |talk, now| talk.cancel(now, withdrawn));
    let unserved = TopicId::new("unserved", "raw");
    let detached = ask(world, Dest::One(id(PEER)), unserved, 10, without_next_handler(end));
    world.with(ACTOR, |talk, _| talk.detach(detached));
    let requests = await_requests(world, world.service, 8);
    end_calls(world, end, calls, &requests, &RawResponse::Last(bytes(10)));
}

/// Sends parts until the handler has to wait, and returns their number.
fn send_parts(world: &mut World, request: RequestId) -> usize {
    let part = RawResponse::Part(bytes(PART));
    world.with(PEER, |talk, now| {
        let mut count = 0;
        while talk.has_room(request) && talk.answer(now, request, part.clone()).is_ok() {
            count += 1;
        }
        talk.wait_to_answer(request);
        count
    })
}

fn read_parts(world: &mut World, call: CallId) -> usize {
    world.with(ACTOR, |talk, now| iter::from_fn(|| talk.next_reply(now, call)).count())
}

/// A response that is long enough for its window to grow.
pub(super) fn long_stream(world: &mut World, end: End) {
    let call =
        ask(world, Dest::One(id(PEER)), SERVICE, 10, CallOptions::new().in_parts().timeout(timeout(end)));
    let requests = await_requests(world, world.service, 1);
    let mut read = 0;
    world.until(|world| {
        send_parts(world, requests[0]);
        read += read_parts(world, call);
        read * PART >= 2 << 20
    });
    end_calls(world, end, alloc::vec![(call, false)], &requests, &RawResponse::End);
}

/// Responses whose windows exceed the queue, so that handlers wait for room in it.
pub(super) fn crowded_streams(world: &mut World, end: End) {
    let options = CallOptions::new().in_parts().timeout(timeout(end));
    let calls: Vec<_> =
        (0..8).map(|_| (ask(world, Dest::One(id(PEER)), SERVICE, 10, options), false)).collect();
    let requests = await_requests(world, world.service, calls.len());
    answer(world, &requests, &RawResponse::Part(Bytes::new()));
    for &(call, _) in &calls {
        world.until(|world| read_parts(world, call) > 0);
    }
    world.run(2 * TICK);
    for &request in &requests {
        send_parts(world, request);
    }
    end_calls(world, end, calls, &requests, &RawResponse::End);
}

/// Jobs for a service, of which some run and some wait.
pub(super) fn tells(world: &mut World, end: End) {
    for to in [Dest::One(id(PEER)), Dest::Owner(b"key"), Dest::All, Dest::Any] {
        for _ in 0..3 {
            world.with(ACTOR, |talk, now| talk.tell(now, to, SERVICE, bytes(10)).unwrap());
        }
    }
    let jobs = await_requests(world, world.service, 8);
    let [_, has_peer] = world.interrupt(end);
    match end {
        End::Error => answer(world, &jobs, &RawResponse::Error(CallErrorKind::Refused.into())),
        End::Cancellation => {
            let service = world.service;
            world.service = world.with(PEER, |talk, now| {
                talk.close(now, service);
                serve(talk, now, SERVICE)
            });
        }
        _ => {}
    }
    if has_peer {
        answer(world, &jobs, &RawResponse::Last(Bytes::new()));
        drain(world, world.service);
    }
}

/// Publishes until the queue is full, and then waits until the subscriber has paused the topic.
pub(super) fn publications(world: &mut World, end: End) {
    let publish =
        |world: &mut World, len| world.with(ACTOR, |talk, now| talk.publish(now, NEWS, "", bytes(len)));
    let refusal = (0..100).find_map(|_| publish(world, PART).err());
    world.with(ACTOR, |talk, now| talk.wait_for_room(now, NEWS));
    assert!(refusal == Some(SendError::Full) || end != End::Response, "{refusal:?}");
    world.run(10 * TICK);
    if refusal == Some(SendError::Full) {
        world.until(|world| world.with(ACTOR, |talk, _| talk.cx.links.pausing_members().next().is_some()));
    }
    let [has_actor, has_peer] = world.interrupt(end);
    match end {
        End::Error => assert!(publish(world, 17 << 20).is_err()),
        End::Cancellation => {
            let news = world.news;
            world.news = world.with(PEER, |talk, now| {
                talk.close(now, news);
                subscribe(talk, now, NEWS)
            });
        }
        // The inbox is not read, so it lifts the pause.
        End::Timeout => world.until(|world| publish(world, PART).is_ok()),
        _ => {}
    }
    world.until(|world| {
        if has_peer {
            drain(world, world.news);
        }
        !has_actor || publish(world, PART).is_ok()
    });
}

pub(super) fn broadcasts(world: &mut World, end: End) {
    let broadcast =
        |world: &mut World, len| world.with(ACTOR, |talk, now| talk.broadcast(now, NEWS, bytes(len)));
    drain(world, world.news);
    for len in [10, 5_000, 10] {
        broadcast(world, len).unwrap();
    }
    match end {
        End::Response => world.until(|world| !world.read(world.news).is_empty()),
        End::Error => assert!(broadcast(world, 100_000).is_err()),
        _ => _ = world.interrupt(end),
    }
}

/// A claim that waits behind one of the peer, and a listing.
pub(super) fn locks(world: &mut World, end: End) {
    let name = format!("{:?}", world.now());
    let state =
        |world: &mut World, member, claim| world.with(member, |talk, now| talk.claim_state(now, claim));
    let held = world.with(PEER, |talk, now| talk.claim_lock(now, &name, None).unwrap());
    world.until(|world| state(world, PEER, held) != ClaimState::Waiting);
    let patience = match end {
        End::Error => Some(Duration::ZERO),
        End::Timeout => Some(timeout(end)),
        _ => None,
    };
    let claim = world.with(ACTOR, |talk, now| talk.claim_lock(now, &name, patience).unwrap());
    let listing = world.with(ACTOR, |talk, now| talk.list_locks(now).unwrap());
    world.until(|world| world.with(ACTOR, |talk, _| talk.poll_lock_listing(listing).is_some()));
    let [has_actor, has_peer] = world.interrupt(end);
    if end == End::Response {
        world.with(PEER, |talk, now| talk.release_claim(now, held));
    }
    if has_actor {
        world.until(|world| end == End::Cancellation || state(world, ACTOR, claim) != ClaimState::Waiting);
        world.with(ACTOR, |talk, now| {
            talk.release_claim(now, claim);
            talk.end_lock_listing(listing);
        });
    }
    if has_peer {
        world.with(PEER, |talk, now| talk.release_claim(now, held));
    }
}

/// A write that the peer watches.
pub(super) fn key_values(world: &mut World, end: End) {
    let key = format!("{:?}", world.now());
    let write = |world: &mut World, write| world.with(ACTOR, |talk, now| talk.write_store(now, write));
    let watch = world.with(PEER, |talk, _| talk.watch_store(&key).unwrap());
    write(world, StoreWrite::new().set_for(timeout(end), key.as_str(), bytes(2_000))).unwrap();
    let [has_actor, has_peer] = world.interrupt(end);
    match end {
        End::Response => world.until(|world| {
            let change = world.with(PEER, |talk, _| talk.next_store_change(watch));
            change.is_some_and(|change| !change.changes.is_empty())
        }),
        End::Error => assert!(write(world, StoreWrite::new().set("long", bytes(17 << 20))).is_err()),
        End::Timeout => world.run(2 * timeout(end)),
        _ => {}
    }
    if has_actor {
        write(world, StoreWrite::new().remove(key.as_str())).unwrap();
    }
    if has_peer {
        world.with(PEER, |talk, _| talk.unwatch_store(watch));
    }
}

/// A subscription and a service on new topics, which are closed with unread messages and open requests.
pub(super) fn inboxes(world: &mut World, end: End) {
    let [news, service] =
        ["news", "service"].map(|it| TopicId::new(&format!("{it} {:?}", world.now()), "raw"));
    let inboxes = world.with(PEER, |talk, now| [subscribe(talk, now, news), serve(talk, now, service)]);
    world.until(|world| world.with(ACTOR, |talk, now| !talk.serving(now, service).is_empty()));
    world.with(ACTOR, |talk, now| talk.publish(now, news, "", bytes(10)).unwrap());
    let options = without_next_handler(end);
    let calls = (0..10).map(|_| (ask(world, Dest::One(id(PEER)), service, 10, options), false)).collect();
    let requests = await_requests(world, inboxes[1], 8);
    let close = |world: &mut World| {
        for inbox in inboxes {
            world.with(PEER, |talk, now| talk.close(now, inbox));
        }
    };
    let is_peer_ending = matches!(end, End::Crash(PEER) | End::Restart(PEER) | End::Leave(PEER));
    if !is_peer_ending {
        close(world);
    }
    end_calls(world, end, calls, &requests, &RawResponse::Last(Bytes::new()));
}

/// A flush of a message and a key-value.
pub(super) fn flushes(world: &mut World, end: End) {
    let publish = |world: &mut World| world.with(ACTOR, |talk, now| talk.publish(now, NEWS, "", bytes(10)));
    if end == End::Error {
        // The inbox fills and is not read, so it drops the next message.
        for _ in 0..MESSAGES_MAX {
            publish(world).unwrap();
        }
        world.run(Duration::from_secs(11));
    }
    publish(world).unwrap();
    let flush = world.with(ACTOR, |talk, now| {
        talk.write_store(now, StoreWrite::new().set("key", format!("{now:?}"))).unwrap();
        talk.flush(now, if end == End::Timeout { TICK } else { timeout(end) })
    });
    let [has_actor, has_peer] = world.interrupt(end);
    if end == End::Cancellation {
        world.with(ACTOR, |talk, now| talk.cancel_flush(now, flush));
    } else if has_actor {
        world.until(|world| {
            let result = world.with(ACTOR, |talk, _| talk.poll_flush(flush));
            assert!(end != End::Error || !matches!(result, Some(Ok(()))), "the drop is reported");
            result.is_some()
        });
    }
    if has_peer {
        drain(world, world.news);
    }
}
