//! The files of the hosts: settings, keys and identities.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use swim_core::{Ban, Name, OperatorKey};
use tempfile::TempDir;

use super::{ROLE, WEB};
use crate::config::{Options, Settings, Source};
use crate::files::write_new;
use crate::problem::Problem;
use crate::simulation::{addr, name};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    Tag(&'static str, Option<&'static str>),
    /// Adds or removes the check of the service.
    Check(bool),
    /// The numbers of the keys. All hosts keep the first two, so that they understand each other.
    Keys(&'static [usize]),
    RequireIdentity(bool),
    /// Removes `identity` and `identity_required`.
    RemoveIdentity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mistake {
    Value,
    KeyFile,
    BanFile,
    /// The tags are valid, but do not fit beside those that the node needs itself.
    TooManyTags,
}

/// Returns an empty folder, in memory if possible, because each write of a state waits for the disk.
pub(super) fn new_folder() -> TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a folder")
}

/// The keys and identities, which all sequences share.
pub(super) struct Credentials {
    folder: TempDir,
    operator: OperatorKey,
}

impl Credentials {
    pub(super) fn new() -> Self {
        let credentials = Self { folder: new_folder(), operator: OperatorKey::new([7; 32], 0) };
        for number in 0..4 {
            write_new(&credentials.key_file(number), &key(number)).expect("a file");
        }
        credentials
    }

    fn key_file(&self, number: usize) -> PathBuf {
        self.folder.path().join(format!("{number}.key"))
    }

    /// Returns the file of the identity that a host has after this number of bans.
    fn identity_file(&self, host: usize, bans: u8) -> PathBuf {
        let file = self.folder.path().join(format!("{host}-{bans}.id"));
        if !file.exists() {
            let mut secret = [bans; 32];
            secret[1] = u8::try_from(host).expect("few hosts");
            let identity = self.operator.identity(member(host), secret, 2 * u64::from(bans) + 1);
            write_new(&file, &identity.to_text()).expect("a file");
        }
        file
    }

    /// Returns the ban of that identity.
    pub(super) fn ban(&self, host: usize, bans: u8) -> Ban {
        self.operator.ban(member(host), 2 * u64::from(bans) + 2)
    }
}

pub(super) fn member(host: usize) -> Name {
    Name::new(&name(host)).expect("a name")
}

pub(super) fn key(number: usize) -> String {
    format!("aes-256-gcm:{}", format!("{:02x}", number + 1).repeat(32))
}

/// The content of a host's `swim.toml`.
#[derive(Clone)]
pub(super) struct SettingsFile {
    host: usize,
    pub(super) state: PathBuf,
    pub(super) tags: BTreeMap<String, String>,
    has_check: bool,
    keys: &'static [usize],
    /// Number of bans before the identity, if the host has one.
    pub(super) identity: Option<u8>,
    requires_identity: bool,
    pub(super) line_end: &'static str,
}

impl SettingsFile {
    pub(super) fn new(host: usize, folder: &Path, has_identity: bool, fixed_tags: usize) -> Self {
        let fixed = (0..fixed_tags).map(|number| (format!("fixed-{number}"), "x".into()));
        Self {
            host,
            state: folder.join(name(host)),
            tags: fixed.chain([(ROLE.into(), "web".into())]).collect(),
            has_check: false,
            keys: &[0, 1],
            identity: has_identity.then_some(0),
            requires_identity: has_identity,
            line_end: "\n",
        }
    }

    pub(super) fn edit(&mut self, edit: Edit) {
        match edit {
            // The settings cannot have both a check and a tag for one service.
            Edit::Tag(key, Some(value)) => {
                self.has_check &= key != WEB;
                self.tags.insert(key.into(), value.into());
            }
            Edit::Tag(key, None) => drop(self.tags.remove(key)),
            Edit::Check(has_check) => {
                self.has_check = has_check;
                self.tags.remove(WEB);
            }
            Edit::Keys(keys) => self.keys = keys,
            Edit::RequireIdentity(is_required) => {
                self.requires_identity = is_required && self.identity.is_some();
            }
            Edit::RemoveIdentity => (self.identity, self.requires_identity) = (None, false),
        }
    }

    /// Writes the file, and reads it as the agent does. With a mistake, it also has valid changes.
    pub(super) fn load(
        &self,
        credentials: &Credentials,
        mistake: Option<Mistake>,
    ) -> Result<Settings, Problem> {
        let (mut tags, mut text) = (self.tags.clone(), String::new());
        let mut keys: Vec<_> = self.keys.iter().map(|number| credentials.key_file(*number)).collect();
        if let Some(mistake) = mistake {
            tags = [(ROLE.into(), "refused".into())].into();
            keys.swap(0, 1);
            match mistake {
                Mistake::Value => text.push_str("probe_interval = '0s'\n"),
                Mistake::KeyFile => keys.push(credentials.key_file(9)),
                Mistake::BanFile => text = format!("bans = ['{}.ban']\n", self.state.display()),
                Mistake::TooManyTags => {
                    tags.extend((0..63).map(|number| (format!("tag-{number}"), "x".into())));
                }
            }
        }
        let (name, bind, state) = (name(self.host), addr(0, self.host), self.state.display());
        let seed = addr(0, usize::from(self.host == 0));
        let keys: Vec<_> = keys.iter().map(|file| format!("'{}'", file.display())).collect();
        let tags: Vec<_> = tags.iter().map(|(key, value)| format!("'{key}' = '{value}'")).collect();
        let _ = writeln!(text, "name = '{name}'\nbind = '{bind}'\njoin = '{seed}'\nstate = '{state}'");
        let _ = writeln!(text, "key_file = [{}]\nset = {{ {} }}", keys.join(", "), tags.join(", "));
        if let Some(bans) = self.identity {
            let file = credentials.identity_file(self.host, bans);
            let _ = writeln!(
                text,
                "identity = '{}'\nidentity_required = {}",
                file.display(),
                self.requires_identity
            );
        }
        if self.has_check {
            text.push_str("[[service]]\nname = 'web'\nport = 7070\ncheck = '''\ncd /\ntrue\n'''\n");
        }
        let file = self.state.with_extension("toml");
        fs::write(&file, text.replace('\n', self.line_end)).expect("a file");
        Source::new(&Options::default(), Some(&file)).load_node()
    }
}
