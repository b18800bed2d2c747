//! [`Links`] between pods, and from pods to the API server and to dependencies.
//!
//! We cut a link at the receiver, which sees the sender's address even behind a cluster IP. For
//! example, to cut the link from n1 to n2, n2's agent drops incoming packets from n1's address. We
//! only filter at the sender if the receiver has no agent, as with the API server.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::bail;
use async_trait::async_trait;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Link, NetworkFinding, Party};
use tokio::task::JoinHandle;

use super::agent::PodCall;
use super::attach::Agent;
use super::nftables::{Chain, Rule};
use super::session::Session;
use crate::network::{CutAction, LinkChange, LinkEvidence, Links};

/// Accepted connections, each as the accepting node and the remote address.
type Callers = BTreeSet<(NodeId, SocketAddr)>;

/// A run's cuts, and what we know about their effect.
#[derive(Default)]
pub(super) struct Filters {
    state: Mutex<State>,
    /// Held while we send rules, so that older rules can't overtake newer ones.
    turn: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    cuts: Vec<Cut>,
    dropped: BTreeMap<Link, u64>,
    /// The connections from unknown addresses that were open when the latest cut began.
    strangers: Option<JoinHandle<Callers>>,
    findings: BTreeSet<NetworkFinding>,
}

struct Cut {
    /// The sender and the receiver.
    ends: [NodeId; 2],
    action: CutAction,
    /// The pod at each end when the cut began.
    pods: [Option<String>; 2],
    /// Whether packets may have slipped past the cut.
    has_leaked: bool,
}

impl Filters {
    /// Notes that a node ran without its rules for a while, so its cuts may have leaked.
    pub(super) fn distrust(&self, node: NodeId) {
        for cut in &mut self.state.lock().cuts {
            cut.has_leaked |= cut.ends.contains(&node);
        }
    }
}

fn ends(link: &Link) -> Option<[NodeId; 2]> {
    let (Party::Node(from), Party::Node(to)) = (link.from, link.to) else { return None };
    Some([from, to])
}

impl Session {
    /// Returns the addresses for a party. The nodes are numbered first, then the API server, then
    /// the dependencies.
    fn addresses(&self, party: NodeId, seen_by: &Agent) -> Vec<IpAddr> {
        match (self.member(party), usize::from(party.0).checked_sub(self.found.pods.len() + 2)) {
            (Some(member), _) => member.pod.addresses(),
            (None, None) => seen_by.api_server.clone(),
            (None, Some(index)) => self.found.dependencies[index].clone(),
        }
    }

    fn pods_of(&self, ends: [NodeId; 2]) -> [Option<String>; 2] {
        ends.map(|end| Some(self.member(end)?.pod.metadata.uid))
    }

    /// Sends every agent the rules for the current cuts and addresses.
    pub(super) async fn apply_cuts(&self) -> anyhow::Result<()> {
        let _turn = self.filters.turn.lock().await;
        let agents = self.agents.borrow().clone();

        let mut rules = self.rules(&agents);
        let calls = agents.iter().map(|(node, Agent { connection, .. })| {
            let call = PodCall::Filter(rules.remove(node).unwrap_or_default());
            // We can ignore a lost agent, because losing it triggers another call to this function.
            async move {
                connection
                    .call::<()>(call)
                    .await
                    .or_else(|error| if connection.is_gone() { Ok(()) } else { Err(error) })
            }
        });
        try_join_all(calls.into_iter().collect::<Vec<_>>()).await.map(drop)
    }

    fn rules(&self, agents: &BTreeMap<NodeId, Agent>) -> BTreeMap<NodeId, Vec<Rule>> {
        let mut rules: BTreeMap<NodeId, Vec<Rule>> = BTreeMap::new();
        for cut in &mut self.filters.state.lock().cuts {
            // A new pod comes online before the watch tells us its address.
            cut.has_leaked |= cut.pods != self.pods_of(cut.ends);

            let [from, to] = cut.ends;
            let sides = [(to, Chain::Input, from), (from, Chain::Output, to)];
            let Some((node, chain, other)) =
                sides.into_iter().find(|(node, ..)| agents.contains_key(node))
            else {
                let is_down = |end| {
                    self.member(end).is_some_and(|member| {
                        member.exit.is_some()
                            || member.stopped.is_some_and(|stopped| stopped.start == member.starts)
                    })
                };
                cut.has_leaked |= !is_down(from) && !is_down(to);
                continue;
            };

            let rule = |peer| Rule {
                link: Link::peers(from, to),
                chain,
                peer,
                rejects: cut.action == CutAction::Reject,
            };
            rules
                .entry(node)
                .or_default()
                .extend(self.addresses(other, &agents[&node]).into_iter().map(rule));
        }
        rules
    }

