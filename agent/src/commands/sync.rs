//! `swim sync`: writes the members to a directory.
//!
//! ```text
//! DIR/web-1/role          value `role` of the member web-1
//! DIR/.online/web-1       link to the directory of an alive member
//! DIR/.offline/db-1       link to the directory of a member that failed or left
//! DIR/.local              link to the directory of the connected node
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde_json::json;
use serf_rpc::{Member, MembersFiltered, Status};
use smol::Timer;
use smol::future::block_on;
use swim_core::{ClusterId, Contact};

use super::members::{MEMBER_EVENTS, list};
use super::{ClientArgs, Connection, failed, own_name};
use crate::clock::Clock;
use crate::control::CONTACT;
use crate::files::write_error;
use crate::problem::{Problem, warn};
use crate::system;
use crate::text::{hexadecimal, printable};

pub(super) const EXAMPLES: &str = "\
Examples:
  # Write each tag of each member to a file
  swim sync /run/cluster
  # Also run a program for each change, with NAME STATUS DIRECTORY
  swim sync /run/cluster --on-update ./reload.sh

After a restart, unknown members keep their files until the node has joined, and for up to a minute more.";

const ONLINE: &str = ".online";
const OFFLINE: &str = ".offline";
const LOCAL: &str = ".local";
/// Maximum length of the name of a file in bytes, on the usual file systems.
const FILE_NAME_MAX: usize = 255;
/// Interval for reading the members while there are [`Leftovers`]. No event reports a join or an inherited failure.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time in which a node that has met a peer learns the other members, and the failures from before its start.
const LEARN_TIME: Duration = Duration::from_secs(5);
/// Time in which the cluster finds a restarted node that has no seeds: two heal intervals of the slowest preset.
const HEAL_TIME: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Directory to write; it must be empty, or created by this command
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Shell command to run after each change of a member's files, status or address, with its name, status and directory. A removed
    /// directory has the status "left"
    #[arg(long, value_name = "CMD")]
    on_update: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

/// Updates the directory until the node ends.
pub(super) fn run(args: &Args) -> Result<(), Problem> {
    let mut node = args.client.connect()?;
    let mut tree = Tree::new(args.folder.clone());
    tree.create().map_err(|error| tree.unwritable(&error))?;
    node.stream(MEMBER_EVENTS).map_err(failed)?;
    let local = file_name(&own_name(&mut node)?);
    let mut leftovers = Leftovers::new(tree.linked().map_err(|error| tree.unwritable(&error))?);
    let clock = Clock::start();
    loop {
        let members = list(&mut node, &MembersFiltered::default())?;
        if !leftovers.names.is_empty() {
            leftovers.update(clock.now(), &members, has_joined(&mut node)?);
        }
        for (member, status) in
            tree.update(&members, &local, &leftovers.names).map_err(|error| tree.unwritable(&error))?
        {
            let path = tree.root.join(file_name(&member));
            args.client.print(
                || format!("{} {status}", printable(&member)),
                || json!({"name": member, "status": status, "folder": path}),
            )?;
            if let Some(command) = &args.on_update {
                run_command(command, &member, status, &path);
            }
        }
        if leftovers.names.is_empty() {
            node.next_record().map_err(failed)?;
        } else {
            block_on(Timer::after(POLL_INTERVAL));
        }
    }
}

/// Whether the node no longer waits for a seed. Agents of Serf do not report that, and count as joined.
fn has_joined(node: &mut Connection) -> Result<bool, Problem> {
    let stats = node.stats().map_err(failed)?;
    let contact = stats.get("swim").and_then(|swim| swim.get(CONTACT));
    let waiting = [Contact::Joining, Contact::PresumedFirst].map(Contact::as_str);
    Ok(contact.is_none_or(|contact| !waiting.contains(&contact.as_str())))
}

/// Runs the command of the user. The name of the member is an argument, so that the shell does not evaluate it.
fn run_command(command: &str, member: &str, status: &str, path: &Path) {
    let script = format!("{command} \"$@\"");
    let ended = Command::new("sh").args(["-c", &script, "sh", member, status]).arg(path).status();
    match ended {
        Ok(ended) if ended.success() => {}
        Ok(ended) => warn(&format!("{command}: {ended}")),
        Err(error) => warn(&format!("cannot run {command}: {error}")),
    }
}

/// Directories of an earlier run whose members the node has not listed yet. A node that has just started knows too little
/// to say that they have left.
struct Leftovers {
    names: BTreeSet<String>,
    /// Time since the start of the command at which they count as left; `None` until the node has joined.
    deadline: Option<Duration>,
}

impl Leftovers {
    fn new(names: BTreeSet<String>) -> Self {
        Self { names, deadline: None }
    }

    /// Forgets those that the node lists, and all at the deadline.
    fn update(&mut self, now: Duration, members: &[Member], has_joined: bool) {
        for member in members {
            self.names.remove(&file_name(&member.name));
        }
        if !has_joined {
            return;
        }
        let has_peers = members.iter().filter(|member| member.status == Status::Alive).count() > 1;
        let latest = now + if has_peers { LEARN_TIME } else { HEAL_TIME };
        let deadline = self.deadline.map_or(latest, |earlier| earlier.min(latest));
        self.deadline = Some(deadline);
        if deadline <= now {
            self.names.clear();
        }
    }
}

