//! Runs the scenarios in `scripts/*.txt` on a [`TestCluster`].
//!
//! A script has one command per line, and `#` starts a comment. Requests have numeric IDs, and
//! `put` writes its ID to a single fixed key. Messages stay in flight and writes stay unflushed
//! until a command says otherwise. [`run`] and [`expect`] list the commands.

use std::fs;
use std::path::Path;

use super::*;

#[test]
fn every_script_passes() {
    let dir = "src/single_leader/tests/scenarios/scripts";
    for file in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(dir)).unwrap() {
        let path = file.unwrap().path();
        let mut cluster = TestCluster::new(0, &[]);
        for (line, text) in (1..).zip(fs::read_to_string(&path).unwrap().lines()) {
            // Captured, and shown only on failure: the last line printed is the one that failed.
            #[expect(clippy::print_stdout, reason = "a failed test shows the lines that ran")]
            {
                println!("{}:{line}: {text}", path.display());
            }
            let words = text.split_whitespace().take_while(|word| !word.starts_with('#'));
            run(&mut cluster, &words.collect::<Vec<_>>());
        }
    }
}

fn run(cluster: &mut TestCluster, words: &[&str]) {
    match *words {
        [] => {}
        ["cluster", size, ref switches @ ..] => *cluster = TestCluster::new(parse(size), switches),
        ["elect", name, "among", ref among @ ..] => cluster.elect(parse(name), &nodes(among)),
        ["win", name, "with", voter] => cluster.win(parse(name), parse(voter)),
        ["put", id, "at", name] => cluster.put(parse(name), parse(id)),
        ["read", id, "at", name] => cluster.read(parse(name), parse(id)),
        ["promote", id, "at", name] => cluster.request(parse(name), parse(id), Request::Promote),
        ["settle", ref among @ ..] => cluster.settle(&nodes(among)),
        ["flush", name] => cluster.flush(parse(name)),
        ["deliver", from, "->", to] => {
            let (from, to, message) = cluster.take(parse(from), parse(to));
            cluster.step(to, frame(from, message));
        }
        ["drop", "all"] => cluster.wires.clear(),
        ["drop", from, "->", to] => cluster.lose(|a, b| (a, b) == (parse(from), parse(to))),
        ["tick", name, "after", millis, "ms"] => {
            cluster.now += Duration::from_millis(parse(millis));
            cluster.step(parse(name), Input::Tick);
        }
        ["repeat", times, ref command @ ..] => {
            (0..parse(times)).for_each(|_: u32| run(cluster, command))
        }
        ["expect", ref claim @ ..] => expect(cluster, claim),
        _ => panic!("unknown command"),
    }
}

fn expect(cluster: &TestCluster, words: &[&str]) {
    let failure = |id| match cluster.replies.get(&parse(id)) {
        Some(Outcome::Failed(failure)) => failure,
        other => panic!("the request did not fail: {other:?}"),
    };
    match *words {
        [name, "leads"] => assert_eq!(cluster.role(parse(name)), RoleName::Leader),
        [name, "follows"] => assert_eq!(cluster.role(parse(name)), RoleName::Follower),
        [id, "succeeded"] => assert!(cluster.is_done(parse(id))),
        [id, "pending"] => assert!(!cluster.replies.contains_key(&parse(id))),
        [id, "returned", value] => assert_eq!(cluster.value(parse(id)).as_deref(), Some(value)),
        [id, "failed", "definitely"] => assert!(failure(id).definite),
        [id, "failed", "indefinitely", "with", kind] => {
            assert!(!failure(id).definite);
            assert_eq!(format!("{:?}", failure(id).kind), kind);
        }
        [count, "messages", from, "->", to] => {
            let link = (parse(from), parse(to));
            let found = cluster.wires.iter().filter(|(a, b, _)| (*a, *b) == link).count();
            assert_eq!(found, parse::<usize>(count));
        }
        _ => panic!("unknown expectation"),
    }
}

fn parse<T: std::str::FromStr>(word: &str) -> T {
    word.parse().unwrap_or_else(|_| panic!("cannot parse `{word}`"))
}

fn nodes(names: &[&str]) -> Vec<NodeId> {
    names.iter().copied().map(parse).collect()
}
