//! The states of one end of a link, and its transitions, as a pure function. The diagram and the rules are in [`super`].

use alloc::boxed::Box;
use core::time::Duration;

use swim_core::StreamId;

use super::replacement::{Handover, Resume};

/// Everything sent longer ago than this has arrived, unless the connection was cut: then the FIN does not arrive
/// either.
pub(super) const DELIVERED_AFTER: Duration = Duration::from_secs(30);
/// Maximum time until a peer that no longer knows a link answers its FIN with a reset.
const RESET_TIME: Duration = Duration::from_secs(2);

#[cfg_attr(test, derive(Clone, Hash))]
pub(super) enum LinkState {
    Dialing,
    /// The connection is established. The handshake is not: the peer's system may have accepted for a busy process.
    Connected,
    /// The handshake is complete, and the peer has not accepted the link yet.
    Requested {
        /// The stalled link that this one continues.
        handover: Option<Box<Handover>>,
    },
    /// The peer has dialled, and this end decides whether to accept the link.
    Accepting,
    /// The only state in which messages are written.
    Open,
    /// The peer may have dropped the link. Test frames are written, and then FIN.
    Stale,
    /// The peer has sent FIN. Test frames may be written, and then FIN.
    PeerFinished(Path),
    /// FIN is written at the next poll, and no further frame.
    Finishing {
        path: Path,
        peer_fin: Fin,
    },
    /// FIN was written. The peer may still send frames.
    Finished(Path),
    /// Another link continues this one. Its input is ignored.
    Retired {
        own_fin: Fin,
    },
    /// The stream is aborted at the next poll, unless it ends before that.
    Aborted {
        own_fin: Fin,
    },
    /// The stream has ended, and the link is removed.
    Closed,
}

/// Whether a link that closes or breaks was [`LinkState::Stale`] before.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum Path {
    /// Its last messages may still arrive, and no loss was reported.
    Trusted,
    /// Its last messages were reported as possibly lost.
    Stale,
}

/// The FIN of one direction.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum Fin {
    Unsent,
    Sent,
}

#[derive(Clone, Copy)]
pub(super) enum Input {
    /// The connection that this end has dialled is established.
    Connected,
    /// The acceptor's challenge has arrived, which completes the handshake.
    Challenge {
        /// Whether the acceptor will confirm the link with a frame.
        confirms: bool,
        carrier: Carrier,
    },
    /// The acceptor's first frame has arrived, with its position on the link that this one continues.
    Confirmed(Option<Resume>),
    /// This end accepts the link.
    Admit,
    /// The peer may have dropped the link: one end has moved, or was declared dead.
    Distrust,
    /// The link is idle, is evicted, or has passed its test.
    Close,
    /// Another link takes over.
    Retire,
    /// The link is not needed, or its loss is reported elsewhere.
    Abort,
    /// The link is malformed, has timed out, or leads to an earlier epoch.
    Break,
    /// The FIN of this end is passed to the driver.
    FinWritten {
        /// Whether the peer has not confirmed all messages.
        awaits_receipt: bool,
    },
    PeerFin {
        /// Whether a response is due in either direction.
        is_awaited: bool,
        /// Whether the peer has not confirmed all messages.
        awaits_receipt: bool,
        /// Time since the last frame other than a receipt.
        unused: Duration,
    },
    /// The driver reports that the stream has failed.
    Failed {
        /// Whether the peer knows that this stream is a link.
        is_announced: bool,
        /// Time since the last frame other than a receipt.
        unused: Duration,
        /// See [`TalkConfig::link_idle`](crate::TalkConfig::link_idle).
        link_idle: Duration,
    },
}

/// The link that carries the messages of a lane when the handshake of another one completes.
#[derive(Clone, Copy)]
pub(super) enum Carrier {
    None,
    Working,
    Stalled(StreamId),
}

/// Action that follows a transition.
pub(super) enum Verdict {
    /// Nothing to do until the next input.
    Wait,
    /// Starts the time within which the peer must accept the link.
    AwaitHandshake,
    /// Asks the peer to accept the link, in place of the stalled one if there is one.
    Request { replaces: Option<StreamId> },
    /// Aborts a dialled link that its lane no longer needs.
    Redundant,
    /// Starts to use the link.
    Establish,
    /// Queues again what the peer has not received on the replaced link, and starts to use this one.
    Resume { handover: Box<Handover>, theirs: Option<Resume> },
    /// Moves the lane to another link, reports a possible loss, and tests this one.
    ReplaceStale,
    /// Moves the lane to another link, and closes this one if it passes a test.
    TestAndClose,
    /// Moves the lane to another link, and closes this one at once.
    CloseNow,
    /// Writes FIN at the next poll.
    Finish,
    /// Aborts the stream at the next poll.
    Abort(Ending),
    /// Removes the link, whose stream has ended.
    Remove(Ending),
}

/// Consequences of the end of a link.
pub(super) struct Ending {
    /// A replacement that fails with the link.
    pub(super) handover: Option<Box<Handover>>,
    pub(super) loss: Loss,
}

