//! [`Links`] for the proxies.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use splitbrain_record::{Bypass, Link, NetworkFinding, Party};

use super::link_state::{Disconnect, LinkState};
use super::monitor::Monitor;
use super::{CHANGE_TIMEOUT, NetworkError, Proxies};
use crate::network::diag::{InetSocket, SockDiag};
use crate::network::{LinkChange, LinkEvidence, Links, ReplyBreakpoints};

#[async_trait]
impl Links for Proxies {
    /// Applies a change to the links, and waits until it has taken effect.
    async fn change(&self, links: &[Link], change: LinkChange) -> anyhow::Result<()> {
        let states = self.link_states(links)?;

        // The links whose connections we told to close, each with a channel that closes once they
        // all have.
        let mut disconnects = Vec::new();
        for state in &states {
            match change {
                LinkChange::Cut(action) => state.change_cuts(|cuts| cuts.add(action)),
                LinkChange::Heal(action) => state.change_cuts(|cuts| cuts.remove(action)),
                LinkChange::SetDistance(profile) => state.shaper().set_distance(profile),
                LinkChange::AddProfile(profile) => state.shaper().add(profile),
                LinkChange::RemoveProfile(profile) => _ = state.shaper().remove(profile),
                // A proxy sees no packets. Only the packet switch applies these.
                LinkChange::AddPacketProfile(_) | LinkChange::RemovePacketProfile(_) => {}
                LinkChange::Reset => disconnects.push((state.link(), state.end(Disconnect::Reset))),
                LinkChange::HalfOpen => {
                    let healed = state.half_open_ends.subscribe();
                    let half_open = Disconnect::HalfOpen { by: state.link().from, healed };
                    disconnects.push((state.link(), state.end(half_open)));
                }
                LinkChange::EndHalfOpen => state.half_open_ends.send_replace(()),
            }
        }
        // Note for the report if the proxies can't apply this change the way a real network would.
        self.note_differences(&states, change);

        // If the fault closes connections, wait until they are all closed.
        for (link, connections) in disconnects {
            let ended = tokio::time::timeout(CHANGE_TIMEOUT, connections.closed()).await;
            ended.map_err(|_| NetworkError::ResetTimeout { link })?;
        }

        // A cut also decides whether the proxies in front of both parties accept new connections.
        if let LinkChange::Cut(_) | LinkChange::Heal(_) = change {
            let ends: Vec<Party> = links.iter().flat_map(|link| [link.from, link.to]).collect();
            self.update_listeners(&ends).await?;
        }
        Ok(())
    }

    fn traffic(&self, link: Link) -> Option<LinkEvidence> {
        Some(self.shared.link_state(link)?.evidence())
    }

    fn backoff(&self) -> anyhow::Result<Duration> {
        let mut ours = self.shared.upstreams.addresses();
        ours.extend(self.shared.routes().proxies().map(|proxy| proxy.address));

        let is_ours =
            |socket: &InetSocket| ours.contains(&socket.local) || ours.contains(&socket.remote);
        Ok(SockDiag::open()?.backoff(is_ours)?)
    }

    fn findings(&self) -> anyhow::Result<Vec<NetworkFinding>> {
        let mut findings: Vec<_> = self.shared.findings.lock().iter().copied().collect();
        for (dropped_udp, sink) in &self.shared.routes().sinks {
            let has_datagram = sink.peek(&mut [0]).is_ok();
            if has_datagram {
                findings.push(*dropped_udp);
            }
        }
        Ok(findings)
    }

    fn watch_requests(&self, breakpoints: &Arc<ReplyBreakpoints>) {
        self.shared.breakpoints.get_or_init(|| breakpoints.clone());
    }

    fn watch_bypasses(&self) -> anyhow::Result<()> {
        let monitor = Monitor::start(self.shared.clone())?;
        self.shared.routes().monitor = Some(monitor);
        Ok(())
    }

    async fn bypasses(&self) -> anyhow::Result<Vec<Bypass>> {
        let Some(monitor) = self.shared.routes().monitor.take() else { return Ok(Vec::new()) };
        monitor.finish().await.context("cannot watch the nodes' connections")
    }
}

impl Proxies {
    /// Returns whether a link's traffic goes through these proxies, rather than through a switch.
    fn carries(&self, state: &LinkState, reverse: &LinkState) -> bool {
        if state.link().is_between_nodes() {
            self.shared.routes().namespaces.is_empty() && !self.shared.peers.nodes().is_empty()
        } else {
            state.evidence().passed + reverse.evidence().passed > 0
        }
    }

    /// Records where a change behaves differently from a real network, for the links that go
    /// through these proxies.
    fn note_differences(&self, changed: &[Arc<LinkState>], change: LinkChange) {
        for state in changed {
            let Some(reverse) = self.shared.link_state(state.link().reverse()) else { continue };
            if !self.carries(state, &reverse) {
                continue;
            }

            let finding = match change {
                LinkChange::Cut(_) if state.drops_packets() && !reverse.drops_packets() => {
                    NetworkFinding::OneWayCut
                }
                LinkChange::AddProfile(_) if state.link().is_between_nodes() => {
                    NetworkFinding::SlowLink
                }
                _ => continue,
            };
            self.shared.findings.lock().insert(finding);
        }
    }
}
