//! A running member: its registers, the other members, bans, and leaving.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use adapter_std::error::RegisterError;
use adapter_std::status::{BanOutcome, JoinStatus};
use adapter_std::talk::{Bytes, Talk, TalkConfig, member_for_tasks};
use adapter_std::{Addr, Ban, Config, Event, Fact, Identity, Key, Keyring, Name, Roster, State, epoch_now};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use swim_driver::{ChannelState, Handle, HostPort, Membership as _, needs_operator};
use swim_talk::is_reserved;

use crate::blocking;
use crate::error::{error, register, unanswered};
use crate::event_loop::{Awaitable, EventLoop, Notifier};
use crate::fork::{ForkGuard, register_member};
use crate::locks::Locks;
use crate::messages::{Messages, has_joined};
use crate::store::Store;
use crate::stream::Source;

/// Maximum time for which a read waits for the join. That ends after 4 s, unless a seed is in the middle of its response.
const JOIN_WAIT: Duration = Duration::from_secs(10);

/// A running member.
#[pyclass(frozen, module = "swim._swim")]
pub(crate) struct Member {
    handle: ForkGuard<Handle<Talk>>,
    event_loop: Arc<EventLoop>,
    /// The events since its start.
    #[pyo3(get)]
    events: Py<Source>,
    #[pyo3(get)]
    messages: Py<Messages>,
}

/// Name, address, whether the member is suspected, and registers.
type Record = (String, String, bool, Vec<(String, Octets)>);

/// Bytes that are converted to Python's `bytes`.
pub(crate) struct Octets(pub(crate) Bytes);

impl<'py> IntoPyObject<'py> for Octets {
    type Target = PyBytes;
    type Output = Bound<'py, PyBytes>;
    type Error = std::convert::Infallible;

    fn into_pyobject(self, py: Python<'py>) -> Result<Self::Output, Self::Error> {
        Ok(PyBytes::new(py, &self.0))
    }
}

#[pymethods]
impl Member {
    #[new]
    #[pyo3(signature = (notifier, cluster, name, *, keys, identity, require_identities, bind, advertise, join, zone, preset, tolerated_pause, watch_exits, max_message, backpressure_window, state_file))]
    #[allow(clippy::too_many_arguments, reason = "each is a parameter of the public function")]
    fn new(
        py: Python<'_>,
        notifier: &Notifier,
        cluster: &str,
        name: &str,
        keys: Vec<Bound<'_, PyAny>>,
        identity: Option<PathBuf>,
        require_identities: bool,
        bind: Option<String>,
        advertise: Option<String>,
        join: Vec<String>,
        zone: Option<String>,
        preset: &str,
        tolerated_pause: Option<f64>,
        watch_exits: bool,
        max_message: usize,
        backpressure_window: usize,
        state_file: Option<PathBuf>,
    ) -> PyResult<Self> {
        let mut keyring = keys.first().map(key).transpose()?.map_or(Keyring::plain(), Keyring::from);
        replace_keys(&mut keyring, &keys)?;
        let mut messages = TalkConfig::default();
        (messages.max_message, messages.long_messages) = (max_message, true);
        messages.backpressure_window = backpressure_window;
        let mut config = config(preset)?;
        if let Some(seconds) = tolerated_pause {
            config.tolerated_pause = Some(Duration::try_from_secs_f64(seconds).unwrap_or_default());
            // A program in Python cannot follow the advice of the error, which is a shorter probe interval.
            let least = (config.probe_interval * 3).as_secs();
            config.validate().map_err(|_| {
                PyValueError::new_err(format!(
                    "tolerated_pause is {seconds}: use {least} to 86400 seconds with the preset {preset}"
                ))
            })?;
        }
        if !watch_exits {
            config.watched_members = 0;
        }
        let mut builder = member_for_tasks(cluster, name, keyring).config(config).messages(messages);
        if let Some(file) = identity {
            builder = builder.identity(Identity::from_file(file).map_err(error)?);
        }
        if require_identities {
            builder = builder.require_identities();
        }
        if let Some(addr) = bind {
            builder = builder.bind(addr);
        }
        if let Some(addr) = advertise {
            builder = builder.advertise(addr);
        }
        if let Some(zone) = zone {
            builder = builder.zone(zone);
        }
        if let Some(file) = state_file {
            builder = builder.state_file(file);
        }
        let builder = join.into_iter().fold(builder, |builder, member| builder.join(member));
        let event_loop = Arc::new(EventLoop::running(py, notifier)?);
        let (handle, events) = builder.spawn().map_err(error)?;
        register_member(&handle);
        let events = Py::new(py, Source::new(&event_loop, events, |event| fact(&event)))?;
        let messages = Py::new(py, Messages::new(&handle, &event_loop))?;
        Ok(Self { handle: ForkGuard::new(handle), event_loop, events, messages })
    }

