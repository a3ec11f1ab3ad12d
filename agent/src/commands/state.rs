//! `swim state`

use std::io::{self, Read as _};

use clap::Subcommand;
use serde_json::{Value, json};
use serf_rpc::{Query, Record};

use super::internal::{Responses, next_response, print_value, responses, start_query};
use super::{ClientArgs, Connection, exit_on_output_closed, table};
use crate::control::channels::{CHANGES, ChannelWrite, LIST, REMOVE, SET};
use crate::json::{object, register};
use crate::problem::{Problem, warn};
use crate::text::{assignment, printable, printable_bytes};

pub(super) const EXAMPLES: &str = "\
Examples:
  # A value that all members read, also after this node is gone
  swim state set mode read-only
  swim state get mode
  # The channels that begin with flag/, and then each change
  swim state watch flag/
  swim state remove mode
  # A default belongs to the reader; exit code 1 means that there is no value
  mode=$(swim state get mode) || { [ $? = 1 ] && mode=normal; }";

/// Maximum length of a value, in bytes.
const VALUE_MAX: usize = 512;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: StateCommand,
}

#[derive(Debug, Subcommand)]
enum StateCommand {
    /// Print the value of a channel: its exact bytes, or escaped text on a terminal
    Get(OneChannel),
    /// Set a channel; exits with 75 unless another member has the value within 5 s
    Set {
        #[command(flatten)]
        one: OneChannel,
        /// The value, at most 512 bytes
        #[arg(required_unless_present = "stdin", allow_negative_numbers = true)]
        value: Option<String>,
        /// Read the value from standard input
        #[arg(long, conflicts_with = "value")]
        stdin: bool,
    },
    /// Remove a channel
    Remove(OneChannel),
    /// List channels, with their values and the members that have set them
    List(Selection),
    /// Print all channels, and then each change
    Watch(Selection),
}

#[derive(Debug, clap::Args)]
struct OneChannel {
    /// Name of the channel, at most 58 bytes
    channel: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
struct Selection {
    /// Only channels that begin with this text
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// A write to a channel, as the node reports it.
struct Written {
    channel: String,
    writer: String,
    /// `None` after a removal.
    value: Option<Vec<u8>>,
}

/// The channels with a prefix.
struct Listing {
    found: Vec<Written>,
    /// Why the node may lack some, or have outdated values.
    doubt: Option<String>,
}

impl Written {
    fn decode(writer: String, record: &Record) -> Result<Self, Problem> {
        let (channel, value): ChannelWrite =
            record.msgpack().map_err(|error| Problem::failed(error.to_string()))?;
        Ok(Self { channel, writer, value })
    }

    fn json(&self) -> Value {
        register(object(json!({"channel": self.channel, "writer": self.writer})), self.value.as_deref())
            .into()
    }
}

pub(super) fn run(args: &Args) -> Result<(), Problem> {
    match &args.what {
        StateCommand::Get(one) => get(one),
        StateCommand::Set { one, value: Some(value), .. } => write(one, Some(value.as_bytes())),
        StateCommand::Set { one, value: None, .. } => write(one, Some(&read_input()?)),
        StateCommand::Remove(one) => write(one, None),
        StateCommand::List(selection) => list(selection),
        StateCommand::Watch(selection) => watch(selection),
    }
}

fn get(OneChannel { channel, client }: &OneChannel) -> Result<(), Problem> {
    let name = printable(channel);
    let unknown =
        |why: &str| Problem::try_later(format!("cannot know whether the state channel {name} exists: {why}"));
    let Listing { mut found, doubt } = match read_all(client, channel) {
        Err(Problem::Failed(why)) => return Err(unknown(&why)),
        listing => listing?,
    };
    found.retain(|written| written.channel == *channel);
    match (found.first(), doubt) {
        (Some(written), doubt) => {
            doubt.inspect(|why| warn(why));
            print_value(client, written.value.as_deref().unwrap_or_default(), || written.json())
        }
        (None, Some(why)) => Err(unknown(&why)),
        (None, None) => {
            Err(Problem::failed(format!("there is no state channel {name}; `swim state list` lists all")))
        }
    }
}

fn write(OneChannel { channel, client }: &OneChannel, value: Option<&[u8]>) -> Result<(), Problem> {
    let mut node = match value {
        Some(value) => query(client, SET, &[channel.as_bytes(), b"\0", value].concat())?,
        None => query(client, REMOVE, channel.as_bytes())?,
    };
    // There is no response, but a failure if no other member has the write.
    responses(&mut node)?.finish()?;
    client
        .print(|| assignment(channel, value), || register(object(json!({"channel": channel})), value).into())
}

fn list(Selection { prefix, client }: &Selection) -> Result<(), Problem> {
    let Listing { found, doubt } = read_all(client, prefix)?;
    if doubt.is_none() && found.is_empty() {
        warn("there are no such state channels; `swim state set CHANNEL VALUE` sets one");
    }
    let row = |Written { channel, writer, value }: &Written| {
        vec![printable(channel), printable(writer), printable_bytes(value.as_deref().unwrap_or_default())]
    };
    client.print(
        || table(&["CHANNEL", "WRITER", "VALUE"], &found.iter().map(row).collect::<Vec<_>>()),
        || json!({"channels": found.iter().map(Written::json).collect::<Vec<_>>()}),
    )?;
    doubt.map_or(Ok(()), |why| Err(Problem::try_later(why)))
}

/// Returns the channels whose values a member has written.
pub(super) fn written_by(client: &ClientArgs, member: &str) -> Result<Vec<String>, Problem> {
    let found = read_all(client, "")?.found.into_iter();
    Ok(found.filter(|written| written.writer == member).map(|written| written.channel).collect())
}

fn read_all(client: &ClientArgs, prefix: &str) -> Result<Listing, Problem> {
    let Responses { all, mut doubts } = responses(&mut query(client, LIST, prefix.as_bytes())?)?;
    let found = all.into_iter().map(|(writer, record)| Written::decode(writer, &record));
    Ok(Listing { found: found.collect::<Result<_, _>>()?, doubt: doubts.pop() })
}

fn watch(Selection { prefix, client }: &Selection) -> Result<(), Problem> {
    let mut node = query(client, CHANGES, prefix.as_bytes())?;
    exit_on_output_closed()?;
    while let Some(written) = next_write(&mut node)? {
        let change = assignment(&written.channel, written.value.as_deref());
        client.print(|| format!("{}: {change}", printable(&written.writer)), || written.json())?;
    }
    Ok(())
}

fn read_input() -> Result<Vec<u8>, Problem> {
    let mut bytes = Vec::new();
    let read = io::stdin().take(VALUE_MAX as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| Problem::failed(format!("cannot read standard input: {error}")))?;
    if bytes.len() > VALUE_MAX {
        return Err(Problem::failed(format!(
            "standard input exceeds {VALUE_MAX} bytes, the limit for a value; set its address or its hash instead"
        )));
    }
    Ok(bytes)
}

fn query(client: &ClientArgs, name: &str, payload: &[u8]) -> Result<Connection, Problem> {
    let mut node = client.connect()?;
    start_query(
        &mut node,
        Query { name: name.into(), payload: payload.into(), ..Query::default() },
        "show state channels",
    )?;
    Ok(node)
}

fn next_write(node: &mut Connection) -> Result<Option<Written>, Problem> {
    let Some((writer, record)) = next_response(node)? else { return Ok(None) };
    Written::decode(writer, &record).map(Some)
}
