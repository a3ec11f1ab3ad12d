//! A NATS server, with a minimal client. All messages have known lengths, so the client does not parse them.
//!
//! `nats jobs WORKERS MICROS…` runs a job queue instead, and prints the µs until all jobs are done. `nats load …` runs
//! a [`Load`].

use std::error::Error;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{self, Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use rustls::{ClientConnection, StreamOwned};
use talk::load::Load;
use talk::tls::Tls;
use talk::{Meter, Task};

const BUFFER: usize = 64 * 1024;
/// Number of attempts to connect to the starting server, and the pause between them.
const TRIES: u32 = 200;
const PAUSE: Duration = Duration::from_millis(20);

/// A server process; killed on drop.
struct Server {
    process: Child,
    port: u16,
    /// With the file of its certificate.
    tls: Option<(Tls, PathBuf)>,
}

/// A connection, with or without TLS.
trait Client: Read + Write + Send {}

impl<T: Read + Write + Send> Client for T {}

fn main() -> Result<(), Box<dyn Error>> {
    if env::args().nth(1).is_some_and(|work| work == "jobs") {
        let numbers = env::args().skip(2).map(|text| text.parse()).collect::<Result<Vec<u64>, _>>()?;
        return Ok(Server::start(false)?.run_jobs(numbers[0], &numbers[1..])?);
    }
    if let Some(load) = Load::from_args() {
        return Ok(Server::start(false)?.run_load(&load)?);
    }
    let task = Task::from_args();
    let server = Server::start(task.uses_tls)?;
    Ok(if task.is_call { server.call(&task) } else { server.send(&task) }?)
}

impl Server {
    fn start(uses_tls: bool) -> Result<Self, Box<dyn Error>> {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let mut command = Command::new("nats-server");
        command
            .args(["--addr", "127.0.0.1", "--port", &port.to_string()])
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let mut tls = None;
        if uses_tls {
            let file = env::temp_dir().join(format!("nats-{}.pem", process::id()));
            let (keys, file) = tls.insert((Tls::new()?, file));
            fs::write(&file, &keys.pem)?;
            command.args(["--tls", "--tlscert"]).arg(&file).arg("--tlskey").arg(&file);
        }
        let process = command.spawn().map_err(|error| format!("cannot start nats-server: {error}"))?;
        Ok(Self { process, port, tls })
    }

    /// Connects a client, and subscribes to these subjects.
    fn client(&self, subjects: &[&str]) -> io::Result<Box<dyn Client>> {
        let connect = || TcpStream::connect(("127.0.0.1", self.port));
        let mut connection = connect();
        for _ in 0..TRIES {
            if connection.is_ok() {
                break;
            }
            thread::sleep(PAUSE);
            connection = connect();
        }
        let connection = connection?;
        connection.set_nodelay(true)?;
        // The server's `INFO` precedes the handshake. The buffers of both readers are empty when they are dropped, since the
        // server waits for the client then.
        BufReader::new(&connection).read_line(&mut String::new())?;
        let mut client: Box<dyn Client> = match &self.tls {
            Some((tls, _)) => {
                let session = ClientConnection::new(tls.client.clone(), tls.server_name.clone());
                Box::new(StreamOwned::new(session.map_err(io::Error::other)?, connection))
            }
            None => Box::new(connection),
        };
        let mut greeting = String::from("CONNECT {\"verbose\":false}\r\n");
        for subject in subjects {
            greeting += &format!("SUB {subject} 1\r\n");
        }
        client.write_all((greeting + "PING\r\n").as_bytes())?;
        let mut lines = BufReader::new(&mut client).lines();
        while lines.next().ok_or(io::ErrorKind::UnexpectedEof)?? != "PONG" {}
        Ok(client)
    }

    /// Runs jobs on the members of a queue group. The body of a job is its time in µs.
    fn run_jobs(&self, workers: u64, jobs: &[u64]) -> io::Result<()> {
        for _ in 0..workers {
            let mut worker = BufReader::new(self.client(&["q workers"])?);
            thread::spawn(move || -> io::Result<()> {
                while let Some(line) = (&mut worker).lines().next() {
                    if let Ok(micros) = line?.parse() {
                        thread::sleep(Duration::from_micros(micros));
                        worker.get_mut().write_all(&encode("PUB a", 1))?;
                    }
                }
                Ok(())
            });
        }
        let mut submitter = self.client(&["a"])?;
        let start = Instant::now();
        for micros in jobs.iter().map(u64::to_string) {
            submitter.write_all(format!("PUB q a {}\r\n{micros}\r\n", micros.len()).as_bytes())?;
        }
        // The server also sends pings.
        let results =
            BufReader::new(submitter).lines().map_while(Result::ok).filter(|line| line.starts_with("MSG"));
        if results.take(jobs.len()).count() < jobs.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        println!("{}", start.elapsed().as_micros());
        Ok(())
    }

    /// Submits jobs to a queue group. The body of a job is its number.
    fn run_load(&self, load: &Arc<Load>) -> io::Result<()> {
        for number in 0..load.workers {
            let (worker, load) = (BufReader::new(self.client(&["q workers"])?), Arc::clone(load));
            let jobs = worker.lines().map_while(Result::ok).filter_map(|line| line.parse().ok());
            thread::spawn(move || jobs.for_each(|job| load.work(number, job)));
        }
        let mut submitter = self.client(&[])?;
        for job in 0..load.count() {
            thread::sleep(load.arrival(job).saturating_duration_since(Instant::now()));
            submitter.write_all(format!("PUB q {}\r\n{job}\r\n", job.to_string().len()).as_bytes())?;
        }
        thread::sleep(load.end().saturating_duration_since(Instant::now()));
        load.print();
        Ok(())
    }

    fn send(&self, task: &Task) -> io::Result<()> {
        let total = task.count * encode("MSG s 1", task.bytes).len();
        let (done, results) = std::sync::mpsc::channel();
        for _ in 0..task.parallel {
            let (mut reader, done) = (self.client(&["s"])?, done.clone());
            thread::spawn(move || {
                done.send(discard(&mut reader, total)).expect("the sender waits");
                // The CPU time of a thread that has ended would not count.
                thread::park();
            });
        }
        let mut sender = BufWriter::with_capacity(BUFFER, self.client(&[])?);
        let message = encode("PUB s", task.bytes);
        let meter = Meter::start_with(&self.process);
        (0..task.count).try_for_each(|_| sender.write_all(&message))?;
        sender.flush()?;
        results.iter().take(task.parallel).collect::<io::Result<()>>()?;
        meter.print(task, Vec::new());
        Ok(())
    }

    fn call(&self, task: &Task) -> io::Result<()> {
        let (mut server, mut client) = (self.client(&["q"])?, self.client(&["a"])?);
        let (request, response) = (encode("PUB q a", task.bytes), encode("PUB a", task.bytes));
        let request_len = encode("MSG q 1 a", task.bytes).len();
        let mut received = encode("MSG a 1", task.bytes);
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
        let (meter, mut times) = (Meter::start_with(&self.process), Vec::new());
        client.write_all(&request.repeat(task.parallel))?;
        for done in 0..task.count {
            let start = Instant::now();
            client.read_exact(&mut received)?;
            if done + task.parallel < task.count {
                client.write_all(&request)?;
            }
            times.push(start.elapsed().as_secs_f64() * 1e6);
        }
        meter.print(task, times);
        Ok(())
    }
}

/// Reads and discards a number of bytes.
fn discard(from: &mut impl Read, mut left: usize) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER];
    while left > 0 {
        match from.read(&mut buffer)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            len => left = left.saturating_sub(len),
        }
    }
    Ok(())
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
        if let Some((_, file)) = &self.tls {
            let _ = fs::remove_file(file);
        }
    }
}
