//! Runs that fail in files: as small scenarios, and as replay files in TOML.

use crate::command_line::{file, folder, sim};

const REPLAY: &str = include_str!("replay.toml");

/// No nodes meet in time where a datagram takes a minute.
fn hopeless() -> String {
    REPLAY.replace("[1, 20]", "[60000, 60000]")
}

#[depth::large_test]
fn a_run_that_fails_is_saved_as_a_small_scenario_and_fails_alike_in_another_process() {
    let (folder, file) = (folder("replays"), file("hopeless.toml", hopeless()));
    let output = sim(&format!("replay {file} --save {}", folder.display()));
    let saved = folder.join("L3-4711.txt");
    assert!(
        output.stderr.trim_end().ends_with(&format!("smaller: sim run {}", saved.display())),
        "{output:?}"
    );
    output.printed(1);

    let text = std::fs::read_to_string(&saved).unwrap();
    let told = sim(&format!("run {}", saved.display())).printed(1);
    assert!(
        text.lines().count() < 10 && text.contains("\ncluster 2 ") && text.contains("links 1 min"),
        "{text}"
    );
    let first_line = text.lines().next().unwrap().trim_start_matches("# ");
    assert!(told.contains(&format!("FAILED: {first_line}")), "{told}");
    let replayed = sim(&format!("replay {}", saved.display())).printed(1);
    assert!(replayed.contains(&format!("\n{first_line}")), "{replayed}");

    let mended = self::file("mended.txt", text.replace("links 1 min", "links 1 ms"));
    assert!(sim(&format!("replay {mended}")).printed(0).ends_with("good: L3 is no longer violated\n"));
}

#[depth::large_test]
fn a_replay_file_whose_law_holds_is_good_and_nothing_is_saved() {
    let folder = folder("held");
    let file = file("held.toml", REPLAY);
    let output = sim(&format!("replay {file} --save {}/smaller", folder.display()));
    output.refused(0, "was written by version 0.4.0: the run may differ");
    assert!(output.stdout.ends_with("good: L4 is no longer violated\n"), "{output:?}");
    assert!(!folder.join("smaller").exists());
}

#[test]
fn a_file_that_is_wrong_is_refused_in_words() {
    let wrong = hopeless().replace("seed = 4711", "seed = 4711 colour");
    sim(&format!("replay {}", file("wrong.toml", wrong))).refused(2, "wrong.toml: line ");
    let large = hopeless().replace("nodes = 3", "nodes = 5000");
    sim(&format!("replay {}", file("large.toml", large))).refused(2, "at most 4000 are possible");
    let unknown_key = hopeless().replace("at_ms = 9120", "at_ms = 9120\ncolour = 3");
    sim(&format!("replay {}", file("colour.toml", unknown_key))).refused(2, "unknown field `colour`");
    let unknown_node = hopeless().replace("node = 1", "node = 9");
    sim(&format!("replay {}", file("node.toml", unknown_node)))
        .refused(2, "command `at 21 s clock n9 back 5 s`");
    sim(&format!("replay {}", file("story.txt", "cluster 3\ncrash n3"))).refused(2, "story.txt: line 2: ");
    sim(&format!("replay {}", file("prose.txt", "A page"))).refused(2, "neither a run of a sweep nor");
}

/// Shrinking and editing leave faults that no seed draws.
#[depth::large_test]
fn empty_lists_zeros_and_odd_keys_are_valid_in_a_replay_file() {
    let faults = [
        r#"what = "partition", groups = [[0, 1], []]"#,
        r#"what = "flap", groups = [[0], [1]], period_ms = 0, times = 2"#,
        r#"what = "oneway", from = [], to = [1]"#,
        r#"what = "hold", from = [1], to = []"#,
        r#"what = "ring", nodes = []"#,
        r#"what = "clog", nodes = [1], within_ms = 0"#,
        r#"what = "nat", nodes = [], memory_ms = 0"#,
        r#"what = "join", node = 1, through = []"#,
        r#"what = "chatter", node = 1, times = 0"#,
        r#"what = "rotate", nodes = 0"#,
        r#"what = "replay", count = 0"#,
        r#"what = "batch", node = 1, within_ms = 0, at_most = 0"#,
        r#"what = "streams", reset = 0, piece = 0, stalled = 0, stall_ms = 0"#,
        r#"what = "set", node = 1, key = "1st key, a=b\ncrash n0", bytes = 0"#,
        r#"what = "attack", by = { foe = "caller", lies = [], tricks = [] }, every_ms = 10, for_ms = 100"#,
    ];
    let strikes = faults.map(|fault| format!("{{ at_ms = 0, {fault} }}")).join(", ");
    let (plan, _) = REPLAY.split_once("[[plan.tweaks]]").unwrap();
    let printed =
        sim(&format!("replay {}", file("odd.toml", format!("{plan}strike = [{strikes}]")))).printed(0);
    assert!(printed.contains(" set n1 ") && !printed.contains("\ncrash"), "{printed}");
}
