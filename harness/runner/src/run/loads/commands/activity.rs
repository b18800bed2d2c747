//! Counts the work that the user's commands do, and records when they did it.
//!
//! With a server, we count the requests that they send through our network. With an embedded
//! database, we count their file changes. For example, if a script sends 30 requests between two
//! samples, we record 30 for that interval. If it never connects, the count stays at zero, and we
//! know that it tested nothing.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use parking_lot::Mutex;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Activity, ActivityUnit, Event};
use splitbrain_targets::disk::belongs_to_layer;
use splitbrain_testbed::cluster::{Cluster, Place};
use splitbrain_testbed::events::EventLog;

use crate::run::loads::commands::environment::SCRATCH;
use crate::run::shared::workload::Workload;
use crate::suite::template::TestCommand;

/// The sampling interval, which also limits how accurate a request's timestamp is.
const INTERVAL: Duration = Duration::from_millis(50);

/// Measures the work done by all commands in a run.
pub(super) struct Meter {
    cluster: Arc<Cluster>,
    events: Arc<EventLog>,
    state: Mutex<State>,
    /// The number of commands that are running.
    pub(super) running: AtomicUsize,
}

#[derive(Default)]
struct State {
    /// `None` until the commands are known.
    source: Option<Source>,
    total: u64,
    sampled: Micros,
    /// When a sample last showed any work.
    worked: Micros,
    /// The node that got the most requests in the last sample that showed work.
    busiest: Option<NodeId>,
}

enum Source {
    /// Messages sent by these processes, with the running total for each receiver.
    Requests(Vec<NodeId>, BTreeMap<NodeId, u64>),
    Files(FileWatch),
    /// The requests go to a database at a URL, or stay inside a container.
    Unseen,
}

impl Meter {
    pub(super) fn new(workload: &Workload<'_>) -> Meter {
        Meter {
            cluster: workload.cluster.clone(),
            events: workload.events.clone(),
            state: Mutex::default(),
            running: AtomicUsize::new(0),
        }
    }

    /// Starts counting the work done by `commands`.
    pub(super) fn begin(
        &self,
        workload: &Workload<'_>,
        commands: &[TestCommand],
    ) -> anyhow::Result<()> {
        let description = workload.target.description();

        // If a command runs in a node's container, we can't count that node's peer messages as the
        // command's work.
        let mut senders: Vec<_> =
            commands.iter().map(|command| self.cluster.process_at(command.place)).collect();
        senders.retain(|process| !workload.target.is_node(*process));
        if !commands.iter().any(|command| command.kind.is_in_load()) {
            // The application makes its own load, as a scheduler does.
            senders = workload.target.initial_nodes().collect();
        }
        senders.sort();
        senders.dedup();

        let source = if workload.target.spec().runs_commands() {
            let data = workload.directory.data(self.cluster.process_at(Place::Local));
            let watch = FileWatch::start(&[data, workload.directory.path().join(SCRATCH)]);
            Source::Files(watch.context(
                "cannot watch the data directory; raise `sysctl fs.inotify.max_user_instances`",
            )?)
        } else if senders.is_empty() || !description.external.urls.is_empty() {
            Source::Unseen
        } else {
            let so_far = self.cluster.messages_from(&senders);
            Source::Requests(senders, so_far)
        };

        let now = self.events.now();
        *self.state.lock() =
            State { source: Some(source), sampled: now, worked: now, ..State::default() };
        Ok(())
    }

    pub(super) async fn watch(&self) -> Infallible {
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.sample();
        }
    }

    /// Records the work since the last sample, and returns the total.
    pub(super) fn sample(&self) -> u64 {
        let mut state = self.state.lock();
        let now = self.events.now();
        let since = std::mem::replace(&mut state.sampled, now);

        let State { source, busiest, .. } = &mut *state;
        let (unit, count) = match source {
            None => return 0,
            Some(Source::Files(watch)) => (ActivityUnit::FileOperation, watch.new_changes()),
            Some(Source::Unseen) => {
                (ActivityUnit::Sample, u64::from(self.running.load(Ordering::Relaxed) > 0))
            }
            Some(Source::Requests(senders, before)) => {
                let mut new = Vec::new();
                for (node, total) in self.cluster.messages_from(senders) {
                    new.push((total.saturating_sub(before.insert(node, total).unwrap_or(0)), node));
                }
                *busiest = new
                    .iter()
                    .max()
                    .filter(|(count, _)| *count > 0)
                    .map(|(_, node)| *node)
                    .or(*busiest);
                (ActivityUnit::Request, new.iter().map(|(count, _)| count).sum())
            }
        };

        if count > 0 {
            state.total += count;
            state.worked = now;
            self.events.emit_own(Event::Activity(Activity { since, unit, count }));
        }
        state.total
    }

    pub(super) fn total(&self) -> u64 {
        self.state.lock().total
    }

    /// Returns the node that got the most requests from the commands in the last active sample.
    pub(super) fn busiest(&self) -> NodeId {
        self.state.lock().busiest.unwrap_or(NodeId(1))
    }

    /// Returns the time since the commands last did any work.
    pub(super) fn silence(&self) -> Duration {
        let worked = self.state.lock().worked;
        Duration::from_micros((self.events.now() - worked).0)
    }
}

/// Counts file changes below a set of directories, using inotify(7).
struct FileWatch {
    inotify: Inotify,
    roots: Vec<PathBuf>,
    directories: HashMap<WatchDescriptor, PathBuf>,
}

impl FileWatch {
    /// We ignore reads, because our own observers read these files too.
    const CHANGES: AddWatchFlags = AddWatchFlags::IN_MODIFY
        .union(AddWatchFlags::IN_CLOSE_WRITE)
        .union(AddWatchFlags::IN_CREATE)
        .union(AddWatchFlags::IN_DELETE)
        .union(AddWatchFlags::IN_MOVED_TO);

    fn start(roots: &[PathBuf]) -> nix::Result<FileWatch> {
        let inotify = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK)?;
        let mut watch = FileWatch { inotify, roots: roots.to_vec(), directories: HashMap::new() };
        roots.iter().for_each(|root| watch.add(root));
        Ok(watch)
    }

    /// Recursively watches a directory, unless it's already watched or no longer exists.
    fn add(&mut self, directory: &Path) {
        let Ok(descriptor) = self.inotify.add_watch(directory, Self::CHANGES) else { return };
        if self.directories.insert(descriptor, directory.into()).is_some() {
            return;
        }

        for entry in directory.read_dir().into_iter().flatten().flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir())
                && !belongs_to_layer(entry.file_name().as_ref())
            {
                self.add(&entry.path());
            }
        }
    }

    fn new_changes(&mut self) -> u64 {
        // A fault may have replaced the data directory.
        self.roots.clone().iter().for_each(|root| self.add(root));

        let mut count = 0;
        for event in self.inotify.read_events().unwrap_or_default() {
            let Some(name) = event.name.filter(|name| !belongs_to_layer(name.as_ref())) else {
                continue;
            };
            count += 1;
            if event.mask.contains(AddWatchFlags::IN_ISDIR)
                && let Some(parent) = self.directories.get(&event.wd)
            {
                self.add(&parent.join(name));
            }
        }
        count
    }
}
