//! Expands the templates of a description for one node: command lines, files and scripts.
//!
//! ```text
//! kv --http {client} --peers {others.node}={others.dial} [--bug {bug}]
//! kv --http 127.1.2.3:7001 --peers n2=127.1.2.3:7005,n3=127.1.2.3:7006
//! ```
//!
//! A group in brackets is omitted if a value in it is empty. Names that begin with `all`, `others`,
//! `spares` or a kind of node are lists. They are joined with commas, or become separate arguments
//! if the word ends in `...`. `[--peer {others.dial}]...` repeats the option too.
//!
//! A command line is split before values are inserted, so a value is never more than one argument.
//! [`shell`] guarantees the same for scripts, and `problems` rejects unknown names.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use nix::unistd::{User, geteuid};
use serde_json::Value as Json;
use splitbrain_workloads::operation::NodeId;

use super::loading::spec::TargetSpec;
use super::template::shell::{self, Part};
use super::template::{self, Placeholder};
use super::{PASSWORD_VARIABLE, Topology};
use crate::results::secret;

/// The values of placeholders, from the point of view of one node.
pub(super) struct Names<'a> {
    pub(super) topology: &'a Topology,
    pub(super) node: NodeId,
    pub(super) spec: &'a TargetSpec,
    /// The node that joins or leaves.
    pub(super) member: Option<NodeId>,
}

/// The suffix of a word that expands to several arguments.
const SEVERAL: &str = "...";

