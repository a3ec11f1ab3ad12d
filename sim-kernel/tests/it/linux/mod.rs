//! Small programs that run on Linux, then on the simulated kernel, and must return the same.
//!
//! Their results are errors, lengths, bits and orders, never times or numbers that the kernel is free to choose.

mod calls;
mod files;
mod signals;
mod sockets;
mod threads;
mod waiting;

use std::fmt::Debug;
use std::io;
use std::sync::{Arc, Mutex};

/// The results of a program, one for each step, with the step's name.
#[derive(Default)]
struct Results(Vec<String>);

impl Results {
    fn note(&mut self, step: &str, result: impl Debug) {
        self.0.push(format!("{step}: {result:?}"));
    }

    /// Notes a result of std: its value, or the number of its error.
    fn io<T: Debug>(&mut self, step: &str, result: io::Result<T>) {
        self.note(step, result.map_err(|error| error.raw_os_error().ok_or(error.kind())));
    }

    /// Notes a result of libc: what it returned, or the number of its error.
    fn libc(&mut self, step: &str, result: impl Into<i64>) {
        let result = result.into();
        self.io(step, if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) });
    }
}

fn same_as_linux(program: fn(&mut Results)) {
    let run = move || {
        let mut results = Results::default();
        program(&mut results);
        results.0.join("\n")
    };
    // Only in the process of a run, which comes by here before the simulation begins. In the process of the tests, the program
    // would share descriptors and signals with the others.
    let linux = std::env::var_os("SIM_KERNEL_RUN").map(|_| run());
    sim_kernel::run(0..8, move |sim| {
        let linux = linux.expect("the results of Linux");
        sim.allow_panics();
        let simulated = Arc::new(Mutex::new(String::new()));
        // A host, whose statics have nothing of the run on Linux.
        let results = simulated.clone();
        sim.host("simulated", move || *results.lock().unwrap() = run()).join();
        let simulated = simulated.lock().unwrap();
        for (line, expected) in simulated.lines().zip(linux.lines()) {
            assert_eq!(line, expected, "simulated, then Linux");
        }
        assert_eq!(*simulated, linux);
    });
}
