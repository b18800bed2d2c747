//! Forwards ports inside a network namespace, so that a program can find a server at
//! `localhost:PORT`.
//!
//! A relay connects to the server from the same namespace, so the traffic still goes through the
//! switch and is subject to faults.

use std::io;
use std::net::SocketAddr;

use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};

use super::diag::{LISTENING, SockDiag};
use crate::linux::namespace::Namespace;

/// A run's relays. Dropping this closes them.
#[derive(Default)]
pub(crate) struct Relays(Mutex<JoinSet<()>>);

impl Relays {
    /// Listens at `from` in a namespace, and forwards each connection to the current value of `to`.
    pub(crate) fn open(
        &self,
        namespace: &Namespace,
        from: SocketAddr,
        to: watch::Receiver<SocketAddr>,
    ) -> io::Result<()> {
        let socket = socket_in(namespace)?;
        socket.set_reuseaddr(true)?;
        socket.bind(from)?;
        self.0.lock().spawn(serve(socket.listen(1024)?, namespace.clone(), to));
        Ok(())
    }

    pub(crate) fn close(&self) {
        self.0.lock().abort_all();
    }
}

/// Returns the addresses at which a process in the namespace accepts TCP connections.
pub(crate) fn listeners(namespace: &Namespace) -> io::Result<Vec<SocketAddr>> {
    let sockets = SockDiag::inside(namespace)?.tcp(LISTENING)?;
    Ok(sockets.iter().map(|socket| socket.local).collect())
}

fn socket_in(namespace: &Namespace) -> io::Result<TcpSocket> {
    let socket = namespace.unconnected()?;
    socket.set_nonblocking(true)?;
    Ok(TcpSocket::from_std_stream(socket))
}

async fn serve(listener: TcpListener, namespace: Namespace, to: watch::Receiver<SocketAddr>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((mut client, _)) = listener.accept().await else {
            // We are probably out of file descriptors. The connection stays in the backlog.
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            continue;
        };

        while connections.try_join_next().is_some() {}
        let namespace = namespace.clone();
        let to = *to.borrow();
        connections.spawn(async move {
            // If the server refuses or resets the connection, the client sees a reset.
            if forward(&mut client, namespace, to).await.is_err() {
                client.set_zero_linger().ok();
            }
        });
    }
}

async fn forward(client: &mut TcpStream, namespace: Namespace, to: SocketAddr) -> io::Result<()> {
    let mut server = spawn_blocking(move || socket_in(&namespace)).await??.connect(to).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    tokio::io::copy_bidirectional(client, &mut server).await.map(drop)
}
