//! A node's command line, shared by `splitbrain-node` and `splitbrain node`.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::{Args, value_parser};
use reqwest::Url;

use crate::eventual;
use crate::replica::{Replica, Startup};
use crate::server::identity::NodeIdentity;
use crate::server::lock_service::LockServiceKind;
use crate::server::runtime::{LockServiceConfig, NodeConfig, cluster_hash, serve};
use crate::settings::{Bug, ConfigError, Election, Model, describe, prediction};
use crate::sharded::Sharded;
use crate::single_leader::{self, Point, SingleLeader};
use crate::state::MEMBERS_MAX;
use crate::storage::wal::{self, Identity};
use crate::transport::Peer;
use crate::types::{InvalidValue, NodeId};
use splitbrain_disk::{self as disk, EXIT_DISK_FAILED};

const EXAMPLE: &str = "\
Example: a cluster of one node
  splitbrain node --id n1 --data-dir d1 --client-listen 127.0.0.1:7001
  curl -X PUT 127.0.0.1:7001/kv/color -d '{\"value\":\"blue\"}'";

/// One node of the built-in store.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLE)]
pub struct NodeArgs {
    /// Name of this node: n1, n2, ...
    #[arg(long, value_name = "NODE", required_unless_present_any = ["describe", "predict"])]
    id: Option<NodeId>,

    /// Cluster name; nodes and data directories from other clusters are rejected
    #[arg(long, value_name = "TEXT", default_value = "splitbrain")]
    cluster: String,

    /// Data directory; created if it does not exist
    #[arg(long, value_name = "DIR", required_unless_present_any = ["describe", "predict"])]
    data_dir: Option<PathBuf>,

    /// Address to listen on for clients (HTTP)
    #[arg(long, value_name = "ADDRESS", value_parser = address,
          required_unless_present_any = ["describe", "predict", "replay_to", "into"])]
    client_listen: Option<SocketAddr>,

    /// Client address that other nodes advertise for this node; defaults to --client-listen
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    client_advertise: Option<SocketAddr>,

    /// Address to listen on for other nodes; not needed in a single-node cluster
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    peer_listen: Option<SocketAddr>,

    /// Another node and its address, such as n2=127.0.0.1:7102; repeat for each peer. The peers
    /// must be the same on every start
    #[arg(long = "peer", value_name = "NODE=ADDRESS")]
    peers: Vec<PeerArg>,

    /// Address that this node advertises to other nodes; defaults to --peer-listen. Their own
    /// --peer and --dial take precedence
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    peer_advertise: Option<SocketAddr>,

    /// Connect to the given node at the given address, for example through a proxy; the address is
    /// not shared with other nodes
    #[arg(long = "dial", value_name = "NODE=ADDRESS")]
    dial: Vec<PeerArg>,

    /// Join an existing cluster: wait until a POST /members request adds this node
    #[arg(long)]
    join: bool,

    /// Profile, a named set of safeguards, such as raft or async; --describe lists them
    #[arg(long, value_name = "NAME", default_value = "raft")]
    profile: String,

    /// Override one of the profile's safeguards, such as fencing=off; can be repeated
    #[arg(long = "set", value_name = "NAME=VALUE")]
    overrides: Vec<String>,

    /// Activate a seeded bug, to test whether a checker finds it; can be repeated
    #[arg(long = "bug", value_name = "NAME")]
    bugs: Vec<Bug>,

    /// Address of the lock service for election=lease, such as http://127.0.0.1:7001; can be
    /// repeated
    #[arg(long, value_name = "URL", value_parser = url)]
    lock_service: Vec<Url>,

    /// Lock service type: store (a cluster of this store) or etcd
    #[arg(long, value_name = "KIND", default_value = "store", requires = "lock_service")]
    lock_service_kind: LockServiceKind,

    /// Size of new write-ahead log files, a multiple of 4096. A write that does not fit into one file
    /// stops the node, so small sizes are only for tests
    #[arg(long, value_name = "BYTES", default_value_t = wal::Options::default().segment_bytes)]
    segment_bytes: u64,

    /// Control directory for disk faults; a data directory must use it on every start or never
    #[arg(long, value_name = "DIR", hide = true)]
    disk_faults: Option<PathBuf>,

    /// Allow addresses on other machines. The store has no encryption and no authentication
    #[arg(long)]
    allow_remote: bool,

    /// Print as JSON the state that the log in --data-dir had at POINT, and exit. POINT is an
    /// index, a GTID such as n1@3:17, a time such as 2026-11-21T15:04:05Z or `end`. The data
    /// directory is not changed
    #[arg(long, value_name = "POINT")]
    replay_to: Option<Point>,

    /// With --replay-to: write that state to DIR, as a new data directory for this node
    #[arg(long, value_name = "DIR", requires = "replay_to")]
    into: Option<PathBuf>,

    /// Print as JSON which anomalies these settings allow in a cluster of this size, or why the
    /// settings are invalid, and exit
    #[arg(long, value_name = "NODES", value_parser = value_parser!(u16).range(1..=MEMBERS_MAX as i64))]
    predict: Option<u16>,

    /// Print all profiles, switches and seeded bugs as JSON, and exit
    #[arg(long)]
    describe: bool,
}