/// The directory with the members.
struct Tree {
    root: PathBuf,
    /// The members of the last update, by the names of their directories.
    members: BTreeMap<String, Member>,
}

impl Tree {
    fn new(root: PathBuf) -> Self {
        Self { root, members: BTreeMap::new() }
    }

    /// Creates the directory. Fails if it contains other files, which would be removed.
    fn create(&self) -> io::Result<()> {
        fs::create_dir_all(&self.root)?;
        if !self.root.join(ONLINE).is_dir() && fs::read_dir(&self.root)?.next().is_some() {
            return Err(io::Error::other("it contains other files; choose an empty directory"));
        }
        [ONLINE, OFFLINE].iter().try_for_each(|name| fs::create_dir_all(self.root.join(name)))
    }

    /// Writes these members, and removes all other directories except the `kept` ones. Returns the changed ones with their status.
    fn update(
        &mut self,
        members: &[Member],
        local: &str,
        kept: &BTreeSet<String>,
    ) -> io::Result<Vec<(String, &'static str)>> {
        let mut known = kept.clone();
        let mut changed = Vec::new();
        for member in members {
            let name = file_name(&member.name);
            let is_changed =
                self.write(&name, &member.tags)? | self.link(&name, member.status == Status::Alive)?;
            // No file shows the address, or whether an offline member has failed or left.
            let earlier = self.members.insert(name.clone(), member.clone());
            let differs = |it: Member| it.status != member.status || it.socket_addr() != member.socket_addr();
            if is_changed || earlier.is_some_and(differs) {
                changed.push((member.name.clone(), member.status.as_str()));
            }
            known.insert(name);
        }
        for name in self.linked()?.difference(&known) {
            for folder in [ONLINE, OFFLINE] {
                remove(&self.root.join(folder).join(name))?;
            }
            fs::remove_dir_all(self.root.join(name))?;
            let member = self.members.remove(name).map_or_else(|| member_name(name), |member| member.name);
            changed.push((member, Status::Left.as_str()));
        }
        let link = self.root.join(LOCAL);
        if fs::read_link(&link).ok().as_deref() != Some(Path::new(local)) {
            remove(&link)?;
            system::link(Path::new(local), &link)?;
        }
        Ok(changed)
    }

    /// Returns the names of the members' directories.
    fn linked(&self) -> io::Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for folder in [ONLINE, OFFLINE] {
            for link in fs::read_dir(self.root.join(folder))? {
                names.extend(link?.file_name().into_string());
            }
        }
        Ok(names)
    }

    /// Writes the values of a member. Returns whether any has changed.
    fn write(&self, member: &str, tags: &BTreeMap<String, String>) -> io::Result<bool> {
        let folder = self.root.join(member);
        let mut is_changed = !folder.is_dir();
        fs::create_dir_all(&folder)?;
        let files: BTreeMap<String, &String> =
            tags.iter().map(|(key, value)| (file_name(key), value)).collect();
        for file in fs::read_dir(&folder)? {
            let file = file?;
            if file.file_name().to_str().is_none_or(|name| !files.contains_key(name)) {
                fs::remove_file(file.path())?;
                is_changed = true;
            }
        }
        for (name, value) in files {
            let file = folder.join(&name);
            if fs::read(&file).ok().as_deref() != Some(value.as_bytes()) {
                // A renamed file replaces the old one atomically.
                let new = self.root.join(".new");
                fs::write(&new, value)?;
                fs::rename(new, file)?;
                is_changed = true;
            }
        }
        Ok(is_changed)
    }

    /// Links a member as online or offline. Returns whether this has changed.
    fn link(&self, member: &str, is_online: bool) -> io::Result<bool> {
        let (to, from) = if is_online { (ONLINE, OFFLINE) } else { (OFFLINE, ONLINE) };
        remove(&self.root.join(from).join(member))?;
        let link = self.root.join(to).join(member);
        if fs::symlink_metadata(&link).is_ok() {
            return Ok(false);
        }
        system::link(&Path::new("..").join(member), &link).map(|()| true)
    }

    fn unwritable(&self, error: &io::Error) -> Problem {
        Problem::failed(format!(
            "cannot write the members to {}: {}",
            self.root.display(),
            write_error(error)
        ))
    }
}

fn remove(file: &Path) -> io::Result<()> {
    match fs::remove_file(file) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Encodes a name from a member as the name of a file in the same directory.
fn file_name(text: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'/').add(b'%');
    let mut name = String::new();
    // The library would also escape all characters beyond ASCII, which people could then not read.
    for piece in text.split_inclusive(|_| true) {
        match piece {
            "." if name.is_empty() => name.push_str("%2E"),
            _ if piece.is_ascii() => name.extend(utf8_percent_encode(piece, ESCAPED)),
            _ => name.push_str(piece),
        }
    }
    if name.len() > FILE_NAME_MAX {
        let hash = hexadecimal(ClusterId::from_name(text).as_bytes());
        name.truncate(name.floor_char_boundary(FILE_NAME_MAX - hash.len()));
        name.push_str(&hash);
    }
    name
}

