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
    /// Lets an instance only vote until the first grant is over.
    static CLAIMS_LATE: AtomicBool = AtomicBool::new(false);

    mod guide {
        example!("leader/rust");

        pub(super) async fn run(
            cluster: &super::Handle<super::Talk>,
            has_longer_lease: bool,
            claims_late: bool,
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
            let locks = cluster.locks(config)?;
            if claims_late {
                tokio::time::sleep(Duration::from_secs(13)).await;
            }
            Ok(be_candidate("it", locks, log).await?)
        }

        #[test]
        fn it_prints_what_its_page_shows() {
            crate::guide::prints(main, output!("leader/rust"));
        }
    }

    async fn work(cluster: &Handle<Talk>) -> Result<(), Error> {
        guide::run(cluster, HAS_LONGER_LEASE.load(Ordering::Relaxed), CLAIMS_LATE.load(Ordering::Relaxed))
            .await
    }

    fn tokens(instance: &Instance) -> Vec<u64> {
        instance.printed("it leads with the token ").iter().map(|token| token.parse().unwrap()).collect()
    }

    #[depth::large_test]
    fn a_replica_keeps_its_lock_while_each_voter_is_restarted_and_replaced() {
        sim_kernel::run(0..1, |sim| {
            let voters = NAMES.map(|name| {
                // So the replica gets the lock. After a restart, a voter competes at once.
                let is_first_start = AtomicBool::new(true);
                Instance::start(sim, name, move || {
                    CLAIMS_LATE.store(is_first_start.swap(false, Ordering::Relaxed), Ordering::Relaxed);
                    main()
                })
            });
            let replica = Instance::start(sim, "web-x2k4p", main);
            sleep(15 * SECOND);
            assert_eq!(tokens(&replica).len(), 1);
            restart_and_replace_each(&voters, 12 * SECOND);
            assert_eq!((tokens(&replica).len(), voters.iter().flat_map(tokens).count()), (1, 0));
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
    use std::time::Duration;

    use sim_kernel::{Host, Sim};
    use swim_core::Config;

    use super::{KEY, SEED, sleep};

    example!("sharding/lossy");

    const GET: Topic<u32, u32> = Topic::new("shards/get");
    const MIN_SERVERS: usize = 3;

    /// Serves with the recipe, and prints the number of servers when it changes.
    async fn run(name: &str, config: Config) -> Result<(), Error> {
        tracing_subscriber::fmt().try_init().ok();
        println!("started");
        let key: adapter_tokio::Key = KEY.parse().expect("a key");
        let (cluster, _) =
            adapter_tokio::talk::member("shop", name, key).config(config).join(SEED).spawn()?;
        let start = || Ok(cluster.serve(&GET, 16, |key, _| std::future::ready(Ok(key)))?);
        let print_servers = async {
            let (mut changes, mut printed) = (cluster.watch(), 0);
            while changes.next().await.is_some() {
                let servers = cluster.serving(&GET).len();
                if std::mem::replace(&mut printed, servers) != servers {
                    println!("servers {servers}");
                }
            }
        };
        tokio::select! {
            result = serve_unless_lossy(&cluster, &GET, MIN_SERVERS, start) => result,
            () = print_servers => Ok(()),
        }
    }

    /// Hosts whose supervisor restarts a program that fails. The first one never gets a fault of its own.
    struct Servers<'a> {
        sim: &'a Sim,
        hosts: Vec<Host>,
        interval: Duration,
    }

    impl<'a> Servers<'a> {
        fn start(sim: &'a Sim, count: usize, config: fn() -> Config) -> Self {
            let start = |&name: &&'static str| {
                sim.build_host(name).restart_on_error().start(move || {
                    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                    runtime.block_on(run(name, config()))
                })
            };
            let hosts = ["alice", "bob", "carol", "dave", "erin"][..count].iter().map(start).collect();
            let servers = Self { sim, hosts, interval: config().probe_interval };
            servers.wait(10);
            servers
        }

        /// Times are in probe intervals.
        fn wait(&self, intervals: u32) {
            sleep(self.interval * intervals);
        }

        /// Takes the link of a host down for 40 % of the time, in periods of irregular length.
        fn lose(&self, host: usize, intervals: u32) {
            let others = || self.hosts[..host].iter().chain(&self.hosts[host + 1..]);
            for turn in 0..10 * intervals {
                let period = self.interval / 1_000 * (50 + turn * 37 % 101);
                for other in others() {
                    self.sim.cut(&self.hosts[host], other);
                }
                sleep(period * 2 / 5);
                for other in others() {
                    self.sim.mend(&self.hosts[host], other);
                }
                sleep(period * 3 / 5);
            }
        }

        /// Returns the numbers of servers that the first host has seen since all were there.
        fn history(&self) -> Vec<usize> {
            let log = self.hosts[0].output();
            let counts = log.lines().filter_map(|line| line.strip_prefix("servers ")?.parse().ok());
            counts.skip_while(|count| *count < self.hosts.len()).collect()
        }

        fn count(&self, host: usize, text: &str) -> usize {
            self.hosts[host].output().matches(text).count()
        }
    }

    #[depth::large_test]
    fn a_host_that_stays_lossy_gives_up_its_keys_without_a_restart_until_its_repair() {
        for config in [Config::lan, Config::wan] {
            sim_kernel::run(depth::seeds([1, 1, 5]), |sim| {
                let servers = Servers::start(sim, 4, config);
                servers.lose(3, 330);
                assert_eq!(servers.history(), [4, 3]);
                servers.lose(3, 180);
                assert_eq!(servers.history(), [4, 3]);
                servers.wait(150);
                assert_eq!(servers.history(), [4, 3, 4]);
                assert_eq!([0, 1, 2, 3].map(|host| servers.count(host, " is lossy")), [0, 0, 0, 1]);
                assert_eq!(servers.count(3, "started"), 1);
            });
        }
    }

    #[depth::large_test]
    fn a_paused_server_that_its_supervisor_restarts_pauses_again() {
        sim_kernel::run(depth::seeds([1, 1, 5]), |sim| {
            let servers = Servers::start(sim, 4, Config::lan);
            servers.lose(3, 330);
            servers.hosts[3].kill();
            servers.hosts[3].power_on();
            servers.lose(3, 360);
            assert_eq!((servers.history(), servers.count(3, "started")), (vec![4, 3, 4, 3], 2));
        });
    }

    #[depth::large_test]
    fn a_short_fault_moves_no_keys() {
        for config in [Config::lan, Config::wan] {
            sim_kernel::run(depth::seeds([1, 1, 10]), |sim| {
                let servers = Servers::start(sim, 4, config);
                servers.lose(3, 75);
                servers.wait(300);
                assert_eq!((servers.history(), servers.count(3, " is lossy")), (vec![4], 1));
            });
        }
    }

    #[depth::large_test]
    fn all_serve_again_after_one_host_after_another_was_lossy() {
        sim_kernel::run(depth::seeds([1, 1, 5]), |sim| {
            let servers = Servers::start(sim, 5, Config::lan);
            for host in 1..5 {
                servers.lose(host, 75);
            }
            servers.wait(150);
            assert_eq!(servers.history(), [5]);
            for host in 1..5 {
                servers.lose(host, 330);
            }
            servers.wait(150);
            assert_eq!(servers.history(), [5, 4, 5, 4, 5, 4, 5, 4, 5]);
        });
    }

    #[depth::large_test]
    fn the_minimum_of_servers_stays_and_a_paused_one_replaces_one_that_fails() {
        sim_kernel::run(depth::seeds([1, 1, 5]), |sim| {
            let servers = Servers::start(sim, MIN_SERVERS + 1, Config::lan);
            servers.lose(3, 330);
            servers.hosts[2].power_off();
            servers.lose(3, 360);
            assert_eq!(servers.history(), [4, 3, 2, 3]);
        });
    }

    #[depth::large_test]
    fn all_keep_serving_if_the_whole_network_loses_packets_briefly_or_for_long() {
        for (config, loss, time) in
            [(Config::lan as fn() -> Config, 0.35, 45), (Config::lan, 0.2, 400), (Config::wan, 0.2, 400)]
        {
            sim_kernel::run(depth::seeds([1, 1, 5]), |sim| {
                let servers = Servers::start(sim, 5, config);
                sim.set_loss(loss);
                servers.wait(time);
                sim.set_loss(0.0);
                servers.wait(300);
                assert_eq!(servers.history(), [5]);
                assert!((0..5).any(|host| servers.count(host, " is lossy") > 0));
            });
        }
    }
}
