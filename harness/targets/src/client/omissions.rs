//! Finds operation arguments that a target's request doesn't send to the store.
//!
//! A store can't honor what we never tell it. For example, if the `compare-and-set` request has
//! neither `{expect}` nor `{version}`, the store doesn't know what to compare with, and we would
//! blame a correct store for the result. We reject such a test before it runs.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::{Consistency, Op, OpKind, queue};
use splitbrain_record::Leaders;
use splitbrain_workloads::WorkloadSpec;

use super::requests::request_of;
use crate::description::Description;
use crate::description::request::Request;
use crate::template;

/// A set of alternative placeholders, at least one of which a request must use. The first is the
/// usual choice.
type Need = &'static [&'static str];

const KEY: Need = &["key", "prefix", "lock", "resource"];

/// A placeholder that is missing from an operation's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Omission {
    /// The operation whose request is incomplete.
    pub kind: OpKind,
    /// The placeholder that the request lacks.
    pub placeholder: &'static str,
}

/// Returns the placeholders that `workload` needs on a cluster with `nodes` nodes, but that the
/// target doesn't send. The workload must be valid.
pub fn find(description: &Description, workload: &WorkloadSpec, nodes: u16) -> BTreeSet<Omission> {
    let mut examples = workload.first_operations();
    // With one node or many leaders, every read is local.
    if nodes > 1 && description.general.leaders != Leaders::Many {
        examples.extend(workload.first_reads(Consistency::Local));
    }

    let mut needs = Vec::new();
    for kind in workload.kinds() {
        needs.extend(arguments_of(description, kind).iter().map(|need| (kind, *need)));
    }
    for op in &examples {
        needs.extend(level_of(description, op).map(|need| (sent_kind(op), need)));
    }
    needs.extend(kinds_with_several_objects(&examples).map(|kind| (kind, KEY)));

    needs.sort_unstable();
    needs.dedup();
    needs.retain(|(kind, need)| {
        let request = description.client.requests().get(kind);
        request
            .is_some_and(|request| lacks(description, request, need) && !selects_by(request, need))
    });
    needs.into_iter().map(|(kind, need)| Omission { kind, placeholder: need[0] }).collect()
}

/// Returns the first operation whose request is the same for every key.
pub fn first_without_key<'a>(
    description: &Description,
    operations: impl IntoIterator<Item = &'a Op>,
) -> Option<&'a Op> {
    // Hundreds of operations share a few requests, and parsing a request's templates is slow.
    let mut examined = BTreeSet::new();
    operations.into_iter().find(|op| {
        let encoded = queue::encoded(op);
        request_of(description, encoded.as_ref().unwrap_or(op)).is_some_and(|request| {
            examined.insert(std::ptr::from_ref(request)) && lacks(description, request, KEY)
        })
    })
}

fn sent_kind(op: &Op) -> OpKind {
    queue::encoded(op).as_ref().unwrap_or(op).kind()
}

/// Returns the arguments that any store needs to execute an operation. We leave plain writes and
/// transactions to the preflight check, because their arguments depend on the workload.
fn arguments_of(description: &Description, kind: OpKind) -> &'static [Need] {
    match kind {
        OpKind::Append | OpKind::Send => &[&["value"]],
        OpKind::CompareAndSet => &[&["value"], &["expect", "version"]],
        OpKind::WriteSiblings => &[&["value"], &["context"]],
        OpKind::WriteGuarded => &[&["value"], &["token", "padded-token"]],
        OpKind::Acquire if has_holders(description) => &[&["ttl-ms", "ttl-s"], &["holder"]],
        OpKind::Acquire => &[&["ttl-ms", "ttl-s"]],
        OpKind::Renew | OpKind::Release => &[&["token", "holder"]],
        OpKind::Watch | OpKind::Poll => &[&["from"]],
        _ => &[],
    }
}

/// Returns whether the store's locks have named holders. Some stores have only tokens.
fn has_holders(description: &Description) -> bool {
    let mut requests = description.client.requests().values();
    requests.any(|request| request.holder.is_some() || request.names().contains(&"holder"))
}

/// Returns the placeholder that distinguishes a weak read from an ordinary one. If it were missing,
/// we couldn't tell from the responses.
fn level_of(description: &Description, op: &Op) -> Option<Need> {
    let client = &description.client;
    let level = |name| client.consistency.get(name);

    match op {
        // A target may deliberately send session reads as local reads, to show what the token is
        // for.
        Op::Read { consistency: Consistency::Session, .. } => {
            (client.seen.is_some() && level("session") != level("local")).then_some(&["seen"])
        }
        Op::Read { consistency: Consistency::Bounded(_), .. } => Some(&["consistency"]),
        _ if op.is_local() && level("local").is_some() => Some(&["consistency"]),
        _ => None,
    }
}

