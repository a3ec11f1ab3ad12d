//! The target for messaging: links, messages, calls, broadcasts and key-values.
//!
//! Two members run a `Talk`, and the input is their programs, the faults of their network, and the messages of two
//! more members. Those are bare nodes with the key, so their frames are authentic whatever they contain.

mod network;
mod payload;
mod program;

use std::time::Duration;

use swim_core::Machine as _;

use self::network::{FORGERS, MEMBERS, Network, PROGRAMS};
use self::program::{Program, TIMEOUT_MAX};

/// Maximum simulated time of the operations. Each second costs the probes and gossip of all members.
const TIME_MAX: Duration = Duration::from_secs(100);

/// Checks, besides the assertions of `swim-talk`, that
///
/// * the members come to rest at each instant, and their next timeout is then in the future,
/// * each call ends exactly once, at the latest at its timeout, and so does each flush,
/// * messages arrive at most once and in order, unless a member has forged some.
///
/// Returns whether a program has received a message, a report of lost ones, a response or a key-value.
#[must_use]
pub fn talk(bytes: &[u8]) -> bool {
    let mut input = Input(bytes);
    let mut network = Network::new(input.byte());
    let mut programs = [0, 1].map(|member| Program::start(&mut network, member, 0));
    network.wait(Duration::from_millis(600));
    let end = network.now + TIME_MAX;
    while !input.0.is_empty() {
        let (operation, member) = (input.byte(), usize::from(input.byte()));
        let (program, forger) = (member % PROGRAMS, PROGRAMS + member % FORGERS);
        match operation % 32 {
            0..12 => programs[program].act(&mut network, operation % 32, &mut input),
            12..20 => payload::forge(&mut network, forger, member / FORGERS % PROGRAMS, &mut input),
            20 | 21 => payload::forge_control(&mut network, forger, member / FORGERS % PROGRAMS, &mut input),
            22..25 => {
                let time = Duration::from_millis(4_u64.pow(u32::from(input.byte() % 8)));
                network.wait(time.min(end.since(network.now)));
            }
            25 | 26 => network.end_stream(member, input.byte()),
            27 => network.cut(member % MEMBERS, input.byte()),
            28 => network.stall(member % MEMBERS),
            29 => {
                network.restart(member % MEMBERS);
                if let Some(program) = programs.get_mut(member % MEMBERS) {
                    *program = Program::start(&mut network, member % MEMBERS, program.sent);
                }
            }
            30 => payload::set_register(&mut network, forger, &mut input),
            _ => {
                let now = network.now;
                network.talk(program).leave(now);
            }
        }
        // Otherwise the next operation finds messages in queues and in flight.
        if operation < 0x80 {
            network.settle();
        }
    }
    network.settle();
    programs.iter_mut().for_each(|program| program.read_all(&mut network));
    if programs.iter().any(Program::is_waiting) {
        network.wait(TIMEOUT_MAX);
    }
    for (member, program) in programs.iter_mut().enumerate() {
        program.read_all(&mut network);
        let has_ended = network.talk(member).poll_timeout().is_none();
        assert!(has_ended || !program.is_waiting(), "a call or a flush is open after its timeout");
    }
    programs.iter().any(|program| program.has_received)
}

/// The rest of the input. Zeros follow its end.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn byte(&mut self) -> u8 {
        self.0.split_off_first().copied().unwrap_or(0)
    }

    /// Returns up to 255 bytes.
    fn bytes(&mut self) -> &'a [u8] {
        let len = usize::from(self.byte()).min(self.0.len());
        self.0.split_off(..len).unwrap_or_default()
    }

    fn pick<T: Copy>(&mut self, among: &[T]) -> T {
        among[usize::from(self.byte()) % among.len()]
    }

    /// Returns the length of a body: mostly short, or one that is fragmented, takes the other lane, or is too long.
    fn body_len(&mut self) -> usize {
        match self.byte() {
            len @ ..0xf8 => usize::from(len % 16),
            len => [300, 900, 2_000, 5_000, 20_000, 62_000, 70_000, 200_000][usize::from(len % 8)],
        }
    }
}
