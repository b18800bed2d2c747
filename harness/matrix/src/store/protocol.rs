//! The requests that a node serves, sent as JSON lines over TCP.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::{Key, Op};

use super::replica::Version;

/// A request from the driver or from another node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum NodeRequest {
    /// Executes an operation. The response is an `Outcome`.
    Execute {
        op: Op,
        is_final: bool,
    },
    /// Asks for the entries after this version.
    Entries(Version),
    /// Makes the node copy the given node's entries. The response says whether that worked.
    CopyFrom(usize),
    /// Asks for the node's status. For this request and the ones below, the node responds with the
    /// driver response fields.
    Status,
    Owner(Key),
    /// An operator task, which only increments a counter in the status.
    Maintain,
}

/// The idle connections to each address.
#[derive(Default)]
pub(super) struct Connections(Mutex<BTreeMap<SocketAddr, Vec<TcpStream>>>);

impl Connections {
    /// Sends a request without retrying. After an error, the request may or may not have arrived.
    pub(super) fn call<T: DeserializeOwned>(
        &self,
        address: SocketAddr,
        request: &NodeRequest,
        timeout: Duration,
    ) -> io::Result<T> {
        let idle = || self.0.lock().expect("no holder of this lock panics");
        let reused = idle().entry(address).or_default().pop();
        let stream = match reused {
            Some(stream) => stream,
            None => TcpStream::connect_timeout(&address, timeout)?,
        };
        stream.set_read_timeout(Some(timeout))?;

        let answer = send(&stream, request).and_then(|()| receive(&stream));
        match answer {
            Ok(_) => idle().entry(address).or_default().push(stream),
            // If the node restarted, our other connections to it are dead too.
            Err(_) => drop(idle().remove(&address)),
        }
        answer
    }
}

pub(super) fn send(mut stream: &TcpStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all((serde_json::to_string(message)? + "\n").as_bytes())
}

/// Reads one message. A connection never has more than one message in flight, so we can safely drop
/// the buffer afterwards.
pub(super) fn receive<T: DeserializeOwned>(stream: &TcpStream) -> io::Result<T> {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}
