//! A running cluster adopts identities, on a simulated clock.

use std::time::Duration;

use adapter_sim::{Cluster, NodeId, check};
use swim_core::{Fact, OperatorKey};

/// Gives the members an identity, or changes whether they require one.
fn identify(cluster: &mut Cluster, members: [NodeId; 2], is_required: bool) {
    for (member, secret) in members.into_iter().zip([1, 2]) {
        let identity =
            OperatorKey::new([7; 32], 0).identity(cluster.name(member).clone(), [secret; 32], 1_000);
        cluster.with(member, |talk, _| {
            let mut keyring = talk.node().keyring().clone();
            keyring.set_identity(identity, is_required).expect("there is a key");
            talk.set_keyring(keyring);
        });
    }
}

#[depth::large_test]
fn members_that_begin_to_require_identities_declare_only_those_without_one_dead() {
    check(0..5, |cluster| {
        let [_, _, one, other] = ["first", "second", "db-1", "db-2"]
            .map(|name| cluster.spawn(name, |_member| std::future::pending()));
        identify(cluster, [one, other], false);
        cluster.run_for(Duration::from_secs(10));
        identify(cluster, [one, other], true);
        cluster.run_for(Duration::from_secs(60));
        for member in [one, other] {
            let mut failed = Vec::new();
            for happened in cluster.events().iter().filter(|happened| happened.node == member) {
                if let Fact::Failed { member, .. } = &happened.event.fact {
                    failed.push(member.name.as_str());
                }
            }
            failed.sort_unstable();
            assert_eq!(failed, ["first", "second"]);
        }
    });
}
