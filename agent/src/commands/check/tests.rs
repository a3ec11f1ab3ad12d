//! Findings and verdicts for given responses.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, UNIX_EPOCH};

use proptest::prelude::*;
use serf_rpc::{Member, Status};
use swim_talk::VoterState;

use super::cluster::ClusterView;
use super::findings::{Finding, findings};
use super::verdict::{INTERVAL, Report, Rounds};
use crate::control::{RemoteTrouble, RemoteVoter, View};
use crate::problem::Problem;
use crate::registers::MAINTENANCE;
use crate::trouble::{Trouble, TroubleKind};

const MINUTE: Option<Duration> = Some(Duration::from_secs(60));

/// Returns the view of a healthy cluster.
fn healthy(names: &[&str]) -> ClusterView {
    let mut cluster = ClusterView::new(Vec::new(), UNIX_EPOCH + Duration::from_secs(1_800_000_000));
    for name in names {
        let addr = SocketAddr::from(([10, 0, 0, 1], 7946));
        let mut member = Member::new(name, addr, Status::Alive, BTreeMap::new());
        member.version = Some("0.2.0".into());
        cluster.members.insert((*name).into(), member);
        let view = View { key: Some("4f01aa".into()), alive: 1, ..View::default() };
        cluster.views.insert((*name).into(), Some(view));
    }
    cluster
}

impl ClusterView {
    fn fail(&mut self, name: &str) {
        self.views.remove(name);
        let member = self.members.get_mut(name).expect("a member");
        (member.status, member.since) = (Status::Failed, Some(240));
    }

    /// The member is alive, but its registers have not arrived, so it was not queried.
    fn restart(&mut self, name: &str) {
        self.views.remove(name);
        let member = self.members.get_mut(name).expect("a member");
        (member.version, member.without_topics) = (None, true);
    }

    fn begin_maintenance(&mut self, name: &str) {
        let tags = [(MAINTENANCE.into(), "9999-01-31T12:00:00Z".into())].into();
        self.members.get_mut(name).expect("a member").tags = tags;
    }

    fn view(&mut self, name: &str) -> &mut View {
        self.views.get_mut(name).and_then(Option::as_mut).expect("it has responded")
    }

    /// Gives some members a list of alive members.
    fn list(&mut self, hash: u64, names: &[&str], of: &[&str]) {
        self.lists.insert(hash, names.iter().map(|&name| name.into()).collect());
        of.iter().for_each(|name| self.view(name).alive = hash);
    }

    fn findings(&self) -> Vec<Finding> {
        findings(self)
    }

    fn texts(&self) -> Vec<String> {
        self.findings().iter().map(|finding| format!("{}: {}", finding.member, finding.text)).collect()
    }

    fn kinds(&self) -> Vec<(String, String)> {
        self.findings().into_iter().map(|finding| (finding.member, finding.kind.as_str().into())).collect()
    }
}

fn kind(member: &str, kind: &str) -> (String, String) {
    (member.into(), kind.into())
}

#[test]
fn a_healthy_cluster_has_no_findings() {
    assert_eq!(healthy(&["db-1", "db-2", "db-3"]).findings(), []);
}

#[test]
fn an_identity_of_another_operator_is_found() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3", "db-4"]);
    for (name, operator) in [("db-1", "aa"), ("db-2", "bb"), ("db-3", "aa")] {
        cluster.view(name).operator = Some(operator.into());
    }
    assert_eq!(cluster.kinds(), [kind("db-2", "operator")]);
}

#[test]
fn a_failed_member_is_a_fault_unless_it_is_banned() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    cluster.fail("db-3");
    let text = "db-3: failed 4m ago, confirmed by all members; last seen at 10.0.0.1:7946";
    assert_eq!(cluster.texts(), [text]);
    cluster.members.get_mut("db-3").expect("a member").identity = Some("banned".into());
    let findings = cluster.findings();
    assert_eq!((findings.len(), findings[0].is_fault), (1, false));
}

