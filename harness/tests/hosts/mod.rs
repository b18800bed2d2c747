//! Tests how nodes start and end, on this machine and in containers. `../kubernetes/` covers pods.

mod cleanup;
mod compose;
mod failed_starts;
mod inherited_state;
mod reaper;
mod restricted;
