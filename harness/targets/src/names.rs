//! Expands a target's templates for one node: command lines, files and scripts. For example, on n1
//! with no `bug` set:
//!
//! ```text
//! kv --http {client} --peers {others.node}={others.dial} [--bug {bug}]
//! kv --http 127.1.2.3:7001 --peers n2=127.1.2.3:7005,n3=127.1.2.3:7006
//! ```
//!
//! A group in brackets is omitted if a value in it is empty. Names that start with `all`, `others`,
//! `spares` or a node kind are lists. We join them with commas, or make them separate arguments if
//! the word ends in `...`. A separator before the dots replaces the comma, as in `{all.peer};...`.
//! `[--peer {others.dial}]...` repeats the option too.
//!
//! We split a command line before inserting values, so a value never becomes more than one
//! argument. [`shell`] guarantees the same for scripts, and `problems` rejects unknown names.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use nix::unistd::{User, geteuid};
use serde_json::Value as Json;
use splitbrain_history::operation::NodeId;
use splitbrain_results::secret;

use super::loading::spec::TargetSpec;
use super::template::words::CommandLine;
use super::template::{self, Placeholder, shell};
use super::topology::{PASSWORD_VARIABLE, Port, Routes, Topology, ipv6_of};
use crate::template::TemplateError;
use crate::value_size;

/// The placeholder values from one node's point of view.
pub(super) struct Names<'a> {
    pub(super) topology: &'a Topology,
    pub(super) node: NodeId,
    pub(super) spec: &'a TargetSpec,
    /// The node that joins or leaves.
    pub(super) member: Option<NodeId>,
    /// The proxies to use in place of real addresses. Defaults to `node`'s own routes.
    pub(super) routes: Option<&'a Routes>,
    /// Whether the text is for a process in the run's network, rather than for a command that we run
    /// on this machine.
    pub(super) is_inside: bool,
}

/// The suffix that makes a word expand to several arguments.
const SEVERAL: &str = "...";

/// The characters that can separate a list's items, if they come right before [`SEVERAL`].
const SEPARATORS: [char; 12] = [',', ';', ':', '|', '&', '+', '#', '@', '~', '^', '!', ' '];

