//! Ten programs, each with the bug of a kind that real systems had, and without it if `right`.

use std::collections::BTreeMap;
use std::io;
use std::net::UdpSocket;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{self, sleep};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::lines::{ask, ask_again, load, save, serve};

const SECOND: Duration = Duration::from_secs(1);

/// Keeps keys in a file. The bug: it answers before the file is on the disk.
pub(crate) fn store(right: bool) -> io::Result<()> {
    let keys = Mutex::new(load("keys")?);
    serve(move |request| {
        let mut keys = keys.lock().unwrap();
        let (command, key) = request.split_once(' ').unwrap_or_default();
        let is_known = keys.lines().any(|known| known == key);
        if command == "put" && !is_known {
            let new = format!("{keys}{key}\n");
            if right {
                save("keys", &new)?;
            } else {
                std::fs::write("/var/lib/keys", &new)?;
            }
            *keys = new;
        }
        Ok(format!("{}", command == "put" || is_known))
    })
}

/// Takes payments. The bug: one that is sent again, because its answer was lost, counts twice.
pub(crate) fn account(right: bool) -> io::Result<()> {
    let payments = Mutex::new(load("payments")?);
    serve(move |request| {
        let mut payments = payments.lock().unwrap();
        if request != "count" && !(right && payments.lines().any(|known| known == request)) {
            let new = format!("{payments}{request}\n");
            save("payments", &new)?;
            *payments = new;
        }
        Ok(payments.lines().count().to_string())
    })
}

/// Keeps a number, with a copy at the host `replica`. The bug: it answers before the copy is made.
pub(crate) fn primary(right: bool) -> io::Result<()> {
    serve(move |number| {
        if right {
            return ask("replica", number, Some(SECOND));
        }
        let number = number.to_owned();
        thread::spawn(move || ask_again("replica", &number));
        Ok(String::new())
    })
}

/// Keeps the largest number that it gets, and answers with it.
pub(crate) fn replica() -> io::Result<()> {
    let number = Mutex::new(load("number")?.parse().unwrap_or(0));
    serve(move |request| {
        let mut number = number.lock().unwrap();
        let new = request.parse().unwrap_or(0).max(*number);
        save("number", &new.to_string())?;
        *number = new;
        Ok(new.to_string())
    })
}

/// Lends a lock for three seconds, with a token that rises.
pub(crate) fn locks() -> io::Result<()> {
    let token = Mutex::new((load("token")?.parse().unwrap_or(0), Instant::now() + 3 * SECOND));
    serve(move |_| {
        let (token, end) = &mut *token.lock().unwrap();
        if Instant::now() < *end {
            return Ok("taken".to_owned());
        }
        save("token", &(*token + 1).to_string())?;
        (*token, *end) = (*token + 1, Instant::now() + 3 * SECOND);
        Ok(token.to_string())
    })
}

/// Keeps a total. The bug: it ignores the token, so a worker whose lock has ended changes the total.
pub(crate) fn total(right: bool) -> io::Result<()> {
    let state = load("total")?;
    let (total, token) = state.split_once(' ').unwrap_or(("0", "0"));
    let state = Mutex::new((total.parse().unwrap_or(0), token.parse().unwrap_or(0)));
    serve(move |request| {
        let (total, last_token) = &mut *state.lock().unwrap();
        let (token, new) = request.split_once(' ').unwrap_or((request, ""));
        let token = token.parse().unwrap_or(u32::MAX);
        if right && token < *last_token {
            return Ok("refused".to_owned());
        }
        let new = new.parse().unwrap_or(*total);
        save("total", &format!("{new} {token}"))?;
        (*total, *last_token) = (new, token);
        Ok(total.to_string())
    })
}

/// Adds one to the total again and again, and counts how often.
pub(crate) fn worker(added: &AtomicU32) {
    loop {
        sleep(SECOND / 2);
        let Ok(token) = ask_again("locks", "lock").parse::<u32>() else { continue };
        let Ok(total) = ask_again("total", &token.to_string()).parse::<u32>() else { continue };
        sleep(SECOND); // the work
        if ask("total", &format!("{token} {}", total + 1), Some(SECOND)).is_ok_and(|total| total != "refused")
        {
            added.fetch_add(1, Relaxed);
        }
    }
}

/// Keeps the latest text. The bug: the date decides which one that is.
pub(crate) fn register(right: bool) -> io::Result<()> {
    let text = load("text")?;
    let (time, text) = text.split_once(' ').unwrap_or(("0", ""));
    let state = Mutex::new((time.parse().unwrap_or(0), text.to_owned()));
    serve(move |request| {
        let (time, text) = &mut *state.lock().unwrap();
        let mut now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        if right {
            now = now.max(*time + 1);
        }
        if request != "get" && now > *time {
            save("text", &format!("{now} {request}"))?;
            (*time, *text) = (now, request.to_owned());
        }
        Ok(text.clone())
    })
}

/// Sends events to a log. The bug: each takes another connection, and may overtake those before it.
pub(crate) fn events(right: bool) {
    for number in 0..200 {
        let send = move || ask_again("log", &number.to_string());
        if right {
            send();
        } else {
            thread::spawn(send);
        }
        sleep(SECOND / 4);
    }
}

