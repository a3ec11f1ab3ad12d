//! Hosts, and the functions with which a test starts them and lets them fail.

use std::net::IpAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Termination;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::builder::HostBuilder;
use crate::class::{self, Class};
use crate::faults::{Faults, Plan};
use crate::host::{HostId, Power};
use crate::kernel::{Kernel, SECOND};
use crate::thread::{Turn, Wait, leave_call};
use crate::verdict::{End, Policy};
use crate::{panic, process, report};

/// Time until a program runs. In it the test can reach `sleep_with_faults`, which then aims at the first start.
pub(crate) const LAUNCH: Duration = Duration::from_micros(200);

/// The simulation, for the test that runs in it. Its time passes while the test waits, such as in `thread::sleep`.
pub struct Sim {
    faults: Mutex<Plan>,
}

/// A computer of the simulation, with an address, a disk, and a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Host(pub(crate) HostId);

pub(crate) fn kernel() -> Turn {
    Turn::take().expect("only threads of the simulation use it")
}

/// Returns the kernel for a fault that the test causes itself.
fn kernel_for_fault() -> Turn {
    let mut kernel = kernel();
    kernel.begin_scripted_fault();
    kernel
}

impl Sim {
    pub(crate) fn new(faults: Plan) -> Self {
        Self { faults: Mutex::new(faults) }
    }

    /// Adds a host and starts its program, such as the `main` of a server. Others reach it by its name. The test fails if the
    /// program returns an error, or panics in any of its threads or tasks.
    pub fn host<T: Termination>(&self, name: &str, program: impl Fn() -> T + Send + Sync + 'static) -> Host {
        self.build_host(name).start(program)
    }

    /// Prepares a host with its own arguments, environment variables, files or further names.
    pub fn build_host(&self, name: &str) -> HostBuilder {
        HostBuilder::new(name)
    }

    /// Adds a host and starts its program with arguments, of which the first is the program's name.
    pub fn host_with_arguments<T: Termination>(
        &self,
        name: &str,
        arguments: &[&str],
        program: impl Fn() -> T + Send + Sync + 'static,
    ) -> Host {
        let mut builder = self.build_host(name);
        builder.arguments.clear();
        builder.args(arguments.iter().copied()).start(program)
    }

    /// Adds a host whose program starts again a second after it has failed, as service managers do.
    ///
    /// Its panics, aborts and crash loops do not fail the test. They are printed as warnings, also if the test passes. Prefer
    /// [`HostBuilder::restart_on_error`], with which they fail it.
    pub fn service<T: Termination>(
        &self,
        name: &str,
        program: impl Fn() -> T + Send + Sync + 'static,
    ) -> Host {
        let mut builder = self.build_host(name);
        builder.policy = Policy::Service;
        builder.start(program)
    }

    /// Lets time pass, with faults that the seed chooses: hosts lose their power alone or together, are paused or cut off, programs are killed, the
    /// network is split or slow, disks are full, slow or fail, services run out of descriptors, and dates jump. In the end all are
    /// repaired, except for the clocks.
    ///
    /// Some crashes are aimed at flushes, renames and writes, also at those of a program that is starting. To cover its first start,
    /// call this right after adding its host. Links also fail in one direction, and clocks drift. In half of the seeds each,
    /// flushes take time, datagrams are duplicated, and streams are written and received in arbitrary parts.
    ///
    /// While a host with [`HostBuilder::restart_on_error`] is failing at each start, this returns later: when the host has recovered,
    /// or after a minute. The test fails if the host goes on for another minute without faults, even if the test has
    /// returned by then.
    ///
    /// A test that fails names those faults that the failure needs.
    pub fn sleep_with_faults(&self, duration: Duration) {
        self.sleep_with(&Faults::default(), duration);
    }

    /// Lets time pass as [`Sim::sleep_with_faults`] does, with a selection of its faults.
    pub fn sleep_with(&self, selection: &Faults, duration: Duration) {
        let (end, mut faults) = {
            let mut kernel = kernel();
            kernel.begin_faults();
            let end = kernel.now + duration.as_nanos() as u64;
            (end, self.faults.lock().unwrap().draw(&kernel, end, selection))
        };
        let steps = faults.iter().enumerate();
        let mut steps: Vec<_> = steps
            .flat_map(|(number, fault)| [(fault.start, number, true), (fault.end, number, false)])
            .collect();
        steps.sort_unstable();
        let mut active = vec![false; faults.len()];
        for (time, number, begins) in steps {
            let mut kernel = kernel();
            while kernel.wait(Wait::Time, Some(time)) {}
            if begins {
                active[number] = faults[number].begin(&mut kernel);
            } else if active[number]
                && let Some(host) = faults[number].end(&mut kernel)
            {
                drop(kernel);
                start(host, LAUNCH);
            }
        }
        let mut kernel = kernel();
        while kernel.wait(Wait::Time, Some(end)) {}
        kernel.end_faults();
    }

