//! A store under test, as its description says: command lines, probes and clients.
//!
//! The built-in store and a stranger's are the same here. The names that templates may use are in
//! [`names`](super::names); docs/targets.md lists them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use serde_json::Value as Json;
use splitbrain_reports::record::Role;
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::{Capability, NodeId, OpKind};

use super::clock::{ClockControl, NodeClock};
use super::description::{Description, Links};
use super::driver::DriverClient;
use super::faketime::{self, Faketime};
use super::http::{self, HttpClient};
use super::names::{Names, is_known};
use super::request::{self, Answered, Request};
use super::{
    Beside, Client, MemberChange, NodeStatus, Target, Unusable, Wiring, find_on_path, template,
};
use crate::suite::nearest;
use crate::suite::target::TargetSpec;

/// How long a proxy may take to find out that nobody listens behind it: a connection on this machine.
const HANGS_UP: Duration = Duration::from_millis(50);

/// The description's word for clocks that libfaketime makes wrong.
const LIBFAKETIME: &str = "libfaketime";

/// The name by which the last node that said it leads is known; no store has such a one.
const LAST_LEADER: &str = "the last leader";

/// A target as its description says.
pub struct Described {
    spec: TargetSpec,
    settings: Arc<BTreeMap<String, String>>,
    description: Arc<Description>,
    program: PathBuf,
    version: String,
    progress: bool,
    faketime: Option<Faketime>,
    /// For status, past the proxies; not a logical client.
    sampler: reqwest::Client,
}

impl Described {
    /// Finds the program, and asks for its version.
    pub(super) fn open(
        spec: &TargetSpec,
        description: &Description,
    ) -> Result<Described, Unusable> {
        let unusable = |what: String| Unusable {
            what,
            help: "see the keys of a target description in docs/targets.md".to_string(),
        };
        let description = description.with(&spec.all_settings()).map_err(unusable)?;
        // Nothing listens anywhere yet; only settings have a meaning.
        let nowhere = Wiring::default();
        let names = Names { wiring: &nowhere, node: NodeId(1), spec, member: None };
        let line = |line: &Option<String>| match line {
            Some(line) => names.words(line).map(Some).map_err(unusable),
            None => Ok(None),
        };
        let missing = |missing: Unusable| Unusable {
            help: description.install.clone().unwrap_or(missing.help),
            what: missing.what,
        };
        let found = |program: &str| program_of(program).map_err(missing);
        // Of a cluster that somebody else starts there is no program.
        let program = match line(&description.run)? {
            Some(words) => found(&words[0])?,
            None => PathBuf::new(),
        };
        if let Some(words) = line(&description.driver)? {
            found(&words[0])?;
        }
        let version = match line(&description.version)? {
            Some(words) => version_in(&output(&words).map_err(unusable).map_err(missing)?),
            None => String::new(),
        };
        let progress = match line(&description.check)? {
            Some(words) => {
                let answer = output(&words).map(|text| Answered::new(0, text)).map_err(unusable)?;
                description.progress || answer.find("/progress") == Json::Bool(true)
            }
            None => description.progress,
        };
        let faketime = match description.clock.as_deref() {
            Some(LIBFAKETIME) => Some(Faketime::for_program(&program)?),
            _ => None,
        };
        Ok(Described {
            spec: spec.clone(),
            settings: Arc::new(spec.all_settings()),
            sampler: http::client(Duration::from_secs(1), &description)
                .map_err(|error| unusable(format!("{error:#}")))?,
            description: Arc::new(description),
            program,
            version,
            progress,
            faketime,
        })
    }

