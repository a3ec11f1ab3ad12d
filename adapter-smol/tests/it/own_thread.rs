//! A member that is not blocked by the tasks of its program.

#[path = "../../../tests/support/own_thread.rs"]
mod support;

/// The executor has one thread, unless `SMOL_THREADS` is set.
#[test]
fn a_member_with_its_own_thread_responds_while_a_handler_blocks() {
    smol::block_on(support::responds_while_a_handler_blocks(adapter_smol::talk::member));
}
