//! Tests that a run destroys no files, leaks no secrets, and cannot be spoiled by other users.

mod foreign_files;
mod quoted_text;
mod results;
mod secrets;
mod shared_machine;
