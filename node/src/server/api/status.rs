//! `GET /status`, `GET /members` and `GET /metrics`: the node's own view, without asking others.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::Json;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::error::ApiError;
use super::{HandlerCall, Shared};
use crate::replica::{Metric, Status};
use crate::transport::LinkState;
use crate::types::WallTime;

async fn replica_status(shared: &Shared) -> Result<Status, ApiError> {
    let (reply, status) = oneshot::channel();
    // If this fails, `reply` is dropped.
    let _ = shared.calls.send(HandlerCall::Status(reply));
    status.await.map_err(|_| ApiError::stopping(false))
}

pub(super) async fn status(State(shared): State<Arc<Shared>>) -> Result<Json<Value>, ApiError> {
    let mut status = replica_status(&shared).await?.fields;
    status["node"] = shared.me.to_string().into();
    status["version"] = env!("CARGO_PKG_VERSION").into();
    status["cluster"] = json!(shared.cluster);
    status["profile"] = json!(shared.profile);
    status["settings"] = shared.model.values().into();
    status["bugs"] = shared.model.bugs().rows().map(|row| row.name).collect();
    status["running_us"] = json!(shared.clock.now().ok().map(|now| now.as_micros() as u64));
    status["clock"] = WallTime::now().to_string().into();
    Ok(Json(status))
}

pub(super) async fn members(State(shared): State<Arc<Shared>>) -> Result<Json<Value>, ApiError> {
    Ok(Json(replica_status(&shared).await?.members))
}

/// The Prometheus text format, version 0.0.4.
pub(super) async fn metrics(
    State(shared): State<Arc<Shared>>,
) -> Result<impl IntoResponse, ApiError> {
    let mut text = String::new();
    let metrics = replica_status(&shared).await?.metrics;
    for Metric { name, help, samples } in metrics.into_iter().chain(server_metrics(&shared)) {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        text += &format!("# HELP splitbrain_{name} {help}\n# TYPE splitbrain_{name} {kind}\n");
        for (labels, value) in samples {
            text += &format!("splitbrain_{name}{labels} {value}\n");
        }
    }
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4")], text))
}

fn server_metrics(shared: &Shared) -> [Metric; 6] {
    let links = shared.links.lock();
    let per_link = |name, help, read: fn(&LinkState) -> u64| {
        Metric::per_peer(name, help, links.iter().map(|(peer, link)| (*peer, read(link))))
    };
    let flushes = shared.flushes.load(Relaxed);
    let in_flight = shared.in_flight.load(Relaxed);

    [
        Metric::single("log_flushes_total", "batches the log has synced to disk", flushes),
        Metric::single("requests_in_flight", "client requests in progress", in_flight),
        per_link("link_connected", "whether there is a connection to a peer", |link| {
            link.connected.load(Relaxed).into()
        }),
        per_link("link_connections_total", "connections made to a peer", |link| {
            link.connections.load(Relaxed)
        }),
        per_link("link_sent_total", "messages sent to a peer", |link| link.sent.load(Relaxed)),
        per_link("link_dropped_total", "messages dropped unsent", |link| {
            link.dropped.load(Relaxed)
        }),
    ]
}
