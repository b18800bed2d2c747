//! The transport for gRPC. Messages become JSON by Protocol Buffers' own mapping, with the field names
//! from the `.proto` file.
//!
//! A unary method's response is its message, and a streaming method's is the list of its messages. An error
//! is a document such as `{"code": "UNAVAILABLE", "error": "UNAVAILABLE: no leader"}`.
//!
//! We write the five bytes of framing ourselves ("gRPC over HTTP2"), so that connections, TLS and limits
//! are the same as for HTTP, and nothing can retry.

mod check;
mod reflection;
mod schema;

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use percent_encoding::percent_decode;
use prost::Message as _;
use prost_reflect::{DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions};
use reqwest::RequestBuilder;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue, TE};
use serde_json::{Value as Json, json};
use splitbrain_history::operation::Outcome;

pub use self::check::{CallMistake, check_proto};
pub(crate) use self::schema::Schema;
pub use self::schema::proto_files;
use super::advice::mistake;
use super::answer::malformed;
use super::body::Body;
use super::exchange::{connection_lost, indefinite};
use super::stream::{self, Chunks, Watch};
use crate::description::{Protocol, Request, Response};
use crate::template::{self, Exact, Values};

/// The length of a message's prefix: a flag for compression, and the message's length.
const PREFIX: usize = 5;

/// The names of the status codes, from 1.
const CODES: [&str; 16] = [
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

/// A call whose message is still JSON.
pub(crate) struct Call {
    method: String,
    body: Json,
    /// Has the server, the metadata and the timeout.
    request: reqwest::Request,
}

impl Call {
    pub(super) fn new(
        method: &str,
        template: &Request,
        request: reqwest::Request,
        values: Values<'_>,
    ) -> Call {
        let expand = |body| json!(Exact(&template::json(body, values)));
        Call {
            method: method.to_string(),
            body: template.body.as_ref().map_or(json!({}), expand),
            request,
        }
    }

    pub(super) fn limit(&self) -> Duration {
        self.request.timeout().copied().unwrap_or_default()
    }

    /// Returns the HTTP request that makes this call.
    pub(super) fn encode(
        mut self,
        schema: &Schema,
    ) -> Result<(reqwest::Request, MethodDescriptor), Outcome> {
        let method = schema.method(&self.method).map_err(mistake)?;
        let message = DynamicMessage::deserialize(method.input(), &self.body);
        let message = message.map_err(|why| mistake(format!("`{}`: {why}", self.method)))?;

        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        self.request.url_mut().set_path(&path);
        Ok((framed(self.request, &message.encode_to_vec()), method))
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.body)
    }
}

/// Makes a POST request into a call with one message.
pub(super) fn framed(mut request: reqwest::Request, message: &[u8]) -> reqwest::Request {
    // Some stores reject a call without a deadline. Ours must pass first, as with any other transport.
    let deadline = request.timeout().copied().unwrap_or_default().as_secs() + 2;
    let headers = request.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert(TE, HeaderValue::from_static("trailers"));
    headers.insert("grpc-timeout", format!("{deadline}S").try_into().expect("it is ASCII"));

    let length = (message.len() as u32).to_be_bytes();
    *request.body_mut() = Some([&[0], &length[..], message].concat().into());
    request
}

/// Sends a call, and reads its response.
pub(super) async fn receive(
    request: RequestBuilder,
    method: &MethodDescriptor,
    watch: Option<Watch<'_>>,
) -> Result<Response, Outcome> {
    let mut documents =
        Documents { messages: Messages::open(request).await?, kind: method.output() };
    if let Some(watch) = watch {
        let head = Response::document(Protocol::Grpc, String::new());
        return stream::receive(head, documents, watch).await;
    }

    let mut all = Body::new(&HeaderMap::new());
    let mut count = 0;
    while let Some(document) = documents.next_message().await? {
        all.extend(if count == 0 { b"" } else { b"," })?;
        all.extend(&document)?;
        count += 1;
    }

    let text = match (documents.messages.error, count) {
        (Some(error), _) => return Ok(error),
        _ if method.is_server_streaming() => format!("[{}]", all.into_text()),
        (None, 1) => all.into_text(),
        (None, _) => return Err(malformed(&format!("{count} messages instead of one"))),
    };
    Ok(Response { headers: documents.messages.headers, ..Response::document(Protocol::Grpc, text) })
}

/// Sends a call, and returns its first message or its error.
pub(super) async fn receive_one(
    request: RequestBuilder,
) -> Result<Result<Vec<u8>, Response>, Outcome> {
    let mut messages = Messages::open(request).await?;
    match messages.next().await? {
        Some(message) => Ok(Ok(message.to_vec())),
        None => messages.error.map(Err).ok_or_else(connection_lost),
    }
}

