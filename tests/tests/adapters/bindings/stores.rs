//! Each way to change a key that the member has written before a restart. Its new store does not have that key.
//!
//! The process aborts its member and exits right after a successful `flush` or `leave`. The peer must then have the change.

use std::process::exit;

use adapter_std::talk::{StoreConfig, StoreWrite};

use super::member::{Member, on};
use super::process::{Cell, MEMBER, Process, config, start_peer};
use super::{Expected, Group};
use crate::timeout::TIMEOUT;

pub(super) const GROUP: Group = Group {
    name: "store",
    subjects: &["set", "remove", "write", "store_with"],
    cases: &["flush", "leave"],
    expected: |_| Expected::Passes,
    program: |cell| Box::pin(program(cell)),
    observe,
};

const KEY: &str = "key";

async fn program(Cell { subject: way, case, binding, .. }: Cell) {
    let start = |initial| {
        let (member, _) = Member::start(binding, config(), TIMEOUT);
        let store = match initial {
            Some(initial) => on!(&member, handle => handle.store_with(StoreConfig::new(), initial)),
            None => on!(&member, handle => handle.store(StoreConfig::new())),
        };
        (member, store.expect("it opens"))
    };
    let (earlier, _) = start(Some(StoreWrite::new().set(KEY, "earlier")));
    earlier.join().await;
    assert!(earlier.leave().await);

    let (member, store) = start((way == "store_with").then(|| StoreWrite::new().set(KEY, "later")));
    match way {
        "set" => store.set(KEY, "later").expect("room"),
        "remove" => store.remove(KEY).expect("it runs"),
        "write" => store.write(StoreWrite::new().remove(KEY)).expect("it runs"),
        _ => {}
    }
    if case == "flush" {
        on!(&member, handle => await handle.flush(TIMEOUT)).expect("it arrives");
    } else {
        assert!(member.leave().await);
    }
    on!(&member, handle => handle.abort());
    exit(0);
}

fn observe(cell: Cell, _is_promised: bool) {
    let peer = start_peer();
    peer.store(StoreConfig::new()).expect("it opens");
    assert_eq!(Process::start(cell, &peer).wait().code(), Some(0));
    let expected = matches!(cell.subject, "set" | "store_with").then_some(&b"later"[..]);
    assert_eq!(peer.store_of(MEMBER).get(KEY).as_deref(), expected);
    peer.shutdown();
}
