//! Maps a file's processes to clients. A client has one open operation at a time, so an operation
//! gets its own client if its process continues while it is open or indeterminate.

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::operation::ClientId;

use super::events::Process;

/// Corrections to client IDs that are known only after the whole file is read.
pub(crate) struct ClientRenumbering {
    /// The lowest provisional ID; see [`Clients::renumbering`].
    top: u32,
    /// The final ID of the first provisional client.
    first: u32,
    detached: FxHashMap<usize, ClientId>,
}

impl ClientRenumbering {
    /// Corrects the client of the operation with this number.
    pub(crate) fn correct(&self, number: usize, client: &mut ClientId) {
        *client = self.detached.get(&number).copied().unwrap_or(*client);
        if client.0 >= self.top {
            client.0 = self.first + (u32::MAX - 1 - client.0);
        }
    }
}

/// The allocator of client IDs.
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
    /// `c4294967294`. This must wait until all process numbers are known.
    pub(crate) fn renumbering(self) -> ClientRenumbering {
        let top = u32::MAX - self.renamed;
        let named = self.taken.iter().filter(|client| client.0 < top);
        let first = named.max().map_or(0, |client| client.0 + 1);

        // If the small IDs would run into the provisional ones, keep the latter.
        let top = if top - first < self.renamed { u32::MAX } else { top };
        ClientRenumbering { top, first, detached: self.detached }
    }
}
