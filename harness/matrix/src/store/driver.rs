//! The test store's driver. `docs/guides/drivers.md` defines its requests and responses.

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use serde::Deserialize;
use serde_json::{Map, Value as Json, from_value, json};
use splitbrain_history::operation::{Op, Outcome, Reply, Siblings, StepReply};

use super::protocol::{Connections, NodeRequest};

/// One line from standard input.
#[derive(Deserialize)]
struct DriverRequest {
    id: u64,
    node: SocketAddr,
    timeout_ms: u64,
    /// The operation's name and parameters.
    #[serde(flatten)]
    operation: Map<String, Json>,
}

/// Serves requests until standard input is closed.
///
/// # Errors
///
/// Fails if a request cannot be parsed.
pub fn main() -> anyhow::Result<ExitCode> {
    let connections: &Connections = Box::leak(Box::default());

    for line in io::stdin().lines() {
        let DriverRequest { id, node, timeout_ms, operation } = serde_json::from_str(&line?)?;
        let (name, parameters) =
            operation.into_iter().next().context("a request has no operation")?;
        let request = parse(&name, parameters)?;

        thread::spawn(move || {
            let mut answer = ask(connections, node, &request, Duration::from_millis(timeout_ms))
                .unwrap_or_else(|_| json!({ "unknown": "no-answer" }));
            answer["id"] = id.into();
            writeln!(io::stdout().lock(), "{answer}")
        });
    }
    Ok(ExitCode::SUCCESS)
}

/// Translates a driver protocol operation into a node request.
fn parse(name: &str, mut parameters: Json) -> anyhow::Result<NodeRequest> {
    let is_final = parameters.as_object_mut().and_then(|fields| fields.remove("final")).is_some();

    let op = match name {
        "status" => return Ok(NodeRequest::Status),
        "maintain" => return Ok(NodeRequest::Maintain),
        "owner" => return Ok(NodeRequest::Owner(from_value(parameters["key"].take())?)),
        "write-siblings" => {
            let context = parameters["context"].as_str().unwrap_or_default().to_string();
            Op::WriteSiblings {
                key: from_value(parameters["key"].take())?,
                value: from_value(parameters["value"].take())?,
                seen: Box::new(Siblings { context, ..Siblings::default() }),
            }
        }
        _ => from_value(json!({ name: parameters }))?,
    };
    Ok(NodeRequest::Execute { op, is_final })
}

/// Sends a request to a node, and translates the node's response into a driver response, without
/// the id.
fn ask(
    connections: &Connections,
    node: SocketAddr,
    request: &NodeRequest,
    timeout: Duration,
) -> io::Result<Json> {
    let mut answer: Json = connections.call(node, request, timeout)?;
    if let NodeRequest::Execute { .. } = request {
        answer = match from_value(answer)? {
            Outcome::Ok(reply) => fields(reply),
            Outcome::Fail(reason) => return Ok(json!({ "failed": reason })),
            Outcome::Info(reason) => return Ok(json!({ "unknown": reason })),
        };
    }

    answer["ok"] = true.into();
    Ok(answer)
}

/// Returns the driver response fields for a successful operation.
fn fields(reply: Reply) -> Json {
    match reply {
        Reply::Read(value) => json!({ "value": value }),
        Reply::Incremented(sum) => json!({ "value": sum }),
        Reply::Compared { swapped, observed } => json!({ "done": swapped, "value": observed }),
        Reply::Listed(values) => json!({ "values": values }),
        Reply::Siblings(siblings) => {
            json!({ "values": siblings.values, "context": siblings.context })
        }
        Reply::Granted { token } => json!({ "done": true, "token": token }),
        Reply::Denied { holder, token } => {
            json!({ "done": false, "holder": holder, "token": token })
        }
        Reply::WasHeld(was_held) => json!({ "done": was_held }),
        Reply::StaleToken => json!({ "done": false }),
        Reply::Watched(watched) => json!({ "events": watched.events }),
        Reply::Sent { offset } => json!({ "offset": offset }),
        Reply::Polled(messages) => json!({ "messages": messages }),
        Reply::Transacted { succeeded, results } => {
            json!({ "done": succeeded, "results": results.iter().map(step_result).collect::<Vec<_>>() })
        }
        _ => json!({}),
    }
}

fn step_result(reply: &StepReply) -> Json {
    match reply {
        StepReply::Done => Json::Null,
        StepReply::Read(value) => json!(value),
        StepReply::Listed(values) => json!(values),
        StepReply::Incremented(sum) => json!(sum),
    }
}
