//! Converts errors to Python exceptions.

use std::io;

use adapter_std::Error;
use adapter_std::error::{DocumentFileError, IdentityError, KeyFileError, RegisterError};
use adapter_std::error::{SendError, StoreError};
use adapter_std::talk::{CallError, CallErrorKind};
use pyo3::exceptions::{PyOSError, PyRuntimeError, PyValueError};
use pyo3::prelude::*;

pub(crate) fn error(error: Error) -> PyErr {
    let text = error.to_string();
    match error {
        Error::KeyFile { reason: KeyFileError::IsKey, .. } => PyValueError::new_err(
            "this is a key, not the path of a file: write it to a file, or pass its 32 bytes, for example with bytes.fromhex()",
        ),
        Error::KeyFile { reason: KeyFileError::Unreadable(cause), .. }
        | Error::IdentityFile { reason: DocumentFileError::Unreadable(cause), .. }
        | Error::BanFile { reason: DocumentFileError::Unreadable(cause), .. } => system(&cause, text),
        Error::Identity(IdentityError::NoKey) => PyValueError::new_err(
            "an identity also needs the shared key of the cluster: pass it with key=...",
        ),
        Error::Identity(IdentityError::Missing) => PyValueError::new_err(
            "identities are required, but this member has none: pass it with identity=...",
        ),
        Error::Bind(cause) => system(&io::Error::from(cause.kind()), text),
        Error::System(cause) => system(&cause, text),
        Error::State { .. } => PyOSError::new_err(text),
        Error::Register(cause) => register(&cause),
        Error::Send(cause) => send_error(&cause),
        Error::Call(cause) => fault(&cause),
        Error::Join(_) => unanswered(&text),
        _ => PyValueError::new_err(text),
    }
}

/// Creates an exception of the class for the cause, such as `FileNotFoundError`.
fn system(cause: &io::Error, text: String) -> PyErr {
    let class = PyErr::from(io::Error::from(cause.kind()));
    Python::attach(|py| match class.get_type(py).call1((text.as_str(),)) {
        Ok(error) => PyErr::from_value(error),
        Err(_) => PyOSError::new_err(text),
    })
}

pub(crate) fn register(error: &RegisterError) -> PyErr {
    match error {
        RegisterError::Leaving => {
            PyRuntimeError::new_err("this member has left the cluster: start another one")
        }
        // Half as many as in Rust, because each one has an id for JSON and one for bytes.
        RegisterError::TooManyTopics => PyValueError::new_err(
            "a member reads and serves at most 252 topics: a name that ends in / stands for all topics below it",
        ),
        error => PyValueError::new_err(error.to_string()),
    }
}

pub(crate) fn store_error(error: &StoreError) -> PyErr {
    let remedy = match error {
        StoreError::Register(RegisterError::Leaving) => return register(&RegisterError::Leaving),
        StoreError::NotJoined => return unanswered(&error.to_string()),
        StoreError::Full { max } => {
            return PyValueError::new_err(format!(
                "the key-values of this member would exceed {max} bytes: remove others first"
            ));
        }
        StoreError::KeyTooLong { .. } => ": use a shorter key",
        StoreError::ValueTooLong { .. } => ": divide it among several keys",
        _ => "",
    };
    PyValueError::new_err(format!("{error}{remedy}"))
}

pub(crate) fn send_error(error: &SendError) -> PyErr {
    match error {
        SendError::Codec(_) | SendError::TooLong { .. } | SendError::InvalidTopic(_) => {
            PyValueError::new_err(error.to_string())
        }
        SendError::Full => exception("Full", &error.to_string(), false, Vec::new()),
        error => unanswered(&error.to_string()),
    }
}

/// Converts the error of a message to one member.
pub(crate) fn send_error_to(error: &SendError, name: &str) -> PyErr {
    match error {
        SendError::UnknownMember => unanswered(&format!("no live member {name:?}")),
        error => send_error(error),
    }
}

/// Creates the exception for a request that was not executed.
pub(crate) fn unanswered(text: &str) -> PyErr {
    exception("Unanswered", text, false, Vec::new())
}

/// Converts the error of a call to an exception of `swim.faults`.
pub(crate) fn fault(fault: &CallError) -> PyErr {
    let class = match fault.kind() {
        CallErrorKind::TooLong => return PyValueError::new_err(fault.to_string()),
        CallErrorKind::TimedOut => "TimedOut",
        // The call has timed out in this member's queue, before any member accepted it.
        CallErrorKind::Busy if fault.member().is_none() => "Expired",
        CallErrorKind::NoHandler | CallErrorKind::Busy | CallErrorKind::Unreachable | CallErrorKind::Lost => {
            "Unanswered"
        }
        _ => "Refused",
    };
    // The message of a handler is not changed.
    let text = match (fault.kind(), fault.message()) {
        (CallErrorKind::Refused, message) if !message.is_empty() => message.into(),
        (kind, "") => kind.to_string(),
        (kind, message) => format!("{kind}: {message}"),
    };
    exception(class, &text, fault.kind().may_have_run(), fault.context().collect())
}

/// Sets the name of the member that has failed or rejected a request.
pub(crate) fn with_member(error: PyErr, member: Option<String>) -> PyErr {
    match Python::attach(|py| error.value(py).setattr("member", member)) {
        Ok(()) => error,
        Err(other) => other,
    }
}

pub(crate) fn exception(class: &str, text: &str, may_have_run: bool, context: Vec<(&str, &str)>) -> PyErr {
    let made = Python::attach(|py| {
        let class = py.import("swim.faults")?.getattr(class)?;
        let error = class.call_method1("received", (text, may_have_run, context))?;
        Ok(PyErr::from_value(error))
    });
    made.unwrap_or_else(|error| error)
}
