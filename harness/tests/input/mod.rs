//! Tests how we read suites and results, including wrong, huge and hostile ones.

mod limits;
mod schema;
mod typed;
mod untrusted;
