//! Runs the program and reads its output. No process outlives its test.

use std::convert::Infallible;
use std::io::{self, BufRead, BufReader, PipeReader, Read, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, Once};
use std::thread;
use std::time::{Duration, Instant};

#[cfg(target_os = "linux")]
use rustix::pipe::fcntl_setpipe_size;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, test_kill_process, waitid};
use serde_json::Value;
use signal_hook::consts::{SIGHUP, SIGINT};

pub(crate) use tests::free_addr;

/// Longer than any step takes on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_swim-under-test");

/// Options for the nodes of a test which asserts that a member has not failed. A member may then wait for a processor
/// for a minute, also while it leaves.
pub(crate) const PATIENT: &str = "--suspicion-multiplier 100 --leave-timeout 60s";

/// Starts a program with a limit on the size of files, which simulates a full disk.
pub(crate) const NO_ROOM: [&str; 4] = ["sh", "-c", "trap '' XFSZ; ulimit -f 0; exec \"$@\"", "sh"];

/// A running program, killed and reaped on drop.
pub(crate) struct Swim {
    child: Child,
    stdout: Receiver<String>,
    stderr: Receiver<String>,
    /// Closes when the process has ended.
    exited: Receiver<Infallible>,
    /// The lines of output so far.
    pub(crate) lines: Vec<String>,
    /// Removed after the program has ended.
    runtime: RuntimeFolder,
}

/// Folder for the command socket and the default state of one program, so that other tests find neither.
struct RuntimeFolder(PathBuf);

/// Exit status and output of a program.
pub(crate) struct Ended {
    pub(crate) status: ExitStatus,
    pub(crate) lines: Vec<String>,
    pub(crate) stderr: String,
}

impl Swim {
    /// Starts the program with these arguments.
    pub(crate) fn start<S: AsRef<str>>(args: impl IntoIterator<Item = S>) -> Self {
        Self::start_in(&[], args)
    }

    /// Starts the program with these variables, and without other `SWIM_` variables.
    pub(crate) fn start_in<S: AsRef<str>>(
        environment: &[(&str, &str)],
        args: impl IntoIterator<Item = S>,
    ) -> Self {
        Self::spawn(Command::new(PROGRAM), [Stdio::piped(), Stdio::piped()], environment, args)
    }

    /// Starts the program with this standard output, which is not read here.
    pub(crate) fn start_into<S: AsRef<str>>(
        stdout: impl Into<Stdio>,
        args: impl IntoIterator<Item = S>,
    ) -> Self {
        Self::spawn(Command::new(PROGRAM), [stdout.into(), Stdio::piped()], &[], args)
    }

    /// Starts the program with both outputs in one pipe with a capacity of one page, which the caller may read. The
    /// pipe already contains `content`.
    pub(crate) fn start_unread<S: AsRef<str>>(
        before: &[u8],
        args: impl IntoIterator<Item = S>,
    ) -> (Self, PipeReader) {
        let (reader, mut stdout) = io::pipe().expect("a pipe");
        tests::require::linux("can set the capacity of a pipe");
        #[cfg(target_os = "linux")]
        fcntl_setpipe_size(&stdout, 4_096).expect("the least there is");
        stdout.write_all(before).expect("room for a page");
        let stderr = stdout.try_clone().expect("the same end");
        (Self::spawn(Command::new(PROGRAM), [stdout.into(), stderr.into()], &[], args), reader)
    }

    /// Starts another program that starts this one.
    pub(crate) fn start_wrapped<S: AsRef<str>>(wrap: &[&str], args: impl IntoIterator<Item = S>) -> Self {
        let mut words = wrap.iter().chain(&[PROGRAM]);
        let mut command = Command::new(words.next().expect("a program"));
        command.args(words);
        Self::spawn(command, [Stdio::piped(), Stdio::piped()], &[], args)
    }

    /// Starts another program.
    #[allow(dead_code, reason = "one of the tests that share this file uses it")]
    pub(crate) fn start_other<S: AsRef<str>>(
        program: &str,
        environment: &[(&str, &str)],
        args: impl IntoIterator<Item = S>,
    ) -> Self {
        Self::spawn(Command::new(program), [Stdio::piped(), Stdio::piped()], environment, args)
    }

