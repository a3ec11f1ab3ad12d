//! `system.rs` for Windows. Other users cannot open the profile folder of a user, so its files need no permissions.
//! Commands use TCP, and a file that only this user can read contains the port and a token. There is no service
//! manager.

use std::env;
use std::fmt::Write as _;
use std::fs::{self, Metadata};
use std::future::{self, Ready};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use smol::Async;
use smol::future::{FutureExt, block_on};
use swim_driver::internal::private;
use tokio::signal::windows::{
    CtrlBreak, CtrlC, CtrlClose, CtrlShutdown, ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown,
};

/// Listener for the commands of this user.
pub(crate) use smol::net::TcpListener as LocalListener;
/// Blocking stream for commands.
pub(crate) use std::net::TcpStream as LocalStream;

/// Returns nothing: the folder protects the file.
pub(crate) fn permissions_fix(_file: &Path, _found: &Metadata) -> Option<String> {
    None
}

/// Windows has no limit for a process.
pub(crate) fn descriptors_max() -> Option<u64> {
    Some(65_536)
}

/// Always true: callers check for a broken pipe, which other outputs never report.
pub(crate) fn prints_to_pipe() -> bool {
    true
}

/// Returns at once: Windows reports a closed pipe only when something is written.
pub(crate) fn wait_until_pipe_closed() -> bool {
    false
}

pub(crate) fn link(_folder: &Path, _link: &Path) -> io::Result<()> {
    Err(io::Error::other(
        "this needs symbolic links, which only administrators can create on Windows: use `swim members --json`",
    ))
}

/// Returns the user of this process: no other user can read its token.
pub(crate) fn peer_user<T>(_socket: &T) -> String {
    std::env::var("USERNAME").unwrap_or_else(|_| "this user".into())
}

/// A signal that the program handles. Windows only has those that end a process.
#[allow(dead_code, reason = "variants of the Unix version")]
pub(crate) enum Signal {
    /// SIGUSR1.
    Status,
    /// SIGHUP.
    Reload,
    /// Any other signal, by its number.
    Terminate(i32),
}

/// Numbers of SIGINT and SIGTERM on Unix, for the same exit codes.
const INTERRUPT: i32 = 2;
const TERMINATE: i32 = 15;

pub(crate) struct SignalSource {
    interrupt: CtrlC,
    interrupt_process: CtrlBreak,
    close_window: CtrlClose,
    shut_down: CtrlShutdown,
}

impl SignalSource {
    pub(crate) fn all() -> io::Result<Self> {
        Ok(Self {
            interrupt: ctrl_c()?,
            interrupt_process: ctrl_break()?,
            close_window: ctrl_close()?,
            shut_down: ctrl_shutdown()?,
        })
    }

    pub(crate) fn termination() -> io::Result<Self> {
        Self::all()
    }

    pub(crate) fn next(&mut self) -> Signal {
        let Self { interrupt, interrupt_process, close_window, shut_down } = self;
        let interrupted = async {
            interrupt.recv().or(interrupt_process.recv()).await;
            INTERRUPT
        };
        let terminated = async {
            close_window.recv().or(shut_down.recv()).await;
            TERMINATE
        };
        Signal::Terminate(block_on(interrupted.or(terminated)))
    }
}

/// Timeout for connecting. Without it, Windows retries a closed port for two seconds.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// The file of a socket. It is removed on drop, unless another node has replaced it.
pub(crate) struct SocketFile {
    path: PathBuf,
    text: String,
}

impl SocketFile {
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn exists(&self) -> bool {
        fs::read_to_string(&self.path).is_ok_and(|text| text == self.text)
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if self.exists() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Listens at a free port and writes it to a file, which replaces that of a killed process.
pub(crate) fn listen_locally(path: &Path, token: Option<&str>) -> io::Result<(LocalListener, SocketFile)> {
    if connect_locally(path).is_ok() {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    let bound = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let text = format!("{}\n{}\n", bound.local_addr()?, token.unwrap_or_default());
    let mut file = private().write(true).create(true).truncate(true).open(path)?;
    file.write_all(text.as_bytes())?;
    Ok((Async::new(bound)?.into(), SocketFile { path: path.into(), text }))
}

pub(crate) fn connect_locally(path: &Path) -> io::Result<LocalStream> {
    let text = fs::read_to_string(path)?;
    let addr: Option<SocketAddr> = text.lines().next().and_then(|line| line.parse().ok());
    let addr = addr.ok_or_else(|| io::Error::other("the file does not contain the address of a node"))?;
    LocalStream::connect_timeout(&addr, CONNECT_TIMEOUT)
}

/// Creates the token that clients need unless the settings name a token file, because other users can connect to the
/// port.
pub(crate) fn new_socket_token() -> io::Result<Option<String>> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    let mut token = String::new();
    for byte in bytes {
        let _infallible = write!(token, "{byte:02x}");
    }
    Ok(Some(token))
}

/// Returns the token in the file of a socket.
pub(crate) fn socket_token(path: &Path) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    text.lines().nth(1).filter(|token| !token.is_empty()).map(str::to_owned)
}

/// Returns the directory for these files.
pub(crate) fn socket_folders() -> Vec<PathBuf> {
    let folder = env::var_os("LOCALAPPDATA").filter(|folder| !folder.is_empty());
    folder.into_iter().map(|folder| PathBuf::from(folder).join("swim")).collect()
}

pub(crate) fn all_socket_folders() -> Vec<PathBuf> {
    socket_folders()
}

/// Creates a directory. Other users cannot read it, because it is below the user's profile.
pub(crate) fn create_private_folder(folder: &Path) -> bool {
    fs::create_dir_all(folder).is_ok()
}

/// Always true, because the directory is below the user's profile.
pub(crate) fn is_trusted_folder(_folder: &Path) -> bool {
    true
}

/// Returns the directory in which programs of this user keep their state.
pub(crate) fn state_folder() -> Option<PathBuf> {
    env::var_os("LOCALAPPDATA").filter(|folder| !folder.is_empty()).map(PathBuf::from)
}

/// Writes to standard output and standard error always wait for room.
pub(crate) use std::convert::identity as Blocking;

/// Returns standard output or standard error as an output that removes colours unless they are wanted.
pub(crate) fn styled<S>(output: S) -> impl io::Write + Send
where
    S: anstream::stream::RawStream + anstream::stream::AsLockedWrite + Send,
{
    anstream::AutoStream::auto(output)
}

pub(crate) fn notify_ready() {}

pub(crate) fn notify_waiting(_pause: Duration) {}

pub(crate) fn notify_reloading() {}

pub(crate) fn notify_stopping() {}

pub(crate) fn notify_watchdog(_is_healthy: impl Fn() -> bool) -> Ready<()> {
    future::ready(())
}

/// Priority of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    Error,
    Warning,
    Info,
    Debug,
}

impl Priority {
    /// Returns an empty prefix.
    #[allow(clippy::unused_self, reason = "signature of the Unix version")]
    pub(crate) fn prefix<T>(self, _output: T) -> String {
        String::new()
    }
}

pub(crate) fn is_journal<T>(_output: T) -> bool {
    false
}
