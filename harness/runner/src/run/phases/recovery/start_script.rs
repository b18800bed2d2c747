//! Writes `start.sh`, which repeats a recovery without Splitbrain.
//!
//! The script runs in its own namespaces, like our sandbox. So the store sees the paths and addresses
//! that its data mentions, and other users can't reach it, although its password is well known.

use crate::run::shared::load::Load;
use crate::run::shared::workload::Workload;

use std::collections::BTreeMap;
use std::fs::{self, Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use splitbrain_history::operation::{Key, NodeId, Op};
use splitbrain_record::{CrashImage, Examination};
use splitbrain_results::directory::write;
use splitbrain_targets::Occasion;
use splitbrain_targets::ProcessRole;
use splitbrain_testbed::linux::sandbox::ROOT;

const OPENING: &str = r#"#!/bin/sh
# Repeats the recovery from this crash image, on a copy and in a private network. It needs unshare and ip.
if [ -z "${IN_SANDBOX:-}" ]; then
    [ "$(id -u)" = 0 ] || user="--map-current-user --keep-caps"
    IN_SANDBOX=1 exec unshare ${user:-} --net --ipc --pid --mount-proc --kill-child sh "$0" "$@"
fi
set -e
cd "$(dirname "$0")"
ip link set lo up
mount -t tmpfs -o size=2g tmpfs /dev/shm
"#;

/// How many seconds the script gives a cluster to start, beyond any head start.
const START: u64 = 5;

/// Saves the script beside the image. `deleted` are the keys that the run deletes before its tasks.
pub(super) fn save(load: &dyn Load, image: &CrashImage, deleted: &[Key]) -> anyhow::Result<()> {
    let workload = load.workload();
    let mut lines = vec![format!("{OPENING}cp -a . {ROOT}\nchmod 755 {ROOT}\nset +e\n")];

    if !image.is_embedded {
        lines.extend(start_nodes(workload, image)?);
    }
    if image.is_in_task {
        lines.extend(repeat_tasks(workload, image.node, deleted)?);
    }
    for (kind, invocation) in load.steps_after_crash()? {
        let line = shell_line(&invocation.directory, invocation.env, inlined(invocation.argv))?;
        lines.push(if kind.is_final() {
            format!("{line} || exit")
        } else {
            format!("timeout -s KILL 2 {line} || [ $? = 137 ] || exit")
        });
    }
    if !image.is_embedded {
        lines.push(
            "# Any arguments are run as a command beside the store. Without them, you get a shell."
                .to_string(),
        );
        lines.push(r#""${@:-sh}""#.to_string());
    }

    let path = workload.directory.image().path().join("start.sh");
    write(&path, lines.join("\n") + "\n")?;
    Ok(set_permissions(path, Permissions::from_mode(0o755))?)
}

fn start_nodes(workload: &Workload<'_>, image: &CrashImage) -> anyhow::Result<Vec<String>> {
    let Workload { target, cluster, directory, .. } = workload;
    let processes = cluster.shared.process_list().borrow().clone();
    let (late, head_start) = image.late.unzip();
    let head_start = head_start.unwrap_or_default().0.div_ceil(1_000_000);

    let mut nodes = image.started.clone();
    nodes.sort_by_key(|node| (target.is_node(*node), Some(*node) == late));

    let mut lines = Vec::new();
    for node in nodes {
        if Some(node) == late {
            lines.push(format!(
                "# {node} starts once the others have a leader.\nsleep {head_start}"
            ));
        }
        let (owner, topology) = cluster.origin_of(node);
        let sidecars = processes.select(|process| process.role == ProcessRole::Sidecar(node));
        for process in std::iter::once(node).chain(sidecars) {
            let folder = &topology.nodes[&process].folder;
            let home = directory.node(process);
            lines.push(format!("mkdir -p {}", home.display()));
            if *folder != home {
                let link = folder.display();
                lines.push(format!(
                    "mkdir -p \"$(dirname {link})\" && ln -s {} {link}",
                    home.display()
                ));
            }

            let command = owner.command(process, topology, Occasion::Restart)?;
            lines.push(shell_line(&home, owner.environment(process, topology), command)? + " &");
        }
        if !target.is_node(node) {
            lines.push(format!("sleep {START}"));
        }
    }

    if image.examination != Examination::LoneStart && image.started.len() < target.nodes().into() {
        lines.push(
            "# The other nodes had never started, so Splitbrain set them up from scratch."
                .to_string(),
        );
    }
    lines.push(format!("sleep {}", START + head_start));
    Ok(lines)
}

fn repeat_tasks(
    workload: &Workload<'_>,
    node: NodeId,
    deleted: &[Key],
) -> anyhow::Result<Vec<String>> {
    let Workload { target, cluster, directory, .. } = workload;
    let topology = cluster.topology();
    let by_hand = |what: String| format!("echo 'Now {what}, and leave this shell.'; sh");

    let mut lines = vec![
        "# The crash interrupted a task, so we delete some keys, and run the tasks again."
            .to_string(),
    ];
    let tasks = &target.description().admin.tasks;
    let client = target.client(
        &topology,
        node,
        topology.nodes[&node].client,
        &BTreeMap::new(),
        workload.plan.timeout.duration(),
    );
    let delete = |key: &Key| shlex::split(&client.as_curl(&Op::Delete { key: key.clone() })?);
    let deletes: Option<Vec<_>> = deleted.iter().map(delete).collect();
    let steps = tasks.values().flat_map(|task| &task.steps);
    let steps: Option<Vec<_>> =
        steps.map(|step| target.step_as_command(step, &topology, node)).collect();

    // A request to a driver has no command line.
    let keys: Vec<&str> = deleted.iter().map(Key::as_str).collect();
    for (commands, what) in [
        (deletes, format!("delete {}", keys.join(" "))),
        (steps, format!("run the tasks on {node}")),
    ] {
        let Some(commands) = commands else {
            lines.push(by_hand(what));
            continue;
        };
        for command in commands {
            lines.push(shell_line(
                directory.path(),
                target.command_environment(&topology),
                command,
            )?);
        }
    }
    Ok(lines)
}

/// Replaces a short shell script with its text, so that the finding doesn't depend on that file.
fn inlined(command: Vec<String>) -> Vec<String> {
    let is_short = |file: &&String| fs::metadata(file).is_ok_and(|file| file.len() < 4096);
    let text = command.first().filter(is_short).and_then(|file| fs::read_to_string(file).ok());

    match text.as_deref().and_then(|text| text.strip_prefix("#!/bin/sh\n")) {
        Some(script) => [["sh", "-c", script].map(String::from).to_vec(), command].concat(),
        None => command,
    }
}

fn shell_line(
    directory: &Path,
    environment: BTreeMap<String, String>,
    command: Vec<String>,
) -> anyhow::Result<String> {
    let mut words = vec!["env".to_string(), "-C".to_string(), directory.display().to_string()];
    words.extend(environment.into_iter().map(|(name, value)| format!("{name}={value}")));
    words.extend(command);
    Ok(shlex::try_join(words.iter().map(String::as_str))?)
}
