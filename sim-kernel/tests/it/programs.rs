//! Ordinary programs on simulated hosts. Nothing but `sim_kernel::run` and the hosts knows of a simulation.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use tokio::io::{AsyncReadExt, AsyncWriteExt};

fn echo_server() {
    let listener = TcpListener::bind("0.0.0.0:7").unwrap();
    for stream in listener.incoming() {
        let mut stream = stream.unwrap();
        thread::spawn(move || {
            let mut buffer = [0; 1024];
            while let Ok(length) = stream.read(&mut buffer)
                && length > 0
                && stream.write_all(&buffer[..length]).is_ok()
            {}
        });
    }
}

#[tokio::main]
async fn tokio_echo_server() {
    let listener = tokio::net::TcpListener::bind("[::]:7").await.unwrap();
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        tokio::spawn(async move {
            let (mut reader, mut writer) = stream.split();
            tokio::io::copy(&mut reader, &mut writer).await
        });
    }
}

#[test]
fn a_program_of_std_gets_its_echo() {
    sim_kernel::run_twice(0..10, |sim| {
        sim.host("server", echo_server);
        let client = sim.host("client", || {
            thread::sleep(Duration::from_secs(1));
            let mut stream = TcpStream::connect("server:7")?;
            stream.write_all(b"hello")?;
            let mut answer = [0; 5];
            stream.read_exact(&mut answer)?;
            assert_eq!(&answer, b"hello");
            std::io::Result::Ok(())
        });
        client.join();
    });
}

#[test]
fn programs_of_tokio_follow_the_seed() {
    sim_kernel::run_twice(0..10, |sim| {
        sim.host("server", tokio_echo_server);
        let client = sim.host("client", || {
            tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(async {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let mut requests = tokio::task::JoinSet::new();
                for id in 0..10_u8 {
                    requests.spawn(async move {
                        let mut stream = tokio::net::TcpStream::connect("server:7").await.unwrap();
                        stream.write_all(&[id; 9]).await.unwrap();
                        let mut answer = [0; 9];
                        stream.read_exact(&mut answer).await.unwrap();
                        assert_eq!(answer, [id; 9]);
                        id
                    });
                }
                let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
                let job = tokio::task::spawn_blocking(move || {
                    (0..5).for_each(|i| sender.blocking_send(i).unwrap());
                });
                while let Some(i) = receiver.recv().await {
                    println!("{i}");
                }
                job.await.unwrap();
                let order: Vec<u8> = requests.join_all().await;
                let map: std::collections::HashSet<_> = order.iter().copied().collect();
                println!("{order:?} {map:?}");
            });
        });
        client.join();
    });
}

#[test]
fn a_year_passes_at_once() {
    sim_kernel::run(7, |_sim| {
        let (start, date) = (Instant::now(), SystemTime::now());
        thread::sleep(Duration::from_secs(365 * 24 * 3600));
        let year = Duration::from_secs(365 * 24 * 3600);
        assert!(start.elapsed() >= year && start.elapsed() < year + Duration::from_secs(1));
        assert!(date.elapsed().unwrap() >= year);
    });
}

#[test]
fn system_calls_past_libc_are_simulated() {
    // smol makes them, through rustix.
    sim_kernel::run_twice(0..5, |sim| {
        sim.host("server", tokio_echo_server);
        let client = sim.host("client", || {
            smol::block_on(async {
                smol::Timer::after(Duration::from_secs(1)).await;
                let mut stream = smol::net::TcpStream::connect("server:7").await?;
                smol::io::AsyncWriteExt::write_all(&mut stream, b"hello").await?;
                let mut answer = [0; 5];
                smol::io::AsyncReadExt::read_exact(&mut stream, &mut answer).await?;
                assert_eq!(&answer, b"hello");
                std::io::Result::Ok(())
            })
        });
        client.join();
    });
}

