//! `GET /watch`: a long poll for key changes.
//!
//! The handler simply repeats a read until there is something to report, so writes don't have to
//! notify watchers.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::HeaderMap;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::Shared;
use super::kv::{ApiResult, InFlight, ParsedQuery, query_parameters, respond, submit};
use crate::request::{Request, TIMEOUT_MAX};
use crate::settings::Bug;
use crate::state::{Answer, Query};

/// The pause between two reads, which bounds how late we notice a change.
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct WatchParameters {
    #[serde(default)]
    prefix: String,
    from: u64,
    #[serde(default)]
    wait_ms: u64,
    #[serde(default)]
    consistency: Consistency,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Consistency {
    #[default]
    Local,
    Linearizable,
}

/// `GET /watch?prefix=&from=&wait-ms=`: returns the changes starting at revision `from`. If there
/// are none yet, polls for up to `wait-ms`.
pub(super) async fn watch(
    State(shared): State<Arc<Shared>>,
    parameters: ParsedQuery<WatchParameters>,
    headers: HeaderMap,
) -> ApiResult {
    let WatchParameters { prefix, from, wait_ms, consistency } = query_parameters(parameters)?;
    // No change has revision 0.
    let from = from.max(1);
    let query = Query::Changes { prefix: prefix.into(), from };
    let deadline = Instant::now() + Duration::from_millis(wait_ms).min(TIMEOUT_MAX);

    loop {
        let request = match consistency {
            Consistency::Local => Request::ReadLocal(query.clone()),
            Consistency::Linearizable => Request::Read(query.clone()),
        };
        let (answer, source) = submit(&shared, &headers, request).await?;

        let answer = match answer {
            // Some changes since this revision were already compacted. The seeded bug hides that
            // from the client.
            Answer::Changes { oldest, .. }
                if from < oldest && !shared.model.bugs().has(Bug::WatchIgnoresCompaction) =>
            {
                Answer::Compacted { oldest }
            }
            // Nothing has changed yet, and the client is still waiting.
            Answer::Changes { events, .. } if events.is_empty() && Instant::now() < deadline => {
                // A sleeping watch counts toward the in-flight request limit.
                let _waiting = InFlight::take(&shared)?;
                sleep(PAUSE).await;
                continue;
            }
            answer => answer,
        };
        let is_write = false;
        return respond(&shared, answer, source, is_write);
    }
}
