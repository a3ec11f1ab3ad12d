//! The report of a failing run: the text of its panic with advice, its log, and a page with pictures.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::fmt;
use std::panic;
use std::sync::Once;

use sim::Step;
use tracing::{Level, info, subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

use crate::host::Host;
use crate::{Broken, Cluster, Failure, Program};

thread_local! {
    /// Set during a search, in which panics are expected and not printed.
    static IS_SILENT: Cell<bool> = const { Cell::new(false) };
    static LAST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Start of tokio's panic about the panic of a task, whose text it leaves out.
const TASK_PANICKED: &str = "a spawned task panicked";

/// Records the text of each panic from now on.
pub(crate) fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let text = panic_text(info.payload());
            if !text.starts_with(TASK_PANICKED) {
                LAST_PANIC.set(Some(text));
            }
            if !IS_SILENT.get() {
                previous(info);
            }
        }));
    });
}

/// Runs a search without printing panics.
pub(crate) fn silently<T>(search: impl FnOnce() -> T) -> T {
    record_panics();
    let previous = IS_SILENT.replace(true);
    let result = search();
    IS_SILENT.set(previous);
    result
}

pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a text").into()
}

/// Returns the text of a program's panic, with advice if the simulator is the cause.
pub(crate) fn program_panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic_text(panic);
    let text = if text.starts_with(TASK_PANICKED) { LAST_PANIC.take().unwrap_or(text) } else { text };
    let advice = ADVICE.iter().find(|(part, _)| text.contains(part));
    let advice = advice.map_or(String::new(), |(_, advice)| format!("; in the simulator {advice}"));
    format!("panic: {text}{advice}")
}

/// Parts of tokio's panics where a program uses a missing function, and the advice. `lib.rs` has the same texts.
const ADVICE: [(&str, &str); 6] = [
    ("no reactor running", WITHOUT_TOKIO),
    ("timers are disabled", WITHOUT_TOKIO),
    ("IO is disabled", "use `adapter_sim::net` in place of `tokio::net`, and no processes or signals"),
    ("within a runtime", "await in place of `block_on`: the member has a runtime"),
    ("Cannot drop a runtime", "make no runtime: the member has one"),
    ("cannot call `block_in_place`", "call `spawn_blocking` in place of `block_in_place`"),
];
const WITHOUT_TOKIO: &str = "set `cluster.tokio = true`, or call `cluster.sleep`, `cluster.timeout` and `cluster.spawn` in place of tokio's";

/// Prints the log of a run. Each line has the time and the name of its member.
pub(crate) fn print_log<T>(run: impl FnOnce() -> T) -> T {
    let log = tracing_subscriber::fmt().with_timer(MemberTime).with_max_level(Level::INFO).with_ansi(false);
    subscriber::with_default(log.with_test_writer().finish(), run)
}

struct MemberTime;

impl FormatTime for MemberTime {
    fn format_time(&self, to: &mut Writer<'_>) -> fmt::Result {
        Host::current().map_or(Ok(()), |host| write!(to, "{} {}", host.now(), host.name))
    }
}

/// Writes the events of all members to the log.
pub(crate) fn log_events(cluster: &mut Cluster) {
    cluster.watch(|step: &Step<'_, Program>| {
        step.machine.host().run(step.now, || {
            step.events.iter().for_each(|event| info!(target: "swim", "{event}"));
        });
        Ok::<_, Broken>(())
    });
}

/// Records a run, and draws it if it has failed.
#[derive(Default)]
pub(crate) struct Page {
    #[cfg(feature = "page")]
    recorder: sim::internal::page::Recorder,
}

#[cfg(feature = "page")]
impl Page {
    pub(crate) fn record(&self, cluster: &mut Cluster) {
        cluster.watch(self.recorder.clone());
    }

    /// Returns a line with the path of the page.
    pub(crate) fn save(&self, failure: &Failure) -> String {
        let seed = failure.seed();
        let story = sim::internal::page::Story {
            title: format!("Seed {seed}"),
            command: format!("check([{seed}], …)"),
            setting: failure.to_string(),
            failure: None,
        };
        let path = std::env::temp_dir().join(format!("adapter-sim-seed-{seed}.html"));
        match std::fs::write(&path, sim::internal::page::to_html(&self.recorder.recording(), &story)) {
            Ok(()) => format!("\nits page is {}", path.display()),
            Err(error) => format!("\nits page cannot be written to {}: {error}", path.display()),
        }
    }
}

#[cfg(feature = "page")]
impl sim::laws::HasNode for Program {
    fn node(&self) -> &swim_core::Node {
        self.as_ref()
    }
}

#[cfg(not(feature = "page"))]
#[allow(clippy::unused_self, reason = "the same calls as with the feature")]
impl Page {
    pub(crate) fn record(&self, _cluster: &mut Cluster) {}

    pub(crate) fn save(&self, _failure: &Failure) -> &'static str {
        "\nthe feature `page` of adapter-sim draws it"
    }
}
