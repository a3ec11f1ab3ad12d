//! A program on each adapter. They call each other, and publish a register and key-values.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, sleep};
use std::time::Duration;

use adapter_std::talk::{CallError, CallOptions, Dest, StoreConfig, StoreWrite, Talk, Topic};
use adapter_std::{Key, State};
use tokio::runtime::{self, Runtime};

use super::{
    FAULTY_TIME, KEY_FILE, NAMES, SECOND, STATE_FILE, assert_clean_starts, eventually, member_host,
    power_cycle, random, search, sleep_up_to,
};

/// Takes the number of a call and a text. Responds with both, after the name of the member.
const ECHO: Topic<(u32, String), (String, u32, String)> = Topic::new("test/echo");
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval of a program's main loop.
const TICK: Duration = Duration::from_millis(500);
/// Ticks after which a call is overdue: its timeout, and some to handle it. A pause of the host counts as one tick.
const CALL_TICKS: u32 = 7;
/// Length of a text that exceeds the buffers of a connection, and so is written in parts.
const LONG: usize = 300_000;

type Name = &'static str;

/// Records of all programs, which outlive their crashes. A crash happens only in a system call, so none is made under the lock.
#[derive(Default)]
struct Ledger {
    phase: Phase,
    /// Last number that a write or a call has used.
    number: u32,
    /// Number of each member's last write to its register.
    registers: BTreeMap<Name, u32>,
    /// Numbers of the first and the last write to the key-values in each member's current run.
    stores: BTreeMap<Name, (u32, u32)>,
    /// Last view that each observer had of each member.
    views: BTreeMap<(Name, Name), View>,
    /// Calls whose handler has started.
    started: BTreeSet<u32>,
    /// Calls whose error says that no handler has started.
    rejected: BTreeSet<u32>,
    /// Callers and members that have responded to their long request.
    responded: BTreeSet<(Name, Name)>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Phase {
    /// Programs write at their start and at random times, and sometimes leave.
    #[default]
    Faults,
    /// Programs write only at their start, because a crash may have lost their last write.
    Recovery,
    /// Programs do not write, so their registers are those of the state file.
    Restore,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct View {
    is_alive: bool,
    register: Option<u32>,
    store: Option<(u32, u32)>,
}

#[derive(Clone, Default)]
struct SharedLedger(Arc<Mutex<Ledger>>);

impl SharedLedger {
    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap()
    }

    fn next_number(&self) -> u32 {
        let mut ledger = self.lock();
        ledger.number += 1;
        ledger.number
    }
}

enum Cluster {
    Tokio(adapter_tokio::Handle<Talk>, Runtime),
    Smol(adapter_smol::Handle<Talk>),
    Std(adapter_std::Handle<Talk>),
}

/// Calls a method that the handles of all adapters have.
macro_rules! on_handle {
    ($cluster:expr, $($call:tt)*) => {
        match $cluster {
            Cluster::Tokio(handle, _) | Cluster::Smol(handle) => handle.$($call)*,
            Cluster::Std(handle) => handle.$($call)*,
        }
    };
}

impl Cluster {
    /// Starts a member that serves [`ECHO`].
    fn start(name: Name, ledger: SharedLedger) -> Result<Self, Box<dyn Error>> {
        let key = Key::from_file(KEY_FILE)?;
        // Returns the time that the handler takes, and its response.
        let echo = move |(number, text)| {
            let is_first = ledger.lock().started.insert(number);
            assert!(is_first, "call {number} starts twice");
            (TICK * (number % 3) / 2, Ok((name.to_owned(), number, text)))
        };
        let seed = "tokio:7946";
        if name == "std" {
            let member = adapter_std::talk::member("test", name, key);
            let (handle, _) = member.join(seed).state_file(STATE_FILE).spawn()?;
            handle.serve(&ECHO, 2, move |request, _| {
                let (time, response) = echo(request);
                sleep(time);
                response
            })?;
            return Ok(Self::Std(handle));
        }
        let spawn = |member: adapter_tokio::talk::Builder| -> Result<_, adapter_tokio::Error> {
            let (handle, _) = member.join(seed).state_file(STATE_FILE).spawn()?;
            let timer = handle.downgrade();
            handle.serve(&ECHO, 2, move |request, _| {
                let (time, response) = echo(request);
                let timer = timer.upgrade();
                async move {
                    if let Some(timer) = timer {
                        timer.sleep(time).await;
                    }
                    response
                }
            })?;
            Ok(handle)
        };
        if name == "smol" {
            return Ok(Self::Smol(spawn(adapter_smol::talk::member("test", name, key))?));
        }
        let runtime = runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
        let handle = runtime.block_on(async { spawn(adapter_tokio::talk::member("test", name, key)) })?;
        Ok(Self::Tokio(handle, runtime))
    }

