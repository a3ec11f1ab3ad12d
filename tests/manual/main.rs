//! Each Rust example of the manual runs as a short program beside a cluster: it starts, acts at once, and ends at once.
//!
//! `build.rs` takes the examples from the pages. They run unchanged, because `sim-kernel` provides their addresses,
//! host names and files. An example that is only a function or a statement gets the shortest `main` around it.

#![cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]
#![allow(clippy::disallowed_methods, reason = "the clock is simulated")]
// An example that is included, but not called.
#![deny(dead_code)]

mod cluster;
#[path = "../../examples/loops/event_loop_talk.rs"]
mod event_loop_talk;
mod guide;
mod port;

/// Includes the example with this name.
macro_rules! example {
    ($name:literal) => {
        include! { concat!(env!("OUT_DIR"), "/", $name, ".rs") }
    };
}

/// Returns the output that the page shows below an example.
macro_rules! output {
    ($name:literal) => {
        include_str!(concat!(env!("OUT_DIR"), "/", $name, ".txt"))
    };
}

// It uses the macros above.
mod advice;

include!(concat!(env!("OUT_DIR"), "/guides.rs"));

/// Examples that do not run here.
const EXEMPT: [&str; 1] = [
    // It has no member, and `sim-kernel/programs` runs it.
    "sim-kernel/example",
];

#[test]
fn each_example_of_the_manual_has_a_test() {
    let examples: Vec<_> = include_str!(concat!(env!("OUT_DIR"), "/examples.txt")).lines().collect();
    for name in &examples {
        let tests = concat!(include_str!("main.rs"), include_str!("advice.rs"));
        let has_test = tests.contains(&format!("example!({name:?})"));
        assert!(has_test || EXEMPT.contains(name), "no test runs example!({name:?}): add one to {}", file!());
    }
    for name in EXEMPT {
        assert!(examples.contains(&name), "the manual has no example {name}: remove it from EXEMPT");
    }
}

/// The program has its own test.
mod guide_testing {
    example!("testing/rust");
}

mod guide_event_loop_with_the_driver {
    example!("event-loop/driver");

    #[test]
    fn it_prints_what_its_page_shows() {
        crate::guide::prints(main, output!("event-loop/driver"));
    }
}

mod guide_event_loop_with_its_own_io {
    use adapter_std::talk::{Dest, member};

    use crate::event_loop_talk;
    use crate::event_loop_talk::sockets::{Sockets, now};

    example!("event-loop/steps");

    fn ask_the_loop() -> Result<(), Box<dyn std::error::Error>> {
        let (bob, _) = member("shop", "bob", Keyring::plain()).bind("127.0.0.1:7002").spawn()?;
        let (addr, seed) = ("127.0.0.1:7001".parse()?, "127.0.0.1:7002".parse()?);
        let sockets = Sockets::bind("127.0.0.1:7001")?;
        let alice = std::thread::spawn(move || run(sockets, addr, seed).expect("the member leaves"));
        println!("{}", bob.ask(Dest::Any, &PRICE, &"tea".into())?);
        alice.join().expect("no panic");
        Ok(())
    }

    #[test]
    fn the_loop_of_the_page_responds_and_leaves() {
        crate::guide::prints(ask_the_loop, "3\n");
    }

    /// The loop also has a seed on a host that is switched off, so its connection neither succeeds nor fails.
    #[test]
    fn a_silent_host_does_not_block_the_loop() {
        sim_kernel::run(0..1, |sim| {
            sim.host("silent", std::thread::park).power_off();
            let seed = std::net::ToSocketAddrs::to_socket_addrs("silent:7946").unwrap().next().unwrap();
            let mut sockets = Sockets::bind("0.0.0.0:7001").unwrap();
            let (name, addr) = (Name::new("alice").unwrap(), SocketAddr::from(([127, 0, 0, 1], 7001)));
            let local = Local::new(ClusterId::from_name("shop"), name, addr, adapter_std::epoch_now());
            let mut node = Node::new(Config::lan(), local, Keyring::plain(), [7; 32], now()).unwrap();
            node.join(now(), &[seed.into()]);
            // The simulator does not replace the clock of the example.
            let started = std::time::Instant::now();
            node.handle_timeout(now());
            sockets.flush(&mut node);
            sockets.feed(&mut node);
            assert!(started.elapsed().as_millis() < 10);
        });
    }

    #[test]
    fn the_whole_program_serves_subscribes_holds_a_lock_and_leaves() {
        let output =
            "alice has an order: tea for 3\nalice holds the lock\nthe order is paid: true\nalice has left\n";
        crate::guide::prints(event_loop_talk::main, output);
    }
}

mod guide_scripts {
    example!("scripts/rust");

