//! TCP between members.

use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter_sim::machine::Instant;
use adapter_sim::net::{TcpListener, TcpStream};
use adapter_sim::{Cluster, Kernel, NodeId, Outcome, check};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{kept, secs};

/// Answers each connection with what it has read, once the client has finished.
async fn echo() -> Outcome {
    let listener = TcpListener::bind("0.0.0.0:7").await?;
    loop {
        let (mut stream, _from) = listener.accept().await?;
        let mut bytes = Vec::new();
        if stream.read_to_end(&mut bytes).await.is_ok() {
            let _lost = stream.write_all(&bytes).await;
        }
    }
}

#[test]
fn bytes_arrive_in_order_on_both_kernels() {
    for kernel in [Kernel::Kind, Kernel::Linux] {
        let mut cluster = Cluster::new(1);
        cluster.network.set_kernel(kernel);
        cluster.spawn("echo", |_cluster| echo());
        let done: &AtomicUsize = kept();
        cluster.spawn("client", move |cluster| async move {
            cluster.sleep(secs(1)).await;
            let sent: Vec<u8> = (0..1_000_000_u32).map(|number| (number % 251) as u8).collect();
            let mut stream = TcpStream::connect(("echo", 7)).await?;
            assert_eq!(stream.peer_addr()?.port(), 7);
            stream.write_all(&sent).await?;
            stream.shutdown().await?;
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer).await?;
            assert!(answer == sent);
            done.fetch_add(1, Ordering::Relaxed);
            Ok(())
        });
        cluster.run_for(secs(60));
        assert_eq!(done.load(Ordering::Relaxed), 1, "{kernel:?}");
    }
}

#[test]
fn a_sender_waits_for_a_slow_reader() {
    let written: &AtomicUsize = kept();
    let mut cluster = Cluster::new(1);
    cluster.spawn("reader", |cluster| async move {
        let listener = TcpListener::bind("0.0.0.0:80").await?;
        let (mut stream, _from) = listener.accept().await?;
        cluster.sleep(secs(20)).await;
        let mut all = Vec::new();
        stream.read_to_end(&mut all).await?;
        assert_eq!(all.len(), 2_000_000);
        Ok(())
    });
    cluster.spawn("writer", move |cluster| async move {
        cluster.sleep(secs(1)).await;
        let mut stream = TcpStream::connect("reader:80").await?;
        for _ in 0..2_000 {
            stream.write_all(&[7; 1_000]).await?;
            written.fetch_add(1_000, Ordering::Relaxed);
        }
        Ok(())
    });
    cluster.run_for(secs(20));
    let held = written.load(Ordering::Relaxed);
    assert!((256 << 10..400 << 10).contains(&held), "{held}");
    cluster.run_for(secs(20));
    assert_eq!(written.load(Ordering::Relaxed), 2_000_000);
}

/// Returns the error of a client that connects after 5 s, writes and reads. It has 200 s for that.
fn client_error(prepare: impl Fn(&mut Cluster, NodeId), to: &'static str) -> Option<ErrorKind> {
    let found: &Mutex<_> = kept();
    let mut cluster = Cluster::new(1);
    let echo = cluster.spawn("echo", |_cluster| echo());
    cluster.spawn("client", move |cluster| async move {
        cluster.sleep(secs(5)).await;
        let read = async {
            let mut stream = TcpStream::connect(to).await?;
            stream.write_all(b"hello").await?;
            stream.read_u8().await
        };
        let error: io::Error = read.await.expect_err("nothing answers");
        *found.lock().unwrap() = Some(error.kind());
        Ok(())
    });
    prepare(&mut cluster, echo);
    cluster.run_for(secs(200));
    found.lock().unwrap().take()
}

fn crash_at(time: u64) -> impl Fn(&mut Cluster, NodeId) {
    move |cluster, node| cluster.at(Instant::ZERO + secs(time), move |cluster| cluster.crash(node))
}

