//! Reads the histories of other tools.

pub(crate) mod answers;
pub(crate) mod clients;
#[cfg(test)]
mod corpus;
pub(crate) mod edn;
pub(crate) mod events;
pub(crate) mod forms;
#[cfg(test)]
pub(crate) mod fuzz;
#[cfg(test)]
mod garbage_tests;
pub(crate) mod indices;
pub mod jepsen_edn;
pub mod jepsen_log;
pub(crate) mod json;
pub(crate) mod models;
pub(crate) mod overlaps;
pub(crate) mod plume;
pub(crate) mod reading;
#[cfg(test)]
mod tests_banks;
#[cfg(test)]
mod tests_foreign;
#[cfg(test)]
mod tests_levels;
#[cfg(test)]
mod tests_objects;
#[cfg(test)]
mod tests_overlaps;
#[cfg(test)]
mod tests_plume;
pub(crate) mod timeline;