/// Effect of the end of a link on the messages of its lane.
#[derive(Clone, Copy)]
pub(super) enum Loss {
    None,
    /// The dial did not reach the member. Messages stay queued.
    Unreached,
    /// The member was reached, and did not accept the link. Messages stay queued.
    Rejected,
    /// The link never carried a message. Queued ones need another link.
    Unused,
    /// The last messages may not have arrived. No call was open.
    MaybeLost,
    /// Messages may be lost, and open calls get no response.
    Broken(Path),
}

impl LinkState {
    /// Returns the state after an input, and the action that follows.
    pub(super) fn next(self, input: Input) -> (Self, Verdict) {
        match (self, input) {
            // Opening.
            (Self::Dialing, Input::Connected) => (Self::Connected, Verdict::AwaitHandshake),
            // The peer does not confirm links, so there is nothing to wait for.
            (Self::Dialing | Self::Connected, Input::Challenge { confirms: false, .. }) => {
                (Self::Open, Verdict::Establish)
            }
            (Self::Dialing | Self::Connected, Input::Challenge { carrier, .. }) => match carrier {
                // Rule "accepted first": the peer may still refuse the link.
                Carrier::None => (Self::Requested { handover: None }, Verdict::Request { replaces: None }),
                // Rule "replaced only by a working link": this handshake shows that the new path works.
                Carrier::Stalled(stalled) => {
                    (Self::Requested { handover: None }, Verdict::Request { replaces: Some(stalled) })
                }
                // Rule "replaced only by a working link": the old one makes progress again. Or both members have
                // dialled, and the peer's link was established first.
                Carrier::Working => (Self::Aborted { own_fin: Fin::Unsent }, Verdict::Redundant),
            },
            (Self::Requested { handover: None }, Input::Confirmed(_)) => (Self::Open, Verdict::Establish),
            // Rule "a stall loses nothing": the peer's count says which messages to send again.
            (Self::Requested { handover: Some(handover) }, Input::Confirmed(theirs)) => {
                (Self::Open, Verdict::Resume { handover, theirs })
            }
            (Self::Accepting, Input::Admit) => (Self::Open, Verdict::Establish),

            // Replacement.
            (Self::Open, Input::Distrust) => (Self::Stale, Verdict::ReplaceStale),
            // It was just evicted for the replacement of another stale link.
            (Self::Finishing { peer_fin, .. }, Input::Distrust) => {
                (Self::Finishing { path: Path::Stale, peer_fin }, Verdict::ReplaceStale)
            }
            // Rule "at most once": nothing more is read, so the count of received messages is final. The stream stays
            // open: a reset could overtake the new link, and the peer would take it for a failure.
            (state, Input::Retire) => (Self::Retired { own_fin: state.own_fin() }, Verdict::Wait),

            // The peer's FIN. Rule "nothing after FIN": no branch returns to `Open`.
            (Self::Open, Input::PeerFin { is_awaited, unused, .. }) => {
                (Self::PeerFinished(Path::Trusted), after_peer_fin(is_awaited, unused))
            }
            (Self::Stale, Input::PeerFin { is_awaited, unused, .. }) => {
                (Self::PeerFinished(Path::Stale), after_peer_fin(is_awaited, unused))
            }
            (Self::Finishing { path, .. }, Input::PeerFin { .. }) => {
                (Self::Finishing { path, peer_fin: Fin::Sent }, Verdict::Wait)
            }
            // The peer has closed the stream instead of accepting it.
            (state, Input::PeerFin { .. }) if state.is_opening() => state.next(Input::Break),
            // Both directions have ended.
            (state, Input::PeerFin { awaits_receipt, .. }) if state.own_fin() == Fin::Sent => {
                state.close(awaits_receipt)
            }

            // The FIN of this end.
            (Self::Open, Input::Close) => {
                (Self::Finishing { path: Path::Trusted, peer_fin: Fin::Unsent }, Verdict::Finish)
            }
            (Self::Stale, Input::Close) => {
                (Self::Finishing { path: Path::Stale, peer_fin: Fin::Unsent }, Verdict::Finish)
            }
            (Self::PeerFinished(path), Input::Close) => {
                (Self::Finishing { path, peer_fin: Fin::Sent }, Verdict::Finish)
            }
            (Self::Finishing { path, peer_fin: Fin::Unsent }, Input::FinWritten { .. }) => {
                (Self::Finished(path), Verdict::Wait)
            }
            // Both directions have ended.
            (state @ Self::Finishing { peer_fin: Fin::Sent, .. }, Input::FinWritten { awaits_receipt }) => {
                state.close(awaits_receipt)
            }

            // Failures.
            (state @ Self::Aborted { .. }, Input::Abort | Input::Break) => (state, Verdict::Wait),
            (state, Input::Abort) => state.abort(Loss::None),
            (state, Input::Break) => {
                let loss = state.loss();
                state.abort(loss)
            }
            // Both members have dialled. Messages took the first link, and the peer has dropped this one.
            (state, Input::Failed { is_announced: false, .. }) if state.is_established() => {
                state.remove(Loss::Unused)
            }
            // This end has closed an idle link.
            (
                state @ (Self::Finishing { path: Path::Trusted, .. } | Self::Finished(Path::Trusted)),
                Input::Failed { unused, link_idle, .. },
            ) if unused >= DELIVERED_AFTER => {
                if unused > link_idle + RESET_TIME {
                    // Rule "no silent loss": the FIN was held up, and perhaps messages before it.
                    state.remove(Loss::MaybeLost)
                } else {
                    // A peer that no longer knows the link resets it as soon as the FIN arrives.
                    state.remove(Loss::None)
                }
            }
            (state, Input::Failed { .. }) => {
                let loss = state.loss();
                state.remove(loss)
            }

            // The input was overtaken by another one, such as a timer by an abort.
            (state, _) => (state, Verdict::Wait),
        }
    }

