//! How long a call to leave blocks.

use std::time::Duration;

use adapter_std::{Builder, Events, Handle, Key, member};

/// Far longer than any step of a test takes.
const TIMEOUT: Duration = Duration::from_secs(60);

fn start(member: Builder) -> (Handle, Events) {
    member.bind("127.0.0.1:0").spawn().expect("it starts")
}

#[test]
fn a_member_that_is_alone_leaves_immediately_and_can_leave_again() {
    let (alone, _) = start(member("leaving", "alone", Key::from_bytes([7; 32])));
    assert!(alone.leave(TIMEOUT));
    assert!(alone.leave(TIMEOUT));
}

#[test]
fn leaving_with_a_timeout_of_zero_is_a_shutdown() {
    let key = Key::from_bytes([7; 32]);
    let (stays, _events) = start(member("leaving", "stays", key.clone()));
    let (hasty, events) = start(member("leaving", "hasty", key).join(stays.local_addr()));
    hasty.wait_for(TIMEOUT, |members| members.len() == 2).expect("they meet");
    let _ = hasty.leave(Duration::ZERO);
    assert!(events.last().is_some(), "the events end, after its own leaving at least");
}