#[test]
fn a_connection_fails_with_its_reason() {
    let isolate_at_2 = |cluster: &mut Cluster, node| {
        cluster.at(Instant::ZERO + secs(2), move |cluster| cluster.network.isolate(node));
    };
    assert_eq!(client_error(|_, _| (), "echo:8"), Some(ErrorKind::ConnectionRefused), "no listener");
    assert_eq!(client_error(|_, _| (), "10.0.9.9:7"), Some(ErrorKind::ConnectionRefused), "no member");
    assert_eq!(client_error(|_, _| (), "unknown:7"), Some(ErrorKind::NotFound));
    assert_eq!(client_error(|_, _| (), "echo"), Some(ErrorKind::InvalidInput));
    assert_eq!(client_error(crash_at(2), "echo:7"), Some(ErrorKind::TimedOut));
    assert_eq!(client_error(isolate_at_2, "echo:7"), Some(ErrorKind::TimedOut));
}

#[test]
fn a_connect_waits_135_s_for_a_host_that_is_down() {
    let times: &Mutex<Vec<_>> = kept();
    let mut cluster = Cluster::new(1);
    let echo = cluster.spawn("echo", |_cluster| echo());
    cluster.spawn("client", move |cluster| async move {
        for _ in 0..2 {
            cluster.sleep(secs(5)).await;
            let begin = cluster.now();
            let connected = TcpStream::connect("echo:7").await.map(drop).map_err(|error| error.kind());
            times.lock().unwrap().push((connected, cluster.now().since(begin).as_secs()));
        }
        Ok(())
    });
    cluster.crash(echo);
    cluster.run_for(secs(150));
    cluster.restart(echo);
    cluster.run_for(secs(60));
    let times = times.lock().unwrap();
    assert_eq!(times[0], (Err(ErrorKind::TimedOut), 135));
    assert!(times[1].0.is_ok() && times[1].1 < 10, "{times:?}");
}

#[test]
fn a_power_cut_is_silence_for_a_reader_and_a_reset_for_a_writer_once_the_host_is_back() {
    assert_eq!(client_error(crash_at(8), "echo:7"), None, "the reader waits");

    let written: &Mutex<Vec<_>> = kept();
    let mut cluster = Cluster::new(1);
    let echo = cluster.spawn("echo", |_cluster| echo());
    cluster.spawn("client", move |cluster| async move {
        cluster.sleep(secs(5)).await;
        let mut stream = TcpStream::connect("echo:7").await?;
        loop {
            cluster.sleep(secs(1)).await;
            let result = stream.write_all(b"hello").await.map_err(|error| error.kind());
            written.lock().unwrap().push((cluster.now().since(Instant::ZERO).as_secs(), result));
        }
    });
    cluster.run_for(secs(10));
    cluster.crash(echo);
    cluster.run_for(secs(20));
    cluster.restart(echo);
    cluster.run_for(secs(60));
    let written = written.lock().unwrap();
    let errors: Vec<_> = written.iter().filter_map(|(time, result)| Some((*time, result.err()?))).collect();
    assert!((30..60).contains(&errors[0].0) && errors[0].1 == ErrorKind::ConnectionReset, "{errors:?}");
    assert!(errors[1..].iter().all(|(_, kind)| *kind == ErrorKind::BrokenPipe), "{errors:?}");
}

#[test]
fn a_power_cut_is_silence_for_a_reader_that_has_shut_down() {
    let mut cluster = Cluster::new(1);
    cluster.network.set_kernel(Kernel::Linux);
    let server = cluster.spawn("server", |_cluster| async move {
        let listener = TcpListener::bind("0.0.0.0:7").await?;
        let _connection = listener.accept().await?;
        std::future::pending().await
    });
    let steps: &AtomicUsize = kept();
    cluster.spawn("client", move |cluster| async move {
        cluster.sleep(secs(1)).await;
        let mut stream = TcpStream::connect(("server", 7)).await?;
        stream.shutdown().await?;
        steps.fetch_add(1, Ordering::Relaxed);
        let _ended = stream.read_u8().await;
        steps.fetch_add(1, Ordering::Relaxed);
        Ok(())
    });
    crash_at(5)(&mut cluster, server);
    cluster.run_for(secs(60));
    assert_eq!(steps.load(Ordering::Relaxed), 1, "the client still reads");
}

