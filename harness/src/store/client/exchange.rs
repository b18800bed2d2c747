//! One HTTP request and its response, for clients and for probes.

use std::error::Error;
use std::io;

use reqwest::RequestBuilder;
use splitbrain_workloads::operation::{Outcome, Reason};

use super::answer::malformed;
use crate::results::secret;
use crate::store::description::request::Response;

/// Sends a request and reads the whole response.
///
/// # Errors
///
/// An indefinite outcome if there was no response. Behind a proxy even a refused connection proves
/// nothing; the caller asks the proxy whether the request was sent.
pub(crate) async fn send(request: RequestBuilder) -> Result<Response, Outcome> {
    let response = request.send().await.map_err(|error| indefinite(&error))?;

    let status = response.status().as_u16();
    // RFC 9112, section 6.3.
    let is_close_delimited = response.content_length().is_none()
        && !response.headers().contains_key(reqwest::header::TRANSFER_ENCODING);
    let location = location_of(&response);
    let url = tracing::enabled!(tracing::Level::DEBUG).then(|| response.url().to_string());

    let bytes = response.bytes().await.map_err(|error| indefinite(&error))?;
    let text = String::from_utf8_lossy(&bytes).into_owned();
    let answer = Response::new(status, text);
    if let Some(url) = url {
        tracing::debug!("{}: status {status}, {}", secret::masked(&url), answer.excerpt());
    }
    Ok(Response { is_close_delimited, location, ..answer })
}

/// Returns the header `Location`, which `redirect: location` follows; `None` if it is missing or not ASCII.
pub(super) fn location_of(response: &reqwest::Response) -> Option<String> {
    let header = response.headers().get(reqwest::header::LOCATION)?;
    header.to_str().ok().map(str::to_string)
}

/// Returns the outcome of a request that got no complete response.
pub(super) fn indefinite(error: &reqwest::Error) -> Outcome {
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    if let Some(cause) = causes.find(|cause| is_protocol_error(error, *cause)) {
        return malformed(&format!("bytes that are not HTTP ({cause})"));
    }

    let reason = if error.is_timeout() { "timeout" } else { "connection-lost" };
    Outcome::Info(Reason::new(reason))
}

/// Returns whether a cause of `error` shows that the response is not valid HTTP. hyper reports a broken
/// header as a parse error, and a broken chunk of a body as invalid input.
fn is_protocol_error(error: &reqwest::Error, cause: &(dyn Error + 'static)) -> bool {
    let is_broken_header = cause.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_parse);
    let is_invalid_input = cause.downcast_ref::<io::Error>().is_some_and(|cause| {
        cause.kind() == io::ErrorKind::InvalidInput && cause.raw_os_error().is_none()
    });
    is_broken_header || (error.is_decode() && is_invalid_input)
}
