//! Services of this host and their health checks: `web:8080=http://localhost:8080/health`.

use std::fmt;
use std::str::FromStr;

use crate::config::refusal;
use crate::endpoint::{Host, parse_host};
use crate::registers::SERVICE_PREFIX;

/// Maximum number of services. Each needs a register, and a member has 64.
const SERVICES_MAX: usize = 32;
/// Maximum length of a name: it is a label in DNS, and with a prefix the key of a register.
const NAME_MAX: usize = 56;

/// A service of this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocalService {
    /// Lower case.
    pub(crate) name: String,
    pub(crate) port: u16,
    pub(crate) check: Check,
}

/// Health check of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Check {
    /// Succeeds if a GET request returns a status from 200 to 299.
    Http { host: Host, target: String },
    /// Succeeds if a connection is accepted.
    Tcp(Host),
    /// Succeeds if a shell command exits with status 0.
    Command(String),
}

impl LocalService {
    /// Whether a name is valid in DNS, and for proxies.
    pub(crate) fn is_name(name: &str) -> bool {
        (1..=NAME_MAX).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            && !name.starts_with('-')
            && !name.ends_with('-')
    }

    pub(crate) fn new(name: &str, port: &str, check: &str) -> Result<Self, String> {
        if !Self::is_name(name) {
            let why =
                format!("a service name has at most {NAME_MAX} letters, digits and hyphens, as in web-1");
            return Err(refusal(name, why));
        }
        let port = port.parse().ok().filter(|port| *port != 0);
        let port = port.ok_or_else(|| format!("{name}: expected a port from 1 to 65535"))?;
        let check = check.parse().map_err(|why| format!("{name}: {why}"))?;
        Ok(Self { name: name.to_ascii_lowercase(), port, check })
    }

    /// Returns the key of its tag.
    pub(crate) fn tag(&self) -> String {
        format!("{SERVICE_PREFIX}{}", self.name)
    }

    /// Returns a copy without commands and URL queries, which may contain passwords.
    pub(super) fn public(&self) -> Self {
        let check = match &self.check {
            Check::Command(_) => Check::Command("...".into()),
            Check::Http { host, target } => {
                let target = target.split('?').next().unwrap_or_default().into();
                Check::Http { host: host.clone(), target }
            }
            tcp @ Check::Tcp(_) => tcp.clone(),
        };
        Self { name: self.name.clone(), port: self.port, check }
    }

    /// Adds the service to a list. Rejects duplicate names and too many services.
    pub(crate) fn add_to(self, others: &mut Vec<Self>) -> Result<(), String> {
        if others.iter().any(|other| other.name == self.name) {
            return Err(format!("two services have the name {}; rename one of them", self.name));
        }
        if others.len() == SERVICES_MAX {
            return Err(format!("a host can have at most {SERVICES_MAX} services"));
        }
        others.push(self);
        Ok(())
    }
}

impl FromStr for LocalService {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('=').and_then(|(service, check)| Some((service.split_once(':')?, check)));
        let Some(((name, port), check)) = parts else {
            let form = "expected NAME:PORT=CHECK, such as web:8080=http://localhost:8080/health";
            return Err(refusal(text, form));
        };
        Self::new(name.trim(), port.trim(), check)
    }
}

impl fmt::Display for LocalService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}={}", self.name, self.port, self.check)
    }
}

