//! The program `sim`: what it prints and writes, and its exit status.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::{FileTypeExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

/// Exit status and output of the program.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Ended {
    pub(crate) fn of(command: &mut Command) -> Self {
        let output = command.output().expect("the binary starts");
        let [stdout, stderr] =
            [output.stdout, output.stderr].map(|text| String::from_utf8(text).expect("text"));
        Self { code: output.status.code(), stdout, stderr }
    }

    /// Checks the exit status, and returns stdout.
    #[track_caller]
    pub(crate) fn printed(self, code: i32) -> String {
        assert_eq!(self.code, Some(code), "{self:?}");
        self.stdout
    }

    /// Checks the exit status, and that stderr contains `why`.
    #[track_caller]
    pub(crate) fn refused(&self, code: i32, why: &str) {
        assert!(self.code == Some(code) && self.stderr.contains(why), "not {code} and {why:?}: {self:?}");
    }
}

pub(crate) fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_sim"))
}

pub(crate) fn sim(line: &str) -> Ended {
    Ended::of(program().args(line.split_whitespace()))
}

/// Creates an empty directory for one test.
pub(crate) fn folder(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _none_yet = std::fs::remove_dir_all(&folder);
    std::fs::create_dir_all(&folder).expect("a folder");
    folder
}

/// Writes a file for one test, and returns its path.
pub(crate) fn file(name: &str, content: impl AsRef<[u8]>) -> String {
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::write(&file, content).expect("a file");
    file.into_os_string().into_string().expect("UTF-8")
}

/// As editors on Windows save text.
#[test]
fn a_scenario_may_have_crlf_a_byte_order_mark_or_utf_16() {
    let text = "cluster 2\n\n# A comment.\nrun 1 s\n    output\nmembers\n";
    let crlf = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{crlf}");
    let utf_16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<_>>();
    let encodings =
        [crlf.clone().into(), marked.clone().into(), utf_16(u16::to_le_bytes), utf_16(u16::to_be_bytes)];
    for command in ["run", "replay"] {
        let printed = |bytes: &[u8]| sim(&format!("{command} {}", file("encoded.txt", bytes))).printed(0);
        let expected = printed(text.as_bytes());
        for bytes in &encodings {
            assert_eq!(printed(bytes), expected, "{command} {bytes:?}");
        }
    }
    sim(&format!("run {}", file("latin-1.txt", b"# caf\xe9\ncluster 2"))).refused(2, "not a UTF-8 text");
}

#[depth::large_test]
fn a_sweep_prints_the_same_on_any_number_of_threads() {
    let [one, two] =
        [1, 2].map(|jobs| sim(&format!("sweep --seeds 0..6 --class s --jobs {jobs}")).printed(0));
    assert_eq!(one, two);
    assert!(one.starts_with("6 seeds, 0 failed: "), "{one}");
}

#[test]
fn a_replay_has_the_hash_of_its_sweep() {
    let (sweep, replay) = (sim("sweep --seeds 5..6 --json").stdout, sim("run seed --seed 5").stdout);
    let line: serde_json::Value = serde_json::from_str(sweep.lines().nth(1).unwrap()).unwrap();
    assert!(replay.contains(&format!("\n{}\n", line["plan"].as_str().unwrap())), "{replay}");
    assert!(replay.trim_end().ends_with(line["hash"].as_str().unwrap()), "{replay}");
}

#[depth::large_test]
fn the_output_of_a_seed_and_its_page_have_the_command_that_repeats_it() {
    let page = Path::new(env!("CARGO_TARGET_TMPDIR")).join("again.html");
    let line = "run seed --seed 5 --class s";
    let told = sim(&format!("{line} --report {}", page.display())).stdout;
    let (first, rest) = told.split_once('\n').unwrap();
    assert_eq!(first, format!("sim {line}"));
    assert!(std::fs::read_to_string(&page).unwrap().contains(&format!("sim {line} --report")));
    let again = sim(first.trim_start_matches("sim ")).stdout;
    assert_eq!(again.split_once('\n').unwrap().1, rest);
}

#[depth::large_test]
fn calls_are_printed_with_the_hash_of_the_run_so_far() {
    let calls = sim("run seed --seed 1 --calls").stdout;
    let hash = |line: &str| line.rsplit_once("hash ").unwrap().1.to_owned();
    let last_call = calls.lines().rfind(|line| line.contains(" outputs, ")).unwrap();
    assert_eq!(hash(last_call), hash(calls.lines().last().unwrap()));
    assert!(calls.contains(" n0 start: "), "{}", calls.lines().nth(2).unwrap());
}

#[test]
fn events_are_printed() {
    let events = sim("run seed --seed 1 --events").stdout;
    for part in ["seed 1: ", "n0 Joined", "HasJoined", "good: "] {
        assert!(events.contains(part), "no {part:?} among the events");
    }
}

