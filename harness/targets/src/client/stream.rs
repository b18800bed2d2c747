//! Reads a watch response, which is either one JSON document after a long poll, or an endless
//! stream of documents.
//!
//! For example, if a stream delivers two complete documents and breaks in the middle of a third, we
//! drop the third and return the events from the first two.

use std::time::Duration;

use bytes::Bytes;
use reqwest::RequestBuilder;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Deserializer, Value as Json};
use splitbrain_history::operation::{Outcome, Reason};
use tokio::time::{Instant, timeout_at};

use super::answer::Answer;
use super::body::{BODY_MAX, Body};
use super::exchange::indefinite;
use crate::description::Response;
use crate::description::request::NO_CONTENT;
use crate::template;

/// How much of a stream we read. A watch that lasts a whole test must leave room for other responses.
const STREAM_MAX: usize = BODY_MAX / 4;

/// When to stop reading a stream.
#[derive(Clone, Copy)]
pub(crate) struct Watch<'a> {
    /// How long we go on after the first document.
    pub(super) wait: Duration,
    pub(super) is_last: &'a (dyn Fn(&Response) -> bool + Sync),
}

/// The text of a stream's documents, in pieces.
pub(super) trait Chunks {
    /// Returns `None` at the end. If the future is dropped, nothing is lost.
    async fn next(&mut self) -> Result<Option<Bytes>, Outcome>;
}

impl Chunks for reqwest::Response {
    async fn next(&mut self) -> Result<Option<Bytes>, Outcome> {
        self.chunk().await.map_err(|error| indefinite(&error))
    }
}

/// Sends a watch request over HTTP, and reads its response as [`receive`] does.
pub(super) async fn receive_http(
    request: RequestBuilder,
    watch: Watch<'_>,
) -> Result<Response, Outcome> {
    let mut response = request.send().await.map_err(|error| indefinite(&error))?;
    let headers = std::mem::take(response.headers_mut());
    let head = Response { headers, ..Response::new(response.status().as_u16(), String::new()) };
    if head.status == NO_CONTENT { Ok(head) } else { receive(head, response, watch).await }
}

/// Reads the body after `head`, which is a possibly endless stream of JSON documents. We read until the
/// stream or the `watch` ends. If the stream breaks or grows too long, the documents received so far are
/// still a valid response.
///
/// # Errors
///
/// An unknown outcome if the stream broke before its first document.
pub(super) async fn receive(
    head: Response,
    mut chunks: impl Chunks,
    Watch { wait, is_last }: Watch<'_>,
) -> Result<Response, Outcome> {
    let mut body = Body::new(&head.headers);
    // How many leading bytes of the body form complete documents; 0 until the first one arrives.
    let mut complete_length = 0;
    let mut deadline = None;
    loop {
        // Treat the deadline like the end of the body, which is `Ok(None)`.
        let chunk = match deadline {
            Some(deadline) => timeout_at(deadline, chunks.next()).await.unwrap_or(Ok(None)),
            None => chunks.next().await,
        };
        match chunk {
            Ok(Some(chunk)) => match body.extend(&chunk) {
                Ok(()) => {}
                Err(outcome) if complete_length == 0 => return Err(outcome),
                Err(_) => break,
            },
            Err(outcome) if complete_length == 0 => return Err(outcome),
            Ok(None) | Err(_) => break,
        }

        let (documents, length) = complete_documents(&body.bytes[complete_length..]);
        let has_ended =
            documents.into_iter().any(|document| is_last(&Response::new(head.status, document)));
        complete_length += length;
        if has_ended || complete_length > STREAM_MAX {
            break;
        }
        if complete_length > 0 {
            deadline.get_or_insert_with(|| Instant::now() + wait);
        }
    }

    // A broken connection can look like a body that ended normally. So we drop a truncated last
    // document, and treat a successful response without any complete document as a lost connection.
    if is_unfinished_json(&body.bytes[complete_length..]) && head.is_success() {
        if complete_length == 0 {
            return Err(Outcome::Info(Reason::new("connection-lost")));
        }
        body.bytes.truncate(complete_length);
    }

    let Response { protocol, status, headers, .. } = head;
    Ok(Response { protocol, headers, ..Response::new(status, body.into_text()) })
}

/// Returns the complete JSON documents at the start of `bytes`, and how many bytes they take.
fn complete_documents(bytes: &[u8]) -> (Vec<String>, usize) {
    let mut parser = Deserializer::from_slice(bytes).into_iter::<IgnoredAny>();
    let mut documents = Vec::new();
    let mut length = 0;
    while let Some(Ok(_)) = parser.next() {
        documents.push(String::from_utf8_lossy(&bytes[length..parser.byte_offset()]).into_owned());
        length = parser.byte_offset();
    }
    (documents, length)
}

