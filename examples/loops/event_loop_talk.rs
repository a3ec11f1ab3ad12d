//! A member that serves, subscribes, calls and holds a lock in a `poll(2)` loop that does its own IO. Alice runs on
//! `swim-talk` alone, and `adapter-std` only provides Bob, the epoch and the random seed:
//!
//! ```text
//! cargo run -p event-loops --example event_loop_talk
//! ```
//!
//! It takes two seconds, because a voter grants nothing during its first lease. `tests/manual` checks its output, and runs
//! the loop of `docs/guides/event-loop.md` on its `Sockets`.

use rustix::event::{PollFd, PollFlags, poll};
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, UNIX_EPOCH};
use swim_core::{Addr, Checked, ClusterId, Config, Fact, Instant, Keyring, Local, Name, Node};
use swim_core::{Machine, StreamId, StreamInput, Transmit};
use swim_talk::{CallOptions, Dest, LockSettings, Notice, SubscribeOptions, Talk, TalkConfig, Topic};

const PRICE: Topic<String, u32> = Topic::new("shop/price");
const ORDERS: Topic<String> = Topic::new("shop/orders");
const CHARGE: Topic<u64, bool> = Topic::new("shop/charge");
const LEASE: Duration = Duration::from_secs(2);

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    let mut sockets = Sockets::bind("127.0.0.1:7001")?;
    // The epoch must be larger after each restart, so it is the date. The seed is 32 new random bytes.
    let (name, epoch) = (Name::new("alice")?, adapter_std::epoch_now());
    let local = Local::new(ClusterId::from_name("shop"), name, sockets.udp.local_addr()?, epoch);
    let mut node = Node::new(Config::lan(), local, Keyring::plain(), adapter_std::seed()?, now())?;
    node.watch_exits(); // notices a killed process at once, because this loop reports refusals
    let mut talk = Checked::when(cfg!(debug_assertions), Talk::new(node, TalkConfig::default())?);

    let prices = talk.serve(now(), &[&PRICE], SubscribeOptions::new())?;
    let orders = talk.subscribe(now(), &[&ORDERS], SubscribeOptions::new())?;
    // All members with locks name the same voters and lease. `None`: Alice has no voter's file.
    talk.open_locks(now(), LockSettings::new(["bob"], LEASE)?, None, UNIX_EPOCH.elapsed()?)?;
    let bob = start_bob()?;
    talk.join(now(), std::slice::from_ref(bob.local_addr())); // a `SocketAddr` converts with `.into()`

    let mut charges = BTreeMap::new();
    // A member that has left has no deadline.
    while let Some(deadline) = talk.poll_timeout() {
        sockets.wait(deadline)?;
        sockets.feed(&mut talk);
        talk.handle_timeout(now());
        sockets.flush(&mut talk);
        while let Some(notice) = talk.poll_notice(now()) {
            match notice {
                Notice::Readable(id) if id == prices.id() => {
                    while let Some((item, request)) = talk.next_request(now(), &prices) {
                        let price = if item == "tea" { Ok(3) } else { Err("unknown item".into()) };
                        talk.respond(now(), request, price); // or keep `request` for a later turn
                    }
                }
                Notice::Readable(id) if id == orders.id() => {
                    while let Some(order) = talk.next_message(now(), &orders) {
                        // An error reports lost messages. `_message.from()` is the sender.
                        let Ok((order, _message)) = order else { continue };
                        println!("alice has an order: {order}");
                        talk.claim_lock(now(), "till", None)?; // `None`: it waits without a timeout
                    }
                }
                Notice::Granted { claim, token } => {
                    println!("alice holds the lock");
                    let call = talk.call(now(), Dest::Any, &CHARGE, &token, CallOptions::new())?;
                    charges.insert(call.id(), (call, claim));
                }
                Notice::Reply(id) => {
                    let Some((call, claim)) = charges.get(&id) else { continue };
                    let Some(result) = talk.next_response(now(), call) else { continue };
                    let (is_paid, _member) = result?;
                    println!("the order is paid: {is_paid}");
                    talk.release_claim(now(), *claim);
                    charges.remove(&id);
                    talk.leave(now());
                }
                Notice::ClaimEnded { claim, error } => {
                    eprintln!("{error}"); // stop the work under the lock here
                    talk.release_claim(now(), claim);
                }
                // Such as a failed join with its reason, or a name that another node has.
                Notice::Event(event) if event.fact.needs_operator() => eprintln!("{event}"),
                // Other facts are `HasJoined { .. }`, and about any member `Joined` and `Left`.
                Notice::Warning(warning) => eprintln!("{warning}"),
                _ => {}
            }
        }
    }
    // A member also stops if its name is taken, or if it is banned.
    match talk.node().ended_by() {
        Some(Fact::HasLeft) => println!("alice has left"),
        other => return Err(format!("alice has not left: {other:?}").into()),
    }
    Ok(())
}

