//! The commands in the documents do what the documents show.
//!
//! In a block of `console`, a line after `$ ` is a command, and the lines below are its output. Times, addresses and
//! fingerprints may differ. A line that begins with a date and time is an event of the first node.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use blocks::readme_commands;
use swim_driver::Key;

use crate::process::{PATIENT, PROGRAM, TIMEOUT, free_addr};

#[test]
fn each_command_of_the_readme_is_run_by_a_test() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    let has =
        |file: &str, text: &str| fs::read_to_string(root.join(file)).is_ok_and(|all| all.contains(text));
    // The next test runs the command of `openssl`, and `.ci/run package readme` runs those of `cargo` and `pip`.
    let commands = readme_commands();
    for command in &commands {
        let is_run = ["openssl ", "cargo ", "pip "].iter().any(|start| command.starts_with(start));
        assert!(is_run, "no test runs the command {command} of the README");
    }

    for example in commands.iter().filter_map(|command| command.strip_prefix("cargo run --example ")) {
        // With these lines, `cargo test` runs the `main` of an example.
        let entry = format!("path = \"{example}.rs\"\ntest = true\nharness = false");
        let is_run = has("examples/Cargo.toml", &entry) || has("examples/loops/Cargo.toml", &entry);
        assert!(is_run, "no test runs the example {example} of the README");
    }
}

