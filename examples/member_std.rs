//! A member without async, which detects that another one crashes:
//!
//! ```text
//! cargo run --example member_std
//! ```

use adapter_std::{Error, Fact, Key, member};

fn main() -> Result<(), Error> {
    let key = Key::from_bytes([7; 32]); // a service has Key::from_file("cluster.key")?
    let (alice, events) = member("example", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
    let (bob, _) = member("example", "bob", key).bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;

    for event in events {
        println!("{event}");
        match event.fact {
            Fact::Joined { member } if member.name.as_str() == "bob" => bob.abort(), // without a word, as in a crash
            Fact::Failed { .. } => break,
            _ => {}
        }
    }
    Ok(())
}
