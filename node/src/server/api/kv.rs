//! The key-value handlers, and the code that passes every request to the event loop.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, Query as Parameters, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::answer::{Body, PlainBody};
use super::consistency::ReadParameters;
use super::error::ApiError;
use super::{HandlerCall, IN_FLIGHT_MAX, Shared};
use crate::request::{Outcome, Request, Source, TIMEOUT_MAX};
use crate::state::{Answer, Change, Command, IDEMPOTENCY_KEY_BYTES_MAX, Query};

/// The client's timeout in milliseconds.
const TIMEOUT_HEADER: &str = "splitbrain-timeout-ms";

const IDEMPOTENCY_HEADER: &str = "idempotency-key";

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

pub(super) type ApiResult = Result<Response, ApiError>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PutBody {
    value: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CompareAndSetBody {
    // To expect an absent key, the client must send an explicit `null`, so that a forgotten field
    // is an error.
    #[serde(deserialize_with = "Option::deserialize")]
    expect: Option<String>,
    value: String,
}

pub(super) type Key = Result<Path<String>, axum::extract::rejection::PathRejection>;
pub(super) type ParsedQuery<T> = Result<Parameters<T>, axum::extract::rejection::QueryRejection>;

/// `GET /kv/{key}`
pub(super) async fn get(
    State(shared): State<Arc<Shared>>,
    key: Key,
    parameters: ParsedQuery<ReadParameters>,
    headers: HeaderMap,
) -> ApiResult {
    let key = path_key(key)?;
    read(&shared, &headers, Query::Get { key }, parameters).await
}

/// `GET /kv?prefix=`
pub(super) async fn list(
    State(shared): State<Arc<Shared>>,
    parameters: ParsedQuery<ReadParameters>,
    headers: HeaderMap,
) -> ApiResult {
    let parameters = query_parameters(parameters)?;
    let prefix = parameters.prefix.clone().unwrap_or_default().into();
    ask(&shared, &headers, parameters.into_request(Query::List { prefix })?).await
}

/// `PUT /kv/{key}`
pub(super) async fn put(
    State(shared): State<Arc<Shared>>,
    key: Key,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let key = path_key(key)?;
    let body: PutBody = parse(body, r#"{"value":"7"}"#)?;
    let value = body.value.into();
    write(&shared, &headers, Command::Put { key, value }).await
}

/// `DELETE /kv/{key}`
pub(super) async fn delete(
    State(shared): State<Arc<Shared>>,
    key: Key,
    headers: HeaderMap,
) -> ApiResult {
    let key = path_key(key)?;
    write(&shared, &headers, Command::Delete { key }).await
}

/// `POST /compare-and-set/{key}`
pub(super) async fn compare_and_set(
    State(shared): State<Arc<Shared>>,
    key: Key,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let key = path_key(key)?;
    let body: CompareAndSetBody = parse(body, r#"{"expect":"3","value":"7"}"#)?;
    let value = body.value.into();
    let expect = body.expect.map(Arc::from);
    write(&shared, &headers, Command::CompareAndSet { key, expect, value }).await
}

/// Submits a command with the client's idempotency key.
pub(super) async fn write(shared: &Shared, headers: &HeaderMap, command: Command) -> ApiResult {
    let key = idempotency_key(headers)?;
    ask(shared, headers, Request::Write(Change { command, key })).await
}

/// `POST /promote`
pub(super) async fn promote(State(shared): State<Arc<Shared>>, headers: HeaderMap) -> ApiResult {
    ask(&shared, &headers, Request::Promote).await
}

/// Submits a query with the consistency that the parameters select.
pub(super) async fn read(
    shared: &Shared,
    headers: &HeaderMap,
    query: Query,
    parameters: ParsedQuery<ReadParameters>,
) -> ApiResult {
    let parameters = query_parameters(parameters)?;
    if parameters.prefix.is_some() {
        return Err(ApiError::bad_request("prefix: only works with GET /kv"));
    }
    ask(shared, headers, parameters.into_request(query)?).await
}

/// Submits a request, and responds with its outcome.
pub(super) async fn ask(shared: &Shared, headers: &HeaderMap, request: Request) -> ApiResult {
    let is_write = request.is_write();
    let (answer, source) = submit(shared, headers, request).await?;
    respond(shared, answer, source, is_write)
}

/// Encodes the response to an executed request.
pub(super) fn respond(
    shared: &Shared,
    answer: Answer,
    source: Option<Source>,
    is_write: bool,
) -> ApiResult {
    let json = match source {
        Some(source) => serde_json::to_vec(&Body::new(answer, source)?),
        None => serde_json::to_vec(&PlainBody::new(answer, shared.me)?),
    };

    let charged = shared.budget.charge(json.expect("a response is JSON"));
    let body = charged.map_err(|error| error.after_execution(is_write))?;
    Ok(([(CONTENT_TYPE, HeaderValue::from_static("application/json"))], body).into_response())
}

/// Submits a request, and waits for its outcome or the timeout.
pub(super) async fn submit(
    shared: &Shared,
    headers: &HeaderMap,
    request: Request,
) -> Result<(Answer, Option<Source>), ApiError> {
    request.validate().map_err(ApiError::bad_request)?;
    let time_limit = time_limit(headers)?;
    let is_write = request.is_write();
    let _guard = InFlight::take(shared)?;

    let (reply, outcome) = oneshot::channel();
    let call = HandlerCall::Request { request, timeout: time_limit, reply };
    if shared.calls.send(call).is_err() {
        return Err(ApiError::stopping(false));
    }

    match timeout(time_limit, outcome).await {
        Ok(Ok(Outcome::Done { answer, source })) => Ok((answer, Some(source))),
        Ok(Ok(Outcome::Answered(answer))) => Ok((answer, None)),
        Ok(Ok(Outcome::Failed(failure))) => Err(ApiError::failed(failure, &shared.advertised)),
        // The event loop dropped `reply`, possibly after starting the request.
        Ok(Err(_)) => Err(ApiError::stopping(is_write)),
        Err(_) => Err(ApiError::timeout(is_write)),
    }
}

/// A guard that counts a request as in flight until dropped.
pub(super) struct InFlight<'a>(&'a Shared);

impl<'a> InFlight<'a> {
    pub(super) fn take(shared: &'a Shared) -> Result<Self, ApiError> {
        let before = shared.in_flight.fetch_add(1, Relaxed);
        let guard = InFlight(shared);
        if before >= IN_FLIGHT_MAX {
            let message = format!(
                "this node handles at most {IN_FLIGHT_MAX} requests at a time; help: try again \
                 later"
            );
            return Err(ApiError::overloaded(message));
        }
        Ok(guard)
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Relaxed);
    }
}

pub(super) fn path_key(key: Key) -> Result<Arc<str>, ApiError> {
    let Path(key) = key.map_err(|error| ApiError::bad_request(error.body_text()))?;
    Ok(key.into())
}

pub(super) fn query_parameters<T>(parsed: ParsedQuery<T>) -> Result<T, ApiError> {
    let Parameters(parameters) =
        parsed.map_err(|error| ApiError::bad_request(error.body_text()))?;
    Ok(parameters)
}

pub(super) fn idempotency_key(headers: &HeaderMap) -> Result<Option<Arc<str>>, ApiError> {
    let Some(header) = headers.get(IDEMPOTENCY_HEADER) else { return Ok(None) };
    match header.to_str() {
        Ok(key) if !key.is_empty() && key.len() <= IDEMPOTENCY_KEY_BYTES_MAX => {
            Ok(Some(Arc::from(key)))
        }
        _ => {
            let most = IDEMPOTENCY_KEY_BYTES_MAX;
            let message = format!("{IDEMPOTENCY_HEADER}: expected 1 to {most} ASCII characters");
            Err(ApiError::bad_request(message))
        }
    }
}

pub(super) fn parse<T: serde::de::DeserializeOwned>(
    body: Result<Bytes, BytesRejection>,
    example: &str,
) -> Result<T, ApiError> {
    let body = body.map_err(|error| ApiError::bad_request(error.body_text()))?;
    serde_json::from_slice(&body).map_err(|error| {
        ApiError::bad_request(format!("body: expected JSON such as {example}: {error}"))
    })
}

fn time_limit(headers: &HeaderMap) -> Result<Duration, ApiError> {
    let Some(header) = headers.get(TIMEOUT_HEADER) else { return Ok(TIMEOUT_DEFAULT) };
    let millis = header.to_str().ok().and_then(|text| text.parse().ok());
    match millis.map(Duration::from_millis) {
        Some(time_limit) if !time_limit.is_zero() && time_limit <= TIMEOUT_MAX => Ok(time_limit),
        _ => {
            let most = TIMEOUT_MAX.as_millis();
            let message = format!("{TIMEOUT_HEADER}: expected 1 to {most} milliseconds");
            Err(ApiError::bad_request(message))
        }
    }
}
