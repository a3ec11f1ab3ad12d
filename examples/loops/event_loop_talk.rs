//! A member that serves, subscribes, calls and holds a lock in a `poll(2)` loop that does its own IO. Alice runs on
//! `swim-talk` alone, and `adapter-std` only provides Bob, the epoch and the random seed:
//!
//! ```text
//! cargo run -p event-loops --example event_loop_talk
//! ```
//!
//! It takes two seconds, because a voter grants nothing during its first lease. `tests/manual` checks its output.

pub(crate) mod sockets;

use std::collections::BTreeMap;
use std::error::Error;
use std::time::{Duration, UNIX_EPOCH};

use swim_core::{Checked, ClusterId, Config, Fact, Keyring, Local, Machine, Name, Node};
use swim_talk::{CallOptions, Dest, LockSettings, Notice, SubscribeOptions, Talk, TalkConfig, Topic};

use self::sockets::{Sockets, now};

const PRICE: Topic<String, u32> = Topic::new("shop/price");
const ORDERS: Topic<String> = Topic::new("shop/orders");
const CHARGE: Topic<u64, bool> = Topic::new("shop/charge");
const LEASE: Duration = Duration::from_secs(2);

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    let mut sockets = Sockets::bind("127.0.0.1:7001")?;
    // The epoch must be larger after each restart, so it is the date. The seed is 32 new random bytes.
    let (name, epoch) = (Name::new("alice")?, adapter_std::epoch_now());
    let local = Local::new(ClusterId::from_name("shop"), name, sockets.local_addr()?, epoch);
    let mut node = Node::new(Config::lan(), local, Keyring::plain(), adapter_std::seed()?, now())?;
    node.watch_exits(); // notices a killed process at once, because this loop reports refusals
    node.report_loss();
    let mut talk = Checked::when(cfg!(debug_assertions), Talk::new(node, TalkConfig::default())?);

    let prices = talk.serve(now(), &[&PRICE], SubscribeOptions::new())?;
    let orders = talk.subscribe(now(), &[&ORDERS], SubscribeOptions::new())?;
    // All members with locks name the same voters and lease. `None`: Alice has no voter's file.
    talk.open_locks(now(), LockSettings::new(["bob"], LEASE)?, None, UNIX_EPOCH.elapsed()?)?;
    let bob = start_bob()?;
    talk.join(now(), std::slice::from_ref(bob.local_addr())); // a `SocketAddr` converts with `.into()`

    let mut charges = BTreeMap::new();
    // A member that has left has no deadline.
    while let Some(deadline) = talk.poll_timeout() {
        sockets.wait(deadline)?;
        sockets.feed(&mut talk);
        talk.handle_timeout(now());
        sockets.flush(&mut talk);
        while let Some(notice) = talk.poll_notice(now()) {
            match notice {
                Notice::Readable(id) if id == prices.id() => {
                    while let Some((item, request)) = talk.next_request(now(), &prices) {
                        let price = if item == "tea" { Ok(3) } else { Err("unknown item".into()) };
                        talk.respond(now(), request, price); // or keep `request` for a later turn
                    }
                }
                Notice::Readable(id) if id == orders.id() => {
                    while let Some(order) = talk.next_message(now(), &orders) {
                        // An error reports lost messages. `_message.from()` is the sender.
                        let Ok((order, _message)) = order else { continue };
                        println!("alice has an order: {order}");
                        talk.claim_lock(now(), "till", None)?; // `None`: it waits without a timeout
                    }
                }
                Notice::Granted { claim, token } => {
                    println!("alice holds the lock");
                    let call = talk.call(now(), Dest::Any, &CHARGE, &token, CallOptions::new())?;
                    charges.insert(call.id(), (call, claim));
                }
                Notice::Reply(id) => {
                    let Some((call, claim)) = charges.get(&id) else { continue };
                    let Some(result) = talk.next_response(now(), call) else { continue };
                    let (is_paid, _member) = result?;
                    println!("the order is paid: {is_paid}");
                    talk.release_claim(now(), *claim);
                    charges.remove(&id);
                    talk.leave(now());
                }
                Notice::ClaimEnded { claim, error } => {
                    eprintln!("{error}"); // stop the work under the lock here
                    talk.release_claim(now(), claim);
                }
                // Such as a failed join with its reason, or a name that another node has.
                Notice::Event(event) if event.fact.needs_operator() => eprintln!("{event}"),
                // Other facts are `HasJoined { .. }`, and about any member `Joined` and `Left`.
                Notice::Warning(warning) => eprintln!("{warning}"),
                _ => {}
            }
        }
    }
    // A member also stops if its name is taken, or if it is banned.
    match talk.node().ended_by() {
        Some(Fact::HasLeft) => println!("alice has left"),
        other => return Err(format!("alice has not left: {other:?}").into()),
    }
    Ok(())
}

/// An ordinary member on threads. It grants locks, asks for a price, orders and pays.
fn start_bob() -> Result<adapter_std::Handle<Talk>, adapter_std::Error> {
    let member = adapter_std::talk::member("shop", "bob", Keyring::plain());
    let (bob, _) = member.bind("127.0.0.1:0").spawn()?;
    bob.locks(adapter_std::talk::LockConfig::new(["bob"]).lease(LEASE))?;
    bob.serve(&CHARGE, 1, |_token, _| Ok(true))?;
    let customer = bob.clone();
    std::thread::spawn(move || {
        let price = customer.ask(Dest::Any, &PRICE, &"tea".into()).expect("a price");
        customer.publish(&ORDERS, &format!("tea for {price}")).expect("it is sent");
    });
    Ok(bob)
}
