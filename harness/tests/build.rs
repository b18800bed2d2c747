//! Turns `SPLITBRAIN_LONG_TESTS` into `cfg(long_tests)`, so that a test that does not run is reported as
//! ignored, and not as passed.

fn main() {
    println!("cargo::rustc-check-cfg=cfg(long_tests)");
    println!("cargo::rerun-if-env-changed=SPLITBRAIN_LONG_TESTS");
    if std::env::var_os("SPLITBRAIN_LONG_TESTS").is_some() {
        println!("cargo::rustc-cfg=long_tests");
    }
}