    /// Asks a node something at its real port.
    ///
    /// # Errors
    ///
    /// What it said instead of what was wanted.
    async fn ask(
        &self,
        request: &Request,
        wiring: &Wiring,
        node: NodeId,
        member: Option<NodeId>,
        limit: Duration,
    ) -> Result<Answered, String> {
        let names = Names { wiring, node, spec: &self.spec, member };
        let endpoints = &wiring.nodes[&node];
        if let Some(text) = &request.log {
            let is_logged = endpoints.logged(text).then(Answered::default);
            return is_logged.ok_or_else(|| format!("{text:?} is not in its log"));
        }
        let (answer, success) = if let Some(command) = &request.command {
            let commands = wiring.commands.as_ref().ok_or("no command can be run")?;
            let ended = commands.run(&names.words(command)?, limit).await;
            let (status, text) = ended.map_err(|error| format!("{error:#}"))?;
            (Answered::new(status, text), 0..1)
        } else if let Some(operation) = &request.driver {
            let driver = wiring.driver.as_ref().ok_or("the target has no `driver`")?;
            (driver.tell(endpoints.client, operation, limit).await?, 200..300)
        } else if request.line().is_none() {
            let connected = tokio::net::TcpStream::connect(endpoints.client);
            let connected = tokio::time::timeout(limit, connected).await;
            let is_open = match connected {
                // A proxy may stand there, which hangs up if nobody listens behind it.
                Ok(Ok(stream)) => match tokio::time::timeout(HANGS_UP, stream.peek(&mut [0])).await
                {
                    Ok(heard) => heard.is_ok_and(|bytes| bytes > 0),
                    Err(_) => true,
                },
                _ => false,
            };
            let nobody = || format!("nobody listens at {}", endpoints.client);
            return is_open.then(Answered::default).ok_or_else(nobody);
        } else {
            let base = self.description.base(endpoints.client);
            let values = |name: &str| match name {
                "timeout-ms" => Some(Json::from(limit.as_millis().max(1) as u64)),
                name => names.value(name).map(Json::String),
            };
            let headers = &self.description.headers;
            let built = request.build(&self.sampler, (&base, headers), &values, limit);
            let answer = request::send(built.ok_or("there is no request")?).await;
            (answer.map_err(|_| format!("no answer within {} ms", limit.as_millis()))?, 200..300)
        };
        let is_success = request.ok.0.contains_key("status") || success.contains(&answer.status);
        match is_success && request.ok.holds(&answer) {
            true => Ok(answer),
            false => Err(format!("status {}: {:.300}", answer.status, answer.text)),
        }
    }
}

#[async_trait]
impl Target for Described {
    fn name(&self) -> &str {
        &self.spec.kind
    }

    fn nodes(&self) -> u16 {
        self.spec.nodes
    }

    fn spares(&self) -> u16 {
        self.spec.spares()
    }

    fn settings(&self) -> BTreeMap<String, String> {
        let settings = self.spec.all_settings().into_iter();
        settings.filter(|(_, value)| !value.is_empty()).collect()
    }

    fn program(&self) -> &Path {
        &self.program
    }

    fn version(&self) -> &str {
        &self.version
    }

    fn description(&self) -> &Description {
        &self.description
    }

    fn reads_locally(&self) -> bool {
        self.description.capabilities().contains(&Capability::LocalRead)
    }

    fn promises_progress(&self) -> bool {
        self.progress
    }

    fn command(
        &self,
        node: NodeId,
        wiring: &Wiring,
        is_first_start: bool,
    ) -> anyhow::Result<Vec<String>> {
        let Description { run, first, spare, shared, beside, .. } = &*self.description;
        let names = Names { wiring, node: wiring.owner(node), spec: &self.spec, member: None };
        let more = first.as_ref().filter(|_| node == NodeId(1) && is_first_start);
        let line = match wiring.beside.get(&node) {
            Some(Beside { name, of: None }) => Some(&shared[name].run),
            Some(Beside { name, .. }) => Some(&beside[name]),
            None if node.0 > self.spec.nodes => spare.as_ref(),
            None => run.as_ref(),
        };
        let mut words = Vec::new();
        for line in [line, more].into_iter().flatten() {
            words.extend(names.words(line).map_err(anyhow::Error::msg)?);
        }
        let program = words.first_mut().context("there is no command that starts a node")?;
        *program = program_of(program)?.display().to_string();
        Ok(words)
    }

    fn environment(&self, node: NodeId, wiring: &Wiring) -> BTreeMap<String, String> {
        let names = Names { wiring, node: wiring.owner(node), spec: &self.spec, member: None };
        let env = self.description.env.iter();
        env.map(|(name, text)| (name.clone(), names.expand(text).join(","))).collect()
    }

    fn words(&self, line: &str, node: NodeId, wiring: &Wiring) -> anyhow::Result<Vec<String>> {
        let names = Names { wiring, node, spec: &self.spec, member: None };
        names.words(line).map_err(anyhow::Error::msg)
    }

    fn files(&self, node: NodeId, wiring: &Wiring) -> BTreeMap<String, String> {
        let names = Names { wiring, node, spec: &self.spec, member: None };
        let line = |text: &str| names.expand(text).join("\n");
        let files = self.description.files.iter();
        files
            .map(|(name, text)| {
                (name.clone(), text.lines().map(|text| line(text) + "\n").collect())
            })
            .collect()
    }

