//! Requests to the kernel over netlink(7).

use std::io;
use std::os::fd::OwnedFd;

use netlink_packet_core::{
    NLM_F_DUMP, NLM_F_REQUEST, NetlinkDeserializable, NetlinkHeader, NetlinkMessage,
    NetlinkPayload, NetlinkSerializable,
};
use rustix::io::retry_on_intr;

/// The most bytes that the kernel returns in one read.
const REPLY_MAX: usize = 32 << 10;

/// A netlink socket. It acts on the network namespace in which it was created.
pub(crate) struct Netlink {
    socket: OwnedFd,
    buffer: Vec<u8>,
}

impl Netlink {
    pub(crate) fn new(socket: OwnedFd) -> Netlink {
        Netlink { socket, buffer: vec![0; REPLY_MAX] }
    }

    /// Sends a request to the kernel, and returns the messages in its reply (netlink(7)). A request
    /// that changes something needs the `NLM_F_ACK` flag. Otherwise it gets no reply on success,
    /// and this blocks.
    pub(crate) fn request<M>(&mut self, message: M, flags: u16) -> io::Result<Vec<M>>
    where
        M: NetlinkSerializable + NetlinkDeserializable,
    {
        self.send(message, flags)?;

        let mut messages = Vec::new();
        loop {
            let length = retry_on_intr(|| rustix::io::read(&self.socket, &mut self.buffer[..]))?;
            let mut rest = &self.buffer[..length];
            while !rest.is_empty() {
                let reply = NetlinkMessage::<M>::deserialize(rest).map_err(io::Error::other)?;
                // Each message begins at a multiple of four bytes.
                let padded_length = reply.header.length.next_multiple_of(4) as usize;
                rest = rest.get(padded_length..).unwrap_or_default();

                match reply.payload {
                    NetlinkPayload::InnerMessage(message) => messages.push(message),
                    NetlinkPayload::Error(error) if error.code.is_some() => {
                        return Err(error.to_io());
                    }
                    NetlinkPayload::Done(done) if done.code != 0 => {
                        return Err(io::Error::from_raw_os_error(-done.code));
                    }
                    // An acknowledgement, or the end of a dump.
                    _ => return Ok(messages),
                }
            }

            // Only a dump, which lists a whole table, needs more than one read.
            let is_dump = flags & NLM_F_DUMP == NLM_F_DUMP;
            if !is_dump {
                return Ok(messages);
            }
        }
    }

    fn send(&self, message: impl NetlinkSerializable, flags: u16) -> io::Result<()> {
        let mut header = NetlinkHeader::default();
        header.flags = flags | NLM_F_REQUEST;
        let mut request = NetlinkMessage::new(header, NetlinkPayload::InnerMessage(message));
        request.finalize();

        let mut bytes = vec![0; request.buffer_len()];
        request.serialize(&mut bytes);
        rustix::io::write(&self.socket, &bytes)?;
        Ok(())
    }
}
