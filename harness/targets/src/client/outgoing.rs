//! Fills in a request's template, for the transport that the request's kind selects.

use std::collections::BTreeMap;
use std::time::Duration;

use splitbrain_history::operation::{Outcome, Reason};

use super::connections::{Connections, Server};
use super::{curl, exchange, grpc, resp, transcript};
use crate::description::{ClientSpec, Request};
use crate::template::Values;

/// A request that is ready to be sent.
pub(crate) enum Outgoing {
    Http(reqwest::Request),
    Resp(resp::Pipeline),
    Grpc(grpc::Call),
}

impl Connections {
    /// Expands a request for `server`. `headers` are those that all requests have.
    pub(crate) fn prepare(
        &self,
        request: &Request,
        server: Server<'_>,
        headers: &BTreeMap<String, String>,
        values: Values<'_>,
        limit: Duration,
    ) -> Result<Outgoing, Outcome> {
        if !request.resp.is_empty() {
            let login = server.description.client.login.iter().flat_map(|login| &login.resp);
            return Ok(Outgoing::Resp(resp::Pipeline {
                commands: resp::expand(&request.resp, values),
                login: resp::expand(login, values),
                limit,
            }));
        }

        let client = &self.protocols.builder;
        let builder = request.build(client, (&server.base(), headers), values, limit);
        let builder = builder.ok_or_else(|| Outcome::Fail(Reason::new(Reason::UNSUPPORTED)))?;
        let mut built = builder.build().map_err(|_| exchange::invalid_request())?;
        if let Some(method) = &request.call {
            return Ok(Outgoing::Grpc(grpc::Call::new(method, request, built, values)));
        }

        // Only the nodes themselves can resolve a name such as `n1`.
        let url = built.url_mut();
        let named = url.domain().zip(url.port_or_known_default());
        if let Some(address) = named.and_then(|(host, port)| server.topology.resolve(host, port)) {
            url.set_ip_host(address.ip()).map_err(|()| exchange::invalid_request())?;
        }
        Ok(Outgoing::Http(built))
    }
}

impl Outgoing {
    /// Formats the request for a transcript.
    pub(super) fn text(&self, spec: &ClientSpec) -> String {
        match self {
            Outgoing::Http(request) => transcript::request_text(request, spec),
            Outgoing::Resp(pipeline) => transcript::abridged(&pipeline.to_string()),
            Outgoing::Grpc(call) => transcript::abridged(&call.to_string()),
        }
    }

    /// Returns a `curl` command that sends the same, if this is an HTTP request.
    pub(crate) fn as_curl(&self, server: Server<'_>) -> Option<Vec<String>> {
        let Outgoing::Http(request) = self else { return None };
        let words = curl::words(request, server.description, server.is_in_cluster(request.url()))?;
        Some(words.iter().map(|word| splitbrain_results::secret::masked(word)).collect())
    }
}
