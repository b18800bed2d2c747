//! `splitbrain init`: asks how to start and call a store, probes it, and writes a first suite.

use std::io::{BufRead, IsTerminal, Write};
use std::path::PathBuf;

use anyhow::Context as _;
use serde_json::{Value as Json, json};
use splitbrain_reports::judge::ExitCode;

use super::{CommandResult, Failure, eprint, number, print, with_pool};
use crate::results::directory;
use crate::run::probe::store::{first_suite, probe};
use crate::store;
use crate::testbed::compose::project::Project;

#[derive(clap::Args)]
pub(super) struct Args {
    /// File to write
    #[arg(value_name = "FILE", default_value = "suite.yaml")]
    file: PathBuf,
    /// Command that starts a node, such as './kv --id {node} --http {client} --raft {peer} --peers
    /// {others.node}={others.dial}'. Write a repeated option as '[--peer
    /// {others.node}={others.dial}]...'. If omitted, you are prompted for it
    #[arg(long, value_name = "COMMAND")]
    run: Option<String>,
    /// Docker Compose file that starts the nodes, instead of --run
    #[arg(long, value_name = "FILE", conflicts_with_all = ["run", "nodes"])]
    compose: Option<String>,
    /// Services of that file that are the nodes [default: the most that share an image]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', requires = "compose")]
    services: Vec<String>,
    /// Port for clients inside a container [default: the first that its service publishes]
    #[arg(long, value_name = "PORT", requires = "compose")]
    client_port: Option<u16>,
    /// Known target whose client the nodes understand, instead of --read and --write [default: the
    /// one that their image is named after]
    #[arg(long, value_name = "TARGET", requires = "compose", conflicts_with_all = ["read", "write", "status"])]
    like: Option<String>,
    /// Request that reads a key, such as 'GET /keys/{key}'
    #[arg(long, value_name = "REQUEST")]
    read: Option<String>,
    /// Request that writes a key, such as 'PUT /keys/{key} {"value":"{value}"}'
    #[arg(long, value_name = "REQUEST")]
    write: Option<String>,
    /// Request for the status of a node, such as 'GET /status'
    #[arg(long, value_name = "REQUEST")]
    status: Option<String>,
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = number(1..=9))]
    nodes: u32,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let example =
        "./kv --id {node} --http {client} --raft {peer} --peers {others.node}={others.dial}";
    let mut target = match &args.compose {
        Some(file) => compose_target(file, args)?,
        None => {
            let run = or_prompt(&args.run, "Command that starts a node", example)?;
            json!({ "nodes": args.nodes, "run": run })
        }
    };
    if target.get("like").is_none() {
        let read = or_prompt(&args.read, "Request that reads a key", "GET /keys/{key}")?;
        let example = r#"PUT /keys/{key} {"value":"{value}"}"#;
        let write = or_prompt(&args.write, "Request that writes a key", example)?;
        target["http"] = json!({ "read": parse_request(&read)?, "write": parse_request(&write)? });
    }
    if let Some(status) = &args.status {
        target["status"] = parse_request(status)?;
    }
    let file = args.file.display();
    if args.file.symlink_metadata().is_ok() && !args.force {
        return Err(Failure::usage(format!("{file} exists; --force replaces it")));
    }
    with_pool(1, &|pool| {
        let mut target = target.clone();
        let pointers = probe(pool, &mut target)?;
        directory::write(&args.file, first_suite(&target))?;
        let lines = pointers.iter().map(|(key, pointer)| match pointer {
            Some(pointer) => format!("  {key:9}  at {pointer:?} in the answer\n"),
            None => format!("  {key:9}  not found; see docs/targets.md\n"),
        });
        let many = "  leaders    many, because every node says that it leads; the suite expects \
                    `consistency: eventual`\n";
        let lines = lines.chain((target["leaders"] == "many").then(|| many.to_string()));
        let tested = match target["like"].as_str() {
            Some(like) => format!("became ready as `{like}`"),
            None => "a value that was written could be read".to_string(),
        };
        print(&format!(
            "ok: {} nodes were started, and {tested}\n{}wrote {file}\nnext: splitbrain run {file}\n",
            target["nodes"],
            lines.collect::<String>()
        ));
        Ok(ExitCode::Pass)
    })
}

/// Returns the start of a target for a Compose file. What the options leave open is taken from the file.
fn compose_target(file: &str, args: &Args) -> Result<Json, Failure> {
    let project = Project::read(file, &Default::default())?;
    let all = project.services();
    let sharing = |one: &String| -> Vec<String> {
        all.iter().filter(|other| project.are_alike(one, other)).cloned().collect()
    };
    let nodes = match args.services.is_empty() {
        true => all.iter().rev().map(sharing).max_by_key(Vec::len).unwrap_or_default(),
        false => args.services.clone(),
    };
    let first = nodes.first().ok_or_else(|| Failure::usage(format!("{file} has no service")))?;
    let port = args.client_port.or(project.ports(first).first().copied()).ok_or_else(|| {
        Failure::usage(format!(
            "{file} publishes no port of `{first}`\n  = help: add --client-port"
        ))
    })?;
    // A suite finds the file relative to its own directory.
    let is_here = args.file.parent().is_none_or(|parent| parent.as_os_str().is_empty());
    let path =
        if is_here { file.into() } else { std::path::absolute(file).context("no such path")? };
    let mut target =
        json!({ "compose": path, "services": nodes, "nodes": nodes.len(), "client-port": port });
    let image = project.image(first).rsplit('/').next().unwrap_or_default();
    let is_image = |name: &String| image.split([':', '@', '-']).next() == Some(name);
    let known = store::kinds()?.iter().map(|kind| kind.name()).find(is_image);
    if let Some(like) = args.like.clone().or(known.filter(|_| args.read.is_none())) {
        target["like"] = like.into();
    }
    Ok(target)
}

/// Returns the value of an option, or asks the user for it.
fn or_prompt(option: &Option<String>, question: &str, example: &str) -> Result<String, Failure> {
    if let Some(value) = option {
        return Ok(value.clone());
    }
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(
            "expected --run or --compose, --read and --write\n  = help: splitbrain init --help",
        ));
    }
    eprint(&format!("{question}, such as\n  {example}"));
    std::io::stderr().write_all(b"> ").ok();
    let mut line = String::new();
    std::io::stdin().lock().read_line(&mut line).context("cannot read the answer")?;
    match line.trim() {
        "" => Err(Failure::usage("there was no answer")),
        line => Ok(line.to_string()),
    }
}

/// Parses `METHOD PATH [BODY]` into a request of a store description.
fn parse_request(line: &str) -> Result<Json, Failure> {
    let mut fields = line.trim().splitn(3, ' ');
    let (method, path) = (fields.next().unwrap_or_default(), fields.next());
    let path = path.filter(|_| ["GET", "POST", "PUT", "PATCH", "DELETE"].contains(&method));
    let path = path.ok_or_else(|| {
        Failure::usage(format!("expected a request such as `GET /keys/{{key}}`, got `{line}`"))
    })?;
    let mut request = json!({ method: path });
    if let Some(body) = fields.next() {
        request["body"] = serde_json::from_str(body).unwrap_or_else(|_| json!(body));
    }
    Ok(request)
}
