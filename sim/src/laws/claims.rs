//! Laws of the member table: a node believes only what members have announced, and nothing older than it knew.

use swim_core::{Addr, Event, Fact, Instant, Name, State};

use super::Map;
use super::step::{Attacker, Input, NodeStep};
use super::view::{Change, Row, Version};

/// S1: the version that a node knows of a member never decreases, since only the member itself raises it (SWIM §4.2).
pub(super) fn versions_never_decrease(change: &Change, step: &NodeStep<'_>) -> Result<(), String> {
    // After a long sleep, one input can make a node forget a member, and introduce it again.
    let is_forgotten =
        |event: &Event| matches!(&event.fact, Fact::Forgotten { member } if *member == change.subject);
    match (&change.before, &change.after) {
        (Some(before), Some(after))
            if after.version < before.version && !step.events.iter().any(is_forgotten) =>
        {
            Err(format!("knew {} at {}, now at {}", change.subject, before.version, after.version))
        }
        _ => Ok(()),
    }
}

/// S3: within one version, the state of a member only proceeds: alive, suspect, dead, left. Only a newer version makes it
/// alive again (SWIM §4.2).
pub(super) fn states_only_proceed(change: &Change, _: &NodeStep<'_>) -> Result<(), String> {
    match (&change.before, &change.after) {
        (Some(before), Some(after)) if after.version == before.version && after.state < before.state => {
            let (from, to, version) = (before.state, after.state, after.version);
            Err(format!("{} went from {from:?} to {to:?} at {version}", change.subject))
        }
        _ => Ok(()),
    }
}

/// S2: no node knows a version of a member that the member never had.
pub(super) fn versions_exist(change: &Change, step: &NodeStep<'_>) -> Result<(), String> {
    let Some(after) = &change.after else { return Ok(()) };
    match step.truth.version(&change.subject) {
        Some(latest) if after.version <= latest => Ok(()),
        Some(latest) => {
            Err(format!("knows {} at {}, which is at {latest} itself", change.subject, after.version))
        }
        None => Err(format!("knows {}, which never existed", change.subject)),
    }
}

/// S5, and S-BYZ with an attacker and a member that can respond: a member counts as left only if it was told to leave.
pub(super) fn only_leaving_members_count_as_left(change: &Change, step: &NodeStep<'_>) -> Result<(), String> {
    match &change.after {
        Some(Row { state: State::Left, version, .. })
            if !step.truth.has_left(&change.subject, version.epoch) =>
        {
            Err(format!("{} counts as left at {version} and never left", change.subject))
        }
        _ => Ok(()),
    }
}

/// S-BYZ: an attacker with the cluster key cannot change the address of a member that can respond. Members that the
/// attacker plays may have any address.
pub(super) fn addresses_are_real(change: &Change, step: &NodeStep<'_>) -> Result<(), String> {
    let Some(after) = change.after.as_ref().filter(|row| row.is_live()) else { return Ok(()) };
    let is_node = step.truth.version(&change.subject).is_some();
    if is_node && step.truth.member_at(&after.addr) != Some(&change.subject) {
        return Err(format!("believes {} to be at {}, which it never was", change.subject, after.addr));
    }
    Ok(())
}

/// S14: a member of another cluster never enters the table.
pub(super) fn clusters_are_separate(change: &Change, step: &NodeStep<'_>) -> Result<(), String> {
    let is_foreign = (step.cluster_of)(&change.subject) != (step.cluster_of)(step.observer);
    if change.after.is_some() && is_foreign {
        return Err(format!("knows {}, a member of another cluster", change.subject));
    }
    Ok(())
}

/// S6: all nodes know the same address for one version of a member, whatever its state. Remembers the first address that
/// any node knew for each version.
pub(super) fn each_version_has_one_address(
    first: &mut Map<(Name, Version), Addr>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    for change in step.changes {
        let Some(Row { version, addr, .. }) = &change.after else { continue };
        let first = first.entry((change.subject.clone(), *version)).or_insert_with(|| addr.clone());
        if first != addr {
            return Err(format!(
                "{} at {version} is at {addr}, and was first known at {first}",
                change.subject
            ));
        }
    }
    Ok(())
}