#[test]
fn a_member_that_only_some_members_reach_is_found() {
    let names = ["db-1", "db-2", "db-3", "db-4"];
    let mut cluster = healthy(&names);
    cluster.list(1, &names, &[]);
    cluster.list(2, &names[..3], &["db-2"]);
    assert_eq!(cluster.texts(), ["db-4: missing at db-2, alive at db-1, db-3, db-4"]);
    cluster.views.remove("db-4");
    assert_eq!(cluster.texts(), ["db-4: no response: only some members reach it"]);
    cluster.fail("db-4");
    assert_eq!(cluster.texts(), ["db-4: missing at db-2, alive at db-1, db-3"]);
}

#[test]
fn a_node_without_any_response_is_the_cause_itself() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    cluster.views.retain(|name, _| name == "db-2");
    assert_eq!(cluster.kinds(), [kind("db-2", TroubleKind::TcpBlocked.as_str())]);
}

#[test]
fn a_slow_link_is_not_taken_for_a_firewall() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    cluster.views.retain(|name, _| name == "db-2");
    assert!(!cluster.texts()[0].contains("firewall"), "{:?}", cluster.texts());
    cluster.view("db-2").troubles = vec![Trouble::new(TroubleKind::Slow, "db-2").into()];
    assert_eq!(cluster.kinds(), [kind("db-2", "slow")]);
}

#[test]
fn a_member_with_another_list_is_found_even_if_it_does_not_return_it() {
    let mut cluster = healthy(&["db-1", "db-2"]);
    cluster.list(1, &["db-1", "db-2"], &[]);
    cluster.view("db-2").alive = 2;
    assert_eq!(cluster.kinds(), [kind("db-2", "differs")]);
}

#[test]
fn a_member_with_another_key_is_found() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    cluster.view("db-1").key = Some("b9eb77".into());
    assert_eq!(cluster.texts(), ["db-1: seals with key b9eb, most members with key 4f01"]);
    cluster.view("db-1").key = None;
    assert_eq!(cluster.texts(), ["db-1: seals with no key, most members with key 4f01"]);
}

#[test]
fn a_member_with_another_version_of_messaging_is_named() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    cluster.views.remove("db-2");
    cluster.members.get_mut("db-2").expect("a member").other_version = true;
    assert_eq!(cluster.kinds(), [kind("db-2", "version")]);
    assert!(cluster.findings().iter().all(|finding| finding.is_fault));
}

#[test]
fn a_member_with_an_earlier_release_is_not_a_fault() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    for (name, view) in [("db-2", None), ("db-3", Some(None))] {
        cluster.members.get_mut(name).expect("a member").version = None;
        cluster.views.remove(name);
        cluster.views.extend(view.map(|view| (name.into(), view)));
    }
    assert_eq!(cluster.kinds(), [kind("db-2", "too-old"), kind("db-3", "too-old")]);
    assert!(!cluster.findings().iter().any(|finding| finding.is_fault));
}

#[test]
fn no_finding_about_a_member_in_maintenance_is_a_fault() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    cluster.fail("db-3");
    cluster.view("db-1").troubles = vec![Trouble::new(TroubleKind::Blocked, "db-3").into()];
    assert!(cluster.findings().iter().all(|finding| finding.is_fault));
    let mut maintain = |until: &str| {
        let tags = [(MAINTENANCE.into(), format!("{until}T12:00:00Z new disk"))].into();
        cluster.members.get_mut("db-3").expect("a member").tags = tags;
        cluster.findings()
    };
    let findings = maintain("9999-01-31");
    assert!(!findings.iter().any(|finding| finding.is_fault), "{findings:?}");
    let text = findings.last().map(|finding| &*finding.text);
    assert_eq!(text, Some("in maintenance until 9999-01-31T12:00:00Z: new disk"));
    assert!(maintain("2020-01-31").iter().all(|finding| finding.is_fault), "it has ended");
}