#[test]
fn a_write_to_a_closed_connection_is_a_broken_pipe() {
    let found: &Mutex<_> = kept();
    let mut cluster = Cluster::new(1);
    cluster.spawn("server", |_cluster| async {
        let listener = TcpListener::bind("0.0.0.0:80").await?;
        drop(listener.accept().await?);
        std::future::pending().await
    });
    cluster.spawn("client", move |cluster| async move {
        cluster.sleep(secs(1)).await;
        let mut stream = TcpStream::connect("server:80").await?;
        cluster.sleep(secs(1)).await;
        stream.write_all(b"the first write reaches a host that resets the connection").await?;
        cluster.sleep(secs(1)).await;
        *found.lock().unwrap() = stream.write_all(b"x").await.err().map(|error| error.kind());
        Ok(())
    });
    cluster.run_for(secs(5));
    assert_eq!(*found.lock().unwrap(), Some(ErrorKind::BrokenPipe));
}

#[test]
fn several_tasks_accept_at_one_listener() {
    let accepted: &AtomicUsize = kept();
    let mut cluster = Cluster::new(1);
    cluster.spawn("server", move |cluster| async move {
        let listener = Arc::new(TcpListener::bind("0.0.0.0:80").await?);
        for _ in 0..3 {
            let listener = Arc::clone(&listener);
            cluster.spawn(async move {
                let stream = listener.accept().await;
                accepted.fetch_add(1, Ordering::Relaxed);
                std::future::pending::<()>().await;
                drop(stream);
            });
        }
        std::future::pending().await
    });
    for name in ["a", "b", "c"] {
        cluster.spawn(name, |cluster| async move {
            cluster.sleep(secs(1)).await;
            let _stream = TcpStream::connect("server:80").await?;
            std::future::pending().await
        });
    }
    cluster.run_for(secs(5));
    assert_eq!(accepted.load(Ordering::Relaxed), 3);
}

#[test]
fn a_stream_can_be_peeked_at_and_split() {
    let done: &AtomicUsize = kept();
    let mut cluster = Cluster::new(1);
    cluster.spawn("echo", |_cluster| echo());
    cluster.spawn("client", move |cluster| async move {
        cluster.sleep(secs(1)).await;
        let stream = TcpStream::connect("echo:7").await?;
        assert_eq!(stream.local_addr()?.ip(), cluster.local_addr().as_ip().expect("an IP address").ip());
        let (mut reader, mut writer) = stream.into_split();
        cluster.spawn(async move {
            writer.write_all(b"hello").await.expect("the peer reads");
        });
        let mut first = [0; 2];
        assert_eq!((reader.peek(&mut first).await?, &first), (2, b"he"));
        let mut text = String::new();
        reader.read_to_string(&mut text).await?;
        assert_eq!(text, "hello", "the dropped writer has ended the stream");
        done.fetch_add(1, Ordering::Relaxed);
        Ok(())
    });
    cluster.run_for(secs(5));
    assert_eq!(done.load(Ordering::Relaxed), 1);
}

#[test]
fn a_listener_on_loopback_accepts_only_its_own_host() {
    let found: &Mutex<Vec<_>> = kept();
    let mut cluster = Cluster::new(1);
    cluster.spawn("server", |_cluster| async {
        let listener = TcpListener::bind("127.0.0.1:80").await?;
        assert_eq!(listener.local_addr()?.to_string(), "127.0.0.1:80");
        let (accepted, connected) = tokio::join!(listener.accept(), TcpStream::connect("localhost:80"));
        drop((accepted?, connected?));
        std::future::pending().await
    });
    cluster.spawn("client", move |cluster| async move {
        cluster.sleep(secs(1)).await;
        let connected = TcpStream::connect("server:80").await;
        found.lock().unwrap().push(connected.err().map(|error| error.kind()));
        Ok(())
    });
    cluster.run_for(secs(5));
    assert_eq!(*found.lock().unwrap(), [Some(ErrorKind::ConnectionRefused)]);
}

