//! Laws of datagrams: valid, bounded, without amplification, and with each update a bounded number of times.

use std::mem;

use swim_codec::{Header, Nonce, Status};
use swim_core::{Addr, DropReason, Name, State, Transmit};

use super::pace::EARLY_BURST;
use super::step::{Input, NodeStep};
use super::view::{Row, Version};
use super::wire::WireMessage;
use super::{Map, Set};
use crate::{Arrival, Sent};

/// S9: a datagram is a valid frame with at least one message, within [`datagram_limit`](swim_core::Config::datagram_limit).
pub(super) fn datagrams_are_valid_frames(step: &NodeStep<'_>) -> Result<(), String> {
    let limit = usize::from(step.config.datagram_limit);
    for (sent, messages) in step.sent.iter().zip(step.datagrams) {
        let len = sent.bytes.len();
        match messages.as_deref() {
            _ if !matches!(sent.transmit, Transmit::Datagram { .. }) => {}
            _ if len > limit => {
                return Err(format!("sends a datagram of {len} bytes, the limit is {limit}"));
            }
            None => return Err(format!("sends {len} bytes that are not a frame")),
            Some([]) => return Err("sends a frame without a message".into()),
            Some(_) => {}
        }
    }
    Ok(())
}

/// Addresses that never belonged to a member, such as that of a seed behind a NAT.
#[derive(Default)]
pub(super) struct Unverified {
    pinged: Map<Nonce, Addr>,
    /// Addresses by the cookie of their challenge.
    challenged: Map<[u8; 8], Addr>,
    /// Addresses that have acknowledged a ping, or echoed a challenge.
    verified: Set<Addr>,
}

/// B10: an address that never belonged to a member receives no more bytes than it sent until it has acknowledged a ping or
/// echoed a challenge, so that a node cannot be used to amplify an attack.
pub(super) fn unverified_addresses_are_not_amplified(
    Unverified { pinged, challenged, verified }: &mut Unverified,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    for message in step.received.into_iter().flatten() {
        match message {
            WireMessage::Ack(nonce) => verified.extend(pinged.swap_remove(nonce)),
            WireMessage::Echo(cookie) => verified.extend(challenged.swap_remove(cookie.as_bytes())),
            _ => {}
        }
    }
    let is_unknown = |to: &&Addr| step.truth.member_at(to).is_none();
    for (sent, messages) in step.sent.iter().zip(step.datagrams) {
        let Some(to) = sent.to().filter(is_unknown) else { continue };
        for message in messages.iter().flatten() {
            match message {
                WireMessage::Ping(nonce) => drop(pinged.insert(*nonce, to.clone())),
                WireMessage::Challenge(cookie) => drop(challenged.insert(*cookie.as_bytes(), to.clone())),
                _ => {}
            }
        }
    }
    let Some(received) = step.received_len else { return Ok(()) };
    let is_unverified = |sent: &&Sent| sent.to().filter(is_unknown).is_some_and(|to| !verified.contains(to));
    let responses = || step.sent.iter().filter(is_unverified);
    let bytes: usize = responses().map(|sent| sent.bytes.len()).sum();
    if bytes > received
        && let Some(to) = responses().find_map(Sent::to)
    {
        return Err(format!("answers {received} bytes with {bytes} to {to}, an unverified address"));
    }
    Ok(())
}

/// S20: a frame for another member does not count as one of another cluster or key: its sender expects the member that had
/// this address before. Remembers the number of frames that were dropped for those reasons.
pub(super) fn misdirected_frames_are_not_foreign(
    foreign: &mut u64,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    let reasons = [
        DropReason::ForeignCluster,
        DropReason::UnknownKey,
        DropReason::PlainRefused,
        DropReason::SealedRefused,
    ];
    let dropped = reasons.map(|reason| step.stats.dropped(reason)).iter().sum();
    let before = mem::replace(foreign, dropped);
    if step.is_misdirected && dropped > before {
        return Err("counts a frame for another member as one of another cluster or key".into());
    }
    Ok(())
}

