//! `/channels`: the state channels, with their writers and ages.

use serde_json::{Value, json};
use swim_core::{Channel, Node};

use crate::control::contact::Subject;
use crate::http::Site;
use crate::http::request::{Request, Response, StatusCode};
use crate::json;

pub(super) fn list(site: &Site, request: &Request) -> Response {
    let (mut prefix, mut allows_stale) = (String::new(), false);
    for (key, value) in request.pairs() {
        match &*key {
            "prefix" => prefix = value.into(),
            "stale" if value == "true" => allows_stale = true,
            _ => {
                return Response::text(
                    StatusCode::BadRequest,
                    "unknown parameter; /channels supports prefix and stale=true",
                );
            }
        }
    }
    if !allows_stale && let Err(refusal) = site.check(Subject::Values) {
        return refusal;
    }
    let now = site.handle.now();
    // Copied first, so that the node is not locked while they are formatted.
    let channels: Vec<_> = site.handle.with_node(|node: &Node| {
        let copy = |Channel { name, writer, value, .. }| {
            let age = node.channel_age(now, name).unwrap_or_default();
            (name.to_owned(), writer.clone(), age, value.to_vec())
        };
        node.channels(&prefix).map(copy).collect()
    });
    let objects = channels.into_iter().map(|(channel, writer, age, value)| {
        let fields =
            json!({"channel": channel, "writer": writer.as_str(), "age": age.as_secs(), "bytes": value.len()});
        match site.shows_channel_values {
            true => json::with_bytes(json::object(fields), "value", &value).into(),
            false => fields,
        }
    });
    Response::json(json::text(&json!({"channels": objects.collect::<Value>()})))
}