#[test]
fn a_port_has_one_listener_and_is_free_again() {
    let mut cluster = Cluster::new(1);
    cluster.spawn("m", |cluster| async move {
        let first = TcpListener::bind("0.0.0.0:80").await?;
        let in_use =
            |bound: io::Result<TcpListener>| bound.expect_err("taken").kind() == ErrorKind::AddrInUse;
        assert!(in_use(TcpListener::bind("0.0.0.0:80").await));
        assert!(in_use(TcpListener::bind(("0.0.0.0", 7946)).await), "the member's own");
        assert_ne!(TcpListener::bind("0.0.0.0:0").await?.local_addr()?.port(), 0);
        drop(first);
        let again = TcpListener::bind("0.0.0.0:80").await?;
        // To itself, as programs do in their tests.
        let (accepted, connected) = tokio::join!(again.accept(), TcpStream::connect("localhost:80"));
        let ((mut accepted, _from), mut connected) = (accepted?, connected?);
        connected.write_all(b"x").await?;
        assert_eq!(accepted.read_u8().await?, b'x');
        drop(cluster);
        Ok(())
    });
    cluster.run_for(secs(5));
}

#[test]
fn a_listener_may_be_dropped_while_connections_wait_for_it() {
    let mut cluster = Cluster::new(1);
    // The only streams are those of the programs.
    cluster.config.watched_members = 0;
    cluster.spawn("server", |cluster| async move {
        let listener = TcpListener::bind("0.0.0.0:80").await?;
        cluster.sleep(secs(5)).await;
        drop(listener);
        std::future::pending().await
    });
    let clients = ["stays", "crashes"].map(|name| {
        cluster.spawn(name, move |cluster| async move {
            cluster.sleep(secs(1)).await;
            let mut stream = TcpStream::connect("server:80").await?;
            assert_eq!(stream.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
            std::future::pending().await
        })
    });
    cluster.run_for(secs(3));
    cluster.crash(clients[1]);
    cluster.run_for(secs(5));
    assert_eq!(cluster.streams(clients[0]), 0);
}

#[test]
fn connections_outlive_the_membership() {
    let heard: &AtomicUsize = kept();
    let mut cluster = Cluster::new(1);
    cluster.spawn("echo", |cluster| async move {
        cluster.sleep(secs(2)).await;
        cluster.leave().await;
        drop(cluster);
        echo().await
    });
    cluster.spawn("client", move |cluster| async move {
        cluster.sleep(secs(30)).await;
        let mut stream = TcpStream::connect("echo:7").await?;
        stream.write_all(b"hello").await?;
        stream.shutdown().await?;
        heard.store(stream.read_to_end(&mut Vec::new()).await?, Ordering::Relaxed);
        Ok(())
    });
    cluster.run_for(secs(60));
    assert_eq!(heard.load(Ordering::Relaxed), 5);
}

#[depth::large_test]
fn a_seed_repeats_connections_under_faults() {
    check(0..10, |cluster| {
        for name in ["a", "b", "c"] {
            cluster.spawn(name, |_cluster| echo());
        }
        cluster.spawn("client", |cluster| async move {
            for round in 0_usize.. {
                cluster.sleep(Duration::from_millis(300)).await;
                let Ok(mut stream) = TcpStream::connect((["a", "b", "c"][round % 3], 7)).await else {
                    continue;
                };
                let (sent, mut answer) = (vec![b'x'; round * 100], Vec::new());
                let asked = async {
                    stream.write_all(&sent).await?;
                    stream.shutdown().await?;
                    stream.read_to_end(&mut answer).await
                };
                if asked.await.is_ok() {
                    assert!(
                        answer == sent || answer.is_empty(),
                        "round {round}: {} of {}",
                        answer.len(),
                        sent.len()
                    );
                }
            }
            Ok(())
        });
        cluster.run_with_faults(secs(60));
    });
}

/// Libraries for HTTP write the date into each answer.
#[test]
fn the_content_of_connections_may_differ_between_two_runs() {
    let runs = AtomicUsize::new(0);
    check([1], |cluster| {
        let run = u8::try_from(runs.fetch_add(1, Ordering::Relaxed)).expect("few runs");
        cluster.spawn("echo", |_cluster| echo());
        cluster.spawn("client", move |cluster| async move {
            cluster.sleep(secs(1)).await;
            TcpStream::connect("echo:7").await?.write_all(&[run; 100]).await?;
            Ok(())
        });
        cluster.run_for(secs(5));
    });
}
