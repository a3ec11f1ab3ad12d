//! The state file of a member of the library.

use std::fs;
use std::path::PathBuf;

use adapter_tokio::talk::{LockConfig, Talk, member};
use adapter_tokio::{Error, Handle, Key};
use swim_core::{Record, Snapshot};

/// A folder that is removed when dropped.
struct Folder(PathBuf);

impl Folder {
    fn new(name: &str) -> Self {
        let folder = std::env::temp_dir().join(format!("swim-state-{name}-{}", std::process::id()));
        fs::create_dir_all(&folder).expect("a folder");
        Self(folder)
    }

    fn start(&self, name: &str) -> Result<Handle<Talk>, Error> {
        let builder = member("state", name, Key::from_bytes([7; 32])).bind("127.0.0.1:0");
        Ok(builder.state_file(self.0.join("state")).spawn()?.0)
    }

    /// Runs a member that sets a role. Returns the role that it started with.
    async fn run(&self, name: &str, role: &str) -> Option<String> {
        let cluster = self.start(name).expect("it starts");
        let before = cluster.get(name, "role").map(|role| role.to_string());
        cluster.set("role", role).expect("a register");
        cluster.leave().await;
        before
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.0.join(name)).expect(name)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[tokio::test]
async fn leave_returns_after_the_last_write() {
    let folder = Folder::new("leave");
    for run in 0_u8..20 {
        let before = folder.run("alice", &run.to_string()).await;
        assert_eq!(before, run.checked_sub(1).map(|last| last.to_string()));
    }
}

#[tokio::test]
async fn a_member_starts_with_an_empty_cut_or_zeroed_file() {
    let folder = Folder::new("damaged");
    folder.run("alice", "old").await;
    let good = folder.read("state");
    for damaged in [&[][..], &good[..4], &good[..good.len() - 1], &[0; 4_096]] {
        fs::write(folder.0.join("state"), damaged).expect("a file");
        assert_eq!(folder.run("alice", "new").await, None);
        assert_eq!(folder.run("alice", "newer").await.as_deref(), Some("new"));
    }
}

#[tokio::test]
async fn the_state_of_another_member_is_refused_while_that_runs_and_kept_afterwards() {
    let folder = Folder::new("renamed");
    let alice = folder.start("alice").expect("it starts");
    let error = folder.start("bob").expect_err("the file is in use").to_string();
    assert!(error.contains("in use by alice") && error.ends_with("give each member its own file"), "{error}");
    alice.leave().await;
    let saved = folder.read("state");
    assert_eq!(folder.run("bob", "new").await, None);
    assert_eq!(folder.read("state.last"), saved);
}

#[tokio::test]
async fn a_member_starts_again_while_its_dropped_run_is_leaving() {
    let folder = Folder::new("dropped");
    folder.start("alice").expect("it starts").set("role", "old").expect("a register");
    assert_eq!(folder.run("alice", "new").await.as_deref(), Some("old"));
}

#[tokio::test]
#[cfg(unix)]
async fn a_symbolic_link_stays_and_its_target_is_written() {
    let folder = Folder::new("link");
    std::os::unix::fs::symlink("target", folder.0.join("state")).expect("a link");
    folder.run("alice", "old").await;
    assert!(folder.0.join("state").is_symlink() && Snapshot::open(&folder.read("target")).is_ok());
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn a_full_disk_leaves_the_saved_state_and_does_not_keep_a_member_from_leaving() {
    let folder = Folder::new("full");
    folder.run("alice", "old").await;
    let alice = folder.start("alice").expect("it starts");
    // The new content is written to this file first. It exists while a write is in progress.
    let new = folder.0.join("state.new");
    let linked = alice.timeout(std::time::Duration::from_secs(120), async {
        while std::os::unix::fs::symlink("/dev/full", &new).is_err() {
            alice.sleep(std::time::Duration::from_millis(1)).await;
        }
    });
    linked.await.expect("the write ends");
    alice.set("role", "new").expect("a register");
    assert!(alice.leave().await);
    fs::remove_file(new).expect("the link");
    assert_eq!(folder.run("alice", "newer").await.as_deref(), Some("old"));
}

#[tokio::test]
async fn internal_registers_and_those_of_the_builder_belong_to_one_run() {
    let folder = Folder::new("run");
    let builder = member("state", "alice", Key::from_bytes([7; 32])).bind("127.0.0.1:0");
    let alice = builder
        .zone("eu-1")
        .set("rack", "a")
        .state_file(folder.0.join("state"))
        .spawn()
        .expect("it starts")
        .0;
    alice.set("role", "primary").expect("a register");
    let _store = alice.store_with(Default::default(), adapter_tokio::talk::StoreWrite::new().set("a", "b"));
    // A stored file can have all of them.
    let complete = alice.with_node(swim_core::Node::snapshot);
    let is_register = |record: &Record<'_>| matches!(record, Record::Register(_));
    assert!(Snapshot::open(&complete).expect("a snapshot").records().filter(is_register).count() > 3);
    alice.leave().await;
    for expected in [&["role"][..], &["rack", "role"]] {
        let builder = adapter_tokio::member("state", "alice", Key::from_bytes([7; 32])).bind("127.0.0.1:0");
        let alice = builder.state_file(folder.0.join("state")).spawn().expect("it starts").0;
        let keys: Vec<_> = alice.registers("alice").iter().map(|(key, _)| key.to_string()).collect();
        assert_eq!(keys, expected);
        alice.leave().await;
        fs::write(folder.0.join("state"), &complete).expect("a file");
    }
}

#[tokio::test]
async fn a_voter_keeps_its_record_beside_its_state_file_and_no_other_member_does() {
    for (name, has_file) in [("voter", true), ("other", false)] {
        let folder = Folder::new(name);
        let cluster = folder.start(name).expect("it starts");
        cluster.locks(LockConfig::new(["voter"])).expect("they open");
        assert_eq!(folder.0.join("state.voter").exists(), has_file);
        cluster.leave().await;
    }
}
