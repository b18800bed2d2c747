//! Reads the response to a watch: one JSON document after a long poll, or an endless stream of them.

use std::time::Duration;

use reqwest::RequestBuilder;
use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value as Json};
use splitbrain_history::operation::{Outcome, Reason};
use tokio::time::{Instant, timeout_at};

use super::answer::Answer;
use super::exchange::{extend_body, indefinite, location_of};
use crate::description::request::{NO_CONTENT, Response};

/// Sends the request of a watch, whose response is a possibly endless stream of JSON documents. Reads it
/// until it ends, or for `wait` after its first document. The documents that arrived before a stream broke
/// are a valid response.
///
/// # Errors
///
/// An indefinite outcome if the response broke before its first document.
pub(super) async fn receive(request: RequestBuilder, wait: Duration) -> Result<Response, Outcome> {
    let mut response = request.send().await.map_err(|error| indefinite(&error))?;
    let location = location_of(&response);
    if response.status() == NO_CONTENT {
        return Ok(Response { location, ..Response::new(NO_CONTENT, String::new()) });
    }

    let mut bytes = Vec::new();
    // The length of the complete documents at the start of `bytes`; 0 until the first has arrived.
    let mut complete_length = 0;
    let mut deadline = None;
    loop {
        // Reaching the deadline counts as the end of the body, which is `Ok(None)`.
        let chunk = match deadline {
            Some(deadline) => timeout_at(deadline, response.chunk()).await.unwrap_or(Ok(None)),
            None => response.chunk().await,
        };
        match chunk {
            Ok(Some(chunk)) => extend_body(&mut bytes, &chunk)?,
            Err(error) if complete_length == 0 => return Err(indefinite(&error)),
            Ok(None) | Err(_) => break,
        }

        complete_length += length_of_documents(&bytes[complete_length..]);
        if complete_length > 0 {
            deadline.get_or_insert_with(|| Instant::now() + wait);
        }
    }

    // A broken connection can look like the regular end of a body. So a last document that is cut off is
    // dropped, and a success that is empty or has only part of a document counts as lost.
    if is_unfinished_json(&bytes[complete_length..]) && response.status().is_success() {
        if complete_length == 0 {
            return Err(Outcome::Info(Reason::new("connection-lost")));
        }
        bytes.truncate(complete_length);
    }

    let text = String::from_utf8_lossy(&bytes).into_owned();
    Ok(Response { location, ..Response::new(response.status().as_u16(), text) })
}

/// Returns the length of the complete JSON documents at the start of `bytes`.
fn length_of_documents(bytes: &[u8]) -> usize {
    let mut documents = Deserializer::from_slice(bytes).into_iter::<IgnoredAny>();
    let mut length = 0;
    while let Some(Ok(_)) = documents.next() {
        length = documents.byte_offset();
    }
    length
}

/// Returns whether `bytes` are blank, or only the beginning of a JSON document, such as `{"a`.
fn is_unfinished_json(bytes: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(bytes).is_err_and(|error| error.is_eof())
}

/// Returns one answer with all events of a watch, whose response can be a sequence of JSON documents.
/// `fields` reads a single document, and fails if that reports an error or is invalid.
///
/// An error ends the watch, and the events before it are the answer. The whole watch fails only if the
/// error comes first, or if the document is invalid, which the history must show.
pub(super) fn events(
    response: &Response,
    fields: impl Fn(&Response) -> Result<Answer, Outcome>,
) -> Result<Answer, Outcome> {
    let documents: Result<Vec<Json>, _> =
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
            // Without a list of events the answer is malformed, which its outcome will report.
            _ => return Ok(answer),
        }
        // A document may name the oldest revision that can still be watched. The last such one counts.
        if let Some(revision) = answer.compacted
            && !revision.is_null()
        {
            compacted = Some(revision);
        }
    }
    Ok(Answer { events: Some(Json::Array(events)), compacted, ..Answer::default() })
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::description::Description;

    /// Returns what is received from a server that sends `raw`. With `breaks` it then closes the connection.
    async fn response_from(raw: String, breaks: bool) -> Result<Response, Outcome> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let server = tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            assert_ne!(socket.read(&mut [0; 1024]).await.unwrap(), 0);
            socket.write_all(raw.as_bytes()).await.unwrap();
            (!breaks).then_some(socket)
        });
        let client = crate::client::http::client(Duration::from_secs(60), &Description::default());
        let response = receive(client.unwrap().get(url), Duration::from_millis(50)).await;
        drop(server);
        response
    }

    /// Returns what is received of a chunked body that never ends. With `breaks` its connection is closed.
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
        assert_eq!(response.location.as_deref(), Some(url));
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
