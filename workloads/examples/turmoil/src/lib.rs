//! A register with a primary and a backup. Clients write to the primary, and read from the backup.
//!
//! The primary handles one write at a time, and acknowledges it once the backup has it. With
//! [`Acknowledge::AtOnce`] it doesn't wait, so a read can miss an acknowledged write. For example,
//! a client writes 101 and gets the acknowledgement, but its next read reaches the backup before
//! the write does, and returns the old value.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::{TcpListener, TcpStream};

#[cfg(test)]
mod tests;

const PORT: u16 = 7000;

/// The request that means "read". Any other number means "write this number".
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

        // Responding fails if the client gave up. That isn't a server error, so we ignore it.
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
