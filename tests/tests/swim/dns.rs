//! A small name server for the tests.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use simple_dns::rdata::{A, AAAA, RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, RCODE, ResourceRecord};

use crate::process::{Swim, free_addr};

/// Records by name. `None` is a name for which the server reports a failure.
type Zone = BTreeMap<String, Option<Vec<RData<'static>>>>;

/// Behaviour of a name server.
#[derive(Clone, Copy, Default)]
pub(crate) struct ServerOptions {
    pub(crate) is_silent: bool,
    /// Delay of each response.
    pub(crate) delay: Duration,
    /// Maximum number of records in a response, also over TCP.
    pub(crate) room: Option<usize>,
}

/// A name server on UDP and TCP. It closes its sockets soon after it is dropped.
pub(crate) struct Dns {
    pub(crate) addr: SocketAddr,
    server: Arc<Server>,
}

struct Server {
    zone: Mutex<Zone>,
    options: ServerOptions,
    asked: AtomicUsize,
    is_dropped: AtomicBool,
}

/// Starts a member without a key, and returns its port.
pub(crate) fn member() -> (Swim, u16) {
    let mut alice = Swim::node("alice", "--plain");
    let port = alice.addr().port();
    (alice, port)
}

impl Dns {
    pub(crate) fn start() -> Self {
        Self::start_as(ServerOptions::default())
    }

    pub(crate) fn start_as(options: ServerOptions) -> Self {
        Self::start_at(&free_addr().to_string(), options).expect("a port")
    }

    /// A name server on port 53, at an address that no other test uses. Fails if this process may not bind that port.
    pub(crate) fn start_for_system(options: ServerOptions) -> io::Result<Self> {
        static ADDRESSES: AtomicU8 = AtomicU8::new(1);
        let [.., high, low] = std::process::id().to_be_bytes();
        Self::start_at(&format!("127.{high}.{low}.{}:53", ADDRESSES.fetch_add(1, Ordering::Relaxed)), options)
    }

    pub(crate) fn start_at(addr: &str, options: ServerOptions) -> io::Result<Self> {
        let socket = UdpSocket::bind(addr)?;
        let addr = socket.local_addr()?;
        let server = Arc::new(Server {
            zone: Mutex::default(),
            options,
            asked: AtomicUsize::new(0),
            is_dropped: AtomicBool::new(false),
        });
        let [udp, tcp] = [(); 2].map(|()| Arc::clone(&server));
        // Another program may use the TCP port with this number. Then the server only supports datagrams.
        if let Ok(listener) = TcpListener::bind(addr) {
            thread::spawn(move || tcp.serve_streams(&listener));
        }
        thread::spawn(move || udp.serve_datagrams(&socket));
        Ok(Self { addr, server })
    }

    /// Sets the addresses of a name.
    pub(crate) fn hosts(&self, name: &str, ips: &[&str]) {
        let ips = ips.iter().map(|ip| match ip.parse().expect("an address") {
            IpAddr::V4(ip) => RData::A(A { address: ip.into() }),
            IpAddr::V6(ip) => RData::AAAA(AAAA { address: ip.into() }),
        });
        self.set(name, Some(ips.collect()));
    }

    /// Sets the hosts and ports of a service.
    pub(crate) fn srv(&self, name: &str, targets: &[(&str, u16)]) {
        let records = targets.iter().map(|&(host, port)| {
            let target = Name::new(host).expect("a name").into_owned();
            RData::SRV(SRV { priority: 0, weight: 0, port, target })
        });
        self.set(name, Some(records.collect()));
    }

    /// Makes lookups of a name fail.
    pub(crate) fn fails(&self, name: &str) {
        self.set(name, None);
    }

    /// As an option for `swim run`.
    pub(crate) fn option(&self) -> String {
        format!("--dns {}", self.addr)
    }

    /// Number of queries so far.
    pub(crate) fn asked(&self) -> usize {
        self.server.asked.load(Ordering::Relaxed)
    }

    fn set(&self, name: &str, known: Option<Vec<RData<'static>>>) {
        self.server.zone.lock().expect("the zone").insert(name.to_lowercase(), known);
    }
}

impl Drop for Dns {
    fn drop(&mut self) {
        self.server.is_dropped.store(true, Ordering::Relaxed);
    }
}

impl Server {
    /// Waits until the socket is readable. Returns false once the [`Dns`] is dropped.
    fn wait_for_input(&self, socket: &impl AsFd) -> bool {
        const CHECK_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };
        while !self.is_dropped.load(Ordering::Relaxed) {
            if poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&CHECK_INTERVAL)) == Ok(1) {
                return true;
            }
        }
        false
    }

    fn serve_datagrams(&self, socket: &UdpSocket) {
        let mut buf = [0; 4_096];
        while self.wait_for_input(socket)
            && let Ok((len, from)) = socket.recv_from(&mut buf)
        {
            if let Some(answer) = self.answer(&buf[..len]) {
                let _ = socket.send_to(&answer, from);
            }
        }
    }

    fn serve_streams(&self, listener: &TcpListener) {
        while self.wait_for_input(listener)
            && let Ok((mut stream, _)) = listener.accept()
        {
            while self.serve_question(&mut stream).is_ok() {}
        }
    }

    /// Serves one query. A resolver may send those for both address families on one stream.
    fn serve_question(&self, stream: &mut TcpStream) -> io::Result<()> {
        let mut len = [0; 2];
        stream.read_exact(&mut len)?;
        let mut query = vec![0; u16::from_be_bytes(len).into()];
        stream.read_exact(&mut query)?;
        let answer = self.answer(&query).ok_or(io::ErrorKind::InvalidData)?;
        let len = u16::try_from(answer.len()).expect("a small message").to_be_bytes();
        stream.write_all(&[&len[..], &answer].concat())
    }

    #[allow(clippy::disallowed_methods, reason = "a slow server is what some tests need")]
    fn answer(&self, query: &[u8]) -> Option<Vec<u8>> {
        self.asked.fetch_add(1, Ordering::Relaxed);
        if self.options.is_silent {
            return None;
        }
        thread::sleep(self.options.delay);
        let query = Packet::parse(query).ok()?;
        let question = query.questions.first()?.clone();
        let mut answer = Packet::new_reply(query.id());
        answer.set_flags(PacketFlag::RECURSION_AVAILABLE);
        let name = question.qname.clone();
        match self.zone.lock().expect("the zone").get(&name.to_string().to_lowercase()) {
            None => *answer.rcode_mut() = RCODE::NameError,
            Some(None) => *answer.rcode_mut() = RCODE::ServerFailure,
            Some(Some(records)) => {
                let fitting = records.iter().filter(|data| question.qtype == data.type_code().into());
                let fitting =
                    fitting.map(|data| ResourceRecord::new(name.clone(), CLASS::IN, 1, data.clone()));
                answer.answers = fitting.collect();
            }
        }
        if let Some(room) = self.options.room.filter(|room| *room < answer.answers.len()) {
            answer.answers.truncate(room);
            answer.set_flags(PacketFlag::TRUNCATION);
        }
        answer.questions.push(question);
        answer.build_bytes_vec_compressed().ok()
    }
}
