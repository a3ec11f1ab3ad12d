//! The disk of a member: the calls of `std::fs`, and what a power cut, a full disk and a failed flush leave.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::Path;

use adapter_sim::fs::{self, File};
use adapter_sim::{Cluster, Rng, Seed};

use crate::secs;

#[test]
fn files_are_those_of_their_member() {
    let mut cluster = Cluster::new(1);
    let writes = cluster.spawn("writes", |_cluster| async {
        fs::create_dir_all("data/old")?;
        fs::write("data/a", "first")?;
        let mut file = File::options().append(true).open("data/a")?;
        file.write_all(b" second")?;
        let mut file = File::options().read(true).write(true).open("data/a")?;
        file.seek(SeekFrom::Start(6))?;
        file.write_all(b"S")?;
        let mut rest = String::new();
        file.read_to_string(&mut rest)?;
        assert_eq!(rest, "econd");
        fs::rename("data/a", "data/b")?;
        assert_eq!(fs::read("data/a").unwrap_err().kind(), ErrorKind::NotFound);
        let again = File::options().write(true).create_new(true).open("data/b");
        assert_eq!(again.unwrap_err().kind(), ErrorKind::AlreadyExists);
        let names: Vec<_> = fs::read_dir("data")?.map(|entry| entry.unwrap().path()).collect();
        assert_eq!(names, ["data/b".as_ref(), "data/old".as_ref()] as [&Path; 2]);
        Ok(())
    });
    let other = cluster.spawn("other", |_cluster| std::future::pending());
    cluster.run_for(secs(1));
    assert_eq!(cluster.inside(writes, || fs::read_to_string("data/b")).unwrap(), "first Second");
    assert!(!cluster.inside(other, || fs::exists("data/b")).unwrap());
}

/// Defines a function that makes one random call below a folder and returns its result, for `std::fs` and its stand-in.
macro_rules! random_call {
    ($name:ident, $($module:ident)::+) => {
        fn $name(folder: &Path, open: &mut Option<$($module)::+::File>, rng: &mut Rng) -> String {
            use $($module)::+ as fs;
            const PATHS: [&str; 24] = [
                "a", "b", "c", "a/b", "a/c", "b/a", "b/a/c", "./a", "a/.", "a/..", "a/../b", "b/", "a/b/", "a//b", ".", "..",
                "missing/a", "missing/../a", "a/./b", "c/a", "", "b/..", "a/b/..", "c/",
            ];
            let mut path = || match *rng.pick(&PATHS).unwrap() {
                "" => "".into(),
                path => folder.join(path),
            };
            let (path, to) = (path(), path());
            let [call, a, b, c, d, e, f] = [18, 2, 2, 2, 2, 2, 2].map(|end| rng.below(end));
            let (count, text) = (rng.below(12), ["", "x", "many words"][rng.index(3)]);
            let result = match call {
                0..=3 => fs::OpenOptions::new()
                    .read(a == 0).write(b == 0).append(c * d == 1).truncate(d * e == 1).create(e == 0).create_new(f * a == 1)
                    .open(&path)
                    .map(|file| {
                        *open = Some(file);
                        String::new()
                    }),
                4 => fs::write(&path, text).map(|()| String::new()),
                5 => fs::read_to_string(&path),
                6 => fs::rename(&path, &to).map(|()| String::new()).map_err(|error| {
                    // Two errors apply to a file with a trailing slash that is moved onto a folder above it. Older versions of
                    // Linux return ENOTDIR (20), newer ones ENOTEMPTY.
                    let has_slash = [&path, &to].iter().any(|path| path.to_string_lossy().ends_with('/'));
                    let is_file = fs::metadata(path.components().as_path()).is_ok_and(|data| data.is_file());
                    let is_either = has_slash && is_file && error.kind() == ErrorKind::DirectoryNotEmpty;
                    if is_either { io::Error::from_raw_os_error(20) } else { error }
                }),
                7 => fs::remove_file(&path).map(|()| String::new()),
                8 => fs::create_dir(&path).map(|()| String::new()),
                9 => fs::create_dir_all(&path).map(|()| String::new()),
                10 => fs::remove_dir(&path).map(|()| String::new()),
                11 => fs::exists(&path).map(|exists| exists.to_string()),
                12 => fs::metadata(&path).map(|data| {
                    let len = if data.is_dir() { 0 } else { data.len() };
                    format!("{} {} {len}", data.is_dir(), data.is_file())
                }),
                13 => fs::read_dir(&path).map(|entries| {
                    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
                    names.sort();
                    format!("{names:?}")
                }),
                _ => match open {
                    None => Ok("no file is open".into()),
                    Some(file) if call == 14 => file.write(text.as_bytes()).map(|count| count.to_string()),
                    Some(file) if call == 15 => {
                        let mut text = String::new();
                        file.read_to_string(&mut text).map(|_| text)
                    }
                    Some(file) if call == 16 => file.set_len(count).map(|()| String::new()),
                    Some(file) => {
                        let to = match a + 2 * b {
                            0 => SeekFrom::Start(count),
                            1 => SeekFrom::End(3 - count.cast_signed()),
                            _ => SeekFrom::Current(3 - count.cast_signed()),
                        };
                        match file.metadata() {
                            Ok(data) if data.is_file() => file.seek(to).map(|place| place.to_string()),
                            other => other.map(|data| data.is_dir().to_string()),
                        }
                    }
                },
            };
            let result = result.map_err(|error| (error.kind(), error.raw_os_error()));
            format!("call {call} of {path:?} ({to:?}, {a}{b}{c}{d}{e}{f}, {count}, {text:?}): {result:?}")
        }
    };
}