impl Names<'_> {
    /// Returns a name's value, if it has one. A list is joined with commas.
    pub(super) fn value(&self, name: &str) -> Option<String> {
        if let Some(setting) = self.setting(name) {
            return Some(setting);
        }
        if let Some(items) = self.list(name) {
            let values: Vec<String> = items.iter().filter_map(|item| self.value(item)).collect();
            return Some(values.join(","));
        }
        if let Some(switch) = name.strip_prefix("set.")
            && self.spec.set.contains_key(switch)
        {
            return Some(format!("{switch}={}", self.setting(switch)?));
        }

        match name {
            "cluster" => Some(self.topology.token.clone()),
            "cluster.password" => self.topology.password.clone(),
            "nodes" => Some(self.spec.nodes.to_string()),
            "member" => self.member.map(|node| self.topology.own_name(node).to_string()),
            "backup" => Some(self.topology.backup().display().to_string()),
            "user" => Some(user()),
            "splitbrain" => crate::replaced::own_path(),
            _ => self.service_value(name).or_else(|| self.process_value(name)),
        }
    }

    /// Looks up a name such as `db.client` or `db.n2.client.port`, where `db` is a service that is
    /// a target. If the name gives no node, we use the service's host name if that can move, and otherwise
    /// its first node.
    fn service_value(&self, name: &str) -> Option<String> {
        let (service, rest) = name.split_once('.')?;
        let topology = self.topology.services.get(service)?;

        // Only the service's own nodes may use its peer port, so `dial` means the client port here.
        let words = rest.split('.').map(|word| if word == "dial" { "client" } else { word });
        let rest = words.into_iter().collect::<Vec<_>>().join(".");
        let has_host_names = self.is_inside && self.topology.hosts_file.is_some();

        match (rest.as_str(), topology.common_client_port()) {
            ("client", Some(port)) if has_host_names => Some(format!("{service}:{port}")),
            ("client.host", Some(_)) if has_host_names => Some(service.to_string()),
            _ => Names { topology, node: topology.first(), routes: self.routes(), ..*self }
                .process_value(&rest),
        }
    }

    fn routes(&self) -> Option<&Routes> {
        self.routes.or_else(|| Some(&self.topology.nodes.get(&self.node)?.routes))
    }

    /// Formats `part` of the address through which we reach `real`: its proxy, if it has one.
    fn address(&self, real: SocketAddr, part: &str) -> String {
        let proxy = self.routes().and_then(|routes| routes.get(&real));
        self.format(proxy.copied().unwrap_or(real), part)
    }

    fn format(&self, address: SocketAddr, part: &str) -> String {
        format_address(if self.is_inside { self.topology.locate(address) } else { address }, part)
    }

    /// Looks up a process property. The name either starts with a process, as in `n2.client.port`,
    /// or refers to this node, as in `client.port`.
    fn process_value(&self, name: &str) -> Option<String> {
        let own = self.topology.nodes.get(&self.node);
        let is_port = |word: &str| own.is_some_and(|own| own.ports.contains_key(word));

        match name.split_once('.') {
            Some((head, rest)) if !["port", "host", "ipv6"].contains(&rest) && !is_port(head) => {
                self.property(self.process_named(head)?, rest)
            }
            _ => self.property(self.node, name),
        }
    }

    /// Returns the process that a word refers to, such as `n2`, `next` or a sidecar's name.
    fn process_named(&self, word: &str) -> Option<NodeId> {
        let nodes = self.spec.nodes;
        let NodeId(own) = self.topology.own_name(self.node);
        let named = match word {
            "member" => return self.member,
            // The node that the others join. It is empty for the first node itself.
            "seed" if own == 1 => return None,
            "seed" => NodeId(1),
            // The neighbours in the ring n1, n2, ..., n1.
            "previous" => NodeId((own + nodes - 2) % nodes + 1),
            "next" => NodeId(own % nodes + 1),
            _ => match self.topology.sidecar(word, self.node) {
                Some(sidecar) => return Some(sidecar),
                None => word.parse().ok()?,
            },
        };
        Some(self.topology.in_run(named))
    }

    /// Returns a process's property, such as `id`, `peer.host` or `agent.client`.
    fn property(&self, process: NodeId, name: &str) -> Option<String> {
        let endpoints = self.topology.nodes.get(&process)?;
        let (head, rest) = name.split_once('.').unwrap_or((name, ""));
        if let Some(sidecar) = self.topology.sidecar(head, process) {
            return self.property(sidecar, rest);
        }

        Some(match head {
            "node" => self.topology.own_name(process).to_string(),
            "id" => self.topology.own_name(process).0.to_string(),
            "index" => (self.topology.own_name(process).0 - 1).to_string(),
            "kind" => self.topology.kinds.get(&process)?.clone(),
            "folder" => endpoints.folder.display().to_string(),
            "data" => endpoints.folder.join("data").display().to_string(),
            "log" => endpoints.folder.join("stderr.log").display().to_string(),
            "client" => self.address(endpoints.client, rest),
            "peer" => self.format(endpoints.peer, rest),
            "dial" => {
                // A node connects to itself without a proxy.
                let proxy = self.topology.nodes[&self.node].dial.get(&process).copied();
                self.address(proxy.unwrap_or(endpoints.peer), rest)
            }
            "advertised" => self.format(endpoints.advertised?, rest),
            _ => self.port_property(endpoints.ports.get(head)?, rest),
        })
    }

    /// Returns an additional port's property, such as `host`, `dial` or `advertised.port`.
    fn port_property(&self, port: &Port, name: &str) -> String {
        // A single word either picks an address (`dial`) or a part of the listen address (`host`).
        let (which, part) = name.split_once('.').unwrap_or((name, name));
        let address = match which {
            "dial" => port.dialled_by.get(&self.node).copied().unwrap_or(port.listen),
            "advertised" => port.advertised,
            _ => port.listen,
        };
        self.address(address, part)
    }

    fn setting(&self, name: &str) -> Option<String> {
        let value = self.spec.settings.get(name).or_else(|| self.spec.set.get(name))?;
        Some(value_size::placeholder(name, value))
    }

    /// Expands a list name such as `others.dial` into item names such as `n2.dial`. Returns `None`
    /// if the name isn't a list.
    fn list(&self, name: &str) -> Option<Vec<String>> {
        if name == "set" {
            return Some(self.spec.set.keys().map(|switch| format!("set.{switch}")).collect());
        }
        let (group, property) = name.split_once('.')?;
        if let Some(service) = self.topology.services.get(group) {
            let property = property.strip_prefix("all.")?;
            let mut nodes: Vec<_> = service.nodes.keys().copied().collect();
            nodes.retain(|node| !service.sidecars.contains_key(node));
            let item = |node| format!("{group}.{}.{property}", service.own_name(node));
            return Some(nodes.into_iter().map(item).collect());
        }

        let is_kind = self.topology.kinds.values().any(|kind| kind == group);
        if !is_kind && !["all", "others", "spares"].contains(&group) {
            return None;
        }

        let nodes = self.topology.nodes.keys().filter(|node| self.is_in_list(**node, group));
        Some(nodes.map(|node| format!("{}.{property}", self.topology.own_name(*node))).collect())
    }

    /// Returns whether a process is in `list`, which is `all`, `others`, `spares` or a node kind.
    fn is_in_list(&self, process: NodeId, list: &str) -> bool {
        let is_member = self.topology.own_name(process).0 <= self.spec.nodes;
        let is_spare = !is_member && !self.topology.sidecars.contains_key(&process);
        match list {
            "all" => is_member,
            "others" => is_member && process != self.node,
            "spares" => is_spare && process != self.node,
            _ => self.topology.kinds.get(&process).is_some_and(|kind| kind == list),
        }
    }

    /// Returns one copy of `text` per list item, with the list's name replaced by the item's.
    fn copies(&self, text: &str) -> Vec<String> {
        let first_list = template::names(text).into_iter().find_map(|name| self.list(name));
        let count = first_list.map_or(1, |items| items.len());
        (0..count).map(|index| self.copy_for_item(text, index)).collect()
    }

    /// Replaces each list name in a template with the name of its item at `index`.
    fn copy_for_item(&self, text: &str, index: usize) -> String {
        template::replace(text, |placeholder| match self.list(placeholder.name) {
            Some(items) if placeholder.filter != Some("literal") => {
                items.get(index).map(|item| placeholder.renamed(item)).unwrap_or_default()
            }
            _ => placeholder.renamed(placeholder.name),
        })
    }

    fn text_of(&self, placeholder: &Placeholder<'_>) -> String {
        template::plain(&placeholder.value(&|name| self.value(name).map(Json::String)))
    }

    /// Expands a template. Lists are joined with commas.
    pub(super) fn text(&self, text: &str) -> String {
        template::replace(text, |placeholder| self.text_of(placeholder))
    }

    /// Expands a variable's value, as in `host={all.client.host} user=me`.
    pub(super) fn variable(&self, text: &str) -> String {
        self.text(&self.with_lists_in_words(text, true))
    }

    /// Expands a template once per list item.
    pub(super) fn expand(&self, text: &str) -> Vec<String> {
        self.copies(text).iter().map(|copy| self.text(copy)).collect()
    }

    /// Expands a file's contents. A line with a list is repeated for each item, unless the word
    /// with the list ends in `...`. Fails if a value cannot be inserted into a script
    /// safely.
    pub(super) fn file(&self, text: &str, is_script: bool) -> Result<String, TemplateError> {
        let line =
            |line: &str| self.copies(&self.with_lists_in_words(line, false)).join("\n") + "\n";
        let text: String = text.lines().map(line).collect();
        if is_script { self.script(&text) } else { Ok(self.text(&text)) }
    }

    /// Returns a script that assigns the expanded templates to shell variables.
    pub(super) fn assignments(
        &self,
        vars: &BTreeMap<String, String>,
    ) -> Result<String, TemplateError> {
        // `sudo` clears environment variables. If it did, the script must fail rather than use an
        // empty string.
        let inherited = |_: &str, variable: &str| Ok(format!("'\"${{{variable}?}}\"'"));

        let mut script = String::new();
        for (name, template) in vars {
            let template = shell::escaped(&self.with_lists_in_words(template, true));
            let value =
                self.for_shell(&template, |_, value| Ok(shell::escaped(&value)), inherited)?;
            script += &format!("{name}='{value}'\n");
        }
        Ok(script)
    }

    /// Repeats each word that contains a list, once per item. The copies are separated by spaces if
    /// the word ends in `...`, by the separator if it ends in one such as `;...`, and otherwise by
    /// commas if `commas_by_default` is set. Only spaces repeat a `name=` prefix.
    fn with_lists_in_words(&self, mut text: &str, commas_by_default: bool) -> String {
        let ends_word = |c: char| c.is_whitespace() || "\"'`;&|()<>[]".contains(c);

        let mut out = String::new();
        while !text.is_empty() {
            let mut length = text.find(ends_word).unwrap_or(text.len());
            if self.has_list(&text[..length]) {
                // A separator such as `;` would otherwise end the word.
                if let Some(rest) =
                    text[length..].trim_start_matches(SEPARATORS).strip_prefix(SEVERAL)
                {
                    length = text.len() - rest.len();
                }
                out += &self.repeat_word(&text[..length], commas_by_default);
            } else {
                out += &text[..length];
            }

            let mut rest = text[length..].chars();
            out.extend(rest.next());
            text = rest.as_str();
        }
        out
    }

    fn has_list(&self, word: &str) -> bool {
        template::names(word).iter().any(|name| self.list(name).is_some())
    }

    /// Like [`Names::with_lists_in_words`], for a single word with a list.
    fn repeat_word(&self, word: &str, commas_by_default: bool) -> String {
        match word.strip_suffix(SEVERAL).map(split_separator) {
            Some((unit, "")) => self.copies(unit).join(" "),
            Some((unit, separator)) => self.repeat_with(unit, separator),
            None if commas_by_default => self.repeat_with(word, ","),
            None => word.to_string(),
        }
    }

    fn repeat_with(&self, word: &str, separator: &str) -> String {
        let (prefix, unit) = word.split_at(prefix_length(word));
        format!("{prefix}{}", self.copies(unit).join(separator))
    }

    /// Expands a shell script. Fails if a value is secret or would need quoting.
    fn script(&self, text: &str) -> Result<String, TemplateError> {
        self.for_shell(text, shell::plain, |name, variable| {
            Err(TemplateError::SecretInScript {
                name: name.to_string(),
                variable: variable.to_string(),
            })
        })
    }

    /// Expands text that a shell will read. `value` formats an ordinary placeholder's value, and
    /// `inherited` formats a reference to the environment variable that holds a secret.
    /// `{options}...` splits a setting into separate arguments.
    fn for_shell(
        &self,
        mut text: &str,
        value: fn(&str, String) -> Result<String, TemplateError>,
        inherited: fn(&str, &str) -> Result<String, TemplateError>,
    ) -> Result<String, TemplateError> {
        let mut script = String::new();
        while let Some(placeholder) = template::next_placeholder(text) {
            let Placeholder { before, name, filter, rest } = placeholder;
            script += before;
            text = rest;

            script += &match (filter, inherited_variable(name), text.strip_prefix(SEVERAL)) {
                (Some("literal"), ..) => self.text_of(&placeholder),
                (None, Some(variable), _) => inherited(name, variable)?,
                (None, None, Some(rest)) if self.is_setting(name) => {
                    text = rest;
                    let words =
                        self.words_of_setting(name)?.into_iter().map(|word| value(name, word));
                    words.collect::<Result<Vec<_>, _>>()?.join(" ")
                }
                _ => value(name, self.text_of(&placeholder))?,
            };
        }
        Ok(script + text)
    }

    /// Returns whether a name is a setting. We don't store settings that have no value, so we
    /// assume that an unknown name is one.
    fn is_setting(&self, name: &str) -> bool {
        self.setting(name).is_some() || (self.value(name).is_none() && !name.contains('.'))
    }

    /// Splits a setting's value into arguments, as a shell would.
    fn words_of_setting(&self, name: &str) -> Result<Vec<String>, TemplateError> {
        let line = self.spec.settings.get(name).or_else(|| self.spec.set.get(name));
        let parsed = CommandLine::parse(line.map_or("", String::as_str))
            .ok_or_else(|| TemplateError::UnclosedQuoteInSetting(name.to_string()))?;
        if parsed.comment.is_some() {
            return Err(TemplateError::CommentInSetting(name.to_string()));
        }
        Ok(parsed.words.iter().map(|word| value_size::placeholder(name, &word.text)).collect())
    }

    /// Expands a command line into a program and its arguments.
    ///
    /// # Errors
    ///
    /// If a quote is unterminated, the result is empty, an environment variable is unset, or a
    /// value cannot be inserted into a script safely.
    pub(super) fn words(&self, line: &str) -> Result<Vec<String>, TemplateError> {
        template::require_environment(line)?;
        let split = template::words::split(line)
            .ok_or_else(|| TemplateError::UnclosedQuote(line.to_string()))?;

        let mut words: Vec<String> = Vec::new();
        let mut rest = &split[..];
        while let Some(word) = rest.first() {
            if let Some(group) = BracketGroup::parse(rest)
                && !shell::is_script_after(&words, word)
            {
                self.add_group(&group, &mut words)?;
                rest = &rest[group.words.len()..];
            } else {
                self.add_word(word, &mut words)?;
                rest = &rest[1..];
            }
        }

        if words.is_empty() {
            return Err(TemplateError::EmptyCommand(line.to_string()));
        }
        Ok(words)
    }

    /// Expands a bracketed group. Unless the group is repeated, we omit it if any value in it is
    /// empty.
    fn add_group(
        &self,
        group: &BracketGroup<'_>,
        words: &mut Vec<String>,
    ) -> Result<(), TemplateError> {
        if group.is_repeated {
            words.extend(self.repeat_group(&group.words));
        } else if !group.words.iter().any(|word| self.lacks_a_value(word)) {
            for word in &group.words {
                self.add_word(word, words)?;
            }
        }
        Ok(())
    }

    /// Expands a bracketed group's words once per list item.
    fn repeat_group(&self, group: &[&str]) -> Vec<String> {
        let expanded: Vec<Vec<String>> = group.iter().map(|word| self.expand(word)).collect();
        if expanded.iter().any(Vec::is_empty) {
            return Vec::new();
        }

        let count = expanded.iter().map(Vec::len).max().unwrap_or(0);
        let mut words = Vec::new();
        for index in 0..count {
            // A word without a list has only one copy, which is used every time.
            words.extend(
                expanded.iter().map(|copies| copies.get(index).unwrap_or(&copies[0]).clone()),
            );
        }
        words
    }

    fn lacks_a_value(&self, word: &str) -> bool {
        template::names(word).into_iter().any(|name| self.text(&format!("{{{name}}}")).is_empty())
    }

    /// Expands one command line word. It becomes a script, a list with separators, or several
    /// arguments if it ends in `...`.
    fn add_word(&self, word: &str, words: &mut Vec<String>) -> Result<(), TemplateError> {
        if shell::is_script_after(words, word) {
            words.push(self.script(&self.with_lists_in_words(word, true))?);
            return Ok(());
        }

        let unit = word.strip_suffix(SEVERAL).filter(|unit| !template::names(unit).is_empty());
        match unit {
            Some(unit) => match split_separator(unit) {
                (unit, "") => words.extend(self.expand_to_arguments(unit)?),
                (unit, separator) => words.push(self.expand_option(unit, separator)),
            },
            None if word.starts_with('-') => words.push(self.expand_option(word, ",")),
            None => words.push(self.expand(word).join(",")),
        }
        Ok(())
    }

    /// Expands `--option=LIST` to one argument, in which the option is not repeated.
    fn expand_option(&self, word: &str, separator: &str) -> String {
        let (option, unit) = word.split_at(prefix_length(word));
        format!("{option}{}", self.expand(unit).join(separator))
    }

    /// Expands the text before `...` into arguments. A lone setting is split into words, and a list
    /// gives one argument per item.
    fn expand_to_arguments(&self, unit: &str) -> Result<Vec<String>, TemplateError> {
        match unit.strip_prefix('{').and_then(|unit| unit.strip_suffix('}')) {
            Some(name) if template::names(unit) == [name] && self.is_setting(name) => {
                self.words_of_setting(name)
            }
            _ => Ok(self.expand(unit)),
        }
    }
}

