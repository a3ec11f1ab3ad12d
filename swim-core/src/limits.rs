//! Limits on what one peer can cause.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;

use swim_codec::{Addr, MemberId};

use crate::config::Config;
use crate::machine::Instant;
use crate::rng::Rng;

/// Allows an action at most `TIMES` times in a window, which starts with the first of them.
#[derive(Default)]
pub(crate) struct RateLimit<const TIMES: u8> {
    since: Option<Instant>,
    count: u8,
}

impl<const TIMES: u8> RateLimit<TIMES> {
    /// Returns whether the action is allowed, and counts it if so.
    pub(crate) fn allows(&mut self, now: Instant, window: Duration) -> bool {
        if self.since.is_none_or(|since| now.since(since) >= window) {
            *self = Self { since: Some(now), count: 0 };
        }
        let is_allowed = self.count < TIMES;
        self.count += u8::from(is_allowed);
        is_allowed
    }
}

/// Limits unsuccessful checks of tags and signatures by source address, because a check costs as much as a successful
/// one. An address that has sent `MAX` forged or damaged ones within a second is blocked until the second ends.
#[derive(Default)]
pub(crate) struct ForgeryLimit<const MAX: u32> {
    since: Instant,
    /// Counts of the first [`ADDRESSES_MAX`] addresses. Frames from other addresses are always checked.
    counts: Vec<(Addr, u32)>,
}

pub(crate) type BadTagLimit = ForgeryLimit<64>;
/// Lower, because a signature costs a hundred times as much as a tag.
pub(crate) type BadSignatureLimit = ForgeryLimit<4>;

const FORGERY_PERIOD: Duration = Duration::from_secs(1);
const ADDRESSES_MAX: usize = 32;

impl<const MAX: u32> ForgeryLimit<MAX> {
    pub(crate) fn record(&mut self, from: &Addr, now: Instant) {
        self.start_period(now);
        if let Some((_, count)) = self.counts.iter_mut().find(|(addr, _)| addr == from) {
            *count = count.saturating_add(1);
        } else if self.counts.len() < ADDRESSES_MAX {
            self.counts.push((from.clone(), 1));
        }
    }

    #[inline]
    pub(crate) fn blocks(&mut self, from: &Addr, now: Instant) -> bool {
        // Usually there are no forged frames, and each datagram gets here.
        if self.counts.is_empty() {
            return false;
        }
        self.start_period(now);
        self.counts.iter().any(|(addr, count)| *count >= MAX && addr == from)
    }

    fn start_period(&mut self, now: Instant) {
        if now.since(self.since) >= FORGERY_PERIOD {
            self.since = now;
            self.counts.clear();
        }
    }
}

/// Limits how many members one member can introduce in a minute, so that invented members do not fill the table at
/// once.
///
/// An introducer has proved that it receives at its address, which makes inventing introducers slow. There are 256
/// counters; introducers that share a counter share its limit. Members that have failed or left count separately, so that the
/// tombstones in a table do not keep out its live members.
pub(crate) struct IntroductionLimit {
    since: Instant,
    counts: BTreeMap<(u8, bool), u32>,
    /// Secret factor of the hash, so that an attacker cannot choose whose counter it shares.
    factor: u64,
}

const INTRODUCTION_PERIOD: Duration = Duration::from_secs(60);

impl IntroductionLimit {
    pub(crate) fn new(now: Instant, rng: &mut Rng) -> Self {
        Self { since: now, counts: BTreeMap::new(), factor: rng.u64() | 1 }
    }

    /// Returns whether this introducer can introduce another member, and counts it if so.
    pub(crate) fn allows(&mut self, introducer: MemberId, is_live: bool, limit: u32, now: Instant) -> bool {
        if now.since(self.since) >= INTRODUCTION_PERIOD {
            self.since = now;
            self.counts.clear();
        }
        let hash = u64::from_be_bytes(*introducer.as_bytes()).wrapping_mul(self.factor);
        let [counter, ..] = hash.to_be_bytes();
        let count = self.counts.entry((counter, is_live)).or_default();
        let is_allowed = *count < limit;
        *count += u32::from(is_allowed);
        is_allowed
    }
}

/// Limits of an inbound stream. Every host that reaches this node can open one and then send nothing.
pub(crate) struct Inbound {
    pub(crate) from: Addr,
    /// Time at which the stream was accepted.
    pub(crate) since: Instant,
    /// Number of bytes in both directions.
    bytes: u64,
}

/// Minimum average rate of a stream in bytes per second, after its initial time.
const RATE_MIN: u32 = 16 * 1024;
/// Minimum initial time. A handshake takes two round trips, and longer if a whole cluster dials a slow node.
const INITIAL_TIME_MIN: Duration = Duration::from_secs(5);

impl Inbound {
    pub(crate) fn new(from: Addr, now: Instant) -> Self {
        Self { from, since: now, bytes: 0 }
    }

