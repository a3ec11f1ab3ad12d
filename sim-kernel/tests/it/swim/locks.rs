//! Programs with real files write under a lock, to a resource that checks tokens.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::thread::sleep;

use adapter_std::talk::{LockConfig, member};
use adapter_std::{Error, Key};

use super::{NAMES, SECOND, member_host, power_cycle, search};

#[derive(Default)]
struct Resource {
    /// The writer of each token.
    writers: BTreeMap<u64, &'static str>,
    /// Each holder reads it, and writes it back one larger.
    counter: u64,
}

impl Resource {
    fn largest(&self) -> u64 {
        self.writers.keys().next_back().copied().unwrap_or(0)
    }
}

fn write_in_a_loop(name: &'static str, resource: &Mutex<Resource>) -> Result<(), Error> {
    let builder = member("test", name, Key::from_bytes([7; 32]));
    let (cluster, _) =
        NAMES.iter().fold(builder, |builder, seed| builder.join(format!("{seed}:7946"))).spawn()?;
    let locks = cluster.locks(LockConfig::new(NAMES).lease(2 * SECOND).file("/var/tmp/swim/locks"))?;
    loop {
        let before = resource.lock().unwrap().largest();
        let lease = locks.lock("job")?;
        assert!(lease.token() > before, "the token {} follows {before}", lease.token());
        let earlier = resource.lock().unwrap().writers.insert(lease.token(), name);
        assert_eq!(earlier, None, "the token {} was given twice", lease.token());
        // Only now, so that no earlier holder can write after this read.
        let read = resource.lock().unwrap().counter;
        sleep(SECOND / 2);
        let mut resource = resource.lock().unwrap();
        if lease.token() == resource.largest() {
            assert_eq!(resource.counter, read, "this write would lose an update");
            resource.counter = read + 1;
        }
    }
}

#[depth::large_test]
fn tokens_continue_from_the_files_after_power_failures_of_all() {
    search(2, |sim| {
        let resource = Arc::new(Mutex::new(Resource::default()));
        let hosts = NAMES.map(|name| {
            let resource = Arc::clone(&resource);
            member_host(sim, name).start(move || write_in_a_loop(name, &resource))
        });
        let mut before = 0;
        for start in 0..3 {
            sleep(12 * SECOND);
            let largest = resource.lock().unwrap().largest();
            assert!(largest > before, "no grant after start {start}");
            // The date would have added at least 12 million.
            assert!(start == 0 || largest < before + 4_000_000, "{largest} follows {before}");
            before = largest;
            power_cycle(&hosts);
        }
    });
}
