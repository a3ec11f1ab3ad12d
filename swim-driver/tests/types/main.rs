//! A member publishes values of many types, and another one reads them with the same type or a changed one.

mod calls;
mod cases;
mod formats;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use std::{any, future};

use adapter_sim::talk::{Dest, SubscribeOptions, Talk, Topic, TypedDelivery};
use adapter_sim::{Cluster, Handle};

use self::cases::{Check, Value};

/// A printed value, or the reason why it is unreadable.
type Read = Result<String, String>;
/// Publishes all values.
type Publish = Box<dyn Fn(&Handle<Talk>)>;
/// Subscribes, and returns a function that reads the next message.
type Subscribe = fn(&Handle<Talk>) -> Box<dyn FnMut() -> Option<Read>>;

fn subscribe<U: Value>(member: &Handle<Talk>) -> Box<dyn FnMut() -> Option<Read>> {
    let mut values = member.subscribe(&[&Topic::<U>::new("values")], SubscribeOptions::new()).unwrap();
    Box::new(move || match values.try_next()? {
        TypedDelivery::Message { value, .. } => Some(Ok(format!("{value:?}"))),
        TypedDelivery::Unreadable { error, .. } => Some(Err(error.to_string())),
        _ => Some(Err("it was lost".into())),
    })
}

fn publish<T: Value>(values: fn() -> Vec<T>) -> Publish {
    Box::new(move |member| {
        for value in values() {
            assert_eq!(member.tell(Dest::All, &Topic::<T>::new("values"), &value), Ok(1));
        }
    })
}

/// Runs a publisher and a subscriber, and returns the messages that the subscriber has read. It is not generic, which
/// shortens the compilation.
fn exchange(publish: Publish, subscribe: Subscribe) -> Vec<Read> {
    let (mut cluster, publish, read) = (Cluster::new(1), Rc::new(publish), Rc::new(RefCell::new(Vec::new())));
    cluster.spawn("publisher", move |member| {
        let publish = Rc::clone(&publish);
        async move {
            member.sleep(Duration::from_secs(3)).await;
            publish(&member);
            future::pending().await
        }
    });
    let inbox = Rc::clone(&read);
    cluster.spawn("subscriber", move |member| {
        let inbox = Rc::clone(&inbox);
        async move {
            let mut next = subscribe(&member);
            loop {
                member.sleep(Duration::from_secs(1)).await;
                inbox.borrow_mut().extend(std::iter::from_fn(&mut next));
            }
        }
    });
    cluster.run_for(Duration::from_secs(6));
    read.take()
}

#[derive(Default)]
struct Members {
    types: usize,
    failures: Vec<String>,
}

impl Members {
    fn expect(&mut self, name: &str, expectation: &str, holds: bool, read: &[Read]) {
        if !holds {
            self.failures.push(format!("{name} {expectation}: {:.300}", format!("{read:?}")));
        }
    }
}

impl Check for Members {
    fn arrives<T: Value>(&mut self, name: &'static str, values: fn() -> Vec<T>) {
        let sent: Vec<Read> = values().iter().map(|value| Ok(format!("{value:?}"))).collect();
        let read = exchange(publish(values), subscribe::<T>);
        self.expect(name, "arrives", read == sent, &read);
        self.types += 1;
    }

    fn differs<T: Value, U: Value>(&mut self, name: &'static str, values: fn() -> Vec<T>) {
        let read = exchange(publish(values), subscribe::<U>);
        let names_both = |why: &String| why.contains("its sender has") && why.contains(", and its reader");
        let refused = read.iter().filter(|read| read.as_ref().is_err_and(names_both));
        self.expect(name, "differs", refused.count() == values().len(), &read);
    }

    fn fits<T: Value, U: Value>(&mut self, name: &'static str, values: fn() -> Vec<T>) {
        let read = exchange(publish(values), subscribe::<U>);
        self.expect(name, "fits", read.iter().flatten().count() == values().len(), &read);
    }

    fn is_refused<T: Value, U: Value>(&mut self, name: &'static str, values: fn() -> Vec<T>) {
        let read = exchange(publish(values), subscribe::<U>);
        let names_the_type =
            |why: &String| why.contains(any::type_name::<U>()) && why.contains("its sender has");
        let refused = read.iter().filter(|read| read.as_ref().is_err_and(names_the_type));
        self.expect(name, "is refused", refused.count() == values().len(), &read);
    }
}

#[depth::large_test]
fn values_arrive_and_changed_types_are_refused() {
    let mut members = Members::default();
    cases::all(&mut members);
    assert!(members.failures.is_empty(), "{}", members.failures.join("\n"));
    assert!(members.types >= 100, "{}", members.types);
}
