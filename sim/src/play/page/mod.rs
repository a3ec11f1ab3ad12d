//! The page of a run: what happened in words and charts, and a player.
//!
//! A [`Recorder`] watches a cluster, and [`to_html`] makes a page of the recording: one file without references to
//! others, for any browser. Equal recordings give equal pages.
//!
//! ```
//! use sim::internal::page::{Recorder, Story, to_html};
//! use sim::scenario::Scenario;
//!
//! let scenario = Scenario::parse("mine", "cluster 5\nrun 10 s\ncrash n4\nrun 20 s", None).expect("a scenario");
//! let recorder = Recorder::new();
//! scenario.play(1, vec![Box::new(recorder.clone())], &mut |_| {});
//! let story = Story { title: "A crash".into(), command: "sim run crash".into(), setting: String::new(), failure: None };
//! let page = to_html(&recorder.recording(), &story);
//! assert!(page.starts_with("<!doctype html>") && page.contains("crashed at"));
//! ```
//!
//! # What it leaves out
//!
//! Of more than 40 000 datagrams the player shows a random sample. Very many changes of beliefs are shown in longer steps
//! of time. Only the first [`NODES_MAX`] nodes are recorded. The number of moments, and of updates in a chart, is limited too.
//! The page says which of these limits applied.

mod beliefs;
mod milestones;
mod news;
mod packets;
mod recorder;
mod words;

use base64ct::{Base64, Encoding as _};
use serde_json::{Value, json};

use crate::{NodeId, Violation};
use news::{AgreementCurve, Death, Item, NewsTopic};
use packets::PacketKind;
use recorder::Turn;
pub use recorder::{NODES_MAX, Recorder, Recording};

/// Maximum number of updates whose dissemination the page shows.
const NEWS_MAX: usize = 48;
/// Maximum number of moments.
const MOMENTS_MAX: usize = 4_000;
/// Maximum size of all partitions together, in numbers.
const SHAPES_MAX: usize = 200_000;
/// Maximum number of points of a curve.
const POINTS_MAX: usize = 256;

/// Description of a run, which the recording does not contain.
#[derive(Clone, Debug)]
pub struct Story {
    /// The heading.
    pub title: String,
    /// The command that writes this page.
    pub command: String,
    /// Further paragraphs, with empty lines between them.
    pub setting: String,
    /// The rule that was broken, if one was.
    pub failure: Option<Violation>,
}

// A page is one file without links, so it opens from a disk, in any browser, years later. Its scripts stay plain files here
// and are put together at compile time; its data are numbers in base 64. It checks itself when its address ends in `#check`.
const TEMPLATE: &str = include_str!("assets/page.html");
const STYLE: &str = include_str!("assets/style.css");
/// Each script uses only those before it.
const SCRIPTS: [&str; 11] = [
    include_str!("assets/theme.js"),
    include_str!("assets/data.js"),
    include_str!("assets/draw.js"),
    include_str!("assets/columns.js"),
    include_str!("assets/timeline.js"),
    include_str!("assets/rows.js"),
    include_str!("assets/charts.js"),
    include_str!("assets/player.js"),
    include_str!("assets/side.js"),
    include_str!("assets/moments.js"),
    include_str!("assets/main.js"),
];

/// Returns the page of a recording.
#[must_use]
pub fn to_html(recording: &Recording, story: &Story) -> String {
    let deaths = news::deaths(recording);
    let agreement = AgreementCurve::of(recording);
    let words = words::words(recording, &deaths, &agreement);
    let data = data(recording, story, &deaths, &agreement).to_string();
    let failure = story.failure.as_ref().map(|failure| {
        let title = if failure.is_interrupt() { "This run was interrupted." } else { "A rule was broken." };
        let text = escape(&failure.to_string());
        format!("<div class=\"failure\" role=\"alert\"><strong>{title}</strong> {text}</div>")
    });
    let parts = [
        ("title", escape(&story.title)),
        ("style", STYLE.into()),
        ("failure", failure.unwrap_or_default()),
        ("words", words.iter().map(|sentence| format!("<li>{}</li>\n", escape(sentence))).collect()),
        ("setting", setting(story)),
        ("command", escape(&story.command)),
        ("samples", escape(&samples(recording))),
        // Nothing in it may end the element that it is in.
        ("data", data.replace('<', "\\u003c")),
        ("script", SCRIPTS.concat()),
    ];
    fill(&parts)
}

/// Returns the template with its `{{part}}`s replaced. Their texts are not searched again.
fn fill(parts: &[(&str, String)]) -> String {
    let mut pieces = TEMPLATE.split("{{");
    let mut page = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (name, rest) = piece.split_once("}}").unwrap_or((piece, ""));
        page.extend(parts.iter().filter(|(part, _)| *part == name).map(|(_, text)| text.as_str()));
        page.push_str(rest);
    }
    page
}

fn setting(story: &Story) -> String {
    let paragraphs = story.setting.split("\n\n").filter(|paragraph| !paragraph.is_empty());
    paragraphs.map(|paragraph| format!("<p class=\"setting\">{}</p>\n", escape(paragraph))).collect()
}