#[depth::large_test]
fn quality_is_deterministic() {
    let [first, second] = [(); 2].map(|()| sim("quality --quick --only pause").printed(0));
    assert_eq!(first, second);
    assert!(first.ends_with("4 targets met, 0 missed\n"), "{first}");
}

#[test]
fn a_scenario_is_deterministic_and_has_the_same_hash_as_json() {
    let line = "run crash --nodes 8 --seed 2";
    let [first, second, json] = [line, line, &format!("{line} --json")].map(|line| sim(line).printed(0));
    assert_eq!(first, second);
    let last: serde_json::Value = serde_json::from_str(json.lines().last().unwrap()).unwrap();
    assert_eq!(last["failure"], serde_json::Value::Null);
    assert!(first.trim_end().ends_with(last["hash"].as_str().unwrap()), "{json}");
}

#[test]
fn the_list_has_a_line_for_every_scenario_and_every_command() {
    let (scenarios, commands) = (sim("list").stdout, sim("list --commands --json").stdout);
    assert_eq!(scenarios.lines().count(), sim::scenario::LIBRARY.len() + 1);
    assert_eq!(commands.lines().count(), sim::scenario::verbs().count());
    let first: Vec<_> = scenarios.lines().take(12).collect();
    assert!(first[0].starts_with("crash ") && first[11].starts_with("a_worker_leaves"), "{scenarios}");
    assert!(first.iter().all(|line| line.len() <= 120), "{scenarios}");
}

#[test]
fn a_run_that_ends_during_a_timed_fault_says_so() {
    let run = |name, rest| {
        let text = format!("cluster 2\npartition n0 | n1 for 3 s\n{rest}");
        sim(&format!("run {}", file(name, text)))
    };
    run("early.txt", "expect no false deaths").refused(0, "add `run 3 s`");
    assert!(!run("complete.txt", "run 3 s").stderr.contains("add `run"));
}

#[depth::large_test]
fn compare_shows_the_rows_that_differ() {
    let table = sim("table --members 2 --loss 0").stdout;
    let row = table.lines().last().unwrap();
    let compare = |table: &str| sim(&format!("compare --base {}", file("table.txt", table)));
    compare(&table).printed(0);
    let told = compare(&table.replace(row, &row.replace('.', "9."))).printed(1);
    for part in ["* ", "2 members,  0 % loss: differs", "→", "1 of 1 rows differ"] {
        assert!(told.contains(part), "no {part:?} in {told}");
    }
}

#[depth::large_test]
fn compare_refuses_a_table_without_the_requested_rows() {
    let table = sim("table --members 2,3 --loss 0,5").stdout;
    let whole = file("torn.txt", &table);
    for (asked, missing) in
        [("--members 2 --loss 0,1", "2 members and 1 % loss"), ("--members 9", "9 members and 0 % loss")]
    {
        let output = sim(&format!("compare --base {whole} {asked}"));
        output.refused(2, &format!("torn.txt: no row for {missing}"));
        assert_eq!(output.stdout, "", "{asked}");
    }
    let torn: Vec<&str> = table.lines().collect();
    let torn = file("torn.txt", torn[..torn.len() - 1].join("\n"));
    sim(&format!("compare --base {torn}")).refused(2, "no row for 3 members and 5 % loss");
}

#[test]
fn an_empty_shard_has_a_hash() {
    let text = sim("sweep --seeds 0..2 --class s --shard 3/4 --json").printed(0);
    let sum: serde_json::Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    assert_eq!((&sum["seeds"], sum["hash"].as_str()), (&0.into(), Some(&*"0".repeat(32))));
}

#[test]
fn a_failed_expectation_exits_with_1() {
    let file = file("impossible.txt", "# No.\ncluster 3\nexpect n0 believes n1 left\n");
    let told = sim(&format!("run {file}")).printed(1);
    assert!(told.contains("FAILED: n0 believes that n1 is alive"), "{told}");
}

#[test]
fn invalid_arguments_and_files_exit_with_2_and_a_reason() {
    let wrong_file = format!("run {}", file("wrong.txt", "cluster 3\ncarsh n1\n"));
    for (line, part) in [
        ("", "Usage"),
        ("sweep", "--seeds"),
        ("sweep --seeds 5..5", "larger than the first"),
        ("sweep --seeds 0..5 --shard 2/2", "the 2 shards are 0/2 to 1/2"),
        ("sweep --seeds 0..5 --shard 0/0", "at least one shard, such as 0/1"),
        ("sweep --seeds 0..5 --jobs 100000", "1..=1024"),
        ("run crsh", "did you mean \"crash\"?"),
        ("run crash --nodes 1", "at least 2 nodes"),
        ("run seed --nodes 5", "--nodes is for scenarios"),
        ("run crash --class s", "--class is for seeds"),
        ("merge nowhere.jsonl", "nowhere.jsonl: "),
        ("compare --base nowhere.txt", "nowhere.txt: "),
        (&wrong_file, "wrong.txt:2: no command \"carsh\"; did you mean \"crash\"?"),
    ] {
        sim(line).refused(2, part);
    }
    // These nodes need 335 GiB. They would really start on a larger machine, or one that does not report its memory.
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let kib = memory
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse().ok());
    if kib.is_some_and(|kib: u64| kib < 300 << 20) {
        sim("run crash --nodes 20000").refused(2, "GiB of memory");
    }
}