    /// The member stands for the node that the page starts.
    fn beside_a_node() -> Result<(), Error> {
        let (node, _) = member("swim", "db-1", Keyring::plain()).bind("127.0.0.1:7001").spawn()?;
        main()?;
        assert_eq!(node.state("version").map(|state| state.value.to_string()).as_deref(), Some("2.4.1"));
        assert_eq!(node.members().len(), 1);
        Ok(())
    }

    #[test]
    fn it_prints_what_its_page_shows_and_its_value_stays() {
        crate::guide::prints(beside_a_node, output!("scripts/rust"));
    }
}

mod guide_containers {
    example!("containers/rust");

    const MANIFEST: &str = include_str!("../../packaging/kubernetes-app/member.yaml");

    #[test]
    fn with_the_variables_of_its_manifest_it_joins_a_voter_and_leaves_at_sigterm() {
        sim_kernel::run(crate::guide::SEEDS, |sim| {
            let key = format!("aes-256-gcm:{}", "5d".repeat(32));
            let mut pod = sim
                .build_host("pod")
                .file("/etc/swim/cluster.key", key.as_str())
                .env("MEMBER_NAME", "worker-x2k4p");
            let variables = MANIFEST
                .lines()
                .filter_map(|line| line.trim().strip_prefix("- { name: ")?.split_once(", value: "));
            for (name, value) in variables {
                pod = pod.env(name, value.trim_end_matches(" }").trim_matches('"'));
            }
            let pod = pod.start(main);
            let voter = sim.build_host("swim-0").alias("swim").start(move || {
                let key: Key = key.parse().expect("a key");
                let (_voter, events) = adapter_std::member("swim", "swim-0", key).spawn().expect("it starts");
                events.for_each(|event| {
                    println!("{} {:?}", event.fact.kind(), event.fact.member().map(ToString::to_string));
                });
            });
            std::thread::sleep(Duration::from_secs(30));
            pod.stop();
            pod.join();
            // The lines of the log name a module of swim.
            let printed: String =
                pod.output().split_inclusive('\n').filter(|line| !line.contains("swim_")).collect();
            assert_eq!(printed, output!("containers/rust"));
            assert!(voter.output().contains("left Some(\"worker-x2k4p\")"), "{}", voter.output());
        });
    }
}

/// `tests/hosts/guides/follow` runs all three rounds, with real signals.
mod guide_keys {
    example!("keys/rust");

    #[tokio::main]
    async fn main() -> Result<(), Error> {
        let (cluster, _) = adapter_tokio::talk::member("swim", "alice", read_keys()?).spawn()?;
        reload_keys_at_sighup(cluster.clone())?;
        let ids: Vec<_> = cluster.with_node(|node| node.keyring().key_ids().collect());
        println!("{}", ids == [Key::from_file("new.key")?.id(), Key::from_file("cluster.key")?.id()]);
        Ok(())
    }

    #[test]
    fn a_member_has_the_keys_of_its_list_in_their_order() {
        sim_kernel::run(crate::guide::SEEDS, |sim| {
            let host = sim
                .build_host("alice")
                .file("cluster.key", "01".repeat(32).as_str())
                .file("new.key", "02".repeat(32).as_str())
                .file("keys.txt", "new.key cluster.key\n")
                .start(main);
            host.join();
            assert_eq!(host.output(), "true\n");
        });
    }
}

mod readme_member {
    example!("readme/member");

    #[test]
    fn it_prints_what_its_page_shows() {
        crate::guide::prints(main, output!("readme/member"));
    }
}

mod reference_members {
    example!("members/list");

    #[test]
    fn it_prints_what_its_page_shows() {
        crate::guide::prints(main, output!("members/list"));
    }
}

mod tutorial_join {
    example!("tutorial/join");

    fn write_key() -> Key {
        // A simulated host lacks the project's folder if that is below `/tmp`.
        std::env::set_current_dir("/tmp").expect("a folder");
        std::fs::write("cluster.key", crate::cluster::KEY).expect("a disk");
        crate::cluster::key()
    }

    fn beside_its_seed() -> Result<(), Error> {
        let _seed = adapter_std::member("orders", "bob", write_key()).bind("127.0.0.1:7002").spawn()?;
        main()
    }

    #[test]
    fn it_lists_its_seed() {
        crate::guide::prints(beside_its_seed, output!("tutorial/join"));
    }

    #[test]
    fn it_fails_without_its_seed() {
        let alone = || {
            write_key();
            println!("{}", main().is_err());
        };
        crate::guide::prints(alone, "true\n");
    }
}

mod guide_transport {
    use adapter_tokio::{Error, member};

