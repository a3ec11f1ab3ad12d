//! A member and its program as one machine, so that the faults of machines meet both.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::mem;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

use sim::{Rng, Seed};
use swim_core::{Addr, Event, Instant, Machine, Node, StreamId, StreamInput, Transmit};
use swim_driver::{Events, Handle, Simulated, simulate, talk};
use swim_talk::Talk;

use crate::cluster::{Outcome, StateFile};
use crate::host::{Hardware, Host};
use crate::net::sockets::Sockets;
use crate::report::program_panic_text;
use crate::runtime::Runtime;
use crate::tasks::{Progress, Queue, Tasks, VirtualRuntime};

/// The first failure of a program, which ends the run.
type FailureText = Rc<RefCell<Option<String>>>;

/// A member and its program.
///
/// It dereferences to its [`Talk`], from which a [`Checker`](sim::Checker) gets the node.
pub struct Program {
    /// `None` while tasks run, which use it through their handles.
    talk: Option<Box<Talk>>,
    member: Simulated<Talk>,
    tasks: Tasks,
    now: Instant,
    streams: Streams,
    /// Set once the member has left or was shut down. Its tasks may continue.
    has_ended: bool,
    /// Set if the program reads the events. Otherwise the test does.
    reads_events: bool,
    main: Rc<Cell<Main>>,
    /// See [`Setup::exit`].
    exit: Option<Rc<Cell<bool>>>,
    state_file: Option<StateFile>,
    failure: FailureText,
    progress: Arc<Progress>,
    host: Arc<Host>,
}

/// Settings of a program that stay the same after each restart.
pub(crate) struct Setup {
    /// Seed of the run.
    pub(crate) seed: Seed,
    pub(crate) reads_events: bool,
    pub(crate) has_tokio: bool,
    pub(crate) hardware: Hardware,
    /// Tells the cluster that the process has exited; `None` if it outlives its main task.
    pub(crate) exit: Option<Rc<Cell<bool>>>,
    pub(crate) state_file: Option<StateFile>,
}

/// State of a program's main task.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Main {
    Running,
    Returned,
    /// The other tasks were dropped, and the process exits as soon as the member has ended.
    Exiting,
}

/// Open streams of a member, which are aborted when it ends.
#[derive(Default)]
struct Streams(BTreeMap<StreamId, Finished>);

/// Which sides of a stream have finished.
#[derive(Clone, Copy, Default)]
struct Finished {
    own: bool,
    peer: bool,
}

impl Program {
    pub(crate) fn new<P: Future<Output = Outcome>>(
        talk: Talk,
        seed: Seed,
        now: Instant,
        setup: &Setup,
        program: impl FnOnce(Handle<Talk>, Events<Talk>) -> P + 'static,
    ) -> Self {
        let (name, addr) = (talk.node().local().name().clone(), talk.node().local().addr().clone());
        let host = Host::new(&name, &addr, &setup.hardware);
        setup.hardware.directory.set_power(&name, host.sockets.ip, true);
        let queue = Queue::new(now);
        let (handle, events, member) =
            simulate(addr, now, talk::options(), VirtualRuntime(Arc::clone(&queue)));
        let events = swim_driver::internal::hide_loss_reports(events);
        let failure = FailureText::default();
        let tokio = setup.has_tokio.then(|| Runtime::new(now, seed.child(0), &host));
        let main = Rc::new(Cell::new(Main::Running));
        let task = {
            let (failure, main) = (Rc::clone(&failure), Rc::clone(&main));
            Box::pin(async move {
                let _member = handle.clone(); // keeps the member if the program drops its handle
                if let Err(error) = program(handle, events).await {
                    fail(&failure, format!("its program ended with an error: {error}"));
                }
                main.set(Main::Returned);
            })
        };
        Self {
            talk: Some(Box::new(talk)),
            member,
            tasks: Tasks::new(&queue, Rng::new(seed), tokio, task),
            now,
            streams: Streams::default(),
            has_ended: false,
            reads_events: setup.reads_events,
            main,
            exit: setup.exit.clone(),
            state_file: setup.state_file.clone(),
            failure,
            progress: Progress::new(format!("{name}, seed {}", setup.seed)),
            host,
        }
    }

    /// Returns the error or panic of the program, once it has failed.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.failure.borrow().clone()
    }

    pub(crate) fn has_exited(&self) -> bool {
        self.has_ended && self.main.get() == Main::Exiting
    }

    pub(crate) fn host(&self) -> &Arc<Host> {
        &self.host
    }

    /// Calls a function of the test. After the end of the member it gets the last state.
    pub(crate) fn command<R>(&mut self, now: Instant, command: impl FnOnce(&mut Talk, Instant) -> R) -> R {
        self.now = self.now.max(now);
        command(self.talk.as_mut().expect(NO_TASK_RUNS), now)
    }

    /// Returns the member, unless it has ended.
    fn member(&mut self, now: Instant) -> Option<&mut Talk> {
        self.now = self.now.max(now);
        if self.has_ended { None } else { self.talk.as_deref_mut() }
    }

    /// Applies the calls of handles to the member, and wakes the tasks that wait for it. Runs a task if `runs_task`.
    fn serve_handles(&mut self, runs_task: bool) {
        let Self { talk, member, tasks, now, failure, progress, host, .. } = self;
        let mut outcome = Ok(());
        let is_member_running = member.lend(talk, *now, || {
            if runs_task {
                outcome = progress.observe(*now, || host.run(*now, || tasks.run_one()));
            }
        });
        let had_ended = mem::replace(&mut self.has_ended, !is_member_running);
        if let Err(panic) = outcome {
            fail(failure, program_panic_text(&*panic));
        } else if let Err(endless) = tasks.schedule(*now) {
            fail(failure, endless.into());
        }
        if let (Some(file), Some(talk), false) = (&self.state_file, &self.talk, had_ended)
            && (self.has_ended || file.due() <= self.now)
        {
            file.save(talk.node(), self.now);
        }
        if self.exit.is_some() && self.main.get() == Main::Returned {
            self.begin_exit();
        }
        if let Some(exit) = self.exit.as_ref().filter(|_| self.has_exited()) {
            exit.set(true);
        }
    }

    /// Does what the end of a runtime does: it drops the tasks, and the driver delivers the member's messages.
    fn begin_exit(&mut self) {
        let Self { talk, member, tasks, now, host, .. } = self;
        self.main.set(Main::Exiting);
        member.lend(talk, *now, || host.run(*now, || tasks.clear()));
        let now = self.now;
        if let Some(talk) = self.member(now) {
            talk.leave_without_serving(now);
        }
    }
}

