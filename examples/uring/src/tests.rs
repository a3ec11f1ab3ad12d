//! The loops on io_uring and mio, in one cluster with members on tokio, smol and threads.

#[allow(dead_code, reason = "only its loop is used")]
#[path = "../../loops/event_loop_mio.rs"]
mod on_mio;

use std::sync::mpsc;

use smol::Timer;
use swim_driver::talk::{LockConfig, TypedDelivery};
use swim_driver::{Builder, Handle, Limits, Options, Sockets};
use swim_talk::{Bytes, Raw};

use super::*;

const VOTERS: [&str; 3] = ["uring", "mio", "tokio"];
const SIZE: usize = 5;
/// Longer than any test takes.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(10);

type Member = Box<dyn FnOnce() -> Result<(), Error> + Send>;

/// Runs each member on its own thread, and fails if one does.
fn run_all(members: Vec<Member>) {
    let (sender, results) = mpsc::channel();
    let count = members.len();
    for member in members {
        let sender = sender.clone();
        thread::spawn(move || sender.send(member()));
    }
    drop(sender);
    for _ in 0..count {
        results.recv_timeout(TIMEOUT).expect("each member ends").unwrap();
    }
}

/// Does with a handle what `run` does with notices.
async fn program(cluster: Handle<Talk>) -> Result<(), swim_driver::Error> {
    let mut done = cluster.subscribe(&[&DONE], SubscribeOptions::new())?;
    let locks = cluster.locks(LockConfig::new(VOTERS).lease(LEASE))?;
    let mut requests = cluster.requests(&WRITE, SubscribeOptions::new())?;
    let service = async {
        let mut tokens = Vec::new();
        while let Some(request) = requests.next().await {
            tokens.push(*request.value());
            request.answer(Ok(()));
        }
        assert!(tokens.len() == SIZE && tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
        Ok(())
    };
    let work = async {
        while cluster.serving(&WRITE).len() < SIZE {
            Timer::after(POLL).await;
        }
        let lease = locks.lock("ledger").await?;
        for member in cluster.serving(&WRITE) {
            cluster.ask(Dest::One(member), &WRITE, &lease.token()).await?;
        }
        drop(lease);
        cluster.broadcast(&DONE, &())?;
        for _ in 0..SIZE {
            assert!(matches!(done.next().await, Some(TypedDelivery::Message { .. })));
        }
        cluster.leave().await;
        Ok(())
    };
    smol::future::try_zip(service, work).await.map(drop)
}

#[test]
fn the_example_runs_to_its_end() {
    run_all(vec![Box::new(two_members)]);
}

#[test]
fn members_on_all_five_drivers_serve_call_and_hold_one_lock_in_turn() -> Result<(), Error> {
    let ring = Ring::bind(LOCALHOST)?;
    let seed = ring.local_addr()?;
    let runtime = tokio::runtime::Runtime::new()?;
    let _within = runtime.enter();
    let builders = [
        adapter_tokio::talk::member("ledger", "tokio", Keyring::plain()),
        adapter_smol::talk::member("ledger", "smol", Keyring::plain()),
        adapter_std::talk::member_for_tasks("ledger", "threads", Keyring::plain()),
    ];
    let mio = Builder::talking("ledger", "mio", Keyring::plain(), |handle, _, driving| Ok((handle, driving)));
    let (cluster, driving) = mio.bind(LOCALHOST).join(&seed).spawn()?;
    let mut members: Vec<Member> = vec![
        Box::new(|| run("uring", ring, &[], &VOTERS, SIZE)),
        Box::new(|| Ok(on_mio::run(driving, vec![Box::pin(program(cluster))])?)),
    ];
    for builder in builders {
        let (cluster, _) = builder.bind(LOCALHOST).join(&seed).spawn()?;
        members.push(Box::new(|| Ok(smol::block_on(program(cluster))?)));
    }
    run_all(members);
    Ok(())
}

/// The typed functions of a handle need a bare `Talk`, so these members use the machine itself.
#[test]
fn each_driver_keeps_the_contract_while_it_carries_long_calls() -> Result<(), Error> {
    const ECHO: Topic<Bytes, Bytes, Raw> = Topic::new("echo");

    async fn call(cluster: Handle<Checked<Talk>>) -> Result<(), swim_driver::Error> {
        let body: Bytes = (0..=250).cycle().take(1_000_000).collect();
        for _ in 0..5 {
            let options = CallOptions::new().timeout(TIMEOUT).wait_for_handler(TIMEOUT);
            let call = cluster.with(|talk, now| talk.call(now, Dest::Any, &ECHO, &body, options))?;
            loop {
                assert!(!cluster.is_closed(), "the driver has panicked");
                if let Some(result) = cluster.with(|talk, now| talk.next_response(now, &call)) {
                    assert!(result?.0 == body);
                    break;
                }
                Timer::after(POLL).await;
            }
        }
        cluster.leave().await;
        assert!(cluster.with_node(Node::has_left));
        Ok(())
    }

    let mut ring = Ring::bind(LOCALHOST)?;
    let seed = ring.local_addr()?;
    let runtime = tokio::runtime::Runtime::new()?;
    let _within = runtime.enter();
    let mut members: Vec<Member> = Vec::new();
    for name in ["mio", "tokio", "smol", "threads"] {
        let sockets = Sockets::bind(LOCALHOST)?;
        let mut talk = Checked::new(new_talk(name, sockets.local_addr().clone(), Instant::ZERO)?);
        talk.join(Instant::ZERO, std::slice::from_ref(&seed));
        let options = Options { limits: Limits::for_links(), farewell: None };
        let (cluster, _) = match name {
            "tokio" => adapter_tokio::machine::spawn_with(talk, sockets, options),
            "smol" => adapter_smol::machine::spawn_with(talk, sockets, options),
            "threads" => adapter_std::machine::spawn_for_tasks(talk, sockets, options)?,
            _ => {
                let (cluster, _, driving) = swim_driver::start(talk, sockets, options);
                members.push(Box::new(|| Ok(on_mio::run(driving, vec![Box::pin(call(cluster))])?)));
                continue;
            }
        };
        members.push(Box::new(|| Ok(smol::block_on(call(cluster))?)));
    }
    members.push(Box::new(move || {
        let mut talk = Checked::new(new_talk("uring", seed, now())?);
        let service = talk.serve(now(), &[&ECHO], SubscribeOptions::new())?;
        while let Some(deadline) = talk.poll_timeout().filter(|_| talk.node().departed().count() < SIZE - 1) {
            ring.wait_and_feed(&mut talk, deadline)?;
            talk.handle_timeout(now());
            ring.flush(&mut talk)?;
            while let Some(notice) = talk.poll_notice(now()) {
                if let Notice::Readable(_) = notice
                    && let Some((body, request)) = talk.next_request(now(), &service)
                {
                    talk.respond(now(), request, Ok(body));
                }
            }
        }
        Ok(())
    }));
    run_all(members);
    Ok(())
}
