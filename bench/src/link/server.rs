//! The services that `streams` measures.

use std::time::Duration;

use adapter_tokio::talk::{Bytes, CallError, Raw, Talk, Topic};
use adapter_tokio::{Error, Handle};

/// Length of a part, a message or a write.
pub(super) const CHUNK: usize = 64 << 10;
/// Maximum number of responses at a time.
pub(super) const STREAMS: usize = 4;
/// Responds with as many parts as the request says, in decimal digits.
pub(super) const DOWNLOAD: Topic<Bytes, Bytes, Raw> = Topic::new("download");
/// Publishes so many messages. They are on [`DOWNLOAD`], because the queue has more room for those of another topic.
pub(super) const PUBLISH: Topic<u32, ()> = Topic::new("publish");
const MESSAGE_LEN: usize = 300_000;
const MESSAGE_INTERVAL: Duration = Duration::from_millis(400);

pub(super) fn serve(member: &Handle<Talk>) -> Result<(), Error> {
    member.serve_many(&DOWNLOAD, STREAMS, |count, mut parts| async move {
        let part = Bytes::from(vec![7; CHUNK]);
        for _ in 0..String::from_utf8_lossy(&count).parse::<usize>()? {
            parts.send(&part).await?;
        }
        Ok(())
    })?;
    let publisher = member.clone();
    member.serve(&PUBLISH, 1, move |count, _| {
        let (publisher, message) = (publisher.clone(), Bytes::from(vec![7; MESSAGE_LEN]));
        async move {
            for _ in 0..count {
                publisher.sleep(MESSAGE_INTERVAL).await;
                publisher.publish(&DOWNLOAD, &message).await.map_err(CallError::because)?;
            }
            Ok(())
        }
    })?;
    Ok(())
}