    /// Returns the seed of this run.
    ///
    /// Generate the input of a test from it, or from any random generator inside the run. `SIM_SEED` does not repeat the input
    /// of a generator around [`run`](crate::run), such as `proptest!`, which has its own seed.
    #[must_use]
    pub fn seed(&self) -> u64 {
        kernel().seed
    }

    /// Cuts the network between two hosts. Packets are lost, and neither gets a notice.
    pub fn cut(&self, a: &Host, b: &Host) {
        let mut kernel = kernel_for_fault();
        kernel.network.cut.extend([(a.0, b.0), (b.0, a.0)]);
        let name = kernel.hosts[b.0.0].name.clone();
        kernel.say(a.0, &format!("-- cut from {name}"));
    }

    /// Mends the network between two hosts.
    pub fn mend(&self, a: &Host, b: &Host) {
        let mut kernel = kernel();
        kernel.network.cut.retain(|pair| *pair != (a.0, b.0) && *pair != (b.0, a.0));
        let name = kernel.hosts[b.0.0].name.clone();
        kernel.say(a.0, &format!("-- reaches {name} again"));
    }

    /// Lets the test continue after a panic that a program survives on Linux: in a thread other than the main one, in a task, or
    /// inside `catch_unwind`.
    ///
    /// With [`HostBuilder::restart_on_error`], a program that ends by a panic or an abort is restarted. An abort without a panic
    /// is printed as a warning.
    pub fn allow_panics(&self) {
        kernel().allows_panics = true;
    }

    /// Sets how many system calls a run may make before it counts as endless. It is 10 million at first.
    pub fn set_call_limit(&self, calls: u64) {
        kernel().call_limit = calls;
    }

    /// Sets how much processor time a thread may use without a system call before it counts as stuck. It is 3 s at first.
    pub fn set_compute_limit(&self, limit: Duration) {
        report::set_compute_limit(limit);
    }

    /// Answers a system call that is not simulated, on all hosts.
    ///
    /// `handler` runs in the calling thread, and gets the six argument registers. An error without a number becomes `EIO`.
    ///
    /// ```
    /// # sim_kernel::run(1, |sim| {
    /// sim.answer_call(libc::SYS_chroot, |_arguments| Ok(0));
    /// # });
    /// ```
    ///
    /// # Panics
    ///
    /// If the call is simulated, or manages the memory or the threads of the program.
    pub fn answer_call(
        &self,
        number: i64,
        handler: impl Fn([usize; 6]) -> std::io::Result<usize> + Send + Sync + 'static,
    ) {
        let class = class::of_call(number);
        assert!(
            !matches!(class, Class::Simulated | Class::Own),
            "system call {number} is answered by sim-kernel"
        );
        kernel().handlers.insert(number, Arc::new(handler));
    }

    /// Sets how long packets take from host to host. It is 1 to 2 ms at first.
    pub fn set_latency(&self, latency: std::ops::Range<Duration>) {
        kernel().network.link.latency = latency.start.as_nanos() as u64..latency.end.as_nanos() as u64;
    }

    /// Sets the share of packets that are lost, from 0 to 1.
    pub fn set_loss(&self, share: f64) {
        kernel_for_fault().network.link.loss = (share * 1e6) as u64;
    }
}

impl std::fmt::Debug for Sim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Sim")
    }
}

impl Host {
    /// Returns the IPv4 address: 10.0.0.1 for the first host, 10.0.0.2 for the next.
    #[must_use]
    pub fn address(&self) -> IpAddr {
        kernel().hosts[self.0.0].v4.into()
    }

    /// Takes the power from the host. Its program stops, what it has not flushed to the disk may be lost, and others hear nothing of
    /// it.
    pub fn power_off(&self) {
        let mut kernel = kernel_for_fault();
        kernel.say(self.0, "-- power off");
        kernel.power_off(self.0);
    }

    /// Asks the program to end, with the signal `SIGTERM`, as `systemctl stop` and Kubernetes do. It ends at once if it has no
    /// handler for it.
    pub fn stop(&self) {
        self.signal(libc::SIGTERM);
    }

    /// Sends a signal to the program, such as 2 (`SIGINT`), which is Ctrl-C.
    pub fn signal(&self, signal: i32) {
        let mut kernel = kernel_for_fault();
        kernel.say(self.0, &format!("-- gets signal {signal}"));
        kernel.signal(self.0, signal, None);
    }

    /// Ends the program at once, as `kill -9` does. Its connections are closed, and its files are as it wrote them.
    pub fn kill(&self) {
        let mut kernel = kernel_for_fault();
        kernel.say(self.0, "-- killed");
        kernel.end_process(self.0);
    }