#[test]
fn a_trouble_that_several_members_report_is_listed_once_and_escaped() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    for name in ["db-1", "db-2"] {
        let unknown =
            RemoteTrouble { kind: "\x1b[2J".into(), member: "db-3".into(), ..RemoteTrouble::default() };
        cluster.view(name).troubles = vec![Trouble::new(TroubleKind::Blocked, "db-3").into(), unknown];
    }
    let blocked = Trouble::new(TroubleKind::Blocked, "db-3").text();
    let texts = [
        "db-3: \\u{1b}[2J (reported by db-1, db-2)".into(),
        format!("db-3: {blocked} (reported by db-1, db-2)"),
    ];
    assert_eq!(cluster.texts(), texts);
}

#[test]
fn a_wrong_clock_is_found_with_its_difference() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    for (name, hours) in [("db-1", 100), ("db-2", 130), ("db-3", 100)] {
        cluster.view(name).time = Some(hours * 3_600_000);
    }
    assert_eq!(cluster.kinds(), [kind("db-2", TroubleKind::Clock.as_str())]);
    assert!(cluster.texts()[0].contains("1day 6h ahead"));
}

#[test]
fn the_smaller_side_of_a_split_finds_itself_and_not_the_other_members() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3", "db-4"]);
    ["db-2", "db-3", "db-4"].into_iter().for_each(|name| cluster.fail(name));
    cluster.view("db-1").troubles = vec![Trouble::new(TroubleKind::CutOff, "db-1").into()];
    assert_eq!(cluster.kinds(), [kind("db-1", TroubleKind::CutOff.as_str())]);
}

#[test]
fn one_side_of_a_split_is_one_finding() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3", "db-4"]);
    ["db-3", "db-4"].into_iter().for_each(|name| cluster.fail(name));
    for name in ["db-1", "db-2"] {
        cluster.view(name).troubles = vec![Trouble::new(TroubleKind::CutOff, name).into()];
    }
    assert_eq!(cluster.kinds(), [kind("db-1", TroubleKind::CutOff.as_str())]);
    assert!(cluster.texts()[0].ends_with("(reported by db-1, db-2)"));
}

#[test]
fn two_members_that_do_not_reach_each_other_are_one_finding() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    for name in ["db-2", "db-3"] {
        cluster.view(name).troubles = vec![Trouble::new(TroubleKind::Apart, "db-2").of("db-3").into()];
    }
    assert_eq!(cluster.kinds(), [kind("db-2", TroubleKind::Apart.as_str())]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

    /// The members, the views and the lists are read one after the other, so they can disagree in any way.
    #[test]
    fn a_member_that_changes_during_a_check_passes_only_on_evidence(
        status in prop::option::of(prop::sample::select(&[Status::Alive, Status::Failed, Status::Left][..])),
        (is_voter, has_version, has_topics, has_responded) in any::<(bool, bool, bool, bool)>(),
        is_in_lists in prop::option::of(any::<[bool; 2]>()),
    ) {
        let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
        if is_voter {
            for name in ["db-1", "db-2", "db-3"] {
                cluster.view(name).voters = ["db-1", "db-2", "db-3"].map(String::from).into();
            }
        }
        for (index, is_listed) in is_in_lists.into_iter().flatten().enumerate() {
            let names = &["db-1", "db-2", "db-3"][..2 + usize::from(is_listed)];
            cluster.list(index as u64 + 1, names, &[names[index]]);
        }
        if !has_responded {
            cluster.views.remove("db-3");
        }
        let mut member = cluster.members.remove("db-3").expect("a member");
        (member.version, member.without_topics) = (member.version.filter(|_| has_version), !has_topics);
        if let Some(status) = status {
            member.status = status;
            cluster.members.insert("db-3".into(), member);
        }
        let findings = cluster.findings();
        if !findings.iter().any(|finding| finding.is_fault) {
            prop_assert_ne!(status, Some(Status::Failed));
            let is_embedded = has_topics && !has_version;
            let can_vote = status == Some(Status::Alive) && (has_responded || is_embedded);
            prop_assert!(!is_voter || can_vote, "{:?}", findings);
        }
    }

    #[test]
    fn a_cluster_is_healthy_only_while_all_its_voters_are_ready(states in [0..7_u8, 0..7_u8, 0..7_u8]) {
        let voters = ["db-1", "db-2", "db-3"];
        let mut cluster = healthy(&["db-1", "db-2", "db-3", "web"]);
        for name in voters.into_iter().chain(["web"]) {
            cluster.view(name).voters = voters.map(String::from).into();
        }
        for (name, state) in voters.into_iter().zip(states) {
            match state {
                0 => {}
                1 => cluster.view(name).voter = Some(RemoteVoter::Known(VoterState::Starting)),
                2 => cluster.fail(name),
                3 => drop(cluster.views.remove(name)),
                4 => {
                    cluster.views.remove(name);
                    cluster.members.get_mut(name).expect("a member").status = Status::Left;
                }
                5 => cluster.restart(name),
                _ => drop((cluster.views.remove(name), cluster.members.remove(name))),
            }
        }
        let findings = cluster.findings();
        prop_assert_eq!(findings.iter().any(|finding| finding.is_fault), states != [0; 3], "{:?}", findings);
    }
}

