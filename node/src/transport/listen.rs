//! Accepts connections from peers, and receives their frames.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::frame::{FRAME_BYTES_MAX, FrameError, HELLO_BYTES_MAX, Hello, decode_hello, read};
use super::{
    AdvertisedAddresses, ClusterId, Event, HelloAddresses, Inbox, Liveness, LivenessTable,
};
use crate::types::NodeId;

/// We close a connection that sends no hello within this time.
const HELLO_WITHIN: Duration = Duration::from_secs(2);

/// The maximum number of incoming connections. A peer has one, and a few stale ones for a while
/// after a fault.
const CONNECTIONS_MAX: usize = 256;

/// The bytes read from the kernel at a time.
const READ_BYTES: usize = 256 << 10;

/// The memory budget for all large frames that are being read or are waiting in the inbox.
const BUDGET_BYTES: usize = 8 * FRAME_BYTES_MAX;

/// At the connection limit, we close a connection that has been idle for this long to make room.
/// Otherwise idle and half-open connections would lock out the real peers.
const IDLE_AFTER: Duration = Duration::from_secs(2);

/// The state that all incoming connections share.
struct Listener {
    cluster: ClusterId,
    me: NodeId,
    inbox: Inbox,
    advertised: Arc<AdvertisedAddresses>,
    liveness: LivenessTable,
    budget: Arc<Semaphore>,
    /// The number of open connections from each peer.
    open: RefCell<BTreeMap<NodeId, usize>>,
}

struct Connection {
    last_frame: Cell<Instant>,
    evict: Notify,
}

/// Accepts connections from peers and passes their frames on, until the inbox is closed.
pub(crate) async fn listen(
    socket: TcpListener,
    cluster: ClusterId,
    me: NodeId,
    inbox: Inbox,
    advertised: Arc<AdvertisedAddresses>,
    liveness: LivenessTable,
) {
    let budget = Arc::new(Semaphore::new(BUDGET_BYTES));
    let open = RefCell::default();
    let listener = Rc::new(Listener { cluster, me, inbox, advertised, liveness, budget, open });

    let mut connections: Vec<Rc<Connection>> = Vec::new();
    while !listener.inbox.is_closed() {
        let stream = match socket.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                // We may be out of file descriptors, for example. Wait for some to be closed.
                warn!("cannot accept a connection from a peer: {error}");
                sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        // At the limit, an idle connection is evicted. If none is idle, the new one is closed.
        if !make_room(&mut connections) {
            warn!("refused a connection: expected at most {CONNECTIONS_MAX} at a time");
            continue;
        }

        let last_frame = Cell::new(Instant::now());
        let connection = Rc::new(Connection { last_frame, evict: Notify::new() });
        connections.push(Rc::clone(&connection));
        spawn_local(Rc::clone(&listener).serve(stream, connection));
    }
}

/// Returns whether there is room for one more connection. At the limit, evicts the least recently
/// used connection, if it is idle.
fn make_room(connections: &mut Vec<Rc<Connection>>) -> bool {
    // A connection's task holds the other reference until it ends.
    connections.retain(|connection| Rc::strong_count(connection) > 1);
    if connections.len() < CONNECTIONS_MAX {
        return true;
    }

    connections.sort_by_key(|connection| connection.last_frame.get());
    if connections[0].last_frame.get().elapsed() < IDLE_AFTER {
        return false;
    }
    connections.swap_remove(0).evict.notify_one();
    true
}

impl Listener {
    /// Passes one connection's frames to the inbox, until the connection ends or is evicted. If it
    /// was the peer's last connection, we report that to the inbox too.
    async fn serve(self: Rc<Self>, stream: TcpStream, connection: Rc<Connection>) {
        let mut stream = BufReader::with_capacity(READ_BYTES, stream);
        let hello = match timeout(HELLO_WITHIN, self.read_hello(&mut stream)).await {
            Ok(Ok(hello)) => hello,
            // A proxy whose client is gone connects and closes without sending.
            Ok(Err(FrameError::Io(_))) | Err(_) => return,
            Ok(Err(error)) => return warn!("refused a connection: {error}"),
        };

        let from = hello.from;
        let liveness = self.register(&hello);
        // A new connection from the peer may mean that our own connection to it is half open.
        liveness.dialled();
        *self.open.borrow_mut().entry(from).or_default() += 1;

        tokio::select! {
            () = connection.evict.notified() => {}
            error = self.pass_on(&mut stream, from, &liveness, &connection) => match error {
                FrameError::Io(_) => {}
                error => warn!("closed the connection from {from}: {error}"),
            },
        }
        drop(stream);

        let still_open = self.count_closed(from);
        if still_open == 0 {
            // This fails only when the process is exiting.
            let _ = self.inbox.send(Event::Closed(from)).await;
        }
    }

    /// Records that a connection from a peer closed. Returns how many connections from that peer
    /// are still open.
    fn count_closed(&self, peer: NodeId) -> usize {
        let mut open = self.open.borrow_mut();
        let left = *open.entry(peer).and_modify(|count| *count -= 1).or_default();
        if left == 0 {
            open.remove(&peer);
        }
        left
    }

    /// Reads and checks the hello. We leave it to the replica to decide whether the sender is a
    /// member.
    async fn read_hello(&self, stream: &mut BufReader<TcpStream>) -> Result<Hello, FrameError> {
        let (payload, _) = read(stream, HELLO_BYTES_MAX, &self.budget).await?;
        let hello = decode_hello(&payload)?;
        hello.check(self.cluster, self.me)?;
        Ok(hello)
    }

    /// Remembers a peer's addresses. The table is limited, because senders can invent node numbers.
    fn register(&self, hello: &Hello) -> Arc<Liveness> {
        let mut known = self.advertised.lock();
        let Hello { from, clients, peers, .. } = *hello;
        if known.len() >= CONNECTIONS_MAX && !known.contains_key(&from) {
            return Arc::default();
        }

        known.insert(from, HelloAddresses { clients, peers });
        self.liveness.get_or_insert(from)
    }

    /// Passes frames on until the connection ends, and returns the reason.
    async fn pass_on(
        &self,
        stream: &mut BufReader<TcpStream>,
        from: NodeId,
        liveness: &Liveness,
        connection: &Connection,
    ) -> FrameError {
        loop {
            let (payload, reserved) = match read(stream, FRAME_BYTES_MAX, &self.budget).await {
                Ok(frame) => frame,
                Err(error) => return error,
            };

            liveness.on_frame();
            connection.last_frame.set(Instant::now());

            let delivery = Event::Frame { from, payload, _reserved: reserved };
            if self.inbox.send(delivery).await.is_err() {
                return FrameError::Io(std::io::ErrorKind::BrokenPipe.into());
            }
        }
    }
}
