//! Decodes and encodes messages that were captured from the original implementations.

use interop::cbor::{self, Item};
use interop::swim_protocol::{Content, Metadata, Packet, Refusal, Secret, Source, Status};
use interop::yoton::{
    CLOSE, Greeting, HEADER, HEARTBEAT, Object, Objects, Package, Route, Router, port, slot,
};
use serde_json::Value;

fn vectors(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

/// Decodes hexadecimal digits. `7a*3` means `7a7a7a`.
fn bytes(hex: &str) -> Vec<u8> {
    if let Some((before, after)) = hex.split_once('*') {
        let (before, repeated) = before.split_at(before.len() - 2);
        let digits = after.bytes().take_while(u8::is_ascii_digit).count().min(5);
        let (times, after) = after.split_at(digits);
        return [bytes(before), bytes(repeated).repeat(times.parse().expect("a number")), bytes(after)]
            .concat();
    }
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex")).collect()
}

fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or_else(|| panic!("no text {field} in {value}"))
}

mod packets {
    use super::*;

    fn all() -> Vec<(Value, Vec<u8>)> {
        let vectors = vectors(include_str!("vectors/swim_protocol.json"));
        let packets = vectors["packets"].as_array().expect("packets");
        packets.iter().map(|packet| (packet.clone(), bytes(text(packet, "datagram")))).collect()
    }

    fn secret() -> Secret {
        Secret::new(b"secret")
    }

    #[test]
    fn every_captured_packet_is_decoded_and_unchanged_after_encoding() {
        for (vector, datagram) in all() {
            let packet = secret().open(&datagram).unwrap_or_else(|why| panic!("{}: {why:?}", vector["name"]));
            check_packet(&packet, &vector["fields"]);
            let written = secret().seal(&packet, [9; 16]);
            assert_eq!(secret().open(&written).as_ref(), Ok(&packet));
        }
    }

    fn check_packet(packet: &Packet<'_>, fields: &Value) {
        assert_eq!(packet.source.name, text(&fields["source"], "name"));
        assert_eq!(packet.source.validity.to_vec(), bytes(text(&fields["source"], "validity")));
        match &packet.content {
            Content::Ping | Content::Ack => {
                assert_eq!(fields.as_object().map(serde_json::Map::len), Some(1));
            }
            Content::PingReq { target } => assert_eq!(*target, text(fields, "target")),
            Content::GossipAck { name, clock } => {
                assert_eq!((*name, Some(*clock)), name_and_clock(fields));
            }
            Content::Gossip { name, clock, status, metadata } => {
                assert_eq!((*name, Some(*clock)), name_and_clock(fields));
                assert_eq!(format!("{status:?}").to_uppercase(), text(fields, "status"));
                assert_eq!(metadata.is_none(), fields["metadata"].is_null());
                if let (Some(metadata), Some(expected)) = (metadata, fields["metadata"].as_object()) {
                    check_metadata(metadata, expected);
                }
            }
        }
    }

    fn name_and_clock(fields: &Value) -> (&str, Option<u64>) {
        (text(fields, "name"), fields["clock"].as_u64())
    }

    fn check_metadata(metadata: &Metadata<'_>, expected: &serde_json::Map<String, Value>) {
        // The vector with the most entries has only their number.
        if let Some(count) = expected.get("<entries>") {
            return assert_eq!(Some(metadata.iter().len() as u64), count.as_u64());
        }
        assert_eq!(metadata.iter().len(), expected.len());
        for (key, value) in metadata.iter() {
            assert_eq!(value, bytes(text(&Value::Object(expected.clone()), key)));
        }
    }

    #[test]
    fn a_packet_with_another_secret_or_a_changed_byte_is_rejected() {
        for (_, datagram) in all().into_iter().filter(|(_, datagram)| datagram.len() < 300) {
            assert_eq!(Secret::new(b"other").open(&datagram), Err(Refusal::Signature));
            for at in 0..datagram.len() {
                let mut changed = datagram.clone();
                changed[at] ^= 1;
                assert!(secret().open(&changed).is_err(), "byte {at}");
                assert!(secret().open(&datagram[..at]).is_err(), "{at} bytes");
            }
        }
    }

    #[test]
    fn bytes_after_a_packet_are_ignored() {
        let packet = Packet { source: Source { name: "a:1", validity: [1; 8] }, content: Content::Ack };
        let mut datagram = secret().seal(&packet, [0; 16]);
        datagram.extend(b"more");
        assert_eq!(secret().open(&datagram), Ok(packet));
    }

    #[test]
    fn the_last_value_for_a_key_is_kept() {
        let metadata: Metadata<'_> = [("b", &b"1"[..]), ("a", b"2"), ("b", b"3")].into_iter().collect();
        assert_eq!(metadata.iter().collect::<Vec<_>>(), [("a", &b"2"[..]), ("b", b"3")]);
    }