/// S4a: a dead or left member returns only with a newer version, even if its row was removed in between. Remembers the
/// version with which the node declared each member dead or left.
pub(super) fn members_return_with_newer_versions(
    departed: &mut Map<Name, Version>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    for change in step.changes {
        let Some(after) = &change.after else {
            // `Forgotten` cannot end this memory below if events are not taken, or did not fit their queue.
            let has_lagged = step.events.iter().any(|event| matches!(event.fact, Fact::Lagged { .. }));
            if !step.takes_events || has_lagged {
                departed.swap_remove(&change.subject);
            }
            continue;
        };
        let last = departed.get(&change.subject).copied();
        if !after.is_live() {
            departed.insert(change.subject.clone(), after.version.max(last.unwrap_or(after.version)));
        } else if let Some(last) = last.filter(|&last| after.version <= last) {
            return Err(format!(
                "declared {} dead at {last}, and considers it alive at {}",
                change.subject, after.version
            ));
        }
    }
    // Once a tombstone has expired, an old update may add the member again. S4b checks that it expires in time.
    for event in step.events {
        if let Fact::Forgotten { member } = &event.fact {
            departed.swap_remove(member);
        }
    }
    Ok(())
}

/// S4b: a node remembers dead and left members for [`tombstone`](swim_core::Config::tombstone), unless its table is full.
/// Remembers since when each member has been dead or left.
pub(super) fn departed_members_are_remembered(
    departed: &mut Map<Name, Instant>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    let is_full = step.table.len() + 1 >= step.config.max_members as usize;
    for change in step.changes {
        let since = departed.swap_remove(&change.subject);
        match &change.after {
            Some(row) if row.is_live() => {}
            Some(row) => {
                // A new register of a departed member does not extend its tombstone.
                let claim = |row: &Row| (row.version, row.state);
                let is_update = change.before.as_ref().is_none_or(|before| claim(before) != claim(row));
                // Only the departure of a live member has an event.
                let has_event = change.before.as_ref().is_some_and(Row::is_live);
                let changed_at = step.stale_since.filter(|_| !has_event).unwrap_or(step.now);
                let since = since.filter(|_| !is_update).unwrap_or(changed_at);
                departed.insert(change.subject.clone(), since);
            }
            None => {
                let Some(since) = since.filter(|_| !is_full) else { continue };
                let age = step.latest.since(since);
                if age < step.config.tombstone {
                    return Err(format!("forgot {} after {age:?}", change.subject));
                }
            }
        }
    }
    Ok(())
}

