//! An empty crate that depends on everything, and is a dev-dependency of every other member.
//!
//! Cargo gives a dependency only the features that the selected members need. Without this crate,
//! `cargo test -p CRATE` would therefore compile its own copy of serde, and of everything that uses
//! serde. `scripts/dev/same-features.sh` checks that it doesn't.
