//! Sends one HTTP request and reads its response.

use std::error::Error;
use std::io;

use reqwest::header::{CONNECTION, TRANSFER_ENCODING};
use reqwest::{RequestBuilder, Version};
use splitbrain_history::operation::{InvalidResponse, Outcome, Reason};

use super::advice::{TLS_HANDSHAKE, UNTRUSTED_CERTIFICATE};
use super::body::{Body, undecodable};
use crate::description::Response;

/// Sends a request and reads the whole response.
pub(super) async fn send(request: RequestBuilder) -> Result<Response, Outcome> {
    let mut response = request.send().await.map_err(|error| indefinite(&error))?;

    let status = response.status().as_u16();
    // RFC 9112, section 6.3.
    let is_close_delimited = response.version() < Version::HTTP_2
        && response.content_length().is_none()
        && !response.headers().contains_key(TRANSFER_ENCODING);
    let headers = std::mem::take(response.headers_mut());
    let closes = headers
        .get(CONNECTION)
        .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"close"));
    let is_kept_alive = response.version() >= Version::HTTP_11 && !closes;
    let url = Some(response.url().clone());

    let mut body = Body::new(&headers);
    let broken = |error: reqwest::Error| {
        // Without the connection's own error, the decoder has failed on a body that arrived whole.
        let mut causes = std::iter::successors(error.source(), |cause| inner(*cause));
        if is_kept_alive && !error.is_timeout() && !causes.any(|cause| cause.is::<hyper::Error>()) {
            return undecodable();
        }
        indefinite(&error)
    };
    while let Some(chunk) = response.chunk().await.map_err(broken)? {
        body.extend(&chunk)?;
    }
    if body.is_unfinished() {
        let is_lost = is_close_delimited || !is_kept_alive;
        return Err(if is_lost { connection_lost() } else { undecodable() });
    }

    Ok(Response { is_close_delimited, headers, url, ..Response::new(status, body.into_text()) })
}

/// Returns the outcome for a request that we could not build.
pub(super) fn invalid_request() -> Outcome {
    Outcome::Fail(Reason::new("invalid-url-or-header"))
}

/// Returns the outcome for a request that got no complete response.
pub(super) fn indefinite(error: &reqwest::Error) -> Outcome {
    if error.is_builder() {
        return invalid_request();
    }

    if let Some(outcome) = tls_failure(error, error.is_connect()) {
        return outcome;
    }

    let mut causes = std::iter::successors(error.source(), |cause| inner(*cause));
    if let Some(cause) = causes.find(|cause| is_protocol_error(error, *cause)) {
        return Outcome::invalid(
            InvalidResponse::NotHttp,
            &format!("bytes that are not HTTP ({cause})"),
        );
    }
    if error.is_timeout() { Outcome::Info(Reason::new(Reason::TIMEOUT)) } else { connection_lost() }
}

pub(super) fn connection_lost() -> Outcome {
    Outcome::Info(Reason::new("connection-lost"))
}

/// Returns the outcome for an error that TLS caused. `is_handshake` says whether we were still connecting.
pub(super) fn tls_failure(error: &(dyn Error + 'static), is_handshake: bool) -> Option<Outcome> {
    let mut causes = std::iter::successors(Some(error), |cause| inner(*cause));
    let untrusted = |why| Outcome::Fail(Reason::new(format!("{UNTRUSTED_CERTIFICATE}: {why}")));

    match causes.find_map(|cause| cause.downcast_ref())? {
        // rustls has no words for these. The usual one is a server that shows a CA's certificate.
        rustls::Error::InvalidCertificate(rustls::CertificateError::Other(_)) => {
            Some(untrusted("self-signed or unusable".to_string()))
        }
        rustls::Error::InvalidCertificate(why) => Some(untrusted(why.to_string())),
        why => is_handshake.then(|| Outcome::Info(Reason::new(format!("{TLS_HANDSHAKE}: {why}")))),
    }
}

/// Returns an error's cause. The `source` of an I/O error would skip the error that it wraps.
fn inner<'e>(error: &'e (dyn Error + 'static)) -> Option<&'e (dyn Error + 'static)> {
    match error.downcast_ref::<io::Error>() {
        Some(error) => Some(error.get_ref()?),
        None => error.source(),
    }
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
    use crate::client::body::BODY_MAX;
    use crate::client::connections::Protocols;
    use crate::description::Description;

    async fn error_of_get(url: &str) -> Outcome {
        let client = Protocols::new(&Description::default()).unwrap().builder;
        send(client.get(url).timeout(Duration::from_secs(60))).await.map(drop).unwrap_err()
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