impl FromStr for Check {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let refused = |why: &str| Err(refusal(text, why));
        let is_scheme =
            |scheme: &str| !scheme.is_empty() && scheme.bytes().all(|b| b.is_ascii_alphanumeric());
        let Some((scheme, rest)) = text.split_once("://").filter(|(scheme, _)| is_scheme(scheme)) else {
            return match text {
                "" => Err("missing check, such as check = \"http://localhost:8080/health\"".into()),
                _ if text.contains(':') && parse_host(text, 0).is_ok() => {
                    refused(&format!("this is not a command; write tcp://{text}"))
                }
                _ => Ok(Self::Command(text.into())),
            };
        };
        match &*scheme.to_ascii_lowercase() {
            "http" => {
                let (host, target) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
                let target = target.split('#').next().unwrap_or_default();
                if host.contains('@') {
                    return refused(
                        "the password would be visible to others; use a command that reads it from a file",
                    );
                }
                if !target.bytes().all(|byte| byte.is_ascii_graphic()) {
                    return refused("encode spaces and non-ASCII characters of the URL, as in %20");
                }
                let host = parse_host(host, 80).map_err(|why| refusal(text, why))?;
                let slash = if target.starts_with('/') { "" } else { "/" };
                Ok(Self::Http { host, target: format!("{slash}{target}") })
            }
            "tcp" => match parse_host(rest.trim_end_matches('/'), 0).map_err(|why| refusal(text, why))? {
                Host { port: 0, .. } => refused("missing port, as in tcp://localhost:5432"),
                host => Ok(Self::Tcp(host)),
            },
            "https" => refused(
                "use a command for HTTPS, such as curl -fsS and the URL, which checks the certificate",
            ),
            _ => refused("expected http://, tcp:// or a command"),
        }
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Http { host, target } => write!(f, "http://{host}{target}"),
            Self::Tcp(host) => write!(f, "tcp://{host}"),
            Self::Command(command) => f.write_str(command),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_are_parsed_and_normalised() {
        for (text, meant) in [
            ("web:8080=http://localhost:8080/health", "web:8080=http://localhost:8080/health"),
            ("Web : 80 = HTTP://[::1]?a=b#top", "web:80=http://[::1]:80/?a=b"),
            ("db:5432=tcp://localhost:5432/", "db:5432=tcp://localhost:5432"),
            ("db:5432=pg_isready -h 10.0.0.1", "db:5432=pg_isready -h 10.0.0.1"),
            ("db:1=curl -fsS https://localhost/", "db:1=curl -fsS https://localhost/"),
        ] {
            let service: LocalService = text.parse().expect(text);
            assert_eq!(service.to_string(), meant);
            assert_eq!(meant.parse(), Ok(service));
        }
    }

    #[test]
    fn errors_suggest_a_correction() {
        for (text, why) in [
            ("web", "'web': expected NAME:PORT=CHECK, such as web:8080=http://"),
            ("web_1:80=x", "'web_1': a service name has at most 56 letters, digits and hyphens"),
            (&*format!("{}:80=x", "w".repeat(57)), "'wwww"),
            ("-a:80=x", "'-a': a service name has"),
            (":80=x", "'': a service name has"),
            ("web:0=x", "web: expected a port from 1 to 65535"),
            ("web:65536=x", "web: expected a port"),
            ("web:80=", "web: missing check"),
            ("web:80=https://a/", "web: 'https://a/': use a command for HTTPS, such as curl -fsS"),
            ("web:80=grpc://a:1", "web: 'grpc://a:1': expected http://, tcp:// or a command"),
            ("web:80=localhost:80", "web: 'localhost:80': this is not a command; write tcp://localhost:80"),
            ("web:80=tcp://a", "web: 'tcp://a': missing port"),
            ("web:80=http://u:p@a/", "web: 'http://u:p@a/': the password would be visible"),
            ("web:80=http://a/x y", "web: 'http://a/x y': encode spaces"),
            ("web:80=http://a/\r\nx: y", "web: 'http://a/\\r\\nx: y': encode spaces"),
        ] {
            let refused = text.parse::<LocalService>().expect_err(text);
            assert!(refused.starts_with(why), "{refused}");
        }
    }

    #[test]
    fn a_host_has_at_most_32_services_and_each_has_its_name() {
        let mut services = Vec::new();
        let add = |services: &mut Vec<_>, name: &str| {
            LocalService::new(name, "80", "true").expect("a service").add_to(services)
        };
        assert_eq!(add(&mut services, "web"), Ok(()));
        assert!(add(&mut services, "WEB").is_err());
        assert!((1..SERVICES_MAX).all(|n| add(&mut services, &format!("web-{n}")).is_ok()));
        assert!(add(&mut services, "last").is_err());
    }
}
