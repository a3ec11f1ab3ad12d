//! The forms of the types that this program sends and receives, which other members compare with their own.

use std::any::type_name;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{catch_unwind, set_hook, take_hook};
use std::sync::mpsc::{self, Sender};
use std::sync::{Mutex, Once, PoisonError, RwLock};
use std::thread::{self, JoinHandle};

use swim_talk::{Form, Format, Topic, TopicId};

/// Types may be nested deeply, and the thread of the caller may have a small stack.
const STACK: usize = 64 << 20;

/// Returns the form of a type, which describes how its values are encoded.
type FormOf = fn() -> Option<Form>;

/// The form of each type that was used, and of each pair of a request and a response. The key has the addresses of
/// their [`FormOf`]. The compiler merges two such functions only if they return the same form.
static FORMS: RwLock<BTreeMap<(usize, usize), Option<&'static Form>>> = RwLock::new(BTreeMap::new());

thread_local! {
    /// Set in a thread that determines a form. Dropping the sender tells the caller that there is none.
    static RESULT: Cell<Option<Sender<Option<Form>>>> = const { Cell::new(None) };
}

/// Returns the topic with the form of its messages.
pub(super) fn message_topic<Q, A, F: Format<Q>>(topic: &Topic<Q, A, F>) -> TopicId {
    with_form(topic.id(), (<F as Format<Q>>::form, type_name::<Q>()), None)
}

/// Returns the topic with the forms of its requests and responses.
pub(super) fn request_topic<Q, A, F: Format<Q> + Format<A>>(topic: &Topic<Q, A, F>) -> TopicId {
    let response: (FormOf, _) = (<F as Format<A>>::form, type_name::<A>());
    with_form(topic.id(), (<F as Format<Q>>::form, type_name::<Q>()), Some(response))
}

fn with_form(topic: TopicId, request: (FormOf, &str), response: Option<(FormOf, &str)>) -> TopicId {
    let key = (request.0 as usize, response.map_or(0, |response| response.0 as usize));
    let known = FORMS.read().unwrap_or_else(PoisonError::into_inner).get(&key).copied();
    let form = known.unwrap_or_else(|| {
        let form = find(request).and_then(|request| match response.and_then(find) {
            Some(response) => request.with_answer(&response).inspect(|both| {
                if request.is_complete() && response.is_complete() && !both.is_complete() {
                    report_incomplete(&format!("{} -> {}", request.name(), response.name()));
                }
            }),
            None => Some(request),
        });
        // Leaked at most once for each type.
        let form = form.map(|form| &*Box::leak(Box::new(form)));
        *FORMS.write().unwrap_or_else(PoisonError::into_inner).entry(key).or_insert(form)
    });
    form.map_or(topic, |form| topic.with_form(form))
}

/// Returns the form of a type. This runs code of the program with errors and samples, at which it may panic. So it
/// happens in a thread whose panics are not printed.
fn find((form, name): (FormOf, &str)) -> Option<Form> {
    static HOOK: Once = Once::new();
    // Setting a hook while this thread unwinds would abort the process.
    if !thread::panicking() {
        HOOK.call_once(|| {
            let print = take_hook();
            set_hook(Box::new(move |panic| match RESULT.try_with(Cell::take).ok().flatten() {
                None => print(panic),
                Some(result) if cfg!(panic = "unwind") => RESULT.set(Some(result)),
                // The process aborts when the hook returns.
                Some(result) => {
                    drop(result);
                    loop {
                        thread::park();
                    }
                }
            }));
        });
    }
    let (result, found) = mpsc::channel();
    let thread = thread::Builder::new().name("swim-forms".into()).stack_size(STACK).spawn(move || {
        RESULT.set(Some(result));
        let form = catch_unwind(form);
        if let (Some(result), Ok(form)) = (RESULT.take(), form) {
            let _ = result.send(form);
        }
    });
    // An error is a panic, or a thread that did not start.
    let Ok(form) = found.recv() else {
        report_once(&format!(
            "{name} is not compared with the types of other members, because finding its form failed"
        ));
        return None;
    };
    let _ended = thread.map(JoinHandle::join);
    if form.as_ref().is_some_and(|form| !form.is_complete()) {
        report_incomplete(name);
    }
    form
}

fn report_incomplete(name: &str) {
    report_once(&format!(
        "parts of {name} are not compared with the types of other members; see \"Types that change\" in \
         docs/messaging.md"
    ));
}

/// Logs a line once, although a type can be part of several topics.
fn report_once(line: &str) {
    static REPORTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let is_new = REPORTED.lock().unwrap_or_else(PoisonError::into_inner).insert(line.into());
    if is_new {
        tracing::info!("{line}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_format_that_panics_has_no_form() {
        assert_eq!(find((|| panic!("a value that no member has sent"), "Level")), None);
        assert_eq!(find((Form::of::<u8>, "u8")).map(|form| form.to_string()).as_deref(), Some("u8"));
    }
}
