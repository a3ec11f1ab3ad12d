//! Reads a trace, and replays it: passes the recorded inputs to a new node, and compares its outputs.

use std::fmt;

use postcard::{DecodeError, DeserializerError};
use serde::Deserialize;
use swim_core::{Addr, Config, Event, Identity, Instant, Key, Machine as _, Node, RestoreError};

use crate::call::{Call, Output};
use crate::encoding::{Named, Positional};
use crate::initial_state::{Header, Secrets};
use crate::record::{MAGIC, MAGIC_PREFIX, Record, VERSION};

/// A trace written by [`record`](crate::record).
#[derive(Clone, Debug)]
pub struct Trace<'a> {
    version: &'a str,
    pub(crate) config: Config,
    pub(crate) header: Header,
    pub(crate) records: Records<'a>,
    pub(crate) identity: Option<Identity>,
}

/// The error when a file cannot be read as a trace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TraceError {
    /// The file is not a trace.
    #[error("this is not a swim trace")]
    NoTrace,
    /// The trace has a newer format than this version can read.
    #[error(
        "unknown trace format: a version newer than {VERSION} has written this trace. Use that version to replay it"
    )]
    OtherFormat,
    /// The header with the initial state is truncated, corrupted, or not supported by this version.
    #[error("{}", describe_header_error(.version.as_deref()))]
    Header {
        /// Version that wrote the trace, if it is readable.
        version: Option<String>,
    },
}

/// The end of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// After a complete frame.
    Whole,
    /// The file has reached its maximum size, so the recording stopped.
    Full,
    /// Within a frame, because the process or the machine crashed.
    Torn {
        /// Position of the frame, in bytes.
        at: usize,
    },
    /// At a frame with invalid content.
    Damaged {
        /// Position of the frame, in bytes.
        at: usize,
    },
}

impl<'a> Trace<'a> {
    /// Returns whether the bytes start like a trace of any format.
    #[must_use]
    pub fn recognise(bytes: &[u8]) -> bool {
        bytes.starts_with(MAGIC_PREFIX)
    }

    /// Reads the initial state of the node.
    ///
    /// # Errors
    ///
    /// [`TraceError`], if the trace cannot be replayed at all.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, TraceError> {
        let format = match bytes.strip_prefix(MAGIC_PREFIX) {
            // The documentation of the crate lists how the formats differ.
            Some([format @ b'1'..=b'8', b'\n', ..]) => *format,
            Some(_) => return Err(TraceError::OtherFormat),
            None => return Err(TraceError::NoTrace),
        };
        let mut records = Records { bytes, at: MAGIC.len() };
        let version: &str = records.frame().map_err(|_| TraceError::Header { version: None })?;
        let start = if format == b'1' {
            records.frame().map(|(Positional(settings), header)| (*settings, header))
        } else {
            records.frame()
        };
        let (Named(config), header) =
            start.map_err(|_| TraceError::Header { version: Some(version.into()) })?;
        Ok(Self { version, config, header, records, identity: None })
    }

    /// Sets the identity for the replay of a node that had one.
    #[must_use]
    pub fn with_identity(self, identity: Identity) -> Self {
        Self { identity: Some(identity), ..self }
    }

    /// Returns the version that wrote the trace, if it is not this one. Its node may have behaved differently.
    #[must_use]
    pub fn other_version(&self) -> Option<&str> {
        (self.version != VERSION).then_some(self.version)
    }

    /// Returns the name of the node.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.header.name
    }

    /// Returns the address of the node.
    #[must_use]
    pub fn addr(&self) -> &Addr {
        &self.header.addr
    }

    /// Returns the time at which the node started.
    #[must_use]
    pub fn began(&self) -> Instant {
        Instant::from_nanos(self.header.nanos)
    }
}

/// The remaining frames of a trace.
#[derive(Clone)]
pub(crate) struct Records<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl fmt::Debug for Records<'_> {
    // Without the bytes, which contain the seed.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Records").field("at", &self.at).finish_non_exhaustive()
    }
}

impl<'a> Records<'a> {
    /// Returns the next record with its position, or the end of the trace.
    pub(crate) fn next(&mut self) -> Result<(usize, Record<'a>), Ending> {
        let at = self.at;
        Ok((at, self.frame()?))
    }

