//! A register with a primary and a backup. Clients write at the primary, and read at the backup.
//!
//! The primary handles one write at a time, and acknowledges it once the backup has it. With
//! [`Acknowledge::AtOnce`] it does not wait, so a read can miss an acknowledged write.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::{TcpListener, TcpStream};

#[cfg(test)]
mod tests;

const PORT: u16 = 7000;

/// The request for a read. Every other number is a write of that number.
const READ: i64 = 0;

/// When the primary acknowledges a write.
#[derive(Clone, Copy, PartialEq)]
pub enum Acknowledge {
    /// After the backup has stored it.
    AfterReplication,
    /// Before it is sent to the backup. This is the bug.
    AtOnce,
}

/// Serves writes until the simulation ends.
pub async fn primary(acknowledge: Acknowledge) -> turmoil::Result {
    let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
    loop {
        let (mut client, _) = listener.accept().await?;
        let Ok(value) = client.read_i64().await else { continue };

        // A client that has given up cannot be answered, which is no error of the server.
        if acknowledge == Acknowledge::AtOnce {
            client.write_i64(value).await.ok();
            call("backup", value).await?;
        } else {
            call("backup", value).await?;
            client.write_i64(value).await.ok();
        }
    }
}

/// Stores the primary's writes and serves reads, until the simulation ends.
pub async fn backup() -> turmoil::Result {
    let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
    let mut held = READ;
    loop {
        let (mut peer, _) = listener.accept().await?;
        let Ok(request) = peer.read_i64().await else { continue };

        if request != READ {
            held = request;
        }
        peer.write_i64(held).await.ok();
    }
}

/// Writes a value, which must not be 0.
pub async fn write(value: i64) -> io::Result<()> {
    call("primary", value).await.map(drop)
}

/// Reads the value; `None` before the first write.
pub async fn read() -> io::Result<Option<i64>> {
    let held = call("backup", READ).await?;
    Ok((held != READ).then_some(held))
}

async fn call(host: &str, request: i64) -> io::Result<i64> {
    let mut stream = TcpStream::connect((host, PORT)).await?;
    stream.write_i64(request).await?;
    stream.read_i64().await
}
