//! `splitbrain init`: asks how to start and call a store, probes it, and writes a first suite.
//!
//! For example, given `--run`, `--read` and `--write`, we start the nodes, write a value and read
//! it back. We write the file with what we learned, and check it with the ordinary preflight. If
//! something doesn't work, the user still gets the file, and the line to correct.

mod file;
mod requests;

use std::collections::BTreeSet;
use std::io::{BufRead, IsTerminal, Write};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::builder::PossibleValuesParser;
use serde_json::{Value as Json, json};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Seed;
use splitbrain_record::page::quoted;
use splitbrain_record::{Diagnostic, ExitCode, units};
use splitbrain_reports::text::wrapped;
use splitbrain_results::directory;
use splitbrain_runner::pool::Pool;
use splitbrain_runner::probe::cluster::try_preflight;
use splitbrain_runner::probe::store::{Probed, Unfinished, probe};
use splitbrain_runner::suite;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::client::{CallMistake, check_proto};
use splitbrain_targets::loading::anchor::is_code;
use splitbrain_targets::loading::ports_in;
use splitbrain_targets::value_size::LARGE_VALUE;
use splitbrain_targets::{embedded, template};
use splitbrain_testbed::host::compose::guess;
use splitbrain_testbed::host::compose::project::Project;

use self::requests::{parse_request, protocol_of_shipped};
use super::arguments::number;
use super::failure::{CommandResult, Failure};
use super::pool::with_pool;
use super::screen::{eprint, print};
use super::sources;

#[derive(clap::Args)]
pub(super) struct Args {
    /// File to write
    #[arg(value_name = "FILE", default_value = "suite.yaml")]
    file: PathBuf,
    /// Command that starts a node, such as './kv --id {node} --http {client} --raft {peer} --peers
    /// {others.node}={others.dial}'. Write a repeated option as '[--peer
    /// {others.node}={others.dial}]...', and a list with another separator as '{all.peer};...'.
    /// {id} counts from 1 and {index} from 0, and {seed.client} is the node to join. A name of your
    /// own, such as {gossip}, becomes another port. If omitted, you are prompted for it
    #[arg(long, value_name = "COMMAND")]
    run: Option<String>,
    /// Docker Compose file that starts the nodes, instead of --run
    #[arg(long, value_name = "FILE", conflicts_with_all = ["run", "nodes"])]
    compose: Option<String>,
    /// Compose services that are the nodes [default: those that share an image]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', requires = "compose")]
    containers: Vec<String>,
    /// Client port inside the containers, or one for each node [default: the one that a service publishes]
    #[arg(long, value_name = "PORTS", value_delimiter = ',', requires = "compose")]
    client_port: Vec<u16>,
    /// Known target whose protocol the nodes speak, instead of --read and --write [default with --compose:
    /// inferred from the image name]
    #[arg(long, value_name = "TARGET", conflicts_with_all = ["read", "write", "status"])]
    like: Option<String>,
    /// Request that reads a key: 'GET /keys/{key}' for HTTP, 'GET {key}' for the Redis protocol, or
    /// 'KV/Get {"key":"{key}"}' for gRPC, with {key:base64} in a field of bytes
    #[arg(long, value_name = "REQUEST")]
    read: Option<String>,
    /// Request that writes a key, such as 'PUT /keys/{key} {"value":"{value}"}' or 'SET {key} {value}'
    #[arg(long, value_name = "REQUEST")]
    write: Option<String>,
    /// The .proto file with the gRPC services, if the server offers no reflection
    #[arg(long, value_name = "FILE")]
    proto: Option<PathBuf>,
    /// Driver program to use instead of --read and --write, for any other protocol. If a .py file does not
    /// exist, a small working driver is written there, for you to edit
    #[arg(long, value_name = "FILE", conflicts_with_all = ["read", "write", "like"])]
    driver: Option<PathBuf>,
    /// Request that returns a node's status, such as 'GET /status', 'INFO' or 'Cluster/Status'
    #[arg(long, value_name = "REQUEST")]
    status: Option<String>,
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = number(1..=9))]
    nodes: u32,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
    /// Instead, copy a complete example into a new directory with the same name
    #[arg(long, value_name = "NAME", exclusive = true, value_parser = PossibleValuesParser::new(example_names()))]
    example: Option<String>,
}

