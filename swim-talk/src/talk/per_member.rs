//! State about other members, and when it ends.
//!
//! A name outlives its processes, so each entry either names its epoch, or is about the name on purpose. The parts learn of each
//! change in [`Talk::on_members_changed`], and compare their entries with the node's table. A restart or a failure also ends or
//! interrupts its session, which they learn from a [`LinkEvent`](crate::links::LinkEvent). The store compares its copies in its next
//! turn.
//!
//! A test compares these tables with the fields of this crate and of the driver. A *return* is one in the same epoch.
//!
//! # State of a process
//!
//! | state | restart | return | failure or leave | end of the tombstone |
//! |---|---|---|---|---|
//! | `Lanes::all` | replies are dropped; all else, too, if it had failed | dialled again | kept for ten minutes; a leave drops it | – |
//! | `Links::line` | keeps its place | the same | skipped at its turn | – |
//! | `Peers::active`, `Peers::resting` | a new session | the session continues | kept for ten minutes; a leave ends it | dropped ¹ |
//! | `Gaps::by_member` | dropped | sent | kept; a leave drops it | dropped |
//! | `Announced::by_member` | replaced | kept until gossip has brought it | the same | dropped |
//! | `TopicConfirmations::confirmed` | kept: the join brings the topics | asked again | dropped | – |
//! | `InboxQueue::active`, `InboxQueue::kept` | kept until the program has read or answered | the same | the same | the same |
//! | `Requests::by_call`, `Requests::per_member`, `Responder::unsent` | end with their session | – | the same | – |
//! | `Line::waiting`, `Line::offers` | end with the session | – | the same | – |
//! | `Index::attempts` | `Lost`, or repeated | – | the same | – |
//! | `Backlog::services`, `Backlog::deadlines` | sent to the new process | – | routed again | – |
//! | `CrashLimit::asked` | counts as a crash | counts no longer | a seen exit counts | ends with its call |
//! | `Links::lost`, `Losses::by_member`, `Lost::by_member` | kept until a flush, except responses to one that had left | the same | a leave keeps only the messages to that member alone | kept ¹ |
//! | `Jobs::senders`, `Jobs::unaware` | end with the session | – | the same | – |
//! | `Store::all`, `Store::undelivered`, `Store::announced`, `SyncState::fetched` | by epoch; expire in 10 min | the same | the same | – |
//! | `Store::origins` | by epoch, so that nothing is delivered or counted twice | kept | kept | kept ¹ |
//! | `Copies::entries` | replaced by the new run, or dropped | live again | departed | dropped after `keep_departed` |
//! | `Fetcher::behind` | a refusal ends | kept | ends after its attempts | – |
//! | `Handoff::holders`, `Handoff::leaving` | asked again | asked again | dropped | – |
//! | `Handoff::estate` | the heir decides | kept | kept | kept: it exists only during a leave |
//! | `Responses::done` | kept | kept | kept | kept: it is the result of a call that has ended |
//! | `Handoff::confirmed_by` | void | kept | kept | replaced by the next change |
//! | `StoresWait::missing` | awaits the new run | – | dropped | – |
//! | `Voter::claimants`, `Lock::queue` | by epoch; expire by time alone, for safety | the same | released by a leave | – |
//!
//! # State of a name
//!
//! | state | why it outlives a process | failure or leave | end of the tombstone |
//! |---|---|---|---|
//! | `Losses::waiting`, `Losses::trailing`, `Losses::due`, `Watch::unread`, `Watch::known`, `Watch::turns` | the program has yet to read it | kept | kept |
//! | `Balance::handlers`, `CircuitBreaker::members` | a restart seldom changes how a worker performs, and the next calls correct it | dropped after a failure | kept ¹ |
//! | `Full::excess`, `Pauses::by_member` | a crash loop must not fill an inbox without bound | kept until the inbox has room | the same |
//! | `Publisher::delays`, `Discards::reminders` | they only cause warnings | dropped | – |
//! | `OtherVersions::members` | one warning is enough | dropped | – |
//! | `Discards::totals` | the log counts by name | kept | kept ¹ |
//! | `Offers::ignored` | the owner itself has the latest values | dropped | – |
//! | `Locks::voters` | the voters are a setting | marked unreachable | kept |
//! | `Receivers::members`, `Receivers::failed`, `Receivers::silent_servers`, `Changes::known` | derived from the table after each change | – | – |
//!
//! ¹ Until the map reaches its limit, which evicts old entries.
//!
//! # State of one operation
//!
//! These end with their call or flush: `Call::lost`, `Call::parts`, `AnyMember::tried`, `Owner::tried`, `Filter::among`,
//! `Group::among`, `Group::except`, `OpenCall::owners`, `Response::updates`. `Farewells::unsent` ends with the leave.
//!
//! These end with one input: `Calls::offers`, `Copies::changes`, `Comparison::wanted`, `Comparison::ahead`, `Review::unconfirmed`,
//! `Step::verdicts`, `Changed::runs`, `Forwarding::receivers`, `Plan::routes`.

use alloc::collections::BTreeSet;

use swim_core::MemberId;

use super::Talk;

impl Talk {
    /// Tells each part that a member has joined, restarted, returned, failed or left, was forgotten, or has changed a register.
    pub(super) fn on_members_changed(&mut self) {
        self.reclaim_jobs();
        let callees: BTreeSet<MemberId> = self.calls.peers().collect();
        let (links, mut cx) = self.cx.split_links();
        links.on_members_changed(&mut cx, |member| self.responder.owes(member) || callees.contains(&member));
        self.cx.prune_topics();
        self.calls.on_members_changed(&mut self.cx);
        self.publisher.on_members_changed(&mut self.cx);
        self.flushes.topics.on_members_changed(&self.cx);
        self.losses.on_members_changed(&self.cx);
        self.resend_stranded();
        if let Some(locks) = &mut self.locks {
            locks.on_members_changed(&mut self.cx);
        }
        self.broadcasts.on_members_changed(&mut self.cx);
    }

    /// Sends the broadcasts again that have reached nobody, if a member is there by now.
    pub(super) fn resend_stranded(&mut self) {
        let stranded = self.own_broadcasts.take_resent(&self.cx);
        if stranded > 0 {
            let evicted = stranded - self.broadcasts.send_last(&mut self.cx, stranded);
            self.losses.on_sent_alone(evicted);
            self.on_rerouted();
        }
    }
}
