//! Code that differs between operating systems: permissions, descriptors, pipes, signals, sockets for the
//! commands of this user, and the service manager. Windows has `system_windows.rs` instead.

use std::env;
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use anstream::AutoStream;
use anstream::stream::RawStream;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{FileType, fstat};
use rustix::io::Errno;
use rustix::process::{Resource, Uid, geteuid, getpid, getrlimit, setrlimit};
use sd_notify::NotifyState;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1};
use signal_hook::iterator::Signals;
use smol::{Async, Timer};

/// Listener for the commands of this user.
pub(crate) use smol::net::unix::UnixListener as LocalListener;
/// Blocking stream for commands.
pub(crate) use std::os::unix::net::UnixStream as LocalStream;

/// Permission bits of the group, and of all others.
const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;

/// Returns a command that keeps other users from reading a file, if they can.
pub(crate) fn permissions_fix(file: &Path, found: &Metadata) -> Option<String> {
    let mode = safer_mode(found.mode(), found.uid(), geteuid().as_raw())?;
    Some(format!("chmod {mode} {}", file.display()))
}

/// Returns the argument for `chmod`. If the file belongs to another user, this one needs the permissions of its group,
/// as with secrets of Kubernetes.
fn safer_mode(mode: u32, owner: u32, user: u32) -> Option<&'static str> {
    match (mode & GROUP != 0, mode & OTHERS != 0) {
        _ if owner == user && mode & (GROUP | OTHERS) != 0 => Some("600"),
        (_, true) => Some("o="),
        _ => None,
    }
}

/// Raises the limit of descriptors as far as permitted, to at most 65 536, and returns it.
pub(crate) fn descriptors_max() -> Option<u64> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum.map_or(Some(65_536), |maximum| Some(maximum.min(65_536)));
    match setrlimit(Resource::Nofile, limit) {
        Ok(()) => limit.current,
        Err(_) => getrlimit(Resource::Nofile).current,
    }
}

/// Whether the standard output is a pipe.
pub(crate) fn prints_to_pipe() -> bool {
    fstat(io::stdout()).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo)
}

/// Waits until the reader of that pipe has closed it. Returns false if `poll` fails.
pub(crate) fn wait_until_pipe_closed() -> bool {
    let stdout = io::stdout();
    // Linux reports a pipe without a reader whatever is requested. macOS does not watch a descriptor without events.
    let mut pipe = [PollFd::new(&stdout, PollFlags::HUP)];
    while poll(&mut pipe, None) == Err(Errno::INTR) {}
    pipe[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}

/// An output whose writes wait for room, even if another process has made it non-blocking, as Node.js does.
pub(crate) struct Blocking<W>(pub(crate) W);

impl<W: Write + AsFd> Blocking<W> {
    fn retry<T>(&mut self, call: impl Fn(&mut W) -> io::Result<T>) -> io::Result<T> {
        loop {
            match call(&mut self.0) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    // The next attempt reports an error.
                    let _ = poll(&mut [PollFd::new(&self.0, PollFlags::OUT)], None);
                }
                result => return result,
            }
        }
    }
}

impl<W: Write + AsFd> Write for Blocking<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.retry(|output| output.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.retry(W::flush)
    }
}

/// Returns standard output or standard error as a [`Blocking`] output that removes colours unless they are wanted.
pub(crate) fn styled(output: impl RawStream + AsFd + Send + 'static) -> impl Write + Send {
    let choice = AutoStream::choice(&output);
    AutoStream::new(Box::new(Blocking(output)) as Box<dyn Write + Send>, choice)
}

pub(crate) fn link(folder: &Path, link: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(folder, link)
}

/// Returns the name of the user at the other end of a Unix socket, or the user id if it has no name.
pub(crate) fn peer_user(socket: &impl AsFd) -> String {
    user_name(peer_uid(socket).as_raw(), &fs::read_to_string("/etc/passwd").unwrap_or_default())
}

#[cfg(target_os = "linux")]
fn peer_uid(socket: &impl AsFd) -> Uid {
    rustix::net::sockopt::socket_peercred(socket).map_or_else(|_| geteuid(), |peer| peer.uid)
}

/// Only the user of this process can open the socket.
#[cfg(not(target_os = "linux"))]
fn peer_uid(_socket: &impl AsFd) -> Uid {
    geteuid()
}

fn user_name(uid: u32, passwd: &str) -> String {
    let mut users = passwd.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let found = users.find(|fields| fields.get(2).and_then(|number| number.parse().ok()) == Some(uid));
    found.map_or_else(|| format!("user {uid}"), |fields| fields[0].into())
}

/// A signal that the program handles.
pub(crate) enum Signal {
    /// SIGUSR1.
    Status,
    /// SIGHUP.
    Reload,
    /// Any other signal, by its number.
    Terminate(i32),
}