    fn spawn<S: AsRef<str>>(
        mut command: Command,
        [stdout, stderr]: [Stdio; 2],
        environment: &[(&str, &str)],
        args: impl IntoIterator<Item = S>,
    ) -> Self {
        let inherited = std::env::vars_os().map(|(name, _)| name);
        inherited.filter(|name| name.to_string_lossy().starts_with("SWIM_")).for_each(|name| {
            command.env_remove(name);
        });
        static PREPARED: Once = Once::new();
        PREPARED.call_once(restore_signals);
        let runtime = RuntimeFolder::new();
        // macOS sets close-on-exec in a second step, so another test's node could inherit a pipe and keep it open.
        static SPAWNING: Mutex<()> = Mutex::new(());
        let _alone = cfg!(target_os = "macos").then(|| SPAWNING.lock());
        let args = with_own_port(args.into_iter().map(|arg| arg.as_ref().to_owned()).collect());
        if args.first().is_none_or(|command| command != "config") {
            // It detects failures sooner.
            command.env("SWIM_DEFAULT_PRESET", "local");
        }
        let mut child = command
            .args(args)
            .env("XDG_RUNTIME_DIR", &runtime.0)
            .env("XDG_STATE_HOME", runtime.0.join("state"))
            .env("no_proxy", "127.0.0.1")
            .envs(environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(stdout)
            .stderr(stderr)
            .spawn()
            .expect("the program starts");
        let stdout = child.stdout.take().map_or_else(nothing, lines_of);
        let stderr = child.stderr.take().map_or_else(nothing, lines_of);
        let exited = exit_of(pid(&child));
        Self { child, stdout, stderr, exited, lines: Vec::new(), runtime }
    }

    /// Starts a node that prints JSON, on a free port unless `more` sets one.
    pub(crate) fn node(name: &str, more: &str) -> Self {
        Self::node_with(name, more, &[])
    }

    /// [`Self::node`] with more arguments, which may contain blanks.
    pub(crate) fn node_with(name: &str, more: &str, args: &[&str]) -> Self {
        let bind = if more.contains("--bind") { "" } else { &format!("--bind {}", free_addr()) };
        let fixed = format!("run --name {name} {bind} --json {more}");
        Self::start(fixed.split_whitespace().chain(args.iter().copied()))
    }

    /// Starts nodes with these names and arguments, which join the first one, and waits until all know each other.
    pub(crate) fn cluster<const N: usize>(members: [(&str, &str); N]) -> [Self; N] {
        let mut join = String::new();
        let mut nodes = members.map(|(name, more)| {
            let mut node = Self::node(name, &format!("{more} {join}"));
            if join.is_empty() {
                join = format!("--join {}", node.place());
            }
            node
        });
        for node in &mut nodes {
            members.iter().for_each(|(name, _)| drop(node.wait_for_member("joined", name)));
        }
        nodes
    }

    /// Default path of this node's command socket.
    pub(crate) fn socket(&self) -> String {
        let mut files = std::fs::read_dir(self.runtime.0.join("swim")).expect("the node made a folder");
        let socket = files.next().expect("the node takes commands").expect("a socket").path();
        socket.to_str().expect("UTF-8").to_owned()
    }

    /// Starts a command for this node.
    pub(crate) fn start_command<S: AsRef<str>>(&self, args: impl IntoIterator<Item = S>) -> Self {
        let args = args.into_iter().map(|arg| arg.as_ref().to_owned());
        Self::start(args.chain(["--rpc".into(), self.socket()]))
    }

    /// Runs a command for this node to its end.
    pub(crate) fn command(&self, args: &str) -> Ended {
        self.start_command(args.split_whitespace()).end()
    }

    /// Runs a command for this node, which must succeed, and returns its output.
    pub(crate) fn output(&self, args: &str) -> String {
        self.command(args).success().lines.join("\n")
    }

    /// Runs the program to its end.
    pub(crate) fn run<S: AsRef<str>>(args: impl IntoIterator<Item = S>) -> Ended {
        Self::start(args).end()
    }

    /// Runs the program to its end, with these variables.
    pub(crate) fn run_in<S: AsRef<str>>(
        environment: &[(&str, &str)],
        args: impl IntoIterator<Item = S>,
    ) -> Ended {
        Self::start_in(environment, args).end()
    }

    /// Returns the bound address, from the first line of the node.
    pub(crate) fn addr(&mut self) -> SocketAddr {
        self.place().parse().expect("an IP address")
    }

    /// Like [`Self::addr`], also for a Unix socket.
    pub(crate) fn place(&mut self) -> String {
        let listening = self.wait_for("listening", |_| true);
        listening["addr"].as_str().expect("an address").to_owned()
    }

    /// Waits for an event of this kind that satisfies `wanted`, including those that were already read.
    pub(crate) fn wait_for(&mut self, event: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let is_it = |value: &Value| value["event"] == event && wanted(value);
        if let Some(seen) = self.events().into_iter().find(&is_it) {
            return seen;
        }
        self.wait_for_new(event, is_it)
    }

    /// Waits for an event about a member.
    pub(crate) fn wait_for_member(&mut self, event: &str, name: &str) -> Value {
        self.wait_for(event, |value| value["name"] == name)
    }

    /// Waits for a line that contains `text`.
    pub(crate) fn wait_for_text(&mut self, text: &str) -> String {
        let deadline = now() + TIMEOUT;
        loop {
            let line = self.next_line(deadline, text);
            if line.contains(text) {
                return line;
            }
        }
    }

    /// Waits for a warning that contains `text`.
    #[allow(dead_code, reason = "one of the tests that share this file uses it")]
    pub(crate) fn wait_for_warning(&self, text: &str) -> String {
        let deadline = now() + TIMEOUT;
        loop {
            let line = self.stderr.recv_timeout(deadline.saturating_duration_since(now()));
            let line = line.unwrap_or_else(|error| panic!("no warning of {text}: {error}"));
            if line.contains(text) {
                return line;
            }
        }
    }

    /// [`Self::wait_for_member`] for unread events only.
    pub(crate) fn wait_for_next(&mut self, event: &str, name: &str) -> Value {
        self.wait_for_new(event, |value| value["event"] == event && value["name"] == name)
    }

    /// Waits until a member is alive again. It may have been declared dead meanwhile.
    pub(crate) fn wait_for_return(&mut self, name: &str) {
        let kinds = ["restarted", "joined"];
        let is_back =
            |event: &Value| event["name"] == name && kinds.iter().any(|kind| event["event"] == *kind);
        self.wait_for_new(name, is_back);
    }

    /// Waits until the node has this number of watches, inbound and outbound. No event reports them.
    pub(crate) fn wait_for_watches(&mut self, count: usize) {
        self.place();
        let line = format!("watches = {count}");
        assert!(eventually(|| self.output("info").contains(&line)), "no {line}");
    }

    /// Waits for the next attempt to join that fails.
    pub(crate) fn wait_for_next_failure(&mut self) -> Value {
        self.wait_for_new("join_failed", |value| value["event"] == "join_failed")
    }

    /// Waits for a line that has not been read yet.
    pub(crate) fn wait_for_new(&mut self, what: &str, is_it: impl Fn(&Value) -> bool) -> Value {
        let deadline = now() + TIMEOUT;
        loop {
            let value = parse(&self.next_line(deadline, what));
            if is_it(&value) {
                return value;
            }
        }
    }

    fn next_line(&mut self, deadline: Instant, what: &str) -> String {
        match self.stdout.recv_timeout(deadline.saturating_duration_since(now())) {
            Ok(line) => {
                self.lines.push(line.clone());
                line
            }
            Err(error) => {
                let stderr: Vec<_> = self.stderr.try_iter().collect();
                panic!("no {what} ({error}) after:\n{}\n{}", self.lines.join("\n"), stderr.join("\n"))
            }
        }
    }

    /// All events that were read so far.
    pub(crate) fn events(&self) -> Vec<Value> {
        self.lines.iter().map(|line| parse(line)).collect()
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal. After `STOP`, waits until all threads have stopped, because each may still run for a while.
    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(pid(&self.child), signal).expect("the program runs");
        if signal == Signal::STOP {
            let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(pid(&self.child)), options).expect("the program stops");
        }
    }

