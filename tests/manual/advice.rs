//! The advice for production loses no flag, job or lock while each member is restarted and replaced, including the seeds.
//!
//! Each test runs the `main` of "Deploy your program" on three hosts, with a `work` around the code of another guide.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::Duration;

use adapter_std::talk::Talk;
use adapter_tokio::Error;
use sim_kernel::{Host, Sim};

use crate::cluster::{KEY, SEED};

/// The first two are the seeds.
const NAMES: [&str; 3] = ["alice", "bob", "carol"];
const SECOND: Duration = Duration::from_secs(1);

struct Instance {
    host: Host,
    loses_files: Arc<AtomicBool>,
}

impl Instance {
    fn start(sim: &Sim, name: &str, main: impl Fn() -> Result<(), Error> + Send + Sync + 'static) -> Self {
        let loses_files = Arc::new(AtomicBool::new(false));
        let is_replaced = Arc::clone(&loses_files);
        let host = sim.build_host(name).env("MEMBER_NAME", name).file("cluster.key", KEY).start(move || {
            if is_replaced.swap(false, Ordering::Relaxed) {
                for file in ["swim.state", "swim.voter"] {
                    let _missing = std::fs::remove_file(file);
                }
            }
            main()
        });
        Self { host, loses_files }
    }

    fn stop(&self) {
        self.host.stop();
        self.host.join();
    }

    fn restart(&self) {
        self.stop();
        self.host.power_on();
    }

    /// Restarts it without its files, like a new container.
    fn replace(&self) {
        self.loses_files.store(true, Ordering::Relaxed);
        self.restart();
    }

    /// Returns the rest of each line of its output that has this prefix.
    fn printed(&self, prefix: &str) -> Vec<String> {
        self.host.output().lines().filter_map(|line| line.strip_prefix(prefix)).map(str::to_owned).collect()
    }
}

fn restart_and_replace_each(instances: &[Instance], pause: Duration) {
    for step in [Instance::restart, Instance::replace] {
        for instance in instances {
            step(instance);
            sleep(pause);
        }
    }
}

/// Starts a member in the test itself.
fn client() -> adapter_std::Handle<Talk> {
    let key: adapter_std::Key = KEY.parse().expect("a key");
    let (client, _) = adapter_std::talk::member("shop", "client", key).join(SEED).spawn().expect("it starts");
    client.joined().expect("it joins");
    client
}

mod production {
    use super::{Instance, NAMES, SECOND, restart_and_replace_each, sleep};

    example!("production/rust");
    example!("production/work");

    #[test]
    fn the_log_names_a_missing_seed_and_a_deployment_is_no_failure() {
        sim_kernel::run(0..1, |sim| {
            let alice = Instance::start(sim, NAMES[0], main);
            sleep(15 * SECOND);
            let log = alice.host.output();
            assert!(log.contains(output!("production/work")), "{log}");
            assert!(log.contains("joining through 10.0.0.2:7946 failed"), "{log}");

            let seeds = [alice, Instance::start(sim, NAMES[1], main)];
            sleep(SECOND);
            let carol = Instance::start(sim, NAMES[2], main);
            sleep(SECOND);
            restart_and_replace_each(&seeds, SECOND);
            let log = carol.host.output();
            assert_eq!((log.matches("left").count(), log.matches("failed").count()), (4, 0), "{log}");

            // It is stopped before its join has ended.
            let dave = Instance::start(sim, "dave", main);
            sleep(SECOND / 500);
            dave.stop();
            sleep(15 * SECOND);
            assert!(!carol.host.output().contains("failed"), "{}", carol.host.output());
        });
    }
}

mod flags {
    use super::{Instance, NAMES, SECOND, client, restart_and_replace_each, sleep};

    example!("production/rust");

    async fn work(cluster: &Handle<Talk>) -> Result<(), Error> {
        cluster.joined().await?;
        #[allow(clippy::let_and_return, reason = "the page has a statement")]
        let mode = example!("flags/default");
        println!("mode {mode}");
        std::future::pending().await
    }

    #[test]
    fn each_start_reads_the_flag_of_the_operator_also_after_all_were_stopped() {
        sim_kernel::run(0..1, |sim| {
            let instances = NAMES.map(|name| Instance::start(sim, name, main));
            sleep(5 * SECOND);
            let operator = client();
            operator.set_state("mode", "drain").unwrap();
            assert!(operator.leave(5 * SECOND));

            restart_and_replace_each(&instances, 2 * SECOND);
            instances.iter().for_each(Instance::stop);
            for instance in &instances {
                instance.host.power_on();
                sleep(5 * SECOND);
                assert_eq!(instance.printed("mode "), ["normal", "drain", "drain", "drain"]);
            }
        });
    }
}

mod jobs {
    use adapter_tokio::talk::{CallOptions, Dest, Topic};

    use super::{Instance, NAMES, SECOND, client, restart_and_replace_each, sleep};

    example!("production/rust");

    const JOB: Topic<(), ()> = Topic::new("job");
    const JOBS: usize = 18;