pub(super) fn main(args: &Args) -> CommandResult {
    if let Some(name) = &args.example {
        return copy_example(name);
    }

    let given_target = target_from_options(args)?;
    if args.file.symlink_metadata().is_ok() && !args.force {
        let file = args.file.display();
        return Err(Failure::usage(format!("{file} exists; --force replaces it")));
    }
    // Check this first, so that we don't probe a cluster for nothing.
    if let Some(parent) = args.file.parent()
        && !parent.as_os_str().is_empty()
        && !parent.is_dir()
    {
        let message = format!("there is no directory {}", parent.display());
        return Err(Failure::usage(Diagnostic::new(message, "create it, or name another file")));
    }

    if let Some(driver) = args.driver.as_deref().filter(|driver| is_python(driver)) {
        write_driver_if_absent(driver)?;
    }

    with_pool(1, &|pool| {
        // The probe adds what it learns about the store to the target.
        let mut target = given_target.clone();
        let plan = match plan(&target, args) {
            Ok(plan) => plan,
            Err(failure) => {
                // The message points at a line of the file.
                write_suite(&target, args)?;
                return Err(failure);
            }
        };
        let own = plan.target.own.as_deref();
        let probed = if let Some(Err(mistake)) = own.map(check_proto) {
            Err(Unfinished { key: "proto", error: mistake.into() })
        } else if target["like"].is_null() && args.like.is_none() {
            probe(pool, &plan, &mut target)
        } else {
            Ok(Probed::default())
        };

        if args.like.is_none() {
            print(&describe_findings(&target, probed.as_ref().ok()));
        }
        let text = write_suite(&target, args)?;

        let checked = probed.and_then(|_| check(pool, &target, args));
        if let Err(Unfinished { key, error }) = checked {
            let advice = advice(key_behind(&error).unwrap_or(key), &text, args);
            let error = format!("error: {error:#}\n{advice}");
            return Err(Failure::new(ExitCode::Environment, error));
        }

        let nodes = units::counted(plan.target.nodes.into(), "node");
        print(&format!("ok: {nodes} started, and a written value was read back\n"));
        print(&format!("next: {}\n", run_command(args)));
        Ok(ExitCode::Pass)
    })
}

/// Writes the suite file, and returns its text.
fn write_suite(target: &Json, args: &Args) -> anyhow::Result<String> {
    let text = file::render(target);
    directory::write(&args.file, &text)?;
    print(&format!("wrote {}\n", args.file.display()));
    Ok(text)
}

/// Plans a test without faults, from the text that the file has for this target.
fn plan(target: &Json, args: &Args) -> Result<PlannedRun, Failure> {
    let kinds = splitbrain_targets::kinds()?;
    let suite = suite::parse(&args.file.to_string_lossy(), &file::render(target), &kinds);
    sources::plan_one(&suite.map_err(|error| Failure::invalid_document(&error))?, Seed(1), None)
}

/// Checks the finished file with the preflight that begins every test.
fn check(pool: &Pool, target: &Json, args: &Args) -> Result<(), Unfinished> {
    let plan = plan(target, args).map_err(|failure| anyhow::anyhow!(failure.text));
    let checked = plan.and_then(|plan| try_preflight(pool, &plan));

    let key = ["driver", "http", "resp", "grpc"].into_iter().find(|key| !target[key].is_null());
    checked.map_err(|error| Unfinished { key: key.unwrap_or("like"), error })
}

/// Returns the target key that an error points to, by its type or by the store's own error code.
fn key_behind(error: &anyhow::Error) -> Option<&str> {
    if let Some(mistake) = error.downcast_ref::<CallMistake>() {
        return Some(&mistake.key);
    }

    let text = format!("{error:#}");
    let codes = [("UNIMPLEMENTED", "proto"), ("NOAUTH", "login"), ("UNAUTHENTICATED", "headers")];
    codes.into_iter().find(|(code, _)| text.contains(code)).map(|(_, key)| key)
}

/// Says what to correct, given the target key that the probe suspects and the file's `text`.
fn advice(key: &str, text: &str, args: &Args) -> String {
    let file = args.file.display();
    let step = match &args.driver {
        Some(driver) if key == "driver" && !driver.exists() => {
            "if the store lacks what this driver needs, give --read and --write instead".to_string()
        }
        Some(driver) if key == "driver" => {
            format!("edit {} so that it talks to your store", driver.display())
        }
        _ => match file::line_of(text, key) {
            Some(line) => format!("correct `{key}` at {file}:{line}"),
            None => format!("add `{key}` to the target in {file} (see docs/reference/targets.md)"),
        },
    };
    format!("next: {step}, then {}", run_command(args))
}

