//! The file `DIR/orders`, which tells the disk what faults to inject.
//!
//! The writer replaces the file atomically, by renaming. We read it before every call, so an order
//! takes effect immediately. A missing file means no faults.
//!
//! ```text
//! {"version":1,"power-failure":{"number":1,"torn":77},"full":"growth","fail":"syncs",
//!  "sync-delay-ms":20,"stall-syncs":true}
//! ```

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;

use super::json_file;

const VERSION: u32 = 1;

/// The maximum sync delay. It is longer than any election timeout, but short enough for a process
/// to shut down in time.
const SYNC_DELAY_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct DiskControl {
    version: u32,
    /// The next start loses the unsynced data.
    #[serde(default)]
    pub(super) power_failure: Option<PowerFailure>,
    #[serde(default)]
    pub(super) full: Option<NoSpaceMode>,
    #[serde(default)]
    pub(super) fail: Option<Fail>,
    #[serde(default)]
    sync_delay_ms: u64,
    /// Syncs block while this is set.
    #[serde(default)]
    pub(super) stall_syncs: bool,
    /// Makes all earlier changes durable, like sync(1). This happens only once, in the first call
    /// that sees the order.
    #[serde(default)]
    pub(super) sync_all: bool,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub(super) struct PowerFailure {
    /// The power failure's sequence number, starting at 1. We skip it if the report says it already
    /// happened.
    pub(super) number: u64,
    /// For a torn power failure, the seed that picks which unsynced data survives.
    #[serde(default)]
    pub(super) torn: Option<u64>,
    /// Whether a torn failure affects only file contents, so that all names and lengths survive.
    #[serde(default, rename = "only-contents")]
    pub(super) only_contents: bool,
}

/// Which calls fail with `ENOSPC`.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub(super) enum NoSpaceMode {
    /// Writes that need new space, as on ext4 and XFS.
    Growth,
    /// All writes, as on the copy-on-write file systems Btrfs and ZFS.
    Writes,
}

/// Which calls fail with `EIO`.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Fail {
    Writes,
    Syncs,
}

impl Default for DiskControl {
    fn default() -> Self {
        DiskControl {
            version: VERSION,
            power_failure: None,
            full: None,
            fail: None,
            sync_delay_ms: 0,
            stall_syncs: false,
            sync_all: false,
        }
    }
}

impl DiskControl {
    pub(super) fn sync_delay(&self) -> Duration {
        Duration::from_millis(self.sync_delay_ms)
    }

    /// Fails with `InvalidData` if the file is malformed or has another version.
    pub(super) fn read(dir: &Path) -> io::Result<DiskControl> {
        let path = path_in(dir);
        let orders: DiskControl = json_file::read_or_default(&path)?;
        json_file::check_version(&path, VERSION, orders.version)?;

        if orders.sync_delay() > SYNC_DELAY_MAX {
            let most = SYNC_DELAY_MAX.as_millis();
            let why =
                format!("sync-delay-ms: expected at most {most}, got {}", orders.sync_delay_ms);
            return Err(json_file::invalid_data(&path, &why));
        }
        Ok(orders)
    }
}

fn path_in(dir: &Path) -> PathBuf {
    dir.join("orders")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn orders_are_parsed_as_documented_and_invalid_ones_are_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let read = |text: &str| {
            fs::write(path_in(dir.path()), text).expect("it is written");
            DiskControl::read(dir.path())
        };
        assert_eq!(DiskControl::read(dir.path()).expect("none"), DiskControl::default());
        let all = r#"{"version":1,"power-failure":{"number":1,"torn":77},"full":"growth",
            "fail":"syncs","sync-delay-ms":20,"stall-syncs":true,"sync-all":true}"#;
        let expected = DiskControl {
            version: VERSION,
            power_failure: Some(PowerFailure { number: 1, torn: Some(77), only_contents: false }),
            full: Some(NoSpaceMode::Growth),
            fail: Some(Fail::Syncs),
            sync_delay_ms: 20,
            stall_syncs: true,
            sync_all: true,
        };
        assert_eq!(read(all).expect("the example"), expected);
        assert_eq!(read(r#"{"version":1}"#).expect("nothing"), DiskControl::default());
        for bad in [
            "",
            "{}",
            r#"{"version":2}"#,
            r#"{"version":1,"ful":"growth"}"#,
            r#"{"version":1,"full":"half"}"#,
            r#"{"version":1,"sync-delay-ms":10001}"#,
        ] {
            let error = read(bad).expect_err(bad);
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{bad}: {error}");
        }
    }
}
