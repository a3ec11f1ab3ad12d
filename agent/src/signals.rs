//! Handling of Ctrl-C, SIGTERM, SIGHUP and SIGUSR1.
//!
//! Handlers are installed first: the kernel does not apply the default action of a signal to the first process of
//! a container, which a node often is, so that process must exit by itself.

use std::io;
use std::process;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::clock::Clock;
use crate::problem::Problem;
use crate::system::{self, Signal, SignalSource};
use crate::tasks::spawn_thread;

/// Time for the final lines to reach a slow reader after the node has left. A busy machine needs less to write them.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for the final error message, which may block like the output did.
const ERROR_TIMEOUT: Duration = Duration::from_secs(1);
/// Two termination signals within this time count as one: some programs forward a signal that their whole process group
/// has already received.
const DUPLICATE_WINDOW: Duration = Duration::from_millis(300);

/// Signals that this process receives.
pub(crate) struct Signals {
    /// Receives a message for each SIGHUP.
    pub(crate) reloads: Receiver<()>,
    actions: Arc<Actions>,
}

/// Reactions to signals, each set once the node can perform it.
#[derive(Default)]
struct Actions {
    leave: OnceLock<Sender<()>>,
    print_status: OnceLock<Box<dyn Fn() + Send + Sync>>,
    before_exit: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Signals {
    /// Installs the handlers. Until [`on_terminate`](Self::on_terminate) is called, Ctrl-C and SIGTERM end the process
    /// at once, because no other member knows the node yet.
    pub(crate) fn catch(clock: Clock) -> Result<Self, Problem> {
        let source = SignalSource::all().map_err(install_error)?;
        let (reload, reloads) = mpsc::channel();
        let actions = Arc::<Actions>::default();
        let shared = Arc::clone(&actions);
        spawn_thread("swim-signals", move || handle_signals(clock, source, &reload, &shared))?;
        Ok(Self { reloads, actions })
    }

    /// Calls `leave` on the first Ctrl-C or SIGTERM; the second one ends the process at once.
    ///
    /// Send on the returned channel after the last line has been printed. If nothing reads the output, the process
    /// exits instead.
    pub(crate) fn on_terminate(&self, leave: impl FnOnce() + Send + 'static) -> Result<Sender<()>, Problem> {
        let (request, requested) = mpsc::channel();
        let (finish, finished) = mpsc::channel();
        let actions = Arc::clone(&self.actions);
        spawn_thread("swim-leave", move || {
            if requested.recv().is_ok() {
                leave();
                if finished.recv_timeout(OUTPUT_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
                    actions.exit_with_blocked_output();
                }
            }
        })?;
        self.actions.leave.get_or_init(|| request);
        Ok(finish)
    }

    /// Calls `print` on each SIGUSR1. It must not block.
    pub(crate) fn on_status(&self, print: impl Fn() + Send + Sync + 'static) {
        self.actions.print_status.get_or_init(|| Box::new(print));
    }

    /// Calls `clean_up` before a signal ends the process without a regular shutdown.
    pub(crate) fn before_exit(&self, clean_up: impl Fn() + Send + Sync + 'static) {
        self.actions.before_exit.get_or_init(|| Box::new(clean_up));
    }

    /// Returns a function with the effect of the first Ctrl-C.
    pub(crate) fn leave_trigger(&self) -> impl Fn() + Send + Sync + 'static {
        let actions = Arc::clone(&self.actions);
        move || actions.leave()
    }
}

impl Actions {
    fn leave(&self) {
        match self.leave.get() {
            // Fails if the process is already exiting.
            Some(request) => drop(request.send(())),
            None => process::exit(0),
        }
    }

    fn exit(&self, code: i32) -> ! {
        if let Some(clean_up) = self.before_exit.get() {
            clean_up();
        }
        // The exit hook would wait for the members that a bridge has imported.
        cfg_select! {
            unix => signal_hook::low_level::exit(code),
            _ => process::exit(code),
        }
    }

    fn exit_with_blocked_output(&self) -> ! {
        // The standard error output may be blocked, too, so a thread writes to it.
        let (finish, finished) = mpsc::channel();
        let _ = spawn_thread("swim-end", move || {
            let _ =
                Problem::failed("the node has left, but nothing reads its output: the last lines are lost")
                    .report();
            let _ = finish.send(());
        });
        let _ = finished.recv_timeout(ERROR_TIMEOUT);
        self.exit(1)
    }
}

/// Ends the process at once on Ctrl-C and SIGTERM.
pub(crate) fn end_at_once() -> Result<(), Problem> {
    let mut source = SignalSource::termination().map_err(install_error)?;
    spawn_thread("swim-signals", move || {
        if let Signal::Terminate(signal) = source.next() {
            process::exit(128 + signal);
        }
    })
}

#[allow(clippy::needless_pass_by_value, reason = "signature of map_err")]
fn install_error(error: io::Error) -> Problem {
    Problem::failed(format!("cannot install signal handlers: {error}"))
}

fn handle_signals(clock: Clock, mut source: SignalSource, reload: &Sender<()>, actions: &Actions) {
    let mut leaving_since = None;
    loop {
        match (source.next(), leaving_since) {
            (Signal::Status, _) => {
                if let Some(print) = actions.print_status.get() {
                    print();
                }
            }
            (Signal::Reload, _) => drop(reload.send(())),
            (Signal::Terminate(_), Some(since)) if clock.now() - since < DUPLICATE_WINDOW => {}
            (Signal::Terminate(signal), Some(_)) => actions.exit(128 + signal),
            (Signal::Terminate(signal), None) => {
                tracing::info!(signal, "leaving");
                system::notify_stopping();
                leaving_since = Some(clock.now());
                actions.leave();
            }
        }
    }
}