    /// Finds the connections that pods accepted from unknown addresses, which our cuts can't block.
    /// A node port, load balancer or gateway can hide a peer's real address. The search is slow, so
    /// we run it in a task.
    fn find_strangers(&self) -> JoinHandle<Callers> {
        let agents = self.agents.borrow().clone();
        let mut known = BTreeSet::new();
        for agent in agents.values() {
            known
                .extend(self.topology.nodes.keys().flat_map(|party| self.addresses(*party, agent)));
        }

        tokio::spawn(async move {
            let mut strangers = Callers::new();
            for (node, agent) in agents {
                let mut callers: Vec<SocketAddr> =
                    agent.connection.call(PodCall::Callers).await.unwrap_or_default();
                callers
                    .retain(|caller| !caller.ip().is_loopback() && !known.contains(&caller.ip()));
                strangers.extend(callers.into_iter().map(|caller| (node, caller)));
            }
            strangers
        })
    }

    async fn cut(&self, links: Vec<[NodeId; 2]>, action: CutAction) -> anyhow::Result<()> {
        // A pod that has just restarted may not have its agent yet.
        for &end in links.as_flattened() {
            if self.member(end).is_some_and(|member| member.stopped.is_none()) {
                self.await_agent(end).await?;
            }
        }

        self.members.send_modify(|members| members.had_fault = true);
        let cuts: Vec<_> = links
            .into_iter()
            .map(|ends| Cut { ends, action, pods: self.pods_of(ends), has_leaked: false })
            .collect();
        self.filters.state.lock().cuts.extend(cuts);
        self.apply_cuts().await?;

        let strangers = Some(self.find_strangers());
        self.filters.state.lock().strangers = strangers;
        Ok(())
    }

    async fn heal(&self, links: Vec<[NodeId; 2]>, action: CutAction) -> anyhow::Result<()> {
        for ends in links {
            let cuts = &mut self.filters.state.lock().cuts;
            if let Some(index) =
                cuts.iter().position(|cut| cut.ends == ends && cut.action == action)
            {
                cuts.remove(index);
            }
        }
        self.apply_cuts().await?;

        // Only report connections that lasted through the whole cut. That rules out the kubelet's
        // short probes.
        let Some(strangers) = self.filters.state.lock().strangers.take() else { return Ok(()) };
        let strangers = strangers.await?;
        let still_there = self.find_strangers().await?;
        self.filters.state.lock().findings.extend(
            strangers
                .intersection(&still_there)
                .map(|&(node, caller)| NetworkFinding::UncutCaller { node, ip: caller.ip() }),
        );
        Ok(())
    }
}

#[async_trait]
impl Links for Session {
    async fn change(&self, links: &[Link], change: LinkChange) -> anyhow::Result<()> {
        // The proxies carry the clients' links.
        let links: Vec<_> = links.iter().filter_map(ends).collect();
        match change {
            _ if links.is_empty() => Ok(()),
            LinkChange::Cut(action) if action != CutAction::Stall => self.cut(links, action).await,
            LinkChange::Heal(action) => self.heal(links, action).await,
            _ => bail!("links between pods can only drop or reject packets"),
        }
    }

    fn traffic(&self, link: Link) -> Option<LinkEvidence> {
        let Some(ends) = ends(&link) else { return Some(LinkEvidence::default()) };
        let leaks: Vec<_> = self
            .filters
            .state
            .lock()
            .cuts
            .iter()
            .filter(|cut| cut.ends == ends)
            .map(|cut| cut.has_leaked)
            .collect();
        if leaks.contains(&true) {
            return None;
        }

        // An open link drops nothing, so don't ask the agents. This saves round trips before a
        // fault.
        let agents = if leaks.is_empty() { BTreeMap::new() } else { self.agents.borrow().clone() };
        let filtering = ends.iter().filter_map(|end| agents.get(end));
        let new: u64 = filtering
            .filter_map(|agent| agent.connection.call_blocking::<u64>(PodCall::Dropped(link)).ok())
            .sum();

        let mut state = self.filters.state.lock();
        let dropped = state.dropped.entry(link).or_default();
        *dropped += new;
        Some(LinkEvidence { dropped: *dropped, ..LinkEvidence::default() })
    }

    fn backoff(&self) -> anyhow::Result<Duration> {
        let agents = self.agents.borrow().clone();
        Ok(agents
            .values()
            .filter_map(|agent| agent.connection.call_blocking(PodCall::Backoff).ok())
            .max()
            .unwrap_or_default())
    }

    fn findings(&self) -> anyhow::Result<Vec<NetworkFinding>> {
        Ok(self.filters.state.lock().findings.iter().copied().collect())
    }
}
