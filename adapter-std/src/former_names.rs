//! Names of earlier releases. Programs that use them still compile.

use swim_core::{Machine, Membership, Node};

use crate::Handle;
#[cfg(feature = "server")]
use crate::server::Server;

impl<M: Machine> Handle<M> {
    /// Former name of [`is_closed`](Self::is_closed).
    #[doc(hidden)]
    #[deprecated(note = "use `is_closed`")]
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.is_closed()
    }

    /// Former name of [`abort`](Self::abort).
    #[doc(hidden)]
    #[deprecated(note = "use `abort`")]
    pub fn end(&self) {
        self.abort();
    }

    /// Former name of [`closed`](Self::closed).
    #[doc(hidden)]
    #[deprecated(note = "use `closed`")]
    pub fn gone(&self) {
        self.closed();
    }
}

impl<M: Membership> Handle<M> {
    /// Former name of [`with_node`](Self::with_node).
    #[doc(hidden)]
    #[deprecated(note = "use `with_node`")]
    pub fn look<R>(&self, look: impl FnOnce(&Node) -> R) -> R {
        self.with_node(look)
    }
}

#[cfg(feature = "server")]
impl Server {
    /// Former name of [`is_closed`](Self::is_closed).
    #[doc(hidden)]
    #[deprecated(note = "use `is_closed`")]
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.is_closed()
    }

    /// Former name of [`abort`](Self::abort).
    #[doc(hidden)]
    #[deprecated(note = "use `abort`")]
    pub fn end(&self) {
        self.abort();
    }

    /// Former name of [`closed`](Self::closed).
    #[doc(hidden)]
    #[deprecated(note = "use `closed`")]
    pub fn gone(&self) {
        self.closed();
    }
}
