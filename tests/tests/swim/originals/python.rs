//! Python programs that print events as lines of JSON.

use std::ffi::OsString;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::process::TIMEOUT;

fn python() -> OsString {
    let python = std::env::var_os("SWIM_ORIGINALS").filter(|path| !path.is_empty());
    python.unwrap_or_else(|| tests::cannot_run("SWIM_ORIGINALS names no Python"))
}

/// A running program; killed when dropped.
pub(crate) struct Python {
    child: Child,
    lines: Receiver<Value>,
    seen: Vec<Value>,
}

impl Python {
    /// Starts a program of this folder.
    pub(crate) fn start(program: &str, args: &[&str]) -> Self {
        let path = format!("{}/tests/swim/originals/{program}.py", env!("CARGO_MANIFEST_DIR"));
        let mut child = Command::new(python())
            .arg(path)
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("Python starts");
        let lines = BufReader::new(child.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || {
            // Some of the original programs print other lines.
            let values = lines.filter_map(|line| serde_json::from_str(&line).ok());
            values.map_while(|value| sender.send(value).ok()).for_each(drop);
        });
        Self { child, lines: receiver, seen: Vec::new() }
    }

    /// Waits for a matching value, also among earlier ones.
    pub(crate) fn wait_for(&mut self, wanted: impl Fn(&Value) -> bool) -> Value {
        self.wait_within(&wanted, TIMEOUT).unwrap_or_else(|| panic!("it has printed only {:?}", self.seen))
    }

    /// [`Self::wait_for`] that returns `None` if no value arrives within `pause`.
    pub(crate) fn wait_within(&mut self, wanted: impl Fn(&Value) -> bool, pause: Duration) -> Option<Value> {
        if let Some(seen) = self.seen.iter().find(|value| wanted(value)) {
            return Some(seen.clone());
        }
        loop {
            let value = self.lines.recv_timeout(pause).ok()?;
            self.seen.push(value.clone());
            if wanted(&value) {
                return Some(value);
            }
        }
    }

    /// The matching values so far.
    pub(crate) fn received(&self, wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
        self.seen.iter().filter(|value| wanted(value)).cloned().collect()
    }

    /// Discards all values so far.
    pub(crate) fn forget(&mut self) {
        self.seen.clear();
        self.seen.extend(self.lines.try_iter());
        self.seen.clear();
    }

    pub(crate) fn send(&mut self, line: &str) {
        let stdin = self.child.stdin.as_mut().expect("a pipe");
        writeln!(stdin, "{line}").expect("it reads");
    }
}

impl Drop for Python {
    fn drop(&mut self) {
        // Fails only if it has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
