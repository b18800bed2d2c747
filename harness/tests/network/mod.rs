//! Tests the networks between real nodes. The proxies' own tests are in `harness/testbed/tests/`.

mod bypass;
mod packet_switch;
mod probes;
