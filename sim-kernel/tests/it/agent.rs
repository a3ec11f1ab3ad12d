//! The program `swim` as it is, with one node on each host.

use std::thread::sleep;
use std::time::Duration;

use sim_kernel::{Host, Sim};

/// Runs `swim` with these arguments. The nodes and their operator have the same token.
fn swim(sim: &Sim, host: &str, arguments: &str) -> Host {
    let arguments: Vec<_> = ["swim"].into_iter().chain(arguments.split(' ')).collect();
    sim.host_with_arguments(host, &arguments, || {
        std::fs::write("/etc/swim.token", "5d0f2a77c1e4").expect("a writable disk");
        agent::main()
    })
}

#[test]
fn three_nodes_are_joined_and_listed() {
    sim_kernel::run(0..3, |sim| {
        let options =
            "--plain --state off --join alice:7946 --rpc 0.0.0.0:7373 --rpc-auth-file /etc/swim.token";
        let nodes =
            ["alice", "bob", "carol"].map(|name| swim(sim, name, &format!("run --name {name} {options}")));
        sleep(Duration::from_secs(10));

        let operator = swim(sim, "operator", "members --rpc carol:7373 --rpc-auth-file /etc/swim.token");
        operator.join();
        for name in ["alice", "bob", "carol"] {
            assert!(operator.output().contains(name), "{}", operator.output());
        }

        nodes[0].stop();
        nodes[0].join();
        sleep(Duration::from_secs(1));
        let last = nodes[1].output().lines().last().unwrap_or_default().to_owned();
        assert!(last.contains("left") && last.contains("alice"), "{last}");
    });
}
