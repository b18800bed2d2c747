//! Small targets for testing suites and searches.

use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::Description;

/// Returns two kinds of target: one that supports everything, and one that supports little.
pub fn kinds() -> KnownTargets {
    let described = |text: &str| Description::parse(text).unwrap();
    let store = r#"
        name: store
        run: kv {node} {profile}
        set:
          profile: { default: raft, values: [raft, async] }
          spares: { values: ["1"] }
        status: { GET: / }
        leader: /leader
        applied: /applied
        committed: /committed
        promote: { POST: / }
        spare: kv
        disk: disk
        http:
          read: { GET: "/{key}?{consistency}" }
          write: { PUT: "/{key}" }
          compare-and-set: { POST: "/{key}/{expect}/{value}" }
          delete: { DELETE: "/{key}" }
          list: { GET: "/{key}?{consistency}" }
          increment: { POST: "/{key}" }
          append: { POST: "/{key}/{value}" }
          read-list: { GET: "/{key}?{consistency}" }
          transaction:
            POST: /
            body: ["{conditions}", "{then}", "{else}"]
            condition: "{key}"
            steps: { read: "{key}", write: "{key}", delete: "{key}", append: "{key}", read-list: "{key}" }
            results: /results
        on-disk: { log: "log/*", snapshot: snapshot }
        consistency: { local: local }
        once: id
    "#;
    let mut store = described(store);
    store.general.switches = Some(["election", "fencing", "fsync"].map(str::to_string).to_vec());
    let cache = r#"
        name: cache
        run: cache {copies} {prefer}
        set:
          copies: { default: "0", counts: others, about: how many nodes must have a write }
          prefer: { about: which nodes serve first }
        status: { GET: / }
        leader: /leader
        disk: disk
        refuses: { wipe: nobody finds its data again }
        http: { read: { GET: / }, write: { PUT: / }, compare-and-set: { POST: "/{key}/{expect}/{value}" } }
    "#;
    KnownTargets::from_iter([store, described(cache)])
}
