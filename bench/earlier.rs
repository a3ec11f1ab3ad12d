//! The far member of `bench streams`, for the libraries of an earlier release. `.ci/steps/long-link` builds it.
//!
//! Usage: `earlier far-member NAME ADDRESS`. It runs until its standard input ends.

mod server;

use std::error::Error;
use std::{env, future, io, process, thread};

use adapter_tokio::talk::member;
use swim_core::{Key, Keyring, Suite};
use tokio::runtime::Builder;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().collect();
    let [_, _, name, addr] = arguments.as_slice() else {
        return Err("expected far-member NAME ADDRESS".into());
    };
    thread::spawn(|| {
        let _ended = io::copy(&mut io::stdin(), &mut io::sink());
        process::exit(0);
    });
    Builder::new_current_thread().enable_all().build()?.block_on(async {
        let keyring = Keyring::sealed(Key::new(Suite::Aes256Gcm, [7; 32]));
        let (far, _) = member("link", name, keyring).bind(addr).spawn()?;
        server::serve(&far)?;
        future::pending().await
    })
}