pub(crate) struct SignalSource {
    signals: Signals,
    /// The process started with SIGHUP ignored, as under `nohup`.
    ignores_hangup: bool,
    had_terminal: bool,
}

impl SignalSource {
    /// Receives all signals that a node handles, including those that the process inherited as ignored: a shell script
    /// that starts a node with `&` makes it ignore SIGINT, but a user who sends that signal wants to end the node.
    pub(crate) fn all() -> io::Result<Self> {
        Self::new(&[SIGINT, SIGTERM, SIGUSR1, SIGHUP])
    }

    /// Receives SIGINT and SIGTERM.
    pub(crate) fn termination() -> io::Result<Self> {
        Self::new(&[SIGINT, SIGTERM])
    }

    fn new(signals: &[i32]) -> io::Result<Self> {
        Ok(Self {
            ignores_hangup: is_ignored(SIGHUP),
            had_terminal: has_terminal(),
            signals: Signals::new(signals)?,
        })
    }

    /// Waits for the next signal.
    pub(crate) fn next(&mut self) -> Signal {
        loop {
            match self.signals.forever().next() {
                Some(SIGUSR1) => return Signal::Status,
                Some(SIGHUP) => {
                    // Closing the terminal window sends a SIGHUP, too. That one ends the process, unless `nohup`
                    // started it.
                    let is_terminal_closed = self.had_terminal && !has_terminal();
                    if !is_terminal_closed {
                        return Signal::Reload;
                    }
                    if !self.ignores_hangup {
                        return Signal::Terminate(SIGHUP);
                    }
                }
                Some(signal) => return Signal::Terminate(signal),
                None => {}
            }
        }
    }
}

/// Signals that ask a process to end.
pub(crate) const ENDING_SIGNALS: [i32; 4] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM];

static EXITS_AT_SIGNALS: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(AtomicBool::new(true)));

/// Lets [`ENDING_SIGNALS`] end the first process of a container, too. The kernel drops those for which it has no handler.
pub(crate) fn exit_at_signals() -> io::Result<()> {
    for signal in ENDING_SIGNALS.into_iter().filter(|&signal| getpid().is_init() && !is_ignored(signal)) {
        signal_hook::flag::register_conditional_shutdown(
            signal,
            128 + signal,
            Arc::clone(&EXITS_AT_SIGNALS),
        )?;
    }
    Ok(())
}

/// Ends the effect of [`exit_at_signals`], once other handlers are installed.
pub(crate) fn stop_exiting_at_signals() {
    EXITS_AT_SIGNALS.store(false, Ordering::SeqCst);
}

fn is_ignored(signal: i32) -> bool {
    !ignored_signals(&[signal]).is_empty()
}

/// Returns the signals among `signals` that this process ignores, or none if that cannot be determined.
pub(crate) fn ignored_signals(signals: &[i32]) -> Vec<i32> {
    if cfg!(not(any(target_os = "linux", target_os = "android"))) {
        // There is no `/proc`, and `sigaction` needs unsafe code.
        return ignored_by_shell(Command::new("/bin/sh"), signals);
    }
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or_default();
    signals.iter().copied().filter(|signal| ignored >> (signal - 1) & 1 == 1).collect()
}

/// Lets a shell send each signal to itself. It inherits ignored signals, and POSIX forbids it to trap them.
fn ignored_by_shell(mut shell: Command, signals: &[i32]) -> Vec<i32> {
    const SCRIPT: &str = r#"for signal in "$@"; do
        caught=
        trap caught=yes "$signal" && kill "-$signal" $$ || continue
        [ -n "$caught" ] || echo "$signal"
    done"#;
    // Variables can set options of the shell, and replace its commands.
    shell.env_clear().args(["-c", SCRIPT, "sh"]).args(signals.iter().map(i32::to_string));
    let Ok(output) = shell.output() else { return Vec::new() };
    String::from_utf8_lossy(&output.stdout).lines().filter_map(|line| line.parse().ok()).collect()
}

fn has_terminal() -> bool {
    File::open("/dev/tty").is_ok()
}

/// The file of a socket. It is removed on drop, unless another node has replaced it.
pub(crate) struct SocketFile {
    path: PathBuf,
    /// Device and inode.
    id: (u64, u64),
}