/// Reverses [`file_name`], unless that has shortened the name.
fn member_name(file: &str) -> String {
    percent_decode_str(file).decode_utf8_lossy().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, status: Status, tags: &[(&str, &str)]) -> Member {
        let tags = tags.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        Member::new(name, std::net::SocketAddr::from(([127, 0, 0, 1], 1)), status, tags)
    }

    #[test]
    fn only_characters_that_a_file_name_cannot_have_are_escaped() {
        for (member, file) in [("größe 1.a", "größe 1.a"), ("..", "%2E."), ("a/5%\n\x7f", "a%2F5%25%0A%7F")]
        {
            assert_eq!([file_name(member), member_name(file)], [file, member]);
        }
    }

    #[test]
    fn members_and_values_with_any_name_are_written() {
        let root = std::env::temp_dir().join(format!("swim-sync-{}", std::process::id()));
        let mut tree = Tree::new(root.clone());
        tree.create().expect("an empty directory");
        let mut update =
            |members: &[Member]| tree.update(members, "a", &BTreeSet::new()).expect("a writable directory");
        let (a, odd) = (member("a", Status::Alive, &[("role", "web")]), "../../x");
        let b = member(odd, Status::Alive, &[("../k", "v")]);
        assert_eq!(update(&[a.clone(), b.clone()]), [("a".into(), "alive"), (odd.into(), "alive")]);
        assert_eq!(update(&[a.clone(), b]), []);
        let read = |path: &str| fs::read_to_string(root.join(path)).ok();
        assert_eq!(read(".online/a/role").as_deref(), Some("web"));
        assert_eq!(read(".local/role").as_deref(), Some("web"));
        assert_eq!(read("%2E.%2F..%2Fx/%2E.%2Fk").as_deref(), Some("v"));
        let failed = member("a", Status::Failed, &[]);
        assert_eq!(update(&[failed]), [("a".into(), "failed"), (odd.into(), "left")]);
        assert!(read(".offline/a/role").is_none() && root.join(".offline/a").is_dir());
        assert!(!root.join(".online/a").exists() && !root.join("%2E.%2F..%2Fx").exists());
        fs::remove_dir_all(root).expect("the directory");
    }

    #[test]
    fn a_directory_of_an_earlier_run_stays_until_the_node_can_know_its_member() {
        let [a, b] = ["a", "b"].map(|name| member(name, Status::Alive, &[]));
        let (alone, in_contact) = ([a.clone()], [a.clone(), b.clone()]);
        let with_failure = [a, b, member("c", Status::Failed, &[])];
        let kept_after = |rounds: &[(u64, &[Member], bool)]| {
            let mut leftovers = Leftovers::new(["b", "c"].map(String::from).into());
            for &(seconds, members, has_joined) in rounds {
                leftovers.update(Duration::from_secs(seconds), members, has_joined);
            }
            leftovers.names.into_iter().collect::<String>()
        };
        assert_eq!(kept_after(&[(0, &alone, false), (999, &alone, false)]), "bc");
        assert_eq!(kept_after(&[(0, &alone, true), (59, &alone, true)]), "bc");
        assert_eq!(kept_after(&[(0, &alone, true), (60, &alone, true)]), "");
        assert_eq!(kept_after(&[(0, &alone, true), (9, &in_contact, true), (13, &in_contact, true)]), "c");
        assert_eq!(kept_after(&[(0, &alone, true), (9, &in_contact, true), (14, &in_contact, true)]), "");
        assert_eq!(kept_after(&[(0, &with_failure, true)]), "");
    }

    #[test]
    fn a_directory_with_other_files_is_rejected() {
        assert!(Tree::new(env!("CARGO_MANIFEST_DIR").into()).create().is_err());
    }

    #[test]
    fn a_removal_or_a_move_of_a_member_is_a_change_even_if_its_name_is_too_long_for_a_file() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut tree = Tree::new(folder.path().into());
        tree.create().expect("an empty directory");
        let mut update =
            |members: &[Member]| tree.update(members, "a", &BTreeSet::new()).expect("it is written");
        let name = "/".repeat(200);
        let moved = Member::new(
            &name,
            std::net::SocketAddr::from(([127, 0, 0, 2], 1)),
            Status::Alive,
            BTreeMap::new(),
        );
        for member in [
            member(&name, Status::Alive, &[]),
            moved,
            member(&name, Status::Failed, &[]),
            member(&name, Status::Left, &[]),
        ] {
            let (status, members) = (member.status.as_str(), [member]);
            assert_eq!(update(&members), [(name.clone(), status)]);
            assert_eq!(update(&members), []);
        }
        assert_eq!(update(&[]), [(name, "left")]);
    }
}