/// Locks need a clock that runs while the host is suspended. `std::time::Instant` does only on Windows.
pub(crate) fn now() -> Instant {
    #[cfg(target_os = "linux")]
    let time = clock_gettime(ClockId::Boottime);
    #[cfg(not(target_os = "linux"))]
    let time = clock_gettime(ClockId::Monotonic);
    Instant::ZERO + time.try_into().expect("a time after the boot")
}

/// An ordinary member on threads. It grants locks, asks for a price, orders and pays.
fn start_bob() -> Result<adapter_std::Handle<Talk>, adapter_std::Error> {
    let member = adapter_std::talk::member("shop", "bob", Keyring::plain());
    let (bob, _) = member.bind("127.0.0.1:0").spawn()?;
    bob.locks(adapter_std::talk::LockConfig::new(["bob"]).lease(LEASE))?;
    bob.serve(&CHARGE, 1, |_token, _| Ok(true))?;
    let customer = bob.clone();
    std::thread::spawn(move || {
        let price = customer.ask(Dest::Any, &PRICE, &"tea".into()).expect("a price");
        customer.publish(&ORDERS, &format!("tea for {price}")).expect("it is sent");
    });
    Ok(bob)
}

pub(crate) struct Sockets {
    udp: UdpSocket,
    listener: TcpListener,
    accepted: u64,
    streams: BTreeMap<StreamId, Stream>,
}

struct Stream {
    socket: TcpStream,
    unwritten: Vec<u8>,
    has_finished: bool,
    has_peer_finished: bool,
}

impl Sockets {
    pub(crate) fn bind(addr: &str) -> io::Result<Self> {
        let listener = TcpListener::bind(addr)?;
        let udp = UdpSocket::bind(listener.local_addr()?)?;
        listener.set_nonblocking(true)?;
        udp.set_nonblocking(true)?;
        Ok(Self { udp, listener, accepted: 0, streams: BTreeMap::new() })
    }

    pub(crate) fn wait(&self, deadline: Instant) -> Result<(), Box<dyn Error>> {
        let mut fds = vec![PollFd::new(&self.udp, PollFlags::IN)];
        fds.push(PollFd::new(&self.listener, PollFlags::IN));
        for it in self.streams.values() {
            if !it.has_peer_finished {
                fds.push(PollFd::new(&it.socket, PollFlags::IN));
            }
            if !it.unwritten.is_empty() {
                fds.push(PollFd::new(&it.socket, PollFlags::OUT));
            }
        }
        let timeout = deadline.since(now()).try_into()?;
        rustix::io::retry_on_intr(|| poll(&mut fds, Some(&timeout)))?;
        Ok(())
    }

