//! Prints a request as a `curl` command, so that the user can send it without Splitbrain.

use crate::description::Description;

/// Returns the arguments for a `curl` command that sends this request; `None` if a header is not
/// text. `is_for_node` says whether the request goes to one of the target's nodes.
pub(super) fn words(
    request: &reqwest::Request,
    description: &Description,
    is_for_node: bool,
) -> Option<Vec<String>> {
    let spec = &description.client;
    let mut words = vec!["curl".to_string()];
    if request.url().scheme() == "https" && is_for_node && !description.is_external() {
        words.push("--insecure".to_string());
    } else if let Some(authority) = &spec.ca_certificate {
        words.extend(["--cacert".to_string(), authority.clone()]);
    }
    if let Some(certificate) = &spec.certificate {
        words.extend(["--cert".to_string(), certificate.clone()]);
    }

    let method = request.method().to_string();
    if method != "GET" {
        words.extend(["-X".to_string(), method]);
    }
    words.push(request.url().to_string());

    for (name, value) in request.headers() {
        words.extend(["-H".to_string(), format!("{name}: {}", value.to_str().ok()?)]);
    }
    if let Some(body) = request.body().and_then(|body| body.as_bytes()) {
        words.extend(["-d".to_string(), String::from_utf8_lossy(body).into_owned()]);
    }
    Some(words)
}