    fn frame<T: Deserialize<'a>>(&mut self) -> Result<T, Ending> {
        let at = self.at;
        let rest = &self.bytes[at..];
        if rest.is_empty() {
            return Err(Ending::Whole);
        }
        let (len, rest) = postcard::take_from_bytes::<usize>(rest).map_err(|error| match error {
            DeserializerError::Decode(DecodeError::Pop(_)) => Ending::Torn { at },
            _ => Ending::Damaged { at },
        })?;
        let (frame, rest) = rest.split_at_checked(len).ok_or(Ending::Torn { at })?;
        let value = postcard::from_bytes_exact(frame).map_err(|_| Ending::Damaged { at })?;
        self.at = self.bytes.len() - rest.len();
        Ok(value)
    }
}

fn describe_header_error(version: Option<&str>) -> String {
    match version {
        Some(version) if version != VERSION => {
            format!("version {version} wrote this trace, and version {VERSION} cannot read its header")
        }
        _ => "the header of this trace is truncated or corrupted".into(),
    }
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Whole => f.write_str("the trace is whole"),
            Self::Full => f.write_str("the trace ends because the file had reached its limit"),
            Self::Torn { at } => write!(f, "the trace is torn at byte {at}"),
            Self::Damaged { at } => write!(f, "the trace is damaged at byte {at}"),
        }
    }
}

/// A step of a replay.
#[derive(Debug)]
pub enum Seen<'a> {
    /// An input, before the node handles it.
    Call(&'a Call<'a>),
    /// An output of the node.
    Output(&'a Output),
    /// An event for the application.
    Event(&'a Event),
}

/// The result of [`Trace::replay`].
pub struct Replayed {
    /// The node after the last input.
    pub node: Node,
    /// Number of inputs.
    pub calls: u64,
    /// Time of the last input.
    pub until: Instant,
    /// The end of the trace, or the first output that differs.
    pub verdict: Result<Ending, Box<Difference>>,
}

/// The result of [`Trace::compare`].
#[non_exhaustive]
pub struct Comparison {
    /// The node after the last input.
    pub node: Node,
    /// Number of inputs.
    pub calls: u64,
    /// Time of the last input.
    pub until: Instant,
    /// The end of the trace.
    pub ending: Ending,
    /// Outputs that differ; `None` if all are equal.
    pub differences: Option<Differences>,
}

/// Outputs that differ from the trace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Differences {
    /// The first difference.
    pub first: Box<Difference>,
    /// Number of the input before it, starting at 1.
    pub call: u64,
    /// Time of that input.
    pub time: Instant,
    /// Number of further differences, most of which are consequences of the first.
    pub more: u64,
}

/// An output that differs from the trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Position of the output's frame in the file, in bytes.
    pub at: usize,
    /// Description of the last input.
    pub after: String,
    /// Output in the trace.
    pub recorded: Output,
    /// Output of the replay.
    pub replayed: Output,
}

/// The error when a trace cannot be replayed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The key with this fingerprint is missing.
    #[error("the key with the fingerprint {0} is needed")]
    NoKey(String),
    /// The identity of the node that was issued at this time, in milliseconds since 1970, is missing. See
    /// [`Trace::with_identity`].
    #[error("the identity of the node is needed: the file with `issued = {0}`")]
    NoIdentity(u64),
    /// The initial state is invalid.
    #[error("the trace contains an invalid initial state: {0}")]
    Header(String),
    /// The node cannot be created from the initial state.
    #[error("the node cannot be created from the trace: {0}")]
    Node(#[source] RestoreError),
}

