//! Maximum lengths and counts. Lengths are checked before anything is allocated.

/// Maximum length of a member's name, in bytes of UTF-8. The minimum is 1.
pub const NAME_MAX: usize = 255;
/// Maximum length of a register's key, in bytes of UTF-8. The minimum is 1.
pub const REGISTER_KEY_MAX: usize = 64;
/// Maximum length of a register's value, in bytes.
pub const REGISTER_VALUE_MAX: usize = 512;
/// Maximum length of a state channel's name, in bytes of UTF-8. The minimum is 1.
pub const CHANNEL_NAME_MAX: usize = 58;
/// Maximum length of a Unix socket address, in bytes.
// `sun_path` has 108 bytes on Linux, with a terminating NUL.
pub const UNIX_ADDR_MAX: usize = 107;
/// Largest epoch and largest sequence. The header of a frame has six bytes for each.
pub const U48_MAX: u64 = (1 << 48) - 1;
/// Default maximum length of a frame on a stream, in bytes, without its length prefix.
pub const STREAM_FRAME_MAX: usize = 4 << 20;
/// Number of [buckets](crate::Bucket) of a member's table.
// A digest must fit the smallest datagram, which leaves room for 512 bytes of checksums. 128 checksums of 32 bits halve
// the records to send for a differing bucket, compared with 64 of 64 bits. That two different buckets have equal
// checksums (one in 2³²) is detected at their next change.
pub const BUCKETS: usize = 128;
/// Length of the checksum of a bucket, in bytes.
pub const SUM_LEN: usize = 4;
/// Maximum length of a message, in bytes, with its kind and length: that of a register with the longest name, key and
/// value. It does not apply to messages on links.
pub const MESSAGE_MAX: usize = 857;
/// Maximum number of banned members. To start over, change the operator's key.
pub const BANS_MAX: usize = 256;
/// Maximum number of keys in a keyring, including the one that seals frames.
pub const KEYS_MAX: usize = 8;
/// Maximum time for which a keyring with keys accepts plain frames, in nanoseconds: 30 days.
pub const PLAIN_MAX: u64 = 30 * 24 * 3_600 * 1_000_000_000;
/// Number of subkeys that a keyring caches, for the most recent senders. Each takes up to 1 200 bytes.
pub const SUBKEYS_MAX: usize = 256;