#[test]
fn what_tokio_offers_works() {
    sim_kernel::run_twice(0..5, |sim| {
        sim.allow_panics();
        let program = || {
            assert_eq!(thread::available_parallelism().unwrap().get(), 4);
            tokio::runtime::Runtime::new().unwrap().block_on(async {
                let folder = std::env::temp_dir().join("folder");
                tokio::fs::create_dir(&folder).await.unwrap();
                tokio::fs::write(folder.join("file"), "text").await.unwrap();
                tokio::fs::copy(folder.join("file"), folder.join("copy")).await.unwrap();
                assert_eq!(tokio::fs::read_to_string(folder.join("copy")).await.unwrap(), "text");

                let listener = tokio::net::UnixListener::bind(folder.join("socket")).unwrap();
                let mut client = tokio::net::UnixStream::connect(folder.join("socket")).await.unwrap();
                let (mut server, _) = listener.accept().await.unwrap();
                client.write_all(b"local").await.unwrap();
                drop(client);
                let mut text = String::new();
                server.read_to_string(&mut text).await.unwrap();
                assert_eq!(text, "local");

                let (one, other) = (
                    tokio::net::UdpSocket::bind("127.0.0.1:1").await.unwrap(),
                    tokio::net::UdpSocket::bind("127.0.0.1:2").await.unwrap(),
                );
                one.send_to(b"datagram", "127.0.0.1:2").await.unwrap();
                assert_eq!(other.recv(&mut [0; 9]).await.unwrap(), 8);

                let mut interval = tokio::time::interval(Duration::from_secs(60));
                let start = Instant::now();
                for _ in 0..=60 {
                    interval.tick().await;
                }
                assert_eq!(start.elapsed().as_secs(), 3600);
                assert!(tokio::spawn(async { panic!("of a task") }).await.is_err());
            });
        };
        sim.host("one", program).join();
        sim.host("other", program).join();
    });
}

/// Serves until it is asked to end.
#[tokio::main]
async fn server_until_stopped() {
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()).unwrap();
    let reason = tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = tokio::signal::ctrl_c() => "Ctrl-C",
    };
    tokio::time::sleep(Duration::from_secs(5)).await;
    std::fs::write("/var/stopped", reason).unwrap();
}

#[test]
fn programs_end_when_they_are_asked_to() {
    sim_kernel::run_twice(0..10, |sim| {
        let hosts = ["one", "other"].map(|name| sim.host(name, server_until_stopped));
        let start = Instant::now();
        thread::sleep(Duration::from_secs(1));
        hosts[0].stop();
        hosts[0].join();
        assert_eq!(start.elapsed().as_secs(), 6);
        assert!(hosts[1].is_running(), "each has its own signals");
        hosts[1].signal(libc::SIGINT);
        hosts[1].join();

        let careless = sim.host("careless", || thread::sleep(Duration::from_secs(3600)));
        careless.stop();
        assert!(!careless.is_running());
    });
}

#[test]
fn each_start_of_a_program_has_its_own_statics() {
    static STARTS: AtomicU32 = AtomicU32::new(0);
    sim_kernel::run_twice(0..10, |sim| {
        let program = || {
            assert_eq!(STARTS.fetch_add(1, Ordering::SeqCst), 0);
            thread::yield_now();
            assert_eq!(std::env::args().len(), 1);
            std::process::exit(0);
        };
        let hosts = ["one", "other"].map(|name| sim.host(name, program));
        hosts.iter().for_each(sim_kernel::Host::join);
        hosts[0].power_on();
        hosts[0].join();
        assert_eq!(STARTS.load(Ordering::SeqCst), 0);
    });
}

#[test]
fn a_program_finds_its_reactor_after_a_restart() {
    sim_kernel::run_twice(0..10, |sim| {
        // smol keeps the thread that waits for timers and sockets in a static.
        let program = || {
            smol::block_on(async {
                for _ in 0..10 {
                    smol::Timer::after(Duration::from_secs(1)).await;
                }
            });
        };
        let hosts = ["one", "other"].map(|name| sim.host(name, program));
        thread::sleep(Duration::from_secs(5));
        hosts[0].power_off();
        hosts[1].join();
        hosts[0].power_on();
        let start = Instant::now();
        hosts[0].join();
        assert_eq!(start.elapsed().as_secs(), 10);
    });
}
