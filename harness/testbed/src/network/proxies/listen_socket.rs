//! The socket of a proxy's listener, which keeps its port while it accepts, refuses or ignores connections.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;

use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, TcpStream};

use super::socket_filter::{Filtered, SocketFilter};

const BACKLOG: i32 = 1024;

pub(super) struct ListenSocket {
    socket: Arc<Socket>,
    /// `None` while it does not listen, because the runtime would then consider it readable forever.
    listener: Option<TcpListener>,
    /// Set while it drops packets.
    filtered: Option<Filtered>,
}

impl ListenSocket {
    /// Takes a port, and refuses connections.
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

    /// Lets connection attempts time out, and counts them at `filter`.
    pub(super) fn drop_packets(&mut self, filter: &SocketFilter) -> io::Result<()> {
        self.filtered.get_or_insert_with(|| filter.add(self.socket.clone())).drop_always();
        self.listen()
    }

    /// Refuses connections, and resets those in the backlog. Returns whether it had been listening.
    ///
    /// It uses shutdown(2) instead of close(2). A close only ends the socket once no other reference to
    /// it exists, and a reader of `/proc/<pid>/fd` briefly holds one.
    pub(super) fn refuse(&mut self) -> io::Result<bool> {
        let was_listening = self.listener.take().is_some();
        if was_listening {
            self.socket.shutdown(Shutdown::Read)?;
        }
        self.filtered = None;
        Ok(was_listening)
    }

    /// Accepts the next connection, or waits forever while it refuses them.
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
