//! Names of earlier releases. Programs that use them still compile.

use swim_core::{Instant, MemberId, Node, RegisterError};

use crate::{CallError, CallOptions, CodecError, Schema, ShardKey, SubscribeOptions, Talk, TopicId};

/// Former name of [`ShardKey`].
#[deprecated(note = "use `ShardKey`")]
pub type OwnedKey = ShardKey;

/// Former name of [`CallError`].
#[doc(hidden)]
#[deprecated(note = "use `CallError`")]
pub type Fault = CallError;

/// Former name of [`CallOptions`].
#[doc(hidden)]
#[deprecated(note = "use `CallOptions`")]
pub type Ask = CallOptions;

/// Former name of [`SubscribeOptions`].
#[doc(hidden)]
#[deprecated(note = "use `SubscribeOptions`")]
pub type Inbox = SubscribeOptions;

/// Former name of [`Schema`].
#[doc(hidden)]
#[deprecated(note = "use `Schema`")]
pub type Form = Schema;

impl Talk {
    /// Former name of [`without_messages`](Self::without_messages).
    #[doc(hidden)]
    #[deprecated(note = "use `without_messages`")]
    #[must_use]
    pub fn silent(node: Node) -> Self {
        Self::without_messages(node)
    }

    /// Former name of [`enable_messages`](Self::enable_messages).
    ///
    /// # Errors
    ///
    /// See there.
    #[doc(hidden)]
    #[deprecated(note = "use `enable_messages`")]
    pub fn speak(&mut self, now: Instant) -> Result<(), RegisterError> {
        self.enable_messages(now)
    }

    /// Former name of [`next_schema_mismatch`](Self::next_schema_mismatch).
    #[doc(hidden)]
    #[deprecated(note = "use `next_schema_mismatch`")]
    pub fn next_misfit(&mut self) -> Option<(MemberId, TopicId, CodecError)> {
        self.next_schema_mismatch()
    }
}

impl CallOptions {
    /// Former name of [`idempotent`](Self::idempotent).
    #[doc(hidden)]
    #[deprecated(note = "use `idempotent`")]
    #[must_use]
    pub fn may_repeat(self) -> Self {
        self.idempotent()
    }
}

impl TopicId {
    /// Former name of [`with_schema`](Self::with_schema).
    #[doc(hidden)]
    #[deprecated(note = "use `with_schema`")]
    #[must_use]
    pub fn with_form(self, schema: &'static Schema) -> Self {
        self.with_schema(schema)
    }
}

#[cfg(test)]
mod tests {
    #![allow(deprecated, reason = "former names stay available")]

    use crate::{OwnedKey, ShardKey};

    #[test]
    fn the_former_name_of_a_key_is_the_same_type() {
        assert_eq!(OwnedKey::from("alice"), ShardKey::from("alice"));
    }
}
