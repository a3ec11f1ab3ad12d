//! The extension module of the Python package `swim`. Programs use the classes and functions in `src/swim`, which call
//! those here.

mod blocking;
mod constants;
mod error;
mod event_loop;
mod fork;
mod locks;
mod member;
mod messages;
mod store;
mod stream;

/// The extension of the package `swim`.
// The handlers for a fork rely on the GIL.
#[pyo3::pymodule(gil_used = true)]
mod _swim {
    use pyo3::prelude::*;

    #[pymodule_export]
    use crate::blocking::run;
    #[pymodule_export]
    use crate::event_loop::{Awaitable, Notifier};
    #[pymodule_export]
    use crate::fork::{after_fork_in_child, after_fork_in_parent, before_fork};
    #[pymodule_export]
    use crate::locks::{Lease, Locks};
    #[pymodule_export]
    use crate::member::Member;
    #[pymodule_export]
    use crate::messages::{Messages, Request};
    #[pymodule_export]
    use crate::store::Store;
    #[pymodule_export]
    use crate::stream::Source;

    #[pymodule_export]
    #[allow(non_upper_case_globals, reason = "a convention of Python")]
    const __version__: &str = env!("CARGO_PKG_VERSION");

    #[pymodule_export]
    const OTHER_FORMAT: &[u8] = crate::messages::OTHER_FORMAT;

    #[pymodule_init]
    fn init(module: &Bound<'_, PyModule>) -> PyResult<()> {
        crate::constants::constants(module.py())?;
        let _first = tracing::subscriber::set_global_default(crate::event_loop::Warnings);
        Ok(())
    }
}