/// Formats an address's `port`, `host` or `ipv6` part. Any other word selects the whole address.
fn format_address(address: SocketAddr, part: &str) -> String {
    match (part, address.ip()) {
        ("port", _) => address.port().to_string(),
        ("ipv6", IpAddr::V4(ip)) => ipv6_of(ip).to_string(),
        ("ipv6" | "host", ip) => ip.to_string(),
        _ => address.to_string(),
    }
}

/// Splits the text before a `...` into the part to repeat and the separator, which may be empty.
fn split_separator(text: &str) -> (&str, &str) {
    text.split_at(text.trim_end_matches(SEPARATORS).len())
}

/// Returns the length of a word's `name=` prefix, or 0 if it has none or the prefix contains a
/// placeholder.
fn prefix_length(word: &str) -> usize {
    word.find('=').filter(|end| template::names(&word[..*end]).is_empty()).map_or(0, |end| end + 1)
}

/// A bracketed group of command line words, such as `[--bug {bug}]`.
struct BracketGroup<'w> {
    /// The words, without the brackets.
    words: Vec<&'w str>,
    /// Whether `...` follows.
    is_repeated: bool,
}

impl<'w> BracketGroup<'w> {
    /// Parses a group at the start of `line`. Brackets don't form a group if they contain no
    /// placeholder, or belong to JSON or the shell's `test`.
    fn parse(line: &'w [String]) -> Option<BracketGroup<'w>> {
        let first = line.first()?.strip_prefix('[')?;
        if first.is_empty() || first.starts_with([' ', '"', '[']) || first.starts_with("{\"") {
            return None;
        }

        let last = line.iter().position(|word| word.ends_with(']') || word.ends_with("]..."))?;
        let mut words: Vec<&str> = line[..=last].iter().map(String::as_str).collect();
        words[0] = first;
        let is_repeated = words[last].ends_with(SEVERAL);
        words[last] = words[last].trim_end_matches('.').strip_suffix(']')?;

        let has_names = words.iter().any(|word| !template::names(word).is_empty());
        if has_names { Some(BracketGroup { words, is_repeated }) } else { None }
    }
}

/// Returns the current user's name. Falls back to `USER` and then to the numeric ID, because some
/// containers have no account for the user.
fn user() -> String {
    let account = User::from_uid(geteuid()).ok().flatten().map(|user| user.name);
    let name = account.or_else(|| std::env::var("USER").ok().filter(|name| !name.is_empty()));
    name.unwrap_or_else(|| geteuid().to_string())
}

/// Returns the environment variable that a script can read instead of this placeholder, so that a
/// secret value doesn't end up in the script.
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
    use crate::{Endpoints, Sidecar};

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
        let sidecar = |name: &str, parent| Sidecar { name: name.to_string(), parent };
        let sidecars = BTreeMap::from([
            (NodeId(4), sidecar("locks", None)),
            (NodeId(5), sidecar("agent", Some(NodeId(1)))),
            (NodeId(6), sidecar("agent", Some(NodeId(2)))),
            (NodeId(7), sidecar("agent", Some(NodeId(3)))),
        ]);
        let kinds = NodeId::first(3).zip(["router", "shard", "shard"].map(String::from)).collect();
        let topology =
            Topology { token: "it".to_string(), nodes, sidecars, kinds, ..Topology::default() };
        let mut spec = TargetSpec::named("kv");
        let settings = [("bug", ""), ("options", "--sync=no --name 'a b'")];
        let settings = settings.map(|(name, value)| (name.to_string(), value.to_string()));
        spec.settings = BTreeMap::from(settings);
        spec.set = BTreeMap::from([("a".to_string(), "1".to_string())]);
        use_them(&Names {
            topology: &topology,
            node: NodeId(2),
            spec: &spec,
            member: None,
            routes: None,
            is_inside: false,
        })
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
    fn a_list_can_have_any_separator() {
        assert_eq!(words("kv --peers={all.index},{all.node};..."), "kv --peers=0,n1;1,n2;2,n3");
        assert_eq!(words("kv '{others.id} | ...' {index}"), "kv 1 | 3 1");
        assert_eq!(words(r#"sh -c 'kv "{others.id};..."; x'"#), r#"sh -c kv "1;3"; x"#);
        assert_eq!(words("sh -c 'kv {others.id}; x ...'"), "sh -c kv 1,3; x ...");

        let file = with_names(|names| names.file("a = [{all.id}, ...]\nb={all.id}+...", false));
        assert_eq!(file.unwrap(), "a = [1, 2, 3]\nb=1+2+3\n");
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
    fn a_script_refuses_special_characters_and_secrets_and_names_the_variable() {
        let error = |text| with_names(|names| names.file(text, true)).unwrap_err().to_string();
        assert!(error("kv {options}...").contains("`env OPTIONS={options}`"));
        assert!(error("kv -p {cluster.password}").contains("\"$SPLITBRAIN_PASSWORD\""));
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
