//! Requests of one line over TCP, and files that survive a loss of power, for all programs.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::thread::{self, sleep};
use std::time::Duration;

/// Answers the requests of all clients.
pub(crate) fn serve(answer: impl Fn(&str) -> io::Result<String> + Send + Sync + 'static) -> io::Result<()> {
    let answer = Arc::new(answer);
    for stream in TcpListener::bind("0.0.0.0:80")?.incoming() {
        let (mut stream, answer) = (stream?, Arc::clone(&answer));
        thread::spawn(move || {
            let mut reader = BufReader::new(stream.try_clone()?);
            while let Ok(request) = read_line(&mut reader) {
                stream.write_all((answer(&request)? + "\n").as_bytes())?;
            }
            io::Result::Ok(())
        });
    }
    Ok(())
}

/// Asks a server, and waits a second at most, or for ever without a limit.
pub(crate) fn ask(server: &str, request: &str, limit: Option<Duration>) -> io::Result<String> {
    let address = (server, 80).to_socket_addrs()?.find(SocketAddr::is_ipv4).ok_or(ErrorKind::NotFound)?;
    let mut stream = match limit {
        Some(limit) => TcpStream::connect_timeout(&address, limit)?,
        None => TcpStream::connect(address)?,
    };
    stream.set_read_timeout(limit)?;
    // Otherwise the kernel keeps sending an abandoned request, which then arrives after newer ones.
    socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO))?;
    stream.write_all(format!("{request}\n").as_bytes())?;
    read_line(&mut BufReader::new(stream))
}

/// Reads a whole line. `BufRead::lines` would also return the part of one at which a stream ends.
fn read_line(reader: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    reader.read_line(&mut line)?;
    line.strip_suffix('\n').map(Into::into).ok_or(ErrorKind::UnexpectedEof.into())
}

/// Asks until there is an answer.
pub(crate) fn ask_again(server: &str, request: &str) -> String {
    loop {
        match ask(server, request, Some(Duration::from_secs(1))) {
            Ok(answer) => return answer,
            Err(_) => sleep(Duration::from_millis(500)),
        }
    }
}

/// Replaces a file, which is then whole at any time.
pub(crate) fn save(name: &str, text: &str) -> io::Result<()> {
    let new = format!("/var/lib/{name}.new");
    let mut file = File::create(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(new, format!("/var/lib/{name}"))?;
    File::open("/var/lib")?.sync_all()
}

/// Returns the content of a file, which is empty at first.
pub(crate) fn load(name: &str) -> io::Result<String> {
    let text = match fs::read_to_string(format!("/var/lib/{name}")) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text?,
    };
    // The program may have been killed before a flush.
    save(name, &text)?;
    Ok(text)
}
