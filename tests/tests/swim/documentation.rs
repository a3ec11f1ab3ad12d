//! The examples and the manual of the program. `documents.rs` tests the commands in the documents.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::thread;

use crate::process::{PROGRAM, Swim};
use crate::scratch::Scratch;

/// Maximum line length: 80 columns with a margin.
const WIDTH: usize = 78;

/// The examples of one command.
fn examples(command: &str) -> String {
    let help = Swim::run(command.split_whitespace().chain(["--help"])).success();
    let lines = help.lines.iter().skip_while(|line| *line != "Examples:").skip(1);
    let lines: Vec<_> = lines.take_while(|line| line.starts_with("  ")).map(String::as_str).collect();
    assert!(!lines.is_empty(), "{command} has examples");
    for line in &lines {
        assert!(line.len() <= WIDTH, "{command}: this line wraps: {line}");
    }
    lines.join("\n")
}

/// Runs a script in a folder in which `swim` is the program under test.
fn run(scratch: &Scratch, shell: &[&str], script: &str) {
    let folder = scratch.path("");
    let path = format!("{folder}:{}", std::env::var("PATH").unwrap_or_default());
    let mut command = Command::new("sh");
    let ended =
        command.args(shell).arg(script).current_dir(&folder).env("PATH", path).output().expect("a shell");
    assert!(ended.status.success(), "{script}\n{}", String::from_utf8_lossy(&ended.stderr));
}

#[test]
fn the_examples_of_every_command_work_when_pasted() {
    let scratch = Scratch::new();
    symlink(PROGRAM, scratch.path("swim")).expect("a link");
    // Examples use files of earlier ones.
    for command in ["keygen", "config", "run"] {
        let script = examples(command);
        run(&scratch, &["-n", "-c"], &script);
        // A node would run until it is stopped, so only its settings are checked.
        let checks = script
            .replace("swim run --config ", "swim run ")
            .replace("swim run ", "swim config --check ")
            .replace(" --json", "");
        std::fs::remove_file(scratch.path("cluster.key")).ok();
        run(&scratch, &["-e", "-c"], &checks);
    }
    let of_agent = "members info rtt check reachability event query set unset store join leave force-leave keys monitor \
                    debug sync completions man";
    let bridges = ["bridge swim-protocol", "bridge cbor", "bridge yoton"];
    for command in ["", "demo"].into_iter().chain(bridges).chain(of_agent.split_whitespace()) {
        run(&scratch, &["-n", "-c"], &examples(command));
    }
}

#[test]
fn web_hooks_receive_troubles_as_json() {
    let rules = ["monitoring/curl-hook", "monitoring/wget-hook"].map(blocks::code).concat();
    let hook = "https://chat.example.org/hook";
    let commands: Vec<&str> =
        rules.lines().filter(|line| line.starts_with("run = ") && line.contains(hook)).collect();
    assert_eq!(commands.len(), 2);
    for line in commands {
        let command = line["run = ".len()..].trim_matches(['"', '\'']);
        for program in command.split(' ').filter(|word| ["curl", "timeout", "wget"].contains(word)) {
            tests::require::program(program);
        }
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/hook", listener.local_addr().expect("an address"));
        let body = r#"{"trouble":"blocked","text":"it's 5 % \"lost\""}"#;
        let server = thread::spawn(move || {
            let (mut client, _) = listener.accept().expect("a client");
            let mut request = Vec::new();
            while !request.ends_with(body.as_bytes()) {
                let mut buf = [0; 1_024];
                let len = client.read(&mut buf).expect("more of the request");
                assert_ne!(len, 0, "{}", String::from_utf8_lossy(&request));
                request.extend_from_slice(&buf[..len]);
            }
            client
                .write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
                .expect("a reader");
            String::from_utf8(request).expect("text").to_lowercase()
        });
        let script = format!("printf '%s' \"$BODY\" | {}", command.replace(hook, &url));
        let ended = Command::new("sh")
            .args(["-c", &script])
            .env("BODY", body)
            .env("no_proxy", "127.0.0.1")
            .output()
            .expect("a shell");
        assert!(ended.status.success(), "{script}: {}", String::from_utf8_lossy(&ended.stderr));
        let request = server.join().expect("a request").replace(' ', "");
        assert!(request.starts_with("post/hook"), "{request}");
        assert!(request.contains("content-type:application/json\r\n"), "{request}");
    }
}

#[test]
fn the_manual_has_a_page_for_every_command() {
    let manual: Vec<String> = Swim::run(["man"]).lines.iter().map(|line| line.replace('\\', "")).collect();
    let pages: BTreeSet<&str> =
        manual.iter().filter_map(|line| line.strip_prefix(".TH ")?.split(' ').next()).collect();
    // The lists of commands: `man` finds the page of no command alone.
    let is_listed = |lines: &&[String]| lines[0] == ".TP" && lines[1].starts_with("swim ");
    let named = manual.windows(2).filter(is_listed).map(|lines| lines[1].replace(' ', "-"));
    let named: BTreeSet<String> = named.collect();
    assert!(named.len() > 20 && named.iter().all(|name| pages.contains(&**name)), "{named:?} {pages:?}");
}
