//! The connection from the harness to a helper process: the reaper, a tracer, or an agent in a
//! container.
//!
//! The harness sends numbered calls. The helper responds to each one, and can send reports in
//! between. For example, the harness sends call 7, receives a report that a process exited, and
//! then receives the result for call 7.
//!
//! Both sides are the same build of the same program, so the format has no version. A helper exits
//! when its input closes.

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
use tokio::sync::{oneshot, watch};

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
    Answer(u64, Answer),
    /// An event that no request asked for.
    Report(R),
}

/// A call's error, with its causes.
#[derive(Serialize, Deserialize)]
pub struct Failure(String);

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure(format!("{error:#}"))
    }
}

/// Receives everything other than call results, in order. Its methods run on the thread that reads
/// the results, so they must not wait for one.
pub trait Observer: Send + Sync + 'static {
    /// The events that the helper sends without being asked.
    type Report: DeserializeOwned;

    /// Handles a report. Returning an error marks the helper as failed.
    fn report(&self, report: Self::Report) -> anyhow::Result<()>;

    /// Explains why the connection ended, given the last read's error.
    fn closed(&self, error: io::Error) -> String;
}

/// A call's result.
type Answer = Result<Json, Failure>;

/// The harness's end of a connection whose calls have the type `C`. Dropping it makes the helper
/// exit.
pub struct Channel<C> {
    /// The helper's name in messages, such as `the tracer of n1`.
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
        observer: Arc<impl Observer>,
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
    fn read(channel: Weak<Self>, mut input: impl io::Read, observer: Arc<impl Observer>) {
        let error = loop {
            let message = match frame::receive(&mut input) {
                Ok(message) => message,
                Err(error) => break error,
            };
            // Keep reading after the channel was dropped: the helper must not block on its output while
            // it cleans up.
            let Some(channel) = channel.upgrade() else { continue };

            match message {
                Message::Answer(number, result) => channel.answer(number, result),
                Message::Report(report) => {
                    if let Err(error) = observer.report(report) {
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
        let answer = self.begin(call)?.await;
        self.decode(answer.ok())
    }

    /// Like [`Channel::call`], for synchronous interfaces. The runtime's other tasks keep running.
    pub fn call_blocking<T: DeserializeOwned>(&self, call: C) -> anyhow::Result<T> {
        let answer = self.begin(call)?;
        self.decode(tokio::task::block_in_place(|| answer.blocking_recv()).ok())
    }

    /// Sends a call, and returns a receiver for its result.
    fn begin(&self, call: C) -> io::Result<oneshot::Receiver<Answer>> {
        let number = self.next_call.fetch_add(1, Ordering::Relaxed);
        let (answer, answered) = oneshot::channel();
        if let Some(calls) = self.calls.lock().as_mut() {
            calls.insert(number, answer);
        }

        self.sender.send(&NumberedCall { number, call })?;
        Ok(answered)
    }

    fn decode<T: DeserializeOwned>(&self, answer: Option<Answer>) -> anyhow::Result<T> {
        match answer.with_context(|| self.failure().unwrap_or_default())? {
            Ok(json) => Ok(serde_json::from_value(json)?),
            Err(Failure(why)) => Err(anyhow!("{}: {why}", self.name)),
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
