//! Repeats requests until they succeed or time is up. Each attempt is a new operation in the history.

use std::collections::VecDeque;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The pause after a request has failed again. A store may refuse at once during a whole election.
const PAUSE: Duration = Duration::from_millis(100);

/// A client that can try a request of type `R`.
#[async_trait]
pub(super) trait Attempt<R>: Send {
    type Failure: Send;

    async fn attempt(&mut self, request: &R) -> Result<(), Self::Failure>;
}

/// A request that has not succeeded yet, and that no client is trying.
struct PendingRequest<R, F> {
    request: R,
    /// `None` before the first attempt.
    last_failure: Option<F>,
}

type RequestQueue<R, F> = Mutex<VecDeque<PendingRequest<R, F>>>;

/// Lets the clients share the requests. Returns the last failure of each one that was tried and never
/// succeeded, the most recent first. If there is none, all have succeeded.
///
/// A client gives up when it has had only failures for `timeout()`. So the timeout need not depend on the
/// number of requests, or on the rate that the store allows.
pub(super) async fn until_done<R: Send + Sync, C: Attempt<R>>(
    clients: &mut [C],
    requests: Vec<R>,
    timeout: impl Fn() -> Duration,
) -> Vec<C::Failure> {
    assert!(!clients.is_empty(), "without a client, no failure would mean success");

    let untried =
        requests.into_iter().map(|request| PendingRequest { request, last_failure: None });
    let queue: RequestQueue<R, C::Failure> = Mutex::new(untried.collect());
    join_all(clients.iter_mut().map(|client| work(client, &queue, &timeout))).await;

    queue.into_inner().into_iter().rev().filter_map(|pending| pending.last_failure).collect()
}

/// Lets one client try the requests in the queue, and puts those that fail back at its end. Returns when
/// the queue is empty, or when the client has had only failures for `timeout()`.
async fn work<R, C: Attempt<R>>(
    client: &mut C,
    queue: &RequestQueue<R, C::Failure>,
    timeout: &impl Fn() -> Duration,
) {
    let take_next = || queue.lock().pop_front();
    let mut time_without_success = Duration::ZERO;

    while let Some(PendingRequest { request, last_failure }) = take_next() {
        let began = Instant::now();
        let Err(failure) = client.attempt(&request).await else {
            time_without_success = Duration::ZERO;
            continue;
        };
        queue.lock().push_back(PendingRequest { request, last_failure: Some(failure) });

        // The time of this attempt is added only afterwards: the client gives up when an attempt fails that
        // began after the timeout, because only that shows that the store did not recover in time.
        if time_without_success >= timeout() {
            return;
        }
        let has_failed_before = last_failure.is_some();
        if has_failed_before {
            tokio::time::sleep(PAUSE).await;
        }
        time_without_success += began.elapsed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes a millisecond for each request, and fails the first attempt of all and every odd number.
    struct EvenOnly {
        attempts: usize,
    }

    #[async_trait]
    impl Attempt<u32> for EvenOnly {
        type Failure = u32;

        async fn attempt(&mut self, request: &u32) -> Result<(), u32> {
            tokio::time::sleep(Duration::from_millis(1)).await;
            self.attempts += 1;
            if self.attempts == 1 || request % 2 == 1 { Err(*request) } else { Ok(()) }
        }
    }

    async fn failures(requests: Vec<u32>) -> Vec<u32> {
        until_done(&mut [EvenOnly { attempts: 0 }], requests, || Duration::from_millis(5)).await
    }

    #[tokio::test]
    async fn successes_do_not_use_up_the_timeout() {
        assert!(failures(vec![2; 20]).await.is_empty());
    }

    #[tokio::test]
    async fn a_request_that_never_succeeds_is_returned_once() {
        assert_eq!(failures(vec![1, 2, 4]).await, [1]);
    }
}
