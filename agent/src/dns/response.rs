//! Parses queries and builds responses, for one query at a time and without IO.

use std::collections::BTreeMap;
use std::net::IpAddr;

use fastrand::Rng;
use simple_dns::header_buffer::{has_flags, opcode};
use simple_dns::rdata::{A, AAAA, NS, OPT, RData, SOA, SRV};
use simple_dns::{
    CLASS, Name, OPCODE, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, ResourceRecord, SimpleDnsError,
    TYPE,
};

use crate::dns::index::{DOMAIN, DnsServer, Index, Records, ServicePort, relative_name};

/// Time in seconds for which records may be cached. Short, because members come and go.
const TTL: u32 = 5;
/// Time in seconds for which the absence of records may be cached. Shorter, so that a program that starts before its
/// database finds it soon.
const NEGATIVE_TTL: u32 = 1;

const HEADER: usize = 12;
/// Maximum size of a query. Even with many EDNS options it has only a few hundred bytes.
const QUERY_MAX: usize = 4_096;
/// Minimum size of a record in bytes.
const RECORD_MIN: usize = 16;
/// Maximum size of a datagram without EDNS, and the largest one that is not fragmented on common networks.
const DATAGRAM: u16 = 512;
const DATAGRAM_MAX: u16 = 1_232;
/// Maximum size for clients whose source address may be forged. It is sufficient for one address.
const UNTRUSTED_MAX: u16 = 100;

/// Transport of a query, which limits the size of the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Udp,
    /// The source address may be forged. A short response makes the server useless for amplification attacks.
    UntrustedUdp,
    Tcp,
}

/// Returns the response to a message, or `None` if that is not a query. The seed determines the order of the records.
pub(crate) fn respond(index: &Index, message: &[u8], transport: Transport, seed: u64) -> Option<Vec<u8>> {
    let header = message.first_chunk()?;
    if has_flags(message, PacketFlag::RESPONSE).ok()? {
        return None;
    }
    // The OPT record follows the only question. A later EDNS version may give its data another layout.
    if let Some(end) = end_of_name(message).map(|end| end + 4)
        && let Some([0, 0, 41, _, _, _, version, ..]) = message.get(end..)
        && message[4..10] == [0, 1, 0, 0, 0, 0]
        && *version > 0
    {
        // One question and one additional record follow the header.
        let mut response = error_response(header, RCODE::NoError);
        (response[5], response[11]) = (1, 1);
        return Some([&*response, &message[HEADER..end], &BAD_VERSION].concat());
    }
    let response = match opcode(message) {
        Ok(OPCODE::StandardQuery) => parse(message, |query| build_response(index, query, transport, seed)),
        _ => Err(RCODE::NotImplemented),
    };
    Some(response.unwrap_or_else(|code| error_response(header, code)))
}

/// Returns a response that consists of a header.
fn error_response([id, rest, flags, ..]: &[u8; HEADER], code: RCODE) -> Vec<u8> {
    const RESPONSE: u8 = 0b1000_0000;
    /// The opcode, and whether recursion is desired.
    const COPIED: u8 = 0b0111_1001;
    let mut header = vec![0; HEADER];
    let [_, code] = u16::from(code).to_be_bytes();
    header[..4].copy_from_slice(&[*id, *rest, RESPONSE | flags & COPIED, code]);
    header
}

/// Flag of an OPT record that a response must copy (RFC 3225, section 3).
const DNSSEC_OK: u16 = 0x8000;

/// OPT record of version 0 with the extended code BADVERS (RFC 6891, section 6.1.3).
const BAD_VERSION: [u8; 11] = [0, 0, 41, 0x04, 0xd0, 1, 0, 0, 0, 0, 0];

