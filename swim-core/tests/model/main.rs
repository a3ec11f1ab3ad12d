//! Model checking of claims about one member, the *subject*, among three nodes: all orders of deliveries and timeouts,
//! within bounds. The other two nodes are the *observers*.
//!
//! Every step runs the real code: a [`Node`](swim_core::Node) is brought to a belief, receives one input, and returns
//! its new belief (`actor`). `search` tries all orders of such steps, and skips states that it has seen. A state has
//! the beliefs of the three nodes, and every belief that any of them ever had: a node may have sent a claim at any
//! time, and it may arrive at any time, any number of times, or never. So loss, delay, duplication and reordering need
//! no steps of their own, and a crashed node is one that takes no more steps. The subject may leave once and restart
//! once.
//!
//! Limits of the model: the only time that passes is silence until the next deadline; addresses do not change; all
//! claims are about one member. Claims about different members are independent, which every step checks.
//!
//! The highest incarnation rises with `TEST_DEPTH`.

mod actor;
mod search;

mod tests {
    use proptest::prelude::{Just, ProptestConfig, Strategy, prop, prop_assert_eq, prop_oneof, proptest};
    use swim_core::State;

    use crate::actor::{Actor, Belief, Input, Role, real_step};
    use crate::search::Claims;

    const STATES: [State; 4] = [State::Alive, State::Suspect, State::Dead, State::Left];
    const INCARNATIONS: u8 = 3;

    #[depth::large_test]
    fn every_law_holds_in_every_order_of_steps_of_three_nodes() {
        let incarnations = depth::pick([1, INCARNATIONS, 4, 5]);
        let mut model = Claims::new(incarnations, real_step);
        let states = model.search().unwrap_or_else(|broken| panic!("{broken}"));
        println!("incarnations up to {incarnations}: {states} states, {} steps", model.steps);
        assert!(states > depth::pick([1_000, 10_000]), "the search hardly began");
    }

    /// Each pair of claims in both orders, and each claim twice, from any belief. So any permutation and repetition of
    /// claims gives the same belief, after suspected members had time to refute.
    #[test]
    fn claims_may_come_in_any_order_and_any_number_of_times() {
        let mut steps = Claims::new(INCARNATIONS, real_step);
        let mut receive = |belief, claim| steps.after(Role::Observer, belief, Input::Receive(claim));
        for belief in beliefs() {
            for one in beliefs() {
                let after_one = receive(belief, one);
                assert_eq!(receive(after_one, one), after_one, "{belief}, then {one} twice");
                for other in beliefs() {
                    let after_other = receive(belief, other);
                    assert_eq!(
                        without_refutation(receive(after_one, other)),
                        without_refutation(receive(after_other, one)),
                        "{belief}, then {one} and {other}"
                    );
                }
            }
        }
    }

    /// The final belief if no member refutes.
    fn without_refutation(belief: Belief) -> Belief {
        let state = if belief.state == State::Suspect { State::Dead } else { belief.state };
        Belief { state, ..belief }
    }

    fn beliefs() -> impl Iterator<Item = Belief> {
        let versions =
            (1..=2).flat_map(|epoch| (0..=INCARNATIONS).map(move |incarnation| (epoch, incarnation)));
        versions.flat_map(|(epoch, incarnation)| STATES.map(|state| Belief { epoch, incarnation, state }))
    }

    #[track_caller]
    fn assert_found(wrong: impl FnMut(Role, Belief, Input) -> Belief, law: &str) {
        let broken = Claims::new(INCARNATIONS, wrong).search().expect_err("a bug that is not found");
        assert!(broken.starts_with(&format!("broken law: {law}")), "not {law}, but {broken}");
    }

    /// An observer that accepts a claim without a check if `when` returns true.
    fn without_checks(when: fn(Belief, Belief) -> bool) -> impl FnMut(Role, Belief, Input) -> Belief {
        move |role, belief, input| match (role, input) {
            (Role::Observer, Input::Receive(claim)) if when(belief, claim) => claim,
            _ => real_step(role, belief, input),
        }
    }

    #[test]
    fn an_observer_that_accepts_older_claims_is_found() {
        assert_found(without_checks(|belief, claim| claim.version() < belief.version()), "S1");
    }

    #[test]
    fn a_death_that_a_claim_of_the_same_epoch_undoes_is_found() {
        assert_found(
            without_checks(|belief, claim| {
                claim.version() == belief.version() && claim.state == State::Alive
            }),
            "S3",
        );
    }

    #[test]
    fn a_suspicion_of_an_incarnation_that_never_existed_is_found() {
        assert_found(
            |role, belief, input| {
                let after = real_step(role, belief, input);
                let invents = input == Input::Silence && belief.state == State::Alive;
                Belief { incarnation: after.incarnation + u8::from(invents), ..after }
            },
            "S2",
        );
    }

    #[test]
    fn a_leave_that_the_subject_never_announced_is_found() {
        assert_found(
            |role, belief, input| match real_step(role, belief, input) {
                after if input == Input::Silence && after.state == State::Dead => {
                    Belief { state: State::Left, ..after }
                }
                after => after,
            },
            "S5",
        );
    }

    #[test]
    fn a_subject_that_does_not_refute_is_found() {
        assert_found(
            |role, belief, input| match role {
                Role::Subject if input != Input::Leave => belief,
                _ => real_step(role, belief, input),
            },
            "agreement",
        );
    }

    #[test]
    fn an_observer_that_never_declares_a_death_is_found() {
        assert_found(
            |role, belief, input| match (input, belief.state) {
                (Input::Silence, State::Suspect) => belief,
                _ => real_step(role, belief, input),
            },
            "completeness",
        );
    }

    fn claims() -> impl Strategy<Value = Belief> {
        let states =
            prop_oneof![Just(State::Alive), Just(State::Suspect), Just(State::Dead), Just(State::Left)];
        (1..=2u8, 0..=INCARNATIONS, states).prop_map(|(epoch, incarnation, state)| Belief {
            epoch,
            incarnation,
            state,
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(64)))]

        /// A step does not depend on how a node came to its belief.
        #[test]
        fn an_observer_of_the_whole_history_knows_what_a_new_one_learns(
            inputs in prop::collection::vec(
                prop_oneof![3 => claims().prop_map(Input::Receive), 1 => Just(Input::Silence)], 1..16,
            ),
        ) {
            let mut actor = Actor::new(Role::Observer, 1);
            for input in inputs {
                let before = actor.belief();
                actor.apply(input);
                prop_assert_eq!(actor.belief(), real_step(Role::Observer, before, input));
            }
        }

        #[test]
        fn a_subject_with_the_whole_history_claims_what_a_new_one_does(
            epoch in 1..=2u8,
            claims in prop::collection::vec(claims(), 1..8),
        ) {
            let mut actor = Actor::new(Role::Subject, epoch);
            for claim in claims.into_iter().filter(|claim| claim.epoch <= epoch) {
                let before = actor.belief();
                actor.apply(Input::Receive(claim));
                prop_assert_eq!(actor.belief(), real_step(Role::Subject, before, Input::Receive(claim)));
            }
        }
    }
}