    fn disk_layer(&self, folder: &Path) -> Option<Vec<String>> {
        let folder = folder.display().to_string();
        let disk = self.description.disk.as_ref()?;
        Some(disk.split_whitespace().map(|word| word.replace("{folder}", &folder)).collect())
    }

    fn clock_control(&self, file: &Path) -> Option<Vec<String>> {
        let file = file.display().to_string();
        let clock = self.description.clock.as_ref().filter(|_| self.faketime.is_none())?;
        Some(clock.split_whitespace().map(|word| word.replace("{file}", &file)).collect())
    }

    fn clock_environment(&self, file: &Path) -> Vec<(String, String)> {
        self.faketime.as_ref().map_or_else(Vec::new, |faketime| faketime.environment(file))
    }

    fn clock_words(&self, control: &ClockControl) -> String {
        match self.faketime {
            Some(_) => faketime::words(control),
            None => control.words(),
        }
    }

    fn refuses(&self, kind: &str, form: &str) -> Option<String> {
        self.faketime.as_ref().and_then(|_| faketime::refuses(kind, form))
    }

    async fn clock(&self, wiring: &Wiring, node: NodeId, limit: Duration) -> Option<NodeClock> {
        let Description { status, running, time, .. } = &*self.description;
        let answer = self.ask(status.as_ref()?, wiring, node, None, limit).await.ok()?;
        let time = template::plain(&answer.find(time.as_ref()?));
        let wall = chrono::DateTime::parse_from_rfc3339(&time).ok()?.timestamp_micros();
        Some(NodeClock {
            running: Duration::from_micros(answer.find(running.as_ref()?).as_u64()?),
            wall,
        })
    }

    async fn is_ready(&self, wiring: &Wiring, node: NodeId, limit: Duration) -> bool {
        let ready = match wiring.beside.get(&node) {
            // An agent need not listen anywhere.
            Some(Beside { of: Some(_), .. }) => return true,
            Some(Beside { name, .. }) => {
                self.description.shared[name].ready.clone().unwrap_or_default()
            }
            None => match &self.description.ready {
                Some(ready) => ready.clone(),
                None => return self.status(wiring, node, limit).await.is_some(),
            },
        };
        self.ask(&ready, wiring, node, None, limit).await.is_ok()
    }

    async fn status(&self, wiring: &Wiring, node: NodeId, limit: Duration) -> Option<NodeStatus> {
        let description = &*self.description;
        let request = description.status.as_ref().or(description.ready.as_ref());
        let request = request.cloned().unwrap_or_default();
        let answer = self.ask(&request, wiring, node, None, limit).await.ok()?;
        let part = |at: &Option<String>| at.as_ref().map(|at| answer.find(at));
        let number = |at: &Option<String>| {
            let value = template::plain(&part(at)?);
            value.parse::<u64>().ok()
        };
        let members = |at: &Option<String>| {
            let listed = part(at).unwrap_or_default();
            let listed = listed.as_array().into_iter().flatten();
            listed.filter_map(|it| wiring.node_of(&template::plain(it))).collect()
        };
        if let Some(id) = part(&description.id).filter(|id| !id.is_null()) {
            wiring.learn(template::plain(&id), node);
        }
        let named = part(&description.leader).map(|it| wiring.node_of(&template::plain(&it)));
        let role = match (part(&description.role), named) {
            (Some(role), _) => role_of(&template::plain(&role)),
            (None, Some(leader)) if leader == Some(node) => Role::Leader,
            (None, Some(_)) => Role::Follower,
            (None, None) => Role::Up,
        };
        if role == Role::Leader {
            wiring.learn(LAST_LEADER.to_string(), node);
        }
        Some(NodeStatus {
            role,
            epoch: number(&description.epoch).unwrap_or(0),
            // Where only a leader says so, the others follow the last that did.
            leader: match named {
                // Whoever leads need not name itself.
                Some(leader) => leader.or((role == Role::Leader).then_some(node)),
                None => wiring.node_of(LAST_LEADER).filter(|_| role != Role::Up),
            },
            applied: number(&description.applied).unwrap_or(0),
            committed: number(&description.committed).or(number(&description.lag)).unwrap_or(0),
            says_behind: part(&description.seconds_behind)
                .and_then(|says| template::plain(&says).parse::<f64>().ok())
                .map(|seconds| Micros((seconds * 1e6) as u64)),
            voters: members(&description.voters),
            learners: members(&description.learners),
        })
    }

