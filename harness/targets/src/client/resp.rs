//! The transport for the Redis protocol (RESP 2).
//!
//! A reply becomes JSON: `$1 7` is `"7"`, nil is `null`, and an array is a list. The error `-MOVED 3 n2:7000`
//! is `{"code": "MOVED", "error": "MOVED 3 n2:7000"}`.

use std::fmt;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::encode::encode_borrowed;
use redis_protocol::resp2::types::{BorrowedFrame, OwnedFrame};
use reqwest::header::HeaderMap;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde_json::Value as Json;
use splitbrain_history::operation::{Outcome, Reason};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::answer::{malformed, one_line};
use super::body::Body;
use super::exchange::{connection_lost, tls_failure};
use crate::description::{Protocol, Response};
use crate::template::{self, Values, words};

/// A command's name and its arguments.
type Command = Vec<String>;

/// Commands that we send together.
pub(crate) struct Pipeline {
    pub(super) commands: Vec<Command>,
    /// The commands that begin a new connection.
    pub(super) login: Vec<Command>,
    pub(super) limit: Duration,
}

impl fmt::Display for Pipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let commands: Vec<String> = self.commands.iter().map(|words| words.join(" ")).collect();
        f.write_str(&commands.join("; "))
    }
}

/// Expands command templates. We split a line before we fill it in, so a value is always one argument.
pub(super) fn expand<'t>(
    lines: impl IntoIterator<Item = &'t String>,
    values: Values<'_>,
) -> Vec<Command> {
    let mut commands = Vec::new();
    for line in lines {
        let words = words::split(line).unwrap_or_default();
        let expand_word = |word: &String| match template::json(&word.as_str().into(), values) {
            // A read level is a part of the command, and may be empty.
            Json::String(level) if word == "{consistency}" => level.split_whitespace().collect(),
            value => value,
        };

        match &words.iter().map(expand_word).collect::<Vec<_>>()[..] {
            // On a line of their own, a transaction's steps are commands. Elsewhere they are arguments.
            [Json::Array(steps)] if steps.iter().all(Json::is_array) => {
                commands.extend(steps.iter().map(arguments));
            }
            expanded => commands.push(expanded.iter().flat_map(arguments).collect()),
        }
    }
    commands.retain(|command| !command.is_empty());
    commands
}

fn arguments(value: &Json) -> Vec<String> {
    match value {
        Json::Array(items) => items.iter().flat_map(arguments).collect(),
        other => vec![template::plain(other)],
    }
}

/// A connection to one node.
pub(super) enum Connection {
    Plain(TcpStream),
    Encrypted(Box<TlsStream<TcpStream>>),
}

impl Connection {
    /// Connects and logs in. `name` is the server's name for TLS.
    pub(super) async fn open(
        address: SocketAddr,
        tls: Option<&ClientConfig>,
        name: Option<&str>,
        login: &[Command],
    ) -> Result<Connection, Outcome> {
        let socket = TcpStream::connect(address).await.map_err(|_| connection_lost())?;
        socket.set_nodelay(true).map_err(|_| connection_lost())?;

        let mut connection = match tls {
            None => Connection::Plain(socket),
            Some(tls) => {
                let name = name.and_then(|name| ServerName::try_from(name.to_string()).ok());
                let connector = TlsConnector::from(Arc::new(tls.clone()));
                let stream = connector.connect(name.unwrap_or(address.ip().into()), socket).await;
                let failure = |error| tls_failure(&error, true).unwrap_or_else(connection_lost);
                Connection::Encrypted(Box::new(stream.map_err(failure)?))
            }
        };

        if !login.is_empty() {
            let response = connection.send(login).await?;
            if !response.is_success() {
                let error = one_line(&template::plain(&response.find("/error")));
                return Err(Outcome::Fail(Reason::new(format!("not-logged-in: {error}"))));
            }
        }
        Ok(connection)
    }

    /// Returns whether the server has neither closed this idle connection nor sent anything.
    pub(super) fn is_usable(&self) -> bool {
        let socket = match self {
            Connection::Plain(socket) => socket,
            Connection::Encrypted(stream) => stream.get_ref().0,
        };
        socket.try_read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }

    /// Sends commands, and returns the response that their replies add up to.
    pub(super) async fn send(&mut self, commands: &[Command]) -> Result<Response, Outcome> {
        let replies = match self {
            Connection::Plain(socket) => exchange(socket, commands).await?,
            Connection::Encrypted(stream) => exchange(stream, commands).await?,
        };
        response(commands, replies)
    }
}

/// Writes the commands, and reads one reply for each.
async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    commands: &[Command],
) -> Result<Vec<OwnedFrame>, Outcome> {
    stream.write_all(&encode(commands)).await.map_err(|_| connection_lost())?;
    stream.flush().await.map_err(|_| connection_lost())?;

    let mut received = Body::new(&HeaderMap::new());
    let mut replies = Vec::new();
    let mut parsed = 0;
    let mut chunk = Vec::new();
    while replies.len() < commands.len() {
        // The parser starts over each time, so the reads grow with the reply.
        chunk.clear();
        chunk.reserve(received.bytes.len().max(64 << 10));
        if stream.read_buf(&mut chunk).await.map_err(|_| connection_lost())? == 0 {
            return Err(connection_lost());
        }
        received.extend(&chunk)?;

        let not_resp = |_| malformed(&format!("bytes that are not RESP: {}", excerpt(&chunk)));
        while let Some((reply, length)) = decode(&received.bytes[parsed..]).map_err(not_resp)? {
            replies.push(reply);
            parsed += length;
        }
    }

    if replies.len() > commands.len() || parsed < received.bytes.len() {
        return Err(malformed(&format!("more replies than commands: {}", excerpt(&chunk))));
    }
    Ok(replies)
}

