//! The clients that the processes of a history are. A client does one thing at a time, so an operation gets a
//! client of its own if it is open, or may still take effect, while its process goes on.
//!
//! Called by [`super::events`] and by the code that keeps its operations.

use rustc_hash::{FxHashMap, FxHashSet};

use super::events::Process;
use crate::operation::ClientId;

/// What is only known of clients when all operations were read.
pub(crate) struct Late {
    /// From this number on, clients are renamed ones, see [`Clients::late`].
    top: u32,
    /// The number that the first of them gets.
    first: u32,
    detached: FxHashMap<usize, ClientId>,
}

impl Late {
    /// Corrects the client of the operation with this number.
    pub(crate) fn correct(&self, number: usize, client: &mut ClientId) {
        *client = self.detached.get(&number).copied().unwrap_or(*client);
        if client.0 >= self.top {
            client.0 = self.first + (u32::MAX - 1 - client.0);
        }
    }
}

/// The clients that there are.
#[derive(Default)]
pub(crate) struct Clients {
    taken: FxHashSet<ClientId>,
    /// Those of processes that have no number of a client, counted down from the largest.
    renamed: u32,
    /// By their numbers, the operations that got a client of their own after they had ended.
    detached: FxHashMap<usize, ClientId>,
}

impl Clients {
    /// A client for a process that has none.
    pub(crate) fn next(&mut self, process: Process<'_>) -> ClientId {
        let number = match process {
            Process::Number(number) => u32::try_from(number).ok(),
            Process::Unnamed => Some(0),
            Process::Name(_) => None,
        };
        let client = match number.map(ClientId) {
            Some(client) if !self.taken.contains(&client) => client,
            _ => {
                self.renamed += 1;
                ClientId(u32::MAX - self.renamed)
            }
        };
        self.taken.insert(client);
        client
    }

    /// Gives an operation that has ended a client of its own.
    pub(crate) fn detach(&mut self, number: usize) {
        let client = self.next(Process::Name(""));
        self.detached.insert(number, client);
    }

    /// While a file is read it is not known which numbers are still to come, so new clients are numbered
    /// from the top. A reader of the verdict wants `c7`, not `c4294967294`.
    pub(crate) fn late(self) -> Late {
        let top = u32::MAX - self.renamed;
        let named = self.taken.iter().filter(|client| client.0 < top);
        let first = named.max().map_or(0, |client| client.0 + 1);
        let top = if top - first < self.renamed { u32::MAX } else { top };
        Late { top, first, detached: self.detached }
    }
}
