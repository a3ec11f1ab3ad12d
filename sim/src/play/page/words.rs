//! Describes a run in sentences.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::ops::Range;

use swim_core::{Config, State};

use super::beliefs::Learned;
use super::news::{AgreementCurve, Death, NewsTopic};
use super::packets::Mail;
use super::recorder::{LinkGroup, NodeMoment, Recording, Shape, Turn};
use crate::{Link, NodeId};

/// Maximum number of sentences of one kind. The page's table of moments has the rest.
const ALIKE_MAX: usize = 6;
/// Maximum number of pairs of groups that a sentence names.
const PAIRS_MAX: usize = 3;
/// Maximum number of groups, and of ranges of names in a group, that a sentence names.
const RUNS_MAX: usize = 8;

/// Returns one sentence for each event, in the order of time.
pub(super) fn words(recording: &Recording, deaths: &[Death], agreement: &AgreementCurve) -> Vec<String> {
    let crashes = deaths.iter().map(|death| (death.at, crash(recording, death))).collect();
    let told = [
        ("crash", "crashes", crashes),
        ("departure", "departures", departures(recording)),
        ("change of the network", "changes of the network", partitions(recording, agreement)),
        ("change of links", "changes of links", link_sentences(recording)),
    ];
    let (mut first, mut more) = (Vec::new(), Vec::new());
    for (one, many, mut sentences) in told {
        let rest = sentences.len().saturating_sub(ALIKE_MAX);
        sentences.truncate(ALIKE_MAX);
        first.append(&mut sentences);
        if rest > 0 {
            more.push(format!("{rest} more {}", if rest == 1 { one } else { many }));
        }
    }
    first.sort_by_key(|(at, _)| *at);
    let mut words = vec![boot(recording, agreement), network(recording)];
    words.extend(first.into_iter().map(|(_, sentence)| sentence));
    if !more.is_empty() {
        words.push(format!("And {}: see the table of moments.", more.join(", ")));
    }
    words.extend(mail(recording));
    words.push(mistakes(recording));
    words.push(traffic(recording));
    words
}

fn boot(recording: &Recording, agreement: &AgreementCurve) -> String {
    let starts = recording.moments.iter().filter(|moment| moment.turn == Turn::Start);
    let last = starts.map(|moment| moment.at).max().unwrap_or(0);
    let mut nodes = count(recording.nodes.len() as u64, "node");
    let clusters: BTreeSet<_> = recording.nodes.iter().map(|row| *row.cluster.as_bytes()).collect();
    if clusters.len() > 1 {
        let _ = write!(nodes, " of {} clusters", clusters.len());
    }
    let mut text =
        format!("{nodes} started within {}, with the preset {}. ", seconds(last), preset(recording));
    let _ = match agreement.complete.iter().find(|at| **at >= last) {
        Some(at) => write!(text, "All nodes knew each other after {}.", seconds(*at)),
        None => write!(text, "At no time did all nodes know each other."),
    };
    text
}

/// Returns the name of the preset. `max_events` does not count.
fn preset(recording: &Recording) -> &'static str {
    let Some(config) = &recording.config else { return "of no node" };
    let presets = [("lan", Config::lan()), ("local", Config::local()), ("wan", Config::wan())];
    let same = |preset: &mut Config| {
        preset.max_events = config.max_events;
        preset == config
    };
    presets
        .into_iter()
        .find_map(|(name, mut preset)| same(&mut preset).then_some(name))
        .unwrap_or("none, but their own numbers")
}

fn network(recording: &Recording) -> String {
    let Some((_, first)) = recording.links.first() else { return "The network was not used.".into() };
    format!("The links have {}.", link(first))
}

fn link_sentences(recording: &Recording) -> Vec<(u64, String)> {
    let sentence = |(at, text)| (at, format!("From {} on, {text}.", seconds(at)));
    link_changes(recording).into_iter().map(sentence).collect()
}

