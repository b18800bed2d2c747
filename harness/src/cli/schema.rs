//! `splitbrain schema`: the JSON Schema of a suite, for editors.

use splitbrain_reports::judge::ExitCode;

use super::{Ended, print};
use crate::store;
use crate::suite::schema::schema;

pub(super) fn main() -> Ended {
    print(&format!("{:#}\n", schema(&store::kinds()?)));
    Ok(ExitCode::Pass)
}
