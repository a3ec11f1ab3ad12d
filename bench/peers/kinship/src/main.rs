//! `kinship NAME ADDRESS SEED` runs one member of a cluster for `bench compare --only spread`, until it is killed.

use std::error::Error;
use std::time::Duration;

use kinship::{Cluster, Config, Event, Key};
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, addr, seed] = &arguments[..] else { return Err("kinship NAME ADDRESS SEED".into()) };
    let config = Config::lan().with_name(name).with_bind(addr.parse()?).with_seeds([seed.parse()?]);
    let cluster = Cluster::start(config.with_keys([Key::from_bytes([7; 32])])).await?;
    println!("EventMemberJoin: {name}");
    let (mut events, mut commands) = (cluster.events(), BufReader::new(stdin()).lines());
    loop {
        tokio::select! {
            Some(event) = events.recv() => match event {
                Event::MemberJoined(member) => println!("EventMemberJoin: {}", member.name),
                Event::MemberUpdated { member, .. } => println!("EventMemberUpdate: {}", member.name),
                Event::MemberLeft(member) => println!("EventMemberLeave: {}", member.name),
                _ => {}
            },
            Ok(Some(line)) = commands.next_line() => match line.strip_prefix("tag ") {
                Some(value) => {
                    println!("EventMemberUpdate: {name}");
                    cluster.set_meta(value).await?;
                }
                None => cluster.leave(Duration::from_secs(5)).await?,
            },
        }
    }
}