impl Names<'_> {
    /// Returns the value of a name, if it has one. A list is joined with commas.
    pub(super) fn value(&self, name: &str) -> Option<String> {
        if let Some(setting) = self.setting(name) {
            return Some(setting);
        }
        if let Some(items) = self.list(name) {
            let values: Vec<String> = items.iter().filter_map(|item| self.value(item)).collect();
            return Some(values.join(","));
        }
        if let Some((switch, _)) =
            name.strip_prefix("set.").and_then(|name| self.spec.set.get_key_value(name))
        {
            return Some(format!("{switch}={}", self.setting(switch)?));
        }
        match name {
            "cluster" => return Some(self.topology.token.clone()),
            "cluster.password" => return self.topology.password.clone(),
            "nodes" => return Some(self.spec.nodes.to_string()),
            "member" => return self.member.map(|node| node.to_string()),
            "user" => return Some(user()),
            "installed" => return Some(installed()?.display().to_string()),
            "splitbrain" => return Some(std::env::current_exe().ok()?.display().to_string()),
            _ => {}
        }
        let own = self.topology.nodes.get(&self.node);
        let is_port = |word: &str| own.is_some_and(|own| own.ports.contains_key(word));
        let (whose, name) = match name.split_once('.') {
            Some((whose, name)) if !["port", "host", "ipv6"].contains(&name) && !is_port(whose) => {
                (whose, name)
            }
            _ => ("", name),
        };
        let node = match whose {
            "" => self.node,
            "member" => self.member?,
            // The node that the others join. It is empty for the first node itself.
            "seed" => Some(NodeId(1)).filter(|seed| *seed != self.node)?,
            // The neighbours in the ring n1, n2, ..., n1.
            "previous" => NodeId((self.node.0 + self.spec.nodes - 2) % self.spec.nodes + 1),
            "next" => NodeId(self.node.0 % self.spec.nodes + 1),
            name => self.topology.sidecar(name, self.node).or(name.parse().ok())?,
        };
        self.of_node(node, name)
    }

    fn of_node(&self, node: NodeId, name: &str) -> Option<String> {
        let endpoints = self.topology.nodes.get(&node)?;
        let (name, mut part) = name.split_once('.').unwrap_or((name, ""));
        if let Some(agent) = self.topology.sidecar(name, node) {
            return self.of_node(agent, part);
        }
        let address: SocketAddr = match name {
            "node" => return Some(node.to_string()),
            "id" => return Some(node.0.to_string()),
            "kind" => return self.topology.kinds.get(&node).cloned(),
            "folder" => return Some(endpoints.folder.display().to_string()),
            "data" => return Some(endpoints.folder.join("data").display().to_string()),
            "log" => return Some(endpoints.folder.join("stderr.log").display().to_string()),
            "client" => endpoints.client,
            "peer" => endpoints.peer,
            // A node connects to itself without a proxy.
            "dial" => {
                self.topology.nodes[&self.node].dial.get(&node).copied().unwrap_or(endpoints.peer)
            }
            "advertised" => endpoints.advertised?,
            name => {
                let port = endpoints.ports.get(name)?;
                let (which, rest) = part.split_once('.').unwrap_or((part, part));
                part = rest;
                match which {
                    "dial" => port.dialled_by.get(&self.node).copied().unwrap_or(port.listen),
                    "advertised" => port.advertised,
                    _ => port.listen,
                }
            }
        };
        Some(match part {
            "port" => address.port().to_string(),
            "ipv6" => match address.ip() {
                std::net::IpAddr::V4(ip) => super::ipv6_of(ip).to_string(),
                ip => ip.to_string(),
            },
            "host" => address.ip().to_string(),
            _ => address.to_string(),
        })
    }

    fn setting(&self, name: &str) -> Option<String> {
        let value = self.spec.settings.get(name).or_else(|| self.spec.set.get(name))?;
        Some(template::setting(value))
    }

    /// Returns the items of a list such as `others.dial`, as names such as `n2.dial`; `None` for
    /// other names.
    fn list(&self, name: &str) -> Option<Vec<String>> {
        if name == "set" {
            return Some(self.spec.set.keys().map(|switch| format!("set.{switch}")).collect());
        }
        let (group, name) = name.split_once('.')?;
        let is_member = |node: &NodeId| node.0 <= self.spec.nodes;
        let is_spare =
            |node: &NodeId| !is_member(node) && !self.topology.sidecars.contains_key(node);
        let kinds = &self.topology.kinds;
        let is_of_kind = |node: &NodeId| kinds.get(node).is_some_and(|kind| kind == group);
        let is_meant: &dyn Fn(&NodeId) -> bool = match group {
            "all" => &is_member,
            "others" => &|node| is_member(node) && *node != self.node,
            "spares" => &|node| is_spare(node) && *node != self.node,
            _ if kinds.values().any(|kind| kind == group) => &is_of_kind,
            _ => return None,
        };
        let nodes = self.topology.nodes.keys().copied().filter(is_meant);
        Some(nodes.map(|node| format!("{node}.{name}")).collect())
    }

    /// Returns one copy of a template per list item, with the list's name replaced by the item's.
    fn copies(&self, text: &str) -> Vec<String> {
        let lengths = template::names(text).into_iter().filter_map(|name| self.list(name));
        let copy = |index: usize| {
            template::replace(text, |placeholder| match self.list(placeholder.name) {
                Some(items) if placeholder.filter != Some("literal") => {
                    items.get(index).map(|item| placeholder.renamed(item)).unwrap_or_default()
                }
                _ => placeholder.renamed(placeholder.name),
            })
        };
        (0..lengths.map(|items| items.len()).next().unwrap_or(1)).map(copy).collect()
    }

    fn text_of(&self, placeholder: &Placeholder<'_>) -> String {
        template::plain(&placeholder.value(&|name| self.value(name).map(Json::String)))
    }

    /// Expands a template. Lists are joined with commas.
    pub(super) fn text(&self, text: &str) -> String {
        template::replace(text, |placeholder| self.text_of(placeholder))
    }

    /// Expands a template once per item of the lists in it.
    pub(super) fn expand(&self, text: &str) -> Vec<String> {
        self.copies(text).iter().map(|copy| self.text(copy)).collect()
    }

    /// Expands the contents of a file. A line with a list is repeated for each item, unless the
    /// word with the list ends in `...` or `,...`. Fails if a value cannot be inserted into a
    /// script safely.
    pub(super) fn file(&self, text: &str, is_script: bool) -> Result<String, String> {
        let line =
            |line: &str| self.copies(&self.with_lists_in_words(line, false)).join("\n") + "\n";
        let text: String = text.lines().map(line).collect();
        if is_script { self.script(&text) } else { Ok(self.text(&text)) }
    }

    /// Returns a script that assigns the expanded templates to shell variables.
    pub(super) fn assignments(&self, vars: &BTreeMap<String, String>) -> Result<String, String> {
        let line = |(name, template): (&String, &String)| {
            format!(
                "{name}='{}'\n",
                self.with_lists_in_words(template, true).replace('\'', r"'\''")
            )
        };
        self.script(&vars.iter().map(line).collect::<String>())
    }

    /// Repeats each word that has a list: with spaces if it ends in `...`, and with commas if it
    /// ends in `,...` or if `commas_by_default`. With commas, a prefix `name=` is not repeated.
    fn with_lists_in_words(&self, text: &str, commas_by_default: bool) -> String {
        let ends_word = |c: char| c.is_whitespace() || "\"'`;&|()<>[]".contains(c);
        let repeated = |piece: &str| {
            let word = piece.trim_end_matches(ends_word);
            if !template::names(word).iter().any(|name| self.list(name).is_some()) {
                return piece.to_string();
            }
            let with_commas = |word: &str| {
                let (name, unit) = word.split_at(prefix_length(word));
                format!("{name}{}", self.copies(unit).join(","))
            };
            let repeated = match (word.strip_suffix(",..."), word.strip_suffix(SEVERAL)) {
                (Some(word), _) => with_commas(word),
                (None, Some(word)) => self.copies(word).join(" "),
                (None, None) if commas_by_default => with_commas(word),
                (None, None) => word.to_string(),
            };
            repeated + &piece[word.len()..]
        };
        text.split_inclusive(ends_word).map(repeated).collect()
    }

    /// Expands a shell script. `{options}...` becomes the separate arguments of a setting.
    fn script(&self, mut text: &str) -> Result<String, String> {
        let mut parts = Vec::new();
        while let Some(placeholder) = template::next_placeholder(text) {
            parts.push(Part::Code(placeholder.before.to_string()));
            text = placeholder.rest;
            let variable = inherited_variable(placeholder.name);
            match (placeholder.filter, variable, text.strip_prefix(SEVERAL)) {
                (Some("literal"), ..) => parts.push(Part::Code(self.text_of(&placeholder))),
                (None, Some(variable), _) => parts.push(Part::Variable(variable.to_string())),
                (None, None, Some(rest)) if self.is_setting(placeholder.name) => {
                    let words = self.words_of_setting(placeholder.name)?.into_iter();
                    let words = words.flat_map(|word| [Part::Code(" ".into()), Part::Value(word)]);
                    parts.extend(words.skip(1));
                    text = rest;
                }
                _ => parts.push(Part::Value(self.text_of(&placeholder))),
            }
        }
        parts.push(Part::Code(text.to_string()));
        shell::script(&parts)
    }

    /// Returns whether a name is a setting. Settings without a value are absent, so an unknown name
    /// counts.
    fn is_setting(&self, name: &str) -> bool {
        self.setting(name).is_some() || (self.value(name).is_none() && !name.contains('.'))
    }

    /// Splits the value of a setting into arguments, as a shell would.
    fn words_of_setting(&self, name: &str) -> Result<Vec<String>, String> {
        let line = self.spec.settings.get(name).or_else(|| self.spec.set.get(name));
        let words = shlex::split(line.map_or("", String::as_str));
        let words = words.ok_or_else(|| format!("a quote does not end in the setting `{name}`"))?;
        Ok(words.iter().map(|word| template::setting(word)).collect())
    }

    /// Expands a command line into a program and its arguments.
    ///
    /// # Errors
    ///
    /// For an unterminated quote, an empty result, an unset environment variable, or a value that
    /// cannot be inserted into a script safely.
    pub(super) fn words(&self, line: &str) -> Result<Vec<String>, String> {
        template::require_environment(line)?;
        let split =
            shlex::split(line).ok_or_else(|| format!("a quote does not end in `{line}`"))?;
        let (mut words, mut rest) = (Vec::new(), &split[..]);
        while let Some(word) = rest.first() {
            let group = optional_group(rest).filter(|_| !shell::is_script_after(&words, word));
            rest = &rest[group.as_ref().map_or(1, |(group, _)| group.len())..];
            match group {
                None => self.add_word(word, &mut words)?,
                Some((group, true)) => words.extend(self.repeated(&group)),
                Some((group, false)) if group.iter().any(|word| self.lacks_a_value(word)) => {}
                Some((group, false)) => {
                    group.iter().try_for_each(|word| self.add_word(word, &mut words))?;
                }
            }
        }
        if words.is_empty() {
            return Err(format!("expected a command line, but nothing is left of `{line}`"));
        }
        Ok(words)
    }

    /// Expands a bracketed group once per item of the lists in it.
    fn repeated(&self, group: &[&str]) -> Vec<String> {
        let expanded: Vec<Vec<String>> = group.iter().map(|word| self.expand(word)).collect();
        let count = match expanded.iter().any(Vec::is_empty) {
            true => 0,
            false => expanded.iter().map(Vec::len).max().unwrap_or(0),
        };
        let row = |index| expanded.iter().filter_map(move |all| all.get(index).or(all.first()));
        (0..count).flat_map(row).cloned().collect()
    }

    fn lacks_a_value(&self, word: &str) -> bool {
        template::names(word).into_iter().any(|name| self.text(&format!("{{{name}}}")).is_empty())
    }

    /// Expands one word of a command line: a script, a comma-separated list, or several arguments
    /// if it ends in `...`.
    fn add_word(&self, word: &str, words: &mut Vec<String>) -> Result<(), String> {
        let several = word.strip_suffix(SEVERAL).filter(|unit| !template::names(unit).is_empty());
        if shell::is_script_after(words, word) {
            words.push(self.script(&self.with_lists_in_words(word, true))?);
        } else if let Some(unit) = several.filter(|unit| !unit.ends_with(',')) {
            match unit.strip_prefix('{').and_then(|unit| unit.strip_suffix('}')) {
                Some(name) if template::names(unit) == [name] && self.is_setting(name) => {
                    words.extend(self.words_of_setting(name)?);
                }
                _ => words.extend(self.expand(unit)),
            }
        } else {
            let word = several.and_then(|unit| unit.strip_suffix(',')).unwrap_or(word);
            // In `--option=LIST`, the option is not repeated.
            let is_option = word.starts_with('-') || several.is_some();
            let (option, unit) = word.split_at(if is_option { prefix_length(word) } else { 0 });
            words.push(format!("{option}{}", self.expand(unit).join(",")));
        }
        Ok(())
    }
}

