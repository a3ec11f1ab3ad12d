//! The lines about the node's events wait here for the standard output, so that a slow reader delays no handler.
//!
//! A full queue drops lines until the reader has caught up. It then gets `lagged` with the current members.

use std::mem;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};

use serde_json::json;
use swim_core::{Fact, Roster};

use crate::adapter::Handle;
use crate::json;
use crate::losses::Loss;
use crate::problem::Problem;
use crate::reports::output::Output;
use crate::sync::Mutex;
use crate::text::{self, Line};

enum Queued {
    Text(String),
    /// Lines were dropped here.
    Gap,
}

#[derive(Default)]
struct Backlog {
    waiting: u32,
    /// Lines in the gap that has not been printed yet.
    missed: u64,
}

pub(super) struct LineSender {
    queue: Sender<Queued>,
    backlog: Arc<Mutex<Backlog>>,
}

pub(super) struct LinePrinter {
    queue: Receiver<Queued>,
    backlog: Arc<Mutex<Backlog>>,
}

pub(super) fn queue() -> (LineSender, LinePrinter) {
    let ((sender, receiver), backlog) = (mpsc::channel(), Arc::default());
    (LineSender { queue: sender, backlog: Arc::clone(&backlog) }, LinePrinter { queue: receiver, backlog })
}

impl LineSender {
    /// Queues a line unless `waiting_max` lines wait. Without a maximum, it is never dropped.
    pub(super) fn send(&self, text: String, waiting_max: Option<u32>) {
        let mut backlog = self.backlog.lock();
        let queued = if waiting_max.is_none_or(|max| backlog.missed == 0 && backlog.waiting < max) {
            backlog.waiting += 1;
            Queued::Text(text)
        } else {
            Loss::Output.add(1);
            backlog.missed += 1;
            if backlog.missed > 1 {
                return;
            }
            Queued::Gap
        };
        // Fails once the output is closed, which ends the session.
        let _closed = self.queue.send(queued);
    }
}

impl LinePrinter {
    /// Prints the lines until the sender is dropped. Fails if nothing reads the output.
    pub(super) fn run(self, output: &Output, handle: &Handle) -> Result<(), Problem> {
        for queued in self.queue {
            let text = match queued {
                Queued::Text(text) => {
                    self.backlog.lock().waiting -= 1;
                    Some(text)
                }
                Queued::Gap => {
                    // Before the members are read, so that each change is in their list or in a later line.
                    let fact = Fact::Lagged { missed: mem::take(&mut self.backlog.lock().missed) };
                    let roster = handle.with_node(Roster::of);
                    let line = Line::of(&fact).remark(&text::count(roster.len(), "member"));
                    output.format(Some(line), || {
                        let fields = json::with(json::fact(&fact), "members", json!(roster.len()));
                        json::with(fields, "roster", json::roster(&roster))
                    })
                }
            };
            if let Some(text) = text {
                output.print(&text)?;
            }
        }
        Ok(())
    }
}
