use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::ptr::null_mut;

use super::{Results, same_as_linux};

/// Runs a program in a new folder, and removes it.
pub(super) fn in_folder(results: &mut Results, program: fn(&mut Results, &Path)) {
    let folder = std::env::temp_dir().join(format!(
        "sim-kernel-{}-{:?}",
        std::process::id(),
        std::thread::current().id()
    ));
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).unwrap();
    program(results, &folder);
    fs::remove_dir_all(&folder).unwrap();
    results.note("removed", folder.exists());
}

fn names(folder: &Path) -> Vec<PathBuf> {
    let mut names: Vec<_> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into()).collect();
    names.sort();
    names
}

#[test]
fn reading_and_writing() {
    same_as_linux(|results| {
        in_folder(results, |results, folder| {
            let path = folder.join("file");
            results.io("missing", File::open(&path).map(drop));
            results.io("in a missing folder", File::create(folder.join("no/file")).map(drop));
            results.io("in a file", File::create(path.join("file")).map(drop));
            fs::write(&path, "0123456789").unwrap();
            results.io("below a file", File::open(path.join("file")).map(drop));
            results.io("create new", File::create_new(&path).map(drop));
            let mut file = OpenOptions::new().read(true).write(true).open(&path).unwrap();
            results.io("seek", file.seek(SeekFrom::End(-3)));
            results.io("before the start", file.seek(SeekFrom::Current(-20)));
            let mut text = String::new();
            results.io("rest", file.read_to_string(&mut text));
            results.io("at an offset", file.write_at(b"xy", 12));
            results.io("shorter", file.set_len(13));
            results.io("shorter, without write access", fs::File::open(&path).unwrap().set_len(1));
            results.io("content", fs::read(&path));
            results.io("sync", file.sync_all());
            let mut end = OpenOptions::new().append(true).open(&path).unwrap();
            end.write_all(b"end").unwrap();
            results.io("read what is only written", end.read(&mut [0; 3]));
            results.io("write what is only read", File::open(&path).unwrap().write(b"x"));
            results.io("content", fs::read(&path));
            results.io("copy", fs::copy(&path, folder.join("copy")));
            results.io("truncated", File::create(&path).unwrap().metadata().map(|metadata| metadata.len()));
            fs::remove_file(&path).unwrap();
            results.io("removed but open", file.write(b"x"));
            results.io("write to a folder", OpenOptions::new().write(true).open(folder).map(drop));
            results.io("read a folder", fs::read(folder));
            results.io("a device", fs::write("/dev/null", "x"));
        });
    });
}

#[test]
fn names_and_folders() {
    same_as_linux(|results| {
        in_folder(results, |results, folder| {
            let at = |name: &str| folder.join(name);
            results.io("folder", fs::create_dir(at("a")));
            results.io("again", fs::create_dir(at("a")));
            results.io("deep", fs::create_dir(at("b/c")));
            results.io("all of it", fs::create_dir_all(at("b/c")));
            fs::write(at("a/file"), "a").unwrap();
            fs::write(at("./b/../file"), "b").unwrap();
            results.note("names", names(folder));
            results.io("remove a full folder", fs::remove_dir(at("a")));
            results.io("remove a folder as a file", fs::remove_file(at("a")));
            results.io("remove a file as a folder", fs::remove_dir(at("file")));
            results.io("a file over a folder", fs::rename(at("file"), at("a")));
            results.io("a folder over a file", fs::rename(at("a"), at("file")));
            results.io("over a full folder", fs::rename(at("b"), at("a")));
            results.io("into itself", fs::rename(at("b"), at("b/c/d")));
            results.io("a missing one", fs::rename(at("x"), at("y")));
            results.io("a folder", fs::rename(at("a"), at("d")));
            results.io("its file", fs::read_to_string(at("d/file")));
            results.io("a file over a file", fs::rename(at("file"), at("d/file")));
            results.io("its content", fs::read_to_string(at("d/file")));

            results.io("link", fs::hard_link(at("d/file"), at("link")));
            results.io("link over a file", fs::hard_link(at("d/file"), at("link")));
            fs::write(at("link"), "shared").unwrap();
            results.io("both names", fs::read_to_string(at("d/file")));
            results.io("symbolic", std::os::unix::fs::symlink("d", at("symbolic")));
            results.io("through it", fs::read_to_string(at("symbolic/file")));
            results.io("where it leads", fs::read_link(at("symbolic")));
            results.io("no link", fs::read_link(at("link")));
            results.note(
                "resolved",
                fs::canonicalize(at("symbolic/../symbolic/file")).unwrap()
                    == fs::canonicalize(at("d/file")).unwrap(),
            );
            std::os::unix::fs::symlink("round", at("round")).unwrap();
            results.io("a circle", fs::read(at("round")));
            results.note("names", names(folder));

            results.io("permissions", fs::set_permissions(at("link"), Permissions::from_mode(0o640)));
            let metadata = fs::metadata(at("link")).unwrap();
            results.note("metadata", (metadata.len(), metadata.is_file(), metadata.permissions().mode()));
            results.note("of a link", fs::symlink_metadata(at("symbolic")).unwrap().is_symlink());
            results.io("an empty path", fs::metadata(""));
            results.io("remove all", fs::remove_dir_all(at("d")));
            results.io("a broken link", fs::metadata(at("symbolic")).map(drop));
        });
    });
}