/// Describes each change of latency or loss, in the order of time.
pub(super) fn link_changes(recording: &Recording) -> Vec<(u64, String)> {
    let usual =
        recording.links.iter().skip(1).map(|(at, new)| (*at, format!("the links have {}", link(new))));
    let unusual = recording.unusual_links.iter().map(|(at, groups)| (*at, link_groups(recording, groups)));
    let mut changes: Vec<_> = usual.chain(unusual).collect();
    changes.sort_by_key(|(at, _)| *at);
    changes
}

fn link_groups(recording: &Recording, groups: &[LinkGroup]) -> String {
    if groups.is_empty() {
        return "all links are alike again".into();
    }
    let (mut texts, mut rest) = (Vec::new(), groups.iter().collect::<Vec<_>>());
    while !rest.is_empty() && texts.len() < PAIRS_MAX {
        let group = rest.remove(0);
        let (from, to) = (names(recording, &group.from), names(recording, &group.to));
        let is_reverse =
            |other: &&LinkGroup| other.from == group.to && other.to == group.from && other.link == group.link;
        let ends = match rest.iter().position(is_reverse) {
            Some(reverse) => {
                rest.remove(reverse);
                format!("between {from} and {to}")
            }
            None => format!("from {from} to {to}"),
        };
        texts.push(format!("the links {ends} have {}", link(&group.link)));
    }
    let more: usize = rest.iter().map(|group| group.from.len() * group.to.len()).sum();
    if more > 0 {
        texts.push(format!("and {} with other properties", count(more as u64, "more link")));
    }
    texts.join("; ")
}

fn link(link: &Link) -> String {
    let millis = |time: &std::time::Duration| time.as_nanos() as f64 / 1e6;
    let (shortest, longest) = (millis(link.latency.start()), millis(link.latency.end()));
    let is_constant = link.latency.start() == link.latency.end();
    let latency = if is_constant { shortest.to_string() } else { format!("{shortest} to {longest}") };
    let percent = (link.loss * 1e6).round() / 1e4;
    let loss = if link.loss > 0.0 { format!("{percent} % loss") } else { "no loss".into() };
    format!("a latency of {latency} ms one way and {loss}")
}

fn crash(recording: &Recording, death: &Death) -> String {
    let name = recording.name(death.node);
    let mut text = format!("{name} crashed at {}. ", seconds(death.at));
    let first = |told: &[(u64, NodeId)]| told.first().map(|(at, who)| (seconds(*at), *who));
    if let Some((at, who)) = first(&death.suspected) {
        let _ = write!(text, "{} suspected it first, after {at}. ", recording.name(who));
    }
    let Some((at, who)) = first(&death.declared) else {
        return match death.audience {
            0 => text + "No other node ran that could detect it.",
            _ => text + &format!("No node had declared it dead {}.", before(death)),
        };
    };
    let _ = write!(text, "{} declared it dead first, after {at}; ", recording.name(who));
    let (informed, audience) = (death.declared.len(), death.audience);
    let _ = match death.declared.last() {
        Some((all, _)) if informed >= audience => match audience {
            1 => write!(text, "it was the only one left."),
            _ => write!(text, "all {audience} others knew after {}.", seconds(*all)),
        },
        _ => write!(text, "{informed} of {audience} others knew {}.", before(death)),
    };
    text
}

fn before(death: &Death) -> String {
    match death.until {
        Some(until) => format!("when it started again {} later", seconds(until - death.at)),
        None => "by the end".into(),
    }
}

/// Describes messages and calls, if there were any.
fn mail(recording: &Recording) -> Option<String> {
    let Mail { read, missed, answered, unanswered, .. } = &recording.mail;
    let open = recording.mail.open();
    (read + missed + answered + unanswered + open > 0).then(|| {
        let open = if open > 0 { format!(", {} without an end", grouped(open)) } else { String::new() };
        format!(
            "Messages: {} read, {} missed. Calls: {} answered, {} not{open}.",
            grouped(*read),
            grouped(*missed),
            grouped(*answered),
            grouped(*unanswered)
        )
    })
}

