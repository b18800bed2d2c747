//! A store with one node, which keeps each key in a file. Usage: `kv ADDRESS DIRECTORY`.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Mutex;
use std::{env, process, thread};

/// Held during each request, so that no read sees a write before it is durable.
static DISK: Mutex<()> = Mutex::new(());

fn main() -> io::Result<()> {
    let [_, address, directory] = &env::args().collect::<Vec<_>>()[..] else {
        return Err(io::Error::other("usage: kv ADDRESS DIRECTORY"));
    };
    fs::create_dir_all(directory)?;
    env::set_current_dir(directory)?;
    // The previous process may have died just after a rename.
    File::open(".")?.sync_all()?;

    for client in TcpListener::bind(address)?.incoming() {
        let client = client?;
        thread::spawn(move || serve(&client));
    }
    Ok(())
}

/// Responds to `GET /KEY` and `PUT /KEY`, until the client disconnects.
fn serve(mut client: &TcpStream) -> io::Result<()> {
    let mut reader = BufReader::new(client);
    loop {
        let (method, path, body) = read_request(&mut reader)?;
        let (status, value) = execute(&method, &path.replace('/', "key-"), &body);
        let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n", value.len());
        client.write_all(&[head.as_bytes(), &value].concat())?;
    }
}

fn read_request(reader: &mut impl BufRead) -> io::Result<(String, String, Vec<u8>)> {
    let mut lines = (&mut *reader).lines();
    let first = lines.next().ok_or(ErrorKind::UnexpectedEof)??;
    let [method, path, _] = first.split(' ').collect::<Vec<_>>()[..] else {
        return Err(ErrorKind::InvalidData.into());
    };

    let mut length = 0;
    loop {
        let header = lines.next().ok_or(ErrorKind::UnexpectedEof)??.to_lowercase();
        if header.is_empty() {
            break;
        }
        if let Some(number) = header.strip_prefix("content-length:") {
            length = number.trim().parse().map_err(io::Error::other)?;
        }
    }

    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    Ok((method.to_string(), path.to_string(), body))
}

/// Returns the response's status and body. After a disk error, the only safe thing is to stop.
fn execute(method: &str, key: &str, body: &[u8]) -> (&'static str, Vec<u8>) {
    let _guard = DISK.lock().unwrap();
    let result = if method == "PUT" { put(key, body).map(|()| Vec::new()) } else { fs::read(key) };
    match result {
        Ok(value) => ("200 OK", value),
        Err(error) if error.kind() == ErrorKind::NotFound => ("404 Not Found", Vec::new()),
        Err(error) => {
            eprintln!("{key}: {error}");
            process::exit(1)
        }
    }
}

fn put(key: &str, value: &[u8]) -> io::Result<()> {
    let mut file = File::create("new")?;
    file.write_all(value)?;
    file.sync_all()?;

    fs::rename("new", key)?;
    File::open(".")?.sync_all() // Without this sync, a power failure loses the write.
}
