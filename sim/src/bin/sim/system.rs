//! Access to the operating system: threads, Ctrl-C, time, memory, and text files.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use signal_hook::consts::SIGINT;
use signal_hook::flag;
use sim::internal::INTERRUPTED;
use sim::{Broken, Checker, Step};
use swim_core::Machine;

use crate::Misuse;

/// Ctrl-C: the first one stops the command after the current work, the second one ends the process.
#[derive(Clone, Debug)]
pub(crate) struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Starts to watch for Ctrl-C.
    pub(crate) fn watch() -> Result<Self, Misuse> {
        let pressed = Arc::new(AtomicBool::new(false));
        let registered = flag::register_conditional_shutdown(SIGINT, 130, Arc::clone(&pressed))
            .and_then(|_| flag::register(SIGINT, Arc::clone(&pressed)));
        registered.map_err(|error| Misuse::new(format!("cannot handle Ctrl-C: {error}")))?;
        Ok(Self(pressed))
    }

    pub(crate) fn is_pressed(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Ends the simulation that it watches.
impl<M: Machine> Checker<M> for Interrupt {
    fn check(&mut self, _: &Step<'_, M>) -> Result<(), Broken> {
        if self.is_pressed() {
            return Err(Broken { rule: INTERRUPTED, text: "Ctrl-C was pressed".into() });
        }
        Ok(())
    }
}

/// Number of threads; by default one for each processor.
pub(crate) fn thread_count(jobs: Option<u16>) -> usize {
    jobs.map_or_else(|| thread::available_parallelism().map_or(1, usize::from), usize::from)
}

/// Applies `work` to each item in parallel, and passes the results to `print` in the order of the items, as soon as
/// possible. After Ctrl-C no further item is started.
pub(crate) fn in_order<T: Send, R: Send>(
    items: impl Iterator<Item = T> + Send,
    threads: usize,
    interrupt: &Interrupt,
    work: impl Fn(T) -> R + Sync,
    mut print: impl FnMut(R),
) {
    let items = Mutex::new(items.enumerate());
    let next = || if interrupt.is_pressed() { None } else { items.lock().ok()?.next() };
    let (send, receive) = channel();
    thread::scope(|scope| {
        for _ in 0..threads {
            let (send, next, work) = (send.clone(), &next, &work);
            scope.spawn(move || {
                while let Some((index, item)) = next() {
                    let _ = send.send((index, work(item)));
                }
            });
        }
        drop(send);
        let (mut early, mut due) = (BTreeMap::new(), 0);
        for (index, result) in receive {
            early.insert(index, result);
            while let Some(result) = early.remove(&due) {
                print(result);
                due += 1;
            }
        }
    });
}

/// Returns the real time. It never reaches a simulation.
#[allow(clippy::disallowed_methods, reason = "the tool measures itself")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Measures processor time of this thread where the kernel reports it, so that other programs do not matter. Measures real
/// time otherwise.
pub(crate) struct Stopwatch {
    start: Instant,
    cpu_start: Option<Duration>,
}

impl Stopwatch {
    pub(crate) fn start() -> Self {
        Self { start: now(), cpu_start: cpu_time() }
    }

    pub(crate) fn seconds(&self) -> f64 {
        let cpu = cpu_time().zip(self.cpu_start).map(|(now, start)| now.saturating_sub(start));
        cpu.unwrap_or_else(|| self.start.elapsed()).as_secs_f64()
    }
}

fn cpu_time() -> Option<Duration> {
    let text = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    text.split_whitespace().next()?.parse().ok().map(Duration::from_nanos)
}

pub(crate) const GIB: f64 = 1_073_741_824.0;

/// Returns an error if a cluster of this size, in which each node knows all others, needs more memory than is available.
pub(crate) fn check_memory(nodes: u32, bytes_per_pair: u32) -> Result<(), Misuse> {
    check_available(nodes, bytes_per_pair, kernel_value("/proc/meminfo", "MemAvailable:"))
}

fn check_available(nodes: u32, bytes_per_pair: u32, available: Option<f64>) -> Result<(), Misuse> {
    let required = f64::from(nodes).powi(2) * f64::from(bytes_per_pair);
    match available {
        Some(available) if required > available => Err(Misuse::new(format!(
            "{nodes} nodes need about {:.1} GiB of memory, but {:.1} GiB are available, enough for {:.0} nodes",
            required / GIB,
            available / GIB,
            (available / f64::from(bytes_per_pair)).sqrt()
        ))),
        _ => Ok(()),
    }
}

/// Returns a number of bytes from `/proc/self/status`, such as `VmHWM:`, or 0 where that file does not exist.
pub(crate) fn process_memory(field: &str) -> f64 {
    kernel_value("/proc/self/status", field).unwrap_or(0.0)
}

fn kernel_value(file: &str, field: &str) -> Option<f64> {
    let text = fs::read_to_string(file).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    let kib: f64 = line.trim().trim_end_matches(" kB").parse().ok()?;
    Some(kib * 1_024.0)
}

/// Reads a file. A pipe or a device has no length and may never end, so it has a limit.
pub(crate) fn read(file: &Path) -> io::Result<Vec<u8>> {
    const STREAM_MAX: u64 = 256 << 20;
    let file = fs::File::open(file)?;
    let (limit, mut bytes) = (file.metadata()?.len() + STREAM_MAX, Vec::new());
    if file.take(limit).read_to_end(&mut bytes)? as u64 == limit {
        let why = format!("it does not end within {} MiB: give a regular file", STREAM_MAX >> 20);
        return Err(io::Error::other(why));
    }
    Ok(bytes)
}

/// Reads a text file, and decodes it.
pub(crate) fn read_text(file: impl AsRef<Path>) -> io::Result<String> {
    // Far more than any scenario, table or key.
    const TEXT_MAX: u64 = 64 << 20;
    if fs::metadata(&file)?.len() > TEXT_MAX {
        return Err(io::Error::other(format!("it exceeds {} MiB, the limit for a text", TEXT_MAX >> 20)));
    }
    let text = decode(&read(file.as_ref())?);
    text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "not a UTF-8 text: save it as UTF-8"))
}

/// Decodes UTF-8, or the encoding that a byte order mark names, as editors on Windows write it.
pub(crate) fn decode(bytes: &[u8]) -> Option<String> {
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(bytes);
    (!has_errors).then(|| text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_does_not_fit_into_memory_is_refused_with_its_size() {
        let Misuse(text) = check_available(100_000, 200, Some(4.0 * GIB)).expect_err("too large");
        let expected = "100000 nodes need about 1862.6 GiB of memory, but 4.0 GiB are available";
        assert!(text.starts_with(expected), "{text}");
        let fits = |nodes, bytes, available| check_available(nodes, bytes, available).is_ok();
        assert!(fits(4_000, 200, Some(4.0 * GIB)) && !fits(5_000, 200, Some(4.0 * GIB)));
        assert!(!fits(4_000, 900, Some(4.0 * GIB)) && fits(100_000, 900, None));
    }
}
