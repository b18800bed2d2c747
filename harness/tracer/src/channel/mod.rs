//! The connection from the harness to a helper process: the reaper, or an agent on a host or in a
//! container.
//!
//! The harness sends numbered calls. The helper responds to each one, and can send reports in
//! between. For example, the harness sends call 7, receives a report that a process exited, and
//! then receives the result for call 7.
//!
//! Both sides are the same build of the same program, so the format has no version. A helper exits
//! when its input closes.

pub mod errors;
pub mod frame;

use std::collections::HashMap;
use std::io::{self, BufReader};
use std::marker::PhantomData;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use splitbrain_record::{Diagnostic, TargetFailure};
use tokio::sync::{oneshot, watch};

use crate::channel::errors::find_diagnostic;
use frame::{Heartbeat, Sender, Timed};

/// A message to a helper.
#[derive(Serialize, Deserialize)]
pub struct NumberedCall<C> {
    /// Matches a response to its request.
    pub number: u64,
    /// The request.
    pub call: C,
}

/// A message from a helper.
#[derive(Serialize, Deserialize)]
pub enum Message<R> {
    /// The result of the call with this number.
    Answer(u64, Result<Json, Failure>),
    /// An event that no request asked for.
    Report(R),
}

/// A call's error. Store failures and errors with a help text keep their types across the channel.
#[derive(Serialize, Deserialize)]
pub enum Failure {
    /// A store failure.
    Target(TargetFailure),
    /// An error with a help text.
    Diagnostic(Diagnostic),
    /// Any other error.
    Other(String),
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        if let Some(diagnostic) = find_diagnostic(&error) {
            return Failure::Diagnostic(diagnostic);
        }
        error.downcast().map_or_else(|other| Failure::Other(format!("{other:#}")), Failure::Target)
    }
}

/// Receives everything other than call results, in order. Its methods run on the thread that reads
/// the results, so they must not wait for one.
pub trait Observer<C>: Send + 'static {
    /// The events that the helper sends without being asked.
    type Report: DeserializeOwned;

    /// Handles a report. Returning an error marks the helper as failed.
    fn report(
        &mut self,
        channel: &Arc<Channel<C>>,
        report: Self::Report,
        bytes: Vec<u8>,
    ) -> anyhow::Result<()>;

    /// Explains why the connection ended, given the last read's error.
    fn closed(self, error: io::Error) -> String;
}

/// A call's result, and the raw bytes from its frame.
type Answer = (Result<Json, Failure>, Vec<u8>);

/// The harness's end of a connection whose calls have the type `C`. Dropping it makes the helper
/// exit.
pub struct Channel<C> {
    /// The helper's name in messages, such as `host db1`.
    name: String,
    stream: UnixStream,
    sender: Sender,
    next_call: AtomicU64,
    /// The calls still waiting for a result; `None` once the connection has ended.
    calls: Mutex<Option<HashMap<u64, oneshot::Sender<Answer>>>>,
    /// The first reason why the run cannot continue with this helper.
    failure: watch::Sender<Option<String>>,
    has_ended: watch::Sender<bool>,
    call_type: PhantomData<fn(C)>,
}