    /// Sends a signal to the only child of the program that was started.
    pub(crate) fn signal_child(&self, signal: Signal) {
        let id = self.child.id();
        let children = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children")).expect("it runs");
        let child = children.trim().parse().ok().and_then(Pid::from_raw).expect("one child");
        kill_process(child, signal).expect("the program runs");
    }

    /// Whether the program ends within this time.
    pub(crate) fn has_ended(&self, within: Duration) -> bool {
        matches!(self.exited.recv_timeout(within), Err(RecvTimeoutError::Disconnected))
    }

    /// Waits until the program has ended by itself.
    pub(crate) fn end(mut self) -> Ended {
        assert!(self.has_ended(TIMEOUT), "the program still runs after:\n{}", self.lines.join("\n"));
        let status = self.child.wait().expect("it has ended");
        let lines = self.lines.drain(..).chain(rest(&self.stdout)).collect();
        let stderr: Vec<_> = rest(&self.stderr).iter().map(|line| as_text(line)).collect();
        Ended { status, lines, stderr: stderr.join("\n") }
    }

    /// Makes the node leave, and waits until it has ended.
    pub(crate) fn leave(self) -> Ended {
        self.signal(Signal::TERM);
        self.end()
    }

    /// Kills the program.
    pub(crate) fn crash(mut self) {
        self.child.kill().expect("the program runs");
    }