/// Splits a response into its messages.
struct Messages {
    /// The headers, and the trailers once they have arrived.
    headers: HeaderMap,
    /// `None` after the status.
    body: Option<reqwest::Body>,
    received: Body,
    /// How many of the received bytes we have returned.
    returned: usize,
    /// The status, if it is not `OK`.
    error: Option<Response>,
}

impl Messages {
    async fn open(request: RequestBuilder) -> Result<Messages, Outcome> {
        let response = request.send().await.map_err(|error| indefinite(&error))?;
        let (head, body) = hyper::Response::from(response).into_parts();
        let mut messages = Messages {
            headers: head.headers,
            body: Some(body),
            received: Body::new(&HeaderMap::new()),
            returned: 0,
            error: None,
        };

        // A response without messages has its status among its headers.
        if messages.headers.contains_key("grpc-status") {
            messages.finish()?;
        } else if !head.status.is_success() {
            let error = format!("UNKNOWN: HTTP status {}", head.status);
            messages.error = Some(Response::error(Protocol::Grpc, "UNKNOWN", &error));
            messages.body = None;
        }
        Ok(messages)
    }

    /// Returns the next message, or `None` after the status.
    async fn next(&mut self) -> Result<Option<&[u8]>, Outcome> {
        loop {
            if let Some(length) = self.whole_message()? {
                let start = self.returned + PREFIX;
                self.returned = start + length;
                return Ok(Some(&self.received.bytes[start..self.returned]));
            }
            let Some(body) = &mut self.body else { return Ok(None) };

            // Without a status, we can't know whether the call succeeded.
            let frame = body.frame().await.ok_or_else(connection_lost)?;
            match frame.map_err(|error| indefinite(&error))?.into_data() {
                Ok(data) => {
                    self.received.bytes.drain(..std::mem::take(&mut self.returned));
                    self.received.extend(&data)?;
                }
                Err(frame) => {
                    self.headers.extend(frame.into_trailers().unwrap_or_default());
                    self.finish()?;
                }
            }
        }
    }

    /// Returns the next message's length, if all of it has arrived.
    fn whole_message(&self) -> Result<Option<usize>, Outcome> {
        let unread = &self.received.bytes[self.returned..];
        let Some(([is_compressed, length @ ..], rest)) = unread.split_first_chunk::<PREFIX>()
        else {
            return Ok(None);
        };
        if *is_compressed != 0 {
            return Err(malformed("a compressed message, which we did not ask for"));
        }
        Ok(Some(u32::from_be_bytes(*length) as usize).filter(|length| *length <= rest.len()))
    }

    /// Reads the status.
    fn finish(&mut self) -> Result<(), Outcome> {
        self.body = None;
        let number = self.headers.get("grpc-status").and_then(|it| it.to_str().ok()?.parse().ok());
        let Some(index) = usize::checked_sub(number.ok_or_else(connection_lost)?, 1) else {
            let is_whole = self.returned == self.received.bytes.len();
            return if is_whole { Ok(()) } else { Err(malformed("a truncated message")) };
        };

        let code = CODES.get(index).unwrap_or(&"UNKNOWN");
        let message = self.headers.get("grpc-message").map_or(&[][..], HeaderValue::as_bytes);
        let error = format!("{code}: {}", percent_decode(message).decode_utf8_lossy());
        self.error = Some(Response::error(Protocol::Grpc, code, &error));
        Ok(())
    }
}

/// A response's messages as JSON documents.
struct Documents {
    messages: Messages,
    kind: MessageDescriptor,
}

impl Documents {
    async fn next_message(&mut self) -> Result<Option<Vec<u8>>, Outcome> {
        let Some(bytes) = self.messages.next().await? else { return Ok(None) };
        let invalid =
            |why: &dyn fmt::Display| malformed(&format!("not a {}: {why}", self.kind.name()));
        let message =
            DynamicMessage::decode(self.kind.clone(), bytes).map_err(|why| invalid(&why))?;

        // A role or an ID may well be 0, so we keep the fields that have their default.
        let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
        let mut json = serde_json::Serializer::new(Vec::new());
        message.serialize_with_options(&mut json, &options).map_err(|why| invalid(&why))?;
        Ok(Some(json.into_inner()))
    }
}

impl Chunks for Documents {
    /// An error is the stream's last document.
    async fn next(&mut self) -> Result<Option<Bytes>, Outcome> {
        let document = self.next_message().await?;
        Ok(document.map(Bytes::from).or_else(|| Some(self.messages.error.take()?.text.into())))
    }
}
