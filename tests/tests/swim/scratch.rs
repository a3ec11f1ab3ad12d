//! A folder for the files of one test.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::process::Signal;
use serde_json::Value;
use swim_core::Key;

use crate::process::Swim;

static FOLDERS: AtomicUsize = AtomicUsize::new(0);

/// A folder that is removed with its contents on drop.
pub(crate) struct Scratch {
    folder: PathBuf,
    /// IDs of the keys in it.
    key_ids: Mutex<BTreeSet<u8>>,
}

impl Scratch {
    pub(crate) fn new() -> Self {
        let number = FOLDERS.fetch_add(1, Ordering::Relaxed);
        let folder = tests::temp_folder(&format!("s{number}"));
        Self { folder, key_ids: Mutex::default() }
    }

    /// A path in the folder.
    pub(crate) fn path(&self, name: &str) -> String {
        self.folder.join(name).to_str().expect("UTF-8").to_owned()
    }

    /// A file with this content, which only its owner can read.
    pub(crate) fn file(&self, name: &str, content: &str) -> String {
        fs::write(self.folder.join(name), content).expect("a file");
        fs::set_permissions(self.folder.join(name), fs::Permissions::from_mode(0o600)).expect("the file");
        self.path(name)
    }

    /// Generates a key, and returns it as an option for `swim run`.
    pub(crate) fn key(&self, name: &str) -> String {
        self.generate(name, "hmac-sha256")
    }

    /// Generates a key for encryption, and returns it as an option for `swim run`.
    pub(crate) fn encrypting_key(&self, name: &str) -> String {
        self.generate(name, "chacha20-poly1305")
    }

    /// Generates keys until one has an ID that no other key here has: a node cannot have both keys otherwise.
    fn generate(&self, name: &str, suite: &str) -> String {
        let path = self.path(name);
        loop {
            Swim::run(["keygen", "--suite", suite, &path]).success();
            let key: Key = fs::read_to_string(&path).expect("the file").parse().expect("a key");
            if self.key_ids.lock().expect("no test has panicked").insert(key.id().get()) {
                return format!("--key-file {path}");
            }
            fs::remove_file(&path).expect("the file");
        }
    }

    /// Starts a node with a file of these settings.
    pub(crate) fn start(&self, settings: &str) -> Swim {
        Swim::start(["run", "--json", "--config", &self.file("swim.toml", settings)])
    }

    /// Reloads that node with other settings, and returns the event.
    pub(crate) fn reload(&self, node: &mut Swim, settings: &str) -> Value {
        self.file("swim.toml", settings);
        node.signal(Signal::HUP);
        let kinds = ["reloaded", "reload_refused"];
        node.wait_for_new("a reload", |reported| kinds.iter().any(|kind| reported["event"] == *kind))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // A process that is still ending may write to the folder.
        let _ = fs::remove_dir_all(&self.folder);
    }
}