    async fn misread(&self, wiring: &Wiring, is_late: bool, limit: Duration) -> Option<String> {
        let Description { status, leader, role, epoch, applied, committed, lag, .. } =
            &*self.description;
        let (mut answers, mut refused) = (Vec::new(), None);
        for node in NodeId::first(self.spec.nodes) {
            match self.ask(status.as_ref()?, wiring, node, None, limit).await {
                Ok(answer) => answers.push(answer),
                Err(said) => refused = Some(format!("{node} answered `status` with {said}")),
            }
        }
        let Some(last) = answers.last() else { return refused };
        let keys = [
            ("leader", leader),
            ("role", role),
            ("epoch", epoch),
            ("applied", applied),
            ("committed", committed),
            ("lag", lag),
        ];
        let nowhere = keys.into_iter().find_map(|(key, at)| {
            let at = at.as_ref()?;
            let is_nowhere = answers.iter().all(|answer| answer.find(at).is_null());
            let what = || format!("`{key}: {at}` finds nothing in the status {:.300}", last.text);
            is_nowhere.then(what)
        });
        nowhere.or(is_late.then(|| format!("the last status was {:.300}", last.text)))
    }

    async fn promote(&self, wiring: &Wiring, node: NodeId, limit: Duration) -> Result<(), String> {
        let request = self.description.promote.as_ref().ok_or("the target has no `promote`")?;
        self.ask(request, wiring, node, None, limit).await.map(drop)
    }

    async fn change_members(
        &self,
        wiring: &Wiring,
        via: NodeId,
        change: MemberChange,
        limit: Duration,
    ) -> Result<(), String> {
        let (request, node) = match change {
            MemberChange::Add(node) => (&self.description.add, node),
            MemberChange::Remove(node) => (&self.description.remove, node),
        };
        let request = request.as_ref().ok_or("the target cannot change its members")?;
        self.ask(request, wiring, via, Some(node), limit).await.map(drop)
    }

    async fn join(
        &self,
        wiring: &Wiring,
        step: usize,
        limit: Duration,
    ) -> Option<Result<String, String>> {
        let request = self.description.after.get(step)?;
        Some(self.ask(request, wiring, NodeId(1), None, limit).await.map(|answer| answer.text))
    }

    fn client(
        &self,
        wiring: &Arc<Wiring>,
        address: SocketAddr,
        others: &BTreeMap<NodeId, SocketAddr>,
        limit: Duration,
    ) -> Box<dyn Client> {
        if let Some(driver) = wiring.driver.clone() {
            return Box::new(DriverClient { driver, address, limit });
        }
        Box::new(HttpClient {
            description: self.description.clone(),
            wiring: wiring.clone(),
            settings: self.settings.clone(),
            client: http::client(limit, &self.description)
                .expect("one like it was made when the target was opened"),
            address,
            others: others.clone(),
            limit,
            seen: None,
            login: None,
            last: Answered::default(),
        })
    }
}

/// The version among the words that a program says of itself.
fn version_in(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    let is_version =
        |word: &&str| word.trim_start_matches('v').starts_with(|c: char| c.is_ascii_digit());
    line.split_whitespace().find(is_version).unwrap_or(line).to_string()
}

/// What a node says it is, in the words that stores have for it.
fn role_of(word: &str) -> Role {
    let word = word.to_lowercase();
    let is = |words: &[&str]| words.iter().any(|known| word.contains(known));
    match () {
        () if is(&["candidate"]) => Role::Candidate,
        () if is(&["leader", "primary", "master", "true"]) => Role::Leader,
        () => Role::Follower,
    }
}

/// A program by its path, or by its name on `PATH` or beside splitbrain.
pub(crate) fn program_of(word: &str) -> Result<PathBuf, Unusable> {
    let found = match word.contains('/') {
        true => std::path::absolute(word).ok().filter(|path| path.is_file()),
        false => find_on_path(word),
    };
    found.ok_or_else(|| Unusable {
        what: match word.contains('/') {
            true => format!("there is no program {word}"),
            false => format!("{word} is neither on PATH nor beside splitbrain"),
        },
        help: "install it, or give its path; a path begins where splitbrain is started".to_string(),
    })
}

/// What a command prints, which is asked before anything starts.
fn output(words: &[String]) -> Result<String, String> {
    let output = Command::new(program_of(&words[0]).map_err(|error| error.to_string())?)
        .args(&words[1..])
        .output()
        .map_err(|error| format!("{}: {error}", words[0]))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_string()),
        false => Err(String::from_utf8_lossy(&output.stderr).trim().to_string()),
    }
}

