//! A test fixture for this crate and its dependents. Its methods panic on I/O errors.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::Disk;

/// A data directory and its fault orders. To simulate killing the process, drop its [`Disk`].
pub struct Machine {
    dir: TempDir,
    power_failures: u64,
}

impl Machine {
    /// Creates the data and orders directories inside a temporary directory.
    #[expect(clippy::new_without_default, reason = "it creates files")]
    pub fn new() -> Machine {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(dir.path().join("orders")).expect("a directory");
        fs::create_dir(dir.path().join("data")).expect("a directory");
        Machine { dir, power_failures: 0 }
    }

    /// The data directory.
    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    pub(crate) fn orders_dir(&self) -> PathBuf {
        self.dir.path().join("orders")
    }

    /// Opens the disk, as a starting process does.
    pub fn start(&self) -> Disk {
        Disk::faulty(&self.orders_dir(), &self.data()).expect("a disk")
    }

    /// Replaces the orders.
    pub fn order(&self, mut orders: Value) {
        orders["version"] = json!(1);
        let unfinished = self.dir.path().join("orders.tmp");
        fs::write(&unfinished, orders.to_string()).expect("orders");
        fs::rename(unfinished, self.orders_dir().join("orders")).expect("orders");
    }

    /// Orders a power failure, which the next start carries out.
    pub fn cut_power(&mut self, torn: Option<u64>) {
        self.power_failures += 1;
        self.order(json!({ "power-failure": { "number": self.power_failures, "torn": torn } }));
    }

    /// Reads a counter from the report.
    pub fn report(&self, counter: &str) -> u64 {
        let text = fs::read(self.orders_dir().join("report")).unwrap_or_default();
        let report: Value = serde_json::from_slice(&text).unwrap_or_default();
        report[counter].as_u64().unwrap_or(0)
    }
}
