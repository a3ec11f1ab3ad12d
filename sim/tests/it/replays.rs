//! Runs that fail in files: as small scenarios, and as earlier releases wrote them.

use crate::command_line::{file, folder, sim};

/// A file of an earlier release. No nodes meet in time where a datagram takes a minute.
fn hopeless() -> String {
    include_str!("../../src/deprecated/replay.toml").replace("[1, 20]", "[60000, 60000]")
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
fn a_run_of_an_earlier_release_that_holds_is_good_and_nothing_is_saved() {
    let folder = folder("held");
    let text = include_str!("../../src/deprecated/replay.toml").replace("0.4.0", "0.0.7");
    let file = file("held.toml", text);
    let output = sim(&format!("replay {file} --save {}/smaller", folder.display()));
    output.refused(0, "was written by version 0.0.7, format 6, commit e95c3cb80000");
    assert!(output.stdout.ends_with("good: L4 is no longer violated\n"), "{output:?}");
    assert!(!folder.join("smaller").exists());
}

#[test]
fn a_file_that_is_wrong_is_refused_in_words() {
    let wrong = hopeless().replace("seed = 4711", "seed = 4711 colour");
    sim(&format!("replay {}", file("wrong.toml", wrong))).refused(2, "wrong.toml: line ");
    let large = hopeless().replace("nodes = 3", "nodes = 5000");
    sim(&format!("replay {}", file("large.toml", large))).refused(2, "nodes must be 2 to 4000");
    sim(&format!("replay {}", file("story.txt", "cluster 3\ncrash n3"))).refused(2, "story.txt: line 2: ");
    sim(&format!("replay {}", file("prose.txt", "A page"))).refused(2, "neither a run of a sweep nor");
}
