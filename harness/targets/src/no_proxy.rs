//! Keeps a run's traffic away from the HTTP proxy that the user's environment names.
//!
//! A node's address, such as 127.41.7.203, is not in the usual `no_proxy=localhost,127.0.0.1`, so a
//! step that calls `curl` would send its request, and perhaps a password, to the proxy. We list each
//! address, because Python and older releases of curl don't understand `127.0.0.0/8`. The proxy
//! variables themselves stay, since a command may need them to reach other machines.

use std::collections::{BTreeMap, BTreeSet};

/// The names for this machine that a store may use besides its own address.
const LOCALHOST: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Returns `no_proxy` and `NO_PROXY` with `hosts` added, or nothing if no proxy is configured.
pub fn variables(hosts: &BTreeSet<String>) -> BTreeMap<String, String> {
    let is_proxy = |name: &str| name.ends_with("_proxy") && name != "no_proxy";
    if !std::env::vars_os().any(|(name, _)| is_proxy(&name.to_string_lossy().to_lowercase())) {
        return BTreeMap::new();
    }

    // Programs disagree on which spelling wins, so both get the same list.
    let names = ["no_proxy", "NO_PROXY"];
    let inherited = names.map(|name| std::env::var(name).unwrap_or_default()).join(",");
    let list = extended(&inherited, hosts);
    names.map(|name| (name.to_string(), list.clone())).into()
}

fn extended(inherited: &str, hosts: &BTreeSet<String>) -> String {
    let mut all: BTreeSet<&str> = inherited.split([',', ' ']).collect();
    // curl and Python only understand the wildcard if it stands alone.
    if all.contains("*") {
        return "*".to_string();
    }

    all.remove("");
    all.extend(LOCALHOST);
    all.extend(hosts.iter().map(String::as_str));
    all.into_iter().collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inherited_entries_are_kept_and_a_wildcard_stays_alone() {
        let hosts = BTreeSet::from(["db".to_string()]);
        assert_eq!(extended(".corp, localhost,", &hosts), ".corp,127.0.0.1,::1,db,localhost");
        assert_eq!(extended("*,", &hosts), "*");
    }
}