/// S19: a ping that comes back to its sender does not count as one of another node with its name, which the agent reports as
/// a name conflict. Remembers the nonce of the last ping, and the number of frames that were dropped for that reason.
pub(super) fn returned_pings_are_recognised(
    (last_ping, conflicts): &mut (Option<Nonce>, u64),
    step: &NodeStep<'_>,
) -> Result<(), String> {
    let before = mem::replace(conflicts, step.stats.dropped(DropReason::OwnFrame));
    let is_returned =
        matches!(step.received, Some([WireMessage::Ping(nonce), ..]) if Some(*nonce) == *last_ping);
    if is_returned && *conflicts > before {
        return Err("counts its own ping as one of another node with its name".into());
    }
    for messages in step.datagrams.iter().flatten() {
        if let Some(WireMessage::Ping(nonce)) = messages.first() {
            *last_ping = Some(*nonce);
        }
    }
    Ok(())
}

/// How often a node has gossiped its latest claim about a member.
pub(super) struct Retransmissions {
    version: Version,
    status: Status,
    count: u64,
    bound: u64,
    /// A ping was acknowledged since, perhaps by the subject of the claim.
    has_ack: bool,
}

/// S13: a node gossips an update a bounded number of times, [`retransmit_limit`](swim_core::Config::retransmit_limit),
/// which grows with the logarithm of the cluster's size (SWIM §4.1). Early rounds for later news take it along, too: at most one
/// for each regular round, and a burst.
///
/// Counts the claims on probes, acks and gossip rounds. Not counted are responses to anti-entropy, corrections, suspicions
/// in datagrams to the suspect (Lifeguard §IV-C), the claim with which a node introduces itself, and those of a leaving node.
/// Nor is the node's own accusation: it is repeated while nobody refutes or confirms it, which the suspicion's end bounds.
pub(super) fn updates_are_gossiped_a_bounded_number_of_times(
    sent_claims: &mut Map<Name, Retransmissions>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    for change in step.changes {
        sent_claims.swap_remove(&change.subject);
        // Leaves are gossiped again after a partition: when a failed member returns, or the node refutes its own failure.
        let was_dead = change.before.as_ref().is_none_or(|row| row.state == State::Dead);
        if change.subject == *step.observer || was_dead && change.after.as_ref().is_some_and(Row::is_live) {
            sent_claims.retain(|_, sent| sent.status != Status::Left);
        }
    }
    // In a batch, gossip cannot be told from responses.
    if step.is_batched {
        sent_claims.clear();
        return Ok(());
    }
    if !step.is_running() {
        return Ok(());
    }
    forget_confirmed_suspicions(sent_claims, step);
    for (sent, messages) in step.sent.iter().zip(step.datagrams) {
        let (Some(to), Some(messages)) = (sent.to(), messages) else { continue };
        if !messages.iter().any(|message| matches!(message, WireMessage::Claim { .. })) {
            continue;
        }
        let is_record = |message: &WireMessage| {
            matches!(message, WireMessage::Claim { .. } | WireMessage::Register { .. } | WireMessage::Want)
        };
        let is_response = step.input == Input::Datagram && messages.iter().all(is_record);
        let declares_receiver_dead = |message: &WireMessage| match message {
            WireMessage::Claim { addr, status, .. } => addr == to && status.state() > State::Suspect,
            _ => false,
        };
        if is_response || !is_live(to, step) || messages.iter().any(declares_receiver_dead) {
            continue;
        }
        let receiver = step.truth.member_at(to);
        // Another member may have taken over the address of the one that the datagram is for.
        let destination = Header::claimed_destination(&sent.bytes);
        let limit = u64::from(step.config.retransmit_limit(step.table.len() + 1));
        let bound = 2 * limit + u64::from(EARLY_BURST) * u64::from(step.config.gossip_fanout);
        // Pings and acks that verify an address carry a claim about their sender.
        let introduces_sender = matches!(
            messages[..],
            [WireMessage::Echo(_), ..]
                | [WireMessage::Claim { .. }, WireMessage::Digest]
                | [WireMessage::Ping(_) | WireMessage::Ack(_), WireMessage::Claim { .. }, ..]
        );
        for message in messages {
            let WireMessage::Claim { member, addr, version, status } = message else { continue };
            let is_for_subject = receiver == Some(member)
                || to == addr
                || destination == Some((step.id_of)(member).destination());
            let is_own_accusation = *status == (Status::Suspect { by: step.observer_id });
            if is_for_subject || is_own_accusation || (introduces_sender && member == step.observer) {
                continue;
            }
            let known = sent_claims.get_mut(member);
            let Some(sent) = known.filter(|sent| (sent.version, sent.status) == (*version, *status)) else {
                let (version, status) = (*version, *status);
                let first = Retransmissions { version, status, count: 1, bound, has_ack: false };
                sent_claims.insert(member.clone(), first);
                continue;
            };
            sent.count += 1;
            sent.bound = sent.bound.max(bound);
            if sent.count > sent.bound {
                let (count, state) = (sent.count, status.state());
                return Err(format!(
                    "gossips {count} times that {member} is {state:?} at {version}, the bound is {bound}"
                ));
            }
        }
    }
    Ok(())
}

