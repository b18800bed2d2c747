//! An example driver in Rust. It runs register operations against the built-in store's HTTP API.
//! docs/guides/drivers.md explains the line protocol.
//!
//! ```yaml
//! target: { like: store, driver: target/debug/examples/driver }
//! ```

use std::time::Duration;

use reqwest::{Client, Error};
use serde_json::{Value, json};

#[tokio::main]
async fn main() {
    // reqwest needs a TLS provider even for plain HTTP.
    #[expect(deprecated, reason = "ring needs only a C compiler to build")]
    rustls::crypto::ring::default_provider().install_default().ok();
    // A redirect would bypass the proxies, and a retry could apply a write twice.
    let client = Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
    let client =
        client.tls_certs_only([]).retry(reqwest::retry::never()).build().expect("it needs nothing");
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let request: Value = serde_json::from_str(&line).expect("every request is a JSON object");
        let client = client.clone();
        tokio::spawn(async move {
            let answer = execute(&client, &request).await;
            let mut answer = answer.unwrap_or_else(|error| json!({ "unknown": error.to_string() }));
            answer["id"] = request["id"].clone();
            respond(&answer);
        });
    }
}

async fn execute(client: &Client, request: &Value) -> Result<Value, Error> {
    let (read, write) = (&request["read"], &request["write"]);
    let key = read["key"].as_str().or(write["key"].as_str()).unwrap_or_default();
    let url = format!("http://{}/kv/{key}", request["node"].as_str().unwrap_or_default());
    let call = match write["value"].as_i64() {
        Some(value) => client.put(url).json(&json!({ "value": value.to_string() })),
        None => client.get(url),
    };
    let limit = Duration::from_millis(request["timeout_ms"].as_u64().unwrap_or(1000));
    let answer: Value = call.timeout(limit).send().await?.json().await?;
    Ok(match (&answer["error"], answer["definite"].as_bool()) {
        (Value::Null, _) => json!({ "ok": true, "value": answer["value"] }),
        (error, Some(true)) => json!({ "failed": error }),
        (error, _) => json!({ "unknown": error }),
    })
}

#[expect(clippy::print_stdout, reason = "that is how a driver answers")]
fn respond(answer: &Value) {
    println!("{answer}");
}
