//! A proxy's listening socket. It keeps its port whether it is accepting, refusing or ignoring
//! connections.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;

use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, TcpStream};

use super::socket_filter::{Filtered, SocketFilter};

const BACKLOG: i32 = 1024;

pub(super) struct ListenSocket {
    socket: Arc<Socket>,
    /// `None` while the socket isn't listening, because the runtime would then consider it readable
    /// forever.
    listener: Option<TcpListener>,
    /// Set while the socket drops packets.
    filtered: Option<Filtered>,
}

impl ListenSocket {
    /// Binds a port. The socket starts out refusing connections.
    pub(super) fn bind(address: SocketAddr) -> io::Result<ListenSocket> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), None)?;
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
        Ok(ListenSocket { socket: Arc::new(socket), listener: None, filtered: None })
    }

    /// Lets connection attempts succeed.
    pub(super) fn open(&mut self) -> io::Result<()> {
        self.filtered = None;
        self.listen()
    }

    /// Lets connection attempts time out, and counts them in `filter`.
    pub(super) fn drop_packets(&mut self, filter: &SocketFilter) -> io::Result<()> {
        self.filtered.get_or_insert_with(|| filter.add(self.socket.clone())).drop_always();
        self.listen()
    }

    /// Refuses new connections, and resets any in the backlog. Returns whether the socket was
    /// listening.
    ///
    /// We use shutdown(2) instead of close(2). A close only takes effect once there are no other
    /// references to the socket, and anyone reading `/proc/<pid>/fd` briefly holds one.
    pub(super) fn refuse(&mut self) -> io::Result<bool> {
        let was_listening = self.listener.take().is_some();
        if was_listening {
            self.socket.shutdown(Shutdown::Read)?;
        }
        self.filtered = None;
        Ok(was_listening)
    }

    /// Accepts the next connection, or waits forever if the socket is refusing connections.
    pub(super) async fn accept(&self) -> io::Result<TcpStream> {
        match &self.listener {
            Some(listener) => Ok(listener.accept().await?.0),
            None => std::future::pending().await,
        }
    }

    fn listen(&mut self) -> io::Result<()> {
        if self.listener.is_none() {
            let copy = self.socket.try_clone()?;
            self.socket.listen(BACKLOG)?;
            self.listener = Some(TcpListener::from_std(copy.into())?);
        }
        Ok(())
    }
}
