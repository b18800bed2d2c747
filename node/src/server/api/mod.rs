//! The HTTP API, described in `node/http-api.md`.
//!
//! Each handler parses and validates a request, passes it to the replica, and waits for the outcome
//! or a timeout. Every error says whether it is definite, that is, whether the request is sure to
//! have had no effect.
//!
//! For example, a `PUT /kv/color` with a malformed body gets status 400, which is definite. If a
//! valid put is still waiting for followers when its timeout expires, it gets status 504, which is
//! not definite: the write may yet commit.

mod answer;
mod consistency;
mod error;
mod kv;
mod lock;
mod members;
mod mergeable;
mod operations;
mod redirect;
mod server;
mod shards;
mod status;
mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::from_fn;
use axum::routing::{delete, get, post};
use tokio::sync::{mpsc, oneshot};

use super::clock::Clock;
use crate::replica::Status;
use crate::request::{Outcome, Request};
use crate::settings::{Model, Routing};
use crate::transport::{AdvertisedAddresses, LinkStates};
use crate::types::NodeId;

/// The maximum number of requests in flight. We refuse further requests immediately, rather than
/// queueing them in memory.
const IN_FLIGHT_MAX: usize = 4096;

/// The maximum request body size. It fits a maximum-size value and expected value, even with every
/// byte escaped.
const BODY_BYTES_MAX: usize = crate::state::TRANSACTION_BYTES_MAX;

/// A call from an HTTP handler to the event loop.
#[derive(Debug)]
pub(crate) enum HandlerCall {
    Request { request: Request, timeout: Duration, reply: oneshot::Sender<Outcome> },
    Status(oneshot::Sender<Status>),
}

/// The state that the handlers share with the event loop.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) me: NodeId,
    pub(crate) cluster: String,
    pub(crate) profile: String,
    pub(crate) model: Model,
    pub(crate) allow_remote: bool,
    pub(crate) clock: Clock,
    pub(crate) links: LinkStates,
    pub(crate) advertised: Arc<AdvertisedAddresses>,
    pub(crate) calls: mpsc::UnboundedSender<HandlerCall>,
    pub(crate) flushes: AtomicU64,
    pub(crate) in_flight: AtomicUsize,
    pub(crate) budget: server::Budget,
}

/// Serves clients until the process exits.
pub(crate) async fn serve(
    listener: tokio::net::TcpListener,
    shared: Arc<Shared>,
) -> std::convert::Infallible {
    let budget = shared.budget.clone();
    server::serve(listener, router(shared), budget).await
}

fn router(shared: Arc<Shared>) -> Router {
    let single_leader = shared.model.single_leader();
    let redirects = single_leader.is_some_and(|settings| settings.routing == Routing::Redirect);

    let router = Router::new()
        .route("/kv", get(kv::list))
        .route("/kv/{*key}", get(kv::get).put(kv::put).delete(kv::delete))
        .route("/compare-and-set/{*key}", post(kv::compare_and_set))
        .route("/increment/{*key}", post(operations::increment))
        .route("/append/{*key}", post(operations::append))
        .route("/siblings/{*key}", get(mergeable::read_siblings).put(mergeable::write_siblings))
        .route("/add/{*key}", post(mergeable::add))
        .route("/statement", post(operations::statement))
        .route("/transaction", post(operations::transaction))
        .route(
            "/lock/{*name}",
            get(lock::read_lock).post(lock::acquire).put(lock::renew).delete(lock::release),
        )
        .route("/resource/{*name}", get(lock::read_resource).put(lock::write_resource))
        .route("/watch", get(watch::watch))
        .route("/members", get(status::members).post(members::add))
        .route("/members/{node}", delete(members::remove))
        .route("/shards/owner/{*key}", get(shards::owner))
        .route("/shards/move", post(shards::move_range))
        .route("/promote", post(kv::promote))
        .route("/health", get(async || "ok\n"))
        .route("/status", get(status::status))
        .route("/metrics", get(status::metrics))
        .fallback(error::no_such_page)
        .method_not_allowed_fallback(error::no_such_method)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(shared);

    if redirects { router.layer(from_fn(redirect::point_to_leader)) } else { router }
}
