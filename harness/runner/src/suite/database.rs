//! Generates the suite for `run STORE --url URL`, which tests a database that the user already
//! runs.
//!
//! For example, with just a URL we run contended transactions without faults, to see which
//! isolation levels hold. With `--inject`, we instead run the user's failover script at 3 s and
//! look for lost writes.

use anyhow::anyhow;
use serde_json::{Value as Json, json};
use splitbrain_config::units::Time;
use splitbrain_history::InvalidValue;
use splitbrain_history::operation::Capability;
use splitbrain_record::Diagnostic;
use splitbrain_targets::description::to_json;
pub use splitbrain_targets::loading::by_url::description;
use splitbrain_targets::{KnownTargets, embedded};
use splitbrain_workloads::WorkloadSpec;

use super::Suite;

/// The time that we allow on top of `--observe`, for `--inject`, `--heal` and the recovery.
const COMMANDS_AND_RECOVERY: Time = Time::from_secs(25 * 60);

/// What the user asked for. The URLs and commands are placeholders such as `{env.NAME}`.
pub struct Test {
    /// One of [`stores`].
    pub store: String,
    /// The name prefix for the test's tables or keys.
    pub name: String,
    /// One connection string for each node.
    pub urls: Vec<String>,
    /// `None` for a test without a fault.
    pub failover: Option<Failover>,
    /// The name of the workload to run instead of list appends.
    pub workload: Option<String>,
    /// The directory with the user's own commands, which run alongside the built-in workload.
    pub commands: Option<String>,
}

/// The user's own failover.
pub struct Failover {
    /// The script that triggers the failover.
    pub inject: String,
    /// The script that undoes the failover.
    pub heal: Option<String>,
    /// The time between `inject` and `heal`. `None` means as long as the failover takes, up to 30
    /// s.
    pub observe: Option<Time>,
}

/// Returns the stores that can be tested by URL.
pub fn stores() -> Vec<&'static str> {
    let stores = embedded::descriptions().map(|(store, _)| store);
    stores.filter(|store| description(store).is_some()).collect()
}

/// Returns the store that a URL's scheme refers to, as in `NAME://`, `NAMEs://` or `NAME+srv://`.
/// The scheme can also match a driver's name, for forks that share a driver.
pub fn store_of(url: &str) -> Option<&'static str> {
    let (scheme, _) = url.split_once("://")?;
    let driver = Some(format!("splitbrain-{scheme}"));
    stores().into_iter().find(|store| {
        scheme.starts_with(store)
            || description(store).is_some_and(|own| own.client.driver == driver)
    })
}

/// Parses the value of `--observe`.
///
/// # Errors
///
/// If it isn't a time, or doesn't fit in a run.
pub fn parse_observe(text: &str) -> Result<Time, InvalidValue> {
    let time: Time = text.parse()?;
    let longest = super::limits::DURATION_MAX.minus(COMMANDS_AND_RECOVERY);
    if time.is_zero() || time > longest {
        return Err(InvalidValue::new(
            format!("1ms to {}m", longest.duration().as_secs() / 60),
            text,
        ));
    }
    Ok(time)
}

/// Returns a suite with a single test.
///
/// # Errors
///
/// If the store can't be tested by URL, or the test is invalid.
pub fn suite(test: &Test, kinds: &KnownTargets) -> anyhow::Result<Suite> {
    let mut run = match &test.failover {
        None => isolation_run(),
        Some(failover) => failover_run(failover),
    };
    if let Some(name) = &test.workload {
        check_workload(name, &test.store)?;
        run["workload"] = json!(name);
        // The workload's own level applies.
        run.as_object_mut().expect("a run is a map").remove("consistency");
    }
    if let Some(directory) = &test.commands {
        run["alongside"] = json!([run["workload"].take()]);
        run["workload"] = json!({ "commands": { "in": directory } });
    }

    let suite = json!({ "suite": test.store, "target": target(test)?, "tests": [run] });

    super::parse("--url", &super::write(&suite, &[]), kinds).map_err(anyhow::Error::from)
}

/// Explains why a workload cannot run by URL. Other mistakes are left to the suite's validation.
fn check_workload(name: &str, store: &str) -> Result<(), Diagnostic> {
    let refusal = |why: &str| format!("the workload `{name}` cannot run with --url: {why}");
    if name == "commands" {
        return Err(Diagnostic::new(refusal("it needs a directory"), "use --commands DIR"));
    }

    let spec = splitbrain_config::from_json::<WorkloadSpec>(&json!({ name: {} }));
    let (Ok(spec), Some(target)) = (spec, description(store)) else { return Ok(()) };
    let capabilities = target.capabilities();
    let Some(lacking) = spec.needs().into_iter().find(|need| !capabilities.contains(need)) else {
        return Ok(());
    };

    let why = match lacking {
        Capability::LocalRead | Capability::SessionRead | Capability::BoundedRead => {
            "it reads at chosen replicas, and a URL need not lead to one particular server".into()
        }
        other => format!("it needs {other}, which the driver for {store} does not offer"),
    };
    Err(Diagnostic::new(refusal(&why), "docs/reference/drivers.md lists each store's workloads"))
}