#[depth::large_test]
fn a_run_writes_its_report_and_trace() {
    let folder = folder("record");
    let (page, lines) = (folder.join("run.html"), folder.join("run.jsonl"));
    let files = format!("--report {} --trace {}", page.display(), lines.display());
    for run in ["crash --nodes 4", "seed --seed 2"] {
        sim(&format!("run {run} {files}")).printed(0);
        assert!(std::fs::read_to_string(&page).unwrap().starts_with("<!doctype html>"));
        assert!(std::fs::read_to_string(&lines).unwrap().starts_with("{\"at\":0,"));
    }
    let nowhere = folder.join("no/such/folder.html");
    for line in
        [format!("--report {}", nowhere.display()), format!("--nodes 1001 --report {}", page.display())]
    {
        let output = sim(&format!("run crash {line}"));
        assert_eq!(output.code, Some(2), "{line}");
        assert!(output.stderr.starts_with("sim: "), "{line}");
    }
}

fn crash(report: &Path) -> Ended {
    sim(&format!("run crash --nodes 4 --report {}", report.display()))
}

fn is_page(text: &str) -> bool {
    text.starts_with("<!doctype html>") && text.trim_end().ends_with("</html>")
}

#[test]
fn a_page_behind_a_symlink_is_replaced_and_the_link_stays() {
    let folder = folder("link");
    let (page, link) = (folder.join("page.html"), folder.join("link.html"));
    fs::write(&page, "of before").unwrap();
    symlink("page.html", &link).unwrap();
    crash(&link).printed(0);
    assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
    assert!(is_page(&fs::read_to_string(&page).unwrap()));
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 2);
}

#[test]
fn a_page_can_be_written_to_a_pipe() {
    let pipe = folder("pipe").join("page.html");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let reader = thread::spawn({
        let pipe = pipe.clone();
        move || {
            let mut text = String::new();
            File::open(pipe).and_then(|mut file| file.read_to_string(&mut text)).map(|_| text)
        }
    });
    crash(&pipe).printed(0);
    assert!(fs::symlink_metadata(&pipe).unwrap().file_type().is_fifo());
    assert!(is_page(&reader.join().unwrap().unwrap()));
}

#[test]
fn an_invalid_path_of_a_page_is_reported_before_the_run() {
    let folder = folder("refused");
    let file = folder.join("both");
    for (line, part) in [
        (format!("--report {}", folder.display()), "is a directory"),
        (format!("--report {0} --trace {0}", file.display()), "--report and --trace need different files"),
    ] {
        let output = sim(&format!("run crash --nodes 4 {line}"));
        output.refused(2, part);
        assert_eq!(output.stdout, "", "{line}");
    }
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0, "nothing is left behind");
}

#[test]
fn the_command_on_a_page_can_be_pasted_into_a_shell() {
    let folder = folder("a page's name");
    let (story, page) = (folder.join("story.txt"), folder.join("page.html"));
    fs::write(&story, "# A story.\ncluster 2\n").unwrap();
    Ended::of(program().arg("run").arg(&story).arg("--report").arg(&page)).printed(0);
    let quoted = format!("sim run &quot;{}&quot; --seed 1", story.display());
    let text = fs::read_to_string(page).unwrap();
    assert!(text.contains(&quoted), "{quoted}");
}

#[test]
fn a_file_without_an_end_is_refused() {
    for command in ["run", "replay"] {
        Ended::of(program().args([command, "/dev/zero"])).refused(2, "it does not end within 256 MiB");
    }
}

#[depth::large_test]
fn an_output_error_exits_with_2_except_for_a_closed_pipe() {
    for line in ["list", "--help", "run crash --nodes 4", "sweep --seeds 0..2 --class s --json"] {
        let to = |output: Stdio| Ended::of(program().args(line.split(' ')).stdout(output));
        let device =
            |file: &str| File::options().write(true).open(file).expect("it can be written to").into();
        #[cfg(target_os = "linux")]
        to(device("/dev/full")).refused(2, "sim: cannot write to the standard output: No space left");
        to(device("/dev/null")).printed(0);
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        to(writer.into()).printed(0);
    }
}

