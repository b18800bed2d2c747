//! What all drivers have in common: they read operations and write answers, a JSON object a line, as
//! docs/drivers.md explains.
//!
//! A driver implements [`Store`] and calls [`serve`]. Every address has a connection of its own, which
//! carries out one operation after the other. Nothing is ever tried twice.

use std::collections::HashMap;
use std::error::Error;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value as Json, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// What clients ask for.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Operation {
    Read {
        key: String,
        #[serde(default)]
        consistency: Consistency,
        #[serde(default, rename = "final")]
        is_final: bool,
    },
    Write {
        key: String,
        value: i64,
    },
    /// `expect` is `None` if the key must be absent.
    CompareAndSet {
        key: String,
        expect: Option<i64>,
        value: i64,
    },
    Delete {
        key: String,
    },
    /// The values of all keys with a prefix, in the order of the keys.
    List {
        prefix: String,
        #[serde(default)]
        consistency: Consistency,
        #[serde(default, rename = "final")]
        is_final: bool,
    },
    Increment {
        key: String,
        by: i64,
    },
    Append {
        key: String,
        value: i64,
    },
    ReadList {
        key: String,
        #[serde(default)]
        consistency: Consistency,
        #[serde(default, rename = "final")]
        is_final: bool,
    },
    Transaction(Transaction),
    /// What the node says about itself. The target's description names the parts of the answer.
    Status {},
    /// What must be made once before the first operation, such as a table.
    Prepare {},
}

impl Operation {
    /// Whether this is one of the last reads of a run. They decide what was lost, so they need the newest value,
    /// whatever the settings of the driver say.
    pub fn is_final(&self) -> bool {
        match self {
            Operation::Read { is_final, .. }
            | Operation::List { is_final, .. }
            | Operation::ReadList { is_final, .. } => *is_final,
            _ => false,
        }
    }
}

/// What a read promises.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Consistency {
    /// The newest value.
    #[default]
    Linearizable,
    /// What the asked node itself has.
    Local,
    /// The same, if it is at most so many milliseconds old.
    Bounded(u32),
}

/// Steps that are done together or not at all: `then` if all conditions hold, and else `otherwise`.
#[derive(Clone, Debug, Deserialize)]
pub struct Transaction {
    #[serde(default, rename = "if")]
    pub conditions: Vec<(String, Option<i64>)>,
    pub then: Vec<Step>,
    #[serde(default, rename = "else")]
    pub otherwise: Vec<Step>,
}

/// One step of a transaction.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    Read(String),
    ReadList(String),
    Write(String, i64),
    Delete(String),
    Increment(String, i64),
    Append(String, i64),
}

/// Ends the program because its arguments are wrong.
pub fn usage(expected: &str) -> ! {
    eprintln!("usage: {expected}");
    std::process::exit(2);
}

/// The password of the store: `{cluster.password}` of its description, if that uses one.
pub fn password() -> Option<String> {
    std::env::var("SPLITBRAIN_PASSWORD").ok()
}

/// The result of a step in a transaction: what the same operation would have answered alone, without its name.
pub fn result(answer: Json) -> Json {
    match answer {
        Json::Object(named) => named.into_values().next().unwrap_or_default(),
        other => other,
    }
}

/// The integer that a store returned as decimal text. Anything else is [`Trouble::Malformed`].
pub fn integer(bytes: &[u8]) -> Result<i64, Trouble> {
    let text = String::from_utf8_lossy(bytes);
    text.parse().map_err(|_| Trouble::Malformed(text.into_owned()))
}

/// Why there is no answer.
#[derive(Debug)]
pub enum Trouble {
    /// The operation was certainly not done, and never will be.
    Failed(String),
    /// The store answered with this text, which is not what the operation returns.
    Malformed(String),
    /// Everything else. The connection is closed.
    Unknown(String),
}

/// `?` makes every error unknown. Only what a driver calls a failure is one.
impl<E: Error> From<E> for Trouble {
    fn from(error: E) -> Trouble {
        Trouble::Unknown(error.to_string())
    }
}

/// A protocol that a driver speaks.
pub trait Store: Send + Sync + 'static {
    /// A connection to one node.
    type Connection: Send;

    /// Connects to an address. If this fails, no operation was sent, so it was certainly not done.
    fn connect(&self, node: &str)
    -> impl Future<Output = Result<Self::Connection, Trouble>> + Send;

    /// Carries out an operation and says what docs/drivers.md wants to know, such as
    /// `{"value": 3}`; `{}` if that is nothing.
    fn carry_out(
        &self,
        connection: &mut Self::Connection,
        operation: Operation,
    ) -> impl Future<Output = Result<Json, Trouble>> + Send;
}

#[derive(Deserialize)]
struct Request {
    id: u64,
    node: String,
    timeout_ms: u64,
    #[serde(flatten)]
    operation: Operation,
}

/// Answers all requests on the standard input, until that ends.
pub async fn serve(store: impl Store) {
    let store = Arc::new(store);
    let mut clients = HashMap::new();
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        let request: Request = serde_json::from_str(&line)
            .unwrap_or_else(|error| panic!("cannot carry out {line}: {error}"));
        let deadline = Instant::now() + Duration::from_millis(request.timeout_ms);
        let client = clients.entry(request.node.clone()).or_insert_with(|| {
            let (client, requests) = mpsc::unbounded_channel();
            tokio::spawn(answer(store.clone(), request.node.clone(), requests));
            client
        });
        client.send((request.id, request.operation, deadline)).expect("a client does not end");
    }
}

/// Answers all requests for one address.
async fn answer<S: Store>(
    store: Arc<S>,
    node: String,
    mut requests: mpsc::UnboundedReceiver<(u64, Operation, Instant)>,
) {
    let mut connection = None;
    while let Some((id, operation, deadline)) = requests.recv().await {
        let mut answer = match ask(&*store, &node, &mut connection, operation, deadline).await {
            Ok(answer) => answer,
            Err(Trouble::Failed(why)) => json!({ "failed": why }),
            Err(Trouble::Malformed(said)) => json!({ "malformed": said }),
            Err(Trouble::Unknown(why)) => {
                // Its answer may still come, and would be taken for that of the next operation.
                connection = None;
                json!({ "unknown": why })
            }
        };
        answer["id"] = id.into();
        println!("{answer}");
    }
}

/// Carries out one operation, and connects before that if need be.
async fn ask<S: Store>(
    store: &S,
    node: &str,
    connection: &mut Option<S::Connection>,
    operation: Operation,
    deadline: Instant,
) -> Result<Json, Trouble> {
    if connection.is_none() {
        let connected = timeout_at(deadline, store.connect(node)).await;
        let late = |_| Err(Trouble::Failed("timeout".to_string()));
        let connected = connected.unwrap_or_else(late).map_err(|trouble| {
            let (Trouble::Failed(why) | Trouble::Unknown(why) | Trouble::Malformed(why)) = trouble;
            Trouble::Failed(match operation {
                // The user reads this when a cluster does not start.
                Operation::Status {} | Operation::Prepare {} => format!("cannot connect: {why}"),
                // The word that splitbrain has for this.
                _ => "not-sent".to_string(),
            })
        })?;
        *connection = Some(connected);
    }
    let connected = connection.as_mut().expect("it is connected");
    let done = timeout_at(deadline, store.carry_out(connected, operation)).await;
    let late = |_| Err(Trouble::Unknown("timeout".to_string()));
    let mut answer = done.unwrap_or_else(late)?;
    answer["ok"] = true.into();
    Ok(answer)
}