    /// Passes all input to the machine. It takes any `Machine`, because a `&mut Talk` would bypass the checks.
    pub(crate) fn feed(&mut self, machine: &mut impl Machine) {
        let mut buffer = [0; 65_535];
        if let Ok((len, from)) = self.udp.recv_from(&mut buffer) {
            machine.handle_datagram(now(), &from.into(), &mut buffer[..len]);
        }
        if let Ok((socket, from)) = self.listener.accept() {
            self.accepted += 1;
            let id = StreamId::Accepted(self.accepted);
            if self.open(id, socket).is_ok() {
                machine.handle_stream(now(), id, StreamInput::Accepted { from: from.into() });
            }
        }
        self.streams.retain(|&id, it| {
            let mut report = |input: StreamInput<'_>| machine.handle_stream(now(), id, input);
            for result in [it.write(), it.read(&mut buffer)] {
                match result {
                    Ok(Some(input)) => report(input),
                    Err(error) if error.kind() != ErrorKind::WouldBlock => {
                        report(StreamInput::Failed);
                        return false;
                    }
                    Ok(None) | Err(_) => {}
                }
            }
            true
        });
    }

    /// Carries out all output of the machine.
    pub(crate) fn flush(&mut self, machine: &mut impl Machine) {
        let mut bytes = Vec::new();
        while let Some(transmit) = machine.poll_transmit(&mut bytes) {
            match transmit {
                // A datagram that cannot be sent is lost, which the protocol expects.
                Transmit::Datagram { to } => drop(to.as_ip().map(|to| self.udp.send_to(&bytes, to))),
                Transmit::Connect { stream, to } => match self.connect(stream, &to) {
                    Ok(()) => machine.handle_stream(now(), stream, StreamInput::Connected),
                    Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                        machine.handle_refusal(now(), stream);
                    }
                    Err(_) => machine.handle_stream(now(), stream, StreamInput::Failed),
                },
                Transmit::Write { stream } => {
                    let Some(it) = self.streams.get_mut(&stream) else { continue };
                    it.unwritten = std::mem::take(&mut bytes);
                }
                Transmit::Finish { stream } => {
                    let Some(it) = self.streams.get_mut(&stream) else { continue };
                    it.has_finished = true;
                    it.finish_if_written();
                }
                Transmit::Abort { stream } => drop(self.streams.remove(&stream)),
            }
        }
        self.streams.retain(|_, it| !(it.has_finished && it.has_peer_finished && it.unwritten.is_empty()));
    }

    /// Blocks, because the standard library has no other `connect`. A real loop must not.
    fn connect(&mut self, id: StreamId, to: &Addr) -> io::Result<()> {
        let to = to.as_ip().ok_or(ErrorKind::Unsupported)?;
        self.open(id, TcpStream::connect_timeout(&to, Duration::from_millis(200))?)
    }

    /// Options and timeouts are set once, here: macOS refuses them after both sides have finished.
    fn open(&mut self, id: StreamId, socket: TcpStream) -> io::Result<()> {
        socket.set_nonblocking(true)?;
        socket.set_nodelay(true)?;
        let it = Stream { socket, unwritten: Vec::new(), has_finished: false, has_peer_finished: false };
        self.streams.insert(id, it);
        Ok(())
    }
}

impl Stream {
    fn read<'a>(&mut self, buffer: &'a mut [u8]) -> io::Result<Option<StreamInput<'a>>> {
        if self.has_peer_finished {
            return Ok(None);
        }
        let len = self.socket.read(buffer)?;
        self.has_peer_finished = len == 0;
        Ok(Some(if len == 0 { StreamInput::Finished } else { StreamInput::Data(&mut buffer[..len]) }))
    }

    fn write(&mut self) -> io::Result<Option<StreamInput<'static>>> {
        if self.unwritten.is_empty() {
            return Ok(None);
        }
        let len = self.socket.write(&self.unwritten)?;
        self.unwritten.drain(..len);
        self.finish_if_written();
        Ok(self.unwritten.is_empty().then_some(StreamInput::Written))
    }

    fn finish_if_written(&self) {
        if self.has_finished && self.unwritten.is_empty() {
            let _lost = self.socket.shutdown(Shutdown::Write); // a read reports that
        }
    }
}
