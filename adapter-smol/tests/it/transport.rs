//! Members whose datagrams and streams the program carries: here in memory.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter_smol::talk::{CallOptions, Dest, StoreConfig, Talk, Topic, member};
use adapter_smol::{Events, Fact, Handle, Key, Transport};
use smol::channel::{Receiver, Sender, unbounded};
use smol::future::FutureExt;
use swim_core::Machine as _;
use swim_driver::{Builder, Runtime};

/// Far more than any step takes.
const LIMIT: Duration = Duration::from_secs(120);
const LENGTH: Topic<String, usize> = Topic::new("length");

type Piece = io::Result<Vec<u8>>;

/// The ports of all members.
#[derive(Clone, Default)]
struct Network {
    ports: Arc<Mutex<BTreeMap<SocketAddr, Port>>>,
    aborted: Arc<AtomicUsize>,
}

#[derive(Clone)]
struct Port {
    datagrams: Sender<(SocketAddr, Vec<u8>)>,
    streams: Sender<(SocketAddr, Writer, Reader)>,
}

struct Member {
    addr: SocketAddr,
    network: Network,
    datagrams: Receiver<(SocketAddr, Vec<u8>)>,
    streams: Receiver<(SocketAddr, Writer, Reader)>,
    /// Number of errors before the first datagram.
    errors: AtomicUsize,
    /// Whether there is always another datagram, without any meaning.
    is_flooded: bool,
}

struct Writer(Sender<Piece>, Arc<AtomicUsize>);

struct Reader(Receiver<Piece>, Vec<u8>);

impl Network {
    fn member(&self, number: u16) -> Member {
        let (addr, (to_datagrams, datagrams), (to_streams, streams)) =
            (([10, 0, 0, 1], number).into(), unbounded(), unbounded());
        self.ports.lock().unwrap().insert(addr, Port { datagrams: to_datagrams, streams: to_streams });
        Member {
            addr,
            network: self.clone(),
            datagrams,
            streams,
            errors: AtomicUsize::new(0),
            is_flooded: false,
        }
    }

    fn port(&self, addr: SocketAddr) -> Option<Port> {
        self.ports.lock().unwrap().get(&addr).cloned()
    }

    fn pipe(&self) -> (Writer, Reader) {
        let (writer, reader) = unbounded();
        (Writer(writer, Arc::clone(&self.aborted)), Reader(reader, Vec::new()))
    }
}

impl Transport for Member {
    type Writer = Writer;
    type Reader = Reader;

    fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    fn send(&self, to: SocketAddr, datagram: &[u8]) {
        if let Some(port) = self.network.port(to) {
            let _lost = port.datagrams.try_send((self.addr, datagram.to_vec()));
        }
    }

