//! A queue of jobs in SQLite, on a host that loses its power.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread::sleep;
use std::time::Duration;

use rusqlite::Connection;

/// Stores the numbers that it gets, and confirms each. An empty line asks for those that it has.
fn queue(synchronous: &str) -> rusqlite::Result<()> {
    let jobs = Connection::open("/var/jobs.db")?;
    jobs.execute_batch(&format!(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = {synchronous};
         CREATE TABLE IF NOT EXISTS jobs (id INTEGER PRIMARY KEY)"
    ))?;
    let listener = TcpListener::bind("0.0.0.0:9000").expect("a free port");
    for stream in listener.incoming() {
        let mut stream = BufReader::new(stream.expect("a client"));
        let mut line = String::new();
        while stream.read_line(&mut line).is_ok_and(|length| length > 0) {
            let answer = match line.trim_end() {
                "" => {
                    let query = "SELECT coalesce(group_concat(id), '') FROM jobs";
                    jobs.query_row(query, [], |row| row.get::<_, String>(0))?
                }
                id => {
                    jobs.execute("INSERT OR IGNORE INTO jobs VALUES (?)", [id])?;
                    "stored".to_owned()
                }
            };
            if writeln!(stream.get_mut(), "{answer}").is_err() {
                break;
            }
            line.clear();
        }
    }
    Ok(())
}

/// Sends a line, and returns the answer. None if the queue is away.
fn ask(line: &str) -> Option<String> {
    let mut stream = TcpStream::connect("queue:9000").ok()?;
    stream.set_read_timeout(Some(Duration::from_millis(100))).ok()?;
    writeln!(stream, "{line}").ok()?;
    let mut answer = String::new();
    BufReader::new(stream).read_line(&mut answer).ok()?;
    answer.ends_with('\n').then(|| answer.trim_end().to_owned())
}

/// Adds jobs while the power fails again and again. In the end the queue has every job that it has confirmed.
fn keeps_jobs(synchronous: &'static str) {
    sim_kernel::run(0..50, |sim| {
        let host = sim.host("queue", move || queue(synchronous));
        let mut confirmed = Vec::new();
        for id in 0..40 {
            if ask(&id.to_string()).is_some() {
                confirmed.push(id.to_string());
            }
            if id % 10 == 9 {
                host.power_off();
                host.power_on();
                sleep(Duration::from_secs(1));
            }
        }
        assert!(confirmed.len() > 20);
        let stored = ask("").expect("the queue is back");
        let stored: Vec<_> = stored.split(',').collect();
        for id in &confirmed {
            assert!(stored.contains(&id.as_str()), "job {id} is lost");
        }
    });
}

#[test]
fn jobs_survive_a_loss_of_power() {
    keeps_jobs("FULL");
}

/// SQLite's manual: with WAL, a transaction of this mode may be rolled back after a loss of power.
#[test]
#[should_panic(expected = "is lost")]
fn jobs_are_lost_without_full_synchronisation() {
    keeps_jobs("NORMAL");
}
