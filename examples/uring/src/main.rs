//! Members on io_uring, with only `swim-core` and `swim-talk`. Each serves a topic, takes a lock, calls all members while it
//! holds that, and leaves once all have done so:
//!
//! ```text
//! cd examples/uring && cargo run
//! ```
//!
//! `ring.rs` has the sockets, and can be copied as it is.
//!
//! Known limit: a member stops if the kernel refuses a submission because the completion queue is full.

mod ring;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use swim_core::{Addr, Checked, ClusterId, Config, Epoch, Instant, Keyring, Local, Machine as _, Name, Node};
use swim_talk::{
    CallOptions, Dest, LockSettings, Notice, SubscribeOptions, Talk, TalkConfig, Topic, VoterRecord,
};

use crate::ring::{Ring, now};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The request has the fencing token of the caller.
const WRITE: Topic<u64> = Topic::new("ledger/write");
const DONE: Topic<()> = Topic::new("ledger/done");
const LEASE: Duration = Duration::from_secs(3);
const LOCALHOST: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

fn main() -> ExitCode {
    match two_members() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn two_members() -> Result<(), Error> {
    let ring = Ring::bind(LOCALHOST)?;
    let seeds = [ring.local_addr()?];
    let bob = thread::spawn(move || run("bob", Ring::bind(LOCALHOST)?, &seeds, &["alice"], 2));
    run("alice", ring, &[], &["alice"], 2)?;
    bob.join().map_err(|_| "bob has panicked")?
}

/// Runs one of `size` members until it has left.
fn run(name: &str, mut ring: Ring, seeds: &[Addr], voters: &[&str], size: usize) -> Result<(), Error> {
    let mut talk = Checked::when(cfg!(debug_assertions), new_talk(name, ring.local_addr()?, now())?);
    let service = talk.serve(now(), &[&WRITE], SubscribeOptions::new())?;
    let inbox = talk.subscribe(now(), &[&DONE], SubscribeOptions::new())?;
    // A real voter keeps its folder across restarts.
    let folder = tempfile::tempdir()?;
    open_locks(&mut talk, LockSettings::new(voters, LEASE)?, folder.path())?;
    talk.join(now(), seeds);

    let mut own_claim = None;
    let mut calls = BTreeMap::new();
    let mut largest_token = 0;
    let mut done = 0;
    while let Some(deadline) = talk.poll_timeout() {
        ring.wait_and_feed(&mut talk, deadline)?;
        talk.handle_timeout(now());
        ring.flush(&mut talk)?;
        while let Some(notice) = talk.poll_notice(now()) {
            match notice {
                Notice::Readable(id) if id == service.id() => {
                    while let Some((token, request)) = talk.next_request(now(), &service) {
                        largest_token = largest_token.max(token);
                        let result = if token == largest_token { Ok(()) } else { Err("stale token".into()) };
                        talk.respond(now(), request, result);
                    }
                }
                Notice::Readable(id) if id == inbox.id() => {
                    while let Some(message) = talk.next_message(now(), &inbox) {
                        message?;
                        done += 1;
                        if done == size {
                            talk.leave(now());
                        }
                    }
                }
                Notice::Granted { claim, token } => {
                    println!("{name} holds the lock with the token {token}");
                    for member in talk.serving(now(), WRITE.id()) {
                        let call = talk.call(now(), Dest::One(member), &WRITE, &token, CallOptions::new())?;
                        calls.insert(call.id(), (call, claim));
                    }
                }
                Notice::Reply(id) => {
                    let (ref call, claim) = calls[&id];
                    let Some(result) = talk.next_response(now(), call) else { continue };
                    result?;
                    calls.remove(&id);
                    if calls.is_empty() {
                        println!("{name} has written to {size} members");
                        talk.release_claim(now(), claim);
                        talk.broadcast_value(now(), &DONE, &())?;
                    }
                }
                Notice::ClaimEnded { error, .. } => return Err(error.into()),
                // It is rare. A loop that must never wait for the disk passes the record to a thread.
                Notice::SaveVoterRecord(record) => {
                    let saved =
                        save(folder.path(), &record).inspect_err(|error| eprintln!("{name}: {error}"));
                    talk.on_voter_record_written(now(), saved.is_ok().then_some(&record));
                }
                Notice::Warning(warning) => eprintln!("{name}: {warning}"),
                _ => {}
            }
        }
        if own_claim.is_none() && talk.serving(now(), WRITE.id()).len() == size {
            own_claim = Some(talk.claim_lock(now(), "ledger", None)?);
        }
    }
    Ok(())
}

fn new_talk(name: &str, addr: Addr, now: Instant) -> Result<Talk, Error> {
    // The epoch must be larger after each restart, and the seed must be new.
    let epoch =
        Epoch::new(UNIX_EPOCH.elapsed()?.as_millis().try_into()?).ok_or("the date is out of range")?;
    let mut seed = [0; 32];
    getrandom::fill(&mut seed)?;
    let local = Local::new(ClusterId::from_name("ledger"), Name::new(name)?, addr, epoch);
    // Without a key, for members on one machine.
    let mut node = Node::new(Config::lan(), local, Keyring::plain(), seed, now)?;
    // The ring reports refused connections, so the node can learn at once when a process ends.
    node.watch_exits();
    Ok(Talk::new(node, TalkConfig::default())?)
}

fn open_locks(talk: &mut Talk, settings: LockSettings, folder: &Path) -> Result<(), Error> {
    let name = talk.node().local().name().clone();
    let mut record = None;
    if settings.voters().contains(&name) {
        let file = match fs::read(folder.join("voter")) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            file => Some(file?),
        };
        save(folder, record.insert(VoterRecord::load(&settings, &name, file.as_deref())?))?;
    }
    Ok(talk.open_locks(now(), settings, record, UNIX_EPOCH.elapsed()?)?)
}

/// Replaces the voter's file so that it outlasts a power failure.
fn save(folder: &Path, record: &VoterRecord) -> io::Result<()> {
    let mut file = File::create(folder.join("voter.new"))?;
    file.write_all(&record.encode())?;
    file.sync_all()?;
    fs::rename(folder.join("voter.new"), folder.join("voter"))?;
    File::open(folder)?.sync_all()
}
