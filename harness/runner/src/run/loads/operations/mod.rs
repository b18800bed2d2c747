//! The built-in workloads: our clients send the operations that a generator chooses.
//!
//! | module | purpose |
//! |---|---|
//! | [`dispatch`] | decides when each client starts its next operation |
//! | [`routing`] | decides which node a client talks to |
//! | [`readers`] | keeps reading from a node whose other clients are stuck |
//! | [`watchers`] | keeps a watch open at each node |
//! | [`roaming`] | moves sessions to other nodes |
//! | [`retirement`] | keeps the load from overwriting damage |
//! | [`sample`] | compares the replicas now and then |
//! | [`extension`] | continues the load after the heal until there is enough evidence |

mod dispatch;
mod extension;
mod readers;
mod retirement;
mod roaming;
mod routing;
mod sample;
mod watchers;

use std::sync::Arc;

use crate::run::loads::operations::dispatch::Dispatcher;
use crate::run::loads::operations::readers::Readers;
use crate::run::loads::operations::retirement::adjust_load_to_faults;
use crate::run::loads::operations::routing::Router;
use crate::run::loads::operations::sample::sample_replicas;
use crate::run::loads::operations::watchers::watch_each_node;
use crate::run::shared::demands::requires_progress;
use crate::run::shared::load::Load;
use crate::run::shared::workload::Workload;

use async_trait::async_trait;
use futures_util::future::try_join;
use parking_lot::Mutex;
use tokio::sync::watch;

pub(super) struct OperationLoad<'a> {
    workload: Workload<'a>,
    /// Whether this load samples the replicas. One load per run is enough.
    takes_samples: bool,
    /// The connected clients, until they start.
    dispatcher: Mutex<Option<Dispatcher>>,
}

impl<'a> OperationLoad<'a> {
    pub(super) fn new(workload: Workload<'a>, takes_samples: bool) -> Self {
        OperationLoad { workload, takes_samples, dispatcher: Mutex::default() }
    }
}

#[async_trait]
impl Load for OperationLoad<'_> {
    fn workload(&self) -> &Workload<'_> {
        &self.workload
    }

    async fn begin(&self) -> anyhow::Result<bool> {
        let dispatcher = connect(&self.workload).await?;
        *self.dispatcher.lock() = Some(dispatcher);
        Ok(true)
    }

    async fn drive(&self, stop: watch::Receiver<bool>) -> anyhow::Result<u64> {
        let workload = &self.workload;
        let dispatcher = self.dispatcher.lock().take().expect("`begin` comes first");
        let router = dispatcher.router.clone();
        let nodes = dispatcher.readers.nodes.clone();

        let clients = dispatcher.drive(workload.plan.duration.duration(), stop.clone());
        tokio::select! {
            ended = try_join(clients, watch_each_node(workload, &nodes, &stop)) => Ok(ended?.0),
            never = adjust_load_to_faults(workload, &router) => match never {},
            never = sample_replicas(workload), if self.takes_samples => match never {},
        }
    }

    async fn await_evidence(&self, loads: usize) -> anyhow::Result<()> {
        extension::await_evidence(&self.workload, loads).await
    }
}

/// Connects new clients for the workload.
async fn connect(workload: &Workload<'_>) -> anyhow::Result<Dispatcher> {
    let plan = workload.plan;
    let mut workers = Vec::new();
    let balancer = workload.cluster.balancer();
    let nodes =
        balancer.as_ref().map_or_else(|| workload.cluster.client_nodes(), |selected| selected());
    anyhow::ensure!(!nodes.is_empty(), "the Service selects none of the store's pods");

    // Every second client at a node is patient. The others notice at once when an outage ends.
    let needs_patience = requires_progress(plan, &workload.target);
    for (slot, node) in nodes.iter().cycle().take(plan.clients.into()).enumerate() {
        let mut worker = workload.clients.worker(*node).await?;
        worker.is_patient = needs_patience && slot / nodes.len() % 2 == 1;
        workers.push(worker);
    }

    let routing = workload.target.description().client.routing;
    let mut router = Router::new(routing, nodes.len(), workload.cluster.status());
    router.balancer = balancer;
    router.spares = workload.target.spares().into();
    let nodes = nodes.into_iter().chain(workload.target.spare_nodes()).collect();
    Ok(Dispatcher {
        workers,
        readers: Arc::new(Readers::new(workload.clients.clone(), nodes)),
        router: Arc::new(router),
        generator: workload.generator.clone(),
        queue_timeout: plan.timeout.duration(),
        rate: plan.rate.per_second(),
        arrivals: plan.seed.stream("arrivals"),
    })
}