    /// Stops reading the output. The pipe closes after the next line, possibly with some more lines.
    pub(crate) fn stop_reading(&mut self) {
        self.stdout = nothing();
    }
}

impl Drop for Swim {
    fn drop(&mut self) {
        // Fails only if it has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl RuntimeFolder {
    fn new() -> Self {
        static FOLDERS: AtomicUsize = AtomicUsize::new(0);
        let number = FOLDERS.fetch_add(1, Ordering::Relaxed);
        Self(tests::temp_folder(&format!("r{number}")))
    }
}

impl Drop for RuntimeFolder {
    fn drop(&mut self) {
        // A program that outlives its wrapper may still write to the folder.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl Ended {
    pub(crate) fn code(&self) -> Option<i32> {
        self.status.code()
    }

    pub(crate) fn events(&self) -> Vec<Value> {
        self.lines.iter().map(|line| parse(line)).collect()
    }

    /// The JSON object that the program printed.
    pub(crate) fn json(&self) -> Value {
        parse(&self.lines.join("\n"))
    }

    /// Asserts that the program succeeded.
    pub(crate) fn success(self) -> Self {
        assert_eq!(self.code(), Some(0), "{} {:?}", self.stderr, self.lines);
        self
    }

    /// Asserts that the program failed with this code, and returns its last line, the reason.
    pub(crate) fn refused(&self, code: i32) -> &str {
        assert_eq!(self.code(), Some(code), "{} {:?}", self.stderr, self.lines);
        self.stderr.lines().last().unwrap_or_default()
    }

    /// Asserts that the program failed with a single line, and returns it.
    pub(crate) fn only_line(self) -> String {
        assert!(
            self.code() != Some(0) && self.stderr.lines().count() == 1,
            "{} {:?}",
            self.stderr,
            self.lines
        );
        self.stderr
    }

    /// The node's counters.
    pub(crate) fn stats(&self) -> Value {
        let events = self.events();
        let ended = events.last().filter(|last| last["event"] == "ended");
        ended.unwrap_or_else(|| panic!("the last line has the counters: {:?}", self.lines))["stats"].clone()
    }
}

/// True if an event is about this member.
pub(crate) fn is_mentioned(events: &[Value], name: &str) -> bool {
    events.iter().any(|event| event["name"] == name || event["by"] == name)
}

/// True if an event of this kind is about this member.
pub(crate) fn has(events: &[Value], event: &str, name: &str) -> bool {
    events.iter().any(|value| value["event"] == event && value["name"] == name)
}

/// True if a process has this ID, even a zombie.
pub(crate) fn process_exists(id: &str) -> bool {
    test_kill_process(id.parse().ok().and_then(Pid::from_raw).expect("a process ID")).is_ok()
}

/// Polls a condition, because no event announces it. Returns false after the timeout.
#[allow(clippy::disallowed_methods, reason = "there is nothing to wait for")]
pub(crate) fn eventually(mut is_so: impl FnMut() -> bool) -> bool {
    let deadline = now() + TIMEOUT;
    while now() < deadline {
        if is_so() {
            return true;
        }
        thread::sleep(Duration::from_millis(10));
    }
    false
}

#[allow(clippy::disallowed_methods, reason = "this is the tests' clock")]
fn now() -> Instant {
    Instant::now()
}

/// Tests that run under `nohup` or in the background of a script ignore some signals, and programs would inherit that.
/// They do not inherit handlers.
fn restore_signals() {
    if cfg!(not(target_os = "linux")) {
        // Without `/proc` it is unknown whether Ctrl-C is ignored, so this handler still lets it end the tests.
        signal_hook::flag::register_conditional_default(SIGINT, Arc::new(true.into()))
            .expect("it can be caught");
        return;
    }
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or_default();
    for signal in [SIGINT, SIGHUP].into_iter().filter(|signal| ignored >> (signal - 1) & 1 == 1) {
        signal_hook::flag::register(signal, Arc::default()).expect("it can be caught");
    }
}

/// Replaces port 0 in a node's `--bind` to a loopback address. Members keep contacting the address of one that has
/// ended, and would merge with the cluster of another test if the system gave it that port.
fn with_own_port(mut args: Vec<String>) -> Vec<String> {
    let is_node = args.first().is_some_and(|command| command == "run" || command == "bridge");
    if is_node
        && let Some(bind) = args.iter_mut().skip_while(|arg| *arg != "--bind").nth(1)
        && let Ok(addr) = bind.parse::<SocketAddr>()
        && addr.is_ipv4()
        && addr.ip().is_loopback()
        && addr.port() == 0
    {
        *bind = tests::bind_addr(addr.ip()).to_string();
    }
    args
}

fn pid(child: &Child) -> Pid {
    Pid::from_child(child)
}

fn nothing() -> Receiver<String> {
    mpsc::channel().1
}

/// The lines of a pipe. Its reading end closes when the receiver is dropped and another line arrives.
fn lines_of(pipe: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let lines = BufReader::new(pipe).lines().map_while(Result::ok);
        for line in lines {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    receiver
}

/// The remaining lines of a pipe whose writer has ended.
fn rest(pipe: &Receiver<String>) -> Vec<String> {
    let mut lines = Vec::new();
    loop {
        match pipe.recv_timeout(TIMEOUT) {
            Ok(line) => lines.push(line),
            Err(RecvTimeoutError::Disconnected) => return lines,
            Err(RecvTimeoutError::Timeout) => panic!("the pipe of a program that ended is open"),
        }
    }
}

/// Closes when the process has ended, but does not reap it, so that its number is not used again.
fn exit_of(pid: Pid) -> Receiver<Infallible> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        // Fails only for a process that was already reaped.
        while let Ok(Some(status)) = waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT)
            && status.stopped()
        {
            // macOS also reports a stopped process.
            thread::park_timeout(Duration::from_millis(10));
        }
        drop(sender);
    });
    receiver
}

/// Converts a line of the standard error output to its form without `--json`.
fn as_text(line: &str) -> String {
    let reported: Option<Value> = serde_json::from_str(line).ok();
    let reported = reported.and_then(|reported| {
        Some(format!("{}: {}", reported["event"].as_str()?, reported["text"].as_str()?))
    });
    reported.unwrap_or_else(|| line.to_owned())
}

fn parse(line: &str) -> Value {
    serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))
}