    fn address(&self) -> PyResult<String> {
        Ok(self.handle.get()?.local_addr().to_string())
    }

    fn set(&self, key: &str, value: &[u8]) -> PyResult<()> {
        self.handle.get()?.set(key, value).map_err(error)
    }

    fn remove(&self, key: &str) -> PyResult<()> {
        self.handle.get()?.remove(key).map_err(error)
    }

    fn get(&self, member: &str, key: &str) -> PyResult<Option<Octets>> {
        Ok(self.handle.get()?.get(member, key).map(|value| Octets(Bytes::copy_from_slice(value.as_ref()))))
    }

    fn members(&self) -> PyResult<Vec<Record>> {
        Ok(records(&self.handle.get()?.with_node(Roster::of)))
    }

    /// Returns the names of the members that have failed, and are not forgotten yet.
    fn failed(&self) -> PyResult<Vec<String>> {
        Ok(self.handle.get()?.with_node(|node| {
            let failed = node.departed().filter(|member| member.state() == State::Dead);
            failed.map(|member| member.name().to_string()).collect()
        }))
    }

    fn metrics(&self) -> PyResult<String> {
        Ok(self.handle.get()?.metrics())
    }

    /// Joins the members at these addresses or host names, each with its port.
    fn join(&self, py: Python<'_>, places: Vec<String>) -> PyResult<()> {
        let mut addrs = Vec::new();
        for place in &places {
            let refused = |why: String| PyValueError::new_err(format!("cannot join {place:?}: {why}"));
            let host = HostPort::parse(place, None).map_err(|why| refused(why.to_string()))?;
            addrs.extend(py.detach(|| host.resolve()).map_err(|why| refused(why.to_string()))?);
        }
        self.handle.get()?.join(&addrs);
        Ok(())
    }

    fn set_keys(&self, keys: Vec<Bound<'_, PyAny>>) -> PyResult<()> {
        let handle = self.handle.get()?;
        let mut keyring = handle.with_node(|node| node.keyring().clone());
        if keys.is_empty() || !keyring.seals() {
            return Err(PyValueError::new_err("only a restart changes between a key and none"));
        }
        replace_keys(&mut keyring, &keys)?;
        handle.with(|talk, _| talk.set_keyring(keyring));
        Ok(())
    }

    /// Ends the member without notifying the others.
    fn crash(&self) -> PyResult<()> {
        self.handle.get()?.abort();
        Ok(())
    }

    /// Returns a stream of the members: first the current ones, then again after each change.
    fn watch(&self) -> PyResult<Source> {
        Ok(Source::new(&self.event_loop, self.handle.get()?.watch(), |roster| Some(records(&roster))))
    }

    fn set_state(&self, channel: &str, value: &[u8]) -> PyResult<()> {
        self.handle.get()?.set_state(channel, value).map_err(error)
    }

    fn state(&self, channel: &str) -> PyResult<Option<Octets>> {
        Ok(self
            .handle
            .get()?
            .state(channel)
            .map(|state| Octets(Bytes::copy_from_slice(state.value.as_ref()))))
    }

    fn watch_state(&self, channel: &str) -> PyResult<Source> {
        let states = self.handle.get()?.watch_state(channel);
        Ok(Source::new(&self.event_loop, states, |state| Some(channel_record(&state))))
    }

    fn remove_state(&self, channel: &str) -> PyResult<()> {
        self.handle.get()?.remove_state(channel).map_err(error)
    }

    fn states(&self, prefix: &str) -> PyResult<Vec<ChannelRecord>> {
        Ok(self.handle.get()?.states(prefix).iter().map(channel_record).collect())
    }

    fn watch_states(&self, prefix: &str) -> PyResult<Source> {
        let states = self.handle.get()?.watch_states(prefix);
        Ok(Source::new(&self.event_loop, states, |state| Some(channel_record(&state))))
    }

    /// Opens the store of this member, unless it is open.
    fn store(&self) -> PyResult<Store> {
        Store::open(self.handle.get()?, &self.event_loop)
    }

    /// Opens locks, with a lease in seconds.
    fn locks(
        &self,
        py: Python<'_>,
        voters: Vec<String>,
        lease: f64,
        file: Option<PathBuf>,
        keep_waiting: bool,
    ) -> PyResult<Locks> {
        let mut config = adapter_std::talk::LockConfig::new(voters).lease(duration(lease)?);
        if let Some(file) = file {
            config = config.file(file);
        }
        if keep_waiting {
            config = config.keep_waiting();
        }
        Locks::open(py, self.handle.get()?, &self.event_loop, config)
    }