#[test]
fn a_node_accepts_the_key_that_the_readme_creates_with_openssl() {
    tests::require::program("openssl");
    let mut cluster = Cluster::new("openssl", ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"]);
    for command in readme_commands().iter().filter(|command| command.starts_with("openssl ")) {
        let status = Command::new("sh").args(["-c", command]).current_dir(&cluster.folder).status();
        assert!(status.expect("a shell").success(), "{command}");
    }
    cluster.start("swim run --name alice --bind 127.0.0.1:7001 --key-file cluster.key");
}

#[test]
fn the_tutorial_shows_what_happens() {
    follow_the_tutorial(&[]);
}

/// Runs the commands of the tutorial, and then some more.
pub(crate) fn follow_the_tutorial(more: &[(&str, &str)]) {
    let mut cluster = Cluster::new("tutorial", ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"]);
    for Shown { command, output } in commands("tutorial") {
        if command.starts_with("swim run ") {
            cluster.start(command.trim_end_matches(" &"));
        } else if command == "kill -9 $!" {
            // A reader needs longer than the watches do.
            cluster.run_until("swim info --rpc carol", &["watches = 4"]);
            cluster.nodes.last_mut().expect("a node was started").kill();
        } else {
            cluster.run_until(command, &output);
        }
        for event in output.iter().filter(|line| has_date_and_time(line)) {
            // Its kind and member.
            let words: Vec<_> = event.split_whitespace().skip(2).take(2).collect();
            cluster.nodes[0].wait_for(&words);
        }
    }
    for (command, output) in more {
        cluster.run_until(command, &[output]);
    }
}

#[test]
fn operators_see_what_the_manual_shows() {
    let mut cluster = Cluster::new("operation", ["10.0.0.1:7946", "10.0.0.2:7946", "10.0.0.3:7946"]);
    // No node is declared dead because it waits for a processor. Watches detect the kills.
    cluster.node_options = PATIENT;
    let groups = ["first-cluster", "keys", "maintenance", "identities", "monitoring"];
    let commands: Vec<_> = groups.into_iter().flat_map(commands).collect();
    let check =
        commands.iter().find(|shown| shown.command.starts_with("swim check --wait")).expect("a check");
    let mut run = String::new();
    for Shown { command, output } in &commands {
        let shows_a_failure = output.iter().any(|line| line.contains("failed"));
        if command.starts_with("swim force-leave") || shows_a_failure {
            if cluster.nodes[2].is_running() {
                cluster.run_until("swim info --rpc db-3", &["watches = 4"]);
            }
            cluster.nodes[2].kill();
        }
        if command.starts_with("swim run ") {
            run = (*command).to_owned();
            (1..=3).for_each(|host| cluster.start(&on_host(host, &run)));
            continue;
        }
        cluster.run_until(command, output);
        match command.split(' ').collect::<Vec<_>>()[1..] {
            ["leave"] => {
                run = run.replace("cluster.key", "new.key");
                cluster.restart(0, &run);
                assert!(
                    !cluster.nodes[1].has_printed(&["failed", "db-1"]),
                    "an upgrade looks like a failure"
                );
            }
            // As the guide says, for the one key in 256 that has the ID of the old one.
            ["keygen", "new.key"] => {
                let [old, new] = ["cluster.key", "new.key"].map(|name| cluster.folder.join(name));
                let id = |file: &Path| Key::from_file(file).expect("a key").id();
                while id(&new) == id(&old) {
                    fs::remove_file(&new).expect("the file");
                    cluster.run_until(command, output);
                }
            }
            ["force-leave", _] => cluster.restart(2, &on_host(3, &run)),
            // The other hosts get an identity in the same way, and all require one.
            ["keygen", "--member", name, .., "db-3.id"] => {
                for host in 1..=3 {
                    let own = format!("db-{host}");
                    cluster.run_until(&command.replace(name, &own), &[]);
                    let run = format!("{} --identity {own}.id --identity-required", on_host(host, &run));
                    cluster.restart(host - 1, &run);
                }
            }
            ["ban", "db-3.ban"] => cluster.nodes[2].wait_for(&["banned", "db-3"]),
            ["keygen", "--member", .., "new.id"] => {
                cluster.restart(2, &format!("{} --identity new.id --identity-required", on_host(3, &run)));
                cluster.run_until(check.command, &check.output);
            }
            _ => {}
        }
    }
}

#[test]
fn the_guides_for_one_machine_show_what_happens() {
    for name in ["flags", "cloud"] {
        let mut cluster = Cluster::new(name, ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"]);
        for Shown { command, output } in commands(name) {
            match command.strip_suffix(" &") {
                Some(node) => cluster.start(node),
                None => cluster.run_until(command, &output),
            }
        }
    }
}

#[test]
fn three_hosts_get_a_lock_as_the_guide_to_cron_shows() {
    let mut cluster = Cluster::new("cron", ["10.0.0.1:7946", "10.0.0.2:7946", "10.0.0.3:7946"]);
    cluster.node_options = PATIENT;
    for Shown { command, output } in commands("cron") {
        match command.strip_suffix(" &") {
            Some(node) => (1..=3).for_each(|host| {
                cluster.run_until("swim keygen cluster.key", &[]);
                cluster.start(&on_host(host, node).replace("db-1.state", &format!("db-{host}.state")));
            }),
            None => cluster.run_until(command, &output),
        }
    }
}

/// A shell reads the commands of all pages, with their quotes and line breaks. `--help` keeps them from doing anything.
#[test]
fn the_program_knows_each_command_of_the_documents() {
    let mut script = String::from("swim() { \"$SWIM\" \"$@\" --help >/dev/null || echo \"swim $*\"; }\n");
    for block in blocks::all().iter().filter(|block| ["sh", "console"].contains(&&*block.language)) {
        for line in block.code.replace("\\\n", " ").lines() {
            let line = line.trim().trim_start_matches("$ ").trim_end_matches(" &");
            if line.starts_with("swim ") {
                // After `--`, the option would belong to another program.
                let line = line.split(" -- ").next().unwrap_or_default();
                script += line.split(" > ").next().unwrap_or_default();
                script += "\n";
            }
        }
    }
    let shell = Command::new("sh").args(["-c", &script]).env("SWIM", PROGRAM).output();
    let output = shell.expect("a shell");
    let unknown = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && unknown.is_empty(),
        "{unknown}\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
fn the_program_accepts_each_settings_file_of_the_documents() {
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("documents-{}.toml", std::process::id()));
    // The group `cargo` has manifests, and the reference of settings is generated from the program.
    let mut files: Vec<_> = blocks::all().iter().filter(|block| block.language == "toml").collect();
    files.retain(|block| !block.name.starts_with("cargo/") && block.page != "docs/settings.md");
    // A block that has lost its language would not be checked.
    for page in ["configuration", "operations", "services", "first-cluster", "flags", "monitoring", "routing"]
    {
        assert!(
            files.iter().any(|block| block.page.ends_with(&format!("/{page}.md"))),
            "{page} has no settings"
        );
    }
    for settings in files.iter().map(|block| &block.code) {
        fs::write(&file, settings).expect("a file");
        // Unlike `--check`, this does not open the files that the settings name.
        let mut show = Command::new(PROGRAM);
        let output = show.args(["config", "--show"]).arg(&file).output().expect("the program starts");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && errors.is_empty(), "{settings}\n{errors}");
    }
    fs::remove_file(&file).expect("the file exists");
}

/// The command of the first host, for another one.
fn on_host(host: usize, command: &str) -> String {
    command.replace("--name db-1 --bind 10.0.0.1", &format!("--name db-{host} --bind 10.0.0.{host}"))
}

/// A command in a document, and its output there.
struct Shown {
    command: &'static str,
    output: Vec<&'static str>,
}

/// Returns the commands in the `console` blocks of a group, in the order of their page.
fn commands(group: &str) -> Vec<Shown> {
    let mut commands: Vec<Shown> = Vec::new();
    let sessions = blocks::all().iter().filter(|block| block.language == "console");
    let sessions = sessions.filter(|block| block.name.starts_with(&format!("{group}/")));
    let lines = sessions.flat_map(|block| block.code.lines()).map(str::trim);
    for line in lines.filter(|line| !line.is_empty()) {
        match (line.strip_prefix("$ "), commands.last_mut()) {
            (Some(command), _) => commands.push(Shown { command, output: Vec::new() }),
            (None, Some(last)) => last.output.push(line),
            (None, None) => panic!("{line:?} has no command"),
        }
    }
    assert!(!commands.is_empty(), "the manual has no console block named {group}/…");
    commands
}

/// The nodes of one page, with a folder for their files and sockets.
struct Cluster {
    folder: PathBuf,
    /// The addresses in the page, each with one that is free here.
    addrs: [(&'static str, String); 3],
    /// Added to each `swim run`.
    node_options: &'static str,
    nodes: Vec<Node>,
}

struct Node {
    process: Child,
    output: Receiver<String>,
    /// The lines that were read already.
    lines: Vec<String>,
}

impl Cluster {
    fn new(page: &str, addrs: [&'static str; 3]) -> Self {
        let folder = tests::temp_folder(page);
        Self {
            folder,
            addrs: addrs.map(|addr| (addr, free_addr().to_string())),
            node_options: "",
            nodes: Vec::new(),
        }
    }

    fn command(&self, command: &str) -> Command {
        let replaced =
            self.addrs.iter().fold(command.to_owned(), |text, (shown, free)| text.replace(shown, free));
        // A shell reads the quotes, and becomes the program, so that a kill reaches that.
        let script = match replaced.strip_prefix("swim ") {
            Some(arguments) => format!("exec \"$0\" {arguments}"),
            None => replaced,
        };
        let mut command = Command::new("sh");
        command.args(["-c", &script, PROGRAM]).current_dir(&self.folder).env("XDG_RUNTIME_DIR", &self.folder);
        command.env("XDG_STATE_HOME", self.folder.join("state"));
        // On real hosts, a command finds the one node of its host.
        if !script.contains("--rpc") && self.addrs[0].0.starts_with("10.") {
            command.env("SWIM_RPC_ADDR", self.folder.join("swim/db-1.sock"));
        }
        command
    }

    fn start(&mut self, command: &str) {
        let mut command = self.command(&format!("{command} {}", self.node_options));
        command.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.spawn().expect("the program starts");
        let stdout = BufReader::new(process.stdout.take().expect("a pipe"));
        let (sender, output) = mpsc::channel();
        // Ends with the process or with the test.
        thread::spawn(move || stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let mut node = Node { process, output, lines: Vec::new() };
        node.wait_for(&["joined"]);
        self.nodes.push(node);
    }

    fn restart(&mut self, number: usize, command: &str) {
        self.nodes[number].kill();
        self.start(command);
        let _former = self.nodes.swap_remove(number);
    }

    /// Runs a command until its output is that of the page: the members need some seconds to agree.
    fn run_until(&self, command: &str, expected: &[&str]) {
        // Only a terminal gets the names of columns.
        let expected =
            expected.iter().filter(|line| line.contains(char::is_lowercase) && !has_date_and_time(line));
        let expected: Vec<String> = expected.map(|line| shape(line)).collect();
        let mut printed = String::new();
        let is_as_shown = repeat_until(|| {
            let output = self.command(command).output().expect("the program starts");
            printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            let lines: Vec<String> = printed.lines().map(shape).collect();
            expected.iter().all(|line| lines.contains(line))
        });
        assert!(is_as_shown, "{command} prints\n{printed}\nand not\n{}", expected.join("\n"));
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.iter_mut().for_each(Node::kill);
        let _removed = fs::remove_dir_all(&self.folder);
    }
}

impl Node {
    fn is_running(&mut self) -> bool {
        matches!(self.process.try_wait(), Ok(None))
    }

    fn kill(&mut self) {
        // Fails only if the process has ended already.
        let _killed = self.process.kill();
        let _status = self.process.wait();
    }

    /// Waits until the node has printed a line with these words in a row.
    fn wait_for(&mut self, words: &[&str]) {
        while !self.has_printed(words) {
            match self.output.recv_timeout(TIMEOUT) {
                Ok(line) => self.lines.push(line),
                Err(error) => panic!("{error}: no {words:?} in\n{}", self.lines.join("\n")),
            }
        }
    }

    fn has_printed(&mut self, words: &[&str]) -> bool {
        self.lines.extend(self.output.try_iter());
        let lines = self.lines.iter().map(|line| line.split_whitespace().collect::<Vec<_>>());
        lines.into_iter().any(|line| line.windows(words.len()).any(|window| window == words))
    }
}

/// The words of a line, with one `#` for neighbours that may differ. Counts, such as 3 or 2/3, stay.
fn shape(line: &str) -> String {
    let is_count =
        |word: &str| word.len() <= 3 && word.chars().all(|letter| letter.is_ascii_digit() || letter == '/');
    let differs = |word: &str| word.contains(|letter: char| letter.is_ascii_digit()) && !is_count(word);
    let mut words: Vec<_> =
        line.split_whitespace().map(|word| if differs(word) { "#" } else { word }).collect();
    words.dedup_by(|next, word| next == word && *word == "#");
    words.join(" ")
}

fn has_date_and_time(line: &str) -> bool {
    line.split(' ').next().is_some_and(|word| word.len() == 20 && word.ends_with('Z') && word.contains(':'))
}

#[allow(clippy::disallowed_methods, reason = "no event says that the members agree")]
fn repeat_until(mut is_so: impl FnMut() -> bool) -> bool {
    let began = std::time::Instant::now();
    while began.elapsed() < TIMEOUT {
        if is_so() {
            return true;
        }
        thread::sleep(Duration::from_millis(100));
    }
    false
}