#[test]
fn files_in_memory() {
    same_as_linux(|results| {
        in_folder(results, |results, folder| {
            let path = folder.join("file");
            fs::write(&path, [1; 5000]).unwrap();
            let file = OpenOptions::new().read(true).write(true).open(&path).unwrap();
            let map = |file: &File, access, kind| {
                // SAFETY: new memory.
                unsafe { libc::mmap(null_mut(), 8192, access, kind, file.as_raw_fd(), 0) }
            };
            let both = libc::PROT_READ | libc::PROT_WRITE;
            let shared = map(&file, both, libc::MAP_SHARED).cast::<u8>();
            let private = map(&file, both, libc::MAP_PRIVATE).cast::<u8>();
            // SAFETY: two pages, of which the file has the first and a part of the second.
            unsafe {
                results.note("content", (*shared, *shared.add(4999), *shared.add(5000)));
                shared.write(2);
                private.add(4999).write(3);
                results.io("written through memory", file.read_at(&mut [0; 9], 4995));
                results.note("in the file", (fs::read(&path).unwrap()[0], fs::read(&path).unwrap()[4999]));
                file.write_all_at(&[4], 100).unwrap();
                results.note("written to the file", *shared.add(100));
                results.libc("sync", libc::msync(shared.cast(), 8192, libc::MS_SYNC));
                results.libc("unmap", libc::munmap(shared.cast(), 8192));
                results.libc("unmap", libc::munmap(private.cast(), 8192));
            }
            let read_only = File::open(&path).unwrap();
            results.note("only to read", map(&read_only, both, libc::MAP_SHARED) == libc::MAP_FAILED);
            results.io("error", io::Result::<()>::Err(io::Error::last_os_error()));
        });
    });
}

#[test]
fn locks_of_files() {
    same_as_linux(|results| {
        in_folder(results, |results, folder| {
            let file = File::create(folder.join("file")).unwrap();
            // SAFETY: plain system calls on a lock that outlives them.
            unsafe {
                let mut lock: libc::flock = std::mem::zeroed();
                (lock.l_type, lock.l_len) = (libc::F_WRLCK as i16, 10);
                results.libc("lock", libc::fcntl(file.as_raw_fd(), libc::F_SETLK, &raw const lock));
                results.libc("ask", libc::fcntl(file.as_raw_fd(), libc::F_GETLK, &raw mut lock));
                results.note("it is its own", lock.l_type == libc::F_UNLCK as i16);
            }
            results.io("another kind", file.lock());
        });
    });
}

#[test]
fn a_file_keeps_the_time_that_a_program_sets() {
    same_as_linux(|results| {
        in_folder(results, |results, folder| {
            let path = folder.join("file");
            let file = File::create(&path).unwrap();
            let time = std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_000_000_000);
            results.io("set", file.set_modified(time));
            results.io("only the time of access", file.set_times(fs::FileTimes::new().set_accessed(time)));
            results.io("modified", fs::metadata(&path).unwrap().modified());
            fs::write(&path, "x").unwrap();
            results.note("after a write", fs::metadata(&path).unwrap().modified().unwrap() > time);
        });
    });
}