    /// Starts the program again, after [`Host::power_off`], [`Host::kill`] or its end.
    ///
    /// # Panics
    ///
    /// If the program still runs.
    pub fn power_on(&self) {
        assert!(!self.is_running(), "the program still runs");
        kernel().say(self.0, "-- power on");
        start(self.0, LAUNCH);
    }

    /// Stops the program until [`Host::resume`], as a machine that is moved or out of memory does.
    pub fn pause(&self) {
        let mut kernel = kernel_for_fault();
        kernel.say(self.0, "-- paused");
        kernel.pause(self.0);
    }

    /// Lets the program continue after [`Host::pause`].
    pub fn resume(&self) {
        let mut kernel = kernel();
        kernel.say(self.0, "-- resumed");
        kernel.resume(self.0);
    }

    /// Lets the next `fsync` of the host fail. As on Linux, what it was to write stays readable but never reaches the disk, even
    /// when a second one succeeds.
    pub fn fail_next_flush(&self) {
        let mut kernel = kernel();
        kernel.say(self.0, "-- the next flush of the disk fails");
        kernel.hosts[self.0.0].disk.fails = true;
    }

    /// Sets how many bytes the disk has room for. It is a terabyte at first. An empty file needs no room, but a directory does.
    pub fn set_free_space(&self, bytes: u64) {
        kernel_for_fault().hosts[self.0.0].disk.free = bytes;
    }

    /// Sets how long a flush of the disk takes, such as `fsync`. It takes no time at first.
    pub fn set_disk_latency(&self, latency: Duration) {
        kernel().hosts[self.0.0].disk.latency = latency.as_nanos() as u64;
    }

    /// Sets how many descriptors the program may have, as `ulimit -n` does. It is 1 048 576 at first.
    pub fn set_descriptor_limit(&self, descriptors: u32) {
        kernel_for_fault().hosts[self.0.0].descriptor_limit = descriptors as usize;
    }

    /// Sets the host's date forward by some seconds, or back for a negative number, as a time server does that was away for long. An
    /// `Instant` does not notice it.
    pub fn shift_clock(&self, seconds: i64) {
        let mut kernel = kernel();
        kernel.say(self.0, &format!("-- the clock jumps by {seconds} s"));
        kernel.shift_clock(self.0, seconds * SECOND as i64);
    }

    /// Returns the lines that the program has printed, all its starts together.
    #[must_use]
    pub fn output(&self) -> String {
        kernel().output.get(&self.0).cloned().unwrap_or_default()
    }

    /// Returns whether the program runs. It does not without power, and after its end.
    #[must_use]
    pub fn is_running(&self) -> bool {
        kernel().hosts[self.0.0].power == Power::On
    }

    /// Waits until the program has ended.
    pub fn join(&self) {
        let mut kernel = kernel();
        while kernel.hosts[self.0.0].power == Power::On {
            kernel.wait(Wait::Host(self.0), None);
        }
    }
}

/// Starts the program of a host after this time.
pub(crate) fn start(host: HostId, delay: Duration) {
    let (name, program, arguments) = {
        let mut kernel = kernel();
        let me = kernel.me();
        kernel.threads[me.0].next_host = Some(host);
        let variables = kernel.hosts[host.0].environment.clone();
        kernel.statics.prepare_environment(host, &variables);
        let started = kernel.now + delay.as_nanos() as u64;
        let host = &mut kernel.hosts[host.0];
        host.started = started;
        host.power = Power::On;
        (host.name.clone(), host.program.clone().expect("a host with a program"), host.arguments.clone())
    };
    let main = move || {
        let end = match catch_unwind(AssertUnwindSafe(|| program())) {
            Ok(true) => End::Success,
            Ok(false) => End::Error,
            Err(panic) => End::Unwound(panic::text(&*panic)),
        };
        crate::process::run_exit_functions();
        let mut kernel = kernel();
        kernel.judge_end(host, end);
        kernel.wait_for_ever();
    };
    let begin = move || {
        crate::tsc::set_virtual(true);
        std::thread::sleep(delay);
        process::construct(&arguments);
        panic::install_hook();
        // Not this thread, whose number comes from the statics of the test.
        std::thread::Builder::new()
            .name(name)
            .stack_size(process::STACK)
            .spawn(main)
            .expect("a thread for the program");
    };
    std::thread::Builder::new().spawn(begin).expect("a thread that starts the program");
}

/// Starts the program of the current host again, a second after it has failed.
pub(crate) fn restart(kernel: &mut Kernel, host: HostId, failure: &str) -> ! {
    kernel.say(host, &format!("-- {failure}, and starts again in a second"));
    kernel.end_process(host);
    leave_call(|| start(host, Duration::from_secs(1)))
}
