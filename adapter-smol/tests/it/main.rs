//! Tests of what only this adapter has. The crate `tests` has those of all adapters.

mod own_thread;
mod transport;
