//! Prints the verdicts in some `summary.json` files as a Markdown table, for `scripts/dev/update-store-pages.py`.

use std::io::{self, Write};

use splitbrain_record::json;
use splitbrain_reports::export::verdicts;

fn main() -> io::Result<()> {
    let mut suites = Vec::new();
    for path in std::env::args().skip(1) {
        suites.push(json::read_suite(std::fs::File::open(path)?).map_err(io::Error::other)?);
    }
    io::stdout().write_all(verdicts::table(&suites).as_bytes())
}
