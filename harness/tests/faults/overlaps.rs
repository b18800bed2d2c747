//! Tests a fault on a node that is still recovering from another.

use crate::support::exit_codes::PASS;
use crate::support::toy::{COMMAND, Toy};

/// The node never becomes ready after its first restart, so only the second kill can end the first
/// kill.
#[test]
fn a_kill_hits_a_node_that_is_starting() {
    let script =
        "echo >> starts; [ $(wc -l < starts) = 2 ] && echo stuck && exec sleep 600; exec \"$@\"";
    Toy::new()
        .command(&format!(
            "sh {{folder}}/start.sh {}",
            COMMAND.replace("toy_", "../../../../../toy_")
        ))
        .target(&format!("files: {{ start.sh: '{script}' }}"))
        .run("duration: 6s")
        .run(
            "faults: [{ kill: { node: n1, at: 1s, for: 100ms } }, \
             { kill: { node: n1, trigger: { event: log-line, match: stuck }, for: 100ms } }]",
        )
        .ends(PASS, &["then fault 2 hit n1"]);
}
