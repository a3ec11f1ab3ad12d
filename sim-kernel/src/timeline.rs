//! The output of all hosts as one timeline, each line with its time and host, and as a page with a column for each host. A
//! fingerprint of the events is the same in each run of a seed.

use std::fmt::Write;
use std::io;
use std::path::PathBuf;

use crate::gate::real;
use crate::host::HostId;
use crate::kernel::{Kernel, MILLISECOND, SECOND};
use crate::report::place;

#[derive(Default)]
pub(crate) struct Trace {
    hash: u64,
    /// Prints what hosts send, to find where two runs differ.
    pub(crate) shows_content: bool,
    pub(crate) shows_backtraces: bool,
}

impl Trace {
    pub(crate) fn note(&mut self, what: u64, time: u64) {
        self.hash = (self.hash ^ what ^ time.rotate_left(32)).wrapping_mul(0x0100_0000_01b3).rotate_left(17);
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }
}

impl Kernel {
    /// Prints what a host writes. A line appears when it ends.
    pub(crate) fn print(&mut self, host: HostId, bytes: &[u8]) {
        let pending = &mut self.hosts[host.0].line;
        pending.extend(bytes);
        let Some(end) = pending.iter().rposition(|byte| *byte == b'\n') else { return };
        let lines: Vec<u8> = pending.drain(..=end).collect();
        let lines = String::from_utf8_lossy(&lines);
        *self.output.entry(host).or_default() += &lines;
        for line in lines.lines() {
            self.say(host, line);
        }
    }

    /// Adds a line to the timeline.
    pub(crate) fn say(&mut self, host: HostId, line: &str) {
        let (seconds, milliseconds) = (self.now / SECOND, self.now % SECOND / MILLISECOND);
        let text = format!("{seconds:>5}.{milliseconds:03} s  {:<8}  {line}\n", self.hosts[host.0].name);
        write(&text);
    }

    /// Adds what a host sends to the fingerprint.
    pub(crate) fn note_content(&mut self, host: HostId, bytes: &[u8]) {
        let sum = bytes.iter().fold(0, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3));
        self.trace.note(sum, self.now);
        if self.trace.shows_content {
            self.say(host, &format!("-- sends {} bytes {}, checksum {sum:016x}", bytes.len(), place()));
        }
    }
}

/// Writes to the standard error of the process, which the test collects.
pub(crate) fn write(text: &str) {
    let mut rest = text.as_bytes();
    while !rest.is_empty()
        && let Ok(length) = real(libc::SYS_write, [2, rest.as_ptr() as usize, rest.len(), 0, 0, 0])
    {
        rest = &rest[length..];
    }
}

const HEAD: &str = "<!doctype html><meta charset=utf-8><style>
:root { color-scheme: light dark; font: 13px/1.4 system-ui, sans-serif }
table { border-collapse: collapse } th { position: sticky; top: 0; background: Canvas }
th, td { text-align: left; vertical-align: top; padding: 1px 10px; border-left: 1px solid #8884; overflow-wrap: anywhere }
td:first-child { font-variant-numeric: tabular-nums; text-align: right; white-space: nowrap; opacity: .6 }
.fault { background: #e5484d40 } .sent { color: #0b7fc7 } .lost { color: #e5484d }
pre { white-space: pre-wrap }
</style>";

/// Writes the timeline as a page to the folder for temporary files, and returns its path.
pub(crate) fn save_page(name: &str, failure: &str, timeline: &str) -> io::Result<PathBuf> {
    // As `Kernel::say` writes them: the time, the host, the text.
    let lines: Vec<_> = timeline
        .lines()
        .filter_map(|line| line.trim_start().split_once(" s  "))
        .filter_map(|(time, rest)| rest.split_once(' ').map(|(host, text)| (time, host, text.trim_start())))
        .collect();
    let mut hosts: Vec<_> = lines.iter().map(|(_, host, _)| *host).collect();
    hosts.sort_unstable();
    hosts.dedup();

    let mut page = format!("{HEAD}<title>{name}</title><pre>{}</pre><table><tr><th>s", escape(failure));
    for host in &hosts {
        let _ = write!(page, "<th>{}", escape(host));
    }
    for (time, host, text) in &lines {
        let class = match text.get(..2) {
            Some("--") => "fault",
            Some("->") => "sent",
            Some("-x") => "lost",
            _ => "",
        };
        let column = hosts.iter().position(|other| other == host).unwrap_or_default();
        let _ = write!(page, "\n<tr><td>{time}{}<td class='{class}'>{}", "<td>".repeat(column), escape(text));
    }
    let path = std::env::temp_dir().join(format!("{}.html", name.replace([':', ' ', '/'], "-")));
    std::fs::write(&path, page)?;
    Ok(path)
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
