//! A NATS server, with a minimal client. All messages have known lengths, so the client does not parse them.

use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant as Clock};

use super::jobs::WORKERS;
use super::{AT_ONCE, Figures, MEMBERS, Meter, SMALL, Work, discard};
use crate::figures::median;

const BUFFER: usize = 64 * 1024;
/// Number of attempts to connect to the starting server, and the pause between them.
const TRIES: u32 = 200;
const PAUSE: Duration = Duration::from_millis(20);

/// A server process; killed on drop.
struct Server {
    process: Child,
    port: u16,
}

pub(super) fn run(work: Work, count: usize) -> io::Result<Figures> {
    let server = Server::start()?;
    match work {
        Work::Small | Work::Large => server.send(work, count, 1),
        Work::Events => server.send(work, count, MEMBERS),
        Work::Call => server.call(work, count, 1),
        Work::Calls => server.call(work, count, AT_ONCE),
    }
}

/// Runs jobs on the members of a queue group. The body of a job is its time in µs.
#[allow(clippy::disallowed_methods, reason = "measures time, and a job is a sleep")]
pub(super) fn run_jobs(jobs: &[Duration]) -> io::Result<Duration> {
    let server = Server::start()?;
    for _ in 0..WORKERS {
        let worker = server.client(&["q workers"])?;
        thread::spawn(move || -> io::Result<()> {
            for line in BufReader::new(&worker).lines() {
                if let Ok(micros) = line?.parse() {
                    thread::sleep(Duration::from_micros(micros));
                    (&worker).write_all(&encode("PUB a", 1))?;
                }
            }
            Ok(())
        });
    }
    let mut submitter = server.client(&["a"])?;
    let start = Clock::now();
    for job in jobs {
        let micros = job.as_micros().to_string();
        submitter.write_all(format!("PUB q a {}\r\n{micros}\r\n", micros.len()).as_bytes())?;
    }
    // The server also sends pings.
    let results =
        BufReader::new(submitter).lines().map_while(Result::ok).filter(|line| line.starts_with("MSG"));
    if results.take(jobs.len()).count() < jobs.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(start.elapsed())
}

impl Server {
    fn start() -> io::Result<Self> {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let process = Command::new("nats-server")
            .args(["--addr", "127.0.0.1", "--port", &port.to_string()])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot start nats-server: {error}")))?;
        Ok(Self { process, port })
    }

    /// Connects a client, and subscribes to these subjects.
    #[allow(clippy::disallowed_methods, reason = "nothing signals that the server is ready")]
    fn client(&self, subjects: &[&str]) -> io::Result<TcpStream> {
        let connect = || TcpStream::connect(("127.0.0.1", self.port));
        let mut connection = connect();
        for _ in 0..TRIES {
            if connection.is_ok() {
                break;
            }
            thread::sleep(PAUSE);
            connection = connect();
        }
        let mut connection = connection?;
        connection.set_nodelay(true)?;
        let mut greeting = String::from("CONNECT {\"verbose\":false}\r\n");
        for subject in subjects {
            greeting += &format!("SUB {subject} 1\r\n");
        }
        connection.write_all(greeting.as_bytes())?;
        connection.write_all(b"PING\r\n")?;
        // The buffer of the reader is dropped here. It is empty, since the server does not send more after `PONG`.
        let mut lines = BufReader::new(&connection).lines();
        while lines.next().ok_or(io::ErrorKind::UnexpectedEof)?? != "PONG" {}
        Ok(connection)
    }

    fn send(&self, work: Work, count: usize, receivers: usize) -> io::Result<Figures> {
        let delivered_len = encode("MSG s 1", work.size()).len();
        let mut readers = Vec::new();
        for _ in 0..receivers {
            let reader = self.client(&["s"])?;
            readers.push(thread::spawn(move || discard(reader, count * delivered_len)));
        }
        let mut sender = BufWriter::with_capacity(BUFFER, self.client(&[])?);
        let message = encode("PUB s", work.size());
        let meter = Meter::start(Some(&self.process));
        (0..count).try_for_each(|_| sender.write_all(&message))?;
        sender.flush()?;
        for reader in readers {
            reader.join().map_err(|_| io::Error::other("the reader panicked"))??;
        }
        Ok(meter.end(Some(&self.process), work, count, None))
    }

    #[allow(clippy::disallowed_methods, reason = "measures time")]
    fn call(&self, work: Work, count: usize, at_once: usize) -> io::Result<Figures> {
        let (mut server, mut client) = (self.client(&["q"])?, self.client(&["a"])?);
        let (request, response) = (encode("PUB q a", SMALL), encode("PUB a", SMALL));
        let request_len = encode("MSG q 1 a", SMALL).len();
        let mut received = encode("MSG a 1", SMALL);
        thread::spawn(move || {
            // The length received of the requests that were not responded to.
            let (mut buffer, mut pending) = (vec![0; BUFFER], 0);
            while let Ok(len @ 1..) = server.read(&mut buffer) {
                pending += len;
                let responses = response.repeat(pending / request_len);
                pending %= request_len;
                if server.write_all(&responses).is_err() {
                    return;
                }
            }
        });
        let (meter, mut times) = (Meter::start(Some(&self.process)), Vec::new());
        client.write_all(&request.repeat(at_once))?;
        for done in 0..count {
            let start = Clock::now();
            client.read_exact(&mut received)?;
            if done + at_once < count {
                client.write_all(&request)?;
            }
            times.push(start.elapsed().as_secs_f64() * 1e6);
        }
        Ok(meter.end(Some(&self.process), work, count, Some(median(times))))
    }
}

/// Encodes a message such as `PUB subject 100`, followed by as many bytes.
fn encode(head: &str, len: usize) -> Vec<u8> {
    let mut message = format!("{head} {len}\r\n").into_bytes();
    message.extend(vec![7; len]);
    message.extend(b"\r\n");
    message
}

impl Drop for Server {
    fn drop(&mut self) {
        // Killed, because the server does not have any state to save.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
