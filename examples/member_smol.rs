//! A member on smol, which waits until its cluster is complete:
//!
//! ```text
//! cargo run --example member_smol
//! ```

use adapter_smol::{Error, Key, member};

fn main() -> Result<(), Error> {
    smol::block_on(async {
        let key = Key::from_bytes([7; 32]); // a service has Key::from_file("cluster.key")?
        let (alice, _) = member("example", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
        let mut others = Vec::new();
        for name in ["bob", "carol"] {
            let (other, _) =
                member("example", name, key.clone()).bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;
            other.set("greeting", format!("hello from {name}"))?;
            others.push(other);
        }

        alice.wait_for(|members| members.len() == 3).await;
        for member in alice.members() {
            let greeting = alice.get(member.name.as_str(), "greeting");
            let greeting = greeting.as_deref().map_or("no greeting".into(), String::from_utf8_lossy);
            println!("{} at {}: {greeting}", member.name, member.addr);
        }
        for other in others {
            other.leave().await;
        }
        Ok(())
    })
}