/// Parses a query with one question, of a known class. A signed query is rejected, because its response would need a signature.
fn parse(
    message: &[u8],
    respond: impl FnOnce(&Packet<'_>) -> Result<Vec<u8>, SimpleDnsError>,
) -> Result<Vec<u8>, RCODE> {
    if message.len() > QUERY_MAX || end_of_name(message).is_none() {
        return Err(RCODE::FormatError);
    }
    let query = Packet::parse(message).map_err(|_| RCODE::FormatError)?;
    let [question] = &*query.questions else { return Err(RCODE::FormatError) };
    let is_signed = query
        .additional_records
        .iter()
        .any(|record| matches!(record.rdata, RData::TSIG(_) | RData::SIG(_) | RData::TKEY(_)));
    if is_signed || matches!(class_of(question), QCLASS::CLASS(CLASS::Unknown(_))) {
        return Err(RCODE::FormatError);
    }
    respond(&query).map_err(|_| RCODE::ServerFailure)
}

/// Returns the class without its top bit, with which a client of multicast DNS asks for a unicast response.
fn class_of(question: &Question<'_>) -> QCLASS {
    QCLASS::try_from(u16::from(question.qclass) & 0x7fff).unwrap_or(question.qclass)
}

/// Returns the end of the name in the first question. It cannot be compressed, because no other name precedes it.
fn end_of_name(message: &[u8]) -> Option<usize> {
    let mut at = HEADER;
    loop {
        match usize::from(*message.get(at)?) {
            0 => return Some(at + 1),
            len @ 1..64 => at += 1 + len,
            _ => return None,
        }
    }
}

fn build_response(
    index: &Index,
    query: &Packet<'_>,
    transport: Transport,
    seed: u64,
) -> Result<Vec<u8>, SimpleDnsError> {
    let mut reply = Packet::new_reply(query.id());
    if query.has_flags(PacketFlag::RECURSION_DESIRED) {
        reply.set_flags(PacketFlag::RECURSION_DESIRED);
    }
    *reply.opt_mut() = query.opt().map(|opt| OPT {
        opt_codes: Vec::new(),
        udp_packet_size: DATAGRAM_MAX,
        version: 0,
        flags: opt.flags & DNSSEC_OK,
    });
    reply.questions.clone_from(&query.questions);
    let size_max = match transport {
        Transport::Udp => {
            query.opt().map_or(DATAGRAM, |opt| opt.udp_packet_size.clamp(DATAGRAM, DATAGRAM_MAX))
        }
        Transport::UntrustedUdp => UNTRUSTED_MAX,
        Transport::Tcp => u16::MAX,
    };
    for question in &query.questions {
        answer_question(index, question, size_max.into(), seed, &mut reply)?;
    }
    truncate(reply, size_max.into(), transport)
}

fn answer_question<'a>(
    index: &Index,
    question: &Question<'a>,
    size_max: usize,
    seed: u64,
    reply: &mut Packet<'a>,
) -> Result<(), SimpleDnsError> {
    let name = question.qname.to_string().to_ascii_lowercase();
    let is_transfer = matches!(question.qtype, QTYPE::AXFR | QTYPE::IXFR);
    let is_internet_class = matches!(class_of(question), QCLASS::CLASS(CLASS::IN) | QCLASS::ANY);
    if relative_name(&name, DOMAIN).is_none() || is_transfer || !is_internet_class {
        *reply.rcode_mut() = RCODE::Refused;
        return Ok(());
    }
    reply.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
    if index.domains.contains(&name) {
        add_apex_records(index, question, reply)?;
    }
    match index.find(&name) {
        Some((records, domain)) => {
            let found = AnswerRecords::select(
                records,
                question.qtype,
                size_max / RECORD_MIN + 1,
                &mut Rng::with_seed(seed),
            );
            found.add_to(&question.qname, domain, reply)?;
        }
        None if index.is_partial => {
            *reply.rcode_mut() = RCODE::ServerFailure;
            return Ok(());
        }
        None => *reply.rcode_mut() = RCODE::NameError,
    }
    if reply.answers.is_empty() {
        reply.name_servers.push(record(Name::new_unchecked(DOMAIN), NEGATIVE_TTL, RData::SOA(soa())));
    }
    Ok(())
}

/// Adds the SOA and NS records of a domain, which resolvers query before they forward to it.
fn add_apex_records<'a>(
    index: &Index,
    question: &Question<'a>,
    reply: &mut Packet<'a>,
) -> Result<(), SimpleDnsError> {
    let is_requested = |of: TYPE| question.qtype == QTYPE::ANY || question.qtype == of.into();
    if is_requested(TYPE::SOA) {
        reply.answers.push(record(question.qname.clone(), TTL, RData::SOA(soa())));
    }
    if let Some(DnsServer { host, ip }) = index.server.as_ref().filter(|_| is_requested(TYPE::NS)) {
        let server = Name::new(&format!("{host}.{DOMAIN}"))?.into_owned();
        reply.answers.push(record(question.qname.clone(), TTL, RData::NS(NS(server.clone()))));
        reply.additional_records.push(record(server, TTL, address(*ip)));
    }
    Ok(())
}