fn address(text: &str) -> Result<SocketAddr, InvalidValue> {
    text.parse().map_err(|_| InvalidValue::new("an address such as 127.0.0.1:7001", text))
}

fn url(text: &str) -> Result<Url, InvalidValue> {
    text.parse().map_err(|_| InvalidValue::new("a URL such as http://127.0.0.1:7001", text))
}

/// `n2=127.0.0.1:7102`
#[derive(Clone, Copy, Debug)]
struct PeerArg(Peer);

impl FromStr for PeerArg {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let (node, address) =
            text.split_once('=').ok_or_else(|| InvalidValue::new("NODE=ADDRESS", text))?;
        let address = address.parse().map_err(|_| {
            InvalidValue::new("an address such as 127.0.0.1:7102 behind \"=\"", address)
        })?;
        Ok(PeerArg(Peer { node: node.parse()?, address }))
    }
}

/// Runs a node until it gets a signal, or prints the requested information. Blocks, and builds its
/// own async runtime.
///
/// Exits with 0 after SIGTERM or SIGINT, 2 if the configuration is rejected, 1 if the node cannot
/// start or continue, and [`EXIT_DISK_FAILED`] if its disk failed while it was running.
pub fn run(args: NodeArgs) -> ExitCode {
    if args.describe {
        print(&format!("{:#}", describe()));
        return ExitCode::SUCCESS;
    }
    if let Some(nodes) = args.predict {
        return print_prediction(&args, nodes);
    }

    log_to_stderr();
    if let Some(point) = args.replay_to {
        return print_replay(args.replay(point).map(|report| format!("{report:#}")));
    }

    run_node(args)
}

