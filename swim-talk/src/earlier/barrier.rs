//! The *barrier*, which stands in for a receipt from a member that sends none.
//!
//! It is a request on a topic that no member serves, and follows the messages on their link. Every release rejects it, and that
//! error shows that the messages before it have arrived.

use bytes::Bytes;

use crate::header::{Header, Ids, Payload};
use crate::topic::TopicId;

const TOPIC: TopicId = TopicId::new("talk/barrier", "1");
/// Call numbers from this one on are those of barriers, one for each lane.
const FIRST_CALL: u32 = u32::MAX - 1;

/// Returns the barrier for the lane with this number.
pub(crate) fn request(lane: u8) -> Payload {
    let (call, topic) = (FIRST_CALL + u32::from(lane), TOPIC.raw());
    Payload::new(Header::Ask { call, topic, timeout: 1, acks: false, ids: Ids::default() }, Bytes::new())
}

/// Returns the number of the lane if a call is a barrier.
pub(crate) fn lane_of(call: u32) -> Option<u8> {
    u8::try_from(call.checked_sub(FIRST_CALL)?).ok()
}
