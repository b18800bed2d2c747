//! Installs the programs that compare a network with a Linux bridge.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Writes the probe programs into a directory, and makes it writable for nodes that run as any
/// user.
pub(crate) fn write_to(directory: &Path) {
    fs::set_permissions(directory, fs::Permissions::from_mode(0o777)).unwrap();
    fs::write(directory.join("compare.py"), include_str!("../programs/probes/compare.py")).unwrap();
    fs::write(directory.join("node.py"), include_str!("../programs/probes/node.py")).unwrap();
}
