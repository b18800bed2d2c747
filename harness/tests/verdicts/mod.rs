//! Tests that a flawed store fails for the right reason, and that a correct store is never blamed.

mod audit;
mod blame;
mod broken_stores;
mod convergence;
mod crashes;
mod known_bugs;
mod listings;
mod safe_stops;
mod same_result;
mod shards;
mod stuck_nodes;
mod user_checks;