const NO_TASK_RUNS: &str = "no task runs between the calls of a machine";

/// Records a failure, unless there is one already.
fn fail(failure: &FailureText, text: String) {
    failure.borrow_mut().get_or_insert(text);
}

impl Machine for Program {
    type Event = Event;

    fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]) {
        if let Some(talk) = self.member(now) {
            talk.handle_datagram(now, from, datagram);
        }
    }

    fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
        if Sockets::owns(stream) {
            self.now = self.now.max(now);
            return self.host.sockets.handle_stream(self.now, stream, &input);
        }
        self.streams.record_input(stream, &input);
        if let Some(talk) = self.member(now) {
            talk.handle_stream(now, stream, input);
        }
    }

    fn handle_refusal(&mut self, now: Instant, stream: StreamId) {
        if Sockets::owns(stream) {
            return self.handle_stream(now, stream, StreamInput::Failed);
        }
        self.streams.record_input(stream, &StreamInput::Failed);
        if let Some(talk) = self.member(now) {
            talk.handle_refusal(now, stream);
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        if let Some(talk) = self.member(now) {
            talk.handle_timeout(now);
        }
        self.host.sockets.handle_timeout(self.now);
        if self.tasks.expire_timers(self.now) {
            self.serve_handles(true);
        }
    }

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        let mut transmit = self.member(self.now).and_then(|talk| talk.poll_transmit(buf));
        if transmit.is_none() {
            self.serve_handles(false);
            // A handle that the test has dropped may have left a message or a goodbye.
            transmit = self.member(self.now).and_then(|talk| talk.poll_transmit(buf));
        }
        // After an exit, the host closes the streams.
        if self.has_ended && !self.has_exited() {
            transmit = self.streams.0.pop_first().map(|(stream, _)| Transmit::Abort { stream });
        }
        if let Some(transmit) = &transmit {
            self.streams.record_output(transmit);
        }
        transmit.or_else(|| self.host.sockets.poll_transmit(self.now, buf))
    }

    fn poll_event(&mut self) -> Option<Event> {
        if self.reads_events { None } else { self.talk.as_mut()?.poll_event() }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let talk = self.talk.as_ref().filter(|_| !self.has_ended).and_then(|talk| talk.poll_timeout());
        let save = self.state_file.as_ref().filter(|_| !self.has_ended).map(StateFile::due);
        [talk, save, self.tasks.poll_timeout(), self.host.sockets.poll_timeout(self.now)]
            .into_iter()
            .flatten()
            .min()
    }
}

impl Streams {
    fn record_input(&mut self, stream: StreamId, input: &StreamInput<'_>) {
        match input {
            StreamInput::Accepted { .. } => drop(self.0.insert(stream, Finished::default())),
            StreamInput::Failed => drop(self.0.remove(&stream)),
            StreamInput::Finished => self.finish(stream, |finished| finished.peer = true),
            StreamInput::Connected | StreamInput::Data(_) | StreamInput::Written => {}
        }
    }

    fn record_output(&mut self, transmit: &Transmit) {
        match transmit {
            Transmit::Connect { stream, .. } => drop(self.0.insert(*stream, Finished::default())),
            Transmit::Abort { stream } => drop(self.0.remove(stream)),
            Transmit::Finish { stream } => self.finish(*stream, |finished| finished.own = true),
            Transmit::Datagram { .. } | Transmit::Write { .. } => {}
        }
    }

    fn finish(&mut self, stream: StreamId, side: impl FnOnce(&mut Finished)) {
        if let Some(finished) = self.0.get_mut(&stream) {
            side(finished);
            if finished.own && finished.peer {
                self.0.remove(&stream);
            }
        }
    }
}

/// Crashes: drops the tasks, and sends nothing of what their destructors ask for.
impl Drop for Program {
    fn drop(&mut self) {
        let has_exited = self.has_exited();
        let Self { talk, member, tasks, now, host, .. } = self;
        if talk.is_some() {
            member.abort();
            member.lend(talk, *now, || host.run(*now, || tasks.clear()));
            if has_exited {
                return;
            }
            // The disk keeps what was flushed, and peers hear nothing until the host runs again.
            host.hardware.lock_disk().lose_power();
            host.hardware.directory.set_power(&host.name, host.sockets.ip, false);
        }
    }
}

impl Deref for Program {
    type Target = Talk;

    fn deref(&self) -> &Talk {
        self.talk.as_ref().expect(NO_TASK_RUNS)
    }
}

impl AsRef<Node> for Program {
    fn as_ref(&self) -> &Node {
        self.node()
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Program")
            .field("talk", &self.talk)
            .field("has_ended", &self.has_ended)
            .finish_non_exhaustive()
    }
}
