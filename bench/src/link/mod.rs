//! Members across a real link with delay: their round trips beside the simulator's, and their throughput beside TCP's.
//!
//! One member runs in this process. The others run in another network namespace, which `tests/hosts/long-link` creates.

mod program;
pub(crate) mod round_trips;
mod server;
pub(crate) mod streams;
pub(crate) mod throughput;

use std::env;
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::process::{self, Child, Command, Stdio};
use std::str::FromStr;
use std::thread;
use std::time::{Duration, Instant as Clock};

use adapter_tokio::talk::{Talk, TalkConfig, member};
use adapter_tokio::{Config, Error, Handle};
use swim_codec::Suite;
use tokio::runtime::Builder;

use self::server::CHUNK;
use crate::figures::median;
use crate::swim::keyring;

/// Port of the first far member. Each also has a plain TCP server, on its port plus [`PLAIN_OFFSET`].
const FIRST_PORT: u16 = 7001;
const PLAIN_OFFSET: u16 = 100;
/// Maximum time of any wait for the far side.
const TIMEOUT: Duration = Duration::from_secs(60);

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// A network namespace and its address, as `NAME=IP`.
#[derive(Clone)]
pub(crate) struct FarHost {
    namespace: String,
    ip: IpAddr,
}

impl FromStr for FarHost {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (namespace, ip) = text.split_once('=').ok_or("expected NAMESPACE=IP")?;
        Ok(Self { namespace: namespace.into(), ip: ip.parse().map_err(|error| format!("{ip}: {error}"))? })
    }
}

/// The processes of the far members, which are killed when this is dropped.
struct FarMembers {
    children: Vec<Child>,
    addrs: Vec<SocketAddr>,
}

impl FarMembers {
    #[allow(clippy::disallowed_methods, reason = "the far members form their cluster in real time")]
    fn start(host: &FarHost, names: &[&str]) -> io::Result<Self> {
        let mut far = Self { children: Vec::new(), addrs: Vec::new() };
        for (port, name) in (FIRST_PORT..).zip(names) {
            far.addrs.push(SocketAddr::new(host.ip, port));
            let mut command = Command::new("ip");
            command.args(["netns", "exec", &host.namespace]).arg(env::current_exe()?);
            command.args(["far-member", name]).args(far.addrs.iter().rev().map(ToString::to_string));
            far.children.push(command.stdin(Stdio::piped()).spawn()?);
        }
        thread::sleep(program::SETTLING_TIME);
        Ok(far)
    }

    /// Runs a program as a member in this process, which joins the far ones.
    fn run_near<T>(
        &self,
        settings: (Config, TalkConfig),
        program: impl AsyncFnOnce(Handle<Talk>) -> Outcome<T>,
    ) -> Outcome<T> {
        self.run_near_within(TIMEOUT, settings, program)
    }

    fn run_near_within<T>(
        &self,
        timeout: Duration,
        settings: (Config, TalkConfig),
        program: impl AsyncFnOnce(Handle<Talk>) -> Outcome<T>,
    ) -> Outcome<T> {
        Builder::new_current_thread().enable_all().build()?.block_on(async {
            let near = start_member(program::NEAR, "0.0.0.0:0", &self.addrs, settings)?;
            let outcome = near.timeout(timeout, program(near.clone())).await;
            near.abort();
            outcome?
        })
    }

    /// Connects to the plain TCP server of the first member.
    fn connect(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect_timeout(&plain_addr(self.addrs[0]), TIMEOUT)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(stream)
    }

    /// Returns the median round trip of plain TCP, in seconds.
    #[allow(clippy::disallowed_methods, reason = "measures time")]
    fn round_trip(&self) -> io::Result<f64> {
        let (mut stream, mut times) = (self.connect()?, Vec::new());
        for _ in 0..5 {
            let start = Clock::now();
            stream.write_all(&1_u64.to_be_bytes())?;
            stream.read_exact(&mut [0])?;
            times.push(start.elapsed().as_secs_f64());
        }
        Ok(median(times))
    }
}

impl Drop for FarMembers {
    fn drop(&mut self) {
        for child in &mut self.children {
            // One of them may have exited.
            let _killed = child.kill();
            let _status = child.wait();
        }
    }
}

fn plain_addr(member: SocketAddr) -> SocketAddr {
    SocketAddr::new(member.ip(), member.port() + PLAIN_OFFSET)
}

fn start_member(
    name: &str,
    bind: &str,
    seeds: &[SocketAddr],
    (config, messages): (Config, TalkConfig),
) -> Result<Handle<Talk>, Error> {
    let mut builder =
        member("link", name, keyring(Suite::Aes256Gcm)).bind(bind).config(config).messages(messages);
    for seed in seeds {
        builder = builder.join(seed);
    }
    Ok(builder.spawn()?.0)
}

/// Runs a far member until its standard input ends.
pub(crate) fn run_far_member(name: &str, addr: SocketAddr, seeds: &[SocketAddr]) -> Outcome<()> {
    let listener = TcpListener::bind(plain_addr(addr))?;
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // A client closes its connection when it has measured enough.
            let _closed = serve_plain(stream);
        }
    });
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let _entered = runtime.enter();
    let far = start_member(name, &addr.to_string(), seeds, Default::default())?;
    let crashing = far.clone();
    let _locks = program::serve(&far, move || {
        // Otherwise it would leave.
        crashing.abort();
        process::exit(0)
    })?;
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(())
}

/// Responds to each number with that many bytes.
fn serve_plain(mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let chunk = vec![7; CHUNK];
    loop {
        let mut number = [0; 8];
        stream.read_exact(&mut number)?;
        let mut left = usize::try_from(u64::from_be_bytes(number)).unwrap_or(usize::MAX);
        while left > 0 {
            left -= stream.write(&chunk[..left.min(CHUNK)])?;
        }
    }
}
