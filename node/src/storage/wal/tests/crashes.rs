//! Runs random sequences of appends, syncs, kills, power failures, failed syncs and full disks, and
//! checks them against a model.
//!
//! Once a record is synced, or returned by a recovery, every later recovery must find it. Any
//! further records must be the ones appended after it, in order and unchanged. For example, after
//! "append A, sync, append B, append C, power failure", the model allows A, AB or ABC, but not AC.

use proptest::prelude::*;
use serde_json::json;

use super::record;
use crate::storage::wal::*;
use crate::testing::long_tests::cases;
use splitbrain_disk::testing::Machine;

const US: Identity = Identity { cluster: 0xC0FFEE, node: 2 };
const OPTIONS: Options =
    Options { segment_bytes: 3 * PAGE_BYTES, fsync: Fsync::Always, bugs: Bugs::NONE };

#[derive(Clone, Debug)]
enum Step {
    Append(Vec<usize>),
    Sync,
    Purge,
    Kill,
    /// With a seed, a random part of the unsynced data survives.
    PowerFailure(Option<u64>),
    /// A sync fails, and the process restarts.
    FailedSync,
    /// A write fails or finds the disk full, and the process restarts.
    FailedWrite(bool),
}

fn step() -> impl Strategy<Value = Step> {
    let sizes = prop::collection::vec(0usize..2500, 1..6);
    prop_oneof![
        6 => sizes.prop_map(Step::Append),
        3 => Just(Step::Sync),
        1 => Just(Step::Purge),
        1 => Just(Step::Kill),
        1 => prop::option::of(any::<u64>()).prop_map(Step::PowerFailure),
        1 => Just(Step::FailedSync),
        1 => any::<bool>().prop_map(Step::FailedWrite),
    ]
}

struct Run {
    machine: Machine,
    log: Option<Log>,
    /// The appended records that are not purged, oldest first.
    appended: Vec<Record>,
    /// How many `appended` records must survive.
    promised: usize,
    kind: u8,
}

impl Run {
    fn new() -> Run {
        let machine = Machine::new();
        let log = Some(open_on_machine(&machine).0);
        Run { machine, log, appended: Vec::new(), promised: 0, kind: 0 }
    }

    fn log(&mut self) -> &mut Log {
        self.log.as_mut().expect("the process runs")
    }

    fn append(&mut self, sizes: &[usize]) -> io::Result<()> {
        let records: Vec<Record> = sizes
            .iter()
            .map(|bytes| {
                self.kind = self.kind.wrapping_add(1);
                record(self.kind, *bytes)
            })
            .collect();
        // An append syncs all frames before its last one.
        self.appended.extend(records.iter().cloned());
        self.log().append(&records)
    }

    /// Performs a step on the log. Each restart checks that the guaranteed records survived.
    /// `machine.order` sets the disk's faults, and an empty order clears them.
    fn perform(&mut self, step: &Step) {
        match step {
            Step::Append(sizes) => self.append(sizes).expect("a healthy disk"),
            Step::Sync => {
                self.log().sync().expect("a healthy disk");
                self.promised = self.appended.len();
            }
            Step::Purge => {
                self.log().sync().expect("a healthy disk");
                self.promised = self.appended.len();
                // Purge at most the older half. Both `appended` and the log count from the first
                // record that the last recovery returned.
                let records = self.appended.len() as u64 / 2;
                self.log().purge(records).expect("a healthy disk");
            }
            Step::Kill => {
                let all = self.appended.len();
                let purged = self.restart();
                let accounted_for = purged + self.appended.len();
                assert_eq!(accounted_for, all, "a kill loses nothing that was written");
            }
            Step::PowerFailure(torn) => {
                self.log = None;
                self.machine.cut_power(*torn);
                self.restart();
                self.machine.order(json!({}));
            }
            Step::FailedSync => {
                self.append(&[100]).expect("a healthy disk");
                self.machine.order(json!({ "fail": "syncs" }));
                self.log().sync().expect_err("it fails");
                self.machine.order(json!({}));
                self.log().sync().expect_err("and is not tried again");
                self.restart();
            }
            Step::FailedWrite(full) => {
                let orders =
                    if *full { json!({ "full": "writes" }) } else { json!({ "fail": "writes" }) };
                self.machine.order(orders);
                self.append(&[100]).expect_err("it fails");
                self.machine.order(json!({}));
                self.append(&[100]).expect_err("and is not tried again");
                self.restart();
            }
        }
    }

    /// Restarts the log. Returns how many records were purged from its front.
    fn restart(&mut self) -> usize {
        self.log = None;
        let (log, recovered) = open_on_machine(&self.machine);
        let found = recovered.records;
        // A purge deletes whole segments. All records are distinct.
        let gone = found.first().map_or(0, |first| {
            self.appended.iter().position(|record| record == first).expect("a record of ours")
        });
        let appended = &self.appended[gone..];
        assert!(appended.starts_with(&found), "another record than was appended, or another order");
        assert!(gone + found.len() >= self.promised, "a promised record is gone");
        self.promised = found.len();
        self.appended = found;
        self.log = Some(log);
        gone
    }
}

fn open_on_machine(machine: &Machine) -> (Log, Recovered) {
    let dir = machine.data().join("log");
    open_on(&machine.start(), &dir, US, &OPTIONS).expect("no loss of power makes a log damaged")
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(96) as u32))]

    #[test]
    fn synced_records_survive_any_sequence_of_disk_faults(
        steps in prop::collection::vec(step(), 1..40),
    ) {
        let mut run = Run::new();
        for step in &steps {
            run.perform(step);
        }
        run.perform(&Step::PowerFailure(None));
        run.perform(&Step::PowerFailure(Some(1)));
    }
}

