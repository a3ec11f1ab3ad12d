//! Checks `packaging/` against the program. `.ci/run hosts operate` checks the syntax of its files.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;

use rustix::process::Signal;

use crate::http::{get, site};
use crate::process::{PROGRAM, Swim, TIMEOUT};
use crate::scratch::Scratch;

const PACKAGING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging");

/// Words with the prefix of a metric.
fn metrics(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    words.filter(|word| word.starts_with("swim_")).collect()
}

#[test]
fn the_dashboard_and_the_alerts_use_metrics_that_exist() {
    let mut node = Swim::node("alice", "--plain --http 0 --lock-voters alice");
    let served = get(site(&mut node), "/metrics").1;
    let known = metrics(&served);
    for file in ["dashboard.json", "alerts.yaml"] {
        let text = fs::read_to_string(format!("{PACKAGING}/monitoring/{file}")).expect(file);
        let used = metrics(&text);
        assert!(used.len() > 3, "{file} uses metrics");
        assert_eq!(used.difference(&known).collect::<Vec<_>>(), [&""; 0], "{file}");
        // An alert on a missing metric would never fire.
        for event in text.split("event=").skip(1).filter_map(|rest| rest.split('"').nth(1)) {
            for event in event.trim_end_matches('\\').split('|') {
                assert!(served.contains(&format!("{{event=\"{event}\"}}")), "{file}: {event}");
            }
        }
    }
}

/// Kubernetes lets every user write to an empty volume, so it is not safe for a socket.
#[test]
fn a_node_in_a_pod_takes_commands() {
    let pod = fs::read_to_string(format!("{PACKAGING}/kubernetes/statefulset.yaml")).expect("a file");
    let (_, folder) = pod.split_once("name: XDG_RUNTIME_DIR, value: ").expect("a folder");
    let folder = folder.split(' ').next().expect("a path");
    assert!(pod.contains(&format!("name: run, mountPath: {folder} }}")), "{folder} is a volume");
    let scratch = Scratch::new();
    let volume = scratch.path("volume");
    fs::create_dir(&volume).expect("a folder");
    fs::set_permissions(&volume, fs::Permissions::from_mode(0o2777)).expect("it is ours");
    let environment = [("XDG_RUNTIME_DIR", &*volume)];
    let mut node = Swim::start_in(&environment, ["run", "--name", "a", "--plain", "--bind", "127.0.0.1:0"]);
    node.wait_for_text("listening");
    Swim::run_in(&environment, ["members", "--rpc", "a"]).success();
}

/// The next message to the service manager.
fn received(manager: &UnixDatagram) -> String {
    manager.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let mut buf = [0; 256];
    let len = tests::uninterrupted(|| manager.recv(&mut buf)).expect("a message");
    String::from_utf8_lossy(&buf[..len]).into_owned()
}

/// A unit with `Type=notify` relies on these messages.
#[test]
fn the_service_manager_is_notified_when_the_node_is_ready_reloads_and_stops() {
    let scratch = Scratch::new();
    let path = scratch.path("notify");
    let manager = UnixDatagram::bind(&path).expect("a socket");
    let reported = || received(&manager).lines().next().unwrap_or_default().to_owned();
    let run = ["run", "--name", "a", "--plain", "--bind", "127.0.0.1:0"];
    let node = Swim::start_in(&[("NOTIFY_SOCKET", &path)], run);
    assert_eq!(reported(), "READY=1");
    node.signal(Signal::HUP);
    assert_eq!([reported(), reported()], ["RELOADING=1", "READY=1"]);
    node.signal(Signal::TERM);
    assert_eq!(reported(), "STOPPING=1");
    assert_eq!(node.end().code(), Some(0));
}

#[test]
fn the_watchdog_of_the_service_manager_is_notified_while_the_node_runs() {
    let scratch = Scratch::new();
    let path = scratch.path("notify");
    let manager = UnixDatagram::bind(&path).expect("a socket");
    let run = ["run", "--name", "a", "--plain", "--bind", "127.0.0.1:0"];
    let _node = Swim::start_in(&[("NOTIFY_SOCKET", &path), ("WATCHDOG_USEC", "100000")], run);
    let reported = [received(&manager), received(&manager), received(&manager)];
    assert_eq!(reported.map(|text| text.trim_end().to_owned()), ["READY=1", "WATCHDOG=1", "WATCHDOG=1"]);
}

/// systemd starts containers like this.
#[cfg(target_os = "linux")]
#[test]
fn a_service_manager_with_an_abstract_socket_is_notified_while_names_are_looked_up() {
    use std::net::UdpSocket;
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::SocketAddr;

    let name = format!("swim-notify-{}", std::process::id());
    let addr = SocketAddr::from_abstract_name(&name).expect("a name");
    let manager = UnixDatagram::bind_addr(&addr).expect("a socket");
    let reported = || received(&manager);
    let socket = format!("@{name}");
    let environment = [("NOTIFY_SOCKET", &*socket)];
    let run = ["run", "--name", "a", "--plain", "--bind"];
    let _ready = Swim::start_in(&environment, run.iter().chain(&["127.0.0.1:0"]));
    assert_eq!(reported(), "READY=1\n");
    // No name server responds at this address.
    let silent = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let server = silent.local_addr().expect("an address").to_string();
    let _waiting = Swim::start_in(&environment, run.iter().chain(&["db.example.org:0", "--dns", &server]));
    let extended = reported();
    let micros =
        extended.trim_end().strip_prefix("EXTEND_TIMEOUT_USEC=").and_then(|micros| micros.parse().ok());
    assert!(micros.is_some_and(|micros: u64| micros > 30_000_000), "{extended}");
}

