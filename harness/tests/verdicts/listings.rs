//! Tests what we conclude from a list that lacks an element, and that no idempotency key is sent
//! for two requests.

use std::collections::BTreeMap;
use std::fs;

use indoc::indoc;
use serde_json::Value as Json;
use splitbrain_results::compressed;

use crate::support::exit_codes::{FAIL, PASS, UNDECIDED};
use crate::support::program;
use crate::support::suite::{self};
use crate::support::toy::Toy;

fn set() -> Toy {
    Toy::new().workload("set").target("timeouts: { settle: 3s }")
}

/// Returns a correct store whose target does not describe its pages.
fn paged() -> Toy {
    set().flaw("page=30")
}

#[test]
fn a_list_that_is_cut_short_is_undecided_and_names_the_next_step() {
    let toy = paged().run("stop: on-violation");

    let report =
        toy.ends(UNDECIDED, &["was cut short at 30 elements", "`next`", "stopped growing"]);
    assert!(!report.contains("stale"), "{report}");
}

#[test]
#[ignore = "long"]
fn a_store_with_pages_passes_if_it_is_read_by_key() {
    paged().workload("{ set: { by-key: true } }").ends(PASS, &[]);
}

#[test]
#[ignore = "long"]
fn replicas_may_order_their_pages_differently() {
    for level in ["linearizable", "eventual"] {
        let toy = paged().flaw("hashed-lists").nodes(2).run(&format!("consistency: {level}"));

        toy.ends(UNDECIDED, &["cut short at 30 elements"]);
    }
}

#[test]
#[ignore = "long"]
fn an_element_beyond_the_first_page_is_lost_if_its_key_is_absent() {
    let toy = paged().flaw("memory-only=45-50").target("survives: kill");

    toy.ends(FAIL, &["5 lost writes", "absent"]);
}

#[test]
#[ignore = "long"]
fn a_list_that_omits_an_existing_key_fails_as_inconsistent() {
    for workload in ["set", "{ set: { lists: 0 } }"] {
        let toy = set().flaw("unlisted=s/0+7").workload(workload);

        let report = toy.ends(FAIL, &["stale read", "the list is inconsistent"]);
        assert!(!report.contains("writes lost") && !report.contains("cut short"), "{report}");
    }
}

#[test]
#[ignore = "long"]
fn a_store_that_cannot_read_single_elements_is_judged_by_its_lists() {
    paged().flaw("no-reads").fails_for("lost-write");
}

#[test]
#[ignore = "long"]
fn a_write_that_only_a_list_during_the_load_missed_is_not_blamed_on_a_final_read() {
    let toy = set().flaw("stale-first-list").workload("{ set: { lists: 1 } }");

    let report = toy.ends(FAIL, &["1 stale read"]);
    assert!(!report.contains("a final read missed"), "{report}");
}

#[test]
#[ignore = "long"]
fn crash_images_of_a_store_with_pages_do_not_fail() {
    needs!(Fuse, Namespaces);
    let toy = set().flaw("page=5").flaw("data-directory").target("env: { DATA: '{data}' }");
    let toy = toy.target("survives: kill").target("refuses: { power-failure: it never syncs }");
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("suite.yaml"), toy.write_to(&directory)).unwrap();

    let search = "explore suite.yaml --crash-images -j 2 -n 6";
    program::ends(directory.path(), search, UNDECIDED, &["cut short"]);
}

#[test]
fn no_idempotency_key_is_sent_for_two_requests() {
    let suite = indoc! {"
        suite: keys
        target: { store: { profile: raft } }
        tests:
        - { name: only, workload: idempotent-retry, alongside: [jobs], duration: 2s }
    "};
    let directory = tempfile::tempdir().unwrap();
    suite::ends(directory.path(), suite, PASS, &[]);

    // We read the lines ourselves, because the history's reader leaves out the preflight check.
    let mut requests: BTreeMap<u64, Json> = BTreeMap::new();
    let (mut probes, mut rewrites) = (0, 0);
    for workload in ["only", "only/alongside-jobs"] {
        let run = directory.path().join("runs/latest").join(workload);
        let history = compressed::open(&run.join("history.jsonl")).unwrap();
        for line in std::io::read_to_string(history).unwrap().lines() {
            let event: Json = serde_json::from_str(line).unwrap();
            let once = &event["invoke"]["once"];
            let Some(key) = once["request"].as_u64() else { continue };

            let first = requests.entry(key).or_insert_with(|| once["op"].clone());
            assert_eq!(*first, once["op"], "both have the key {key}");
            probes += u32::from(event["probe"] == true);
            rewrites += u32::from(event["rewrite"] == true);
        }
    }
    assert!(probes >= 2 && rewrites > 0, "{probes} probes, {rewrites} rewrites");
}