    /// The source address without its port.
    pub(crate) fn host(&self) -> Addr {
        let mut host = self.from.clone();
        if let Addr::Ip(addr) = &mut host {
            addr.set_port(0);
        }
        host
    }

    /// The source's IP address; `None` for Unix sockets.
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        self.from.as_ip().map(|ip| ip.ip())
    }

    /// Counts bytes that the stream has carried, and returns when it is closed unless it carries more until then.
    pub(crate) fn deadline_after(&mut self, bytes: usize, config: &Config) -> Instant {
        self.bytes = self.bytes.saturating_add(bytes as u64);
        let initial = INITIAL_TIME_MIN.max(config.probe_timeout * 2);
        let earned = Duration::from_secs(self.bytes) / RATE_MIN;
        self.since + initial.saturating_add(earned).min(config.stream_timeout)
    }
}

#[cfg(test)]
mod tests {
    use core::net::SocketAddr;

    use super::*;

    #[test]
    fn a_window_starts_with_its_first_action_and_allows_a_fixed_number() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let allowed = |allows: &mut dyn FnMut(Instant) -> bool| -> Vec<u64> {
            (1..8).filter(|&seconds| allows(at(seconds))).collect()
        };
        let (mut once, mut twice) = (RateLimit::<1>::default(), RateLimit::<2>::default());
        assert_eq!(allowed(&mut |now| once.allows(now, Duration::from_secs(3))), [1, 4, 7]);
        assert_eq!(allowed(&mut |now| twice.allows(now, Duration::from_secs(3))), [1, 2, 4, 5, 7]);
    }

    const BAD_TAGS_MAX: u32 = 64;

    fn addr(ip: u8, port: u16) -> Addr {
        SocketAddr::from(([10, 0, 0, ip], port)).into()
    }

    #[test]
    fn an_address_with_many_wrong_tags_is_blocked_until_the_period_ends() {
        let mut bad_tags = BadTagLimit::default();
        (1..BAD_TAGS_MAX).for_each(|_| bad_tags.record(&addr(1, 1), Instant::ZERO));
        assert!(!bad_tags.blocks(&addr(1, 1), Instant::ZERO));
        bad_tags.record(&addr(1, 1), Instant::ZERO);
        assert!(bad_tags.blocks(&addr(1, 1), Instant::ZERO + FORGERY_PERIOD / 2));
        assert!(!bad_tags.blocks(&addr(1, 2), Instant::ZERO));
        assert!(!bad_tags.blocks(&addr(1, 1), Instant::ZERO + FORGERY_PERIOD));
    }

    #[test]
    fn wrong_tags_are_counted_for_a_limited_number_of_addresses() {
        let mut bad_tags = BadTagLimit::default();
        for port in 0..1_000 {
            (0..BAD_TAGS_MAX).for_each(|_| bad_tags.record(&addr(1, port), Instant::ZERO));
        }
        assert_eq!(bad_tags.counts.len(), ADDRESSES_MAX);
        assert!(bad_tags.blocks(&addr(1, 0), Instant::ZERO));
        assert!(!bad_tags.blocks(&addr(1, 999), Instant::ZERO));
    }

    #[test]
    fn each_introducer_has_a_limit_for_each_period() {
        let mut introductions = IntroductionLimit::new(Instant::ZERO, &mut Rng::new([1; 32]));
        let [first, second] = [1, 2].map(|byte| MemberId::from_bytes([byte; 8]));
        let mut introduced =
            |introducer, now| (0..10).filter(|_| introductions.allows(introducer, true, 3, now)).count();
        assert_eq!(introduced(first, Instant::ZERO), 3);
        assert_eq!(introduced(second, Instant::ZERO), 3);
        assert_eq!(introduced(first, Instant::ZERO + INTRODUCTION_PERIOD / 2), 0);
        assert_eq!(introduced(first, Instant::ZERO + INTRODUCTION_PERIOD), 3);
    }

    #[test]
    fn an_inbound_stream_gets_time_for_the_bytes_that_it_carries() {
        let config = Config::lan();
        let mut inbound = Inbound::new(addr(1, 7), Instant::ZERO);
        assert_eq!(inbound.deadline_after(0, &config), Instant::ZERO + INITIAL_TIME_MIN);
        assert_eq!(
            inbound.deadline_after(32 * 1024, &config),
            Instant::ZERO + INITIAL_TIME_MIN + Duration::from_secs(2)
        );
        for _ in 0..2 {
            assert_eq!(inbound.deadline_after(usize::MAX, &config), Instant::ZERO + config.stream_timeout);
        }
    }

    #[test]
    fn streams_from_one_host_have_the_same_source() {
        let ip = |from| Inbound::new(from, Instant::ZERO).ip();
        assert_eq!(ip(addr(1, 7)), ip(addr(1, 8)));
        assert_ne!(ip(addr(1, 7)), ip(addr(2, 7)));
    }
}