impl SocketFile {
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn exists(&self) -> bool {
        id_of(&self.path).is_ok_and(|id| id == self.id)
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if self.exists() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn id_of(file: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(file).map(|found| (found.dev(), found.ino()))
}

/// Listens at a path, and replaces the socket that a killed process has left there. No token is needed, because only
/// this user can open the socket.
pub(crate) fn listen_locally(path: &Path, _token: Option<&str>) -> io::Result<(LocalListener, SocketFile)> {
    let bound = match std::os::unix::net::UnixListener::bind(path) {
        Err(error)
            if error.kind() == io::ErrorKind::AddrInUse
                && connect_locally(path)
                    .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) =>
        {
            fs::remove_file(path)?;
            std::os::unix::net::UnixListener::bind(path)?
        }
        bound => bound?,
    };
    let file = SocketFile { path: path.into(), id: id_of(path)? };
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    Ok((Async::new(bound)?.into(), file))
}

pub(crate) fn connect_locally(path: &Path) -> io::Result<LocalStream> {
    LocalStream::connect(path)
}

/// Creates the token that clients need unless the settings name a token file. Unix sockets need none.
pub(crate) fn new_socket_token() -> io::Result<Option<String>> {
    Ok(None)
}

/// Returns the token in the file of a socket.
pub(crate) fn socket_token(_path: &Path) -> Option<String> {
    None
}

/// Returns the directories for sockets, the preferred one first.
pub(crate) fn socket_folders() -> Vec<PathBuf> {
    let session = env::var_os("XDG_RUNTIME_DIR").filter(|folder| !folder.is_empty());
    let session = session.map(|folder| PathBuf::from(folder).join("swim"));
    let of_user = env::temp_dir().join(format!("swim-{}", geteuid().as_raw()));
    let mut folders = vec![PathBuf::from("/run/swim"), of_user];
    // `XDG_RUNTIME_DIR` may name one of them.
    folders.retain(|folder| Some(folder) != session.as_ref());
    session.into_iter().chain(folders).collect()
}

/// Returns the directories that may contain sockets of this user's nodes, also for commands from cron, `su` or `sudo`,
/// which lack the `XDG_RUNTIME_DIR` of the session.
pub(crate) fn all_socket_folders() -> Vec<PathBuf> {
    let session = PathBuf::from(format!("/run/user/{}/swim", geteuid().as_raw()));
    let mut all = socket_folders();
    if !all.contains(&session) {
        all.push(session);
    }
    all
}

/// Creates a directory for this user alone. Returns whether no other user can write to it.
pub(crate) fn create_private_folder(folder: &Path) -> bool {
    // It may exist; its metadata decides.
    let _made = fs::DirBuilder::new().mode(0o700).create(folder);
    // Other users could replace a socket in a directory that they can write to.
    fs::symlink_metadata(folder)
        .is_ok_and(|found| found.is_dir() && found.uid() == geteuid().as_raw() && found.mode() & 0o022 == 0)
}

/// Whether only this user, or a service to which root has given the directory, can have put a socket into it.
pub(crate) fn is_trusted_folder(folder: &Path) -> bool {
    let owner = |folder: &Path| {
        let found =
            fs::symlink_metadata(folder).ok().filter(|found| found.is_dir() && found.mode() & 0o022 == 0);
        found.map(|found| found.uid())
    };
    let is_from_root =
        || folder.parent().and_then(|parent| owner(&fs::canonicalize(parent).ok()?)) == Some(0);
    owner(folder).is_some_and(|owner| owner == geteuid().as_raw() || is_from_root())
}

/// Returns the directory in which programs of this user keep their state.
pub(crate) fn state_folder() -> Option<PathBuf> {
    let chosen = env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|folder| folder.is_absolute());
    let below_home = if cfg!(target_os = "macos") { "Library/Application Support" } else { ".local/state" };
    chosen.or_else(|| Some(env::home_dir()?.join(below_home)))
}

/// Added to the expected time until the next notification.
const MARGIN: Duration = Duration::from_secs(60);

/// The node has started, or finished a reload.
pub(crate) fn notify_ready() {
    notify(&[NotifyState::Ready]);
}

/// The node cannot start yet, and retries after `pause`.
pub(crate) fn notify_waiting(pause: Duration) {
    let micros = u32::try_from((pause + MARGIN).as_micros()).unwrap_or(u32::MAX);
    notify(&[NotifyState::ExtendTimeoutUsec(micros)]);
}

/// A reload has begun.
pub(crate) fn notify_reloading() {
    // `Type=notify-reload` requires the time.
    let since = NotifyState::monotonic_usec_now().ok();
    let states: Vec<_> = [NotifyState::Reloading].into_iter().chain(since).collect();
    notify(&states);
}

/// The node is leaving.
pub(crate) fn notify_stopping() {
    notify(&[NotifyState::Stopping]);
}

/// Priority of a line in the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    Error = 3,
    Warning = 4,
    Info = 6,
    Debug = 7,
}

impl Priority {
    /// Returns the prefix for a line if the journal reads this output.
    pub(crate) fn prefix(self, output: impl AsFd) -> String {
        if is_journal(output) { format!("<{}>", self as u8) } else { String::new() }
    }
}

