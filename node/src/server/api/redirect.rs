//! `routing=redirect`: adds the `Location` header to a response that names the leader.
//!
//! If the leader's client address is known, the status is 307, which `curl -L` follows with the
//! same method and body. Otherwise it is 421.

use std::net::SocketAddr;

use axum::extract::Request;
use axum::http::HeaderValue;
use axum::http::header::LOCATION;
use axum::middleware::Next;
use axum::response::Response;

/// A response extension with the leader's client address.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderAddress(pub(super) SocketAddr);

pub(super) async fn point_to_leader(request: Request, next: Next) -> Response {
    let uri = request.uri().clone();
    let mut response = next.run(request).await;
    if let Some(LeaderAddress(address)) = response.extensions().get() {
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        if let Ok(location) = HeaderValue::from_str(&format!("http://{address}{path}")) {
            response.headers_mut().insert(LOCATION, location);
        }
    }
    response
}
