//! Names of hosts: the files that resolvers read, and a name server as in RFC 1035.

use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;

use crate::data::Data;
use crate::disk::Content;
use crate::host::{Host, HostId};
use crate::kernel::Kernel;
use crate::random::{Random, Stream};

pub(crate) const NAME_SERVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 255, 255, 253)), 53);

const HEADER: usize = 12;
const A: [u8; 2] = [0, 1];
const AAAA: [u8; 2] = [0, 28];
const NO_SUCH_NAME: u8 = 3;

fn names(host: &Host) -> impl Iterator<Item = &String> {
    [&host.name].into_iter().chain(&host.aliases)
}

impl Kernel {
    /// Gives a new host its name, its ID and its resolver, and lets all hosts find it.
    pub(crate) fn publish_names(&mut self, new: HostId) {
        let mut random = Random::stream(self.seed, Stream::MachineId(new));
        let id = format!("{:016x}{:016x}\n", random.next(), random.next());
        let host = &mut self.hosts[new.0];
        let name = format!("{}\n", host.name);
        let resolver = format!("nameserver {}\n", NAME_SERVER.ip());
        for (path, text) in [
            ("/etc/hostname", &*name),
            ("/proc/sys/kernel/hostname", &name),
            ("/etc/machine-id", &id),
            ("/var/lib/dbus/machine-id", &id),
            ("/etc/resolv.conf", &resolver),
            // libc must not wait for the name server: it would hold locks that all hosts share.
            ("/etc/nsswitch.conf", "hosts: files\n"),
            ("/etc/host.conf", "multi on\n"),
        ] {
            let _ = host.disk.preset(Path::new(path), text.as_bytes());
        }
        host.hosts_file = host.disk.preset(Path::new("/etc/hosts"), b"").ok();

        let mut table = "127.0.0.1 localhost\n::1 localhost\n".to_owned();
        for host in &self.hosts {
            for name in names(host) {
                let _ = writeln!(table, "{} {name}\n{} {name}", host.v4, host.v6);
            }
        }
        for host in &mut self.hosts {
            if let Some(node) = host.hosts_file {
                host.disk.node(node).content = Content::File(Data::durable(table.as_bytes()));
            }
        }
    }

    /// Returns the response of the name server. None if the query is malformed.
    pub(crate) fn resolve(&self, query: &[u8]) -> Option<Vec<u8>> {
        let mut labels = Vec::new();
        let mut position = HEADER;
        while let length @ 1.. = usize::from(*query.get(position)?) {
            labels.push(query.get(position + 1..position + 1 + length)?);
            position += 1 + length;
        }
        let name = labels.join(&b'.');
        // The empty label, the type and the class end the question.
        let mut response = query.get(..position + 5)?.to_vec();
        let kind = [query[position + 1], query[position + 2]];
        let (mut exists, mut count) = (false, 0_u16);
        for host in &self.hosts {
            if names(host).any(|other| other.as_bytes().eq_ignore_ascii_case(&name)) {
                exists = true;
                let address = match kind {
                    A => &host.v4.octets()[..],
                    AAAA => &host.v6.octets()[..],
                    _ => continue,
                };
                // A pointer to the name in the question, class IN, and one second to live.
                response.extend([
                    0xc0,
                    HEADER as u8,
                    kind[0],
                    kind[1],
                    0,
                    1,
                    0,
                    0,
                    0,
                    1,
                    0,
                    address.len() as u8,
                ]);
                response.extend(address);
                count += 1;
            }
        }
        // An authoritative response, with recursion available.
        response[2] = 0x84 | query[2] & 1;
        response[3] = 0x80 | if exists { 0 } else { NO_SUCH_NAME };
        let [high, low] = count.to_be_bytes();
        response[4..HEADER].copy_from_slice(&[0, 1, high, low, 0, 0, 0, 0]);
        Some(response)
    }
}
