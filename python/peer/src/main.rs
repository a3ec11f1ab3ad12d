//! A member in Rust that the tests of the package call, and that calls them.
//!
//! `peer KEY_FILE NAME [MEMBER]` prints its address, serves until its standard input ends, and leaves. Each line of its
//! input names a topic that it asks; it prints the answer.

use std::error::Error;
use std::io::{self, BufRead as _};
use std::time::Duration;

use adapter_std::Key;
use adapter_std::talk::{Bytes, CallOptions, Dest, Json, Raw, Topic, member};

const ADD: Topic<Vec<i64>, i64, Json> = Topic::new("rust/add");
const REVERSE: Topic<Bytes, Bytes, Raw> = Topic::new("rust/reverse");
const PLAIN: Topic<u32, u32> = Topic::new("rust/plain");
const WAIT: Topic<(), (), Json> = Topic::new("rust/wait");
const RELAY: Topic<(), (String, f64), Json> = Topic::new("rust/relay");
const REQUEST: Topic<(), (String, f64), Json> = Topic::new("python/request");

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [key, name, others @ ..] = arguments.as_slice() else {
        return Err("peer KEY_FILE NAME [MEMBER]".into());
    };
    let builder = member("tests", name, Key::from_file(key)?).bind("127.0.0.1:0");
    let (cluster, _events) = others.iter().fold(builder, |builder, addr| builder.join(addr)).spawn()?;
    println!("{}", cluster.local_addr());

    cluster.serve(&ADD, 4, |numbers, _request| Ok(numbers.iter().sum()))?;
    cluster.serve(&REVERSE, 4, |bytes, _request| Ok(bytes.iter().rev().copied().collect()))?;
    cluster.serve(&PLAIN, 4, |number, _request| Ok(number))?;
    let waiting = cluster.clone();
    cluster.serve(&WAIT, 4, move |(), request| {
        println!("waiting");
        while !waiting.is_cancelled(&request) {
            std::thread::park_timeout(Duration::from_millis(5));
        }
        println!("cancelled");
        Ok(())
    })?;

    let how =
        || CallOptions::new().timeout(Duration::from_secs(60)).wait_for_handler(Duration::from_secs(60));
    let relay = cluster.clone();
    cluster.serve(&RELAY, 4, move |(), request| {
        relay.ask_with(Dest::Any, &REQUEST, &(), how().within(&request, relay.now()))
    })?;
    for line in io::stdin().lock().lines() {
        match line?.as_str() {
            "add" => {
                let add: Topic<Vec<i64>, i64, Json> = Topic::new("python/add");
                println!("{:?}", cluster.ask_with(Dest::Any, &add, &vec![1, 2], how()));
            }
            "reverse" => {
                let reverse: Topic<Bytes, Bytes, Raw> = Topic::new("python/reverse");
                println!("{:?}", cluster.ask_with(Dest::Any, &reverse, &Bytes::from("abc"), how()));
            }
            "wait" => {
                let wait: Topic<(), (), Json> = Topic::new("python/wait");
                println!(
                    "{:?}",
                    cluster.ask_with(Dest::Any, &wait, &(), how()).map_err(|fault| fault.kind())
                );
            }
            "owners" => {
                cluster.wait_for(Duration::from_secs(60), |_| cluster.serving(&ADD).len() == 2);
                let owner = |key: i32| cluster.peer(*cluster.owners(&ADD, key.to_string(), 1).first()?);
                let names = (0..20).filter_map(owner).map(|peer| peer.name.to_string());
                println!("{}", names.collect::<Vec<_>>().join(" "));
            }
            other => println!("unknown command {other:?}"),
        }
    }
    cluster.leave(Duration::from_secs(10));
    Ok(())
}