#[test]
fn a_voter_that_has_just_restarted_is_a_fault_and_an_embedded_one_is_not() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    cluster.view("db-1").voters = ["db-1", "db-2", "db-3"].map(String::from).into();
    cluster.restart("db-3");
    assert_eq!(cluster.kinds(), [kind("db-3", "voter")]);
    cluster.members.get_mut("db-3").expect("a member").without_topics = false;
    assert_eq!(cluster.kinds(), [kind("db-3", "too-old")]);
}

#[test]
fn a_member_with_other_voters_or_another_lease_is_found() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3", "old", "web"]);
    for name in ["db-1", "db-2", "db-3", "old"] {
        cluster.view(name).voters = vec!["db-1".into()];
        cluster.view(name).lease = (name != "old").then_some(10_000);
    }
    assert_eq!(cluster.kinds(), []);
    cluster.view("db-2").lease = Some(1_500);
    cluster.view("db-3").voters = vec!["db-3".into()];
    assert_eq!(cluster.kinds(), [kind("db-2", "lock-settings"), kind("db-3", "lock-settings")]);
    assert!(cluster.texts()[0].contains("1s 500ms in place of 10s"), "{:?}", cluster.texts());
}

/// Runs the command on these rounds, of which the last one repeats. Returns after how many seconds it ends.
fn run(clusters: &[&ClusterView], expected: Option<u32>, wait: Option<Duration>) -> (u64, Report) {
    let mut rounds = Rounds::new(expected, wait);
    let mut now = Duration::ZERO;
    for round in 0..100 {
        let cluster = clusters[round.min(clusters.len() - 1)].clone();
        if let Some(report) = rounds.step(now..now, Ok(cluster)).expect("the node responds") {
            return (now.as_secs(), report);
        }
        now += INTERVAL;
    }
    panic!("the command does not return");
}

/// Returns those seconds, and whether it has passed.
fn outcome(clusters: &[&ClusterView], wait: Option<Duration>) -> (u64, bool) {
    let (seconds, report) = run(clusters, None, wait);
    (seconds, report.has_passed)
}

fn with_three_voters() -> ClusterView {
    let names = ["db-1", "db-2", "db-3", "web"];
    let mut cluster = healthy(&names);
    for name in names {
        cluster.view(name).voters = names[..3].iter().map(ToString::to_string).collect();
    }
    cluster
}

#[test]
fn a_member_that_was_not_queried_gets_time_for_its_topics_to_arrive() {
    let mut cluster = healthy(&["db-1", "db-2"]);
    assert_eq!(outcome(&[&cluster], MINUTE), (0, true));
    cluster.restart("db-2");
    assert_eq!([MINUTE, None].map(|wait| outcome(&[&cluster], wait)), [(6, true), (0, true)]);
}

