//! With its feature `parking_lot`, tokio waits in queues that each host has for itself.

#[test]
#[should_panic = "cannot wake a thread of another host: between hosts and the test, use the channels and locks of std"]
fn a_lost_wake_up_from_another_host_is_named() {
    sim_kernel::run(1, |sim| {
        let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
        sim.host("a", move || sender.send(7));
        receiver.blocking_recv();
    });
}