    #[test]
    fn the_largest_clock_is_encoded_as_a_positive_number() {
        let content =
            Content::Gossip { name: "a:1", clock: u64::MAX, status: Status::Offline, metadata: None };
        let packet = Packet { source: Source { name: "a:1", validity: [1; 8] }, content };
        assert_eq!(secret().open(&secret().seal(&packet, [0; 16])), Ok(packet));
    }
}

mod calls {
    use super::*;
    use interop::cbor::{Fault, Message};

    #[test]
    fn every_captured_message_is_decoded_and_encoded_in_the_same_bytes() {
        let vectors = vectors(include_str!("vectors/cbor_rpc.json"));
        for vector in vectors["messages"].as_array().expect("messages") {
            let datagram = bytes(text(vector, "hex"));
            let message = Message::read(&datagram).unwrap_or_else(|| panic!("{}", vector["name"]));
            assert_eq!(message.encode(), datagram);
            let (value, method) = (&vector["value"], |at: usize| vector["value"][at].as_str());
            match message {
                Message::Request { id, method: called, arguments } => {
                    assert_eq!((id.to_string(), Some(called)), (value[1].to_string(), method(2)));
                    assert!(arguments.is_array());
                }
                Message::Notification { method: called, .. } => assert_eq!(Some(called), method(1)),
                Message::Response { result: Ok(result), .. } => {
                    assert_eq!(result.to_string(), value[3].to_string());
                }
                Message::Response { result: Err(fault), .. } => {
                    assert_eq!(Some(fault.message), value[2][0].as_str());
                    for (name, known) in fault.context() {
                        assert_eq!(known.to_string(), value[2][1][name].to_string().replace('"', ""));
                    }
                }
            }
        }
    }

    /// A worker of the original exits when it receives one of these.
    #[test]
    fn an_invalid_message_is_rejected() {
        let malformed: [&[u8]; 12] = [
            b"",
            b"\x05",
            b"\xf6",
            b"\x80",
            b"\x84\xf4\x01\x61m\x80",         // `false` as the type
            b"\x84\xf9\x00\x00\x01\x61m\x80", // `0.0` as the type
            b"\x84\x00\x01\x80\x80",          // an array as the method
            b"\x84\x00\x01\x61m\x05",         // a number as the arguments
            b"\x84\x00\x01\x61m\xa1\x01\x02", // a map as the arguments
            b"\x84\x00\x01\x61m\x80\x00",     // a surplus byte
            b"\x84\x00\x01\x61m\x9b\xff\xff\xff\xff\xff\xff\xff\xff", // an array of 2⁶⁴ - 1 items
            b"\x85\x00\x01\x61m\x80\x80",
        ];
        for datagram in malformed {
            assert_eq!(Message::read(datagram), None, "{datagram:02x?}");
        }
        let nested = [&b"\x84\x00\x01\x61m"[..], &[0x81; 200], &[0x80]].concat();
        assert_eq!(Message::read(&nested), None);
    }

    #[test]
    fn arrays_of_indefinite_length_and_ids_of_any_type_are_decoded() {
        let datagram = b"\x84\x00\x62id\x61m\x9f\x01\x7f\x61a\x61b\xff\xbf\x01\x02\xff\xff";
        let Some(Message::Request { id, arguments, .. }) = Message::read(datagram) else {
            panic!("a request")
        };
        assert_eq!((id.as_text(), arguments.as_bytes()), (Some("id"), &datagram[7..]));
    }

    #[test]
    fn a_fault_has_a_context_and_items_are_displayed_in_diagnostic_notation() {
        let context = cbor::context([("method", "nosuch")].into_iter());
        let context = Item::read(&context).expect("a map");
        let fault = Fault { message: "no such method exists", context };
        assert_eq!(context.to_string(), "{\"method\": \"nosuch\"}");
        assert!(fault.context().eq([("method", Item::read(b"\x66nosuch").expect("a text"))]));
        let values =
            Item::read(b"\x86\x20\xf5\xf6\xfb\x3f\xf8\x00\x00\x00\x00\x00\x00\x41\xff\x80").expect("a list");
        assert_eq!(values.to_string(), "[-1, true, null, 1.5, <<41ff>>, []]");
    }
}

mod channels {
    use super::*;

    fn all() -> Value {
        vectors(include_str!("vectors/yoton.json"))
    }

    fn number(value: &Value) -> u64 {
        value.as_u64().or_else(|| value.as_str()?.parse().ok()).expect("a number")
    }

    #[test]
    fn names_have_the_same_ports_and_slots() {
        let vectors = all();
        for (name, expected) in vectors["ports"].as_object().expect("ports") {
            assert_eq!(port(name).map(u64::from), Some(number(expected)), "{name}");
        }
        for (name, expected) in vectors["slots"].as_object().expect("slots") {
            assert_eq!(slot(name), Some(number(expected)), "{name}");
        }
        assert_eq!((slot(&"x".repeat(1001)), port(&"x".repeat(1001))), (None, None));
        assert_eq!(slot(" Chat.txt.pub-sub\n"), slot("chat.txt.pub-sub"));
    }

