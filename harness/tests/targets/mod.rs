//! Tests how a store is described and reached.

mod descriptions;
mod etcd;
mod http;
mod outside_systems;
mod protocols;
mod routing;
mod third_party_stores;
mod topology;
