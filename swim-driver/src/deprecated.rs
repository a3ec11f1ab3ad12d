//! Names of earlier releases. Programs that use them still compile.

use std::path::PathBuf;

use swim_core::{Fact, Machine, Membership, Node};

use crate::builder::Builder;
use crate::handle::Handle;
#[cfg(feature = "server")]
use crate::server::Server;
use crate::turn::Simulated;

impl<S> Builder<S> {
    /// Former name of [`state_file`](Self::state_file).
    #[doc(hidden)]
    #[deprecated(note = "use `state_file`")]
    pub fn keep_in(self, file: impl Into<PathBuf>) -> Self {
        self.state_file(file)
    }
}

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
    pub async fn gone(&self) {
        self.closed().await;
    }
}

impl<M: Membership> Handle<M> {
    /// Former name of [`with_node`](Self::with_node).
    #[doc(hidden)]
    #[deprecated(note = "use `with_node`")]
    pub fn look<R>(&self, look: impl FnOnce(&Node) -> R) -> R {
        self.with_node(look)
    }

    /// Former name of [`close_reason`](Self::close_reason).
    #[doc(hidden)]
    #[deprecated(note = "use `close_reason`")]
    pub async fn ended(&self) -> Option<Fact> {
        self.close_reason().await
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
    pub async fn gone(&self) {
        self.closed().await;
    }
}

impl<M: Machine> Simulated<M> {
    /// Former name of [`abort`](Self::abort).
    #[doc(hidden)]
    #[deprecated(note = "use `abort`")]
    pub fn end(&self) {
        self.abort();
    }
}