impl Trace<'_> {
    /// Replays the trace with a new node, up to the first output that differs. `keys` must include all keys of the
    /// node. `watch` is called with each step and the time of its input.
    ///
    /// If the recorded node has panicked, the replay panics, too.
    ///
    /// # Errors
    ///
    /// [`ReplayError`], if a secret is missing or the initial state is invalid.
    pub fn replay(
        &self,
        keys: &[Key],
        watch: impl FnMut(Instant, &Seen<'_>),
    ) -> Result<Replayed, ReplayError> {
        let Comparison { node, calls, until, ending, differences } = self.run(keys, watch, false)?;
        let verdict = differences.map_or(Ok(ending), |differences| Err(differences.first));
        Ok(Replayed { node, calls, until, verdict })
    }

    /// Replays the whole trace, and counts all outputs that differ. Use this for another version of the node, which may
    /// behave differently without being wrong.
    ///
    /// # Errors
    ///
    /// Fails like [`replay`](Self::replay).
    pub fn compare(
        &self,
        keys: &[Key],
        watch: impl FnMut(Instant, &Seen<'_>),
    ) -> Result<Comparison, ReplayError> {
        self.run(keys, watch, true)
    }

    fn run(
        &self,
        keys: &[Key],
        mut watch: impl FnMut(Instant, &Seen<'_>),
        continue_after_difference: bool,
    ) -> Result<Comparison, ReplayError> {
        let secrets = Secrets { keys, identity: self.identity.as_ref() };
        let initial = self.header.to_initial_state(&self.config, &secrets)?;
        let (mut node, mut until, mut calls) = (initial.node().map_err(ReplayError::Node)?, initial.now, 0);
        let (mut records, mut buf, mut after) = (self.records.clone(), Vec::new(), None);
        let mut differences: Option<Differences> = None;
        let ending = loop {
            let (at, record) = match records.next() {
                Ok(next) => next,
                Err(ending) => break ending,
            };
            let recorded = match record {
                Record::Call { after: nanos, call } => {
                    until = Instant::from_nanos(until.as_nanos().wrapping_add(nanos));
                    calls += 1;
                    watch(until, &Seen::Call(&call));
                    call.apply(&mut node, until, &secrets)?;
                    after = Some(call);
                    continue;
                }
                Record::Output(recorded) => recorded,
                Record::Full => break Ending::Full,
            };
            let mut replayed = poll(&mut node, &recorded, &mut buf, |seen| watch(until, seen));
            if replayed == recorded {
                continue;
            }
            if let Some(differences) = &mut differences {
                differences.more += 1;
            } else {
                let after = after.as_ref().map_or_else(|| "the start".into(), ToString::to_string);
                let first = Box::new(Difference {
                    at,
                    after,
                    recorded: recorded.clone(),
                    replayed: replayed.clone(),
                });
                differences = Some(Differences { first, call: calls, time: until, more: 0 });
            }
            if !continue_after_difference {
                break Ending::Whole;
            }
            // The next input was recorded after the node had returned all outputs. So take all of this one's, too.
            while recorded.is_last() && !replayed.is_last() {
                replayed = poll(&mut node, &recorded, &mut buf, |seen| watch(until, seen));
            }
        };
        Ok(Comparison { node, calls, until, ending, differences })
    }
}

/// Polls the node for an event or a transmit, depending on the recorded output.
fn poll(node: &mut Node, recorded: &Output, buf: &mut Vec<u8>, mut watch: impl FnMut(&Seen<'_>)) -> Output {
    let output = match recorded {
        Output::Event { .. } | Output::NoEvent => {
            let event = node.poll_event();
            event.iter().for_each(|event| watch(&Seen::Event(event)));
            Output::of_event(event.as_ref())
        }
        _ => {
            let transmit = node.poll_transmit(buf);
            Output::of_transmit(transmit.as_ref(), buf, node.poll_timeout())
        }
    };
    watch(&Seen::Output(&output));
    output
}

impl fmt::Debug for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node: _, calls, until, ending, differences } = self;
        let mut text = f.debug_struct("Comparison");
        text.field("calls", calls).field("until", until).field("ending", ending);
        text.field("differences", differences).finish_non_exhaustive()
    }
}

impl fmt::Debug for Replayed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node: _, calls, until, verdict } = self;
        let mut text = f.debug_struct("Replayed");
        text.field("calls", calls).field("until", until).field("verdict", verdict).finish_non_exhaustive()
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, after, recorded, replayed } = self;
        write!(f, "after {after}: recorded was {recorded} (byte {at} of the trace), replayed is {replayed}")
    }
}
