//! Tests the driver against a scripted server. See "Frontend/Backend Protocol" in the PostgreSQL
//! manual.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use super::*;

fn receive(client: &mut TcpStream) -> io::Result<String> {
    let mut length = [0; 4];
    client.read_exact(&mut length)?;
    let mut body = vec![0; u32::from_be_bytes(length) as usize - length.len()];
    client.read_exact(&mut body)?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

fn send(client: &mut TcpStream, kind: u8, body: &[u8]) -> io::Result<()> {
    let length = body.len() as u32 + 4;
    client.write_all(&[&[kind], &length.to_be_bytes()[..], body].concat())
}

/// Sends a result with one row and one column.
fn send_text(client: &mut TcpStream, text: &str) -> io::Result<()> {
    send(client, b'T', &[&b"\0\x01column\0"[..], &[0; 18]].concat())?;
    let length = text.len() as u32;
    send(client, b'D', &[&b"\0\x01"[..], &length.to_be_bytes(), text.as_bytes()].concat())
}

/// Plays a German server with `client_min_messages = error`, on which someone cancels every wait
/// for a standby.
fn cancel_every_wait(mut client: TcpStream) -> io::Result<()> {
    const AUTHENTICATION_OK: [u8; 4] = [0; 4];
    receive(&mut client)?;
    send(&mut client, b'R', &AUTHENTICATION_OK)?;
    send(&mut client, b'Z', b"I")?;

    let mut sends_warnings = false;
    loop {
        let mut kind = [0];
        client.read_exact(&mut kind)?;
        let body = receive(&mut client)?;
        match &kind {
            b"Q" if body.starts_with("SET client_min_messages = warning") => sends_warnings = true,
            b"Q" => send_text(&mut client, "error")?,
            // Sync ends a statement with parameters, and commits it.
            b"S" if sends_warnings => {
                send(&mut client, b'N', b"SWARNUNG\0VWARNING\0C01000\0MWarten wird storniert\0\0")?;
            }
            b"S" => {}
            _ => continue,
        }

        if kind == *b"S" {
            const NO_DATA: u8 = b'n';
            send(&mut client, NO_DATA, b"")?;
        }
        send(&mut client, b'C', b"DONE\0")?;
        send(&mut client, b'Z', b"I")?;
    }
}

#[tokio::test]
async fn a_cancelled_wait_is_unknown_whatever_the_servers_language_and_message_level() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || cancel_every_wait(listener.accept()?.0));
    let driver = Postgres { name: None, isolation: None, replay_lags: Mutex::default() };

    let mut connection = driver.connect(&driver.url(&address)).await.unwrap();
    let write = Operation::Write { key: "k".to_string(), value: 1 };
    let outcome = driver.execute(&mut connection, write).await;

    let is_cancelled = matches!(&outcome, Err(OpError::Unknown(why)) if why.contains("storniert"));
    assert!(is_cancelled, "{outcome:?}");
}
