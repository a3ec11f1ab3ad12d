//! Messages between members. In a scenario with one of these commands, members run programs that exchange messages.

use std::time::Duration;

use super::super::command::{Act, Command, Query, Repetition};
use super::super::format::NodeSet;
use super::super::parse::Problem;
use super::super::words::Words;
use super::Verb;
use crate::world::ProgramCommand;
use crate::world::program::{CallSpec, PUBLISHED, SendKind, To};

/// Maximum lengths of a message, an event and a value, in bytes.
const BYTES_MAX: u64 = 16 << 20;
const EVENT_MAX: u64 = 64 << 10;
const VALUE_MAX: u64 = 1 << 20;
/// Maximum number of messages that one command sends.
const COUNT_MAX: u32 = 100_000;
/// Length of a message by default, in bytes.
const BYTES: u64 = 100;

pub(super) const VERBS: &[Verb] = &[
    Verb::new(
        "tell NODES -> any|NODES [COUNT [of SIZE]] [every TIME]",
        "each of these sends messages, such as `10 of 1.5 MB`, without waiting for slow receivers",
        |words| {
            let nodes = words.nodes()?;
            let to = receivers(words)?;
            let (count, bytes, every) = sending(words, BYTES_MAX)?;
            let tell = |to| ProgramCommand::Send { what: SendKind::Tell(to), count, bytes, every };
            Ok(perform(nodes, to.into_iter().map(tell), Repetition::ONCE))
        },
    ),
    Verb::new(
        "publish NODES [COUNT [of SIZE]] [on N topics] [every TIME]",
        "each of these publishes messages on each topic, and waits for slow subscribers",
        |words| {
            let nodes = words.nodes()?;
            let (count, bytes) = amount(words, BYTES_MAX)?;
            let topics = words.after("on", |words| {
                let topics = words.some(PUBLISHED.into())?;
                if words.eat("topic") { Ok(topics) } else { words.need("topics").map(|()| topics) }
            })?;
            let every = every(words)?;
            let topics = (0..PUBLISHED).take(topics.unwrap_or(1) as usize);
            let publish =
                |topic| ProgramCommand::Send { what: SendKind::Publish(topic), count, bytes, every };
            Ok(perform(nodes, topics.map(publish), Repetition::ONCE))
        },
    ),
    Verb::new(
        "broadcast NODES [COUNT [of SIZE]] [every TIME]",
        "each of these broadcasts events to all members, also to those that are cut off and return",
        |words| {
            let nodes = words.nodes()?;
            let (count, bytes, every) = sending(words, EVENT_MAX)?;
            let commands = vec![ProgramCommand::Send { what: SendKind::Broadcast, count, bytes, every }];
            Ok(perform(nodes, commands, Repetition::ONCE))
        },
    ),
    Verb::new(
        "ask NODES -> any|NODES [COUNT [of SIZE]] [every TIME] [with jobs of TIME] [in N parts] [within TIME] [repeated]",
        "each of these sends requests, whose handlers take the time of the jobs; `repeated`: lost requests are sent again",
        ask,
    ),
    Verb::new(
        "client NODES",
        "they serve no requests until they restart, so other members handle their calls to `any`",
        |words| Ok(perform(words.nodes()?, [ProgramCommand::RejectRequests], Repetition::ONCE)),
    ),
    Verb::new(
        "store NODES [COUNT [of SIZE]] [every TIME] [for TIME]",
        "each of these changes its key-values, several in one write, and all others copy them; with `for`, one expires",
        |words| {
            let nodes = words.nodes()?;
            let (count, bytes, every) = sending(words, VALUE_MAX)?;
            let repetition = Repetition { count: u32::try_from(count).unwrap_or(COUNT_MAX), every };
            let lease = words.after("for", Words::duration)?;
            Ok(perform(nodes, [ProgramCommand::Store { bytes, lease }], repetition))
        },
    ),
    Verb::new(
        "read slowly NODES nothing|every TIME for TIME",
        "they read one message at each interval, or none",
        |words| {
            words.need("slowly")?;
            let nodes = words.nodes()?;
            let every = if words.eat("nothing") { None } else { Some(words.duration_after("every")?) };
            let time = words.duration_after("for")?;
            let commands = vec![ProgramCommand::ReadSlowly { every: every.unwrap_or(time), time }];
            Ok(perform(nodes, commands, Repetition::ONCE))
        },
    ),
    Verb::new(
        "watch slowly NODES every TIME for TIME",
        "they read one change of key-values at each interval",
        |words| {
            words.need("slowly")?;
            let nodes = words.nodes()?;
            words.need("every")?;
            let every = words.period()?;
            let time = words.duration_after("for")?;
            Ok(perform(nodes, [ProgramCommand::WatchSlowly { every, time }], Repetition::ONCE))
        },
    ),
    Verb::new(
        "launch NODES [cut off for TIME]",
        "starts latecomers, or nodes that have left, and the next commands reach them before their join; while they are cut \
         off, no seed responds",
        |words| {
            let nodes = words.nodes()?;
            let cut_off = words.after("cut", |words| {
                words.need("off")?;
                words.duration_after("for")
            })?;
            Ok(Command::Act(Act::Launch { nodes, cut_off }))
        },
    ),
    Verb::new(
        "flush NODES [within TIME]",
        "they wait until what they have sent and written so far has arrived, by default for 10 s",
        |words| {
            let nodes = words.nodes()?;
            let within = words.after("within", Words::duration)?.unwrap_or(Duration::from_secs(10));
            Ok(perform(nodes, [ProgramCommand::Flush(within)], Repetition::ONCE))
        },
    ),
    Verb::new("await stores NODES", "they wait until their copies of key-values have caught up", |words| {
        words.need("stores")?;
        Ok(perform(words.nodes()?, [ProgramCommand::AwaitStores], Repetition::ONCE))
    }),
    Verb::new(
        "finish NODES [within TIME]",
        "they leave as soon as they have sent their messages and their waits have ended, like scripts",
        |words| {
            let nodes = words.nodes()?;
            Ok(Command::Act(Act::Finish { nodes, within: words.after("within", Words::duration)? }))
        },
    ),
    Verb::new("messages", "prints the fate of all messages and calls of the members that run", |_| {
        Ok(Command::Ask(Query::Messages))
    }),
];

