//! The web page of a run, and its trace in lines of JSON.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use serde_json::Value;
use sim::internal::JsonLines;
use sim::internal::page::{Recorder, Story, to_html};
use sim::internal::swarm::{self, Class};
use sim::scenario::Outcome;
use sim::{Broken, Checker, Cluster, NodeId, Step};
use swim_core::{Addr, ClusterId, Config, Epoch, Fact, Instant, Keyring, Local, Name, Node};

use crate::scenarios::{parse, run};

fn story() -> Story {
    Story {
        title: "A run".into(),
        command: "sim run crash".into(),
        setting: "Two words.".into(),
        failure: None,
    }
}

/// Crashes the last node, and waits until all others have declared it dead.
fn play_crash(nodes: usize, seed: u64, watchers: Vec<Box<dyn Checker<Node>>>) -> Outcome {
    let text = format!(
        "cluster {nodes}\nrun until {CRASH:?}\ncrash last\nexpect everyone believes last dead within 30 s\n"
    );
    run(seed, &text, watchers)
}

/// Time of the crash.
const CRASH: Duration = Duration::from_secs(15);

/// Returns the page of a crash.
fn crash(nodes: usize, seed: u64) -> (String, Outcome) {
    let recorder = Recorder::new();
    let outcome = play_crash(nodes, seed, vec![Box::new(recorder.clone())]);
    (to_html(&recorder.recording(), &story()), outcome)
}

/// Microseconds from the crash to each suspicion, and to each declaration of the death.
#[derive(Clone, Default)]
struct News(Rc<RefCell<[Vec<u64>; 2]>>);