fn departures(recording: &Recording) -> Vec<(u64, String)> {
    let leaves = recording.moments.iter().filter(|moment| moment.turn == Turn::Leave);
    leaves.map(|moment| (moment.at, departure(recording, moment.node, moment.at))).collect()
}

fn departure(recording: &Recording, node: NodeId, at: u64) -> String {
    let items =
        recording.news.items().iter().filter(|item| item.subject == node && item.topic == NewsTopic::Left);
    let others = items.flat_map(|item| &item.told).filter(|(who, told)| **who != node && **told >= at);
    let told: Vec<u64> = others.map(|(_, told)| *told).collect();
    let (name, when, heard) = (recording.name(node), seconds(at), count(told.len() as u64, "other"));
    match told.iter().max() {
        Some(last) => {
            format!("{name} left at {when}; {heard} heard of it, the last after {}.", seconds(last - at))
        }
        None => format!("{name} left at {when}; no other node heard of it."),
    }
}

fn partitions(recording: &Recording, agreement: &AgreementCurve) -> Vec<(u64, String)> {
    let ends = recording.shapes.iter().skip(1).map(|(at, _)| *at).chain([u64::MAX]);
    let spans = recording.shapes.iter().zip(ends);
    spans.map(|((at, shape), end)| (*at, partition(recording, agreement, shape, *at..end))).collect()
}

fn partition(recording: &Recording, agreement: &AgreementCurve, shape: &Shape, span: Range<u64>) -> String {
    let at = seconds(span.start);
    if !shape.is_whole() {
        let mut text = format!("At {at} the network was cut: {}.", shape_words(recording, shape));
        if shape.is_split() {
            text += " Each side continues, and declares the others dead if this lasts.";
        }
        return text;
    }
    match agreement.complete.iter().find(|agreed| span.contains(agreed)) {
        Some(agreed) => {
            format!("At {at} the network was whole again; {} later all agreed.", seconds(agreed - span.start))
        }
        None => format!("At {at} the network was whole again."),
    }
}

/// Describes which groups cannot reach each other.
pub(super) fn shape_words(recording: &Recording, shape: &Shape) -> String {
    let groups = shape.groups();
    let named = |group: u32| names(recording, &groups[group as usize]);
    let both = |a: u32, b: u32| shape.cut.contains(&(a, b)) && shape.cut.contains(&(b, a));
    if shape.is_split() {
        let told: Vec<String> = (0..).take(groups.len().min(RUNS_MAX)).map(named).collect();
        let rest = groups.len() - told.len();
        let more = if rest > 0 { format!(" | and {rest} more groups") } else { String::new() };
        return told.join(" | ") + &more;
    }
    let mut pairs = shape.cut.iter().filter(|(a, b)| a < b || !shape.cut.contains(&(*b, *a)));
    let text = |&(a, b): &(u32, u32)| match both(a, b) {
        true => format!("{} and {} cannot hear each other", named(a), named(b)),
        false => format!("{} cannot be heard by {}", named(a), named(b)),
    };
    let texts: Vec<String> = pairs.by_ref().take(PAIRS_MAX).map(text).collect();
    match pairs.count() {
        0 => texts.join(", "),
        rest => format!("{}, and {rest} more cuts", texts.join(", ")),
    }
}

/// Lists nodes by name, and ranges by their first and last one.
fn names(recording: &Recording, nodes: &[NodeId]) -> String {
    let mut runs = nodes.chunk_by(|a, b| a.0 + 1 == b.0);
    let named = |run: &[NodeId]| match run {
        [first, _, .., last] => format!("{}…{}", recording.name(*first), recording.name(*last)),
        few => few.iter().map(|node| recording.name(*node)).collect::<Vec<_>>().join(" "),
    };
    let text = runs.by_ref().take(RUNS_MAX).map(named).collect::<Vec<_>>().join(" ");
    match runs.map(<[NodeId]>::len).sum::<usize>() {
        0 => text,
        rest => format!("{text} and {rest} more"),
    }
}