    #[tokio::main]
    async fn main() -> Result<(), Error> {
        let key = crate::cluster::key();
        let port = crate::port::Port::bind("10.0.0.1:443").await?;
        let cluster = example!("config/transport");
        cluster.set("role", "primary")?;
        cluster.joined().await?;
        assert!(cluster.leave().await);
        Ok(())
    }

    #[test]
    fn the_others_see_its_register_and_its_leave() {
        crate::cluster::run_on_port("orders", 443, main, |cluster| {
            assert_eq!(cluster.history("alice"), ["joined", "role=primary", "left"]);
        });
    }
}

mod guide_config {
    use adapter_tokio::{Error, member};

    use crate::cluster::{SEED, key};

    #[tokio::main]
    async fn main() -> Result<(), Error> {
        let config = example!("config/preset");
        let (cluster, _) = member("orders", "alice", key()).config(config).join(SEED).spawn()?;
        cluster.joined().await?;
        assert!(cluster.leave().await);
        Ok(())
    }

    #[test]
    fn the_others_see_a_member_with_it_join_and_leave() {
        crate::cluster::run("orders", main, |cluster| {
            assert_eq!(cluster.history("alice"), ["joined", "left"]);
        });
    }
}

mod messaging_short_program {
    use adapter_std::talk::TypedDelivery;

    example!("flush/short-program");

    #[test]
    fn a_subscriber_receives_its_report() {
        crate::cluster::run("shop", main, |cluster| {
            assert_eq!(cluster.history("nightly"), ["joined", "left"]);
            let report = cluster.reports.try_next();
            assert!(matches!(report, Some(TypedDelivery::Message { value, .. }) if value == "all done"));
        });
    }
}

mod messaging_key_values {
    use crate::cluster::{SEED, key, until_stopped};

    example!("key-values/index");

    #[tokio::main]
    async fn main() -> Result<(), Error> {
        let (cluster, _) = adapter_tokio::talk::member("search", "alice", key()).join(SEED).spawn()?;
        until_stopped(index(cluster.clone())).await?;
        assert!(cluster.leave().await);
        Ok(())
    }

    #[test]
    fn it_reads_the_values_of_the_others_and_they_keep_its_last_write() {
        crate::cluster::run("search", main, |cluster| {
            cluster.wait_for_output("task:3: 6 bytes");
            cluster.example.stop();
            assert_eq!(cluster.history("alice"), ["joined", "left"]);
            assert_eq!(cluster.store_of("alice"), ["shard:7=done"]);
        });
    }
}

mod messaging_handler {
    use crate::cluster::{SEED, key};

    example!("calls/handler");

    const TOTAL: Topic<String, u64> = Topic::new("shop/total");

    /// Leaves as soon as its first request has arrived.
    #[tokio::main]
    async fn main() -> Result<(), adapter_tokio::Error> {
        let (cluster, _) = adapter_tokio::talk::member("shop", "alice", key()).join(SEED).spawn()?;
        let (started, mut has_started) = tokio::sync::mpsc::unbounded_channel();
        let handle = cluster.clone();
        cluster.serve(&TOTAL, 1, move |count, request| {
            started.send(()).expect("main waits");
            total(handle.clone(), count, request)
        })?;
        has_started.recv().await;
        assert!(cluster.leave().await);
        Ok(())
    }

    #[test]
    fn its_caller_gets_a_response_that_needs_a_third_member() {
        crate::cluster::run("shop", main, |cluster| {
            let options = CallOptions::new().wait_for_handler(std::time::Duration::from_secs(4));
            assert_eq!(cluster.observer.ask_with(Dest::Any, &TOTAL, &"4".into(), options).unwrap(), 100);
            assert_eq!(cluster.history("alice"), ["joined", "left"]);
        });
    }
}

mod migrating_foca {
    example!("foca/after");

    #[tokio::main]
    async fn main() -> Result<(), Error> {
        crate::cluster::until_stopped(run()).await
    }

    #[test]
    fn it_prints_the_others_and_they_see_it_leave() {
        crate::cluster::run("orders", main, |cluster| {
            cluster.wait_for_output("bob\n");
            cluster.wait_for_output("indexer-3\n");
            cluster.example.stop();
            assert_eq!(cluster.history("db-1"), ["joined", "left"]);
        });
    }
}

mod migrating_chitchat {
    example!("chitchat/after");

    #[tokio::main]
    async fn main() -> Result<(), Error> {
        crate::cluster::until_stopped(run()).await
    }

    #[test]
    fn it_prints_the_values_of_the_others_and_they_keep_its_own() {
        crate::cluster::run("search", main, |cluster| {
            cluster.wait_for_output("task:3");
            cluster.example.stop();
            assert_eq!(cluster.history("indexer-1"), ["joined", "left"]);
            assert_eq!(cluster.store_of("indexer-1"), ["role=indexer", "task:1=running"]);
        });
    }
}
