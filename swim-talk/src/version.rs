//! The version of messaging. Only members with the same one exchange messages.
//!
//! A member announces its version by the key of its first register with topics: `talk/50` for version 5. Members of other versions
//! take it for one without messaging, so for messages, calls, key-values and locks they are on the other side of a partition.

use swim_core::Member;

/// The version of this release. A new header or item does not change it, because receivers skip unknown ones.
pub const VERSION: u16 = 5;
/// The register that announces it.
pub(crate) const FIRST_REGISTER: &str = "talk/50";
/// The first register of each other version that can be announced.
const OTHER_REGISTERS: [&str; 5] = ["talk/0", "talk/60", "talk/70", "talk/80", "talk/90"];

/// Ends a sentence whose subject is a member.
pub(crate) const OTHER_VERSION: &str =
    "runs a release with another version of messaging: upgrade all members to the same release";

/// Returns whether a member exchanges messages only with members of another version.
#[must_use]
pub fn has_other_version(member: &Member<'_>) -> bool {
    member.register(FIRST_REGISTER).is_none()
        && OTHER_REGISTERS.iter().any(|key| member.register(key).is_some())
}