    #[test]
    fn greetings_and_packages_are_encoded_in_the_same_bytes() {
        let vectors = all();
        let line = bytes(text(&vectors["handshake"], "hex"));
        let greeting = Greeting { id: number(&vectors["handshake"]["id"]), process: 30581 };
        assert_eq!((Greeting::read(&line), greeting.encode().into_bytes()), (Some(greeting), line));

        let fields = &vectors["package"]["fields"];
        let package = Package {
            slot: number(&fields["slot"]),
            source: number(&fields["source_id"]),
            number: number(&fields["source_seq"]),
            to: 0,
            regarding: 0,
        };
        let encoded = bytes(text(&vectors["package"], "hex"));
        assert_eq!(package.encode(b"hello"), encoded);
        for (package, hex) in [(HEARTBEAT, "heartbeat"), (CLOSE, "close")] {
            assert_eq!(package.encode(b""), bytes(text(&vectors, hex)));
        }
        assert_eq!(encoded.first_chunk().and_then(Package::read), Some((package, 5)));
        assert_eq!(Package::read(&[0; HEADER]), None);
    }

    #[test]
    fn an_invalid_greeting_is_rejected() {
        for line in [
            "GET / HTTP/1.1\r\n",
            "YOTON!\r\n",
            "YOTON!1.2",
            "YOTON!+1.2\r\n",
            "YOTON!11112222333344445.1\r\n",
        ] {
            assert_eq!(Greeting::read(line.as_bytes()), None, "{line}");
        }
    }

    #[test]
    fn every_captured_object_is_decoded_and_encoded_in_the_same_bytes() {
        let vectors = all();
        for vector in vectors["objects"].as_array().expect("objects") {
            let encoded = bytes(text(vector, "hex"));
            let object = Object::read(&encoded).unwrap_or_else(|| panic!("{vector}"));
            let mut written = Vec::new();
            object.encode(&mut written);
            assert_eq!(written, encoded);
            check_object(object, &vector["json"]);
        }
    }

    fn check_object(object: Object<'_>, expected: &Value) {
        match object {
            Object::None => assert!(expected.is_null()),
            Object::Bool(value) => assert_eq!(expected, &Value::from(value)),
            Object::Int(value) => assert_eq!(expected, &Value::from(value)),
            Object::Float(value) => assert_eq!(expected, &Value::from(value)),
            Object::Text(value) => assert_eq!(expected, value),
            Object::List(values) | Object::Tuple(values) => {
                let expected = expected.as_array().or_else(|| expected["tuple"].as_array()).expect("a list");
                assert_eq!(values.count(), expected.len());
                values.zip(expected).for_each(|(value, expected)| check_object(value, expected));
            }
            Object::Dict(mut values) => {
                while let Some(Object::Text(key)) = values.next() {
                    check_object(values.next().expect("a value"), &expected[key]);
                }
            }
        }
    }

    #[test]
    fn an_invalid_object_is_rejected() {
        for encoded in [
            &b""[..],
            b"x",
            b"n n",
            b"b",
            b"s\x05abc",
            b"l\x02n",
            b"l\xff\xff\xff\xff\xff\xff\xff\xff\xff",
            b"nn",
        ] {
            assert_eq!(Object::read(encoded), None, "{encoded:02x?}");
        }
        assert_eq!(Objects::read(b"nn").map(Iterator::count), Some(2));
    }

    #[test]
    fn each_package_is_routed_once_even_if_a_later_one_overtook_it() {
        let mut router = Router::new(7);
        let package = |number, to| Package { slot: 9, source: 1, number, to, regarding: 0 };
        let is_new = |router: &mut Router, number| router.route(&package(number, 0)).here;
        let accepted: Vec<_> =
            [1, 3, 2, 3, 4, 70, 5, 6, 6, 200, 135, 136].map(|number| is_new(&mut router, number)).into();
        assert_eq!(accepted, [true, true, true, false, true, true, false, true, false, true, false, true]);
        assert_eq!(router.route(&package(201, 7)), Route { here: true, on: false });
        assert_eq!(router.route(&package(202, 8)), Route { here: false, on: true });
        let own = router.package(9, 0, 0);
        assert_eq!((own.number, router.route(&own)), (1, Route::default()));
        assert!(
            (0..depth::pick([100, 10_000]))
                .all(|source| router.route(&Package { source: source + 10, ..package(1, 0) }).on)
        );
    }

    #[test]
    fn lists_nested_a_million_times_do_not_overflow_the_stack() {
        let mut encoded = b"l\x01".repeat(1_000_000);
        encoded.push(b'n');
        assert!(matches!(Object::read(&encoded), Some(Object::List(_))));
    }
}
