//! Sends one HTTP request and reads its response, for both clients and probes.

use std::error::Error;
use std::io;

use reqwest::RequestBuilder;
use splitbrain_history::operation::{Outcome, Reason};
use splitbrain_results::secret;

use super::answer::malformed;
use crate::description::request::Response;

/// The largest response body that we read. An endless body would exhaust our memory.
const BODY_MAX: usize = 64 << 20;

/// Sends a request and reads the whole response.
///
/// # Errors
///
/// An unknown outcome if there was no response. Behind a proxy, even a refused connection proves
/// nothing, so the caller asks the proxy whether the request was sent.
pub async fn send(request: RequestBuilder) -> Result<Response, Outcome> {
    let mut response = request.send().await.map_err(|error| indefinite(&error))?;

    let status = response.status().as_u16();
    // RFC 9112, section 6.3.
    let is_close_delimited = response.content_length().is_none()
        && !response.headers().contains_key(reqwest::header::TRANSFER_ENCODING);
    let location = location_of(&response);
    let url = tracing::enabled!(tracing::Level::DEBUG).then(|| response.url().to_string());

    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| indefinite(&error))? {
        extend_body(&mut bytes, &chunk)?;
    }

    let text = String::from_utf8_lossy(&bytes).into_owned();
    let answer = Response::new(status, text);
    if let Some(url) = url {
        tracing::debug!("{}: status {status}, {}", secret::masked(&url), answer.excerpt());
    }
    Ok(Response { is_close_delimited, location, ..answer })
}

/// Appends a chunk to a body. Beyond [`BODY_MAX`] we record an unknown outcome, because that limit
/// is ours and not the store's fault.
pub(super) fn extend_body(body: &mut Vec<u8>, chunk: &[u8]) -> Result<(), Outcome> {
    if body.len() + chunk.len() > BODY_MAX {
        return Err(Outcome::Info(Reason::new("response-too-large")));
    }
    body.extend_from_slice(chunk);
    Ok(())
}

/// Returns the `Location` header, which `redirect: location` follows; `None` if it is missing or
/// not ASCII.
pub(super) fn location_of(response: &reqwest::Response) -> Option<String> {
    let header = response.headers().get(reqwest::header::LOCATION)?;
    header.to_str().ok().map(str::to_string)
}

/// Returns the outcome for a request that got no complete response.
pub(super) fn indefinite(error: &reqwest::Error) -> Outcome {
    if error.is_builder() {
        return Outcome::Fail(Reason::new("invalid-url-or-header"));
    }

    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    if let Some(cause) = causes.find(|cause| is_protocol_error(error, *cause)) {
        return malformed(&format!("bytes that are not HTTP ({cause})"));
    }

    let reason = if error.is_timeout() { "timeout" } else { "connection-lost" };
    Outcome::Info(Reason::new(reason))
}

/// Returns whether `cause` shows that the response behind `error` is not valid HTTP. hyper reports
/// a broken header as a parse error, and a broken body chunk as invalid input.
fn is_protocol_error(error: &reqwest::Error, cause: &(dyn Error + 'static)) -> bool {
    let is_broken_header = cause.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_parse);
    let is_invalid_input = cause.downcast_ref::<io::Error>().is_some_and(|cause| {
        cause.kind() == io::ErrorKind::InvalidInput && cause.raw_os_error().is_none()
    });
    is_broken_header || (error.is_decode() && is_invalid_input)
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;
    use std::time::Duration;

    use super::*;
    use crate::client::http;
    use crate::description::Description;

    async fn error_of_get(url: &str) -> Outcome {
        let description = Description::parse("run: kv").unwrap();
        let client = http::client(Duration::from_secs(60), &description).unwrap();
        send(client.get(url)).await.map(drop).unwrap_err()
    }

    #[tokio::test]
    async fn an_oversized_response_is_unknown() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            assert!(socket.read(&mut [0; 1024]).unwrap() > 0);
            socket.write_all(b"HTTP/1.0 200 OK\r\n\r\n").unwrap();
            socket.write_all(&vec![0; BODY_MAX + 1]).ok();
        });

        assert_eq!(error_of_get(&url).await, Outcome::Info(Reason::new("response-too-large")));
    }

    #[tokio::test]
    async fn an_invalid_url_is_not_mistaken_for_a_lost_connection() {
        let outcome = error_of_get("http://127.0.0.1:1:2/").await;
        assert_eq!(outcome, Outcome::Fail(Reason::new("invalid-url-or-header")));
    }
}
