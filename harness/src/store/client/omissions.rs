//! The parts of an operation that the HTTP request of a description does not send to the store.

use splitbrain_reports::record::Leaders;
use splitbrain_workloads::operation::{Op, queue};

use super::http::request_of;
use crate::store::description::Description;
use crate::store::template;

/// Returns whether the request for `op` is the same for every key.
pub(crate) fn ignores_key(description: &Description, op: &Op) -> bool {
    lacks_all(description, op, &["key", "prefix", "lock", "resource"])
}

/// Returns whether local reads must differ from ordinary ones, but the request for `op` does not.
pub(crate) fn ignores_local_level(description: &Description, op: &Op) -> bool {
    let level =
        |name| description.client.consistency.get(name).map(template::plain).unwrap_or_default();
    let is_always_local =
        description.general.leaders == Leaders::Many || level("local") == level("linearizable");

    !is_always_local && lacks_all(description, op, &["consistency"])
}

/// Returns whether `op` is sent over HTTP with none of these placeholders.
fn lacks_all(description: &Description, op: &Op, placeholders: &[&str]) -> bool {
    if description.client.driver.is_some() {
        return false;
    }
    let encoded = queue::encoded(op);
    let Some(request) = request_of(description, encoded.as_ref().unwrap_or(op)) else {
        return false;
    };

    let in_headers = description.client.headers.values().flat_map(|header| template::names(header));
    !in_headers.chain(request.names()).any(|name| placeholders.contains(&name))
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::{Consistency, Key};

    use super::*;

    #[test]
    fn each_read_needs_the_level_unless_a_header_has_it_or_all_reads_are_local() {
        let ignores = |more: &str, op: &Op| {
            let text = format!(
                "http: {{ read: {{ GET: '/{{consistency}}/{{key}}' }}, list: {{ GET: /all }} }}\n\
                 consistency: {{ linearizable: kv, local: own }}\n{more}"
            );
            ignores_local_level(&Description::parse(&text).unwrap(), op)
        };
        let read = Op::Read { key: Key::new("r0"), consistency: Consistency::Local };
        let list = Op::List { prefix: Key::new("s/"), consistency: Consistency::Local };

        assert!(!ignores("", &read));
        assert!(ignores("", &list));
        assert!(!ignores("headers: { Level: '{consistency}' }", &list));
        assert!(!ignores("leaders: many", &list));
    }
}
