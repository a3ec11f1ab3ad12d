//! The example of `sim-kernel/README.md`, which `build.rs` extracts: unchanged, and with other stores in its test.

use std::io::BufWriter;
use std::panic::catch_unwind;

include!(concat!(env!("OUT_DIR"), "/programs.rs"));

/// Runs the test of the page with this program in the place of its `store`.
fn test_of_page(store: fn() -> io::Result<()>) {
    /// Takes the place of the crate in the test.
    mod sim_kernel {
        pub fn run(seeds: std::ops::Range<u64>, test: impl FnOnce(&::sim_kernel::Sim) + Send) {
            let count = seeds.end - seeds.start;
            ::sim_kernel::run(depth::seeds([count, count, count, 1_000]), test);
        }
    }
    include!(concat!(env!("OUT_DIR"), "/test.rs"))
}

#[test]
fn the_example_passes() {
    test_of_page(store);
}

/// Writes the store of the page with the sockets and files of a runtime.
macro_rules! async_store {
    ($runtime:ident) => {{
        use $runtime::io::AsyncWriteExt;
        let listener = $runtime::net::TcpListener::bind("0.0.0.0:80").await?;
        loop {
            let (mut stream, _) = listener.accept().await?;
            let id = $runtime::fs::read_to_string("/var/id").await?.parse::<u64>().expect("a number") + 1;
            let mut file = $runtime::fs::File::create("/var/id.new").await?;
            file.write_all(id.to_string().as_bytes()).await?;
            // `sync_all` of tokio does not return the error of the last write.
            file.flush().await?;
            file.sync_all().await?;
            $runtime::fs::rename("/var/id.new", "/var/id").await?;
            $runtime::fs::File::open("/var").await?.sync_all().await?;
            let _ = stream.write_all(&id.to_be_bytes()).await;
        }
    }};
}

#[test]
fn the_example_passes_with_tokio() {
    #[tokio::main]
    async fn store() -> io::Result<()> {
        async_store!(tokio)
    }
    test_of_page(store);
}

#[test]
fn the_example_passes_with_smol() {
    test_of_page(|| smol::block_on(async { async_store!(smol) }));
}

/// Returns the message with which the test of the page fails.
fn failure(store: fn() -> io::Result<()>) -> String {
    *catch_unwind(|| test_of_page(store)).expect_err("a seed fails").downcast().unwrap()
}

/// The store of the page, with another way to fill its new file.
fn store_with(fill: fn(&File, &[u8]) -> io::Result<()>) -> io::Result<()> {
    let listener = TcpListener::bind("0.0.0.0:80")?;
    loop {
        let (mut stream, _) = listener.accept()?;
        let id = fs::read_to_string("/var/id")?.parse::<u64>().expect("a number") + 1;
        fill(&File::create("/var/id.new")?, id.to_string().as_bytes())?;
        fs::rename("/var/id.new", "/var/id")?;
        File::open("/var")?.sync_all()?;
        let _ = stream.write_all(&id.to_be_bytes());
    }
}

#[test]
fn a_missing_flush_is_found_although_the_panic_hook_exits() {
    let message = failure(|| {
        std::panic::set_hook(Box::new(|_| std::process::exit(1)));
        store_with(|mut file, bytes| file.write_all(bytes))
    });
    assert!(message.contains("the program panicked on host store") && message.contains("power"), "{message}");
}

#[test]
fn a_stale_lock_file_is_found() {
    let message = failure(|| {
        File::create_new("/var/store.lock")?;
        let result = store();
        fs::remove_file("/var/store.lock")?;
        result
    });
    // After a crash that lasts until the faults end, the check of the page comes first.
    let reasons = ["host store still fails at each start", "the store works after the faults"];
    assert!(reasons.iter().any(|reason| message.contains(reason)), "{message}");
}

#[test]
fn a_dropped_buffer_is_found() {
    let message = failure(|| {
        store_with(|file, bytes| {
            BufWriter::new(file).write_all(bytes)?;
            file.sync_all()
        })
    });
    assert!(message.contains("the program panicked on host store"), "{message}");
    assert!(message.contains("the disk of store is full"), "{message}");
}