    async fn work(cluster: &Handle<Talk>) -> Result<(), Error> {
        cluster.serve(&JOB, 1, |(), _request| async {
            println!("begins");
            // Longer than a plain `leave` waits.
            tokio::time::sleep(4 * SECOND).await;
            Ok(())
        })?;
        std::future::pending().await
    }

    #[test]
    fn each_job_runs_once_and_to_its_end() {
        sim_kernel::run(0..1, |sim| {
            let instances = NAMES.map(|name| Instance::start(sim, name, main));
            let caller = client();
            let options = CallOptions::new().timeout(60 * SECOND);
            std::thread::scope(|scope| {
                for _ in 0..JOBS {
                    scope.spawn(|| caller.ask_with(Dest::Any, &JOB, &(), options).unwrap());
                }
                sleep(SECOND);
                restart_and_replace_each(&instances, SECOND);
            });
            assert_eq!(instances.iter().flat_map(|it| it.printed("begins")).count(), JOBS);
        });
    }
}

mod caches {
    use adapter_tokio::talk::{SubscribeOptions, Topic, TypedDelivery};

    use super::{Instance, NAMES, SECOND, sleep};

    example!("production/rust");
    example!("pubsub/invalidate");

    async fn work(cluster: &Handle<Talk>) -> Result<(), Error> {
        if cluster.name().as_str() == "script" {
            assert_eq!(cluster.publish(&STALE, &"published".into()).await?, 2, "alice counts as dead");
            return invalidate(cluster, "tea".into()).await;
        }
        let mut keys = cluster.subscribe(&[&STALE], SubscribeOptions::new())?;
        while let Some(TypedDelivery::Message { value, .. }) = keys.next().await {
            println!("stale {value}");
        }
        Ok(())
    }

    #[test]
    fn a_subscriber_that_was_declared_dead_gets_the_invalidation_of_a_script() {
        sim_kernel::run(0..1, |sim| {
            let [alice, ..] = NAMES.map(|name| Instance::start(sim, name, main));
            sleep(2 * SECOND);
            alice.host.pause();
            sleep(15 * SECOND);
            Instance::start(sim, "script", main).host.join();
            alice.host.resume();
            sleep(30 * SECOND);
            assert_eq!(alice.printed("stale "), ["tea"]);
        });
    }
}

mod leader {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::{Instance, NAMES, SECOND, restart_and_replace_each, sleep};

    example!("production/rust");

    /// The version of the program. Each start of a simulated process has its own statics.
    static HAS_LONGER_LEASE: AtomicBool = AtomicBool::new(false);

    mod guide {
        example!("leader/rust");

        pub(super) async fn run(
            cluster: &super::Handle<super::Talk>,
            has_longer_lease: bool,
        ) -> Result<(), Error> {
            #[allow(clippy::let_and_return, reason = "the page has a statement")]
            let mut config = example!("leader/config");
            if has_longer_lease {
                config = config.lease(Duration::from_secs(15));
            }
            let (log, mut lines) = unbounded_channel();
            tokio::spawn(async move {
                while let Some(line) = lines.recv().await {
                    println!("{line}");
                }
            });
            Ok(be_candidate("it", cluster.locks(config)?, log).await?)
        }

        #[test]
        fn it_prints_what_its_page_shows() {
            crate::guide::prints(main, output!("leader/rust"));
        }
    }

    async fn work(cluster: &Handle<Talk>) -> Result<(), Error> {
        guide::run(cluster, HAS_LONGER_LEASE.load(Ordering::Relaxed)).await
    }

    fn tokens(instance: &Instance) -> Vec<u64> {
        instance.printed("it leads with the token ").iter().map(|token| token.parse().unwrap()).collect()
    }

    #[depth::large_test]
    fn a_replica_keeps_its_lock_while_each_voter_is_restarted_and_replaced() {
        sim_kernel::run(0..1, |sim| {
            let voters = NAMES.map(|name| Instance::start(sim, name, main));
            let replica = Instance::start(sim, "web-x2k4p", main);
            sleep(15 * SECOND);
            // A restarted leader waits behind the others, so the lock reaches the replica.
            for _ in &voters {
                if tokens(&replica).is_empty() {
                    voters.iter().max_by_key(|voter| tokens(voter).pop()).unwrap().restart();
                    sleep(12 * SECOND);
                }
            }
            let before = voters.each_ref().map(tokens);
            restart_and_replace_each(&voters, 12 * SECOND);
            assert_eq!((tokens(&replica).len(), voters.each_ref().map(tokens)), (1, before));
        });
    }