/// Settings in a mounted file take precedence over the defaults of an image or unit.
#[test]
fn a_settings_file_overrides_the_defaults_of_an_image_or_unit() {
    let read = |file: &str| fs::read_to_string(format!("{PACKAGING}/{file}")).expect(file);
    let (image, unit, pod) =
        (read("Dockerfile"), read("systemd/swim.service"), read("kubernetes/statefulset.yaml"));
    let image = image.lines().filter_map(|line| line.strip_prefix("ENV ")).flat_map(|line| line.split(' '));
    let unit = unit.lines().filter_map(|line| line.strip_prefix("Environment="));
    let pairs = image.chain(unit).map(|pair| pair.split_once('=').expect("a pair"));
    let pod =
        pod.lines().filter_map(|line| line.trim().strip_prefix("- { name: SWIM_")?.split_once(", value: "));
    let pod =
        pod.map(|(name, value)| (format!("SWIM_{name}"), value.trim_end_matches(" }").trim_matches('"')));
    let all: Vec<(String, &str)> = pairs.map(|(name, value)| (name.to_owned(), value)).chain(pod).collect();
    assert!(all.len() >= 9, "{all:?}");
    let scratch = Scratch::new();
    let mine = "bind = '127.0.0.1:1'\nhttp = '127.0.0.1:2'\nkey_file = 'my.key'\nstate = 'my.state'\n\
                discover = ['mine']\npreset = 'wan'\n";
    let file = scratch.file("swim.toml", mine);
    for (name, value) in all {
        let key = name.strip_prefix("SWIM_DEFAULT_").expect("a default").to_lowercase();
        let line = |args: &[&str]| {
            let shown = Swim::run_in(&[(&name, value)], [&["config", "--show"], args].concat());
            assert_eq!((shown.code(), &*shown.stderr), (Some(0), ""));
            shown.lines.into_iter().find(|line| line.starts_with(&format!("{key} = "))).expect("it is set")
        };
        assert!(line(&[]).ends_with(&format!("# {name}")), "{}", line(&[]));
        assert!(line(&[&file]).contains(&format!("# {file}:")), "{}", line(&[&file]));
    }
}

#[test]
fn the_manifests_name_an_image_of_this_version() {
    let text = fs::read_to_string(format!("{PACKAGING}/kubernetes/kustomization.yaml")).expect("a file");
    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(text.matches(&format!("registry.example.org/swim:{version}")).count(), 2);
    assert!(text.contains(&format!("newTag: \"{version}\"")), "{text}");
    let text = fs::read_to_string(format!("{PACKAGING}/kubernetes-app/kustomization.yaml")).expect("a file");
    assert!(text.contains(&format!("newTag: \"{version}\"")), "{text}");
}

/// A name may be in use until another node has ended, and an address may be assigned late.
#[test]
fn service_managers_restart_a_node_without_a_limit() {
    for (file, limit) in
        [("systemd/swim.service", "\nStartLimitIntervalSec=0\n"), ("openrc/swim", "\nrespawn_max=0\n")]
    {
        let text = fs::read_to_string(format!("{PACKAGING}/{file}")).expect(file);
        assert!(text.contains(limit), "{file}");
    }
}

#[test]
fn the_reload_of_the_unit_reaches_the_node_and_fails_if_the_settings_are_wrong() {
    let scratch = Scratch::new();
    let valid = "name = 'alice'\nbind = '127.0.0.1:0'\nplain = true\n";
    let mut node = scratch.start(valid);
    node.addr();
    let unit = fs::read_to_string(format!("{PACKAGING}/systemd/swim.service")).expect("a file");
    let commands: Vec<_> = unit.lines().filter_map(|line| line.strip_prefix("ExecReload=")).collect();
    let script = commands.join(" && ").replace("/bin/kill", "kill").replace("/usr/bin/swim", "\"$0\"");
    for (more, code, event) in [("bans = ['/no/such/file']", 1, "reload_refused"), ("", 0, "reloaded")] {
        let script =
            script.replace("/etc/swim/swim.toml", &scratch.file("swim.toml", &format!("{valid}{more}")));
        let reload =
            Swim::start_other("sh", &[("MAINPID", &node.id().to_string())], ["-c", &script, PROGRAM]);
        assert_eq!(reload.end().code(), Some(code));
        node.wait_for(event, |_| true);
    }
}

/// Kubernetes stops an old pod once a new one has been ready for `minReadySeconds`.
#[test]
fn a_pod_with_a_sidecar_is_checked_and_routed_before_it_replaces_another_one() {
    const TRAEFIK_POLL: u64 = 5;
    let text = fs::read_to_string(format!("{PACKAGING}/kubernetes-app/sidecar.yaml")).expect("a file");
    let number_after = |key: &str| -> u64 {
        let (_, rest) = text.split_once(key).expect(key);
        rest.chars().take_while(char::is_ascii_digit).collect::<String>().parse().expect(key)
    };
    let (_, program) = text.split_once("\n      containers:").expect("a program");
    assert!(program.contains("readinessProbe:\n            tcpSocket: { port: http }"));
    let interval = number_after("SWIM_DEFAULT_CHECK_INTERVAL, value: ");
    assert!(interval + TRAEFIK_POLL < number_after("minReadySeconds: "));
    assert!(TRAEFIK_POLL < number_after("stopping; sleep "));
    assert_eq!(number_after("maxUnavailable: "), 0);
}