/// Matching records in random order, which distributes clients over the members.
struct AnswerRecords {
    ips: Vec<IpAddr>,
    ports: Vec<ServicePort>,
}

impl AnswerRecords {
    fn select(records: &Records, kind: QTYPE, count_max: usize, rng: &mut Rng) -> Self {
        let is_requested = |of: TYPE| kind == QTYPE::ANY || kind == of.into();
        let mut ips: Vec<_> =
            records.ips.iter().copied().filter(|ip| is_requested(address(*ip).type_code())).collect();
        let mut ports: Vec<_> = records.ports.iter().filter(|_| is_requested(TYPE::SRV)).collect();
        rng.shuffle(&mut ips);
        rng.shuffle(&mut ports);
        ips.truncate(count_max);
        Self { ips, ports: ports.into_iter().take(count_max).cloned().collect() }
    }

    /// Adds the records, and for services the addresses of their hosts.
    fn add_to<'a>(
        &self,
        name: &Name<'a>,
        domain: &str,
        reply: &mut Packet<'a>,
    ) -> Result<(), SimpleDnsError> {
        reply.answers.extend(self.ips.iter().map(|ip| record(name.clone(), TTL, address(*ip))));
        let mut hosts = BTreeMap::new();
        for ServicePort { host, ip, number } in &self.ports {
            let target = Name::new(&format!("{host}.{domain}"))?.into_owned();
            hosts.insert(host, (target.clone(), *ip));
            // Some load balancers ignore hosts with a weight of 0.
            let service = SRV { priority: 0, weight: 1, port: *number, target };
            reply.answers.push(record(name.clone(), TTL, RData::SRV(service)));
        }
        let hosts = hosts.into_values().map(|(host, ip)| record(host, TTL, address(ip)));
        reply.additional_records.extend(hosts);
        Ok(())
    }
}

/// Removes records until the response fits. The flag for truncation tells clients to use TCP.
fn truncate(mut reply: Packet<'_>, size_max: usize, transport: Transport) -> Result<Vec<u8>, SimpleDnsError> {
    let mut bytes = reply.build_bytes_vec_compressed()?;
    if bytes.len() > size_max {
        reply.additional_records.clear();
        bytes = reply.build_bytes_vec_compressed()?;
    }
    while bytes.len() > size_max && !reply.answers.is_empty() {
        if transport != Transport::Tcp {
            reply.set_flags(PacketFlag::TRUNCATION);
        }
        reply.answers.truncate(reply.answers.len() * size_max / bytes.len());
        bytes = reply.build_bytes_vec_compressed()?;
    }
    Ok(bytes)
}

fn record<'a>(name: Name<'a>, ttl: u32, data: RData<'a>) -> ResourceRecord<'a> {
    ResourceRecord::new(name, CLASS::IN, ttl, data)
}

fn address(ip: IpAddr) -> RData<'static> {
    match ip {
        IpAddr::V4(ip) => RData::A(A { address: ip.into() }),
        IpAddr::V6(ip) => RData::AAAA(AAAA { address: ip.into() }),
    }
}

