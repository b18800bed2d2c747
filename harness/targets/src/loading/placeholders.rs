//! Finds placeholders that have no value in their template's scope, and suggests what the user
//! meant.
//!
//! For example, `{clinet}` in `run` gets the hint "did you mean `{client}`?". `{key}` is fine in a
//! client's request, but an error in `run`.

use std::collections::BTreeSet;

use splitbrain_config::nearest;
use splitbrain_history::operation::{NodeId, OpKind};

use super::spec::TargetSpec;
use crate::description::keys::Scope;
use crate::description::{ClientSpec, Description, Launch};
use crate::template::{self, shell};

/// The words that select several nodes.
const LISTS: [&str; 3] = ["all", "others", "spares"];
/// The addresses that every process has.
const ADDRESSES: [&str; 4] = ["client", "peer", "dial", "advertised"];
/// The words that select one node by its relation to this node or to the request.
const RELATIVES: [&str; 4] = ["seed", "previous", "next", "member"];
/// A process's properties other than its addresses.
const PROCESS_PROPERTIES: [&str; 6] = ["node", "id", "index", "folder", "data", "log"];
/// The names that have a value before any node exists.
const BEFORE_CLUSTER: [&str; 5] = ["installed", "nodes", "set", "splitbrain", "user"];
/// A running cluster's properties.
const CLUSTER_PROPERTIES: [&str; 2] = ["cluster", "cluster.password"];

/// Returns the placeholder names that are reserved in every target.
pub(super) fn reserved_names() -> Vec<&'static str> {
    let others = ["kind", "port", "host", "ipv6", "env", "pid", "run", "timeout-ms"];
    let groups: [&[&'static str]; _] = [
        &LISTS,
        &RELATIVES,
        &ADDRESSES,
        &PROCESS_PROPERTIES,
        &BEFORE_CLUSTER,
        &CLUSTER_PROPERTIES,
        &others,
    ];
    groups.concat()
}

/// Returns the names in a node's command line that can only mean ports, such as `raft` in
/// `{raft.port}` or `{others.raft.dial}`. A name that resembles one of ours is probably a typo.
pub fn ports_in(command: &str) -> Vec<&str> {
    let reserved = reserved_names();
    let selects_nodes = |word: &&str| {
        LISTS.contains(word) || RELATIVES.contains(word) || word.parse::<NodeId>().is_ok()
    };

    let mut ports = Vec::new();
    for name in template::names(command).into_iter().filter(|name| template::path(name).is_none()) {
        if let Some(word) = name.split('.').find(|word| !selects_nodes(word))
            && !reserved.contains(&word)
            && nearest(word, reserved.iter().copied()).is_none()
            && !ports.contains(&word)
        {
            ports.push(word);
        }
    }
    ports
}

/// Checks one target's placeholders.
pub struct NameChecker<'a> {
    /// The description with its `when` patches applied.
    pub description: &'a Description,
    /// The target as the suite names it.
    pub spec: &'a TargetSpec,
    /// The names of the store's switches.
    pub switches: &'a [String],
}