/// Returns the shell command that runs the suite.
fn run_command(args: &Args) -> String {
    let file = args.file.to_string_lossy();
    // Otherwise the name would be taken for an option.
    let prefix = if file.starts_with('-') { "./" } else { "" };
    format!("splitbrain run {}", quoted(&format!("{prefix}{file}")))
}

/// Returns the names of all embedded examples that are directories.
fn example_names() -> BTreeSet<&'static str> {
    embedded::below("examples").filter_map(|(path, _)| Some(path.split_once('/')?.0)).collect()
}

fn copy_example(name: &str) -> CommandResult {
    let directory = Path::new(name);
    if directory.symlink_metadata().is_ok() {
        let help = "remove it, or run this command in another directory";
        return Err(Failure::usage(Diagnostic::new(format!("{name} exists"), help)));
    }

    let example = format!("examples/{name}");
    embedded::unpack(&example, directory).with_context(|| format!("cannot write to {name}"))?;
    for (file, _) in embedded::below(&example) {
        print(&format!("wrote {name}/{file}\n"));
    }
    if directory.join("suite.yaml").exists() {
        print(&format!("next: splitbrain run {name}/suite.yaml\n"));
    }
    Ok(ExitCode::Pass)
}

fn is_python(driver: &Path) -> bool {
    driver.extension().is_some_and(|extension| extension == "py")
}

/// Returns the command line that starts a driver. A name that is not a file is left to the `PATH`.
fn driver_command(driver: &Path, args: &Args) -> anyhow::Result<String> {
    let words = if is_python(driver) {
        vec!["python3".into(), path_in_suite(driver, args)?]
    } else if driver.exists() {
        vec![Path::new(".").join(path_in_suite(driver, args)?)]
    } else {
        vec![driver.to_path_buf()]
    };

    let words: Vec<String> = words.iter().map(|word| word.display().to_string()).collect();
    shlex::try_join(words.iter().map(String::as_str)).context("the driver's path is invalid")
}

/// Writes a driver template. An existing file belongs to the user, so we keep it even with
/// `--force`.
fn write_driver_if_absent(file: &Path) -> anyhow::Result<()> {
    if file.symlink_metadata().is_err() {
        directory::write(file, embedded::text("drivers/register.py").expect("it is embedded"))?;
        print(&format!("wrote {}\n", file.display()));
    }
    Ok(())
}

/// Returns the path that the suite should use for `file`. A suite resolves relative paths from its
/// own directory, so we need an absolute path if the suite is written to another directory.
fn path_in_suite(file: &Path, args: &Args) -> anyhow::Result<PathBuf> {
    let is_here = args.file.parent().is_none_or(|parent| parent.as_os_str().is_empty());
    if is_here { Ok(file.into()) } else { std::path::absolute(file).context("no such path") }
}

/// Builds the suite's `target` from the options, and asks the user for anything missing.
fn target_from_options(args: &Args) -> Result<Json, Failure> {
    let mut target = match &args.compose {
        Some(file) => compose_target(file, args)?,
        None => {
            let example = "./kv --id {node} --http {client} --raft {peer} --peers {others.node}={others.dial}";
            let run =
                or_prompt(&args.run, "--run or --compose", "Command that starts a node", example)?;
            local_target(&run, args.nodes)
        }
    };

    if let Some(driver) = &args.driver {
        target["driver"] = json!(driver_command(driver, args)?);
    } else if let Some(name) = args.like.as_ref().filter(|_| args.compose.is_none()) {
        for (key, value) in protocol_of_shipped(name)?.as_object().into_iter().flatten() {
            target[key] = value.clone();
        }
    } else if target.get("like").is_none() {
        let flags = "--read and --write, --like for a protocol that we ship, or --driver";
        let read = or_prompt(&args.read, flags, "Request that reads a key", "GET /keys/{key}")?;
        let example = r#"PUT /keys/{key} {"value":"{value}"}"#;
        let write = or_prompt(&args.write, "--write", "Request that writes a key", example)?;

        let (protocol, read) = parse_request(&read)?;
        let (other, write) = parse_request(&write)?;
        if other != protocol {
            let message =
                format!("--read is in {}, but --write is in {}", protocol.key(), other.key());
            return Err(Failure::usage(Diagnostic::new(message, "an HTTP path begins with `/`")));
        }
        target[protocol.key()] = json!({ "read": read, "write": write });
    }

    if let Some(proto) = &args.proto {
        target["proto"] = json!(Path::new(".").join(path_in_suite(proto, args)?));
    }
    if let Some(status) = &args.status {
        target["status"] = parse_request(status)?.1;
    }
    Ok(target)
}

