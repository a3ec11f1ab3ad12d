//! A daemon opens a file for its client, and passes the descriptor over a Unix socket:
//!
//! ```text
//! cargo run --example descriptors
//! ```

#[cfg(unix)]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    use std::fs::{self, File};
    use std::time::Duration;
    use std::{env, io, process};

    use adapter_std::server::{Client, Datagram, Options, Peer, serve};
    use swim_core::Addr;

    const TIMEOUT: Duration = Duration::from_secs(30);

    let folder = env::temp_dir().join(format!("swim-descriptors-{}", process::id()));
    fs::create_dir(&folder)?;
    let file = folder.join("greeting");
    fs::write(&file, "opened by the server")?;
    let addr = Addr::unix_path(folder.join("socket").as_os_str().as_encoded_bytes())?;

    let server =
        serve(addr.clone(), move |mut peer: Peer| -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
            // A client names what it wants, and never a path.
            let request: Vec<u8> = peer.recv_within(TIMEOUT)?;
            let mut response = Datagram::new(request);
            if response.bytes == b"greeting" {
                response.descriptors.push(File::open(&file)?.into());
            }
            Ok(peer.send(response)?)
        })?;

    // Only Linux can choose an address for the client.
    let local = Addr::unix_path(folder.join("client").as_os_str().as_encoded_bytes())?;
    // Descriptors are closed on arrival, unless the receiver accepts them.
    let mut client =
        Client::connect_with(addr, Some(&local), Options { descriptors: 1, ..Options::default() })?;
    client.send(b"greeting".as_slice())?;
    let descriptor = client.recv_within::<Datagram>(TIMEOUT)?.descriptors.pop().ok_or("no such file")?;
    println!("the client reads: {}", io::read_to_string(File::from(descriptor))?);

    server.shutdown(TIMEOUT);
    Ok(fs::remove_dir_all(folder)?)
}

#[cfg(not(unix))]
fn main() {
    println!("only Unix passes descriptors");
}