    /// Sends nothing to these addresses until the next call.
    fn cut_off(&self, addrs: Vec<String>) -> PyResult<()> {
        let addrs: Result<Vec<SocketAddr>, _> = addrs.iter().map(|addr| addr.parse()).collect();
        let addrs = addrs.map_err(|why| PyValueError::new_err(why.to_string()))?;
        self.handle.get()?.cut_off(addrs.into_iter().map(Addr::from));
        Ok(())
    }

    /// Bans a member with the ban in a file.
    fn ban(&self, file: PathBuf) -> PyResult<()> {
        ban(self.handle.get()?, &file)
    }

    /// Waits until this member has joined, or is the first one.
    fn joined(&self, py: Python<'_>) -> PyResult<Awaitable> {
        let handle = self.handle.get()?.clone();
        self.event_loop.wait(py, async move { handle.joined().await.map_err(error) })
    }

    /// Like `joined`, but blocks this thread.
    fn wait_for_join(&self, py: Python<'_>) -> PyResult<()> {
        let handle = self.handle.get()?;
        if has_joined(handle) {
            return Ok(());
        }
        let joined = blocking::wait(py, handle.joined(), JOIN_WAIT)?;
        joined.ok_or_else(|| unanswered("no seed has completed its response yet"))?.map_err(error)
    }

    /// Returns whether a value or a member that this one does not know really does not exist.
    fn knows_cluster(&self) -> PyResult<bool> {
        let handle = self.handle.get()?;
        Ok(!handle.is_closed() && handle.contact().knows_cluster())
    }

    /// Returns whether this member reaches others, and if not, whether any may be running.
    fn contact(&self) -> PyResult<&'static str> {
        let handle = self.handle.get()?;
        Ok(if handle.is_closed() { "ended" } else { handle.contact().as_str() })
    }

    /// Records that a silent member is known to have ended.
    fn dismiss(&self, member: &str) -> PyResult<()> {
        let member = Name::new(member).map_err(|why| error(why.into()))?.id();
        self.handle.get()?.with(|talk, now| talk.dismiss(now, member));
        Ok(())
    }

    /// Returns the share of this member's recent pings that were lost.
    fn packet_loss(&self) -> PyResult<Option<f64>> {
        Ok(self.handle.get()?.packet_loss())
    }

    /// Returns the names of the live members that report lasting packet loss.
    fn lossy_members(&self) -> PyResult<Vec<String>> {
        Ok(self.handle.get()?.lossy_members().iter().map(|peer| peer.name.to_string()).collect())
    }

    /// Returns why this member has not joined, or `None` if it has or is the first one.
    fn join_problem(&self) -> PyResult<Option<String>> {
        Ok(match self.handle.get()?.with_node(|node| node.join_status()) {
            JoinStatus::Joining { .. } => Some("no seed has responded yet".into()),
            JoinStatus::Failed(why) => Some(why.to_string()),
            _ => None,
        })
    }

    /// Leaves the cluster, in at most `seconds` if given. Returns whether all has arrived.
    fn leave(&self, py: Python<'_>, seconds: Option<f64>) -> PyResult<Awaitable> {
        let (handle, time) = (self.handle.get()?.clone(), seconds.map(duration).transpose()?);
        // Any event loop may take a queued warning, and the program may end before that one has logged it.
        swim_driver::internal::mute_leave_warning(&handle);
        self.event_loop.wait(py, async move {
            Ok(match time {
                Some(time) => handle.leave_within(time).await,
                None => handle.leave().await,
            })
        })
    }

    /// Returns what had not arrived when this member left.
    fn leave_warning(&self) -> PyResult<Option<String>> {
        Ok(self.handle.get()?.with(|member, _| member.leave_warning()))
    }

    /// Returns why this member has ended without being asked to, such as a ban.
    fn unexpected_end(&self) -> PyResult<Option<String>> {
        Ok(self.handle.get()?.with_node(|node| {
            node.ended_by().filter(|last| !matches!(last, Fact::HasLeft)).map(ToString::to_string)
        }))
    }

    /// Lets `run` await this member even if its event loop is closed. For the exit of the program.
    fn detach_from_loop(&self) {
        self.event_loop.detach();
    }
}