/// Start of authority. Only `minimum` matters, the time for which the absence of a name may be cached: there are no
/// secondary servers.
fn soa() -> SOA<'static> {
    SOA {
        mname: Name::new_unchecked(DOMAIN),
        rname: Name::new_unchecked("hostmaster.swim"),
        serial: 1,
        refresh: 3_600,
        retry: 600,
        expire: 86_400,
        minimum: NEGATIVE_TTL,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::dns::index::DnsMember;

    fn host(name: &str, ip: &str, services: &[(&str, Option<u16>)]) -> DnsMember {
        let services = services.iter().map(|&(service, port)| (service.into(), port)).collect();
        DnsMember { name: name.into(), ip: ip.parse().ok(), services }
    }

    /// Two healthy web servers, of which one has no valid host name, an unhealthy one, and one on a Unix socket.
    fn shop() -> Index {
        let hosts = [
            host("db-1", "10.0.0.1", &[("web", Some(8080)), ("db", None)]),
            host("Alice's laptop", "2001:db8::1", &[("web", Some(80))]),
            host("db-3.example.org", "10.0.0.3", &[("web", None)]),
            host("10-0-0-1", "10.0.0.4", &[("db-1.node", Some(80))]),
            host("local", "", &[("web", Some(8080))]),
        ];
        Index::new("Shop", &hosts, "db-1")
    }

    /// Returns an index of web servers with different addresses.
    fn web_servers(count: u32) -> Index {
        let hosts = (0..count).map(|number| {
            let ip = IpAddr::V4((0x0a00_0000 + number).into());
            host(&format!("web-{number}"), &ip.to_string(), &[("web", Some(8080))])
        });
        Index::new("swim", &hosts.collect::<Vec<_>>(), "web-0")
    }

    fn question(name: &str, kind: QTYPE, size_max: Option<u16>) -> Vec<u8> {
        let mut query = Packet::new_query(7);
        query.questions.push(Question::new(Name::new(name).expect(name), kind, CLASS::IN.into(), false));
        *query.opt_mut() = size_max.map(|udp_packet_size| OPT {
            opt_codes: Vec::new(),
            udp_packet_size,
            version: 0,
            flags: 0,
        });
        query.build_bytes_vec().expect("a question")
    }

    /// Returns the code of the response, and its records as text.
    fn ask(index: &Index, name: &str, kind: impl Into<QTYPE>) -> (RCODE, Vec<String>) {
        let bytes = respond(index, &question(name, kind.into(), None), Transport::Tcp, 1).expect("an answer");
        let answer = Packet::parse(&bytes).expect("it is whole");
        assert_eq!((answer.id(), answer.questions[0].qname.to_string()), (7, name.into()));
        let has_none = answer.answers.is_empty() && answer.rcode() != RCODE::Refused;
        assert_eq!(
            answer.name_servers.len(),
            usize::from(has_none),
            "the SOA record for caching the absence"
        );
        (answer.rcode(), words(&answer.answers))
    }

    fn words(records: &[ResourceRecord<'_>]) -> Vec<String> {
        let mut words: Vec<_> = records
            .iter()
            .map(|record| match &record.rdata {
                RData::A(a) => IpAddr::V4(a.address.into()).to_string(),
                RData::AAAA(aaaa) => IpAddr::V6(aaaa.address.into()).to_string(),
                RData::SRV(srv) => format!("{}:{}", srv.target, srv.port),
                RData::NS(ns) => ns.0.to_string(),
                RData::SOA(soa) => format!("{} {}", soa.mname, soa.serial),
                other => panic!("{other:?}"),
            })
            .collect();
        words.sort();
        words
    }

    fn found(answers: &[&str]) -> (RCODE, Vec<String>) {
        (RCODE::NoError, answers.iter().map(|&answer| answer.into()).collect())
    }

    #[test]
    fn a_service_resolves_to_the_members_where_it_is_healthy() {
        let shop = shop();
        for name in ["web.swim", "WEB.Swim", "web.shop.swim"] {
            assert_eq!(ask(&shop, name, TYPE::A), found(&["10.0.0.1"]), "{name}");
            assert_eq!(ask(&shop, name, TYPE::AAAA), found(&["2001:db8::1"]), "{name}");
            assert_eq!(ask(&shop, name, QTYPE::ANY), found(&["10.0.0.1", "2001:db8::1"]), "{name}");
        }
    }

    #[test]
    fn the_hosts_in_srv_records_resolve_in_the_same_domain() {
        let shop = shop();
        for domain in ["swim", "shop.swim"] {
            let [laptop, db] = ["2001-db8-0-0-0-0-0-1", "db-1"].map(|name| format!("{name}.node.{domain}"));
            let expected = [&*format!("{laptop}:80"), &format!("{db}:8080")];
            assert_eq!(ask(&shop, &format!("_web._tcp.{domain}"), TYPE::SRV), found(&expected));
            assert_eq!(ask(&shop, &laptop, TYPE::AAAA), found(&["2001:db8::1"]));
            assert_eq!(ask(&shop, &db, TYPE::A), found(&["10.0.0.1"]));
        }
    }

    #[test]
    fn a_member_resolves_by_name_and_by_address() {
        let shop = shop();
        for name in ["db-1.node.swim", "10-0-0-1.node.swim", "db-1.node.shop.swim"] {
            assert_eq!(ask(&shop, name, TYPE::A), found(&["10.0.0.1"]), "{name}");
        }
        assert_eq!(ask(&shop, "db-3.example.org.node.swim", TYPE::A), found(&["10.0.0.3"]));
    }

    #[test]
    fn a_name_without_a_matching_record_exists() {
        let shop = shop();
        for name in ["db.swim", "local.node.swim", "_db._tcp.swim"] {
            assert_eq!(ask(&shop, name, QTYPE::ANY), found(&[]), "{name}");
        }
        // Resolvers that minimize queries ask for these first.
        for name in ["swim", "shop.swim", "node.swim", "_tcp.swim", "example.org.node.swim", "org.node.swim"]
        {
            assert_eq!(ask(&shop, name, TYPE::A), found(&[]), "{name}");
        }
        assert_eq!(ask(&shop, "db-1.node.swim", TYPE::AAAA), found(&[]));
        let unknown = question("db-1.node.swim", TYPE::Unknown(1_000).into(), None);
        assert_eq!(code_of(&unknown), RCODE::NoError);
        for name in ["wb.swim", "db-2.node.swim", "web.other.swim", "_web._udp.swim", "web.node.swim"] {
            assert_eq!(ask(&shop, name, TYPE::A), (RCODE::NameError, Vec::new()), "{name}");
        }
    }

    #[test]
    fn a_domain_has_ns_and_soa_records_for_forwarding() {
        let shop = shop();
        for name in ["swim", "shop.swim"] {
            assert_eq!(ask(&shop, name, TYPE::NS), found(&["db-1.node.swim"]));
            assert_eq!(ask(&shop, name, TYPE::SOA), found(&["swim 1"]));
        }
        assert_eq!(ask(&shop, "node.swim", TYPE::NS), found(&[]));
    }

    fn code_of(query: &[u8]) -> RCODE {
        let response = respond(&shop(), query, Transport::Tcp, 1).expect("an answer");
        u16::from(response[3] & 15).into()
    }

    #[test]
    fn the_unicast_bit_of_a_class_is_ignored_and_an_unknown_class_is_rejected() {
        let whole = question("web.swim", TYPE::A.into(), None);
        let with_class = |class: u16| code_of(&[&whole[..whole.len() - 2], &class.to_be_bytes()].concat());
        assert_eq!([0x8001, 0x80ff].map(with_class), [RCODE::NoError; 2]);
        assert_eq!([3, 77].map(with_class), [RCODE::Refused, RCODE::FormatError]);
    }

    #[test]
    fn a_signed_query_is_rejected() {
        let mut query = question("web.swim", TYPE::A.into(), None);
        // A TSIG record of class ANY. Its 17 bytes of data are an empty name, the time, and an empty signature.
        query.extend([0, 0, 250, 0, 255, 0, 0, 0, 0, 0, 17].into_iter().chain([0; 17]));
        query[11] = 1;
        assert!(Packet::parse(&query).is_ok());
        assert_eq!(code_of(&query), RCODE::FormatError);
    }

    #[test]
    fn a_later_edns_version_and_duplicate_opt_records_are_rejected() {
        let whole = question("web.swim", TYPE::A.into(), Some(1_232));
        let mut newer = whole.clone();
        // The last eleven bytes are the record: a name, a type, a size, a code, a version, flags and a length.
        newer[whole.len() - 5] = 1;
        let response = respond(&shop(), &newer, Transport::Udp, 1).expect("an answer");
        assert_eq!(response[response.len() - 11..], BAD_VERSION, "the code is 16, and 0 is known");
        let mut twice = [&*whole, &whole[whole.len() - 11..]].concat();
        twice[11] = 2;
        let response = respond(&shop(), &twice, Transport::Udp, 1).expect("an answer");
        assert_eq!(RCODE::from(u16::from(response[3] & 15)), RCODE::FormatError);
    }

    #[test]
    fn responses_to_untrusted_addresses_are_short() {
        let asked = question("web.swim", TYPE::A.into(), Some(1_232));
        let response = respond(&web_servers(30), &asked, Transport::UntrustedUdp, 1).expect("an answer");
        let is_truncated =
            Packet::parse(&response).map(|response| response.has_flags(PacketFlag::TRUNCATION));
        assert!(
            response.len() <= usize::from(UNTRUSTED_MAX)
                && is_truncated.is_ok_and(|is_truncated| is_truncated),
            "{}",
            response.len()
        );
    }

    #[test]
    fn other_domains_and_zone_transfers_are_refused() {
        for name in ["example.org", "notswim", "swim.example.org", "1.0.0.10.in-addr.arpa"] {
            assert_eq!(ask(&shop(), name, TYPE::A), (RCODE::Refused, Vec::new()), "{name}");
        }
        assert_eq!(ask(&shop(), "swim", QTYPE::AXFR), (RCODE::Refused, Vec::new()));
    }

    #[test]
    fn each_member_of_a_service_is_first_for_some_clients() {
        let servers = web_servers(4);
        let first = |seed| {
            let bytes = respond(&servers, &question("web.swim", TYPE::A.into(), None), Transport::Udp, seed);
            words(&Packet::parse(&bytes.expect("an answer")).expect("it is whole").answers[..1])
        };
        let firsts: BTreeSet<_> = (0..100).map(first).collect();
        assert_eq!(firsts.len(), 4);
    }

    #[test]
    fn a_response_that_is_too_large_loses_additional_records_first() {
        let sizes = |count, name: &str, kind: TYPE, size_max, transport| {
            let bytes = respond(&web_servers(count), &question(name, kind.into(), size_max), transport, 1)
                .expect("an answer");
            let answer = Packet::parse(&bytes).expect("it is whole");
            let is_truncated = answer.has_flags(PacketFlag::TRUNCATION);
            (bytes.len(), answer.answers.len(), answer.additional_records.len(), is_truncated)
        };
        assert!(matches!(sizes(20, "web.swim", TYPE::A, None, Transport::Udp), (_, 20, 0, false)));
        assert!(matches!(
            sizes(100, "web.swim", TYPE::A, None, Transport::Udp),
            (400..=512, 20..100, 0, true)
        ));
        assert!(matches!(sizes(70, "web.swim", TYPE::A, Some(4_096), Transport::Udp), (_, 70, 0, false)));
        assert!(matches!(
            sizes(100, "web.swim", TYPE::A, Some(4_096), Transport::Udp),
            (1_000..=1_232, _, 0, true)
        ));
        assert!(matches!(sizes(3, "_web._tcp.swim", TYPE::SRV, None, Transport::Udp), (_, 3, 3, false)));
        assert!(matches!(sizes(10, "_web._tcp.swim", TYPE::SRV, None, Transport::Udp), (_, 10, 0, false)));
        assert!(matches!(sizes(1_000, "web.swim", TYPE::A, None, Transport::Tcp), (_, 1_000, 0, false)));
        assert!(matches!(
            sizes(5_000, "web.swim", TYPE::A, None, Transport::Tcp),
            (60_000..=65_535, _, 0, false)
        ));
    }

    #[test]
    fn an_invalid_query_receives_an_error_and_a_response_nothing() {
        let shop = shop();
        let whole = question("web.swim", TYPE::A.into(), None);
        let code = |message: &[u8]| {
            let answer = respond(&shop, message, Transport::Udp, 1)?;
            assert_eq!(answer[..2], message[..2]);
            Some(RCODE::from(u16::from(answer[3] & 15)))
        };
        let with = |at: usize, byte: u8| {
            let mut message = whole.clone();
            message[at] = byte;
            message
        };
        assert_eq!(code(&whole), Some(RCODE::NoError));
        assert_eq!(code(&with(2, 0x80)), None, "a reply");
        assert_eq!(code(&with(2, 0x28)), Some(RCODE::NotImplemented), "an update");
        assert_eq!(code(&whole[..11]), None, "less than a header");
        for (message, what) in [
            (whole[..12].to_vec(), "no question"),
            (with(5, 0), "none by its own count"),
            (with(5, 2), "two, of which one is there"),
            ([&*with(5, 2), &whole[12..]].concat(), "two"),
            (with(12, 0xc0), "a name that refers to itself"),
            (with(12, 63), "a name without an end"),
            (vec![0; QUERY_MAX + 1], "too long"),
        ] {
            assert_eq!(code(&message), Some(RCODE::FormatError), "{what}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn any_message_causes_a_bounded_response_or_none(
            head in prop::collection::vec(any::<u8>(), 0..40),
            kept in 0_usize..40,
            changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
            tail in prop::collection::vec(any::<u8>(), 0..600),
            seed: u64,
        ) {
            let shop = shop();
            let mut near = question("_web._tcp.swim", TYPE::SRV.into(), Some(1_400));
            for (at, byte) in changes {
                let at = at.index(near.len());
                near[at] = byte;
            }
            near.truncate(near.len().min(kept));
            for message in [head, near.clone(), [near, tail].concat()] {
                for (transport, size_max) in [(Transport::Udp, 1_232), (Transport::Tcp, 65_535)] {
                    let answer = respond(&shop, &message, transport, seed).unwrap_or_default();
                    prop_assert!(answer.len() <= size_max);
                    prop_assert!(answer.is_empty() || answer[2] & 0x80 != 0, "it is a reply");
                }
            }
        }
    }
}