/// What a description lacks, and what in it nobody understands: each with the keys that lead there.
pub(crate) fn problems(description: &Description) -> Vec<(Vec<String>, String)> {
    let Description { run, addresses, http, driver, .. } = description;
    let mut problems = Vec::new();
    let mut add = |key: &str, what: String| problems.push((vec![key.to_string()], what));
    if run.is_none() && addresses.is_empty() {
        add("name", "a target needs `run`, the command that starts a node".to_string());
    }
    if driver.is_none() && !(http.contains_key(&OpKind::Read) && http.contains_key(&OpKind::Write))
    {
        let what = "a target needs `http` with `read` and `write`, or a `driver`";
        add("http", what.to_string());
    }
    let commands = [run, &description.first, &description.spare];
    let commands = commands.into_iter().flatten().chain(description.env.values());
    let commands = commands.chain(&description.before).chain(description.files.values());
    let commands = commands.chain(description.beside.values());
    let Description { set, shared, beside, .. } = description;
    let known = || set.keys().chain(shared.keys()).chain(beside.keys());
    for name in commands.flat_map(|text| template::names(text)) {
        if !is_known(name, known()) {
            let what = format!("`{{{name}}}` means nothing in a command; a setting needs `set`");
            add("run", what);
        }
    }
    let names = description.files.keys().map(|name| ("files", name));
    let names = names.chain(beside.keys().map(|name| ("beside", name)));
    for (key, name) in names.chain(shared.keys().map(|name| ("shared", name))) {
        if !crate::nofollow::stays_below(std::path::Path::new(name)) {
            add(key, format!("`{name}` leads out of the node's directory; use a plain name"));
        }
    }
    let is_apart = description.links == Links::Namespaces;
    if is_apart && !addresses.is_empty() {
        let what = "nodes that somebody else starts cannot be put into namespaces";
        add("links", what.to_string());
    }
    let direct = ["all.client", "all.peer", "others.client", "others.peer"];
    let run = run.iter().flat_map(|run| template::names(run));
    for name in run.filter(|name| direct.contains(name) && !is_apart) {
        let what = format!("`{{{name}}}` leads past the proxies, so links could not be cut");
        add("run", format!("{what}; write `dial` instead of `client` or `peer`"));
    }
    let it = description;
    let pointers = [
        ("id", &it.id),
        ("leader", &it.leader),
        ("role", &it.role),
        ("epoch", &it.epoch),
        ("applied", &it.applied),
        ("committed", &it.committed),
        ("lag", &it.lag),
        ("seconds-behind", &it.seconds_behind),
        ("voters", &it.voters),
        ("learners", &it.learners),
    ];
    for (key, pointer) in pointers {
        pointer.iter().filter_map(|it| no_pointer(it)).for_each(|what| add(key, what));
    }
    for (kind, request) in http {
        let mut add = |key: &str, what| {
            problems.push((vec!["http".into(), kind.to_string(), key.into()], what))
        };
        let names = [Some(request), request.create.as_deref()].into_iter().flatten();
        for name in names.flat_map(Request::names) {
            if !(http::NAMES.contains(&name) || description.set.contains_key(name)) {
                let meant =
                    nearest(name, http::NAMES).map(|it| format!("did you mean `{{{it}}}`?"));
                let meant = meant.unwrap_or("a setting needs `set`".to_string());
                let method = request.line().map_or(String::new(), |(method, _)| method.to_string());
                add(&method, format!("`{{{name}}}` means nothing in a request; {meant}"));
            }
        }
        let pointers =
            [("value", &request.value), ("values", &request.values), ("version", &request.version)];
        for (key, pointer) in pointers {
            pointer.iter().filter_map(|it| no_pointer(it)).for_each(|what| add(key, what));
        }
    }
    problems
}

/// Why a text leads nowhere in a JSON answer, if it does not (RFC 6901).
fn no_pointer(text: &str) -> Option<String> {
    let leads = text.is_empty() || text.starts_with(['/', ':', '{']);
    (!leads).then(|| format!("`{text}` is no JSON pointer; write `/{text}`"))
}

/// Asks the target itself whether settings make sense, if it has a command for that.
///
/// # Errors
///
/// What the command says.
pub(crate) fn check(spec: &TargetSpec, description: &Description) -> Result<(), String> {
    let Some(check) = &description.check else { return Ok(()) };
    let nowhere = Wiring::default();
    let names = Names { wiring: &nowhere, node: NodeId(1), spec, member: None };
    output(&names.words(check)?).map(drop)
}
