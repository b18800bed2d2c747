//! Detects features that can't work when a run's nodes are on other hosts.

use std::collections::BTreeSet;

use splitbrain_faults::Feature;
use splitbrain_targets::description::Description;
use splitbrain_targets::template;

use super::plan::PlannedRun;

/// The placeholders for a node's paths.
const PATHS: [&str; 3] = ["folder", "data", "log"];

impl PlannedRun {
    /// Returns why this run can't use its `hosts`, or `None` if it can. `description` must have the
    /// settings applied.
    pub fn refusal_of_hosts(&self, description: &Description) -> Option<String> {
        if self.hosts.is_empty() {
            return None;
        }
        let why = self.unsupported_on_hosts(description)?;
        Some(format!("{} cannot run on hosts: {why}", self.name))
    }

    /// If this run needs our network switch because proxies won't do, returns what needs it.
    pub fn needs_switch(&self, description: &Description) -> Option<String> {
        let mut faults = self.faults.iter().map(|planned| &planned.fault);
        let fault = faults.find(|fault| fault.needs().has(Feature::Packets));
        description.needs_own_networks().or(fault.map(|fault| format!("`{}`", fault.kind())))
    }

    fn unsupported_on_hosts(&self, description: &Description) -> Option<String> {
        let mut seen = BTreeSet::new();
        if let Some(host) = self.hosts.iter().find(|host| !seen.insert(*host)) {
            return Some(format!("{host} is listed twice; a host can have several nodes anyway"));
        }

        if description.node_commands().next().is_none() {
            return Some("the target has no `run`, so splitbrain does not start its nodes".into());
        }
        if description.has_services() {
            return Some(
                "services run only on this machine; use `kinds` for other kinds of node".into(),
            );
        }
        if self.faults.iter().any(|planned| planned.fault.needs().has(Feature::Restore)) {
            return Some("`restore` needs all nodes on this machine".into());
        }
        if let Some(subject) = self.needs_switch(description) {
            return Some(format!(
                "{subject} needs the packet switch, which works only on one machine"
            ));
        }
        if let Some(why) = self.unsupported_placeholder(description) {
            return Some(why.to_string());
        }

        let (name, _) = self
            .checks
            .iter()
            .find(|(_, check)| reads_node_files(&check.0.command, description))?;
        Some(format!("the check script {name} reads the nodes' files, but it runs on this machine"))
    }

    /// If the target, a setting or a fault's command uses a placeholder that has no value on a
    /// host, returns the reason.
    fn unsupported_placeholder(&self, description: &Description) -> Option<&'static str> {
        let commands = self.faults.iter().flat_map(|planned| planned.fault.needs().commands);
        let mut texts: Vec<String> = commands.map(|(_, line)| line).collect();
        texts.extend(self.target.all_settings().into_values());

        // `promote` counts only in a run that uses it.
        let mut used = description.clone();
        if !self.faults.iter().any(|planned| planned.fault.needs().has(Feature::Promote)) {
            used.admin.promote = None;
        }

        let mentions = |is_wanted: &dyn Fn(&str) -> bool| {
            let mut names = texts.iter().flat_map(|text| template::names(text));
            used.mentions(is_wanted) || names.any(is_wanted)
        };
        if mentions(&|name| name.starts_with(template::ENVIRONMENT)) {
            return Some("it uses `{env.NAME}`, and the environment is not passed on");
        }
        if mentions(&|name| is_path_of_another_node(name, description)) {
            return Some("it uses the directory of another node, as in `{n1.folder}`");
        }
        None
    }
}

/// Returns whether a placeholder refers to another node's path, like `n1.folder`. A node's own
/// sidecars don't count.
fn is_path_of_another_node(name: &str, description: &Description) -> bool {
    let Some((whose, last)) = name.rsplit_once('.') else { return false };
    PATHS.contains(&last) && !description.launch.sidecars.contains_key(whose)
}

fn reads_node_files(command: &str, description: &Description) -> bool {
    let is_path = |name: &&str| PATHS.contains(name) || is_path_of_another_node(name, description);
    command.contains("/nodes") || template::names(command).iter().any(is_path)
}

#[cfg(test)]
mod tests {
    use indoc::formatdoc;

    use splitbrain_history::seed::Seed;
    use splitbrain_targets::KnownTargets;

    use crate::suite::{self, plan};

    fn refusal(hosts: &str, target: &str, run: &str) -> Option<String> {
        let text = formatdoc! {"
            suite: s
            hosts: [{hosts}]
            target: {{ driver: cat, can: [atomic-list], {target} }}
            tests: [{{ name: r, workload: set, {run} }}]
        "};
        let kinds = KnownTargets::default();
        let suite = suite::parse("s.yaml", &text, &kinds).unwrap();
        let run = &plan::expand(&suite, &kinds, Seed(1), None).unwrap()[0];
        run.refusal_of_hosts(run.target.kind_in(&kinds).unwrap())
    }

    #[test]
    fn a_promotion_through_other_directories_is_refused_only_in_a_run_that_promotes() {
        let target =
            "run: kv, status: { GET: / }, role: /role, promote: { command: 'lead {n1.folder}' }";
        let promotion = "faults: [{ promote: { node: follower, at: 1s, for: 1s } }]";

        assert_eq!(refusal("a, b", target, "clients: 1"), None);
        assert!(refusal("a, b", target, promotion).unwrap().contains("another node"));
    }

    #[test]
    fn what_needs_one_machine_is_refused() {
        assert_eq!(refusal("a, b", "run: 'kv {data}'", "checks: { c: 'test -d {run}' }"), None);
        assert_eq!(refusal("", "run: 'kv {n1.data}'", "clients: 1"), None);
        for (hosts, target, run, why) in [
            ("a, a", "run: kv", "clients: 1", "listed twice"),
            ("a", "run: kv, links: namespaces", "clients: 1", "links: namespaces"),
            ("a", "run: 'kv {env.KEY}'", "clients: 1", "{env.NAME}"),
            ("a", "run: 'kv {n1.data}'", "clients: 1", "another node"),
            ("a", "run: kv", "checks: { c: 'test -d {data}' }", "check script c"),
        ] {
            assert!(refusal(hosts, target, run).unwrap().contains(why), "{why}");
        }
    }
}