/// Checks the arguments, and runs the node until it stops.
fn run_node(args: NodeArgs) -> ExitCode {
    let config = match args.into_config() {
        Ok(config) => config,
        Err(error) => {
            tracing::error!("refused to start: {error:#}");
            return ExitCode::from(2);
        }
    };

    match run_to_end(config) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is::<disk::Failed>() => {
            let help = "free space or replace the disk, then start the node again";
            tracing::error!("stopped: {error:#}; help: {help}");
            ExitCode::from(EXIT_DISK_FAILED)
        }
        Err(error) => {
            tracing::error!("stopped: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Prints the prediction as JSON, or a plain-text reason if the settings are rejected.
#[expect(clippy::print_stderr, reason = "this is the command's output")]
fn print_prediction(args: &NodeArgs, nodes: u16) -> ExitCode {
    match prediction(&args.profile, &args.overrides, &args.bugs, nodes) {
        Ok(prediction) => {
            print(&format!("{prediction:#}"));
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}\n{}", error.help().unwrap_or_default());
            ExitCode::from(2)
        }
    }
}

/// Prints a line, ignoring a closed pipe (as with `| head`).
fn print(line: &str) {
    use std::io::Write;
    writeln!(std::io::stdout().lock(), "{line}").ok();
}

/// Prints a replay's report, or logs why the replay failed.
fn print_replay(outcome: Result<String>) -> ExitCode {
    match outcome {
        Ok(report) => {
            print(&report);
            ExitCode::SUCCESS
        }
        Err(error) => {
            tracing::error!("cannot replay: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Opens the replica for any model; see [`Open`](crate::replica::Open).
pub(super) fn open(startup: &Startup, model: &Model) -> Result<Box<dyn Replica>> {
    match model {
        Model::SingleLeader(settings) => Ok(Box::new(SingleLeader::open(startup, settings, None)?)),
        Model::Sharded(settings) => Ok(Box::new(Sharded::open(startup, settings)?)),
        Model::Eventual(settings) => Ok(Box::new(eventual::Engine::open(startup, settings)?)),
    }
}

fn run_to_end(config: NodeConfig) -> Result<()> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?
        .block_on(serve(config, open))
}

fn log_to_stderr() {
    // The program that links this crate may have installed a logger already.
    let _ = tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .with_target(false)
        .try_init();
}

impl NodeArgs {
    /// Carries out `--replay-to`, and returns its report.
    fn replay(&self, point: Point) -> Result<serde_json::Value> {
        let id = self.required_id()?;
        let data_dir = self.required_data_dir()?;
        let identity = Identity { cluster: cluster_hash(&self.cluster), node: id.0 };
        single_leader::restore(&data_dir, identity, point, self.into.as_deref())
    }

    /// Checks the arguments against each other, and against the identity in the data directory.
    fn into_config(self) -> Result<NodeConfig> {
        let model = self.resolve_model()?;
        let id = self.required_id()?;
        let data_dir = self.required_data_dir()?;
        let client_listen =
            self.client_listen.context("--client-listen: expected an address, got nothing")?;
        let peer_listen = self.peer_listen_address()?;
        let peer_advertise = self.peer_advertise.unwrap_or(peer_listen);

        let peers: Vec<Peer> = self.peers.iter().map(|arg| arg.0).collect();
        check_peers(id, &peers)?;
        let initial_peers = self.initial_peers(id, &peers, &model)?;

        let dial: Vec<Peer> = self.dial.iter().map(|arg| arg.0).collect();
        let peer_addresses = peers.iter().chain(&dial).map(|peer| peer.address);
        for address in peer_addresses.chain([client_listen, peer_listen, peer_advertise]) {
            self.check_address(address)?;
        }

        let lock_service = self.lock_service_config(&model)?;

        let identity = NodeIdentity::new(id, &self.cluster, initial_peers.as_deref(), &model);
        identity.check(&data_dir, &model)?;

        Ok(NodeConfig {
            id,
            cluster: self.cluster,
            identity,
            data_dir,
            client_listen,
            client_advertise: self.client_advertise.unwrap_or(client_listen),
            peer_listen,
            peer_advertise,
            peers,
            initial_peers,
            dial,
            allow_remote: self.allow_remote,
            profile: self.profile,
            model,
            lock_service,
            segment_bytes: self.segment_bytes,
            disk_faults: self.disk_faults,
        })
    }

    fn resolve_model(&self) -> Result<Model> {
        let with_help = |error: ConfigError| anyhow!(error.with_help());
        let model =
            Model::resolve(&self.profile, &self.overrides, &self.bugs).map_err(with_help)?;
        ensure!(
            !self.join || model.single_leader().is_some(),
            "--join: members can change only with leaders=one and without shards; help: give every \
             node all others with --peer"
        );
        Ok(model)
    }

    fn required_id(&self) -> Result<NodeId> {
        self.id.context("--id: expected a node such as n1, got nothing")
    }

    fn required_data_dir(&self) -> Result<PathBuf> {
        self.data_dir.clone().context("--data-dir: expected a directory, got nothing")
    }

    fn peer_listen_address(&self) -> Result<SocketAddr> {
        match self.peer_listen {
            Some(address) => Ok(address),
            // A single-node cluster gets no peer connections.
            None if self.peers.is_empty() && !self.join => {
                Ok(SocketAddr::from(([127, 0, 0, 1], 0)))
            }
            None => {
                bail!("--peer-listen: expected an address, because the cluster has other nodes")
            }
        }
    }

    /// Returns the other initial members, or `None` with `--join`. Fails if the settings don't suit
    /// these members.
    fn initial_peers(
        &self,
        id: NodeId,
        peers: &[Peer],
        model: &Model,
    ) -> Result<Option<Vec<NodeId>>> {
        if self.join {
            return Ok(None);
        }

        let nodes: Vec<u16> = peers.iter().map(|peer| peer.node.0).chain([id.0]).collect();
        model.check_cluster(&nodes).map_err(|error| anyhow!(error.with_help()))?;
        Ok(Some(peers.iter().map(|peer| peer.node).collect()))
    }

    fn check_address(&self, address: SocketAddr) -> Result<()> {
        ensure!(
            self.allow_remote || address.ip().is_loopback(),
            "{address}: expected a loopback address, because there is no encryption and no \
             authentication; help: to allow other addresses, add --allow-remote"
        );
        Ok(())
    }

    /// A lock service is required with `election=lease`, and rejected otherwise.
    fn lock_service_config(&self, model: &Model) -> Result<Option<LockServiceConfig>> {
        let elects_by_lease =
            model.single_leader().is_some_and(|settings| settings.election == Election::Lease);
        if !elects_by_lease {
            ensure!(
                self.lock_service.is_empty(),
                "--lock-service: has no effect without election=lease; help: add --set \
                 election=lease"
            );
            return Ok(None);
        }

        ensure!(
            !self.lock_service.is_empty(),
            "--lock-service: expected an address, because election=lease needs a lock service"
        );
        for url in &self.lock_service {
            self.check_lock_service_url(url)?;
        }

        let urls = self.lock_service.clone();
        Ok(Some(LockServiceConfig { kind: self.lock_service_kind, urls }))
    }

    fn check_lock_service_url(&self, url: &Url) -> Result<()> {
        let usable = url.scheme() == "http" && url.host_str().is_some();
        ensure!(usable, "--lock-service {url}: expected an address such as http://127.0.0.1:7001");
        ensure!(
            self.allow_remote || is_loopback(url),
            "--lock-service {url}: expected a loopback address, because there is no encryption and \
             no authentication; help: to allow other addresses, add --allow-remote"
        );
        Ok(())
    }
}

/// Checks that there aren't too many peers, and that they differ from each other and from this
/// node.
fn check_peers(id: NodeId, peers: &[Peer]) -> Result<()> {
    ensure!(
        peers.len() < MEMBERS_MAX,
        "--peer: expected at most {} peers, got {}",
        MEMBERS_MAX - 1,
        peers.len()
    );

    for (at, peer) in peers.iter().enumerate() {
        let node = peer.node;
        ensure!(node != id, "--peer: {node} is this node; help: give only the other nodes");
        let twice = peers[..at].iter().any(|other| other.node == node);
        ensure!(!twice, "--peer: {node} is given twice");
    }
    Ok(())
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
