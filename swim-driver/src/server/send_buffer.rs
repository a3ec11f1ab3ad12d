//! Shares the send buffer of a Unix socket among its clients.
//!
//! Linux charges a response to the server's buffer until the client reads it. It does not limit the queue of a client that is
//! connected to the server, and no other socket may send to such a client. So a client that reads nothing would fill the
//! buffer for all. While more than a quarter of it is in use, the clients with unread responses share another
//! eighth. Each of them still gets one response, and more once it has read all.

use std::collections::BTreeMap;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::Socket;
use swim_core::Addr;

use crate::system;

/// Size of the buffer that a server asks for, in bytes. Linux doubles it, and may limit it to twice its default.
const SIZE: usize = 1 << 20;
/// Approximate number of bytes that Linux charges for a datagram in addition to its body.
const OVERHEAD: usize = 768;
/// Part of the buffer that a client gets at most.
const SHARES: usize = 8;
/// Number of reviews while one share is sent. A client that reads is likely to have an empty queue at one of them.
const REVIEWS_PER_SHARE: usize = 4;

pub(super) struct SendBuffer {
    /// Bytes sent to each client since it last had nothing to read, or the buffer had room.
    unread: BTreeMap<Addr, usize>,
    /// Bytes that a client may have there if it is the only one.
    share: usize,
    /// Number of clients that had something to read at the last review.
    behind: usize,
    sent_since_review: usize,
}

impl SendBuffer {
    pub(super) fn new(socket: &Socket) -> Self {
        // If the system refuses, the default size is shared.
        let _ = socket.set_send_buffer_size(SIZE);
        Self { unread: BTreeMap::new(), share: share_of(socket), behind: 0, sent_since_review: 0 }
    }

    /// Counts a datagram of this length, unless its client has used up its share. Returns whether it may be sent.
    pub(super) fn admit(&mut self, socket: &Socket, to: &Addr, len: usize) -> bool {
        if !self.has_room(to) || self.sent_since_review >= self.share / REVIEWS_PER_SHARE {
            self.review(socket);
            if !self.has_room(to) {
                return false;
            }
        }
        self.sent_since_review += len + OVERHEAD;
        *self.unread.entry(to.clone()).or_default() += len + OVERHEAD;
        true
    }

    fn has_room(&self, client: &Addr) -> bool {
        self.unread.get(client).is_none_or(|unread| *unread < self.share / self.behind.max(1))
    }

    fn review(&mut self, socket: &Socket) {
        self.sent_since_review = 0;
        // The program can change the size.
        self.share = share_of(socket);
        // Linux reports a Unix socket as writable while at most a quarter of its buffer is in use.
        let is_writable =
            poll(&mut [PollFd::new(socket, PollFlags::OUT)], Some(&Timespec::default())) == Ok(1);
        if is_writable {
            self.unread.clear();
        } else {
            // Without an answer, no client is blamed.
            let behind = system::sockets_with_unread_datagrams().unwrap_or_default();
            self.unread.retain(|client, _| behind.contains(client));
        }
        self.behind = self.unread.len();
    }
}

fn share_of(socket: &Socket) -> usize {
    socket.send_buffer_size().unwrap_or(SIZE) / SHARES
}
