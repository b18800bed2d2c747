//! The requests that a node answers, as lines of JSON over TCP.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::{Key, Op};

use super::replica::Version;

/// A request of the driver or of another node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum NodeRequest {
    /// Answered with an `Outcome`.
    Execute {
        op: Op,
        is_final: bool,
    },
    /// Answered with the entries after this version.
    Entries(Version),
    /// Makes the node copy the entries of this other node. Answered with whether it did.
    CopyFrom(usize),
    /// The following are answered with the fields of the driver's answer.
    Status,
    Owner(Key),
    /// An operator's task, which only increases a number in the status.
    Maintain,
}

/// The idle connections to each address.
#[derive(Default)]
pub(super) struct Connections(Mutex<BTreeMap<SocketAddr, Vec<TcpStream>>>);

impl Connections {
    /// Sends a request once. After an error it may or may not have arrived.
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
            // The other connections to a restarted node are dead too.
            Err(_) => drop(idle().remove(&address)),
        }
        answer
    }
}

pub(super) fn send(mut stream: &TcpStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all((serde_json::to_string(message)? + "\n").as_bytes())
}

/// Reads one message. A connection has only one on its way, so no buffer outlives the call.
pub(super) fn receive<T: DeserializeOwned>(stream: &TcpStream) -> io::Result<T> {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}