/// Whether the node considers every member with this address live. Datagrams to dead members, which may have lost their
/// address to an attacker, are additional.
fn is_live(addr: &Addr, step: &NodeStep<'_>) -> bool {
    let mut members = step.table.values().filter(|row| row.addr == *addr).peekable();
    members.peek().is_some() && members.all(Row::is_live)
}

/// An independent suspicion by another member is a new update (Lifeguard §IV-B). So is one by the same member if the
/// suspect may have refuted in between. Streams may bring either.
fn forget_confirmed_suspicions(sent_claims: &mut Map<Name, Retransmissions>, step: &NodeStep<'_>) {
    if matches!(step.arrival, Some((_, Arrival::Data(_)))) {
        sent_claims.retain(|_, sent| sent.status.state() != State::Suspect);
    }
    for message in step.received.into_iter().flatten() {
        match message {
            WireMessage::Ack(_) => sent_claims.values_mut().for_each(|sent| sent.has_ack = true),
            WireMessage::Claim { member, version, status: status @ Status::Suspect { .. }, .. } => {
                let is_update = |sent: &Retransmissions| {
                    sent.version == *version && (sent.status != *status || sent.has_ack)
                };
                if sent_claims.get(member).is_some_and(is_update) {
                    sent_claims.swap_remove(member);
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use swim_codec::{AddrRef, Claim, Incarnation, Message};
    use swim_core::{ClusterId, Config, Epoch, Instant, Keyring, Local, Machine as _, Node, Stats};

    use super::super::step::{all_nodes, each_run};
    use super::super::test_step::{TestStep, addr, cluster_of, frame, frame_to, name, ping, row, version};
    use super::*;

    #[test]
    fn a_datagram_that_is_empty_invalid_or_too_long_is_reported() {
        let law = &mut datagrams_are_valid_frames;
        let sends = |bytes| TestStep::new().datagram(addr(2), bytes);
        let mut usual = sends(frame(&[ping()]));
        usual.obeys(law);
        usual.config.datagram_limit = u16::try_from(usual.sent[0].bytes.len()).unwrap();
        usual.obeys(law);
        usual.config.datagram_limit -= 1;
        usual.violates(law, "the limit is");
        sends(frame(&[])).violates(law, "a frame without a message");
        sends(vec![7; 100]).violates(law, "100 bytes that are not a frame");
        sends(vec![]).violates(law, "0 bytes that are not a frame");
        sends(vec![7; 1233]).violates(law, "a datagram of 1233 bytes, the limit is 1232");
    }

    fn answers(len: usize, received: Option<Vec<WireMessage>>) -> TestStep {
        TestStep { received_len: Some(60), received, ..TestStep::new() }.datagram(addr(9), vec![0; len])
    }

    #[test]
    fn an_unverified_address_that_receives_more_than_it_sent_is_reported() {
        let law = &mut all_nodes(unverified_addresses_are_not_amplified);
        answers(60, None).obeys(law);
        answers(61, None).violates(law, "answers 60 bytes with 61");
        let mut known = answers(1400, None);
        known.truth.set_addr(&name("x"), &addr(9));
        known.obeys(law);
    }

    #[test]
    fn an_address_that_acknowledged_a_ping_may_receive_more_than_it_sent() {
        let law = &mut all_nodes(unverified_addresses_are_not_amplified);
        TestStep::new().datagram(addr(9), frame(&[ping()])).obeys(law);
        let acks = |nonce| answers(1400, Some(vec![WireMessage::Ack(Nonce::from_u64(nonce))]));
        acks(2).violates(law, "answers 60 bytes with 1400");
        acks(1).obeys(law);
    }

    #[test]
    fn an_address_that_echoed_its_challenge_may_receive_more_than_it_sent() {
        let law = &mut all_nodes(unverified_addresses_are_not_amplified);
        let cookie = |byte| swim_codec::Cookie::from_bytes([byte; 8]);
        let challenge = swim_codec::Challenge { nonce: Nonce::from_u64(1), cookie: cookie(1) };
        TestStep::new().datagram(addr(9), frame(&[swim_codec::Message::Challenge(challenge)])).obeys(law);
        let echoes = |byte| answers(1400, Some(vec![WireMessage::Echo(cookie(byte))]));
        echoes(2).violates(law, "answers 60 bytes with 1400");
        echoes(1).obeys(law);
    }

    #[test]
    fn a_frame_for_another_member_that_counts_as_foreign_is_reported() {
        let law = &mut each_run(misdirected_frames_are_not_foreign);
        let mut step = TestStep { is_misdirected: true, ..TestStep::new() };
        step.obeys(law);
        step.stats = stats_after_a_foreign_frame();
        step.violates(law, "another cluster");
    }

    #[test]
    fn a_returned_ping_that_counts_as_one_of_a_duplicate_is_reported() {
        let law = &mut each_run(returned_pings_are_recognised);
        TestStep::new().datagram(addr(2), frame(&[ping()])).obeys(law);
        let received = |nonce| Some(vec![WireMessage::Ping(Nonce::from_u64(nonce))]);
        let local = Local::new(cluster_of(&name("me")), name("me"), addr(1), Epoch::default());
        let mut node = Node::new(Config::lan(), local, Keyring::plain(), [1; 32], Instant::ZERO).unwrap();
        let mut after_one_more_drop = |nonce| {
            node.handle_datagram(Instant::ZERO, &addr(2), &mut frame(&[ping()]));
            TestStep { received: received(nonce), stats: node.stats().clone(), ..TestStep::new() }
        };
        TestStep { received: received(1), ..TestStep::new() }.obeys(law);
        after_one_more_drop(2).obeys(law);
        after_one_more_drop(1).violates(law, "its own ping");
    }

    fn stats_after_a_foreign_frame() -> Stats {
        let local = Local::new(ClusterId::from_name("ours"), name("me"), addr(1), Epoch::default());
        let mut node = Node::new(Config::lan(), local, Keyring::plain(), [1; 32], Instant::ZERO)
            .expect("valid settings");
        let mut foreign = frame(&[ping()]);
        foreign[4] ^= 1; // the cluster's id
        foreign[32..36].fill(0); // no destination
        node.handle_datagram(Instant::ZERO, &addr(2), &mut foreign);
        node.stats().clone()
    }

    fn gossips(incarnation: u64) -> TestStep {
        gossips_status(incarnation, Status::Alive)
    }

    fn gossips_status(incarnation: u64, status: Status) -> TestStep {
        sends_claim_to("x", incarnation, status)
    }

    /// A claim about `y` in a datagram for `member`, sent to the address of `x`.
    fn sends_claim_to(member: &str, incarnation: u64, status: Status) -> TestStep {
        let claim = Claim {
            name: "y",
            addr: AddrRef::V4([127, 0, 0, 1], 3),
            epoch: version(1, 0).epoch,
            incarnation: Incarnation::new(incarnation),
            status,
        };
        let mut step = TestStep::new();
        step.table.insert(name("x"), Row { addr: addr(2), ..row(1, 0, State::Alive) });
        step.datagram(addr(2), frame_to(member, &[ping(), Message::Claim(claim)]))
    }

    fn suspected_by(member: &str) -> Status {
        Status::Suspect { by: name(member).id() }
    }

    fn receives_suspicion_by(member: &str) -> TestStep {
        let (status, version) = (suspected_by(member), version(1, 0));
        let claim = WireMessage::Claim { member: name("y"), addr: addr(3), version, status };
        TestStep { received: Some(vec![claim]), ..TestStep::new() }
    }

    #[test]
    fn an_update_that_is_gossiped_for_ever_is_reported() {
        let law = &mut each_run(updates_are_gossiped_a_bounded_number_of_times);
        (0..52).for_each(|_| gossips(0).obeys(law));
        gossips(0).violates(law, "gossips 53 times that y is Alive at 1.0, the bound is 52");
    }

    #[test]
    fn updates_for_dead_members_do_not_count() {
        let law = &mut each_run(updates_are_gossiped_a_bounded_number_of_times);
        let to_dead_member = || {
            let mut step = gossips(0);
            step.table.insert(name("x"), Row { addr: addr(2), ..row(1, 0, State::Dead) });
            step
        };
        (0..60).for_each(|_| to_dead_member().obeys(law));
        let to_member_with_the_same_address = || {
            let mut step = to_dead_member();
            step.table.insert(name("z"), Row { addr: addr(2), ..row(1, 0, State::Alive) });
            step
        };
        (0..60).for_each(|_| to_member_with_the_same_address().obeys(law));
        (0..52).for_each(|_| gossips(0).obeys(law));
        gossips(0).violates(law, "gossips 53 times that y is Alive at 1.0, the bound is 52");
    }

    #[test]
    fn a_claim_for_its_subject_at_an_address_that_another_member_took_over_does_not_count() {
        let law = &mut each_run(updates_are_gossiped_a_bounded_number_of_times);
        (0..52).for_each(|_| gossips(0).obeys(law));
        sends_claim_to("y", 0, Status::Alive).obeys(law);
        gossips(0).violates(law, "gossips 53 times that y is Alive at 1.0, the bound is 52");
    }

    #[test]
    fn batched_updates_do_not_count() {
        let law = &mut each_run(updates_are_gossiped_a_bounded_number_of_times);
        (0..52).for_each(|_| gossips(0).obeys(law));
        (0..60).for_each(|_| TestStep { is_batched: true, ..gossips(0) }.obeys(law));
        (0..52).for_each(|_| gossips(0).obeys(law));
        gossips(0).violates(law, "gossips 53 times that y is Alive at 1.0, the bound is 52");
    }

    #[test]
    fn a_newer_update_is_counted_from_zero() {
        let law = &mut each_run(updates_are_gossiped_a_bounded_number_of_times);
        (0..52).for_each(|_| gossips(0).obeys(law));
        (0..52).for_each(|_| gossips(1).obeys(law));
    }

    #[test]
    fn a_suspicion_is_counted_from_zero_after_an_independent_one() {
        let law = &mut each_run(updates_are_gossiped_a_bounded_number_of_times);
        let gossips = || gossips_status(0, suspected_by("a"));
        (0..52).for_each(|_| gossips().obeys(law));
        receives_suspicion_by("b").obeys(law);
        (0..52).for_each(|_| gossips().obeys(law));
        receives_suspicion_by("a").obeys(law);
        gossips().violates(law, "gossips 53 times that y is Suspect at 1.0, the bound is 52");
    }

    #[test]
    fn a_suspicion_is_counted_from_zero_if_the_suspect_may_have_refuted() {
        let law = &mut each_run(updates_are_gossiped_a_bounded_number_of_times);
        let gossips = || gossips_status(0, suspected_by("a"));
        (0..52).for_each(|_| gossips().obeys(law));
        let mut refuted = receives_suspicion_by("a");
        refuted.received.as_mut().unwrap().insert(0, WireMessage::Ack(Nonce::from_u64(1)));
        refuted.obeys(law);
        (0..52).for_each(|_| gossips().obeys(law));
        receives_suspicion_by("a").obeys(law);
        gossips().violates(law, "gossips 53 times that y is Suspect at 1.0, the bound is 52");
    }
}