#[test]
fn records_recovered_after_a_failed_sync_survive_the_next_power_failure() {
    let mut run = Run::new();
    run.append(&[40, 50]).expect("a healthy disk");
    run.perform(&Step::Sync);
    run.perform(&Step::FailedSync);
    assert_eq!(run.promised, 3, "the page cache still has the record, so the start hands it out");
    run.perform(&Step::PowerFailure(None));
    assert_eq!(run.promised, 3);
}

#[test]
fn a_frame_torn_by_sectors_is_cut_and_the_log_goes_on() {
    let mut kept = 0;
    for seed in 0..cases(60) {
        let mut run = Run::new();
        run.append(&[300]).expect("a healthy disk");
        run.perform(&Step::Sync);
        run.append(&[700, 800, 900]).expect("a healthy disk");
        run.perform(&Step::PowerFailure(Some(seed)));
        assert!([1, 4].contains(&run.promised), "a frame is there whole or not at all");
        kept += u64::from(run.machine.report("kept-sectors") > 0);
        run.append(&[10]).expect("a healthy disk");
        run.perform(&Step::Sync);
        run.perform(&Step::PowerFailure(None));
    }
    assert!(kept >= cases(30), "only {kept} frames were torn");
}

#[test]
fn without_fsync_a_power_failure_loses_only_unsynced_records() {
    let mut machine = Machine::new();
    let options = Options { fsync: Fsync::Never, ..OPTIONS };
    let open = |machine: &Machine| {
        open_on(&machine.start(), &machine.data().join("log"), US, &options).expect("a log")
    };
    let (mut log, _) = open(&machine);
    log.append(&[record(1, 100)]).and_then(|()| log.sync()).expect("a healthy disk");
    drop(log);
    let (mut log, recovered) = open(&machine);
    assert_eq!(recovered.records, [record(1, 100)], "a kill loses nothing");
    log.append(&[record(2, 100)]).and_then(|()| log.sync()).expect("a healthy disk");
    drop(log);
    machine.cut_power(None);
    let (_, recovered) = open(&machine);
    assert_eq!(recovered.records, [record(1, 100)], "a start syncs what it hands out");
}

/// Any sectors from any frames may survive, across several segments.
#[test]
fn without_fsync_recovery_returns_a_prefix_after_any_power_failure() {
    let options = Options { fsync: Fsync::Never, ..OPTIONS };
    // Count the recoveries that found frames after a hole, and the ones that found them in several
    // segments. The test proves little unless both cases occur.
    let mut holes = 0;
    let mut later = 0;
    for seed in 0..cases(100) {
        let mut machine = Machine::new();
        let dir = machine.data().join("log");
        let mut appended: Vec<Record> = Vec::new();
        for round in 0..3_u64 {
            let (mut log, recovered) =
                open_on(&machine.start(), &dir, US, &options).expect("a log that promised nothing");
            machine.order(json!({}));
            assert!(appended.starts_with(&recovered.records), "seed {seed}: another beginning");
            assert!(recovered.loose.iter().all(|path| path.exists()), "{:?}", recovered.loose);
            holes += u64::from(!recovered.loose.is_empty());
            later += u64::from(recovered.loose.len() > 1);
            appended = recovered.records;

            // Append 1 to 14 records of 200 to 2000 bytes.
            for at in 0..1 + (seed + round) % 14 {
                let record = record((appended.len() + 1) as u8, 200 + 300 * (at as usize % 7));
                log.append(std::slice::from_ref(&record)).expect("a healthy disk");
                log.sync().expect("which does nothing");
                appended.push(record);
            }
            drop(log);
            machine.cut_power(Some(seed * 3 + round));
        }
    }
    assert!(
        holes >= cases(5) && later >= cases(2) / 2,
        "{holes} holes, {later} over several segments"
    );
}

#[test]
fn an_unsynced_segment_or_purge_is_undone_by_a_power_failure() {
    for torn in [None, Some(3), Some(4), Some(5)] {
        let mut run = Run::new();
        for _ in 0..6 {
            run.append(&[2000, 2000]).expect("a healthy disk");
        }
        run.perform(&Step::Sync);
        run.log().purge(4).expect("a healthy disk");
        // The segments are deleted, but the directory is not synced again.
        run.perform(&Step::PowerFailure(torn));
        run.append(&[2000]).expect("a healthy disk");
        run.perform(&Step::Sync);
        run.perform(&Step::PowerFailure(torn));
    }
}

#[test]
fn a_full_disk_stops_the_log_at_the_end_of_its_segment_and_not_before() {
    let mut run = Run::new();
    // The next segment is already allocated, but the one after it is not.
    run.append(&[2000]).expect("a healthy disk");
    drop(run.log.take());
    run.restart();
    run.machine.order(json!({ "full": "growth" }));
    let mut written = 0;
    let error = loop {
        match run.append(&[2000]) {
            Ok(()) => written += 1,
            Err(error) => break error,
        }
        assert!(written < 20, "a full disk takes no more than what was prepared");
    };
    assert!(written >= 5, "only {written} records in the space that was there");
    assert_eq!(error.kind(), io::ErrorKind::StorageFull, "{error}");
    assert!(error.to_string().starts_with("cannot continue in the next segment"), "{error}");
    run.machine.order(json!({}));
    run.restart();
    run.append(&[2000]).expect("there is space again");
}