/// S7: a running node considers itself alive, and each start has a later epoch. A false update may have set the last epoch
/// ahead of the node's clock. Remembers the latest version of every node.
pub(super) fn running_nodes_are_alive(
    latest: &mut Map<Name, Version>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    let Some(row) = step.own else { return Err("does not know itself".into()) };
    let previous = latest.insert(step.observer.clone(), row.version);
    let must_be_later = step.input == Input::Start && step.attacker == Attacker::None;
    if let Some(previous) = previous.filter(|&previous| must_be_later && row.version <= previous) {
        return Err(format!("starts at {} after an epoch that ended at {previous}", row.version));
    }
    if row.state != State::Alive && !step.truth.has_left(step.observer, row.version.epoch) {
        return Err(format!("considers itself {:?} and was not told to leave", row.state));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use swim_core::State::{Alive, Dead, Left, Suspect};

    use super::super::step::{all_nodes, each_change, each_run};
    use super::super::test_step::{TestStep, addr, at, name, row, version};
    use super::*;

    fn learns(subject: &str, row: Row) -> TestStep {
        TestStep::new().change(subject, None, Some(row))
    }

    fn changes(before: Row, after: Row) -> TestStep {
        TestStep::new().change("x", Some(before), Some(after))
    }

    #[test]
    fn a_version_that_decreases_is_reported() {
        let law = &mut each_change(versions_never_decrease);
        changes(row(1, 7, Alive), row(2, 0, Alive)).obeys(law);
        changes(row(1, 7, Alive), row(1, 6, Alive)).violates(law, "knew x at 1.7, now at 1.6");
        changes(row(2, 0, Alive), row(1, 9, Alive)).violates(law, "knew x at 2.0, now at 1.9");
    }

    #[test]
    fn a_return_to_an_earlier_state_within_one_version_is_reported() {
        let law = &mut each_change(states_only_proceed);
        changes(row(1, 1, Alive), row(1, 1, Left)).obeys(law);
        changes(row(1, 1, Dead), row(1, 2, Alive)).obeys(law);
        for (from, to) in [(Suspect, Alive), (Dead, Alive), (Dead, Suspect), (Left, Dead)] {
            let text = format!("x went from {from:?} to {to:?} at 1.1");
            changes(row(1, 1, from), row(1, 1, to)).violates(law, &text);
        }
    }

    #[test]
    fn a_version_that_the_member_never_had_is_reported() {
        let law = &mut each_change(versions_exist);
        learns("x", row(5, 5, Alive)).obeys(law);
        learns("x", row(5, 6, Alive)).violates(law, "knows x at 5.6, which is at 5.5 itself");
        learns("x", row(6, 0, Alive)).violates(law, "knows x at 6.0");
        learns("ghost", row(1, 0, Alive)).violates(law, "knows ghost, which never existed");
    }

    #[test]
    fn a_member_that_counts_as_left_without_a_leave_is_reported() {
        let law = &mut each_change(only_leaving_members_count_as_left);
        let mut step = learns("x", row(5, 1, Left));
        step.violates(law, "x counts as left at 5.1 and never left");
        step.truth.set_left(&name("x"), version(4, 0).epoch);
        step.violates(law, "never left");
        step.truth.set_left(&name("x"), version(5, 0).epoch);
        step.obeys(law);
    }

    #[test]
    fn an_address_that_the_member_never_had_is_reported() {
        let law = &mut each_change(addresses_are_real);
        let mut step = changes(row(5, 5, Alive), Row { addr: addr(66), ..row(5, 5, Alive) });
        step.truth.set_addr(&name("x"), &addr(1));
        step.violates(law, "believes x to be at 127.0.0.1:66");
        step.truth.set_addr(&name("x"), &addr(66));
        step.obeys(law);
        learns("attacker", row(1, 0, Alive)).obeys(law);
    }

    #[test]
    fn a_member_of_another_cluster_is_reported() {
        let law = &mut each_change(clusters_are_separate);
        learns("x", row(1, 0, Alive)).obeys(law);
        learns("foreigner", row(1, 0, Alive)).violates(law, "knows foreigner, a member of another cluster");
    }

    #[test]
    fn two_addresses_for_one_version_are_reported() {
        let moved = |row| Row { addr: addr(2), ..row };
        let law = &mut all_nodes(each_version_has_one_address);
        learns("x", row(1, 1, Alive)).obeys(law);
        learns("x", moved(row(1, 2, Alive))).obeys(law);
        learns("x", moved(row(1, 1, Dead)))
            .violates(law, "x at 1.1 is at 127.0.0.1:2, and was first known at 127.0.0.1:1");
    }

    /// Whether `x` may depart, then `then` may happen, and then `x` may return.
    fn returns(departed: Row, then: &TestStep, back: Row) -> [bool; 3] {
        let law = &mut each_run(members_return_with_newer_versions);
        [&learns("x", departed), then, &learns("x", back)].map(|step| step.check(law).is_ok())
    }

    #[test]
    fn a_return_without_a_newer_version_is_reported_even_after_the_row_was_removed() {
        for (end, back) in [(Dead, Alive), (Dead, Suspect), (Left, Alive)] {
            let removal = TestStep::new().change("x", Some(row(1, 3, end)), None);
            assert_eq!(returns(row(1, 3, end), &removal, row(1, 3, back)), [true, true, false]);
        }
        assert_eq!(returns(row(1, 3, Dead), &TestStep::new(), row(1, 4, Alive)), [true; 3]);
        assert_eq!(returns(row(1, 3, Left), &TestStep::new(), row(2, 0, Alive)), [true; 3]);
    }

    #[test]
    fn a_forgotten_member_may_return_with_its_old_version() {
        let forget = TestStep::new().event(Fact::Forgotten { member: name("x") });
        assert_eq!(returns(row(1, 3, Dead), &forget, row(1, 3, Alive)), [true; 3]);
        let restart = TestStep { input: Input::Start, ..TestStep::new() };
        assert_eq!(returns(row(1, 3, Dead), &restart, row(1, 3, Alive)), [true; 3]);
    }

    #[test]
    fn a_member_whose_row_is_removed_while_events_are_missed_counts_as_forgotten() {
        let lag = || TestStep::new().event(Fact::Lagged { missed: 10 });
        let removal = lag().change("x", Some(row(1, 3, Left)), None);
        assert_eq!(returns(row(1, 3, Left), &removal, row(1, 3, Alive)), [true; 3]);
        assert_eq!(returns(row(1, 3, Left), &lag(), row(1, 3, Alive)), [true, true, false]);
    }

    #[test]
    fn a_tombstone_that_expires_too_early_is_reported() {
        let day = 24 * 3600;
        for (seconds, max_members, is_allowed) in [(day - 1, 100, false), (day, 100, true), (5, 2, true)] {
            let law = &mut each_run(departed_members_are_remembered);
            learns("x", row(1, 0, Dead)).obeys(law);
            // A change of its registers does not extend the time.
            TestStep { now: at(10 + seconds), ..changes(row(1, 0, Dead), row(1, 0, Dead)) }.obeys(law);
            let mut forgets = TestStep::new().change("x", Some(row(1, 0, Dead)), None);
            (forgets.now, forgets.config.max_members) = (at(10 + seconds), max_members);
            let expected = if is_allowed { Ok(()) } else { Err("forgot x after 86399s".into()) };
            assert_eq!(forgets.check(law), expected);
        }
    }

    #[test]
    fn a_tombstone_that_was_renewed_without_an_event_may_be_older_than_its_observation() {
        for (before, is_allowed) in [(Dead, true), (Alive, false)] {
            let law = &mut each_run(departed_members_are_remembered);
            TestStep { stale_since: Some(at(9)), ..changes(row(1, 0, before), row(1, 0, Left)) }.obeys(law);
            let forgets = TestStep::new().change("x", Some(row(1, 0, Left)), None);
            assert_eq!(TestStep { now: at(9 + 24 * 3600), ..forgets }.check(law).is_ok(), is_allowed);
        }
    }

    fn me(epoch: u64, incarnation: u64, state: State) -> TestStep {
        learns("me", row(epoch, incarnation, state))
    }

    #[test]
    fn a_running_node_that_does_not_consider_itself_alive_is_reported() {
        let law = &mut all_nodes(running_nodes_are_alive);
        me(1, 0, Alive).obeys(law);
        me(1, 0, Suspect).violates(law, "considers itself Suspect");
        let mut leaving = me(1, 0, Left);
        leaving.violates(law, "considers itself Left");
        leaving.truth.set_left(&name("me"), version(1, 0).epoch);
        leaving.obeys(law);
        TestStep::new().change("me", None, None).violates(law, "does not know itself");
    }

    #[test]
    fn a_start_without_a_later_epoch_is_reported() {
        let law = &mut all_nodes(running_nodes_are_alive);
        me(3, 4, Alive).obeys(law);
        let mut restart = TestStep { input: Input::Start, ..me(3, 4, Alive) };
        restart.violates(law, "starts at 3.4 after an epoch that ended at 3.4");
        restart.attacker = Attacker::Alone;
        restart.obeys(law);
        TestStep { input: Input::Start, ..me(4, 0, Alive) }.obeys(law);
    }
}
