//! Two versions of a program with different types in one cluster: each row of the table in `docs/messaging.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::time::Duration;

use adapter_std::Key;
use adapter_std::error::CodecError;
use adapter_std::talk::{
    Bytes, CallErrorKind, CallOptions, Dest, Format, FormatName, Postcard, SubscribeOptions, Talk, Topic,
    TypedDelivery, member,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

type Member = adapter_std::Handle<Talk>;

/// Far longer than any step of a test takes.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The format of members that do not send the schemas of their types, as in version 0.2 and earlier.
enum Silent {}

impl FormatName for Silent {
    const NAME: &'static str = Postcard::NAME;
}

impl<T: Serialize + DeserializeOwned> Format<T> for Silent {
    fn encode(value: &T) -> Result<Bytes, CodecError> {
        Postcard::encode(value)
    }

    fn decode(bytes: Bytes) -> Result<T, CodecError> {
        Postcard::decode(bytes)
    }
}

trait Value: Debug + PartialEq + Serialize + DeserializeOwned + Send + 'static {}

impl<T: Debug + PartialEq + Serialize + DeserializeOwned + Send + 'static> Value for T {}

/// Sends a request and a message with the type `Sent` to a member that uses `Read`. Returns what it receives, or the
/// error.
fn exchange<F: Format<Sent> + Format<()>, Sent: Value, Read: Value>(
    [server, caller]: &[Member; 2],
    name: &str,
    sent: &Sent,
) -> Result<Read, String> {
    let (topic, other) = (Topic::<Read>::named(name), Topic::<Sent, (), F>::named(name));
    server.serve(&topic, 1, |_, _| Ok(())).expect("it serves");
    let mut read = server.subscribe(&[&topic], SubscribeOptions::new()).expect("it reads");
    caller.wait_for(TIMEOUT, |_| caller.serving(&other).len() == 1).expect("it knows the service");
    let answer = caller.ask_with(Dest::Any, &other, sent, CallOptions::new().timeout(TIMEOUT));
    caller.publish(&other, sent).expect("it is sent");
    match (answer, read.next_timeout(TIMEOUT).expect("a message")) {
        (Ok(()), TypedDelivery::Message { value, .. }) => Ok(value),
        (Err(fault), TypedDelivery::Unreadable { error, .. }) => {
            assert_eq!(fault.kind(), CallErrorKind::CodecError);
            Err(error.to_string())
        }
        other => panic!("the caller and the reader get different results: {other:?}"),
    }
}

/// Checks in both directions that the value of one version is received as that of the other.
#[track_caller]
fn fits<A: Value, B: Value>(members: &[Member; 2], name: &str, a: &A, b: &B) {
    assert_eq!(exchange::<Postcard, A, B>(members, name, a).as_ref(), Ok(b), "{name}");
    assert_eq!(exchange::<Postcard, B, A>(members, &format!("{name}/back"), b).as_ref(), Ok(a), "{name}");
}

/// Checks in both directions that both sides get an error with the difference.
#[track_caller]
fn differs<A: Value, B: Value>(members: &[Member; 2], name: &str, a: &A, b: &B) {
    let there = exchange::<Postcard, A, B>(members, name, a).expect_err(name);
    let back = exchange::<Postcard, B, A>(members, &format!("{name}/back"), b).expect_err(name);
    for (why, reader) in [(there, std::any::type_name::<B>()), (back, std::any::type_name::<A>())] {
        assert!(why.contains(reader) && why.contains("its sender has"), "{name}: {why}");
    }
}

fn cluster(name: &str) -> [Member; 2] {
    let start = |member: adapter_std::talk::Builder| member.bind("127.0.0.1:0").spawn().expect("it starts").0;
    let key = Key::from_bytes([7; 32]);
    let server = start(member(name, "server", key.clone()));
    let caller = start(member(name, "caller", key).join(server.local_addr()));
    [server, caller]
}

/// Types with the same name in two versions of a program.
macro_rules! version {
    ($version:ident: $($item:item)*) => {
        mod $version {
            use serde::{Deserialize, Serialize};
            $(#[derive(Debug, PartialEq, Serialize, Deserialize)] $item)*
        }
    };
}

version! { first:
    pub(crate) enum Order { Run, Stop }
    pub(crate) struct Item { pub(crate) name: String, pub(crate) count: u16 }
    pub(crate) struct Id(pub(crate) u64);
}

version! { second:
    pub(crate) enum Order { Run, Stop, Pause }
    pub(crate) struct Item { pub(crate) count: u16, pub(crate) name: String }
    pub(crate) struct Number(pub(crate) u64);
}

version! { third:
    pub(crate) enum Order { Run, Pause, Stop }
    pub(crate) struct Item { pub(crate) name: String, pub(crate) number: u16 }
    pub(crate) struct Longer { pub(crate) name: String, pub(crate) count: u16, pub(crate) is_new: bool }
}

#[test]
fn compatible_changes_are_decoded_correctly() {
    let members = &cluster("fits");
    fits(members, "another name of a type", &first::Id(7), &second::Number(7));
    fits(members, "a struct around one value", &first::Id(7), &7_u64);
    fits(members, "a new variant at the end", &first::Order::Stop, &second::Order::Stop);
    fits(members, "more bits", &(7_u16, -7_i32), &(7_u64, -7_i64));
    fits(members, "another collection", &vec![1_u8, 2], &BTreeSet::from([1_u8, 2]));
    fits(members, "a map", &vec![(1_u8, true)], &BTreeMap::from([(1_u8, true)]));
    // Only values that do not exist in the other version are rejected.
    exchange::<Postcard, _, first::Order>(members, "a new variant", &second::Order::Pause)
        .expect_err("unknown");
    exchange::<Postcard, _, u16>(members, "too large", &70_000_u32).expect_err("too large");
}

#[test]
fn incompatible_changes_are_errors_with_the_types_of_both_sides() {
    let members = &cluster("differs");
    differs(members, "a variant before others", &first::Order::Stop, &third::Order::Pause);
    let item = first::Item { name: "tea".into(), count: 3 };
    differs(members, "fields in another order", &item, &second::Item { count: 3, name: "tea".into() });
    differs(members, "another name of a field", &item, &third::Item { name: "tea".into(), number: 3 });
    differs(members, "a new field", &item, &third::Longer { name: "tea".into(), count: 3, is_new: true });
    differs(members, "signed and unsigned", &5_i32, &5_u32);
    differs(members, "optional", &Some(1_u8), &1_u8);
}

#[test]
fn members_that_send_no_forms_are_decoded_without_a_check() {
    let members = &cluster("silent");
    let read = exchange::<Silent, _, third::Order>(members, "orders", &first::Order::Stop);
    assert_eq!(read, Ok(third::Order::Pause));
    let read = exchange::<Silent, _, first::Order>(members, "same", &first::Order::Stop);
    assert_eq!(read, Ok(first::Order::Stop));
}