fn perform(
    nodes: NodeSet,
    commands: impl IntoIterator<Item = ProgramCommand>,
    repetition: Repetition,
) -> Command {
    Command::Act(Act::Perform { nodes, commands: commands.into_iter().collect(), repetition })
}

fn ask(words: &mut Words<'_>) -> Result<Command, Problem> {
    let nodes = words.nodes()?;
    let to = receivers(words)?;
    let (count, bytes, every) = sending(words, BYTES_MAX)?;
    let job = words.after("with", |words| {
        words.need("jobs")?;
        words.duration_after("of")
    })?;
    let job = job.unwrap_or_default();
    let parts = words.after("in", |words| {
        let parts = words.some(COUNT_MAX)?;
        words.need("parts").map(|()| parts)
    })?;
    let parts = parts.unwrap_or(0).into();
    let within = words.after("within", Words::period)?.unwrap_or(Duration::from_secs(5));
    let may_repeat = words.eat("repeated");
    let ask = |to| ProgramCommand::Ask(CallSpec { to, bytes, job, parts, within, may_repeat });
    let repetition = Repetition { count: u32::try_from(count).unwrap_or(COUNT_MAX), every };
    Ok(perform(nodes, to.into_iter().map(ask), repetition))
}

/// Reads `-> any|NODES`. Each node is one receiver, unless they are all nodes, or all but one.
fn receivers(words: &mut Words<'_>) -> Result<Vec<To>, Problem> {
    words.need("->")?;
    if words.eat("any") {
        return Ok(vec![To::Any]);
    }
    let everyone = words.everyone();
    let nodes = words.nodes()?;
    let others: Vec<_> = everyone.iter().filter(|node| !nodes.has(**node)).collect();
    Ok(match others.as_slice() {
        [] => vec![To::All],
        [but] if nodes.len() > 1 => vec![To::AllBut(but.0)],
        _ => nodes.iter().map(|node| To::One(node.0)).collect(),
    })
}

fn sending(words: &mut Words<'_>, most: u64) -> Result<(u64, u64, Duration), Problem> {
    let (count, bytes) = amount(words, most)?;
    Ok((count, bytes, every(words)?))
}

/// Reads `[COUNT [of SIZE]]`.
fn amount(words: &mut Words<'_>, most: u64) -> Result<(u64, u64), Problem> {
    if !words.peek().starts_with(|first: char| first.is_ascii_digit()) {
        return Ok((1, BYTES));
    }
    let count = words.some(COUNT_MAX)?;
    let bytes = words.after("of", |words| words.size(most))?.unwrap_or(BYTES);
    Ok((count.into(), bytes))
}

fn every(words: &mut Words<'_>) -> Result<Duration, Problem> {
    words.after("every", Words::duration).map(Option::unwrap_or_default)
}
