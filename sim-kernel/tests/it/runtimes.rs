//! Uses of tokio, threads and rayon that stand-ins for sockets and timers get wrong.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use rayon::prelude::*;
use sim_kernel::{run, run_twice};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;
use tracing::instrument::WithSubscriber;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_task_with_its_own_subscriber_runs() {
    #[tokio::main]
    async fn main() {
        let task = async {
            sleep(10 * SECOND).await;
            tracing::info!("awake");
        };
        tokio::spawn(task.with_subscriber(tracing_subscriber::fmt().finish())).await.unwrap();
    }
    run(0..3, |sim| {
        let host = sim.host("host", main);
        thread::sleep(11 * SECOND);
        assert!(host.output().contains("awake") && !host.is_running(), "{}", host.output());
    });
}

#[test]
fn tasks_run_while_a_blocking_job_waits_for_them() {
    #[tokio::main(flavor = "current_thread")]
    async fn main() {
        let (request, mut requests) = mpsc::channel(1);
        let (response, pending) = oneshot::channel();
        let job = spawn_blocking(move || {
            (1..=3).for_each(|number| request.blocking_send(number).unwrap());
            drop(request);
            Handle::current().block_on(sleep(60 * SECOND));
            pending.blocking_recv().unwrap()
        });
        let mut sum = 0;
        while let Some(number) = requests.recv().await {
            sum += number;
            sleep(60 * SECOND).await;
        }
        response.send(sum).unwrap();
        assert_eq!(job.await.unwrap(), 6);
    }
    run_twice(0..5, |sim| sim.host("host", main).join());
}

#[test]
fn several_tasks_accept_at_one_listener_and_split_their_streams() {
    #[tokio::main]
    async fn server() {
        let listener = std::sync::Arc::new(TcpListener::bind(("0.0.0.0", 80)).await.unwrap());
        let mut tasks = JoinSet::new();
        for _ in 0..3 {
            let listener = std::sync::Arc::clone(&listener);
            tasks.spawn(async move {
                let (stream, _) = listener.accept().await.unwrap();
                assert_eq!(stream.local_addr().unwrap().port(), 80);
                assert_eq!(stream.peek(&mut [0]).await.unwrap(), 1);
                let (mut reader, mut writer) = stream.into_split();
                writer.write_u8(reader.read_u8().await.unwrap()).await.unwrap();
            });
        }
        tasks.join_all().await;
    }
    #[tokio::main]
    async fn client() {
        let start = SystemTime::now();
        sleep(60 * SECOND).await;
        for byte in 0..3 {
            let mut stream = TcpStream::connect("server:80").await.unwrap();
            stream.write_u8(byte).await.unwrap();
            assert_eq!(stream.read_u8().await.unwrap(), byte);
        }
        assert_eq!(start.elapsed().unwrap().as_secs(), 60);
    }
    run_twice(0..5, |sim| {
        sim.host("server", server);
        sim.host("client", client).join();
    });
}

#[test]
fn datagrams_reach_other_hosts_and_loopback_and_unix_sockets_do_not() {
    #[tokio::main]
    async fn server() -> std::io::Result<()> {
        let _private = (TcpListener::bind("127.0.0.1:80").await?, tokio::net::UnixListener::bind("/run/s")?);
        let socket = UdpSocket::bind("0.0.0.0:7").await?;
        loop {
            let (length, from) = socket.recv_from(&mut [0; 9]).await?;
            socket.send_to(&[length as u8], from).await?;
        }
    }
    run(0..3, |sim| {
        let server = sim.host("server", server).address();
        thread::sleep(SECOND);
        let (socket, mut length) = (std::net::UdpSocket::bind("0.0.0.0:0").unwrap(), [0]);
        socket.send_to(b"four", (server, 7)).unwrap();
        socket.recv(&mut length).unwrap();
        assert_eq!(length, [4]);
        let tcp = std::net::TcpStream::connect((server, 80)).unwrap_err();
        assert_eq!(tcp.kind(), std::io::ErrorKind::ConnectionRefused);
        let unix = std::os::unix::net::UnixStream::connect("/run/s").unwrap_err();
        assert_eq!(unix.kind(), std::io::ErrorKind::NotFound);
    });
}

#[test]
fn each_host_has_a_pool_of_rayon_whose_order_follows_the_seed() {
    run_twice(0..5, |sim| {
        let program = || {
            let start = Instant::now();
            let work = |number: u32| {
                thread::sleep(SECOND);
                println!("{number}");
                rayon::current_thread_index()
            };
            let threads: BTreeSet<_> = (0..16).into_par_iter().with_max_len(1).map(work).collect();
            assert_eq!((threads.len(), start.elapsed().as_secs()), (4, 4));
        };
        let hosts = ["one", "other"].map(|name| sim.host(name, program));
        hosts.iter().for_each(sim_kernel::Host::join);
        hosts[0].power_on();
        hosts[0].join();
    });
}

#[test]
fn two_runtimes_of_one_program_share_its_clock() {
    run_twice(0..5, |sim| {
        let program = || {
            let (first, second, start) = (Runtime::new().unwrap(), Runtime::new().unwrap(), Instant::now());
            let task = second.spawn(async { sleep(60 * SECOND).await });
            first.block_on(async {
                task.await.unwrap();
                sleep(60 * SECOND).await;
            });
            assert_eq!(start.elapsed().as_secs(), 120);
        };
        sim.host("host", program).join();
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_runtime_around_the_test_does_not_disturb_a_run() {
    run_twice(0..3, |sim| {
        let start = Instant::now();
        sim.host("host", || Runtime::new().unwrap().block_on(async { sleep(60 * SECOND).await })).join();
        assert_eq!(start.elapsed().as_secs(), 60);
    });
}

#[test]
fn a_thread_that_is_never_joined_ends_with_its_program() {
    run(0..3, |sim| {
        let program = || {
            thread::spawn(|| {
                loop {
                    thread::sleep(2 * SECOND);
                    println!("tick");
                }
            });
            thread::sleep(3 * SECOND);
        };
        let host = sim.host("host", program);
        thread::spawn(thread::park);
        thread::sleep(60 * SECOND);
        assert_eq!(host.output(), "tick\n");
    });
}

#[test]
fn the_global_executor_of_smol_runs_tasks() {
    run_twice(0..3, |sim| {
        let task = || smol::spawn(async { smol::Timer::after(60 * SECOND).await });
        sim.host("host", move || _ = smol::block_on(task())).join();
    });
}

#[test]
fn the_main_thread_has_the_stack_that_linux_gives_it() {
    run(1, |sim| sim.host("host", || _ = std::hint::black_box(&mut [1_u8; 3 << 20])).join());
}

#[test]
fn a_tokio_channel_connects_a_host_and_a_test_that_waits_for_io() {
    sim_kernel::run(0..4, |sim| {
        let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
        sim.host("a", move || {
            std::thread::sleep(std::time::Duration::from_secs(1));
            sender.send(7)
        });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        assert_eq!(runtime.block_on(receiver.recv()), Some(7));
    });
}
