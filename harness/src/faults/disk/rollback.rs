//! The `disk-rollback` fault: an old copy of a node's data, or of some files in it, is put back, as by
//! a restored backup or image of a disk.

use serde::{Deserialize, Serialize};
use splitbrain_workloads::seed::Stream;

use crate::config::units::Time;
use crate::faults::support::damage::{self, Damage, Damaging};
use crate::faults::{ClusterView, Fault, Problem, ResolvedFault, Selector, Skip};
use crate::store::files::{FileRole, Files};

/// The greatest age: the end of a run waits for it.
const AGE_MAX: Time = Time::from_secs(30);

/// Parameters of a `disk-rollback`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskRollback {
    /// Whose data is put back.
    pub node: Selector,
    /// How old the copy is when it is put back.
    pub age: Time,
    /// Which files are put back; all by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<Files>,
}

impl Fault for DiskRollback {
    fn describe(&self) -> String {
        format!("{}, {} old{}", self.node, self.age, damage::in_files(self.files.as_ref()))
    }

    fn victim_serves(&self) -> bool {
        false
    }

    fn prepares(&self) -> Time {
        self.age
    }

    fn role_of_files(&self) -> Option<FileRole> {
        self.files.as_ref()?.role()
    }

    fn own_problems(&self, _nodes: u16) -> Vec<Problem> {
        let out = format!("an age of {} is out of range: 1ms to {AGE_MAX}", self.age);
        let is_out = self.age.is_zero() || self.age > AGE_MAX;
        let age = Problem::found(&[(is_out, &["age"], &out, "")]);
        damage::problems(&self.node).into_iter().chain(age).collect()
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let node = self.node.pick_one(view, rng)?;
        let damage = Damage::Rollback(self.age.duration());
        Ok(ResolvedFault::new(vec![node], Damaging::new(node, damage, self.files.clone())))
    }
}
