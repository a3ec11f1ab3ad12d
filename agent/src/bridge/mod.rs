//! `swim bridge`: a node that is also a peer of another system.
//!
//! The bridges are frozen: they get fixes, and no new features.
//!
//! Several bridges may connect the same two systems. Only the oldest one forwards broadcasts, which would otherwise
//! arrive twice. The next one takes over when it is gone.

mod cbor;
mod swim_protocol;
mod yoton;

use std::time::Duration;

use clap::{Args, Subcommand};
use swim_core::{Member, Node};
use swim_talk::{
    Bytes, CallError, CallOptions, Delivery, Dest, InboxId, Message, Raw, RawResponse, RequestId,
    SubscribeOptions, Talk, Topic, TopicId,
};

use crate::adapter::Handle;
use crate::clock::Clock;
use crate::losses::Loss;
use crate::problem::Problem;
use crate::run::{self, RunArgs};

/// Heading in `--help` for the options of the other system.
const OTHER_SYSTEM: &str = "The other system";

const SWIM_PROTOCOL_EXAMPLES: &str = "\
Examples:
  # A node beside two Python members; each side sees the members of the other
  swim bridge swim-protocol --listen 10.0.0.9:2001 --peer 10.0.0.1:2001 \\
      --peer 10.0.0.2:2001 --peer-secret-file python.secret \\
      --name bridge --key-file cluster.key --join 10.0.0.5:7946

The other options are those of `swim run`.";

const CBOR_EXAMPLES: &str = "\
Examples:
  # Clients call members on port 8000, and members call `add` of a service
  swim bridge cbor --listen 0.0.0.0:8000 --service add=10.0.0.1:8000 \\
      --name bridge --key-file cluster.key --join 10.0.0.5:7946

The method add is the topic cbor/add, with the arguments and the result in CBOR. The other options are those of `swim run`.";

const YOTON_EXAMPLES: &str = "\
Examples:
  # A channel and a state that both sides share, and requests to contexts
  swim bridge yoton --connect 10.0.0.1:50000 --channel chat.txt \\
      --state-channel mode.txt --ask calc \\
      --name bridge --key-file cluster.key --join 10.0.0.5:7946

The channel chat.txt is the topic yoton/chat.txt, requests on calc are the topic yoton/calc. The other options are those of \
`swim run`.";

#[derive(Args)]
pub(crate) struct BridgeArgs {
    #[command(subcommand)]
    system: System,
}

#[derive(Subcommand)]
enum System {
    /// Members that run Python's swim-protocol 0.6.3
    #[command(after_help = SWIM_PROTOCOL_EXAMPLES)]
    SwimProtocol(Box<Side<swim_protocol::Args>>),
    /// Clients and services of CBOR-RPC (runtime.remote)
    #[command(after_help = CBOR_EXAMPLES)]
    Cbor(Box<Side<cbor::Args>>),
    /// Contexts of Yoton
    #[command(after_help = YOTON_EXAMPLES)]
    Yoton(Box<Side<yoton::Args>>),
}

#[derive(Args)]
struct Side<T: Args> {
    #[command(flatten)]
    theirs: T,
    #[command(flatten)]
    ours: RunArgs,
}

pub(crate) fn run(args: &BridgeArgs, clock: Clock) -> Result<(), Problem> {
    match &args.system {
        System::SwimProtocol(side) => run::run_with(&side.ours, clock, |settings, ours| {
            swim_protocol::start(&side.theirs, settings, ours)
        }),
        System::Cbor(side) => run::run_with(&side.ours, clock, |_, ours| cbor::start(&side.theirs, ours)),
        System::Yoton(side) => run::run_with(&side.ours, clock, |_, ours| yoton::start(&side.theirs, ours)),
    }
}

/// Publishes the id of this bridge in the other system as a register. Call this repeatedly, because a reload of the
/// settings removes the register.
fn announce(ours: &Handle, register: &str, id: &[u8]) {
    let is_announced = ours.with_node(|node| node.local().register(register) == Some(id));
    if !is_announced && let Err(error) = ours.set(register, id) {
        tracing::debug!(%error, "cannot announce the bridge");
    }
}

/// Whether this is the oldest bridge of our cluster. `is_connected` returns whether the other system has a bridge with
/// this id.
fn is_oldest(ours: &Node, register: &str, is_connected: impl Fn(&[u8]) -> bool) -> bool {
    let start = |member: &Member<'_>| (member.epoch(), member.name().id());
    let own = start(&ours.local());
    !ours.members().any(|member| start(&member) < own && member.register(register).is_some_and(&is_connected))
}

/// Sends a request with raw bytes to any member that serves the topic.
async fn request(
    ours: &Handle,
    topic: TopicId,
    body: &[u8],
    timeout: Duration,
) -> Result<Vec<u8>, CallError> {
    let (ask, body) = (CallOptions::new().timeout(timeout), Bytes::copy_from_slice(body));
    let response = ours.ask_with(Dest::Any, &raw_topic(topic), &body, ask).await?;
    Ok(response.to_vec())
}

fn raw_topic(topic: TopicId) -> Topic<Bytes, Bytes, Raw> {
    Topic::from_id(topic)
}

fn respond(ours: &Handle, request: RequestId, response: Result<Vec<u8>, CallError>) {
    let response = response.map_or_else(RawResponse::Error, |body| RawResponse::Last(body.into()));
    // Fails if the caller no longer waits.
    let _late = ours.with(|talk, now| talk.answer(now, request, response));
}

/// Messages and requests on some topics. Dropping it ends the subscription.
struct Subscription {
    ours: Handle,
    inbox: InboxId,
}

impl Subscription {
    fn new(ours: &Handle, topics: &[TopicId]) -> Result<Self, Problem> {
        let inbox = ours.with(|talk, now| talk.open(now, topics, SubscribeOptions::new()));
        let inbox = inbox.map_err(|error| Problem::usage(format!("cannot serve these names: {error}")))?;
        Ok(Self { ours: ours.clone(), inbox })
    }

    /// Waits for the next message. Returns `None` after the node has ended.
    async fn next(&self) -> Option<Message> {
        let next = |talk: &mut Talk, now| talk.next_delivery(now, self.inbox);
        loop {
            match self.ours.read(self.inbox.number(), next).await? {
                Delivery::Message(message) => return Some(message),
                Delivery::Lost(swim_talk::Loss::Missed { count, .. }) => Loss::Delivery.add(count),
                _ => {}
            }
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.ours.with(|talk, now| talk.close(now, self.inbox));
    }
}

#[cfg(test)]
mod tests {
    use swim_core::Keyring;

    use super::*;
    use crate::tasks::within;

    /// Starts the only member of a cluster.
    pub(super) fn member() -> Handle {
        let member = adapter_smol::talk::member("tests", "bridge", Keyring::plain()).bind("127.0.0.1:0");
        member.spawn().expect("a member").0
    }

    pub(super) async fn soon<T>(future: impl Future<Output = T>) -> T {
        within(Some(Duration::from_secs(60)), future).await.expect("it happens")
    }
}