#[cfg(target_os = "linux")]
#[test]
fn each_call_returns_what_std_returns_on_linux() {
    random_call!(real_call, std::fs);
    random_call!(simulated_call, adapter_sim::fs);

    let mut cluster = Cluster::new(1);
    let member = cluster.spawn("m", |_cluster| std::future::pending());
    for seed in 0..100_u64 {
        let outer = std::env::temp_dir().join(format!("adapter-sim-fs-{}-{seed}", std::process::id()));
        let folder = outer.join("inner"); // so that `..` is a folder of the test, too
        std::fs::create_dir_all(&folder).unwrap();
        let (mut real, mut simulated) = [(); 2].map(|()| Rng::new(Seed::from(seed))).into();
        let (mut real_file, mut simulated_file) = (None, None);
        cluster.inside(member, || {
            fs::create_dir_all(&folder).unwrap();
            for _ in 0..100 {
                let expected = real_call(&folder, &mut real_file, &mut real);
                let found = simulated_call(&folder, &mut simulated_file, &mut simulated);
                assert_eq!(found, expected, "seed {seed}");
            }
        });
        std::fs::remove_dir_all(&outer).unwrap();
    }
}

/// Returns the contents that two files can have after a power cut.
fn after_power_cuts(program: fn() -> io::Result<()>, paths: [&str; 2]) -> BTreeSet<[Option<String>; 2]> {
    let cut = |seed| {
        let mut cluster = Cluster::new(seed);
        let member = cluster.spawn("m", move |_cluster| async move {
            program()?;
            std::future::pending().await
        });
        cluster.run_for(secs(1));
        cluster.crash(member);
        paths.map(|path| cluster.inside(member, || fs::read_to_string(path).ok()))
    };
    (0..200).map(cut).collect()
}

fn some(text: &str) -> Option<String> {
    Some(text.to_owned())
}

#[test]
fn a_power_cut_may_lose_what_was_not_flushed_and_nothing_else() {
    let program = || {
        let mut file = File::create("list")?;
        file.write_all(b"1")?;
        file.sync_all()?;
        File::open(".")?.sync_all()?;
        file.write_all(b"2")?;
        fs::write("other", "3")
    };
    let others = [None, some(""), some("3")];
    let expected = ["1", "12"].iter().flat_map(|list| others.clone().map(|other| [some(list), other]));
    assert_eq!(after_power_cuts(program, ["list", "other"]), expected.collect());
}

#[test]
fn the_name_of_a_new_file_is_kept_by_a_flush_of_its_folder() {
    let program = || {
        let mut file = File::create("list")?;
        file.write_all(b"1")?;
        file.sync_all()
    };
    assert_eq!(after_power_cuts(program, ["list", "-"]), [[None, None], [some("1"), None]].into());
}

#[test]
fn a_file_replaced_by_rename_is_the_old_or_the_new_one_if_it_was_flushed_before() {
    fn replace(flushes: bool) -> io::Result<()> {
        fs::write("list", "old")?;
        File::open("list")?.sync_all()?;
        File::open(".")?.sync_all()?;
        fs::write("new", "new")?;
        if flushes {
            File::open("new")?.sync_all()?;
        }
        fs::rename("new", "list")
    }
    let left = |program: fn() -> io::Result<()>| {
        after_power_cuts(program, ["list", "-"]).into_iter().map(|[list, _]| list.unwrap())
    };
    assert_eq!(left(|| replace(true)).collect::<Vec<_>>(), ["new", "old"]);
    assert_eq!(left(|| replace(false)).collect::<Vec<_>>(), ["", "new", "old"]);
}