impl NameChecker<'_> {
    /// Returns a message for each placeholder in a template that is not valid in its scope.
    pub fn unknown_in(&self, text: &str, scope: Scope) -> Vec<String> {
        if scope == Scope::Prose {
            return Vec::new();
        }

        let mut messages = Vec::new();
        for name in template::names(text).into_iter().filter(|name| !self.has(name, scope)) {
            let place = describe_scope(scope);
            let advice = self.advice_on(name, scope);
            messages.push(format!("`{{{name}}}` is not defined {place}; {advice}"));
        }

        for word in text.split_whitespace().filter(|word| self.mixes_lists(word)) {
            messages.push(format!(
                "`{word}` has lists of different nodes; use only one of `all`, `others`, `spares` \
                 and the kinds"
            ));
        }

        // Report words in braces that were probably meant as placeholders, such as `{Key}`.
        for (written, name) in template::near_misses(text) {
            if name == "env" {
                messages.push(format!(
                    "`{{{written}}}` is not a valid placeholder; write `{{env.NAME}}`"
                ));
            } else if self.has(&name, scope) {
                let filters = "`:base64`, `:number` or `:literal`";
                let advice = format!("write `{{{name}}}`, alone or with {filters}");
                messages.push(format!("`{{{written}}}` is not a valid placeholder; {advice}"));
            }
        }
        messages
    }

    /// Returns advice for a name that has no value in this scope.
    fn advice_on(&self, name: &str, scope: Scope) -> String {
        if name == "pid" && matches!(scope, Scope::Node(["pid"])) {
            "this target's nodes are not local processes".to_string()
        } else if name == "cursor" && matches!(scope, Scope::Client(_)) {
            "a listing needs `next`, a pointer to the cursor in its response".to_string()
        } else if name == "version" && scope == Scope::Client(Some(OpKind::CompareAndSet)) {
            "`read` needs a pointer to the version, such as `version: header:ETag`".to_string()
        } else if name.starts_with("env.") {
            "a variable name consists of letters, digits and `_`".to_string()
        } else if let Some(meant) = self.meant(name, scope) {
            format!("did you mean `{{{meant}}}`?")
        } else if matches!(scope, Scope::Node(_)) && name.contains("addr") {
            "a node listens for clients at `{client}`, and for other nodes at `{peer}`".to_string()
        } else if scope == Scope::Setting {
            format!("write `{{{name}:literal}}` for the text")
        } else if matches!(scope, Scope::Node(_)) {
            format!(
                "the usual names are `{{node}}`, `{{id}}`, `{{index}}`, `{{client}}`, `{{peer}}`, \
                 `{{data}}` and `{{others.dial}}`. Declare another port under `ports` or a setting \
                 under `set`, or write `{{{name}:literal}}` for the text"
            )
        } else {
            format!("declare it under `set`, or write `{{{name}:literal}}` for the text")
        }
    }

    /// Returns the valid name that is nearest to `name`, such as `others.dial` for `other.dial`.
    fn meant(&self, name: &str, scope: Scope) -> Option<String> {
        let Launch { ports, sidecars, .. } = &self.description.launch;
        let mut known = reserved_names();
        known.extend(ports.iter().chain(sidecars.keys()).map(String::as_str));

        let mut words: Vec<&str> = name.split('.').collect();
        for word in words.iter_mut().filter(|word| !known.contains(word)) {
            *word = nearest(word, known.iter().copied()).unwrap_or(word);
        }

        let corrected = words.join(".");
        if words.len() > 1 && self.has(&corrected, scope) {
            return Some(corrected);
        }

        let settings = self.description.general.set.keys().chain(self.switches).map(String::as_str);
        let names = self.names(scope).into_iter().chain(settings);
        nearest(name, names).filter(|meant| self.has(meant, scope)).map(String::from)
    }

    /// Returns whether a word combines different node lists, such as `all` and `others`. We can't
    /// pair up their items.
    fn mixes_lists(&self, word: &str) -> bool {
        let heads = template::names(word).into_iter().filter_map(|name| name.split('.').next());
        let lists: BTreeSet<&str> =
            heads.filter(|head| LISTS.contains(head) || self.is_kind(head)).collect();
        lists.len() > 1
    }

    /// Returns whether a placeholder has a value in a scope.
    fn has(&self, name: &str, scope: Scope) -> bool {
        if let Some(variable) = name.strip_prefix(template::ENVIRONMENT) {
            return shell::is_variable_name(variable);
        }

        // The process isn't local, so a command could signal an unrelated local process with the
        // same ID.
        let compose = &self.description.containers.compose;
        let process = &self.description.external.process;
        if name == "pid" && (compose.is_some() || process.is_some() || self.description.has_pods())
        {
            return false;
        }

        let is_process_property = match scope {
            Scope::Node(more) => self.is_process_property(name, more.contains(&"member")),
            _ => false,
        };
        let is_setting = !matches!(scope, Scope::Prose | Scope::Setting)
            && (self.description.general.set.contains_key(name)
                || self.switches.iter().any(|switch| switch == name));
        is_setting
            || is_process_property
            || template::path(name).is_some()
            || self.names(scope).contains(&name)
    }

    /// Returns the names available in a scope, except settings and names that refer to other processes.
    fn names(&self, scope: Scope) -> Vec<&str> {
        match scope {
            Scope::Prose | Scope::Setting => Vec::new(),
            Scope::Constant(more) => more.to_vec(),
            Scope::BeforeCluster => [&BEFORE_CLUSTER[..], &["folder"]].concat(),
            Scope::Node(more) => {
                [more, &ADDRESSES, &PROCESS_PROPERTIES, &BEFORE_CLUSTER, &CLUSTER_PROPERTIES]
                    .concat()
            }
            Scope::Client(kind) => self.client_names(kind),
            Scope::Step => [&["key", "value", "by"][..], &CLUSTER_PROPERTIES].concat(),
            Scope::Consistency => vec!["seen", "max-staleness-ms"],
        }
    }

    /// Returns the names that have a value in the request for `kind`, or in any request if that is
    /// `None`.
    fn client_names(&self, kind: Option<OpKind>) -> Vec<&'static str> {
        use OpKind::*;
        let ClientSpec { consistency, login, seen, .. } = &self.description.client;
        let requests = self.description.client.requests();
        let is = |kinds: &[OpKind]| kind.is_none_or(|kind| kinds.contains(&kind));
        let reads = [Read, List, ReadList, ReadGuarded, ReadSiblings];
        let has_versions = requests.get(&Read).is_some_and(|read| read.version.is_some());
        let has_tokens = requests.get(&Acquire).is_none_or(|acquire| acquire.token.is_some());
        let request = kind.and_then(|kind| requests.get(&kind));
        let has_pages = request.is_some_and(|list| list.next.is_some());

        // Each row has a condition, and the names that have a value if it holds.
        let names: [(bool, &[&str]); _] = [
            (true, &["key", "prefix", "lock", "resource", "timeout-ms", "deadline-us"]),
            (true, &CLUSTER_PROPERTIES),
            (is(&[Write, CompareAndSet, Append, WriteGuarded, WriteSiblings, Send]), &["value"]),
            (is(&[Watch, Poll]), &["from"]),
            (is(&[Watch]), &["wait-ms"]),
            (is(&[WriteSiblings]), &["context"]),
            (is(&[List, Watch]), &["after"]),
            (is(&[List, ReadList]) && has_pages, &["cursor"]),
            (is(&[CompareAndSet]), &["expect"]),
            (is(&[CompareAndSet]) && has_versions, &["version"]),
            (is(&[Increment, Add]), &["by"]),
            (is(&[Acquire, Renew, Release]), &["holder"]),
            (is(&[Acquire, Renew]), &["ttl-ms", "ttl-s"]),
            (is(&[Renew, Release, WriteGuarded]) && has_tokens, &["token"]),
            (is(&[WriteGuarded]), &["padded-token"]),
            (request.is_some_and(|request| request.prepare.is_some()), &["prepared"]),
            (is(&[Transaction]), &["conditions", "then", "else"]),
            (is(&reads) && !consistency.is_empty(), &["consistency"]),
            (login.is_some(), &["login"]),
            (seen.is_some(), &["seen"]),
        ];
        names.into_iter().filter(|(has, _)| *has).flat_map(|(_, names)| names).copied().collect()
    }

    /// Returns whether a name has the form `[NODES.][PROCESS.]PROPERTY[.host|.port]`.
    fn is_process_property(&self, name: &str, has_member: bool) -> bool {
        let Launch { services, sidecars, .. } = &self.description.launch;
        let words: Vec<&str> = name.split('.').collect();

        // We don't know a service's processes here, so only check roughly.
        if let [service, ref rest @ ..] = words[..]
            && services.contains_key(service)
        {
            return rest.iter().any(|word| ["client", "dial", "folder", "data"].contains(word));
        }

        let mut rest = &words[..];
        if self.selects_nodes(rest[0], has_member) {
            rest = &rest[1..];
        }
        if let Some(&word) = rest.first()
            && sidecars.contains_key(word)
        {
            rest = &rest[1..];
        }
        self.is_property(rest)
    }

    /// Returns whether a word names a list of nodes, or one process.
    fn selects_nodes(&self, word: &str, has_member: bool) -> bool {
        let members = self.spec.nodes + self.spec.spares();
        let processes = usize::from(members) + self.description.numbered_sidecars(members).len();

        LISTS.contains(&word)
            || self.is_kind(word)
            || (RELATIVES.contains(&word) && (word != "member" || has_member))
            || word.parse::<NodeId>().is_ok_and(|node| usize::from(node.0) <= processes)
    }

    /// Returns whether a name's parts, such as `peer` and `host`, form a process property.
    fn is_property(&self, words: &[&str]) -> bool {
        match *words {
            ["kind"] => !self.description.launch.kinds.is_empty(),
            [port, ref rest @ ..] if self.is_port(port) => matches!(
                rest,
                [] | ["dial" | "advertised" | "host" | "ipv6" | "port"]
                    | ["dial" | "advertised", "host" | "ipv6" | "port"]
            ),
            [property] => ADDRESSES.contains(&property) || PROCESS_PROPERTIES.contains(&property),
            [address, "host" | "ipv6" | "port"] => ADDRESSES.contains(&address),
            _ => false,
        }
    }

    fn is_kind(&self, name: &str) -> bool {
        self.description.launch.kinds.iter().any(|kind| kind.name == name)
    }

    fn is_port(&self, name: &str) -> bool {
        self.description.launch.ports.iter().any(|port| port == name)
    }
}

/// Describes a scope for error messages.
fn describe_scope(scope: Scope) -> &'static str {
    match scope {
        Scope::Prose | Scope::Setting => "in the value of a setting",
        Scope::Constant(_) => "here, where only settings are filled in",
        Scope::BeforeCluster => "before the cluster exists",
        Scope::Node(_) => "in a command, a file or a request to a node",
        Scope::Client(_) => "in this request",
        Scope::Step => "in a transaction",
        Scope::Consistency => "in `consistency`",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_names_in_a_command_are_ports_unless_they_look_like_typos() {
        let command = "kv {client} {raft.port} {others.raft.dial} {n1.gossip} {clinet} {env.HOME}";
        assert_eq!(ports_in(command), ["raft", "gossip"]);
    }
}