/// Returns whether `bytes` is blank, or an incomplete JSON document such as `{"a`.
fn is_unfinished_json(bytes: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(bytes).is_err_and(|error| error.is_eof())
}

/// Some stores send 0 for a revision that is not set.
pub(super) fn is_revision(revision: &Json) -> bool {
    !["", "0"].contains(&template::plain(revision).as_str())
}

/// Merges the events from all JSON documents in a watch response into one `Answer`. `fields` reads
/// a single document, and fails if the document reports an error or is invalid.
///
/// An error ends the watch, and we return the events before it. The whole watch only fails if the
/// error comes first, or if a document is invalid, because the history must show that.
pub(super) fn events(
    response: &Response,
    fields: impl Fn(&Response) -> Result<Answer, Outcome>,
) -> Result<Answer, Outcome> {
    let documents: Result<Vec<&RawValue>, _> =
        Deserializer::from_str(&response.text).into_iter().collect();
    // A single document, or a body that is not JSON, is read like any other response.
    let Some(documents) = documents.ok().filter(|documents| documents.len() > 1) else {
        return fields(response);
    };

    let mut events = Vec::new();
    let mut compacted = None;
    for (index, document) in documents.iter().enumerate() {
        let answer = match fields(&Response::new(response.status, document.to_string())) {
            Ok(answer) => answer,
            Err(outcome) if index == 0 || outcome.as_invalid().is_some() => return Err(outcome),
            Err(_) => break,
        };

        match answer.events {
            Some(Json::Array(more)) => events.extend(more),
            // A response without an event list is malformed. Return it, so that its outcome says
            // so.
            _ => return Ok(answer),
        }
        // A document may name the oldest revision that can still be watched. We keep the last one.
        compacted = answer.compacted.filter(is_revision).or(compacted);
    }
    Ok(Answer { events: Some(Json::Array(events)), compacted, ..Answer::default() })
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::client::connections::Protocols;
    use crate::description::Description;

    /// Returns what we receive from a server that sends `raw`. If `breaks` is set, the server then
    /// closes the connection. A document with the field `last` ends the stream.
    async fn response_within(
        wait: Duration,
        raw: String,
        breaks: bool,
    ) -> Result<Response, Outcome> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let server = tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            assert_ne!(socket.read(&mut [0; 1024]).await.unwrap(), 0);
            socket.write_all(raw.as_bytes()).await.unwrap();
            (!breaks).then_some(socket)
        });
        let client = Protocols::new(&Description::default()).unwrap().builder;
        let is_last = &|document: &Response| !document.find("/last").is_null();
        let response = receive_http(client.get(url), Watch { wait, is_last }).await;
        drop(server);
        response
    }

    async fn response_from(raw: String, breaks: bool) -> Result<Response, Outcome> {
        response_within(Duration::from_millis(50), raw, breaks).await
    }

    #[tokio::test]
    async fn an_open_stream_ends_with_its_last_document_or_once_it_is_long() {
        for body in [
            "{} {\"last\":1}".to_string(),
            format!("[\"{}\"]", "x".repeat(1018)).repeat(STREAM_MAX / 1022 + 1),
        ] {
            let raw = format!("HTTP/1.1 200 OK\r\n\r\n{body}");
            let response = response_within(Duration::from_secs(3600), raw, false);
            let response = tokio::time::timeout(Duration::from_secs(60), response).await;
            assert!(response.unwrap().unwrap().text == body);
        }
    }

    /// Returns what we receive from a chunked body that never ends. If `breaks` is set, the server
    /// closes the connection.
    async fn received(body: &str, breaks: bool) -> Result<String, Outcome> {
        let head = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
        let raw = format!("{head}{:x}\r\n{body}\r\n", body.len());
        response_from(raw, breaks).await.map(|response| response.text)
    }

    #[tokio::test]
    async fn a_redirect_keeps_its_location() {
        let url = "http://127.0.0.1:7002/watch";
        let headers = format!("location: {url}\r\ncontent-length: 0\r\n");
        let raw = format!("HTTP/1.1 307 Temporary Redirect\r\n{headers}\r\n");

        let response = response_from(raw, false).await.unwrap();
        assert_eq!(response.status, 307);
        assert_eq!(response.header("location"), Some(url));
    }

    #[tokio::test]
    async fn a_stream_ends_after_its_last_complete_document() {
        for breaks in [false, true] {
            assert_eq!(
                received("{\"a\":1}\n{\"b\":2}\n{\"c", breaks).await.unwrap(),
                "{\"a\":1}\n{\"b\":2}"
            );
        }
        assert_eq!(
            received("{\"c", true).await,
            Err(Outcome::Info(Reason::new("connection-lost")))
        );
    }
}
