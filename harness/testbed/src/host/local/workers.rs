//! Detects when a node's child processes exit, which a supervisor would otherwise hide.
//!
//! A store's helper processes fail all the time, so an error exit only matters in the *server*: the
//! single innermost process that holds the listening socket for clients. If several processes share
//! the socket as a pool, there is no server.
//!
//! For example, a wrapper script may restart the database in a loop. The script never exits, so the
//! reaper sees nothing. But we see that the process holding the client port is gone, and report it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};

use crate::host::ExitStatus;
use crate::linux::pidfd::{self, Pidfd};
use crate::linux::process_table::{self, ProcessStat};

/// We read a worker's sockets in each of its first `YOUNG` surveys, and then once every `YOUNG`
/// surveys.
const YOUNG: u32 = 16;

/// How many surveys must see a listener before it counts. One isn't enough, because a child that
/// was forked for another job also holds the socket for a moment.
const LISTENER_AGE: u32 = 2;

/// A worker's exit.
pub(crate) struct Ended {
    pub pid: u32,
    /// `None` if the kernel doesn't tell us.
    pub status: Option<ExitStatus>,
    pub was_server: bool,
    /// Whether it ran for so long that it was no mere helper for one job.
    pub was_resident: bool,
}

struct Worker {
    stat: ProcessStat,
    pidfd: Option<Pidfd>,
    /// How many surveys have seen this worker.
    age: u32,
    /// Whether this worker holds a socket that listens on the client port.
    listens: bool,
}

impl Worker {
    fn is_alive(&self) -> bool {
        ProcessStat::read(self.stat.pid)
            .is_some_and(|now| now.started == self.stat.started && !now.is_dead())
    }

    fn exit_status(&self) -> Option<ExitStatus> {
        let stat = process_table::open(self.stat.pid).and_then(|process| process.stat().ok());
        match stat {
            Some(zombie) if zombie.starttime == self.stat.started => {
                zombie.exit_code.map(pidfd::decode)
            }
            _ => self.pidfd.as_ref()?.exit_status(),
        }
    }
}

/// The descendants of one main process.
pub(crate) struct Workers {
    client_port: u16,
    /// The sockets that listen on the client port. We cache them, because the kernel takes
    /// milliseconds to list them.
    sockets: Vec<u32>,
    surveys: u32,
    known: BTreeMap<u32, Worker>,
    /// Whether several workers have ever listened side by side.
    is_pool: bool,
}

impl Workers {
    pub(crate) fn new(client_port: u16) -> Workers {
        Workers {
            client_port,
            sockets: Vec::new(),
            surveys: 0,
            known: BTreeMap::new(),
            is_pool: false,
        }
    }

    /// Records the main process's current descendants as the node's *workers*, and finds out which
    /// of them listen on the client port and so could be the server. We repeat this *survey*
    /// regularly, and a worker's age is the number of surveys that have seen it.
    pub(crate) fn survey(&mut self, descendants: impl Iterator<Item = ProcessStat>) {
        self.surveys += 1;
        // Listing the sockets that listen on the port takes milliseconds, so most surveys reuse the list.
        let mut must_list_sockets =
            self.sockets.is_empty() || self.surveys.is_multiple_of(YOUNG / 2);

        for stat in descendants.filter(|stat| !stat.is_dead()) {
            let worker = self.known.entry(stat.pid).or_insert_with(|| Worker {
                stat,
                pidfd: Pidfd::open(stat.pid),
                age: 0,
                listens: false,
            });
            worker.age += 1;

            // Reading a worker's sockets is slow too. A server opens its port early, so we check a
            // young worker in every survey, and an older worker only now and then.
            let is_due = worker.age < YOUNG || worker.age.is_multiple_of(YOUNG);
            // There is no need to check a known listener, or any worker once we know they form a
            // pool (see below).
            let is_settled = (worker.listens && worker.age > LISTENER_AGE) || self.is_pool;
            if is_settled || !is_due {
                continue;
            }

            // Many workers, such as our file layer, have only Unix sockets, and so need no list.
            let held: Vec<u32> = process_table::network_sockets(stat.pid).collect();
            if must_list_sockets && !held.is_empty() {
                self.sockets = listening_on(self.client_port, stat.pid);
                must_list_sockets = false;
            }
            worker.listens = held.iter().any(|socket| self.sockets.contains(socket));
        }

        // Several workers listening side by side form a pool, and none of them is the server. We
        // ignore a listener with a listening child, since it may be a supervisor that passed on its
        // socket.
        self.is_pool |= self.innermost_listeners().len() > 1;
    }