/// Describes what the page leaves out.
fn samples(recording: &Recording) -> String {
    let mail = recording.mail.flights();
    let seen = recording.flights.seen() + mail.seen();
    let kept = (recording.flights.kept() + mail.kept()) as u64;
    let mut sentences = vec![match words::grouped(seen) {
        all if kept == seen => format!("All {all} recorded messages are in this page."),
        all => {
            format!("{} of {all} recorded messages are in this page, a random sample.", words::grouped(kept))
        }
    }];
    if recording.mail.has_programs {
        sentences.push(
            "Broadcasts, key-values and locks are not recorded as messages, and neither are messages without a certain \
             receiver that no member has read."
                .into(),
        );
    }
    if recording.mail.unfollowed > 0 {
        let count = words::grouped(recording.mail.unfollowed);
        sentences.push(format!("Messages and calls that are only counted: {count}."));
    }
    let beliefs = recording.beliefs.encode();
    sentences.push(format!("Beliefs are shown in steps of {} ms.", beliefs.step / 1_000));
    let ends = [
        ("Beliefs", beliefs.end),
        ("Updates", recording.news.full),
        ("Moments of nodes", recording.moments.get(MOMENTS_MAX).map(|moment| moment.at)),
        ("Partitions", recording.shapes.get(MOMENTS_MAX).map(|(at, _)| *at)),
        ("Figures and sentences", recording.full),
    ];
    for (what, end) in ends {
        if let Some(end) = end {
            sentences
                .push(format!("{what} are complete up to {} only: there was too much.", words::seconds(end)));
        }
    }
    if recording.nodes.len() == NODES_MAX {
        sentences.push(format!("Nodes after the first {NODES_MAX} are left out."));
    }
    sentences.join(" ")
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// Returns what the page draws, as JSON.
fn data(recording: &Recording, story: &Story, deaths: &[Death], agreement: &AgreementCurve) -> Value {
    let beliefs = recording.beliefs.encode();
    let flights = &recording.flights;
    let names: Vec<_> = recording.nodes.iter().map(|row| row.name.as_str()).collect();
    let moments = recording.moments.iter().take(MOMENTS_MAX);
    let milestones = milestones::milestones(recording, agreement);
    let listed = milestones.iter().take(MOMENTS_MAX).map(|it| json!([it.at, it.kind, it.text]));
    let lengths = [recording.moments.len(), recording.shapes.len(), milestones.len()];
    let news = news(recording);
    let step = news.len().div_ceil(NEWS_MAX).max(1);
    json!({
        "nodes": names,
        "clusters": clusters(recording),
        "end": recording.end,
        "failure": story.failure.as_ref().map(|failure| {
            json!({ "at": failure.time.as_nanos() / 1_000, "node": failure.node.0, "rule": failure.rule })
        }),
        "moments": moments.map(|moment| json!([moment.at, moment.node.0, moment.turn.name()])).collect::<Vec<_>>(),
        "milestones": listed.collect::<Vec<_>>(),
        "momentsOmitted": lengths.iter().map(|length| length.saturating_sub(MOMENTS_MAX)).sum::<usize>(),
        "shapes": shapes(recording),
        "beliefs": { "step": beliefs.step, "end": beliefs.end, "data": Base64::encode_string(&beliefs.bytes) },
        "flights": { "seen": flights.seen(), "kept": flights.kept(), "data": Base64::encode_string(&flights.encode()) },
        "mail": { "kinds": PacketKind::MAIL.map(PacketKind::name), "data": Base64::encode_string(&recording.mail.flights().encode()) },
        "load": {
            "span": recording.load.span,
            "kinds": PacketKind::ALL.map(PacketKind::name),
            "packets": recording.load.packets,
            "bytes": recording.load.bytes,
        },
        "news": news.iter().step_by(step).map(|item| spread(recording, item)).collect::<Vec<_>>(),
        "newsSeen": news.len(),
        "deaths": deaths.iter().map(death).collect::<Vec<_>>(),
        "detection": { "suspected": detection(deaths, |death| &death.suspected), "declared": detection(deaths, |death| &death.declared) },
        "agreement": agreement.curve,
    })
}

/// Returns the number of each node's cluster, in the order in which they appear.
fn clusters(recording: &Recording) -> Vec<usize> {
    let mut known = Vec::new();
    let number = |row: &recorder::NodeRow| {
        known.iter().position(|cluster| *cluster == row.cluster).unwrap_or_else(|| {
            known.push(row.cluster);
            known.len() - 1
        })
    };
    recording.nodes.iter().map(number).collect()
}

/// Returns every change of the partitions; the later ones only in words, if they are too large.
fn shapes(recording: &Recording) -> Vec<Value> {
    let mut room = SHAPES_MAX;
    let shapes = recording.shapes.iter().take(MOMENTS_MAX);
    shapes
        .map(|(at, shape)| {
            if shape.is_whole() {
                return json!({ "at": at, "whole": true });
            }
            let size = shape.group.len() + 2 * shape.cut.len();
            let fits = size <= room;
            room -= if fits { size } else { 0 };
            let (group, cut) =
                if fits { (shape.group.clone(), shape.cut.clone()) } else { Default::default() };
            let text = words::shape_words(recording, shape);
            json!({ "at": at, "whole": false, "group": group, "cut": cut, "text": text })
        })
        .collect()
}

/// Returns the updates that have spread, without those of the start.
fn news(recording: &Recording) -> Vec<&Item> {
    let last_start =
        recording.moments.iter().filter(|moment| moment.turn == Turn::Start).map(|moment| moment.at).max();
    let matters = |item: &&Item| {
        item.told.len() > 1 && (item.topic != NewsTopic::Joined || Some(item.since) > last_start)
    };
    recording.news.items().iter().filter(matters).collect()
}

/// Returns how an update spread: the times after which nodes knew it, in microseconds.
fn spread(recording: &Recording, item: &Item) -> Value {
    let mut times: Vec<u64> = item.told.values().map(|at| at - item.since).collect();
    times.sort_unstable();
    let (kind, text) = item.describe(recording);
    json!({ "kind": kind, "text": text, "since": item.since, "heard": times.len(), "times": thinned(&times) })
}

fn death(death: &Death) -> Value {
    json!({
        "node": death.node.0,
        "at": death.at,
        "until": death.until,
        "audience": death.audience,
        "suspected": death.suspected.first().map(|(at, who)| (at, who.0)),
        "declared": death.declared.first().map(|(at, who)| (at, who.0)),
        "heard": death.declared.len(),
        "last": death.declared.last().map(|(at, _)| at),
    })
}

/// Returns the times after which nodes detected a crash, in microseconds, for all crashes together.
fn detection(deaths: &[Death], told: impl Fn(&Death) -> &Vec<(u64, NodeId)>) -> Value {
    let mut times: Vec<u64> = deaths.iter().flat_map(told).map(|(at, _)| *at).collect();
    times.sort_unstable();
    let audience: usize = deaths.iter().map(|death| death.audience).sum();
    json!({ "heard": times.len(), "audience": audience, "times": thinned(&times) })
}

/// Returns as many of these sorted times as a curve needs, with the first and the last one.
fn thinned(times: &[u64]) -> Vec<u64> {
    if times.len() <= POINTS_MAX {
        return times.to_vec();
    }
    (0..POINTS_MAX).map(|place| times[place * (times.len() - 1) / (POINTS_MAX - 1)]).collect()
}

/// Appends a number as LEB128: seven bits a byte, the lowest first.
fn varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

#[cfg(test)]
mod tests {
    use super::recorder::Shape;
    use super::*;
    use crate::{Network, Seed};

    #[depth::large_test]
    fn partitions_into_very_many_groups_are_described_in_words_only() {
        let mut network = Network::new(Seed::from(1));
        (0..200).for_each(|node| network.isolate(NodeId(node)));
        let shape = Shape::of(&network, 200);
        let mut recording = Recording::default();
        recording.shapes.extend((0..4).map(|at| (at, shape.clone())));
        let told = shapes(&recording);
        let detailed = |shape: &Value| shape["cut"].as_array().is_some_and(|cut| !cut.is_empty());
        assert_eq!(told.iter().map(detailed).collect::<Vec<_>>(), [true, true, false, false]);
        assert!(
            told.iter()
                .all(|shape| shape["text"].as_str().is_some_and(|text| text.ends_with("192 more groups")))
        );
    }

    #[test]
    fn a_page_says_how_many_moments_it_omits_and_from_when() {
        let moment = |at| recorder::NodeMoment { at, node: NodeId(0), turn: Turn::Refute };
        let mut recording = Recording::default();
        recording.moments.extend((0..MOMENTS_MAX as u64).map(moment));
        assert!(!samples(&recording).contains("only"));
        recording.moments.push(moment(7_000_000));
        assert!(samples(&recording).contains("Moments of nodes are complete up to 7.000 s only"));
        let story =
            Story { title: String::new(), command: String::new(), setting: String::new(), failure: None };
        assert_eq!(data(&recording, &story, &[], &AgreementCurve::default())["momentsOmitted"], 1);
    }

    #[test]
    fn a_thinned_curve_keeps_its_ends() {
        let times: Vec<u64> = (0..10_000).collect();
        let thin = thinned(&times);
        assert_eq!((thin.len(), thin[0], thin[POINTS_MAX - 1]), (POINTS_MAX, 0, 9_999));
        assert_eq!(thinned(&[3, 4]), [3, 4]);
    }

    #[test]
    fn a_number_takes_a_byte_for_every_seven_bits() {
        for (number, bytes) in [(0, vec![0]), (127, vec![127]), (128, vec![0x80, 1]), (300, vec![0xac, 2])] {
            let mut out = Vec::new();
            varint(number, &mut out);
            assert_eq!(out, bytes);
        }
    }
}
