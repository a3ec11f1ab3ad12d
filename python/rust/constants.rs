//! Objects of Python that frequent calls need. They are all created when the module is imported.
//!
//! `intern!` and `PyOnceLock` would create each at its first use, and release the GIL for that while they hold a lock.
//! If another thread forks then, the child waits for that lock forever.

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyString;

/// The strings are interned names of attributes.
pub(crate) struct Constants {
    pub(crate) get_running_loop: Py<PyAny>,
    pub(crate) get_logger: Py<PyAny>,
    pub(crate) r#await: Py<PyString>,
    pub(crate) create_future: Py<PyString>,
    pub(crate) done: Py<PyString>,
    pub(crate) next: Py<PyString>,
    pub(crate) send: Py<PyString>,
    pub(crate) set_result: Py<PyString>,
    pub(crate) value: Py<PyString>,
}

pub(crate) fn constants(py: Python<'_>) -> PyResult<&'static Constants> {
    static CONSTANTS: PyOnceLock<Constants> = PyOnceLock::new();
    CONSTANTS.get_or_try_init(py, || {
        let intern = |name| PyString::intern(py, name).unbind();
        Ok(Constants {
            get_running_loop: py.import("asyncio")?.getattr("get_running_loop")?.unbind(),
            get_logger: py.import("logging")?.getattr("getLogger")?.unbind(),
            r#await: intern("__await__"),
            create_future: intern("create_future"),
            done: intern("done"),
            next: intern("__next__"),
            send: intern("send"),
            set_result: intern("set_result"),
            value: intern("value"),
        })
    })
}