    async fn receive(&self) -> io::Result<(SocketAddr, Vec<u8>)> {
        if self.errors.load(Relaxed) > 0 {
            self.errors.fetch_sub(1, Relaxed);
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        match self.datagrams.try_recv() {
            Err(_) if self.is_flooded => Ok((self.addr, vec![0; 20])),
            Err(_) => self.datagrams.recv().await.map_err(io::Error::other),
            Ok(datagram) => Ok(datagram),
        }
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<(Writer, Reader)> {
        let port = self.network.port(to).ok_or(io::ErrorKind::ConnectionRefused)?;
        let ((writer, remote_reader), (remote_writer, reader)) = (self.network.pipe(), self.network.pipe());
        let opened = port.streams.send((self.addr, remote_writer, remote_reader)).await;
        opened.map(|()| (writer, reader)).map_err(io::Error::other)
    }

    async fn accept(&self) -> io::Result<(SocketAddr, Writer, Reader)> {
        self.streams.recv().await.map_err(io::Error::other)
    }

    async fn read(Reader(pieces, rest): &mut Reader, buffer: &mut [u8]) -> io::Result<usize> {
        if rest.is_empty() {
            match pieces.recv().await {
                Ok(piece) => *rest = piece?,
                Err(_) => return Ok(0),
            }
        }
        let len = rest.len().min(buffer.len());
        buffer[..len].copy_from_slice(&rest[..len]);
        rest.drain(..len);
        Ok(len)
    }

    async fn write(Writer(pieces, _): &mut Writer, bytes: &[u8]) -> io::Result<()> {
        pieces.send(Ok(bytes.to_vec())).await.map_err(io::Error::other)
    }

    async fn finish(Writer(pieces, _): &mut Writer) -> io::Result<()> {
        pieces.close();
        Ok(())
    }

    fn abort(Writer(pieces, aborted): Writer) {
        aborted.fetch_add(1, Relaxed);
        let _ended = pieces.try_send(Err(io::ErrorKind::ConnectionReset.into()));
    }
}

fn start(name: &str, transport: Member) -> (Handle<Talk>, Events<Talk>) {
    let seed: SocketAddr = ([10, 0, 0, 1], 1).into();
    let builder = member("memory", name, Key::from_bytes([7; 32]));
    let builder = if transport.addr == seed { builder } else { builder.join(seed) };
    builder.transport(transport).spawn().expect("a member")
}

fn patiently() -> CallOptions {
    CallOptions::new().timeout(LIMIT).wait_for_handler(LIMIT)
}

fn run(test: impl Future<Output = ()>) {
    let late = async {
        smol::Timer::after(LIMIT).await;
        panic!("the test takes too long");
    };
    smol::block_on(test.or(late));
}

#[test]
fn messages_and_key_values_use_the_transport_of_the_program() {
    run(async {
        let network = Network::default();
        let (alice, mut events) = start("alice", network.member(1));
        let [(bob, _), (carol, _)] =
            [("bob", 2), ("carol", 3)].map(|(name, n)| start(name, network.member(n)));
        alice.serve(&LENGTH, 4, |text, _request| async move { Ok(text.len()) }).expect("room");
        let text = "x".repeat(3_000_000);
        assert_eq!(
            bob.ask_with(Dest::Any, &LENGTH, &text, patiently()).await.expect("an answer"),
            text.len()
        );

        carol.store(StoreConfig::new()).expect("room").set("big", vec![1; 1_000_000]).expect("room");
        bob.store(StoreConfig::new()).expect("room");
        let change = bob.watch_store("big").expect("it is open").next().await.expect("a change");
        assert!(change.changes[0].1.as_ref().is_some_and(|value| value.len() == 1_000_000));

        carol.leave().await;
        while !matches!(events.next().await.expect("it runs").fact, Fact::Left { .. }) {}
        assert_eq!(alice.local_addr().to_string(), "10.0.0.1:1");
        assert!(alice.stats().datagrams_received > 0 && alice.stats().streams_opened > 0);
    });
}

#[test]
fn streams_of_a_member_that_ends_are_aborted_and_not_finished() {
    run(async {
        let network = Network::default();
        let (alice, _events) = start("alice", network.member(1));
        let (bob, _) = start("bob", network.member(2));
        alice.serve(&LENGTH, 4, |text, _request| async move { Ok(text.len()) }).expect("room");
        assert_eq!(
            bob.ask_with(Dest::Any, &LENGTH, &"four".into(), patiently()).await.expect("an answer"),
            4
        );
        let before = network.aborted.load(Relaxed);
        bob.abort();
        while network.aborted.load(Relaxed) == before {
            smol::Timer::after(Duration::from_millis(1)).await;
        }
    });
}

#[test]
fn a_flood_of_datagrams_leaves_time_for_streams() {
    run(async {
        let network = Network::default();
        let (alice, _events) = start("alice", network.member(1));
        let (bob, _) = start("bob", Member { is_flooded: true, ..network.member(2) });
        alice.serve(&LENGTH, 4, |text, _request| async move { Ok(text.len()) }).expect("room");
        assert_eq!(
            bob.ask_with(Dest::Any, &LENGTH, &"four".into(), patiently()).await.expect("an answer"),
            4
        );
        bob.leave().await;
    });
}

#[test]
fn an_error_of_the_transport_is_counted_and_the_member_tries_again() {
    run(async {
        let network = Network::default();
        let (alice, _events) = start("alice", network.member(1));
        let transport = network.member(2);
        transport.errors.store(2, Relaxed);
        let (bob, _) = start("bob", transport);
        bob.wait_for(|members| members.len() == 2).await;
        alice.wait_for(|members| members.len() == 2).await;
        // The members may know each other through a stream before the first datagram is received.
        while bob.stats().datagrams_received == 0 {
            smol::Timer::after(Duration::from_millis(1)).await;
        }
        assert_eq!(bob.stats().receive_errors, 2);
    });
}

/// Runs the tasks of a transport, for a member whose driver is not run.
struct Tasks;

impl Runtime for Tasks {
    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        smol::spawn(task).detach();
    }

    fn sleep(&self, time: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            smol::Timer::after(time).await;
        })
    }
}

#[test]
fn a_member_that_has_joined_before_the_first_turn_of_its_driver_leaves_when_its_runtime_ends() {
    run(async {
        let network = Network::default();
        let (alice, mut events) = start("alice", network.member(1));
        let builder = Builder::talking("memory", "bob", Key::from_bytes([7; 32]), |handle, _, driving| {
            driving.run_on(Tasks);
            Ok((handle, driving))
        });
        let (bob, driving) = builder.join(alice.local_addr()).transport(network.member(2)).spawn().unwrap();
        while alice.members().len() < 2 || bob.members().len() < 2 {
            bob.with(Talk::handle_timeout);
            smol::Timer::after(Duration::from_millis(1)).await;
        }
        assert_eq!(bob.stats().turns, 0);
        drop(driving);
        loop {
            match events.next().await.expect("it runs").fact {
                Fact::Left { .. } => break,
                Fact::Failed { .. } => panic!("bob has ended in silence"),
                _ => {}
            }
        }
    });
}
