//! Beyond [`max_links`](crate::TalkConfig::max_links), links take turns. Their sessions continue, so that loses nothing.
//!
//! A lane without room for its link waits in line. A link makes room as soon as it is idle, and a busy one after its turn.

use core::time::Duration;

use swim_core::{Instant, StreamId};

use super::lanes::LaneKey;
use super::link::Link;
use super::transport::Transport;
use super::{Deadline, LinkContext, LinkEvent, Links};

/// Time after which an idle link makes room. Most responses arrive within it.
const IDLE_AFTER: Duration = Duration::from_millis(50);
/// The same for a link that has carried no packet. It is open to show that a member runs, and would be dialled again.
const UNUSED_AFTER: Duration = Duration::from_secs(1);
/// Time after which a busy link makes room, if it has made progress.
const TURN: Duration = Duration::from_secs(2);
/// Interval at which the lanes in line look for room.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl<T: Transport> Links<T> {
    /// Returns whether links may have to make room, so that their packets should be confirmed at once.
    pub(super) fn is_crowded(&self, cx: &LinkContext<'_, T>) -> bool {
        self.links.len() + self.tunnels.count_streams() >= cx.config.max_links
    }

    /// Returns whether so many more streams are allowed. If necessary, closes the links that can best be spared.
    pub(super) fn make_room(&mut self, cx: &mut LinkContext<'_, T>, streams: usize) -> bool {
        let others = self.tunnels.count_streams() + streams;
        if self.links.len() + others <= cx.config.max_links {
            return true;
        }
        let counted = self.links.values().filter(|link| link.state.is_counted()).count();
        for _ in cx.config.max_links..counted + others {
            let ranked = self
                .links
                .iter()
                .filter_map(|(&stream, link)| Some((self.rank(cx.now, stream, link)?, stream)));
            let Some((_, stream)) = ranked.min() else { return false };
            self.finish(cx, stream, false);
        }
        true
    }

    /// Returns the order in which links make room: whether it is busy, and since when it is so. `None` if it stays.
    fn rank(&self, now: Instant, stream: StreamId, link: &Link<T::Wire>) -> Option<(bool, Instant)> {
        let has_had_turn = link.has_carried && now.since(link.opened) >= TURN;
        let is_unused = link.unused(now) >= if link.has_carried { IDLE_AFTER } else { UNUSED_AFTER };
        if !link.state.is_open() || !is_unused && !has_had_turn {
            return None;
        }
        let is_receiving = || {
            self.peers.get(link.peer).is_some_and(|it| !it.session.inbound(link.lane).incomplete.is_empty())
        };
        let is_idle = is_unused && !link.acks.is_owed() && !self.is_busy(stream, link) && !is_receiving();
        if is_idle { Some((false, link.used)) } else { has_had_turn.then_some((true, link.opened)) }
    }

    /// Makes room for the first link of a lane, unless others have waited for that.
    pub(super) fn take_turn(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey) -> bool {
        self.line.front().is_none_or(|&first| first == key) && self.make_room(cx, 1)
    }

    /// Stops the search of a lane until there is room. The time in line says nothing about the path to its member.
    pub(super) fn wait_in_line(&mut self, now: Instant, key: LaneKey) {
        self.stop_search(key);
        let Some(lane) = self.lanes.get_mut(key) else { return };
        lane.in_line_since = Some(now);
        if self.line.is_empty() {
            self.deadlines.insert((now + CHECK_INTERVAL, Deadline::Line));
            self.events.push_back(LinkEvent::Crowded);
        }
        self.line.push_back(key);
    }

    pub(super) fn on_line_deadline(&mut self, cx: &mut LinkContext<'_, T>) {
        while let Some(&key) = self.line.front() {
            if let Some(since) = self.lanes.get(key).and_then(|lane| lane.in_line_since) {
                if !self.make_room(cx, 1) {
                    self.deadlines.insert((cx.now + CHECK_INTERVAL, Deadline::Line));
                    return;
                }
                if let Some(lane) = self.lanes.get_mut(key) {
                    lane.in_line_since = None;
                    lane.silent_since = lane.silent_since.map(|start| start + cx.now.since(since.max(start)));
                }
                self.review(cx, key);
            }
            self.line.pop_front();
        }
    }
}
