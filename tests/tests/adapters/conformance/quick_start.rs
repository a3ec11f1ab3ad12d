//! The example program of each adapter's documentation, run twice: each member finds the other and reads its register.

use std::fmt::Display;
use std::net::Ipv4Addr;

use adapter_std::{Error, Key};
use libtest_mimic::Trial;
use tests::bind_addr;

use crate::adapter::Adapter;
use crate::log;
use crate::runtime::runtime;
use crate::world::{Events, Handle, Member};

pub(crate) fn trials() -> impl Iterator<Item = Trial> {
    Adapter::ALL.into_iter().flat_map(|adapter| {
        let trial = |name: &str, test: fn(Adapter)| {
            Trial::test(format!("conformance::front_door::{}::{name}", adapter.as_str()), move || {
                test(adapter);
                Ok(())
            })
        };
        [
            trial("two_members_find_each_other_and_read_what_the_other_set", |adapter| {
                let alice = start(adapter, "alice", None::<&str>);
                let bob = start(adapter, "bob", Some(alice.handle.local_addr()));
                read_each_other(alice, bob);
            }),
            trial("a_member_is_joined_by_its_host_name", |adapter| {
                let alice = start(adapter, "alice", None::<&str>);
                let port = alice.handle.local_addr().as_ip().expect("an IP address").port();
                // Unlike `localhost`, this name needs a lookup.
                let bob = start(adapter, "bob", Some(format!("LocalHost:{port}")));
                read_each_other(alice, bob);
            }),
            trial("a_member_whose_name_is_taken_says_in_the_log_who_has_it", |adapter| {
                let alice = start(adapter, "alice", None::<&str>);
                let mut bob = start(adapter, "bob", Some(alice.handle.local_addr()));
                bob.wait_for_members(2);
                let twin = start(adapter, "bob", Some(alice.handle.local_addr()));
                twin.handle.closed();
                let other = format!("another node at {} has", bob.handle.local_addr());
                assert_eq!(log::lines_with("WARN", &other), 1);
            }),
            trial("an_unavailable_address_is_refused_with_a_remedy", |adapter| {
                let alice = start(adapter, "alice", None::<&str>);
                let taken = alice.handle.local_addr().to_string();
                let mut refused = vec![(&*taken, "choose another"), (r"C:\swim.sock", "write HOST:PORT")];
                if cfg!(windows) {
                    refused.push(("unix:/run/swim.sock", "write HOST:PORT"));
                }
                for (addr, remedy) in refused {
                    let error = try_start(adapter, "bob", addr, None::<&str>).err().expect(addr).to_string();
                    assert!(error.contains(remedy), "{error}");
                }
            }),
        ]
    })
}

fn read_each_other(mut alice: Member, mut bob: Member) {
    alice.handle.set("role", b"primary");
    bob.handle.set("role", b"replica");
    for (member, other, role) in [(&mut alice, "bob", "replica"), (&mut bob, "alice", "primary")] {
        let seen = loop {
            let value = match &member.handle {
                Handle::Blocking(handle) => handle.get(other, "role"),
                Handle::Async(handle) => handle.get(other, "role"),
            };
            match value {
                Some(value) => break value,
                None => drop(member.events.next().expect("an event, and not the end")),
            }
        };
        assert_eq!(seen.to_string(), role);
        assert_eq!(member.handle.members().len(), 2);
    }
}

fn start(adapter: Adapter, name: &str, other: Option<impl Display>) -> Member {
    try_start(adapter, name, &bind_addr(Ipv4Addr::LOCALHOST).to_string(), other).expect("it starts")
}

fn try_start(adapter: Adapter, name: &str, bind: &str, other: Option<impl Display>) -> Result<Member, Error> {
    let key = Key::from_bytes([7; 32]);
    macro_rules! start {
        ($adapter:ident) => {{
            let member = $adapter::member("front door", name, key).bind(bind);
            let member = match other {
                Some(other) => member.join(other),
                None => member,
            };
            member.spawn()?
        }};
    }
    let (handle, events) = match adapter {
        Adapter::Std => {
            let (handle, events) = start!(adapter_std);
            return Ok(Member { handle: Handle::Blocking(handle), events: Events::Blocking(events) });
        }
        Adapter::Tokio => {
            let _within = runtime().enter();
            start!(adapter_tokio)
        }
        Adapter::Smol => start!(adapter_smol),
    };
    Ok(Member { handle: Handle::Async(handle), events: Events::Async(events) })
}
