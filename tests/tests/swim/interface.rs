//! The public interface: commands, options, settings, fields of JSON, routes and metrics. `tests/interface.txt` lists
//! all of them, so that changes are noticed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;

use rustix::process::Signal;
use serde_json::Value;

use crate::http::{get, object, site};
use crate::process::{Swim, eventually};
use crate::scratch::Scratch;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/interface.txt");
const HEAD: &str = "\
A snapshot of the interface of `swim`, so that changes are noticed. Only what the manual shows is promised.
UPDATE=1 cargo test --workspace --test swim interface
";
/// Objects whose keys are data.
const MAPS: [&str; 8] = ["registers", "tags", "dropped", "keys", "messages", "runtime", "serf", "events[]"];
/// The events that this test waits for; others may occur in between.
const EVENTS: [&str; 13] = [
    "dns",
    "ended",
    "failed",
    "has_left",
    "http",
    "join_failed",
    "joined",
    "left",
    "listening",
    "reloaded",
    "status",
    "suspected",
    "updated",
];

#[test]
fn the_public_interface_is_unchanged() {
    let scratch = Scratch::new();
    let key = scratch.encrypting_key("key");
    let mut alice = Swim::node("alice", &format!("{key} --http 0 --serve-dns 0 --set role=web"));
    // Without watches, so that its crash causes a suspicion.
    let mut bob =
        Swim::node("bob", &format!("{key} --watched-members 0 --set role=db --join {}", alice.addr()));
    alice.wait_for("updated", |event| event["name"] == "bob");
    bob.wait_for("has_joined", |_| true);
    // A member is listed before its first round trip is measured.
    assert!(eventually(|| alice.command("rtt bob").code() == Some(0)));

    let mut text = String::from(HEAD);
    commands(&mut text, "");
    text.push_str("\nHTTP\n");
    let addr = site(&mut alice);
    for path in [
        "/",
        "/members",
        "/state",
        "/metrics",
        "/health",
        "/ready",
        "/services",
        "/services/traefik",
        "/channels",
        "/locks",
    ] {
        let _ = writeln!(text, "  {path} {}", get(addr, path).0);
    }
    for path in ["/members", "/state"] {
        let _ = write!(text, "\n{path}\n{}", fields([&object(addr, path)]));
    }
    let _ = write!(text, "\n/metrics\n{}", metrics(&get(addr, "/metrics").1));

    let mut monitor = alice.start_command(["monitor", "--json"]);
    monitor.wait_for_text("alice");
    let commands = [
        "members",
        "info",
        "rtt bob",
        "reachability",
        "event deploy v1",
        "set a=b",
        "unset a",
        "maintenance 1h",
        "maintenance",
        "maintenance off",
        "keys list",
        "force-leave bob",
        "join 127.0.0.1:1",
        "query version",
    ];
    for command in commands {
        let output = alice.command(&format!("{command} --json"));
        let _ = write!(text, "\nswim {command} --json\n{}", fields(&output.events()));
    }

    alice.signal(Signal::USR1);
    alice.signal(Signal::HUP);
    alice.wait_for("status", |_| true);
    alice.wait_for("join_failed", |_| true);
    alice.wait_for("reloaded", |_| true);
    bob.crash();
    alice.wait_for_member("failed", "bob");
    let output = alice.command("check --json");
    let _ = write!(text, "\nswim check --json\n{}", fields(&output.events()));
    let events = alice.leave().events();
    for kind in EVENTS {
        let of_kind = events.iter().filter(|event| event["event"] == kind);
        let _ = write!(text, "\nswim run --json: {kind}\n{}", fields(of_kind));
    }
    if std::env::var_os("UPDATE").is_some() {
        fs::write(FILE, &text).expect("the list");
    }
    let known = fs::read_to_string(FILE).expect("the list");
    assert!(known == text, "tests/interface.txt is outdated; UPDATE=1 rewrites it. It is now:\n{text}");
}

/// Subcommands with their arguments. Settings are listed once, because each is both an option and a variable.
fn commands(text: &mut String, command: &str) {
    let help = Swim::run(command.split_whitespace().chain(["--help"])).lines;
    let section = |title: &str| -> Vec<_> {
        let lines = help.iter().skip_while(|line| *line != title).skip(1);
        lines.take_while(|line| !line.is_empty()).filter_map(|line| line.strip_prefix("  ")).collect()
    };
    let settings = Swim::run(["config", "--show"]).lines;
    let settings: Vec<_> =
        settings.iter().filter_map(|line| line.trim_start_matches("# ").split(' ').next()).collect();
    // The setting `service` is not an option, but a bridge has an option with this name.
    let is_setting = |word: &str| {
        word != "--service" && settings.contains(&&*word.trim_start_matches('-').replace('-', "_"))
    };
    if command.is_empty() {
        let _ = write!(text, "\nsettings: --NAME, SWIM_NAME, NAME in a file\n  {}\n", settings.join("\n  "));
    }
    let takes_settings =
        ["run", "bridge", "config"].iter().any(|name| command.trim_start().starts_with(name));
    let options = help.iter().map(|line| line.trim_start()).filter(|line| line.starts_with('-'));
    let options = options.map(|line| line.split("  ").next().unwrap_or_default());
    let options =
        options.filter(|option| !takes_settings || !is_setting(option.split(' ').next().unwrap_or_default()));
    let options: BTreeSet<_> = options.collect();
    let usage = help.iter().find(|line| line.starts_with("Usage: ")).expect("a usage");
    let _ = write!(text, "\n{}\n", usage.trim_start_matches("Usage: "));
    options.iter().for_each(|option| text.push_str(&format!("  {option}\n")));
    let below = section("Commands:").into_iter().filter_map(|line| line.split(' ').next());
    below
        .filter(|name| !name.is_empty() && *name != "help")
        .for_each(|name| commands(text, &format!("{command} {name}")));
}

/// Paths of all fields of these objects, one per line.
fn fields<'a>(objects: impl IntoIterator<Item = &'a Value>) -> String {
    let mut found = BTreeSet::new();
    objects.into_iter().for_each(|object| collect(&mut found, "", object));
    found.iter().map(|field| format!("  {field}\n")).collect()
}

fn collect(found: &mut BTreeSet<String>, place: &str, value: &Value) {
    match value {
        Value::Object(fields) if !MAPS.iter().any(|map| place.ends_with(map)) => {
            let place = if place.is_empty() { String::new() } else { format!("{place}.") };
            fields.iter().for_each(|(key, value)| collect(found, &format!("{place}{key}"), value));
        }
        Value::Array(values) if values.iter().any(Value::is_object) => {
            values.iter().for_each(|value| collect(found, &format!("{place}[]"), value));
        }
        _ => drop(found.insert(place.to_owned())),
    }
}

/// Names of the metrics with their labels, and the values of fixed labels.
fn metrics(text: &str) -> String {
    let mut found: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (sample, _) = line.rsplit_once(' ').expect("a value");
        let (name, labels) = sample.split_once('{').unwrap_or((sample, ""));
        let labels =
            if name == "swim_info" || name.ends_with("_bucket") { "" } else { labels.trim_end_matches('}') };
        found.entry(name).or_default().insert(labels);
    }
    let line = |(name, labels): (&&str, &BTreeSet<&str>)| {
        let labels: Vec<_> = labels.iter().copied().collect();
        format!("  {name} {}", labels.join(" ")).trim_end().to_owned() + "\n"
    };
    found.iter().map(line).collect()
}
