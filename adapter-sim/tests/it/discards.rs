//! Each path on which a message is discarded has a counter, and a warning with the topic, the member and the cause.

use std::future::{Future, pending};
use std::sync::Arc;
use std::sync::mpsc::channel;

use adapter_sim::talk::{CallError, Dest, SubscribeOptions, Talk, Topic};
use adapter_sim::{Cluster, Handle, Outcome};
use tracing_subscriber::util::SubscriberInitExt;

use crate::secs;

const JOBS: Topic<Result<u8, String>> = Topic::new("jobs");

/// Lets bob tell three jobs to alice, who runs `receive`. Returns her counters and the log.
fn run<F: Future<Output = Outcome> + 'static>(receive: fn(Handle<Talk>) -> F) -> (String, String) {
    let (log, writer) = std::io::pipe().expect("a pipe");
    let logging =
        tracing_subscriber::fmt().with_ansi(false).with_writer(Arc::new(writer)).finish().set_default();
    let (mut cluster, (sender, metrics)) = (Cluster::new(1), channel());
    cluster.spawn("alice", move |member| {
        let sender = sender.clone();
        async move {
            receive(member.clone()).await?;
            member.sleep(secs(5)).await;
            sender.send(member.metrics())?;
            pending().await
        }
    });
    cluster.spawn("bob", |member| async move {
        member.sleep(secs(3)).await;
        for job in 0..3 {
            member.tell(Dest::named("alice"), &JOBS, &Ok(job))?;
        }
        pending().await
    });
    cluster.run_for(secs(4_000));
    drop((cluster, logging));
    (metrics.try_recv().expect("counters"), std::io::read_to_string(log).expect("text"))
}

#[track_caller]
fn assert_reported((metrics, log): &(String, String), counter: &str, count: u32, words: &[&str]) {
    assert!(metrics.contains(&format!("event=\"{counter}\"}} {count}\n")), "{metrics}");
    let lines =
        log.lines().filter(|line| line.contains("\"bob\"") && words.iter().all(|word| line.contains(word)));
    assert_eq!(lines.count(), 1, "{log}");
}

/// A type with the schema of a job, which accepts none.
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(try_from = "Result<u8, String>")]
struct Picky(Result<u8, String>);

impl TryFrom<Result<u8, String>> for Picky {
    type Error = &'static str;

    fn try_from(_: Result<u8, String>) -> Result<Self, Self::Error> {
        Err("too small")
    }
}

#[depth::large_test]
fn a_job_that_its_server_cannot_decode_is_reported() {
    let of_another_type = run(|member| async move {
        member.serve(&Topic::<String>::new("jobs"), 1, |_, _| async { Ok(()) })?;
        Ok(())
    });
    assert_reported(&of_another_type, "messages_unreadable", 3, &["\"jobs\" cannot be read", "String"]);
    let of_another_value = run(|member| async move {
        member.serve(&Topic::<Picky>::new("jobs"), 1, |_, _| async { Ok(()) })?;
        Ok(())
    });
    assert_reported(&of_another_value, "messages_unreadable", 3, &["\"jobs\" cannot be read", "Picky"]);
}

#[depth::large_test]
fn a_message_that_its_subscriber_cannot_decode_is_reported() {
    let result = run(|member| async move {
        let mut inbox = member.subscribe(&[&Topic::<Picky>::new("jobs")], SubscribeOptions::new())?;
        for _ in 0..3 {
            inbox.next().await;
        }
        Ok(())
    });
    assert_reported(&result, "messages_unreadable", 3, &["\"jobs\" cannot be read", "Picky"]);
}

#[depth::large_test]
fn a_job_whose_handler_fails_is_reported() {
    let result = run(|member| async move {
        member.serve(&JOBS, 1, |_, _| async { Err(CallError::refused("no database")) })?;
        Ok(())
    });
    assert_reported(&result, "jobs_failed", 3, &["\"jobs\" have failed", "no database"]);
}

#[depth::large_test]
fn jobs_that_wait_when_their_service_ends_are_reported() {
    let result = run(|member| async move {
        let _requests = member.requests(&JOBS, SubscribeOptions::new())?;
        member.sleep(secs(5)).await;
        Ok(())
    });
    assert_reported(&result, "jobs_dropped", 3, &["\"jobs\" were dropped", "service has ended"]);
}

#[depth::large_test]
fn a_job_that_is_cancelled_after_an_hour_is_reported() {
    let result = run(|member| async move {
        member.serve(&JOBS, 3, |_, _| pending())?;
        member.sleep(secs(3_600)).await;
        Ok(())
    });
    assert_reported(&result, "jobs_dropped", 3, &["\"jobs\" were dropped", "an hour"]);
}

#[test]
fn jobs_that_a_leave_cuts_off_are_reported() {
    let result = run(|member| async move {
        member.serve(&JOBS, 3, |_, _| pending())?;
        member.sleep(secs(5)).await;
        assert!(!member.leave().await, "its handlers have not finished");
        Ok(())
    });
    assert_reported(&result, "jobs_dropped", 3, &["\"jobs\" were dropped", "has left"]);
}

#[test]
fn jobs_that_finish_during_a_leave_are_not_reported() {
    let (metrics, log) = run(|member| async move {
        let worker = member.clone();
        member.serve(&JOBS, 3, move |_, _| {
            let worker = worker.clone();
            async move {
                worker.sleep(secs(10)).await;
                Ok(())
            }
        })?;
        member.sleep(secs(5)).await;
        assert!(member.leave_within(secs(30)).await, "all that it has sent has arrived");
        Ok(())
    });
    assert!(metrics.contains("event=\"jobs_dropped\"} 0\n") && !log.contains("jobs"), "{metrics}{log}");
}

#[depth::large_test]
fn messages_that_a_full_inbox_drops_are_reported() {
    let result = run(|member| async move {
        let mut inbox = member.subscribe(&[&JOBS], SubscribeOptions::new().max_messages(1))?;
        member.sleep(secs(5)).await;
        inbox.next().await;
        Ok(())
    });
    assert_reported(&result, "messages_missed", 2, &["\"jobs\" were lost", "full"]);
}

#[depth::large_test]
fn a_message_to_a_member_without_its_topic_is_reported() {
    let result = run(|member| async move {
        member.serve(&Topic::<u8>::new("job"), 1, |_, _| async { Ok(()) })?;
        Ok(())
    });
    assert_reported(&result, "topics_unknown", 3, &["neither serves it nor subscribes"]);
}