#[test]
fn a_voter_in_maintenance_that_grants_nothing_is_no_fault_but_fails_a_wait() {
    let changes: [fn(&mut ClusterView); 5] = [
        |cluster| cluster.view("db-2").voter = Some(RemoteVoter::Known(VoterState::Starting)),
        |cluster| cluster.view("db-2").voter = Some(RemoteVoter::Unknown("is resting".into())),
        |cluster| cluster.view("db-2").voters.clear(),
        |cluster| drop(cluster.views.remove("db-2")),
        |cluster| cluster.restart("db-2"),
    ];
    let mut ready = with_three_voters();
    ready.begin_maintenance("db-2");
    for change in changes {
        let mut behind = ready.clone();
        change(&mut behind);
        assert_eq!([MINUTE, None].map(|wait| outcome(&[&behind], wait)), [(60, false), (0, true)]);
        assert_eq!(outcome(&[&behind, &behind, &ready], MINUTE), (4, true));
    }
}

#[test]
fn in_maintenance_a_silent_non_voter_is_not_awaited_and_a_failed_voter_only_if_it_is_expected() {
    let mut cluster = with_three_voters();
    cluster.begin_maintenance("web");
    cluster.views.remove("web");
    cluster.begin_maintenance("db-2");
    cluster.fail("db-2");
    assert_eq!(outcome(&[&cluster], MINUTE), (0, true));
    assert!(!run(&[&cluster], Some(4), MINUTE).1.has_passed);
}

#[test]
fn the_first_voter_of_a_cluster_is_not_awaited_even_in_maintenance() {
    let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
    cluster.view("db-1").voters = ["db-1", "db-2", "db-3"].map(String::from).into();
    cluster.view("db-1").voter = Some(RemoteVoter::Known(VoterState::Recovering));
    cluster.begin_maintenance("db-1");
    assert_eq!(outcome(&[&cluster], MINUTE), (0, true));
}

#[test]
fn a_new_finding_counts_only_if_its_member_has_failed_or_is_an_awaited_voter() {
    let [web, voter] = ["web", "db-1"].map(|silent| {
        let mut cluster = with_three_voters();
        cluster.views.remove(silent);
        cluster
    });
    let mut failed = web.clone();
    failed.fail("web");
    assert_eq!(outcome(&[&web, &web], None), (2, false));
    assert_eq!(outcome(&[&voter, &failed], None), (2, false));
    assert_eq!(outcome(&[&voter, &web], Some(INTERVAL)), (2, true));
    assert_eq!([Some(INTERVAL), None].map(|wait| outcome(&[&web, &voter], wait)), [(2, false), (2, true)]);
}

#[test]
fn a_connected_node_that_does_not_respond_is_awaited_until_the_time_is_over() {
    let mut rounds = Rounds::new(None, Some(INTERVAL));
    assert!(matches!(rounds.step(Duration::ZERO..INTERVAL, Err(Problem::failed("refused"))), Ok(None)));
    assert!(rounds.step(INTERVAL..2 * INTERVAL, Err(Problem::failed("refused"))).is_err());
}

#[test]
fn half_of_a_split_cluster_is_unhealthy_only_with_an_expected_size() {
    // After a while, the other half is forgotten.
    let half = healthy(&["db-1", "db-2"]);
    assert!(run(&[&half], None, None).1.has_passed && run(&[&half], Some(2), None).1.has_passed);
    let (_, report) = run(&[&half], Some(4), None);
    assert!(!report.has_passed);
    assert_eq!(super::text(&report), "2 of 2 members are alive, 2 of them responded; expected: 4");
}

#[test]
fn voters_can_be_removed_host_by_host() {
    let mut cluster = with_three_voters();
    for name in ["db-1", "db-2", "db-3"] {
        cluster.view(name).voters.clear();
        assert_eq!(outcome(&[&cluster], MINUTE), (0, true));
    }
}

#[test]
fn waiting_is_not_advised_for_refused_settings() {
    for (kind, is_advised) in [(TroubleKind::Reload, false), (TroubleKind::Blocked, true)] {
        let mut cluster = healthy(&["db-1", "db-2"]);
        cluster.view("db-1").troubles = vec![Trouble::new(kind, "db-1").into()];
        assert_eq!(super::may_pass_later(&run(&[&cluster], None, None).1), is_advised);
    }
}
