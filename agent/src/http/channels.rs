//! `/channels`: the state channels, with their writers and ages.

use serde_json::{Value, json};
use swim_core::{Channel, Node};

use crate::http::Site;
use crate::http::request::{Request, Response, StatusCode};
use crate::json;

pub(super) fn list(site: &Site, request: &Request) -> Response {
    let mut prefix = String::new();
    for (key, value) in request.pairs() {
        match &*key {
            "prefix" => prefix = value.into(),
            _ => {
                return Response::text(
                    StatusCode::BadRequest,
                    "unknown parameter; /channels supports prefix",
                );
            }
        }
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
