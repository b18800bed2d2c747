//! Tests that render whole results. [`samples`] builds the suites, and [`golden`] compares their
//! reports with the files in `reports/samples/`.

mod golden;
mod json;
pub(crate) mod samples;
mod screens;
mod store_text;