/// Returns the length of a word's prefix `name=`, if that has no placeholder.
fn prefix_length(word: &str) -> usize {
    word.find('=').filter(|end| template::names(&word[..*end]).is_empty()).map_or(0, |end| end + 1)
}

/// Parses a bracketed group at the start of `words`, and returns its contents and whether `...`
/// follows. Brackets without a placeholder, and those of `test` or JSON, are not a group.
fn optional_group(words: &[String]) -> Option<(Vec<&str>, bool)> {
    let first = words.first()?.strip_prefix('[')?;
    let last = words.iter().position(|word| word.ends_with(']') || word.ends_with("]..."))?;
    let mut group: Vec<&str> = words[..=last].iter().map(String::as_str).collect();
    group[0] = first;
    let is_repeated = group[last].ends_with(SEVERAL);
    group[last] = group[last].trim_end_matches('.').strip_suffix(']')?;
    let is_text =
        first.is_empty() || first.starts_with([' ', '"', '[']) || first.starts_with("{\"");
    let has_names = group.iter().any(|word| !template::names(word).is_empty());
    (has_names && !is_text).then_some((group, is_repeated))
}

/// Returns the name of the current user. Falls back to `USER` and then to the numeric ID, because
/// some containers have no account for it.
fn user() -> String {
    let account = User::from_uid(geteuid()).ok().flatten().map(|user| user.name);
    let name = account.or_else(|| std::env::var("USER").ok().filter(|name| !name.is_empty()));
    name.unwrap_or_else(|| geteuid().to_string())
}

