#[test]
fn survives_faults() {
    let program = concat!("program=", env!("CARGO_BIN_EXE_kv"));
    let status = std::process::Command::new("splitbrain")
        .args(["run", "splitbrain.yaml", "--set", program])
        .status()
        .expect("splitbrain should be on PATH");
    assert!(status.success(), "splitbrain: {status}");
}
