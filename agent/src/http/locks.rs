//! `/locks`: the voters, and the locks with their holders.

use std::time::Duration;

use serde_json::{Value, json};
use smol::lock::Mutex;
use swim_talk::LockInfo;

use crate::control::NodeLocks;
use crate::http::Site;
use crate::http::request::Response;
use crate::json;

/// Time for which a listing is reused. Only the voters know the locks, and clients must not be able to flood them.
const LIFETIME: Duration = Duration::from_secs(1);

/// The last listing, and its time. It stays locked while the voters are asked, so that clients share one request.
#[derive(Default)]
pub(super) struct LastListing(Mutex<Option<(Duration, Value)>>);

pub(super) async fn list(site: &Site) -> Response {
    let Some(locks) = &site.awaited.locks else {
        return Response::json(json::text(&json!({"voters": [], "locks": [], "error": null})));
    };
    let mut last = site.last_locks.0.lock().await;
    let listing = match last.take() {
        Some((at, listing)) if site.clock.now() < at + LIFETIME => (at, listing),
        _ => {
            let listing = ask_voters(locks).await;
            (site.clock.now(), listing)
        }
    };
    Response::json(json::text(&last.insert(listing).1))
}

async fn ask_voters(NodeLocks { locks, .. }: &NodeLocks) -> Value {
    let listed = locks.list().await;
    let voters = locks.status().voters.into_iter().map(
        |(name, state)| json!({"name": name.as_str(), "state": state.as_str(), "text": state.to_string()}),
    );
    let object = |LockInfo { name, holder, waiters, .. }: &LockInfo| {
        let (holder, token) = holder.clone().unzip();
        json!({"name": name, "holder": holder, "token": token, "waiters": waiters})
    };
    json!({
        "voters": voters.collect::<Value>(),
        // An empty list would say that no lock is held.
        "locks": listed.as_ref().ok().map(|locks| locks.iter().map(object).collect::<Value>()),
        "error": listed.as_ref().err().map(ToString::to_string),
    })
}