/// Returns the kinds of operation that the workload uses on more than one log, list, counter or
/// lock. Their requests must send the key. The preflight check won't catch this: it assumes that a
/// request without a key means that the store has only one such object.
fn kinds_with_several_objects(examples: &[Op]) -> impl Iterator<Item = OpKind> {
    use OpKind::*;

    let mut first_keys = BTreeMap::new();
    let others = examples
        .iter()
        .filter(move |op| *first_keys.entry(op.kind()).or_insert(op.key()) != op.key());
    // A set's elements need no keys, and a token can identify a lock.
    others.map(Op::kind).filter(|kind| !matches!(kind, Read | Write | List | Renew | Release))
}

/// Returns whether a response pointer uses one of these placeholders, as `/{key}` does.
fn selects_by(request: &Request, need: Need) -> bool {
    let pointers = [&request.value, &request.values, &request.results].into_iter().flatten();
    pointers.flat_map(|pointer| template::names(pointer)).any(|name| need.contains(&name))
}

/// Returns whether `request` sends none of these placeholders.
fn lacks(description: &Description, request: &Request, need: Need) -> bool {
    let client = &description.client;
    let mut sent = request.names();
    sent.extend(client.headers.values().flat_map(|header| template::names(header)));
    if sent.contains(&"consistency") {
        sent.extend(client.consistency.values().flat_map(template::names_in));
    }

    client.driver.is_none() && !sent.iter().any(|name| need.contains(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the omissions for a workload in JSON, as text such as `poll from`.
    fn omissions(workload: &str, description: &str) -> String {
        let workload = serde_json::from_str(workload).unwrap();
        let found = find(&Description::parse(description).unwrap(), &workload, 3);
        let texts = found.iter().map(|found| format!("{} {}", found.kind, found.placeholder));
        texts.collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn only_the_requests_of_the_workload_need_their_arguments() {
        let http =
            "http: { poll: { GET: / }, send: { PUT: '/{key}/{value}' }, watch: { GET: '/{key}' } }";

        assert_eq!(omissions(r#"{"log": {}}"#, http), "poll from, poll key");
        assert_eq!(omissions(r#"{"watch": {}}"#, http), "watch from");
        assert_eq!(omissions(r#"{"register": {}}"#, http), "");
    }

    #[test]
    fn each_read_needs_the_level_unless_a_header_has_it_or_all_reads_are_local() {
        let with = |more: &str| {
            format!(
                "http: {{ read: {{ GET: '/{{consistency}}/{{key}}' }}, list: {{ GET: /all }}, \
                 read-guarded: {{ GET: '/{{key}}' }} }}\n\
                 consistency: {{ linearizable: kv, local: own }}\n{more}"
            )
        };
        let set = r#"{"set": {}}"#;

        assert_eq!(omissions(r#"{"register": {}}"#, &with("")), "");
        assert_eq!(omissions(r#"{"lock": {}}"#, &with("")), "read-guarded consistency");
        assert_eq!(omissions(set, &with("")), "list consistency");
        assert_eq!(omissions(set, &with("headers: { Level: '{consistency}' }")), "");
        assert_eq!(omissions(set, &with("leaders: many")), "");
    }

    #[test]
    fn a_session_read_must_send_its_token() {
        let sessions = r#"{"sessions": {"consistency": "session"}}"#;
        let with = |session: &str| {
            format!(
                "http: {{ read: {{ GET: '/{{key}}?{{consistency}}' }} }}\nseen: /index\n\
                 consistency: {{ local: own, session: '{session}' }}"
            )
        };

        assert_eq!(omissions(sessions, &with("after")), "read seen");
        assert_eq!(omissions(sessions, &with("after={seen}")), "");
    }

    #[test]
    fn a_lock_needs_a_holder_only_if_the_store_has_holders() {
        let with = |release: &str| {
            format!(
                "http: {{ acquire: {{ PUT: '/{{key}}' }}, release: {{ DELETE: '/{release}' }} }}"
            )
        };
        let lock = r#"{"lock": {}}"#;

        assert_eq!(omissions(lock, &with("{token}")), "acquire ttl-ms");
        assert_eq!(omissions(lock, &with("{holder}")), "acquire holder, acquire ttl-ms");
        assert_eq!(omissions(lock, &with("")), "acquire ttl-ms, release token");
    }
}