fn target(test: &Test) -> anyhow::Result<Json> {
    let own = description(&test.store).ok_or_else(|| {
        anyhow!("--url: expected one of {} before it, got \"{}\"", stores().join(", "), test.store)
    })?;
    let driver = own.client.driver.as_deref().expect("a database has a driver");

    let mut target = to_json(&own);
    target["driver"] = json!(format!("{driver} --name {}", test.name));
    target["urls"] = json!(test.urls);
    // The database may be far away.
    target["timeouts"] =
        json!({ "status": "5s", "start": "30s", "settle": "60s", "command": "10m" });
    Ok(target)
}

/// Runs transactions that often conflict. The judge raises the level to the one that the server
/// reports, and the summary says which other levels held.
fn isolation_run() -> Json {
    json!({
        "name": "no-faults",
        "workload": { "append": { "open": 3, "steps": 4, "elements": 30 } },
        "consistency": "read-committed",
        "clients": 8,
        "rate": 100,
        "duration": "10s",
        "timeout": "10s",
    })
}

/// Runs single list appends and reads, where every lost write is visible. The load ends once the
/// database has been serving again for a while.
fn failover_run(failover: &Failover) -> Json {
    let observe = failover.observe.unwrap_or(Time::from_secs(30));
    let script = |script: &String| format!(r#"env script={script} sh -c 'eval "$script"'"#);
    let mut fault = json!({
        "node": "n1",
        "inject": script(&failover.inject),
        "at": "3s",
        "for": observe,
    });
    if let Some(heal) = &failover.heal {
        fault["heal"] = json!(script(heal));
    }

    json!({
        "name": "failover",
        "workload": "append",
        "clients": 8,
        "rate": 50,
        "duration": observe.plus(COMMANDS_AND_RECOVERY),
        "timeout": "2s",
        "stop": if failover.observe.is_some() { "after-faults" } else { "after-failover" },
        "faults": [{ "command": fault }],
    })
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::WORKLOADS;

    use super::*;

    #[test]
    fn every_store_has_a_valid_suite_with_and_without_a_failover() {
        assert_eq!(stores().len(), 5);
        for store in stores() {
            let script = "{env.SCRIPT}".to_string();
            let observe = parse_observe("35m").unwrap();
            let failover =
                Failover { inject: script.clone(), heal: Some(script), observe: Some(observe) };

            for failover in [None, Some(failover)] {
                let urls = vec!["{env.FIRST}".to_string(), "{env.SECOND}".to_string()];
                let test = Test {
                    store: store.to_string(),
                    name: "own".to_string(),
                    urls,
                    failover,
                    workload: None,
                    commands: None,
                };
                suite(&test, &KnownTargets::default())
                    .unwrap_or_else(|why| panic!("{store}: {why}"));
            }
        }
    }

    #[test]
    fn a_url_supports_the_workloads_of_the_local_driver_or_says_why_not() {
        for store in stores() {
            let (_, yaml) = embedded::descriptions().find(|(name, _)| *name == store).unwrap();
            let local = yaml.lines().find_map(|line| line.strip_prefix("can: ")).unwrap_or("");

            for (name, _) in WORKLOADS {
                let spec = splitbrain_config::from_json::<WorkloadSpec>(&json!({ name: {} }));
                let runs_locally = name != "commands"
                    && spec.unwrap().needs().iter().all(|need| local.contains(need.name()));
                let test = Test {
                    store: store.to_string(),
                    name: "own".to_string(),
                    urls: vec!["{env.FIRST}".to_string()],
                    failover: None,
                    workload: Some(name.to_string()),
                    commands: None,
                };
                if let Err(why) = suite(&test, &KnownTargets::default()) {
                    let why = why.to_string();
                    assert!(why.contains("cannot run with --url"), "{store}, {name}: {why}");
                    assert!(!runs_locally || why.contains("replicas"), "{store}, {name}: {why}");
                }
            }
        }
    }

    #[test]
    fn an_observation_that_does_not_fit_into_a_run_is_rejected() {
        for time in ["0s", "40m"] {
            assert_eq!(parse_observe(time).unwrap_err().expected, "1ms to 35m");
        }
    }
}
