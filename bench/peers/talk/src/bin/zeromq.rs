//! Messages and calls over TCP with ZeroMQ. The sender and the receivers have a context each, with its own thread for
//! IO.
//!
//! `zeromq jobs WORKERS MICROS…` runs a job queue instead, and prints the µs until all jobs are done. `zeromq load …`
//! runs a [`Load`].

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use talk::load::Load;
use talk::{Meter, Task};
use zmq::{Context, Socket, SocketType};

fn main() -> zmq::Result<()> {
    if std::env::args().nth(1).is_some_and(|work| work == "jobs") {
        let numbers: Vec<u64> = std::env::args().skip(2).map(|text| text.parse().expect("a number")).collect();
        return run_jobs(numbers[0], &numbers[1..]);
    }
    if let Some(load) = Load::from_args() {
        return run_load(&load);
    }
    let task = Task::from_args();
    if task.is_call { call(&task) } else { send(&task) }
}

/// Binds a socket to a free port, and returns its address.
fn bind(socket: &Socket) -> zmq::Result<String> {
    socket.bind("tcp://127.0.0.1:*")?;
    Ok(socket.get_last_endpoint()?.expect("an address"))
}

fn send(task: &Task) -> zmq::Result<()> {
    let publisher = Context::new().socket(SocketType::XPUB)?;
    // Without a limit, because messages beyond it are dropped.
    publisher.set_sndhwm(0)?;
    // Otherwise only the first subscription is reported.
    publisher.set_xpub_verbose(true)?;
    let addr = bind(&publisher)?;
    let (receivers, count) = (Context::new(), task.count);
    let mut readers = Vec::new();
    for _ in 0..task.parallel {
        let reader = receivers.socket(SocketType::SUB)?;
        reader.set_rcvhwm(0)?;
        reader.set_subscribe(b"")?;
        reader.connect(&addr)?;
        readers.push(thread::spawn(move || -> zmq::Result<()> {
            let mut message = zmq::Message::new();
            (0..count).try_for_each(|_| reader.recv(&mut message, 0))
        }));
    }
    for _ in 0..task.parallel {
        publisher.recv_bytes(0)?; // a subscription
    }
    let (message, meter) = (vec![7; task.bytes], Meter::start());
    (0..task.count).try_for_each(|_| publisher.send(&message[..], 0))?;
    for reader in readers {
        reader.join().expect("a reader")?;
    }
    meter.print(task, Vec::new());
    Ok(())
}

fn call(task: &Task) -> zmq::Result<()> {
    let server = Context::new().socket(SocketType::ROUTER)?;
    let addr = bind(&server)?;
    thread::spawn(move || -> zmq::Result<()> {
        loop {
            // The id of the caller, and the request.
            server.send_multipart(server.recv_multipart(0)?, 0)?;
        }
    });
    let caller = Context::new().socket(SocketType::DEALER)?;
    caller.connect(&addr)?;
    let (request, mut response) = (vec![7; task.bytes], zmq::Message::new());
    // Until the connection is open.
    caller.send(&request[..], 0)?;
    caller.recv(&mut response, 0)?;
    let (meter, mut times) = (Meter::start(), Vec::new());
    (1..task.parallel).try_for_each(|_| caller.send(&request[..], 0))?;
    for _ in 0..task.count {
        let begun = Instant::now();
        caller.send(&request[..], 0)?;
        caller.recv(&mut response, 0)?;
        times.push(begun.elapsed().as_secs_f64() * 1e6);
    }
    meter.print(task, times);
    Ok(())
}

/// The load-balancing pattern: a worker asks for a job when it is ready, and the one that has waited longest gets the next.
fn run_jobs(workers: u64, jobs: &[u64]) -> zmq::Result<()> {
    let submitter = Context::new().socket(SocketType::ROUTER)?;
    let (addr, context) = (bind(&submitter)?, Context::new());
    for _ in 0..workers {
        let worker = context.socket(SocketType::REQ)?;
        worker.connect(&addr)?;
        thread::spawn(move || -> zmq::Result<()> {
            loop {
                worker.send("ready", 0)?;
                let micros = worker.recv_bytes(0)?.try_into().map(u64::from_be_bytes).expect("a job");
                thread::sleep(Duration::from_micros(micros));
            }
        });
    }
    let next_worker = || submitter.recv_multipart(0).map(|mut parts| parts.swap_remove(0));
    let mut ready = (0..workers).map(|_| next_worker()).collect::<zmq::Result<Vec<_>>>()?;
    let start = Instant::now();
    for job in jobs {
        let worker = ready.pop().map_or_else(next_worker, Ok)?;
        submitter.send_multipart([&worker[..], &[], &job.to_be_bytes()], 0)?;
    }
    for _ in ready.len() as u64..workers {
        next_worker()?;
    }
    println!("{}", start.elapsed().as_micros());
    // The workers wait for a job, and would keep their context open.
    std::process::exit(0)
}

/// The same pattern, for jobs that arrive steadily. The body of a job is its number.
fn run_load(load: &Arc<Load>) -> zmq::Result<()> {
    let submitter = Context::new().socket(SocketType::ROUTER)?;
    let (addr, context) = (bind(&submitter)?, Context::new());
    for number in 0..load.workers {
        let (worker, load) = (context.socket(SocketType::REQ)?, Arc::clone(load));
        worker.connect(&addr)?;
        thread::spawn(move || -> zmq::Result<()> {
            loop {
                worker.send("ready", 0)?;
                load.work(number, worker.recv_bytes(0)?.try_into().map(usize::from_be_bytes).expect("a job"));
            }
        });
    }
    let next_worker = || submitter.recv_multipart(0).map(|mut parts| parts.swap_remove(0));
    let mut ready = (0..load.workers).map(|_| next_worker()).collect::<zmq::Result<Vec<_>>>()?;
    for job in 0..load.count() {
        thread::sleep(load.arrival(job).saturating_duration_since(Instant::now()));
        let worker = ready.pop().map_or_else(next_worker, Ok)?;
        submitter.send_multipart([&worker[..], &[], &job.to_be_bytes()], 0)?;
    }
    thread::sleep(load.end().saturating_duration_since(Instant::now()));
    load.print();
    std::process::exit(0)
}
