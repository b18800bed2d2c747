//! Adds and removes members.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, PathRejection};
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use serde::Deserialize;

use super::Shared;
use super::error::ApiError;
use super::kv::{ApiResult, ask, parse};
use crate::request::{ConfigurationChange, Request};
use crate::types::NodeId;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AddBody {
    node: String,
    peer: SocketAddr,
}

/// `POST /members`
pub(super) async fn add(
    State(shared): State<Arc<Shared>>,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let AddBody { node, peer } = parse(body, r#"{"node":"n4","peer":"127.0.0.1:7104"}"#)?;
    let node = parse_node(&node)?;
    if !shared.allow_remote && !peer.ip().is_loopback() {
        return Err(ApiError::bad_request(format!(
            "peer: expected a loopback address, because there is no encryption and no \
             authentication, got {peer}; help: start the nodes with --allow-remote"
        )));
    }

    let change = ConfigurationChange::Add { node, address: peer };
    ask(&shared, &headers, Request::Configure(change)).await
}

/// `DELETE /members/{node}`
pub(super) async fn remove(
    State(shared): State<Arc<Shared>>,
    node: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
) -> ApiResult {
    let Path(node) = node.map_err(|error| ApiError::bad_request(error.body_text()))?;
    let change = ConfigurationChange::Remove { node: parse_node(&node)? };
    ask(&shared, &headers, Request::Configure(change)).await
}

fn parse_node(node: &str) -> Result<NodeId, ApiError> {
    node.parse().map_err(|error| ApiError::bad_request(format!("node: {error}")))
}
