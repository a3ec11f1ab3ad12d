//! Targets for files and values that people write or pass on: scenarios, traces, and credentials.

use sim::scenario::Scenario;
use swim_core::{Ban, Identity, Key, Name, OperatorKey};
use swim_talk::TraceContext;
use swim_trace::Trace;

/// A scenario is refused with a message, or is the same after it was printed and parsed again. It is not played: a
/// valid one may take hours.
#[must_use]
pub fn scenario(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    match Scenario::parse("input", &text, None) {
        Ok(scenario) => {
            let again = Scenario::parse("input", &scenario.to_string(), None).expect("it was printed");
            assert!(again.commands().map(str::trim_end).eq(scenario.commands().map(str::trim_end)));
            assert_eq!((again.nodes(), again.seed()), (scenario.nodes(), scenario.seed()));
            let _read = (scenario.title(), scenario.comment(), scenario.has_messages());
            let _resized = Scenario::parse("input", &text, Some(3)).map_err(|error| error.to_string());
            true
        }
        Err(error) => {
            assert!(!error.to_string().is_empty());
            false
        }
    }
}

/// The trace of a node is replayed to its end, or refused with a message. Returns whether a call was replayed.
#[must_use]
pub fn trace(bytes: &[u8]) -> bool {
    let compared = Trace::parse(bytes)
        .map_err(|error| error.to_string())
        .and_then(|trace| trace.compare(&[], |_, _| {}).map_err(|error| error.to_string()));
    match compared {
        Ok(comparison) => comparison.calls > 0,
        Err(error) => {
            assert!(!error.is_empty());
            false
        }
    }
}

/// The bytes are a key, a name, a credential, a trace context, or one of the short texts that `swim` parses. What has
/// a text of its own is read from that again.
#[must_use]
pub fn text(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    let _name = text.parse::<Name>().inspect(|name| assert_eq!(name.as_str().parse().as_ref(), Ok(name)));
    let accepted = [
        text.parse::<Key>().map_err(|error| error.to_string()).is_ok(),
        reparse(&text, |key: &OperatorKey| key.to_text().to_string()),
        reparse(&text, |identity: &Identity| identity.to_text().to_string()),
        reparse(&text, Ban::to_string),
        reparse(&text, TraceContext::to_string),
        agent::fuzz::text(bytes),
    ];
    accepted.contains(&true)
}

fn reparse<T: std::str::FromStr>(text: &str, print: impl Fn(&T) -> String) -> bool {
    let Ok(printed) = text.parse().map(|value| print(&value)) else { return false };
    assert_eq!(printed.parse().ok().map(|value| print(&value)), Some(printed));
    true
}
