//! The files in which Linux describes a computer and its processes: `proc(5)`. Those of the machine would differ in each run.

use std::path::Path;

use crate::disk::Disk;
use crate::process::{MEMORY, PROCESSORS};

/// Shows a host its own process alone, and constant figures.
pub(crate) fn publish(disk: &mut Disk, process: i32) {
    disk.preset_process(process);
    let (total, free) = (MEMORY >> 10, MEMORY >> 11);
    let memory = format!(
        "MemTotal: {total} kB\nMemFree: {free} kB\nMemAvailable: {free} kB\nSwapTotal: 0 kB\nSwapFree: 0 kB\n"
    );
    let mut times = "cpu  0 0 0 0 0 0 0 0 0 0\n".to_owned();
    let mut processors = String::new();
    for number in 0..PROCESSORS {
        times += &format!("cpu{number} 0 0 0 0 0 0 0 0 0 0\n");
        processors += &format!(
            "processor\t: {number}\nmodel name\t: sim-kernel\ncpu MHz\t\t: 1000.000\nphysical id\t: 0\ncore id\t\t: {number}\n\
             cpu cores\t: {PROCESSORS}\n\n"
        );
    }
    let uptime = crate::clock::UPTIME / crate::kernel::SECOND;
    times += &format!("btime {}\n", crate::clock::DATE / crate::kernel::SECOND - uptime);
    // One thread with 64 MiB, of which 16 MiB are resident. The line has 52 fields.
    let status = format!(
        "{process} (program) R 1 {process} {process} 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 {} 67108864 4096{}\n",
        uptime * 100,
        " 0".repeat(28)
    );
    let online = format!("0-{}\n", PROCESSORS - 1);
    for (path, text) in [
        ("/proc/meminfo", &*memory),
        ("/proc/stat", &times),
        ("/proc/cpuinfo", &processors),
        ("/proc/uptime", &format!("{uptime}.00 0.00\n")),
        ("/proc/loadavg", &format!("0.00 0.00 0.00 1/1 {process}\n")),
        ("/proc/self/stat", &status),
        ("/proc/self/statm", "16384 4096 0 0 0 0 0\n"),
        (&format!("/proc/self/task/{process}/stat"), &status),
        ("/sys/devices/system/cpu/online", &online),
        ("/sys/devices/system/cpu/possible", &online),
    ] {
        let _ = disk.preset(Path::new(path), text.as_bytes());
    }
}
