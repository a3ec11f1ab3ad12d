//! Fuzz targets for the parsers of this crate, which are private. The crate `fuzz` runs them. Each panics if a property
//! is violated, and returns whether the input was accepted. None opens a socket.

use std::path::Path;
use std::sync::LazyLock;

use simple_dns::TYPE;
use smol::future::block_on;
use smol::io::AsyncReadExt;

use crate::config::{self, Settings, all_settings};
use crate::control::{View, read_names};
use crate::discovery::lookup::parse_response;
use crate::dns::index::{DnsMember, Index};
use crate::dns::response::{Transport, respond};
use crate::endpoint::{PORT, ServiceName, parse_endpoint};
use crate::http::MembersQuery;
use crate::http::request::{Access, HostNames, read_request};
use crate::registers::{Maintenance, ServiceStatus};
use crate::reports::messages;
use crate::{files, rpc, services};

/// The bytes are a request to `--http`, and the response to a health check. A request is read the same in two pieces,
/// and no text of it reaches the headers of a rejection.
#[must_use]
pub fn http(bytes: &[u8]) -> bool {
    static NAMES: LazyLock<HostNames> = LazyLock::new(|| HostNames::new("here.example.org"));
    let read = |first: &[u8], second: &[u8]| {
        block_on(read_request(&mut first.chain(second), Access::LocalOnly(&NAMES))).ok()
    };
    let has_status = matches!(services::parse_status(bytes), Ok(Some(_)));
    match read(bytes, &[]) {
        Some(Ok(request)) => {
            let (first, second) = bytes.split_at(bytes.len() / 2);
            // A request near the limit of its length may be rejected in other pieces.
            assert!(
                bytes.len() > 4_096 || read(first, second).and_then(Result::ok).as_ref() == Some(&request)
            );
            let _parameters = (request.number("after"), MembersQuery::parse(&request));
            true
        }
        Some(Err(rejection)) => {
            let head = rejection.response.encode(false);
            assert!(
                head.starts_with("HTTP/1.1 4") && head.find("\r\n\r\n") == Some(head.len() - 4),
                "{head}"
            );
            has_status
        }
        None => has_status,
    }
}

/// The bytes are a query to `--serve-dns`, the response of a name server, and the names of a member and its service.
/// A response repeats the id of its query, and is short enough for its transport.
#[must_use]
pub fn dns(bytes: &[u8]) -> bool {
    static INDEX: LazyLock<Index> = LazyLock::new(|| {
        let members: Vec<_> = (0..40).map(|host| member(&format!("m{host}"), "web", host)).collect();
        Index::new("shop", &members, "m0")
    });
    let mut is_accepted = false;
    // A response contains the question, whatever the limit is.
    for (transport, max) in [(Transport::UntrustedUdp, bytes.len() + 100), (Transport::Udp, 1_232)] {
        if let Some(response) = respond(&INDEX, bytes, transport, 1) {
            assert!(response.len() <= max, "{} bytes in response to {}", response.len(), bytes.len());
            assert!(
                response[..2] == bytes[..2] && response[2] & 0x80 != 0,
                "it is not a response to this query"
            );
            is_accepted |= response[3] & 0xf == 0;
        }
    }
    if let Some((name, service)) = str::from_utf8(bytes).ok().and_then(|text| text.split_once('\n')) {
        const SERVER: &[u8] = b"\0\x07\0\0\0\x01\0\0\0\0\0\0\x04swim\0\0\x02\0\x01";
        let index = Index::new("shop", &[member(name, service, 1)], name);
        let code = respond(&index, SERVER, Transport::Tcp, 1).map(|response| response[3] & 0xf);
        assert_eq!(code, Some(0), "the name of the node makes its server fail");
        is_accepted = true;
    }
    is_accepted | parse_response(&mut bytes.to_vec(), bytes, TYPE::SRV).is_some()
}

fn member(name: &str, service: &str, host: u8) -> DnsMember {
    DnsMember {
        name: name.into(),
        ip: Some([10, 0, 0, host].into()),
        services: vec![(service.into(), Some(80))],
    }
}

/// The bytes are a settings file. Every value that is accepted can be shown.
#[must_use]
pub fn settings(bytes: &[u8]) -> bool {
    let Some(text) = files::decode(bytes) else { return false };
    let Ok(given) = config::file::parse(Path::new("swim.toml"), &text) else { return false };
    let mut settings = Settings::default();
    let mut is_accepted = true;
    for setting in all_settings() {
        let Some(given) = given.get(setting.key) else { continue };
        let values: Vec<&str> = given.values.iter().map(|value| value.as_str()).collect();
        is_accepted &= (setting.set)(&mut settings, &values).is_ok();
        let _shown = (setting.show)(&settings);
    }
    is_accepted && settings.protocol.validate().is_ok()
}

/// The bytes are a register, an event or a view of another member, an address, or a file of tokens.
#[must_use]
pub fn text(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    let service = ServiceStatus::parse(bytes).inspect(|service| {
        let again = ServiceStatus::parse(service.to_string().as_bytes()).expect("it was printed");
        assert_eq!((again.port, again.failing.is_some()), (service.port, service.failing.is_some()));
    });
    let accepted = [
        service.is_some(),
        Maintenance::read(&text).map(|maintenance| maintenance.to_string()).is_some(),
        messages::parse(bytes).is_some(),
        View::read(bytes).is_some(),
        read_names(bytes).is_some(),
        parse_endpoint(&text, PORT).map(|endpoint| endpoint.to_string()).is_ok(),
        text.parse::<ServiceName>().is_ok(),
        rpc::parse(&text).is_ok(),
        rpc::parse_lines(&text).is_ok(),
    ];
    accepted.contains(&true)
}
