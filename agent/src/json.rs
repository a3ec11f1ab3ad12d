//! Formats facts and statistics as JSON objects.

use std::time::{Duration, SystemTime};

use adapter_std::status::IoStats;
use serde_json::{Map, Value, json};
use swim_core::{Entry, Fact, JoinFailure, Name, Peer, Roster, State, Stats};

use crate::registers::is_tag;
use crate::text::{escape_controls, hexadecimal};
use crate::time::format_date_millis;

/// Fields in the order of the output.
pub(crate) type Object = Map<String, Value>;

/// Returns the fields of a `json!({…})`.
pub(crate) fn object(value: Value) -> Object {
    match value {
        Value::Object(fields) => fields,
        other => Object::from_iter([("value".into(), other)]),
    }
}

/// Serializes a value in one line that is safe to show on a terminal.
pub(crate) fn text(value: &Value) -> String {
    escape_controls(&value.to_string(), |code| format!("\\u{code:04x}"))
}

/// Returns the fields `t`, in seconds since the program started, and `time`, in UTC.
pub(crate) fn stamp(date: SystemTime, time: Duration) -> Object {
    object(json!({"t": seconds(time), "time": format_date_millis(date)}))
}

/// Returns the fields of a fact. `event` is its kind.
pub(crate) fn fact(fact: &Fact) -> Object {
    let mut fields = object(json!({"event": fact.kind()}));
    match (fact.peer(), fact.member()) {
        (Some(member), _) => fields.extend(peer(member)),
        (None, Some(name)) => fields.extend(object(json!({"name": name.as_str()}))),
        (None, None) => {}
    }
    fields.extend(object(match fact {
        Fact::Suspected { by, .. } | Fact::Failed { by, .. } => json!({"by": by.as_ref().map(Name::as_str)}),
        Fact::AddressChanged { from, .. } => json!({"from": from.to_string()}),
        Fact::Updated { key, value, .. } => {
            return register(with(fields, "key", json!(**key)), value.as_deref());
        }
        Fact::HasJoined { seed } => json!({"seed": seed.to_string()}),
        Fact::JoinFailed { seed, reason, retry_in } => json!({
            "seed": seed.to_string(),
            "reason": failure(*reason),
            "retry_in": retry_in.map(seconds),
        }),
        Fact::NameClaimed { addr } | Fact::NameConflict { addr } | Fact::SelfUnreachable { addr } => {
            json!({"addr": addr.to_string()})
        }
        Fact::ZoneUnreachable { zone } | Fact::ZoneReachable { zone } => json!({"zone": **zone}),
        Fact::KeyMismatch { key, .. } => json!({"key": key.map(|key| key.to_string())}),
        Fact::Lagged { missed } => json!({"missed": missed}),
        _ => json!({}),
    }));
    fields
}

fn peer(member: &Peer) -> Object {
    object(json!({
        "name": member.name.as_str(),
        "addr": member.addr.to_string(),
        "state": state(member.state),
        "epoch": member.epoch.get(),
        "incarnation": member.incarnation.get(),
    }))
}

/// Returns all members with their registers.
pub(crate) fn roster(roster: &Roster) -> Value {
    let member = |entry: &Entry| {
        let registers = entry.registers.iter().filter(|(key, _)| is_tag(key));
        let registers = registers.map(|(key, value)| register(object(json!({"key": **key})), Some(value)));
        with(peer(&entry.peer), "registers", registers.collect())
    };
    roster.members().map(member).collect()
}

/// Adds the value of a register, like [`with_bytes`].
pub(crate) fn register(fields: Object, value: Option<&[u8]>) -> Object {
    match value {
        None => with(fields, "value", Value::Null),
        Some(bytes) => with_bytes(fields, "value", bytes),
    }
}

/// Adds bytes as the text `key`, or in hexadecimal as `{key}_hex` if they are not UTF-8.
pub(crate) fn with_bytes(fields: Object, key: &str, bytes: &[u8]) -> Object {
    match str::from_utf8(bytes) {
        Ok(text) => with(fields, key, json!(text)),
        Err(_) => with(fields, &format!("{key}_hex"), json!(hexadecimal(bytes))),
    }
}

/// Returns a duration in seconds, rounded to microseconds.
pub(crate) fn seconds(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e6).round() / 1e6
}

pub(crate) fn with(mut fields: Object, key: &str, value: Value) -> Object {
    fields.insert(key.into(), value);
    fields
}

fn state(state: State) -> &'static str {
    match state {
        State::Alive => "alive",
        State::Suspect => "suspect",
        State::Dead => "dead",
        State::Left => "left",
    }
}

fn failure(reason: JoinFailure) -> &'static str {
    match reason {
        JoinFailure::Unreachable => "unreachable",
        JoinFailure::Refused => "refused",
        JoinFailure::BadAnswer => "bad_answer",
        JoinFailure::TimedOut => "timed_out",
        JoinFailure::TooManyStreams => "too_many_streams",
        JoinFailure::NoIdentity => "no_identity",
        JoinFailure::OtherSuite => "other_suite",
        _ => "other",
    }
}

/// Returns the counters of a node. `dropped` contains only reasons that occurred.
pub(crate) fn stats(stats: &Stats, io: &IoStats) -> Value {
    let dropped: Object = stats
        .drops()
        .filter(|&(_, count)| count > 0)
        .map(|(reason, count)| (reason.as_str().replace(' ', "_"), json!(count)))
        .collect();
    json!({
        "datagrams_sent": stats.datagrams_sent,
        "datagram_bytes_sent": stats.datagram_bytes_sent,
        "datagrams_received": stats.datagrams_received,
        "datagram_bytes_received": stats.datagram_bytes_received,
        "gossip_sent": stats.gossip_sent,
        "probes": stats.probes,
        "probes_indirect": stats.probes_indirect,
        "probes_failed": stats.probes_failed,
        "refutations": stats.refutations,
        "claims_adopted": stats.claims_adopted,
        "registers_adopted": stats.registers_adopted,
        "syncs": stats.syncs,
        "dropped": dropped,
        "io": {
            "turns": io.turns,
            "send_errors": io.send_errors,
            "receive_errors": io.receive_errors,
            "accept_errors": io.accept_errors,
            "streams_opened": io.streams_opened,
            "streams_refused": io.streams_refused,
            "streams_expired": io.streams_expired,
            "streams_oversized": io.streams_oversized,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_is_not_text_is_written_in_hexadecimal() {
        let member = Name::new("bob").expect("a name");
        let written = |value: Option<&[u8]>| {
            let value = value.map(Into::into);
            Value::Object(fact(&Fact::Updated { member: member.clone(), key: "k".into(), value })).to_string()
        };
        assert_eq!(written(Some(b"v")), r#"{"event":"updated","name":"bob","key":"k","value":"v"}"#);
        assert_eq!(
            written(Some(&[0xff, 0])),
            r#"{"event":"updated","name":"bob","key":"k","value_hex":"ff00"}"#
        );
        assert_eq!(written(None), r#"{"event":"updated","name":"bob","key":"k","value":null}"#);
    }
}
