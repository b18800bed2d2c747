//! Tests the networks between the nodes: the proxies and the packet switch.

mod bypass;
mod packet_switch;
mod probes;
mod proxies;