impl<C: Serialize + 'static> Channel<C> {
    /// Starts reading from a helper. If `silence` is set, both sides send heartbeats, and we
    /// consider the helper gone if it sends nothing for that long.
    pub fn open(
        name: String,
        stream: UnixStream,
        silence: Option<Duration>,
        observer: impl Observer<C>,
    ) -> io::Result<Arc<Channel<C>>> {
        let input = BufReader::new(Timed(stream.try_clone()?, silence.unwrap_or(Duration::MAX)));
        let heartbeat = if silence.is_some() { Heartbeat::On } else { Heartbeat::Off };
        let channel = Arc::new(Channel {
            name,
            sender: Sender::start(stream.try_clone()?, heartbeat)?,
            stream,
            next_call: AtomicU64::new(0),
            calls: Mutex::new(Some(HashMap::new())),
            failure: watch::Sender::new(None),
            has_ended: watch::Sender::new(false),
            call_type: PhantomData,
        });

        let reader = Arc::downgrade(&channel);
        std::thread::Builder::new()
            .name("channel-in".into())
            .spawn(move || Channel::read(reader, input, observer))?;
        Ok(channel)
    }

    /// Reads the helper's messages, passing each result to its caller and each report to
    /// `observer`. When the connection ends, we fail the channel and all pending calls.
    fn read(channel: Weak<Self>, mut input: impl io::Read, mut observer: impl Observer<C>) {
        let error = loop {
            let (message, bytes) = match frame::receive(&mut input) {
                Ok(frame) => frame,
                Err(error) => break error,
            };
            // Keep reading after the channel was dropped: the helper must not block on its output while
            // it cleans up.
            let Some(channel) = channel.upgrade() else { continue };

            match message {
                Message::Answer(number, result) => channel.answer(number, (result, bytes)),
                Message::Report(report) => {
                    if let Err(error) = observer.report(&channel, report, bytes) {
                        channel.fail(format!("{}: {error:#}", channel.name));
                    }
                }
            }
        };

        let why = observer.closed(error);
        let Some(channel) = channel.upgrade() else { return };
        channel.fail(format!("{} is gone: {why}", channel.name));
        channel.has_ended.send_replace(true);
        // Dropping the senders wakes all callers with an error.
        *channel.calls.lock() = None;
    }

    fn answer(&self, number: u64, answer: Answer) {
        if let Some(caller) = self.calls.lock().as_mut().and_then(|calls| calls.remove(&number)) {
            caller.send(answer).ok();
        }
    }

    /// Makes a call, and returns its result. There is no timeout, because all calls fail when the
    /// connection ends.
    pub async fn call<T: DeserializeOwned>(&self, call: C) -> anyhow::Result<T> {
        Ok(self.call_with(call, &[]).await?.0)
    }

    /// Like [`Channel::call`], with raw bytes in both directions.
    pub async fn call_with<T: DeserializeOwned>(
        &self,
        call: C,
        bytes: &[u8],
    ) -> anyhow::Result<(T, Vec<u8>)> {
        let answer = self.begin(call, bytes)?.await;
        self.decode(answer.ok())
    }

    /// Like [`Channel::call`], for synchronous interfaces. The runtime's other tasks keep running.
    pub fn call_blocking<T: DeserializeOwned>(&self, call: C) -> anyhow::Result<T> {
        let answer = self.begin(call, &[])?;
        Ok(self.decode(tokio::task::block_in_place(|| answer.blocking_recv()).ok())?.0)
    }

    /// Makes a call without waiting for its result.
    pub fn notify(&self, call: C) {
        self.begin(call, &[]).ok();
    }

    /// Sends a call, and returns a receiver for its result.
    fn begin(&self, call: C, bytes: &[u8]) -> io::Result<oneshot::Receiver<Answer>> {
        let number = self.next_call.fetch_add(1, Ordering::Relaxed);
        let (answer, answered) = oneshot::channel();
        if let Some(calls) = self.calls.lock().as_mut() {
            calls.insert(number, answer);
        }

        self.sender.send(&NumberedCall { number, call }, bytes)?;
        Ok(answered)
    }

    fn decode<T: DeserializeOwned>(&self, answer: Option<Answer>) -> anyhow::Result<(T, Vec<u8>)> {
        match answer.with_context(|| self.failure().unwrap_or_default())? {
            (Ok(json), bytes) => Ok((serde_json::from_value(json)?, bytes)),
            (Err(Failure::Target(failure)), _) => Err(failure.into()),
            (Err(Failure::Diagnostic(diagnostic)), _) => Err(Diagnostic::new(
                format!("{}: {}", self.name, diagnostic.message),
                diagnostic.help,
            )
            .into()),
            (Err(Failure::Other(why)), _) => Err(anyhow!("{}: {why}", self.name)),
        }
    }

    /// Returns why the run cannot continue with this helper, or `None` if it is healthy.
    pub fn failure(&self) -> Option<String> {
        self.failure.borrow().clone()
    }

    /// Waits until there is a [`Channel::failure`].
    pub async fn fails(&self) -> String {
        self.failure.subscribe().wait_for(Option::is_some).await.ok();
        self.failure().unwrap_or_default()
    }

    fn fail(&self, why: String) {
        self.failure.send_modify(|first| _ = first.get_or_insert(why));
    }

    /// Returns whether the connection has ended.
    pub fn is_gone(&self) -> bool {
        *self.has_ended.borrow()
    }

    /// Waits until the connection has ended.
    pub async fn ended(&self) {
        self.has_ended.subscribe().wait_for(|ended| *ended).await.ok();
    }
}

impl<C> Channel<C> {
    /// Closes the helper's input, which makes it kill its processes and exit.
    pub fn end(&self) {
        self.stream.shutdown(Shutdown::Write).ok();
    }
}

impl<C> Drop for Channel<C> {
    fn drop(&mut self) {
        self.end();
    }
}