/// The error has the reason why a ban is not accepted, and a remedy.
fn ban(handle: &Handle<Talk>, file: &Path) -> PyResult<()> {
    let ban = Ban::from_file(file).map_err(error)?;
    let member = ban.name().as_str();
    let reason = match handle.ban(&ban) {
        BanOutcome::ShutOut | BanOutcome::Known => return Ok(()),
        BanOutcome::Outlived { issued } => match issued.saturating_sub(epoch_now().get()) {
            0 => format!(
                "{member:?} has an identity that was issued after this ban: sign a new one with: \
                 swim ban NAME --signed-by OPERATOR-KEY FILE"
            ),
            ahead => format!(
                "the identity of {member:?} was issued while the operator's clock was ahead: set that clock ahead by more than \
                 {} seconds, and sign the ban again",
                ahead.div_ceil(1000)
            ),
        },
        BanOutcome::Untrusted if handle.with_node(|node| node.has_left()) => {
            return Err(register(&RegisterError::Leaving));
        }
        BanOutcome::Untrusted if handle.with_node(|node| node.keyring().identity().is_none()) => {
            "this member has no identity, so it cannot verify the ban: start it with identity=..., or ban from a member that \
             has one"
                .into()
        }
        BanOutcome::Untrusted => "the ban was not signed by the operator who signed the identities of this cluster".into(),
        BanOutcome::Full => {
            "the maximum number of members is banned: create a new operator key, and new identities with it".into()
        }
        _ => "this member does not support bans".into(),
    };
    Err(PyValueError::new_err::<String>(reason))
}

/// Makes a keyring seal with the first of these keys, and accept only these.
fn replace_keys(keyring: &mut Keyring, keys: &[Bound<'_, PyAny>]) -> PyResult<()> {
    let refused = |why| PyValueError::new_err(format!("cannot use these keys: {why}"));
    let mut ids = Vec::new();
    for each in keys {
        let single = Keyring::from(key(each)?);
        for key in single.keys() {
            if !keyring.keys().any(|present| present.fingerprint() == key.fingerprint()) {
                keyring.install(key.clone()).map_err(refused)?;
            }
            ids.push(key.id());
        }
    }
    if let Some(&first) = ids.first() {
        keyring.use_key(first).map_err(refused)?;
    }
    let others: Vec<_> = keyring.key_ids().filter(|id| !ids.contains(id)).collect();
    others.into_iter().try_for_each(|id| keyring.remove(id).map_err(refused))
}

fn key(key: &Bound<'_, PyAny>) -> PyResult<Key> {
    if let Ok(bytes) = key.cast::<PyBytes>() {
        let bytes = bytes.as_bytes().try_into();
        let bytes = bytes.map_err(|_| {
            PyValueError::new_err("a key has 32 bytes: create one with secrets.token_bytes(32)")
        })?;
        return Ok(Key::from_bytes(bytes));
    }
    Key::from_file(key.extract::<PathBuf>()?).map_err(error)
}

fn config(preset: &str) -> PyResult<Config> {
    match preset {
        "local" => Ok(Config::local()),
        "lan" => Ok(Config::lan()),
        "wan" => Ok(Config::wan()),
        _ => Err(PyValueError::new_err(format!("unknown preset {preset:?}: use local, lan or wan"))),
    }
}

pub(crate) fn duration(seconds: f64) -> PyResult<Duration> {
    Duration::try_from_secs_f64(seconds)
        .map_err(|_| PyValueError::new_err(format!("invalid number of seconds: {seconds}")))
}

fn records(roster: &Roster) -> Vec<Record> {
    let members = roster.members().map(|entry| {
        let registers = entry.registers.iter().filter(|(key, _)| !is_reserved(key));
        let registers =
            registers.map(|(key, value)| (key.to_string(), Octets(Bytes::copy_from_slice(value.as_ref()))));
        let peer = &entry.peer;
        (peer.name.to_string(), peer.addr.to_string(), peer.state == State::Suspect, registers.collect())
    });
    members.collect()
}

/// The name of a state channel, and its value unless it was removed.
type ChannelRecord = (String, Option<Octets>);

fn channel_record(state: &ChannelState) -> ChannelRecord {
    let value = if state.is_removed { None } else { Some(Octets(Bytes::copy_from_slice(&state.value))) };
    (state.channel.to_string(), value)
}

/// Whether the event is a warning, its kind, text and member, and the register with its value.
type EventRecord = (bool, &'static str, String, Option<String>, Option<String>, Option<Octets>);

/// Returns `None` for internal events, such as those of the registers that announce services and subscriptions.
fn fact(event: &Event) -> Option<EventRecord> {
    let (key, value) = match &event.fact {
        _ if event.is_internal() => return None,
        Fact::Updated { key, value, .. } => (
            Some(key.to_string()),
            value.as_ref().map(|value| Octets(Bytes::copy_from_slice(value.as_ref()))),
        ),
        _ => (None, None),
    };
    let member = event.fact.member().map(ToString::to_string);
    Some((needs_operator(&event.fact), event.fact.kind(), event.to_string(), member, key, value))
}
