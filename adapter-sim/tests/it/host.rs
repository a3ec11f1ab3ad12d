//! The faults of the disk and the wall clock of a member.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::sync::Mutex;
use std::time::UNIX_EPOCH;

use adapter_sim::Cluster;
use adapter_sim::fs::{self, File};
use adapter_sim::time::SystemTime;

use crate::{kept, secs};

fn write_and_flush() -> io::Result<()> {
    fs::write("file", "text")?;
    File::open("file")?.sync_all()
}

#[test]
fn disks_fail_and_dates_jump_under_faults_and_a_seed_repeats_them() {
    let run = |seed| {
        let seen: &Mutex<Vec<_>> = kept();
        let mut cluster = Cluster::new(seed);
        cluster.spawn("m", move |cluster| async move {
            loop {
                let written = write_and_flush().map_err(|error| (error.kind(), error.to_string()));
                let date = SystemTime::now().duration_since(UNIX_EPOCH)?;
                seen.lock().unwrap().push((
                    written,
                    date.checked_sub(cluster.now().since(adapter_sim::machine::Instant::ZERO)),
                ));
                cluster.sleep(secs(1)).await;
            }
        });
        cluster.run_with_faults(secs(100));
        seen.lock().unwrap().clone()
    };
    assert_eq!(run(1), run(1));
    let all: Vec<_> = (0..10).flat_map(run).collect();
    let written: BTreeSet<_> = all.iter().map(|(written, _)| written.clone()).collect();
    let begin = secs(1_767_225_600);
    let errors: Vec<_> = written.iter().filter_map(|written| written.as_ref().err()).collect();
    assert!(written.contains(&Ok(())) && errors.len() == 2, "{errors:?}");
    assert!(errors.iter().any(|(kind, _)| *kind == ErrorKind::StorageFull), "{errors:?}");
    assert!(
        all.iter().any(|(_, date)| date.unwrap() < begin)
            && all.iter().any(|(_, date)| date.unwrap() > begin)
    );
}