fn excerpt(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(4096)]).into_owned()
}

fn encode(commands: &[Command]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for command in commands {
        let words: Vec<_> =
            command.iter().map(|word| BorrowedFrame::BulkString(word.as_bytes())).collect();
        let frame = BorrowedFrame::Array(&words);

        let start = bytes.len();
        bytes.resize(start + frame.encode_len(false), 0);
        encode_borrowed(&mut bytes[start..], &frame, false).expect("there is room");
    }
    bytes
}

/// Returns the last reply, or the error that kept all commands from running. After any other error, some
/// of them may have taken effect. No entry in `fails` can change that, so the outcome is unknown.
fn response(commands: &[Command], replies: Vec<OwnedFrame>) -> Result<Response, Outcome> {
    let is_error = |reply: &OwnedFrame| matches!(reply, OwnedFrame::Error(_));
    let is_named = |command: &Command, name| command[0].eq_ignore_ascii_case(name);
    let is_aborted = matches!(commands, [first, .., last] if is_named(first, "MULTI") && is_named(last, "EXEC"))
        && !is_error(&replies[0])
        && replies.last().is_some_and(is_error);

    match replies.iter().find_map(first_error) {
        None => {
            let last = replies.into_iter().next_back().map(into_json).unwrap_or_default();
            Ok(Response::document(Protocol::Resp, last.to_string()))
        }
        Some(error) if is_aborted || replies.iter().all(is_error) => {
            let code = error.split(' ').next().unwrap_or_default();
            Ok(Response::error(Protocol::Resp, code, error))
        }
        Some(error) => {
            Err(Outcome::Info(Reason::new(format!("partial-error: {}", one_line(error)))))
        }
    }
}

fn first_error(reply: &OwnedFrame) -> Option<&str> {
    match reply {
        OwnedFrame::Error(error) => Some(error),
        OwnedFrame::Array(items) => items.iter().find_map(first_error),
        _ => None,
    }
}

fn into_json(reply: OwnedFrame) -> Json {
    match reply {
        OwnedFrame::SimpleString(bytes) | OwnedFrame::BulkString(bytes) => {
            let lossy = |invalid: std::string::FromUtf8Error| {
                String::from_utf8_lossy(invalid.as_bytes()).into_owned()
            };
            String::from_utf8(bytes).unwrap_or_else(lossy).into()
        }
        OwnedFrame::Error(error) => error.into(),
        OwnedFrame::Integer(number) => number.into(),
        OwnedFrame::Array(items) => items.into_iter().map(into_json).collect(),
        OwnedFrame::Null => Json::Null,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn commands(lines: &[&str]) -> Vec<Command> {
        let lines: Vec<String> = lines.iter().map(|line| line.to_string()).collect();
        expand(&lines, &|name| match name {
            "key" => Some(json!("a b")),
            "then" => Some(json!([["SET", "x", "1"], ["DEL", "y"]])),
            "consistency" => Some(json!("")),
            _ => None,
        })
    }

    /// Returns the response from a server that sends these bytes one at a time, and then closes.
    async fn received(lines: &[&str], bytes: &'static str) -> Result<Json, Outcome> {
        let (client, mut server) = tokio::io::duplex(1);
        tokio::spawn(async move { server.write_all(bytes.as_bytes()).await });

        let commands = commands(lines);
        let replies = exchange(&mut tokio::io::join(client, tokio::io::sink()), &commands).await?;
        response(&commands, replies).map(|response| response.find(""))
    }

    #[test]
    fn a_value_is_one_argument_and_steps_are_commands_only_on_their_own_line() {
        let expanded =
            commands(&["{consistency}", "GET {key} {consistency} {expect}", "{then}", "X {then}"]);
        let expected = json!([
            ["GET", "a b", ""],
            ["SET", "x", "1"],
            ["DEL", "y"],
            ["X", "SET", "x", "1", "DEL", "y"]
        ]);
        assert_eq!(json!(expanded), expected);
    }

    #[tokio::test]
    async fn a_reply_is_read_whole_or_its_outcome_is_unknown() {
        assert_eq!(received(&["GET a"], "$2\r\n12\r\n").await, Ok(json!("12")));
        assert_eq!(received(&["GET a"], "$-1\r\n").await, Ok(Json::Null));
        assert_eq!(received(&["X"], "*2\r\n:1\r\n+OK\r\n").await, Ok(json!([1, "OK"])));

        assert_eq!(received(&["GET a"], "$3\r\n12").await, Err(connection_lost()));
        let http = received(&["GET a"], "HTTP/1.1 400 Bad Request\r\n").await;
        assert!(http.unwrap_err().as_invalid().is_some());
    }

    #[tokio::test]
    async fn an_error_can_be_a_failure_only_if_no_command_ran() {
        let transaction = ["MULTI", "SET a 1", "EXEC"];
        let aborted = received(&transaction, "+OK\r\n-MOVED 1 n2\r\n-EXECABORT\r\n").await;
        assert_eq!(aborted, Ok(json!({ "code": "MOVED", "error": "MOVED 1 n2" })));

        for (lines, replies) in [
            (&transaction[..], "+OK\r\n+QUEUED\r\n*1\r\n-OOM\r\n"),
            (&transaction[..], "-ERR no MULTI\r\n+OK\r\n-ERR no EXEC\r\n"),
            (&["SET a 1", "WAIT 1 0"][..], "+OK\r\n-MOVED 1 n2\r\n"),
        ] {
            assert!(matches!(received(lines, replies).await, Err(Outcome::Info(_))), "{replies}");
        }
    }
}