    /// Returns the workers that have exited since the last call.
    pub(crate) fn take_ended(&mut self) -> Vec<Ended> {
        let servers = if self.is_pool { Vec::new() } else { self.innermost_listeners() };
        let ended: Vec<_> = self.known.extract_if(.., |_, worker| !worker.is_alive()).collect();
        if ended.iter().any(|(_, worker)| worker.listens) {
            self.sockets.clear();
        }

        ended
            .into_iter()
            .map(|(pid, worker)| Ended {
                pid,
                status: worker.exit_status(),
                was_server: servers.contains(&pid),
                was_resident: worker.age >= YOUNG,
            })
            .collect()
    }

    /// Returns the listening workers that have no listening child. Workers younger than
    /// [`LISTENER_AGE`] don't count.
    fn innermost_listeners(&self) -> Vec<u32> {
        let listeners =
            self.known.values().filter(|worker| worker.listens && worker.age >= LISTENER_AGE);
        let parents: Vec<u32> = listeners.clone().map(|worker| worker.stat.parent).collect();
        listeners.map(|worker| worker.stat.pid).filter(|pid| !parents.contains(pid)).collect()
    }
}

/// Returns the inodes of the sockets that listen on `port` in a process's network namespace.
pub(crate) fn listening_on(port: u16, pid: u32) -> Vec<u32> {
    let all = ["tcp", "tcp6"].into_iter().flat_map(|table| listeners(pid, table));
    all.filter(|(at, _)| *at == port).map(|(_, inode)| inode).collect()
}

/// Returns the port and inode of each listening socket in a process's network namespace. Listeners
/// come first in the kernel's table, so we can stop early, whereas `procfs` would parse all of it.
fn listeners(pid: u32, table: &str) -> impl Iterator<Item = (u16, u32)> {
    const LISTEN: &str = "0A";

    let file = File::open(format!("/proc/{pid}/net/{table}")).into_iter();
    file.flat_map(|file| BufReader::new(file).lines().skip(1)).map_while(|line| {
        let line = line.ok()?;
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, local, _, LISTEN, _, _, _, _, _, inode, ..] = fields[..] else { return None };
        Some((u16::from_str_radix(local.split_once(':')?.1, 16).ok()?, inode.parse().ok()?))
    })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::fd::OwnedFd;
    use std::process::{Child, Command};

    use super::*;

    /// A process that holds a listening socket, and is killed when this is dropped.
    struct Holder {
        child: Child,
        stat: ProcessStat,
    }

    impl Holder {
        /// Starts the process. It is really the test's child, but its `stat` claims that its parent
        /// is `parent`.
        fn start(socket: &TcpListener, parent: u32) -> Holder {
            let copy = OwnedFd::from(socket.try_clone().unwrap());
            let child = Command::new("sleep").arg("600").stdin(copy).spawn().unwrap();
            let stat = ProcessStat { parent, ..ProcessStat::read(child.id()).unwrap() };
            Holder { child, stat }
        }
    }

    impl Drop for Holder {
        fn drop(&mut self) {
            self.child.kill().ok();
            self.child.wait().ok();
        }
    }

    fn listen() -> (TcpListener, Workers) {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let workers = Workers::new(socket.local_addr().unwrap().port());
        (socket, workers)
    }

    fn ended_servers(workers: &mut Workers) -> usize {
        workers.take_ended().iter().filter(|ended| ended.was_server).count()
    }

    #[test]
    fn two_children_that_hold_the_socket_in_one_survey_are_no_pool() {
        let (socket, mut workers) = listen();
        let server = Holder::start(&socket, 1);
        let first = Holder::start(&socket, server.stat.pid);
        let second = Holder::start(&socket, server.stat.pid);
        workers.survey([server.stat].into_iter());
        workers.survey([server.stat, first.stat, second.stat].into_iter());

        drop((first, second));
        assert_eq!(ended_servers(&mut workers), 0);
        drop(server);
        assert_eq!(ended_servers(&mut workers), 1);
    }

    #[test]
    fn a_child_that_has_closed_the_socket_does_not_hide_the_server() {
        let (socket, mut workers) = listen();
        let server = Holder::start(&socket, 1);
        // The test's own process plays the child.
        let own = ProcessStat::read(std::process::id()).unwrap();
        let child = ProcessStat { parent: server.stat.pid, ..own };

        workers.survey([server.stat, child].into_iter());
        drop(socket);
        workers.survey([server.stat, child].into_iter());

        drop(server);
        assert_eq!(ended_servers(&mut workers), 1);
    }

    #[test]
    fn workers_that_keep_listening_side_by_side_have_no_server() {
        let (socket, mut workers) = listen();
        let first = Holder::start(&socket, 1);
        let second = Holder::start(&socket, 1);
        workers.survey([first.stat, second.stat].into_iter());
        workers.survey([first.stat, second.stat].into_iter());

        drop(first);
        assert_eq!(ended_servers(&mut workers), 0);
    }
}