impl Checker<Node> for News {
    fn check(&mut self, step: &Step<'_, Node>) -> Result<(), Broken> {
        let after = micros(step.now.since(Instant::ZERO + CRASH));
        for event in step.events {
            match event.fact {
                Fact::Suspected { .. } => self.0.borrow_mut()[0].push(after),
                Fact::Failed { .. } => self.0.borrow_mut()[1].push(after),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns the page of a scenario.
fn page_of(text: &str) -> String {
    let recorder = Recorder::new();
    run(1, text, vec![Box::new(recorder.clone())]);
    to_html(&recorder.recording(), &story())
}

/// Returns the page of the scenario that a seed draws.
fn seed(seed: u64) -> String {
    page_of(&swarm::text(seed, Some(Class::S)))
}

/// Returns the part of a page between two markers.
fn between<'a>(page: &'a str, from: &str, to: &str) -> &'a str {
    let (_, rest) = page.split_once(from).unwrap_or_else(|| panic!("no {from} in the page"));
    rest.split_once(to).unwrap_or_else(|| panic!("no {to} behind {from}")).0
}

fn data(page: &str) -> Value {
    let text = between(page, "id=\"recording\">", "</script>");
    serde_json::from_str(text).expect("JSON")
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).expect("short")
}

#[depth::large_test]
fn a_page_is_deterministic() {
    assert_eq!(crash(8, 3).0, crash(8, 3).0);
    assert_ne!(crash(8, 3).0, crash(8, 4).0);
    assert_eq!(seed(3), seed(3));
}

#[test]
fn a_recorder_does_not_change_the_run() {
    assert_eq!(crash(8, 3).1.hash, play_crash(8, 3, Vec::new()).hash);
}

#[depth::large_test]
fn a_page_refers_to_nothing_outside() {
    let page = seed(3).replace("http://www.w3.org/2000/svg", "");
    for reference in ["http:", "https:", "//cdn", "src=", "href=", "@import", "url(", "<link", "import("] {
        assert!(!page.contains(reference), "{reference}");
    }
    assert!(!page.contains("{{"), "a part was not filled in");
}

#[test]
fn the_text_and_the_data_of_a_page_match_the_run() {
    let (recorder, news) = (Recorder::new(), News::default());
    play_crash(8, 1, vec![Box::new(recorder.clone()), Box::new(news.clone())]);
    let page = to_html(&recorder.recording(), &story());
    let data = data(&page);
    let death = &data["deaths"][0];
    let [suspected, failed] = &*news.0.borrow();
    assert_eq!(death["node"], 7);
    assert_eq!(death["suspected"][0], suspected[0]);
    assert_eq!(death["declared"][0], failed[0]);
    assert_eq!((failed.len(), &death["last"]), (7, &failed[6].into()));
    assert_eq!((&death["heard"], &death["audience"]), (&7.into(), &7.into()));
    let words = between(&page, "<ul class=\"words\">", "</ul>");
    for part in [
        "8 nodes started within",
        "the preset lan",
        "All nodes knew each other after",
        "all 7 others knew after",
        "n7 crashed at",
    ] {
        assert!(words.contains(part), "no {part:?} in {words}");
    }
}

#[test]
fn after_a_crash_all_nodes_agree_in_the_data_of_a_page() {
    let data = data(&crash(8, 1).0);
    let curve = data["agreement"].as_array().unwrap();
    let last = curve.last().unwrap();
    assert_eq!(last[1], last[2]);
    assert_eq!(last[2], 7 * 7, "seven nodes, each of seven others");
    assert!(curve.iter().any(|point| point[1] != point[2]), "never wrong, not even after the crash");
}

#[test]
fn packets_are_counted_by_kind_and_add_up() {
    let (page, outcome) = crash(8, 1);
    let load = &data(&page)["load"];
    let kinds: Vec<&str> = load["kinds"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
    let total = |kind: &str| -> u64 {
        let place = kinds.iter().position(|name| *name == kind).unwrap();
        load["packets"].as_array().unwrap().iter().filter_map(|span| span[place].as_u64()).sum()
    };
    let datagrams: u64 = kinds.iter().filter(|kind| **kind != "stream").map(|kind| total(kind)).sum();
    assert_eq!(datagrams, outcome.datagrams);
    assert!(total("ping") > 0 && total("ack") > 0 && total("gossip") > 0 && total("other") == 0);
}

#[test]
fn partitions_are_in_the_text_and_the_data_of_a_page() {
    let page = page_of("cluster 4\nrun 5 s\npartition half | rest for 20 s\nrestart n1\nrun 1 min");
    let data = data(&page);
    let cut = data["shapes"].as_array().unwrap().iter().find(|shape| shape["whole"] == false).unwrap();
    let text = cut["text"].as_str().unwrap();
    assert!(cut["cut"][0].is_array() && cut["group"].as_array().unwrap().len() > 1, "{cut}");
    assert!(text.contains('|') || text.contains("cannot"), "{text}");
    assert!(page.contains("the network was cut: ") && page.contains("the network was whole again"));
    let end = data["end"].as_u64().unwrap();
    let moments = data["moments"].as_array().unwrap();
    assert!(moments.iter().all(|moment| moment[0].as_u64().unwrap() <= end));
    assert!(moments.iter().any(|moment| moment[2] == "restart"));
}

#[test]
fn a_page_distinguishes_a_leave_from_a_crash() {
    let page = page_of("cluster 6\nrun 10 s\nleave n2\nleave n4\nrun 20 s\n");
    let (data, words) = (data(&page), between(&page, "<ul class=\"words\">", "</ul>"));
    let of = |turn: &str| -> Vec<u64> {
        let moments = data["moments"].as_array().unwrap().iter().filter(|moment| moment[2] == turn);
        moments.filter_map(|moment| moment[1].as_u64()).collect()
    };
    let (left, crashed) = (of("leave"), of("crash"));
    assert!(!left.is_empty() && left == of("exit"), "processes end after they left");
    for node in left {
        assert!(!crashed.contains(&node));
        assert!(words.contains(&format!("n{node} left at")), "{words}");
        assert!(data["deaths"].as_array().unwrap().iter().all(|death| death["node"] != node));
    }
}

#[test]
fn names_that_look_like_markup_are_escaped() {
    let mut cluster = Cluster::new(1);
    let recorder = Recorder::new();
    cluster.watch(recorder.clone());
    let name = "</script><b>&{{data}}";
    let addr: Addr = "10.0.0.1:7946".parse::<std::net::SocketAddr>().unwrap().into();
    let node = cluster.add(addr.clone(), |seed, now| {
        let (cluster, name) = (ClusterId::from_name("x"), Name::new(name).unwrap());
        let local = Local { cluster, name, addr, epoch: Epoch::new(1).unwrap() };
        Node::new(Config::lan(), local, Keyring::plain(), seed, now).unwrap()
    });
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(node);
    cluster.run_until(Instant::ZERO + Duration::from_secs(2), |_| false);
    let story = Story { title: "<i>\"title\"</i>".into(), ..story() };
    let page = to_html(&recorder.recording(), &story);
    assert_eq!(data(&page)["nodes"][0], name);
    assert_eq!(page.matches("<script").count(), 2);
    assert!(!page.contains("<b>&") && !page.contains("<i>\""));
    assert!(page.contains("&lt;/script&gt;&lt;b&gt;&amp;{{data}} crashed at 1.000 s"), "in the words");
}

#[test]
fn a_run_without_nodes_has_a_page() {
    let page = to_html(&Recorder::new().recording(), &story());
    assert_eq!(data(&page)["nodes"], Value::Array(Vec::new()));
}

#[test]
fn a_violation_is_at_the_top_of_the_page() {
    let failure = sim::Violation {
        rule: "S3",
        node: NodeId(0),
        time: Instant::ZERO + Duration::from_secs(1),
        seed: 7.into(),
        text: "1 < 2".into(),
    };
    let page = to_html(&Recorder::new().recording(), &Story { failure: Some(failure), ..story() });
    assert!(page.contains("<strong>A rule was broken.</strong> S3 broken by n0 at"));
    assert!(page.contains("1 &lt; 2"));
}

/// Returns the trace of a crash.
fn lines(nodes: usize) -> (Vec<Value>, Outcome) {
    let path = std::env::temp_dir().join(format!("sim-lines-{}-{nodes}.jsonl", std::process::id()));
    let lines = JsonLines::new(std::fs::File::create(&path).unwrap());
    let outcome = play_crash(nodes, 1, vec![Box::new(lines.clone())]);
    lines.finish().unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::remove_file(&path).unwrap();
    (text.lines().map(|line| serde_json::from_str(line).unwrap()).collect(), outcome)
}

#[test]
fn a_trace_has_a_line_with_time_and_kind_for_everything_that_happens() {
    let (lines, outcome) = lines(4);
    let times: Vec<u64> = lines.iter().map(|line| line["at"].as_u64().unwrap()).collect();
    assert!(times.is_sorted());
    let number = |what: &str| lines.iter().filter(|line| line["what"] == what).count();
    assert_eq!((number("start"), number("crash"), number("network")), (4, 1, 1));
    assert_eq!(number("datagram") as u64, outcome.datagrams);
    let failed = lines.iter().filter(|line| line["fact"] == "Failed" && line["state"] == "Dead");
    assert_eq!(failed.count(), 3, "each of the survivors");
    assert!(lines.iter().all(|line| line["what"].is_string()) && number("event") > 12);
}

/// A full disk.
struct Full;

impl std::io::Write for Full {
    fn write(&mut self, _: &[u8]) -> std::io::Result<usize> {
        Err(std::io::Error::other("full"))
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_trace_reports_write_errors_at_the_end() {
    let lines = JsonLines::new(Full);
    play_crash(2, 1, vec![Box::new(lines.clone())]);
    assert_eq!(lines.finish().unwrap_err().to_string(), "full");
}

#[test]
fn a_page_counts_messages_and_calls() {
    let text = "cluster 3\nrun 8 s\ntell n0 -> n1 20 of 100 B\nask n2 -> n0\nrun 5 s";
    let (scenario, recorder) = (parse(text), Recorder::new());
    let ending = scenario.play_messages(1, vec![recorder.of_programs()], &mut |_| {});
    assert_eq!(ending.failure, None);
    let page = to_html(&recorder.recording(), &story());
    assert!(page.contains("Messages: 20 read, 0 missed. Calls: 1 answered, 0 not."));
}

/// Returns the moments of the whole cluster in the order of time.
fn milestones(page: &str) -> Vec<String> {
    let mut all: Vec<(u64, String, String)> =
        serde_json::from_value(data(page)["milestones"].take()).unwrap();
    all.sort_by_key(|(at, ..)| *at);
    all.into_iter().map(|(.., text)| text).collect()
}

#[depth::large_test]
fn the_moments_of_a_split_have_each_death_and_the_reunion() {
    let page = page_of(
        "cluster 16\nrun 2 s\npartition half | rest\nrun 30 s\nrepair\nexpect agreement within 1 min",
    );
    let (data, moments) = (data(&page), milestones(&page));
    let charted = data["news"].as_array().unwrap().len() as u64;
    assert!(charted < data["newsSeen"].as_u64().unwrap(), "the chart has only a sample");
    let place = |start: &str| moments.iter().position(|text| text.starts_with(start)).expect(start);
    for node in 0..16 {
        assert!(place(&format!("n{node} is dead: the last of 8")) < place("first contact after the cut"));
    }
    assert!(place("first contact after the cut") < place("all nodes agree again"));
}

#[test]
fn a_death_that_only_one_node_knows_of_is_a_moment() {
    assert!(milestones(&crash(2, 1).0).contains(&"n1 is dead: the only one to know".into()));
}

#[test]
fn a_page_names_the_latency_between_zones_and_each_change_of_links() {
    let page = page_of(
        "cluster 6\nzones half | rest 120 ms\nrun 1 s\nrepair\nrun 1 s\n\
         links 2 ms\nrun 1 s\nlinks 3 ms\nrun 1 s\nlinks 4 ms loss 0.1 %\nrun 1 s",
    );
    let words = between(&page, "<ul class=\"words\">", "</ul>");
    for part in [
        "From 1.000 s on, the links between n0…n2 and n3…n5 have a latency of 120 ms one way and no loss.",
        "From 5.000 s on, the links have a latency of 4 ms one way and 0.1 % loss.",
    ] {
        assert!(words.contains(part), "no {part:?} in {words}");
    }
    assert!(!words.contains("alike again"), "{words}");
}