/// Returns the directory into which `scripts/install-targets.sh` puts stores that have no Debian
/// package. It follows the XDG Base Directory Specification.
fn installed() -> Option<std::path::PathBuf> {
    let data = match std::env::var_os("XDG_DATA_HOME").filter(|path| !path.is_empty()) {
        Some(path) => path.into(),
        None => std::env::home_dir()?.join(".local/share"),
    };
    Some(data.join("splitbrain"))
}

/// Returns the environment variable from which a script can read a placeholder, so that the value is not
/// part of the script.
fn inherited_variable(placeholder: &str) -> Option<&str> {
    if placeholder == "cluster.password" {
        return Some(PASSWORD_VARIABLE);
    }
    let variable = placeholder.strip_prefix(template::ENVIRONMENT)?;
    if secret::is_defined(variable) { None } else { Some(variable) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Endpoints, Port, Sidecar};

    fn words(line: &str) -> String {
        with_names(|names| names.words(line).unwrap().join(" "))
    }

    fn with_names<T>(use_them: impl FnOnce(&Names<'_>) -> T) -> T {
        let address = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let bus = |node: NodeId| Port {
            listen: address(node.0 * 10 + 3),
            advertised: address(node.0 * 10 + 4),
            dialled_by: [(NodeId(2), address(node.0 * 1000 + 2))].into(),
        };
        let endpoints = |node: NodeId| Endpoints {
            ports: [("bus".to_string(), bus(node))].into(),
            dial: NodeId::first(7).map(|other| (other, address(other.0 * 100 + node.0))).collect(),
            advertised: Some(address(node.0 * 10 + 2)),
            folder: "/run".into(),
            ..Endpoints::at(address(node.0 * 10), address(node.0 * 10 + 1))
        };
        let nodes: BTreeMap<_, _> = NodeId::first(7).map(|node| (node, endpoints(node))).collect();
        let sidecar = |name: &str, of| Sidecar { name: name.to_string(), of };
        let sidecars = BTreeMap::from([
            (NodeId(4), sidecar("locks", None)),
            (NodeId(5), sidecar("agent", Some(NodeId(1)))),
            (NodeId(6), sidecar("agent", Some(NodeId(2)))),
            (NodeId(7), sidecar("agent", Some(NodeId(3)))),
        ]);
        let kinds = NodeId::first(3).zip(["router", "shard", "shard"].map(String::from)).collect();
        let topology =
            Topology { token: "it".to_string(), nodes, sidecars, kinds, ..Topology::default() };
        let mut spec = TargetSpec::of_kind("kv");
        let settings = [("bug", ""), ("options", "--sync=no --name 'a b'")];
        let settings = settings.map(|(name, value)| (name.to_string(), value.to_string()));
        spec.settings = BTreeMap::from(settings);
        spec.set = BTreeMap::from([("a".to_string(), "1".to_string())]);
        use_them(&Names { topology: &topology, node: NodeId(2), spec: &spec, member: None })
    }

    #[test]
    fn lists_expand_with_commas_or_to_separate_arguments() {
        let line = "kv {node} {client.port} --peers={others.node}=http://{others.dial}";
        let peers = "n1=http://127.0.0.1:102,n3=http://127.0.0.1:302";
        assert_eq!(words(line), format!("kv n2 20 --peers={peers}"));
        assert_eq!(
            words("kv --peer={others.id}... {all.peer.port}"),
            "kv --peer=1 --peer=3 11,21,31"
        );
        assert_eq!(words("kv {n1.peer} {locks.dial.port}"), "kv 127.0.0.1:11 402");
        assert_eq!(words("kv {agent.client.port} {others.agent.dial.port}"), "kv 60 502,702");
        assert_eq!(words("kv {n3.agent.dial.port}"), "kv 702");
        assert_eq!(words("kv [--peer {others.id}]... x"), "kv --peer 1 --peer 3 x");
        assert_eq!(words("kv [--spare {spares.id}]... x"), "kv x");
    }

    #[test]
    fn a_named_port_has_the_addresses_of_a_peer_port() {
        assert_eq!(words("kv {bus} {bus.port} {bus.advertised.port}"), "kv 127.0.0.1:23 23 24");
        assert_eq!(words("kv {n1.bus.dial} {others.bus.dial.port}"), "kv 127.0.0.1:1002 1002,3002");
    }

    #[test]
    fn a_kind_is_a_list_of_its_nodes() {
        let line = "kv {kind} {shard.id} {router.node}@{router.bus.port} {all.kind}";
        assert_eq!(words(line), "kv shard 2,3 n1@13 router,shard,shard");
    }

    #[test]
    fn the_nodes_form_a_ring() {
        let neighbours = |node| {
            with_names(|names| {
                Names { node: NodeId(node), ..*names }.text("{previous.id} {next.id}")
            })
        };
        assert_eq!([1, 2, 3].map(neighbours), ["3 2", "1 3", "2 1"]);
        assert_eq!(words("kv {previous.dial.port}"), "kv 102");
    }

    #[test]
    fn a_group_with_an_empty_value_is_omitted() {
        assert_eq!(
            words("kv [--bug {bug}] [--set={set}...] [--spare={spares.id}...] x"),
            "kv --set=a=1 x"
        );
        assert_eq!(words("kv 'a b' {\"k\":1}"), "kv a b {k:1}");
    }

    #[test]
    fn other_brackets_are_literal_and_an_empty_command_is_an_error() {
        assert_eq!(words("[ -e {folder} ]"), "[ -e /run ]");
        assert_eq!(words("sh -c '[ -e {folder} ] && true'"), "sh -c [ -e /run ] && true");
        assert_eq!(words("kv '[\"{node}\"]' [::1] --{node}=1"), "kv [\"n2\"] [::1] --n2=1");
        assert!(with_names(|names| names.words("[{bug}]")).is_err());
    }

    #[test]
    fn a_list_repeats_a_word_of_a_script_and_a_line_of_a_file() {
        let line = "sh -c 'ids={all.id}; for n in {others.node}...; do :; done'";
        assert_eq!(words(line), "sh -c ids=1,2,3; for n in n1 n3; do :; done");
        let text = "peer {others.id}\nseeds = {all.node}@a,...\nids {all.id}...\n";
        let file = with_names(|names| names.file(text, false)).unwrap();
        assert_eq!(file, "peer 1\npeer 3\nseeds = n1@a,n2@a,n3@a\nids 1 2 3\n");
    }

    #[test]
    fn a_script_gets_split_options_and_only_a_reference_to_the_password() {
        let text = "kv {options}... {bug}... -p {cluster.password}";
        assert_eq!(
            with_names(|names| names.file(text, true)).unwrap(),
            "splitbrain_1='a b'; kv --sync=no --name \"${splitbrain_1}\"  -p \"${SPLITBRAIN_PASSWORD?}\"\n"
        );
    }

    #[test]
    fn variables_reach_a_script_unchanged() {
        let vars =
            [("A", "it's $(exit) {options}"), ("B", "{others.id}... {all.id}"), ("C", "{bug}")];
        let vars = vars.map(|(name, template)| (name.to_string(), template.to_string()));
        let script =
            with_names(|names| names.assignments(&vars.into())).unwrap() + r#"echo "$A|$B|$C""#;
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        let expected = "it's $(exit) --sync=no --name 'a b'|1 3 1,2,3|\n";
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
    }

    #[test]
    fn a_setting_can_be_several_options() {
        assert_eq!(words("kv [{options}...] x"), "kv --sync=no --name a b x");
        assert_eq!(words("kv [{bug}...] x"), "kv x");
    }
}
