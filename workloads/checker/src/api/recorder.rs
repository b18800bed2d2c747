//! Records all clients' invocations and completions in a single order.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Records calls with input type `I` and output type `O`. Clones share one history, and may be used
/// from any thread or task.
///
/// Events are numbered in the order they are recorded. The recorder never reads a clock, so calls
/// are ordered even while simulated time stands still.
#[derive(Debug)]
pub struct Recorder<I, O>(Arc<Mutex<Recording<I, O>>>);

#[derive(Debug)]
struct Recording<I, O> {
    calls: Vec<RecordedCall<I, O>>,
    events: u64,
}

/// One call. Its start and end positions are event numbers, which count from 1.
#[derive(Clone, Debug)]
pub(super) struct RecordedCall<I, O> {
    pub(super) client: u32,
    pub(super) input: I,
    pub(super) is_final: bool,
    pub(super) began: u64,
    pub(super) completion: Completion<O>,
}

#[derive(Clone, Debug)]
pub(super) enum Completion<O> {
    Ok(u64, O),
    Fail(u64),
    Unknown,
}

impl<I, O> RecordedCall<I, O> {
    /// Returns the completion's event number, or `None` if the outcome is unknown.
    pub(super) fn ended(&self) -> Option<u64> {
        match self.completion {
            Completion::Ok(ended, _) | Completion::Fail(ended) => Some(ended),
            Completion::Unknown => None,
        }
    }
}

impl<I, O> Recorder<I, O> {
    /// Creates an empty history.
    pub fn new() -> Self {
        Recorder(Arc::new(Mutex::new(Recording { calls: Vec::new(), events: 0 })))
    }

    /// Records that `client` is about to send a request. Call this before sending the request, and
    /// complete the returned guard after the response arrives.
    ///
    /// A client's calls form its session. If they overlap, any level that depends on sessions is
    /// undecided. Do not retry within one call, unless the request cannot take effect twice.
    pub fn invoke(&self, client: u32, input: I) -> Invocation<I, O> {
        self.push(client, input, false)
    }

    /// Like [`Recorder::invoke`], for a read after all writes have ended and the cluster has
    /// recovered.
    ///
    /// At every [`Level`](crate::Level), the last final read for each client and key must show all
    /// writes that were acknowledged before it. Without a final read, a weak level cannot tell a
    /// lost write from a late one. A [`Model`](crate::Model) treats it as an ordinary call.
    pub fn invoke_final(&self, client: u32, input: I) -> Invocation<I, O> {
        self.push(client, input, true)
    }

    fn push(&self, client: u32, input: I, is_final: bool) -> Invocation<I, O> {
        let mut recording = self.lock();
        recording.events += 1;

        let began = recording.events;
        let completion = Completion::Unknown;
        recording.calls.push(RecordedCall { client, input, is_final, began, completion });
        Invocation { recorder: self.clone(), index: recording.calls.len() - 1 }
    }

    /// Ignores poisoning: a panic cannot leave the recording half changed, and the test that
    /// panicked may still want a report.
    fn lock(&self) -> MutexGuard<'_, Recording<I, O>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<I: Clone, O: Clone> Recorder<I, O> {
    /// Returns the calls so far, in order of invocation.
    pub(super) fn calls(&self) -> Vec<RecordedCall<I, O>> {
        self.lock().calls.clone()
    }
}

impl<I, O> Clone for Recorder<I, O> {
    fn clone(&self) -> Self {
        Recorder(Arc::clone(&self.0))
    }
}

impl<I, O> Default for Recorder<I, O> {
    fn default() -> Self {
        Recorder::new()
    }
}

/// A call in progress. If it is dropped, its outcome is unknown: the call may take effect at any
/// later time, or never. Drop it after a timeout, a lost connection or a client crash.
#[derive(Debug)]
#[must_use = "dropping it records that the outcome of the call is unknown"]
pub struct Invocation<I, O> {
    recorder: Recorder<I, O>,
    index: usize,
}

impl<I, O> Invocation<I, O> {
    /// Records that the call took effect, and returned `output`.
    pub fn ok(self, output: O) {
        self.complete(|ended| Completion::Ok(ended, output));
    }

    /// Records that the call did not take effect, and never will. If you aren't sure, drop the
    /// invocation instead.
    pub fn fail(self) {
        self.complete(Completion::Fail);
    }

    fn complete(self, completion: impl FnOnce(u64) -> Completion<O>) {
        let mut recording = self.recorder.lock();
        recording.events += 1;
        recording.calls[self.index].completion = completion(recording.events);
    }
}
