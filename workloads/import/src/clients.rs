//! Maps a file's processes to clients. A client can only have one open operation at a time, so if a
//! process moves on while an operation is still open or indeterminate, we need an extra client.
//!
//! For example, process 2's write times out, and process 2 then reads. The write may still take
//! effect during the read, so we move the write to a new client. That client gets a provisional ID
//! until we've read the whole file and know which numbers are free.

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::operation::ClientId;

use super::events::Process;

/// Client ID corrections that we only know after reading the whole file.
pub(crate) struct ClientRenumbering {
    /// The lowest provisional ID; see [`Clients::renumbering`].
    top: u32,
    /// The first provisional client's final ID.
    first: u32,
    detached: FxHashMap<usize, ClientId>,
}

impl ClientRenumbering {
    /// Updates `client` to the final client ID for operation `number`.
    pub(crate) fn correct(&self, number: usize, client: &mut ClientId) {
        *client = self.detached.get(&number).copied().unwrap_or(*client);
        if client.0 >= self.top {
            client.0 = self.first + (u32::MAX - 1 - client.0);
        }
    }
}

/// Allocates client IDs.
#[derive(Default)]
pub(crate) struct Clients {
    taken: FxHashSet<ClientId>,
    /// The number of provisional IDs, which count down from `u32::MAX`.
    renamed: u32,
    /// The operations, by number, that were moved to their own client after they completed.
    detached: FxHashMap<usize, ClientId>,
}

impl Clients {
    /// Allocates a client for a process: the process's own number if that is free, else a
    /// provisional ID.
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

    /// Moves a completed operation to a client of its own.
    pub(crate) fn detach(&mut self, number: usize) {
        let client = self.next(Process::Name(""));
        self.detached.insert(number, client);
    }

    /// Maps the provisional IDs to small unused ones, so that reports show `c7` instead of
    /// `c4294967294`. We can only do this once we know all process numbers.
    pub(crate) fn renumbering(self) -> ClientRenumbering {
        let top = u32::MAX - self.renamed;
        let named = self.taken.iter().filter(|client| client.0 < top);
        let first = named.max().map_or(0, |client| client.0 + 1);

        // If the small IDs would collide with the provisional ones, keep the provisional IDs.
        let top = if top - first < self.renamed { u32::MAX } else { top };
        ClientRenumbering { top, first, detached: self.detached }
    }
}