    #[depth::large_test]
    fn candidates_outlast_a_longer_lease_and_tokens_rise_whatever_the_date_is() {
        sim_kernel::run(0..1, |sim| {
            let is_deployed = Arc::new(AtomicBool::new(false));
            let voters = NAMES.map(|name| {
                let is_deployed = Arc::clone(&is_deployed);
                Instance::start(sim, name, move || {
                    HAS_LONGER_LEASE.store(is_deployed.load(Ordering::Relaxed), Ordering::Relaxed);
                    main()
                })
            });
            let largest_token = || voters.iter().flat_map(tokens).max().expect("a leader");
            sleep(15 * SECOND);
            let first = largest_token();

            is_deployed.store(true, Ordering::Relaxed);
            for voter in &voters {
                voter.restart();
                sleep(17 * SECOND);
            }
            let second = largest_token();
            assert!(second > first);

            voters.iter().for_each(Instance::stop);
            for voter in &voters {
                voter.host.shift_clock(-3_600);
                voter.host.power_on();
            }
            sleep(20 * SECOND);
            assert!(largest_token() > second);
        });
    }
}

mod shards {
    use std::collections::BTreeMap;
    use std::sync::{Arc, Mutex};

    use adapter_tokio::talk::{Dest, Topic};

    use super::{Instance, NAMES, SECOND, client, sleep};

    example!("production/rust");
    example!("sharding/stale");

    const VISIT: Topic<String, u32> = Topic::new("visits/count");

    /// Responds with the number of visits that this member has counted for the user.
    async fn work(cluster: &Handle<Talk>) -> Result<(), Error> {
        let visits = Arc::new(Mutex::new(BTreeMap::new()));
        let counted = Arc::clone(&visits);
        cluster.serve(&VISIT, 16, move |user, _request| {
            let count = *counted.lock().unwrap().entry(user).and_modify(|count| *count += 1).or_insert(1);
            std::future::ready(Ok(count))
        })?;
        drop_stale_keys(cluster, &visits).await;
        Ok(())
    }

    #[test]
    fn a_key_that_returns_after_a_pause_or_a_leave_has_no_stale_state() {
        sim_kernel::run(0..1, |sim| {
            let [alice, _bob, _carol] = NAMES.map(|name| Instance::start(sim, name, main));
            sleep(2 * SECOND);
            let web = client();
            let users: Vec<_> = (0..30).map(|number| format!("user-{number}")).collect();
            let visit = |user: &String| web.ask(Dest::owner(user), &VISIT, user).unwrap();
            let owners = || users.iter().map(|user| web.owners(&VISIT, user, 1)).collect::<Vec<_>>();
            let mut counts: Vec<_> = users.iter().map(visit).collect();
            let mut previous = owners();
            // The count of a key starts again if it has moved, and only then.
            let mut visit_after_a_move = || {
                sleep(15 * SECOND);
                let current = owners();
                assert_ne!(current, previous);
                for (index, user) in users.iter().enumerate() {
                    counts[index] = if current[index] == previous[index] { counts[index] + 1 } else { 1 };
                    assert_eq!(visit(user), counts[index], "{user}");
                }
                previous = current;
            };

            let dave = Instance::start(sim, "dave", main);
            visit_after_a_move();
            dave.stop();
            visit_after_a_move();
            alice.host.pause();
            visit_after_a_move();
            alice.host.resume();
            visit_after_a_move();
        });
    }
}

mod lossy {
    use adapter_tokio::Error;
    use sim_kernel::{Host, Sim};

    use super::{KEY, SECOND, SEED, sleep};

    example!("sharding/lossy");

    async fn run(name: &str) -> Result<(), Error> {
        tracing_subscriber::fmt().try_init().ok();
        let key: adapter_tokio::Key = KEY.parse().expect("a key");
        let (cluster, _) = adapter_tokio::talk::member("shop", name, key).join(SEED).spawn()?;
        leave_when_lossy(&cluster).await;
        println!("has left");
        Ok(())
    }

    fn start(sim: &Sim) -> [Host; 4] {
        let hosts = ["alice", "bob", "carol", "dave"].map(|name| {
            sim.host(name, move || {
                tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .build()
                    .unwrap()
                    .block_on(run(name))
            })
        });
        sleep(10 * SECOND);
        hosts
    }

    #[test]
    fn the_member_that_loses_packets_warns_and_leaves_within_three_minutes() {
        sim_kernel::run(0..1, |sim| {
            let [others @ .., lossy] = start(sim);
            // The link is down for 40 % of the time, in periods of irregular length.
            for turn in 0..1_800 {
                let period = SECOND / 1_000 * (50 + turn * 37 % 101);
                for other in &others {
                    sim.cut(&lossy, other);
                }
                sleep(period * 2 / 5);
                for other in &others {
                    sim.mend(&lossy, other);
                }
                sleep(period * 3 / 5);
            }
            let log = lossy.output();
            assert!(log.matches("dave is lossy").count() == 1 && log.ends_with("has left\n"), "{log}");
            assert!(others.iter().all(|other| !other.output().contains("is lossy")));
        });
    }

    #[test]
    fn no_member_leaves_if_all_lose_packets() {
        sim_kernel::run(0..1, |sim| {
            let hosts = start(sim);
            sim.set_loss(0.2);
            sleep(240 * SECOND);
            for log in hosts.iter().map(Host::output) {
                assert!(log.contains("is lossy") && !log.contains("has left"), "{log}");
            }
        });
    }
}