/// Builds the target for nodes that the command `run` starts, with the keys that its placeholders
/// imply.
fn local_target(run: &str, nodes: u32) -> Json {
    let mut target = json!({ "run": run });

    // A number in the command may be a quorum, and a configuration file may have one.
    let is_usual = nodes == u32::from(splitbrain_targets::loading::DEFAULT_NODES);
    let mut words = run.split([' ', '=', ':']);
    if !is_usual || words.any(|word| ["2", "3"].contains(&word) || names_configuration(word)) {
        target["nodes"] = nodes.into();
    } else {
        target["explore"] = json!({ "guarantees": [{ "nodes": [3, 4, 5] }] });
    }

    let names = template::names(run);

    // Without `{client}`, an unknown name such as `{address}` is more likely meant as that one.
    let ports = ports_in(run);
    if !ports.is_empty() && names.iter().any(|name| name.starts_with("client")) {
        target["ports"] = json!(ports);
    }
    if nodes > 1 && names.iter().any(|name| name.starts_with("seed.")) {
        target["one-by-one"] = json!("first-start");
    }
    target
}

/// Returns whether a word in a command is a configuration file, or the option for one.
fn names_configuration(word: &str) -> bool {
    const EXTENSIONS: [&str; 10] =
        ["cfg", "cnf", "conf", "hcl", "ini", "json", "properties", "toml", "yaml", "yml"];

    let path = Path::new(word.trim_matches(['"', '\'']));
    path.extension().is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known))
        || (word.starts_with('-') && word.trim_start_matches('-').starts_with("conf"))
        || (path.is_file() && !is_code(path))
}

/// Describes what we have added to the target, and what else the probe saw.
fn describe_findings(target: &Json, probed: Option<&Probed>) -> String {
    let mut text = String::new();
    let mut add = |key: &str, finding: &str| {
        text += &(wrapped(&format!("  {key:9}  "), finding).join("\n") + "\n");
    };

    for port in target["ports"].as_array().into_iter().flatten() {
        add(
            "ports",
            &format!("`{{{}}}` is an additional address on each node", template::plain(port)),
        );
    }
    if target.get("one-by-one").is_some() {
        add("start", "one node at a time, so that the seed is running when the others join it");
    }
    if probed.is_some_and(|probed| probed.is_data_empty) {
        add(
            "data",
            "the store wrote no file in `{data}`, and disk faults reach no other directory. Pass `{data}` as its data directory, or start it there as docs/reference/disk-model.md explains",
        );
    }

    let read = &target[file::protocol_of(target).unwrap_or_default().key()]["read"];
    let Some(value) = read.get("value").or(target.get("driver")) else { return text };
    if read.is_object() && value == "" {
        add("value", "the whole response to a read");
    } else if read.is_object() {
        add("value", &format!("at {value} in the response to a read"));
    }
    if let Some(probed) = probed.filter(|_| read.is_object()) {
        add("size", &describe_value_size(probed.largest_value));
    }
    if let Some(matcher) = read.get("absent") {
        add("absent", &format!("a read of a missing key gets {matcher}"));
    }
    for key in ["leader", "id", "role", "epoch", "applied", "committed"] {
        if let Some(pointer) = target.get(key) {
            add(key, &format!("at {pointer} in the status"));
        }
    }

    if target["leaders"] == "many" {
        add(
            "leaders",
            "many, because every node claims to be the leader. If that is by design, uncomment `consistency: eventual`. If there should be one leader, the nodes have not joined each other: add the joins under `after`, and delete `leaders`",
        );
    } else if target["leader"].is_null() && target["role"].is_null() && target["nodes"] != 1 {
        add(
            "leader",
            "not found, so most faults cannot aim at it. Add `status` with `leader` or `role`, or say `leaders: none` or `many`",
        );
    }
    if target.get("redirect").is_some() {
        add("redirect", "followers redirect writes, and clients will follow them");
    }
    if let Some(matcher) = target["fails"].get(0) {
        add(
            "fails",
            &format!(
                "followers refused a write with {matcher}. Please check that this response always means \"not applied\""
            ),
        );
    }
    text
}

/// Says which values the tests will write, given the largest one that the probe could read back.
fn describe_value_size(largest: Option<u32>) -> String {
    let Some(largest) = largest else {
        return "a value padded with zeros did not come back unchanged, so tests write only small numbers".to_string();
    };

    let size = units::counted(largest.into(), "byte");
    if largest < LARGE_VALUE {
        return format!("values of {size} work, but the next size that we tried does not");
    }
    format!("values of {size} work")
}