#[depth::large_test]
fn json_has_a_header_a_line_for_each_seed_and_a_total() {
    let output = sim("sweep --seeds 3..6 --class s --json").stdout;
    let lines: Vec<serde_json::Value> =
        output.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let seeds: Vec<_> = lines.iter().filter_map(|line| line["seed"].as_u64()).collect();
    assert_eq!(seeds, [3, 4, 5]);
    assert_eq!((lines.len(), lines[0]["shard"].as_str()), (5, Some("0/1")));
    assert_eq!((lines[4]["failed"].as_u64(), lines[4]["complete"].as_bool()), (Some(0), Some(true)));
}

#[depth::large_test]
fn merged_shards_equal_one_sweep() {
    let files = [0, 1, 2].map(|shard| {
        let part = sim(&format!("sweep --seeds 0..5 --class s --shard {shard}/3 --json")).stdout;
        file(&format!("shard-{shard}.jsonl"), part)
    });
    let line = format!("merge {} --json", files.join(" "));
    assert_eq!(sim(&line).stdout, sim("sweep --seeds 0..5 --class s --json").stdout);
}

#[depth::large_test]
fn missing_seeds_are_printed_and_a_merge_exits_with_1() {
    let file = file("missing.jsonl", sim("sweep --seeds 0..4 --class s --shard 0/2 --json").stdout);
    let output = sim(&format!("merge {file} --json"));
    output.refused(1, "2 seeds are missing: 1, 3");
    assert!(output.stdout.lines().last().unwrap().contains("\"complete\":false"));
}

#[depth::large_test]
fn an_interrupted_sweep_is_incomplete() {
    let sweep = sim("sweep --seeds 0..4 --class s --json").stdout;
    let begin: Vec<_> = sweep.lines().take(3).collect();
    sim(&format!("merge {}", file("interrupted.jsonl", begin.join("\n"))))
        .refused(1, "2 seeds are missing: 2 to 3");
}

#[depth::large_test]
fn a_merge_of_other_files_exits_with_2() {
    let sweep = sim("sweep --seeds 0..2 --class s --json").stdout;
    let without_header = sweep.split_once('\n').unwrap().1;
    for (name, text, part) in [
        ("empty", "", ":1: not the output of `sim sweep --json`: no lines"),
        ("headless", without_header, ":1: not the output"),
        ("half", &sweep[..sweep.len() / 2], "not the output"),
        (
            "stray",
            &sweep.replacen("\"end\":2", "\"end\":1", 1),
            ":3: not the output of `sim sweep --json`: seed 1",
        ),
    ] {
        sim(&format!("merge {}", file(name, text))).refused(2, part);
    }
    let [small, other] = [("s.jsonl", sweep), ("i.jsonl", sim("sweep --seeds 2..3 --class i --json").stdout)]
        .map(|(name, sweep)| file(name, sweep));
    sim(&format!("merge {small} {other}")).refused(2, "have different classes");
}

#[depth::large_test]
fn a_seed_with_two_results_makes_a_merge_exit_with_1() {
    let sweep = sim("sweep --seeds 5..6 --class s --json").stdout;
    let line = sweep.lines().nth(1).unwrap();
    let hash = serde_json::from_str::<serde_json::Value>(line).unwrap()["hash"].as_str().unwrap().to_owned();
    let torn = file("torn.jsonl", format!("{sweep}{}\n", line.replace(&hash, &"0".repeat(32))));
    sim(&format!("merge {torn}")).refused(1, "seed 5 ran differently");
}

#[depth::large_test]
fn determinism_compares_processes_and_earlier_results() {
    let known = file("known.jsonl", sim("sweep --seeds 3..6 --class s --json").stdout);
    for line in ["--seeds 0..2 --class s".to_owned(), format!("--known {known} --jobs 3")] {
        let told = sim(&format!("determinism {line}")).printed(0);
        assert!(told.ends_with(" seeds, one run each\n"), "{told}");
    }
}

#[depth::large_test]
fn determinism_reports_the_seed_that_differs() {
    let sweep = sim("sweep --seeds 3..6 --class s --json").stdout;
    let known = file("known-otherwise.jsonl", sweep.replacen("\"calls\":", "\"calls\":1", 2));
    let told = sim(&format!("determinism --known {known}")).printed(1);
    assert!(told.starts_with("seed 3 runs differently in "), "{told}");
    assert!(told.contains("both runs are equal when the seed runs alone"), "{told}");
}

#[depth::large_test]
fn determinism_fails_if_the_other_program_does() {
    for (program, part) in [("false", "no lines"), ("/bin/no-such-program", "/bin/no-such-program sweep")] {
        sim(&format!("determinism --seeds 0..1 --class s --other {program}")).refused(2, part);
    }
}
