//! The HTTP server, with limits on how much memory clients can make it use.
//!
//! We limit the number of connections, and give each one a small buffer. Large request and response
//! bodies also share a byte budget. For example, while 128 MiB of large bodies are in transit,
//! another 1 MiB put is refused with `overloaded`, but a 100-byte put is still served.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Bytes, HttpBody};
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::error::ApiError;
use super::{BODY_BYTES_MAX, IN_FLIGHT_MAX};
use crate::request::TIMEOUT_MAX;

/// The connection limit; further connections wait in the kernel's queue. It is higher than the
/// in-flight request limit, so that an overloaded node can still respond with an error.
const CONNECTIONS_MAX: usize = 2 * IN_FLIGHT_MAX;

/// The per-connection buffer size. It fits a request head with the longest key, percent-encoded.
const BUFFER_BYTES: usize = 32 << 10;

/// Bodies up to this size do not count against the budget.
const SMALL_BYTES: usize = 16 << 10;

const BUDGET_BYTES: usize = 128 << 20;

/// The memory budget that large request and response bodies share.
#[derive(Clone, Debug)]
pub(crate) struct Budget(Arc<Semaphore>);

impl Default for Budget {
    fn default() -> Self {
        Budget(Arc::new(Semaphore::new(BUDGET_BYTES)))
    }
}

impl Budget {
    /// Reserves bytes until the result is dropped. Returns `None` for a small body.
    fn reserve(&self, bytes: usize) -> Result<Option<OwnedSemaphorePermit>, ApiError> {
        if bytes <= SMALL_BYTES {
            return Ok(None);
        }
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        Arc::clone(&self.0).try_acquire_many_owned(permits).map(Some).map_err(|_| {
            ApiError::overloaded(
                "too many large requests and responses are in transit; help: try again later",
            )
        })
    }

    /// Charges a response to the budget until its last byte is sent or its connection closes.
    pub(super) fn charge(&self, body: Vec<u8>) -> Result<Bytes, ApiError> {
        Ok(match self.reserve(body.len())? {
            Some(permit) => Bytes::from_owner(ChargedBody { bytes: body, _permit: permit }),
            None => body.into(),
        })
    }
}

/// A response body that returns its bytes to the budget when dropped.
struct ChargedBody {
    bytes: Vec<u8>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Serves clients until the process exits.
pub(super) async fn serve(listener: TcpListener, router: Router, budget: Budget) -> Infallible {
    let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let permit = Arc::clone(&connections).acquire_owned().await;
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                warn!("cannot accept a connection from a client: {error}");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };

        // This fails only on a closed connection, which the first read reports.
        let _ = stream.set_nodelay(true);

        let router = TowerToHyperService::new(router.clone());
        let budget = budget.clone();
        tokio::spawn(async move {
            let service = service_fn(|request| respond(&router, &budget, request));
            let mut builder = http1::Builder::new();
            builder.max_buf_size(BUFFER_BYTES);
            // An error affects only this client, which sees its connection close.
            let _ = builder.serve_connection(TokioIo::new(stream), service).await;
            drop(permit);
        });
    }
}

/// Reserves budget for a request's body, and passes the request to its handler.
async fn respond(
    router: &TowerToHyperService<Router>,
    budget: &Budget,
    request: Request<Incoming>,
) -> Result<Response, Infallible> {
    let declared = request.body().size_hint().upper().and_then(|bytes| bytes.try_into().ok());
    // If the length is unknown, we assume the largest body that we accept.
    let body_bytes = declared.unwrap_or(usize::MAX).min(BODY_BYTES_MAX);

    match budget.reserve(body_bytes) {
        Ok(None) => router.call(request).await,
        // A client that never finishes its body must not keep its reservation forever.
        Ok(Some(_reserved)) => timeout(2 * TIMEOUT_MAX, router.call(request))
            .await
            .unwrap_or_else(|_| Ok(ApiError::timeout(true).into_response())),
        Err(error) => Ok(error.into_response()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_response_holds_its_budget_until_it_is_dropped() {
        let budget = Budget(Arc::new(Semaphore::new(3 * SMALL_BYTES)));
        let large = || budget.charge(vec![0; 2 * SMALL_BYTES]);
        let first = large().expect("it fits");
        large().expect_err("the first one is not sent yet");
        budget.charge(vec![0; SMALL_BYTES]).expect("small responses are always sent");
        drop(first);
        large().expect("it fits again");
    }
}