/// Whether the journal reads this output. It adds the time to each line.
pub(crate) fn is_journal(output: impl AsFd) -> bool {
    // systemd sets this to the device and inode of the socket that it reads.
    let journal = std::env::var("JOURNAL_STREAM").unwrap_or_default();
    !journal.is_empty()
        && fstat(output).is_ok_and(|found| journal == format!("{}:{}", found.st_dev, found.st_ino))
}

/// Reports that the node runs, as often as the unit requires (`WatchdogSec=`). A node that hangs stops these reports.
pub(crate) async fn notify_watchdog(is_healthy: impl Fn() -> bool) {
    let Some(timeout) = sd_notify::watchdog_enabled().filter(|timeout| !timeout.is_zero()) else { return };
    loop {
        if is_healthy() {
            notify(&[NotifyState::Watchdog]);
        }
        // One missed notification, as right after a pause of the process, must not end it.
        Timer::after(timeout / 4).await;
    }
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = send_notification(states) {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}

#[cfg(target_os = "linux")]
fn send_notification(states: &[NotifyState<'_>]) -> io::Result<()> {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::ffi::OsStrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let socket = std::env::var_os("NOTIFY_SOCKET").unwrap_or_default();
    // `sd_notify` does not support abstract sockets.
    let Some(name) = socket.as_bytes().strip_prefix(b"@") else { return sd_notify::notify(states) };
    let text: String = states.iter().map(|state| format!("{state}\n")).collect();
    UnixDatagram::unbound()?.send_to_addr(text.as_bytes(), &SocketAddr::from_abstract_name(name)?).map(drop)
}

#[cfg(not(target_os = "linux"))]
fn send_notification(states: &[NotifyState<'_>]) -> io::Result<()> {
    sd_notify::notify(states)
}

#[cfg(test)]
mod tests {
    use signal_hook::consts::{SIGTSTP, SIGWINCH};

    use super::*;

    #[test]
    fn a_shell_reports_exactly_the_signals_that_it_inherits_as_ignored() {
        let signals = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGTSTP, SIGWINCH];
        // The tests may run under `nohup`, or in the background.
        let inherited = ignored_signals(&signals);
        assert_eq!(ignored_by_shell(Command::new("/bin/sh"), &signals), inherited);

        for ignored in [SIGHUP, SIGINT, SIGTERM] {
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", &format!("trap '' {ignored}; exec /bin/sh \"$@\""), "sh"]);
            let mut expected = signals.to_vec();
            expected.retain(|signal| *signal == ignored || inherited.contains(signal));
            assert_eq!(ignored_by_shell(shell, &signals), expected);
        }
    }

    #[test]
    fn the_group_may_read_the_key_file_of_another_user() {
        let advice =
            [0o600, 0o640, 0o440, 0o644].map(|mode| [1_000, 0].map(|owner| safer_mode(mode, owner, 1_000)));
        let own = Some("600");
        assert_eq!(advice, [[None, None], [own, None], [own, None], [own, Some("o=")]]);
    }

    #[test]
    fn a_user_without_a_name_is_shown_by_id() {
        let passwd = "root:x:0:0:root:/root:/bin/sh\nbroken\nswim:x:998:998::/:/sbin/nologin\n";
        assert_eq!([0, 998, 7].map(|uid| user_name(uid, passwd)), ["root", "swim", "user 7"]);
    }

    #[test]
    fn only_a_folder_that_no_other_user_can_write_to_is_trusted() {
        let parent = tempfile::tempdir().expect("a folder");
        fs::set_permissions(&parent, fs::Permissions::from_mode(0o1777)).expect("it is ours");
        let folder = parent.path().join("swim");
        assert!(!is_trusted_folder(&folder) && create_private_folder(&folder) && is_trusted_folder(&folder));
        assert!(!is_trusted_folder(parent.path()));
        // Only root can give a folder away.
        if std::os::unix::fs::chown(&folder, Some(geteuid().as_raw() + 1), None).is_ok() {
            assert!(!is_trusted_folder(&folder));
            fs::set_permissions(&parent, fs::Permissions::from_mode(0o755)).expect("it is ours");
            assert!(is_trusted_folder(&folder), "as /run/swim of the packages");
        }
    }

    #[test]
    fn a_write_to_a_full_non_blocking_pipe_waits_for_its_reader() {
        let (reader, mut writer) = io::pipe().expect("a pipe");
        rustix::fs::fcntl_setfl(&writer, rustix::fs::OFlags::NONBLOCK).expect("a pipe");
        let before: usize = std::iter::from_fn(|| writer.write(&[b'a'; 4_096]).ok()).sum();
        let reader = std::thread::spawn(|| io::read_to_string(reader));
        Blocking(writer).write_all(&vec![b'b'; 1 << 20]).expect("it waits");
        assert_eq!(reader.join().expect("it ends").expect("text").len(), before + (1 << 20));
    }
}
