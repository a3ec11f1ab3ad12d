//! `swim debug`

use std::env::consts::{ARCH, OS};

use serde_json::json;
use serf_rpc::{Error, MembersFiltered};

use super::{ClientArgs, check, failed, members};
use crate::clock::today;
use crate::control::TEXTS;
use crate::problem::Problem;
use crate::text::one_line;
use crate::time::format_date;

pub(super) const EXAMPLES: &str = "\
Examples:
  # Write a file for a bug report
  swim debug > db-1.txt

The report contains names, addresses and tags of members, but no keys, tokens or commands of `on`. Read it before you \
publish it.";

/// Parts that are not available do not prevent the report.
pub(super) fn run(client: &ClientArgs) -> Result<(), Problem> {
    let mut node = client.connect()?;
    let mut report = node.report().map_err(|error| match error {
        Error::Refused(_) => "the node does not support this command".into(),
        error => failed(error).to_string(),
    });
    let from_node = TEXTS.map(|name| {
        let texts = report.as_mut().map_err(|why| why.clone());
        let text =
            texts.and_then(|texts| texts.remove(name).ok_or_else(|| "the node did not return it".into()));
        // Parts of it come from other members, and may contain control characters.
        (name, text.map(|text| text.lines().map(one_line).collect::<Vec<_>>().join("\n")))
    });
    let checked = check::check(client, None, None);
    let listed = client.connect().and_then(|mut node| members::list(&mut node, &MembersFiltered::default()));
    let from_cluster = [
        ("check", checked.map(|report| check::text(&report))),
        ("members", listed.map(|members| members::text(&members))),
    ];
    let from_cluster = from_cluster.map(|(name, text)| (name, text.map_err(|problem| problem.to_string())));
    let parts: Vec<(&str, Result<String, String>)> = from_cluster.into_iter().chain(from_node).collect();

    let version = env!("CARGO_PKG_VERSION");
    let text = || {
        // This is the operating system of the client. The node may run on another one.
        let head = format!("swim {version} on {OS} {ARCH}, {}", format_date(today()));
        let parts = parts.iter().map(|(name, text)| match text {
            Ok(text) => format!("\n--- {name}\n{text}"),
            Err(why) => format!("\n--- {name}: missing: {why}"),
        });
        [head].into_iter().chain(parts).collect::<Vec<_>>().join("\n")
    };
    let object = || {
        let (mut object, mut missing) = (json!({"version": version}), json!({}));
        for (name, text) in &parts {
            match text {
                Ok(text) => object[name] = json!(text),
                Err(why) => missing[name] = json!(why),
            }
        }
        object["missing"] = missing;
        object
    };
    client.print(text, object)
}
