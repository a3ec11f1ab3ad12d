//! The cluster itself, time, expectations and queries.

use swim_core::{Config, State, Suite};

use super::super::command::{Act, Belief, Command, Condition, FalsePositive, Query, Timing, Wait};
use super::super::parse::Problem;
use super::super::settings::Settings;
use super::super::words::Words;
use super::Verb;

pub(super) const VERBS: &[Verb] = &[
    Verb::new(
        "cluster N [local|lan|wan] [sealed [hmac|chacha|aes]] [with SETTING VALUE, …]",
        "N nodes, n0 and so on, start within a second and join through n0 to n2; `with identities`, each has one from \
         its operator; `with latecomers 2` the last two stay down at first, `with latecomers n1 n4` these",
        cluster,
    ),
    Verb::new(
        "add N [unreachable]",
        "starts N more nodes within a second; unreachable ones advertise an address that does not lead to them",
        |words| {
            let count = words.some(u32::MAX)?;
            Ok(Command::Act(Act::Add { count, unreachable: words.eat("unreachable") }))
        },
    ),
    Verb::new(
        "at TIME COMMAND",
        "executes the command this long after the last one without `at`, if it is possible then",
        |words| {
            let after = words.duration()?;
            match (words.verb()?.read)(words)? {
                Command::Act(act) => Ok(Command::At { after, act }),
                _ => Err(Problem::Order { text: "`at` needs a command that changes something" }),
            }
        },
    ),
    Verb::new(
        "run TIME | run until TIME",
        "lets time pass; after `until`, the time counts from the start",
        run,
    ),
    Verb::new(
        "expect CONDITION [within TIME | for TIME]",
        "fails unless the condition is true now, at some moment within the time, or during all of it. `expect recovery` \
         ends all faults, and then all promises of the protocol must come true",
        expect,
    ),
    Verb::new(
        "news [of NODES]",
        "prints the changes of which applications were notified since the last command that changed something",
        |words| Ok(Command::Ask(Query::News(words.nodes_or_everyone("of")?))),
    ),
    Verb::new("members [of NODES]", "prints the states of all others that they know", |words| {
        Ok(Command::Ask(Query::Members(words.nodes_or_everyone("of")?)))
    }),
    Verb::new(
        "who believes NODES alive|suspect|dead|left|gone|unknown|banned|lossy",
        "prints the nodes that believe this of all these",
        who,
    ),
    Verb::new("registers [of NODES]", "prints their registers, with the nodes that read them", |words| {
        Ok(Command::Ask(Query::Registers(words.nodes_or_everyone("of")?)))
    }),
    Verb::new(
        "events of NODES",
        "prints every event that their applications received since the last command that changed something",
        |words| {
            words.need("of")?;
            Ok(Command::Ask(Query::Events(words.nodes()?)))
        },
    ),
    Verb::new("traffic", "prints the traffic since the last command that changed something", |_| {
        Ok(Command::Ask(Query::Traffic))
    }),
    Verb::new("drops", "prints what nodes have dropped since they started, by reason", |_| {
        Ok(Command::Ask(Query::Drops))
    }),
];

fn cluster(words: &mut Words<'_>) -> Result<Command, Problem> {
    let nodes = words.whole()?;
    let preset = if words.eat("wan") {
        Config::wan()
    } else if words.eat("local") {
        Config::local()
    } else {
        words.eat("lan");
        Config::lan()
    };
    let mut settings = Settings::new(preset);
    if words.eat("sealed") {
        settings.seal(suite(words)?.unwrap_or_default());
    }
    if words.eat("with") {
        settings.read(words)?;
    }
    words.known().settings = settings;
    Ok(Command::Cluster(nodes))
}

pub(super) fn suite(words: &mut Words<'_>) -> Result<Option<Suite>, Problem> {
    const SUITES: [(&str, Suite); 3] =
        [("hmac", Suite::HmacSha256), ("chacha", Suite::ChaCha20Poly1305), ("aes", Suite::Aes256Gcm)];
    if words.is_over() || words.peek() == "with" { Ok(None) } else { words.one_of(&SUITES).map(Some) }
}

fn run(words: &mut Words<'_>) -> Result<Command, Problem> {
    let wait = if words.eat("until") { Wait::Until(words.duration()?) } else { Wait::For(words.duration()?) };
    Ok(Command::Wait(wait))
}

fn who(words: &mut Words<'_>) -> Result<Command, Problem> {
    words.need("believes")?;
    Ok(Command::Ask(Query::Who { subjects: words.nodes()?, belief: belief(words)? }))
}