/// Keeps lines, and returns them all for `read`.
pub(crate) fn log() -> io::Result<()> {
    let lines = Mutex::new(Vec::new());
    serve(move |line| {
        let mut lines = lines.lock().unwrap();
        if line == "read" {
            return Ok(lines.join(" "));
        }
        lines.push(line.to_owned());
        Ok(String::new())
    })
}

/// Passes measurements on to a slow log. The bug: its queue has no bound, so after a fault all are old.
pub(crate) fn forwarder(right: bool) -> io::Result<()> {
    let (sender, receiver) = mpsc::sync_channel::<String>(if right { 10 } else { 1_000_000 });
    thread::spawn(move || {
        for measurement in receiver {
            let _ = ask("log", &measurement, Some(SECOND));
            sleep(SECOND / 7);
        }
    });
    let socket = UdpSocket::bind("[::]:80")?;
    let mut buffer = [0; 100];
    loop {
        let length = socket.recv(&mut buffer)?;
        let _ = sender.try_send(String::from_utf8_lossy(&buffer[..length]).into_owned());
    }
}

/// Works with another server. The bug: its requests have no time limit.
pub(crate) fn client(right: bool, done: &AtomicU32) {
    loop {
        if ask("server", "work", right.then_some(SECOND)).is_ok() {
            done.fetch_add(1, Relaxed);
        }
        sleep(SECOND / 10);
    }
}

/// Answers after some time.
pub(crate) fn server() -> io::Result<()> {
    serve(|_| {
        sleep(SECOND / 5);
        Ok("done".to_owned())
    })
}

/// Answers `health` itself, and lets another server do the rest. The bug: it blocks the only thread of its runtime meanwhile.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn gateway(right: bool) -> io::Result<()> {
    let listener = tokio::net::TcpListener::bind("0.0.0.0:80").await?;
    loop {
        // Returning the error would drop the runtime, which waits for all blocking jobs, also for one that never ends.
        let Ok((mut stream, _)) = listener.accept().await else {
            tokio::time::sleep(SECOND).await;
            continue;
        };
        tokio::spawn(async move {
            let (reader, mut writer) = stream.split();
            let mut requests = BufReader::new(reader).lines();
            while let Some(request) = requests.next_line().await? {
                let work = || ask("server", "work", None);
                let answer = match &*request {
                    "health" => "healthy".to_owned(),
                    _ if right => tokio::task::spawn_blocking(work).await??,
                    _ => work()?,
                };
                writer.write_all(format!("{answer}\n").as_bytes()).await?;
            }
            io::Result::Ok(())
        });
    }
}

/// Gives out numbers while no member before it answers. The bug: it needs no majority of votes, so both sides of a partition give
/// out the same numbers.
pub(crate) fn member(name: &str, right: bool, numbers: &Mutex<Vec<u32>>) -> io::Result<()> {
    let votes = Arc::new(Votes::load()?);
    let own_votes = Arc::clone(&votes);
    thread::spawn(move || {
        serve(move |request| match request.split_once(' ') {
            Some((number, leader)) => votes.vote(number.parse().unwrap_or(0), leader),
            None => Ok("alive".to_owned()),
        })
    });
    loop {
        sleep(SECOND);
        if MEMBERS
            .iter()
            .take_while(|other| **other != name)
            .any(|other| ask(other, "?", Some(SECOND)).is_ok())
        {
            continue;
        }
        let number = own_votes.next();
        own_votes.vote(number, name)?;
        let request = format!("{number} {name}");
        let others = MEMBERS.iter().filter(|other| **other != name);
        let votes =
            others.filter(|other| ask(other, &request, Some(SECOND)).is_ok_and(|leader| leader == name));
        // With the own vote, one more is a majority of three.
        if votes.count() > 0 || !right {
            numbers.lock().unwrap().push(number);
        }
    }
}

pub(crate) const MEMBERS: [&str; 3] = ["a", "b", "c"];

/// Which member may give out each number, from 0 on.
struct Votes(Mutex<BTreeMap<u32, String>>);

impl Votes {
    fn load() -> io::Result<Self> {
        let text = load("votes")?;
        let votes = text.lines().filter_map(|line| line.split_once(' '));
        Ok(Self(Mutex::new(
            votes.map(|(number, leader)| (number.parse().unwrap_or(0), leader.to_owned())).collect(),
        )))
    }

    fn next(&self) -> u32 {
        self.0.lock().unwrap().last_key_value().map_or(0, |(number, _)| number + 1)
    }

    /// Votes for the first leader that asks for a number, and returns it.
    fn vote(&self, number: u32, leader: &str) -> io::Result<String> {
        let mut votes = self.0.lock().unwrap();
        if let Some(leader) = votes.get(&number) {
            return Ok(leader.clone());
        }
        let mut new = votes.clone();
        new.insert(number, leader.to_owned());
        let lines: Vec<_> = new.iter().map(|(number, leader)| format!("{number} {leader}\n")).collect();
        save("votes", &lines.concat())?;
        *votes = new;
        Ok(leader.to_owned())
    }
}