    fn ask(&self, member: Name, request: &(u32, String)) -> Result<(String, u32, String), CallError> {
        let to = Dest::named(member);
        let options = CallOptions::new().timeout(CALL_TIMEOUT);
        match self {
            Self::Tokio(handle, runtime) => runtime.block_on(handle.ask_with(to, &ECHO, request, options)),
            Self::Smol(handle) => smol::block_on(handle.ask_with(to, &ECHO, request, options)),
            Self::Std(handle) => handle.ask_with(to, &ECHO, request, options),
        }
    }

    /// Leaves the cluster, and waits until the state is saved.
    fn leave(&self) {
        match self {
            Self::Tokio(handle, _) | Self::Smol(handle) => smol::future::block_on(async {
                handle.leave().await;
                handle.closed().await;
            }),
            Self::Std(handle) => {
                handle.leave(SECOND);
                handle.closed();
            }
        }
    }

    fn view(&self, member: Name) -> View {
        let peers = on_handle!(self, members());
        let parse = |bytes: &[u8]| str::from_utf8(bytes).unwrap().trim().parse::<u32>().unwrap();
        let values = on_handle!(self, store_of(member)).prefix("");
        let store = match &values[..] {
            [] => None,
            [(_, first), (key, last)] => {
                assert_eq!(**key, format!("last/{}", parse(last)), "a wrong value of {member}");
                Some((parse(first), parse(last)))
            }
            _ => panic!("a partial write of {member}: {values:?}"),
        };
        View {
            is_alive: peers.iter().any(|peer| peer.name.as_str() == member && peer.state == State::Alive),
            register: on_handle!(self, get(member, "number")).map(|value| parse(&value)),
            store,
        }
    }
}

/// Returns a number as text. Some texts are longer than a datagram.
fn padded(number: u32) -> String {
    let length = [0, 0, 0, 0, 100, 2_000, 2_000, 70_000][random(8) as usize];
    number.to_string() + &" ".repeat(length)
}

/// Calls the members in turn, and sets `ticks` to 0 before each call.
fn call_members(name: Name, cluster: &Cluster, ledger: &SharedLedger, ticks: &AtomicU32) {
    for member in NAMES.into_iter().filter(|member| *member != name).cycle() {
        let number = ledger.next_number();
        // Any call may fail during the faults, so only a later one can show that partial writes work.
        let is_long =
            ledger.lock().phase != Phase::Faults && !ledger.lock().responded.contains(&(name, member));
        let request = (number, if is_long { "long".repeat(LONG / 4) } else { padded(number) });
        ticks.store(0, Relaxed);
        let result = cluster.ask(member, &request);
        ticks.store(0, Relaxed);
        match result {
            Ok(response) => {
                assert!(
                    response == (member.to_owned(), number, request.1),
                    "a wrong response to call {number}"
                );
                if is_long {
                    ledger.lock().responded.insert((name, member));
                }
            }
            Err(error) if error.kind().may_have_run() => println!("call {number} to {member}: {error}"),
            Err(error) => {
                println!("call {number} to {member} has not started: {error}");
                ledger.lock().rejected.insert(number);
            }
        }
        sleep_up_to(CALL_TIMEOUT);
    }
}

fn program(name: Name, ledger: &SharedLedger) -> Result<ExitCode, Box<dyn Error>> {
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_ansi(false).without_time().init();
    let cluster = Arc::new(Cluster::start(name, ledger.clone())?);
    let first = ledger.next_number();
    let mut last = first;
    let initial = StoreWrite::new().set("first", first.to_string()).set(format!("last/{last}"), padded(last));
    let store = on_handle!(&*cluster, store_with(StoreConfig::new(), initial))?;
    ledger.lock().stores.insert(name, (first, last));

    let ticks = Arc::new(AtomicU32::new(0));
    thread::spawn({
        let (cluster, ledger, ticks) = (Arc::clone(&cluster), ledger.clone(), Arc::clone(&ticks));
        move || call_members(name, &cluster, &ledger, &ticks)
    });

    let mut is_write_due = ledger.lock().phase != Phase::Restore;
    let mut newest = BTreeMap::new();
    loop {
        if is_write_due {
            let number = ledger.next_number();
            on_handle!(&*cluster, set("number", number.to_string()))?;
            let write = StoreWrite::new().remove(format!("last/{last}"));
            store.write(write.set(format!("last/{number}"), padded(number)))?;
            last = number;
            ledger.lock().registers.insert(name, last);
            ledger.lock().stores.insert(name, (first, last));
        }
        for member in NAMES {
            let view = cluster.view(member);
            if let Some((first, last)) = view.store {
                let before = newest.insert(first, last);
                assert!(before <= Some(last), "the copy of {member} went back from {before:?} to {last}");
            }
            ledger.lock().views.insert((name, member), view);
        }
        sleep(TICK);
        assert!(ticks.fetch_add(1, Relaxed) < CALL_TICKS, "a call has outlasted its timeout");
        let has_faults = ledger.lock().phase == Phase::Faults;
        is_write_due = has_faults && random(6) == 0;
        if has_faults && random(200) == 0 {
            println!("leaving");
            cluster.leave();
            // Only a failure makes the host start it again.
            return Ok(ExitCode::FAILURE);
        }
    }
}

/// Waits until each program has called the others, and sees all as alive and with their last values.
fn wait_for_agreement(ledger: &SharedLedger) {
    ledger.lock().views.clear();
    ledger.lock().responded.clear();
    eventually(|| {
        let ledger = ledger.lock();
        for member in NAMES {
            let register = ledger.registers.get(member).copied();
            let expected = View { is_alive: true, register, store: ledger.stores.get(member).copied() };
            for observer in NAMES {
                let view = ledger.views.get(&(observer, member));
                if view != Some(&expected) {
                    return Err(format!("{observer} sees {member} as {view:?}, not as {expected:?}"));
                }
                if observer != member && !ledger.responded.contains(&(observer, member)) {
                    return Err(format!("no call from {observer} to {member} succeeds"));
                }
            }
        }
        Ok(())
    });
}

#[depth::large_test]
fn programs_on_all_adapters_call_each_other_and_agree_after_any_faults() {
    search(6, |sim| {
        let ledger = SharedLedger::default();
        let hosts = NAMES.map(|name| {
            let ledger = ledger.clone();
            member_host(sim, name).start(move || program(name, &ledger))
        });
        sim.sleep_with_faults(FAULTY_TIME);
        ledger.lock().phase = Phase::Recovery;
        wait_for_agreement(&ledger);

        // A register is saved after a second, or after two if a flush fails.
        sleep(5 * SECOND);
        ledger.lock().phase = Phase::Restore;
        power_cycle(&hosts);
        wait_for_agreement(&ledger);
        assert_clean_starts(&hosts);
        let ledger = ledger.lock();
        let started: Vec<_> = ledger.rejected.intersection(&ledger.started).collect();
        assert!(started.is_empty(), "calls have started, although their errors deny it: {started:?}");
    });
}

#[test]
fn a_register_is_saved_once_a_full_disk_has_room_again() {
    sim_kernel::run(0, |sim| {
        let host = member_host(sim, "std").start(|| -> Result<(), adapter_std::Error> {
            let member = adapter_std::member("test", "std", Key::from_file(KEY_FILE)?);
            let (cluster, _) = member.state_file(STATE_FILE).spawn()?;
            println!("restored: {}", cluster.get("std", "role").is_some());
            sleep(3 * SECOND);
            cluster.set("role", "web")?;
            cluster.closed();
            Ok(())
        });
        sleep(2 * SECOND);
        host.set_free_space(0);
        sleep(4 * SECOND);
        host.set_free_space(1 << 20);
        sleep(2 * SECOND);
        power_cycle(&[host]);
        sleep(SECOND);
        assert_eq!(host.output(), "restored: false\nrestored: true\n");
    });
}