/// Builds the target for a store that a Compose file starts: its nodes, their client ports, and the
/// known target whose protocol they speak. We guess whatever the options leave open, and print the
/// result.
fn compose_target(file: &str, args: &Args) -> Result<Json, Failure> {
    let project = Project::read(file, &Default::default())?;
    let nodes = match &args.containers[..] {
        [] => guess::nodes(&project).map_err(Failure::usage)?,
        given => given.to_vec(),
    };
    if let Some(unknown) = nodes.iter().find(|node| !project.services().contains(node)) {
        let help = format!("its services are {}", project.services().join(", "));
        return Err(Failure::usage(Diagnostic::new(
            format!("{file} has no service `{unknown}`"),
            help,
        )));
    }

    let kinds = splitbrain_targets::kinds()?;
    // Skip targets with several kinds of nodes, such as Kafka's brokers and controller. A name
    // alone isn't enough to inherit from them.
    let inheritable = kinds
        .iter()
        .filter(|kind| splitbrain_targets::description::to_json(kind)["kinds"].is_null());
    let mut names: Vec<_> = inheritable.map(|kind| kind.name()).collect();
    names.retain(|name| name != splitbrain_targets::loading::BUILTIN);
    let known = args.like.as_ref().or(guess::target_for_image(project.image(&nodes[0]), &names));
    let known_kind = kinds.iter().find(|kind| Some(&kind.name()) == known);
    let usual_port = known_kind.and_then(|kind| kind.containers.client_port(NodeId(1)));

    let ports = match args.client_port[..] {
        [] => guess::client_ports(&project, &nodes, usual_port).map_err(Failure::usage)?,
        [port] => vec![port; nodes.len()],
        _ if args.client_port.len() == nodes.len() => args.client_port.clone(),
        _ => {
            return Err(Failure::usage(format!(
                "--client-port needs one port, or {}",
                nodes.len()
            )));
        }
    };
    // A member that serves no clients, such as an arbiter, must still be cut off with the nodes.
    let mut dependencies = project.services();
    dependencies.retain(|other| {
        !nodes.contains(other) && nodes.iter().any(|node| project.are_alike(node, other))
    });
    print(&describe_services(&project, &nodes, &ports, &dependencies));

    let port =
        if ports.iter().all(|port| *port == ports[0]) { json!(ports[0]) } else { json!(ports) };
    let path = path_in_suite(Path::new(file), args)?;
    let mut target =
        json!({ "compose": path, "containers": nodes, "nodes": nodes.len(), "client-port": port });
    if !dependencies.is_empty() {
        target["dependencies"] = json!(dependencies);
    }
    if let Some(known) = known.filter(|_| args.read.is_none() && args.driver.is_none()) {
        target["like"] = json!(known);
    }
    Ok(target)
}

/// Says which services became nodes, and which did not.
fn describe_services(
    project: &Project,
    nodes: &[String],
    ports: &[u16],
    dependencies: &[String],
) -> String {
    let mut text = String::new();
    for (number, (service, port)) in (1..).zip(nodes.iter().zip(ports)) {
        text += &format!("n{number} is the service `{service}`, with clients on port {port}\n");
    }
    for other in project.services().iter().filter(|service| !nodes.contains(service)) {
        let role = if dependencies.contains(other) {
            "is a dependency: faults can hit it, but it gets no clients"
        } else {
            "is not a node, so no fault will hit it"
        };
        text += &format!("`{other}` {role}\n");
    }
    text
}

/// Returns an option's value, or asks the user for it.
fn or_prompt(
    option: &Option<String>,
    flags: &str,
    question: &str,
    example: &str,
) -> Result<String, Failure> {
    if let Some(value) = option {
        return Ok(value.clone());
    }
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(Diagnostic::new(
            format!("the {} is missing", question.to_lowercase()),
            format!("add {flags}; see `splitbrain init --help`"),
        )));
    }

    eprint(&format!("{question}, such as\n  {example}"));
    std::io::stderr().write_all(b"> ").ok();

    let mut line = String::new();
    std::io::stdin().lock().read_line(&mut line).context("cannot read your input")?;
    match line.trim() {
        "" => Err(Failure::usage("no input was given")),
        line => Ok(line.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_without_a_quorum_or_a_configuration_gets_more_sizes() {
        let has_sizes = |run| !local_target(run, 3)["explore"].is_null();

        assert!(has_sizes("./kv --listen {client}"));
        for run in ["./kv --quorum 2", "./kv --config=/etc/kv", "./kv -c conf/kv.toml"] {
            assert!(!has_sizes(run), "{run}");
        }
    }
}