    /// Returns the effect of a failure in this state.
    fn loss(&self) -> Loss {
        match self {
            Self::Dialing => Loss::Unreached,
            Self::Connected | Self::Requested { .. } => Loss::Rejected,
            // Rule "no silent loss": messages may have been in flight, in either direction.
            Self::Open => Loss::Broken(Path::Trusted),
            Self::Stale => Loss::Broken(Path::Stale),
            Self::PeerFinished(path) | Self::Finishing { path, .. } | Self::Finished(path) => {
                Loss::Broken(*path)
            }
            // The handover of a retired link reports its loss. The others have carried nothing, or were reported.
            Self::Retired { .. } | Self::Accepting | Self::Aborted { .. } | Self::Closed => Loss::None,
        }
    }

    fn abort(mut self, loss: Loss) -> (Self, Verdict) {
        let ending = Ending { handover: self.take_handover(), loss };
        (Self::Aborted { own_fin: self.own_fin() }, Verdict::Abort(ending))
    }

    /// Ends a link after the FINs of both ends.
    fn close(self, awaits_receipt: bool) -> (Self, Verdict) {
        if awaits_receipt && self.is_draining() {
            // Rule "no silent loss": the peer's FIN has crossed a message, and the driver reports no later failure.
            self.remove(Loss::MaybeLost)
        } else {
            self.remove(Loss::None)
        }
    }

    fn remove(mut self, loss: Loss) -> (Self, Verdict) {
        (Self::Closed, Verdict::Remove(Ending { handover: self.take_handover(), loss }))
    }

    pub(super) fn take_handover(&mut self) -> Option<Box<Handover>> {
        if let Self::Requested { handover } = self { handover.take() } else { None }
    }

    fn own_fin(&self) -> Fin {
        match self {
            Self::Finished(_) => Fin::Sent,
            Self::Retired { own_fin } | Self::Aborted { own_fin } => *own_fin,
            _ => Fin::Unsent,
        }
    }
}

/// Decides how to close a link after the peer's FIN, which the system also sends for a process that was killed.
fn after_peer_fin(is_awaited: bool, unused: Duration) -> Verdict {
    if is_awaited || unused < DELIVERED_AFTER {
        // Rule "no silent loss": a killed peer has lost a response or a recent message, and the test causes a reset.
        Verdict::TestAndClose
    } else {
        Verdict::CloseNow
    }
}

/// Queries.
impl LinkState {
    /// Returns whether messages may be written.
    ///
    /// Rule "accepted first": not in `Requested`. Rule "nothing after FIN": not in `PeerFinished`, because the peer's
    /// process may have been killed, and no error would report the loss.
    pub(super) fn can_carry(&self) -> bool {
        matches!(self, Self::Open)
    }

    /// Returns whether frames may be written, with or without messages.
    pub(super) fn can_write(&self) -> bool {
        matches!(self, Self::Requested { .. } | Self::Open | Self::Stale | Self::PeerFinished(_))
    }

    /// Returns whether input is read. Rule "at most once": not in `Retired`, whose successor repeats the rest.
    pub(super) fn can_read(&self) -> bool {
        !matches!(self, Self::Retired { .. } | Self::Aborted { .. })
    }

    pub(super) fn is_opening(&self) -> bool {
        matches!(self, Self::Dialing | Self::Connected | Self::Requested { .. } | Self::Accepting)
    }

    /// Returns whether the link was opened, and this end has not closed it.
    pub(super) fn is_established(&self) -> bool {
        matches!(self, Self::Open | Self::Stale | Self::PeerFinished(_))
    }

    /// Returns whether this end has closed the link in order.
    pub(super) fn is_closing(&self) -> bool {
        matches!(self, Self::Finishing { .. } | Self::Finished(_))
    }

    pub(super) fn is_aborted(&self) -> bool {
        matches!(self, Self::Aborted { .. })
    }

    /// Returns whether the link counts towards [`max_links`](crate::TalkConfig::max_links).
    pub(super) fn is_counted(&self) -> bool {
        self.is_opening() || self.is_established()
    }

    /// Returns whether the link takes no further messages, while earlier ones may be in flight and were not reported.
    pub(super) fn is_draining(&self) -> bool {
        matches!(
            self,
            Self::PeerFinished(Path::Trusted)
                | Self::Finishing { path: Path::Trusted, .. }
                | Self::Finished(Path::Trusted)
        )
    }
}