fn expect(words: &mut Words<'_>) -> Result<Command, Problem> {
    let condition = condition(words)?;
    let within = words.after("within", Words::duration)?.map(Timing::Within);
    let timing = match within {
        Some(within) => within,
        None => words.after("for", Words::duration)?.map_or(Timing::Now, Timing::For),
    };
    Ok(Command::Expect { condition, timing })
}

fn condition(words: &mut Words<'_>) -> Result<Condition, Problem> {
    for (word, condition) in [
        ("agreement", Condition::Agreement),
        ("meeting", Condition::Meeting),
        ("shutdown", Condition::Shutdown),
        ("progress", Condition::Progress),
        ("quiet", Condition::Quiet),
        ("answer", Condition::Answered(true)),
    ] {
        if words.eat(word) {
            return Ok(condition);
        }
    }
    if words.eat("recovery") {
        let first = words.nodes_or_everyone("of")?;
        let beside = words.after("beside", Words::nodes)?.unwrap_or_default();
        return Ok(Condition::Recovery { first, beside });
    }
    if words.eat("no") {
        return no(words);
    }
    if words.eat("every") {
        ["message", "read", "or", "missed"].into_iter().try_for_each(|word| words.need(word))?;
        return Ok(Condition::AllRead);
    }
    // Saved scenarios have these spellings of `no false suspicions` and `no false deaths`.
    if words.eat("nobody") {
        let except = words.after("but", Words::nodes)?.unwrap_or_default();
        let kinds = [("suspected", FalsePositive::Suspicion), ("buried", FalsePositive::Death)];
        let kind = words.one_of(&kinds)?;
        return Ok(Condition::NoFalse { kind, except });
    }
    if words.eat("traffic") {
        words.need("below")?;
        return Ok(Condition::Traffic { bytes: words.whole()? });
    }
    condition_of_nodes(words)
}

/// Reads `no answer`, `no flapping`, `no lossy members [but NODES]`, or `no false suspicions|deaths [but NODES]`.
fn no(words: &mut Words<'_>) -> Result<Condition, Problem> {
    if words.eat("flapping") {
        return Ok(Condition::NoFlapping);
    }
    if words.eat("answer") {
        return Ok(Condition::Answered(false));
    }
    let kind = if words.eat("lossy") {
        words.need("members")?;
        FalsePositive::Loss
    } else {
        words.need("false")?;
        words.one_of(&[("suspicions", FalsePositive::Suspicion), ("deaths", FalsePositive::Death)])?
    };
    let except = words.after("but", Words::nodes)?.unwrap_or_default();
    Ok(Condition::NoFalse { kind, except })
}

fn condition_of_nodes(words: &mut Words<'_>) -> Result<Condition, Problem> {
    let observers = words.nodes().map_err(|problem| match problem {
        Problem::Unexpected { .. } => words.unexpected(
            "agreement, quiet, recovery, progress, meeting, no false deaths, no false suspicions but NODES, no flapping, \
             no lossy members, traffic below N, every message read or missed, answer, no answer, or nodes",
        ),
        problem => problem,
    })?;
    if words.eat("believe") || words.eat("believes") {
        return Ok(Condition::Belief { observers, subjects: words.nodes()?, belief: belief(words)? });
    }
    if words.eat("remember") || words.eat("remembers") {
        words.need("only")?;
        return Ok(Condition::Remembers { observers, members: words.nodes()? });
    }
    if !words.eat("reads") {
        words.need("read")?;
    }
    if words.eat("state") {
        let channel = words.text("a channel")?.into();
        return Ok(Condition::ReadsState { observers, channel, value: expected_value(words)? });
    }
    let (owners, key) = (words.nodes()?, words.text("a key")?.into());
    Ok(Condition::Reads { observers, owners, key, value: expected_value(words)? })
}

/// Reads `= VALUE` or `= nothing`.
fn expected_value(words: &mut Words<'_>) -> Result<Option<String>, Problem> {
    words.need("=")?;
    Ok(if words.eat("nothing") { None } else { Some(words.text("a value")?.into()) })
}

fn belief(words: &mut Words<'_>) -> Result<Belief, Problem> {
    if words.eat("not") {
        words.need("lossy")?;
        return Ok(Belief::Lossy(false));
    }
    words.one_of(&[
        ("alive", Belief::Is(State::Alive)),
        ("suspect", Belief::Is(State::Suspect)),
        ("dead", Belief::Is(State::Dead)),
        ("left", Belief::Is(State::Left)),
        ("gone", Belief::Gone),
        ("unknown", Belief::Unknown),
        ("banned", Belief::Banned),
        ("lossy", Belief::Lossy(true)),
    ])
}