/// Describes false suspicions and false deaths.
fn mistakes(recording: &Recording) -> String {
    let (suspicions, deaths, refutes) = wrong(recording);
    if suspicions + deaths == 0 {
        return "No running node was ever suspected.".into();
    }
    let (suspicions, deaths) = (count(suspicions, "time"), count(deaths, "time"));
    let refutes = count(refutes, "time");
    format!(
        "Running nodes were suspected {suspicions} and declared dead {deaths} by others, and refuted {refutes}."
    )
}

fn wrong(recording: &Recording) -> (u64, u64, u64) {
    let mut running = vec![false; recording.nodes.len()];
    let mut moments = recording.moments.iter().peekable();
    let (mut suspicions, mut deaths, mut refutes) = (0, 0, 0);
    let mut turn = |moment: &NodeMoment, running: &mut Vec<bool>| match moment.turn {
        Turn::Start | Turn::Restart => running[moment.node.0 as usize] = true,
        Turn::Crash | Turn::Leave | Turn::Exit => running[moment.node.0 as usize] = false,
        Turn::Refute => refutes += 1,
        Turn::Unanswered => {}
    };
    for change in recording.beliefs.log() {
        while let Some(moment) = moments.next_if(|moment| moment.at <= change.at) {
            turn(moment, &mut running);
        }
        if let Learned::Of(subject, belief) = change.what
            && running[subject.0 as usize]
        {
            suspicions += u64::from(belief == Some(State::Suspect));
            deaths += u64::from(belief == Some(State::Dead));
        }
    }
    moments.for_each(|moment| turn(moment, &mut running));
    (suspicions, deaths, refutes)
}

fn traffic(recording: &Recording) -> String {
    let (packets, bytes) = recording.load.datagrams();
    let (lost, cut) = (recording.load.lost, recording.load.cut);
    let mut text = format!("The nodes sent {} datagrams, together {}.", grouped(packets), size(bytes as f64));
    if lost + cut > 0 {
        let _ = write!(text, " {} were lost, {} stopped by cuts.", grouped(lost), grouped(cut));
    }
    let streams = recording.load.stream_bytes();
    if streams > 0 {
        let _ = write!(text, " Streams carried {}.", size(streams as f64));
    }
    text
}

/// Formats microseconds as seconds.
pub(super) fn seconds(micros: u64) -> String {
    format!("{:.3} s", micros as f64 / 1e6)
}

fn size(bytes: f64) -> String {
    match bytes {
        large if large >= 1e6 => format!("{:.1} MB", large / 1e6),
        medium if medium >= 1e3 => format!("{:.1} kB", medium / 1e3),
        small => format!("{small:.0} bytes"),
    }
}

fn count(number: u64, what: &str) -> String {
    format!("{} {what}{}", grouped(number), if number == 1 { "" } else { "s" })
}

/// Formats a number with thin spaces between thousands.
pub(super) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let places = (1..=digits.len()).rev();
    digits.chars().zip(places).fold(String::new(), |mut text, (digit, place)| {
        text.push(digit);
        if place > 1 && place % 3 == 1 {
            text.push('\u{2009}');
        }
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_for_people() {
        assert_eq!(grouped(0), "0");
        assert_eq!(grouped(1_234_567), "1\u{2009}234\u{2009}567");
        assert_eq!(
            (size(999.0), size(1_500.0), size(2_500_000.0)),
            ("999 bytes".into(), "1.5 kB".into(), "2.5 MB".into())
        );
        assert_eq!(seconds(1_234_567), "1.235 s");
    }
}
