//! Runs three clients against the register, and checks what they saw.

use std::time::Duration;

use consistency_checker::{AnomalyKind, Level, Recorder, Report, Request, Response, check};
use tokio::time::timeout;

use crate::{Acknowledge, backup, primary, read, write};

/// Short enough that some calls time out.
const TIMEOUT: Duration = Duration::from_millis(500);

async fn client(id: u32, recorder: Recorder<Request, Response>) -> turmoil::Result {
    for value in (1..=20).map(|number| i64::from(100 * id + number)) {
        // After a timeout or an error the call is dropped, so its outcome is unknown.
        let call = recorder.invoke(id, Request::write("x", value));
        if let Ok(Ok(())) = timeout(TIMEOUT, write(value)).await {
            call.ok(Response::Done);
        }

        let call = recorder.invoke(id, Request::read("x"));
        if let Ok(Ok(value)) = timeout(TIMEOUT, read()).await {
            call.ok(Response::Value(value));
        }
    }
    Ok(())
}

fn simulate(acknowledge: Acknowledge) -> Report {
    let mut simulation =
        turmoil::Builder::new().rng_seed(1).simulation_duration(Duration::from_secs(60)).build();
    simulation.host("primary", move || primary(acknowledge));
    simulation.host("backup", backup);

    let recorder = Recorder::new();
    for id in 1..=3 {
        simulation.client(format!("client-{id}"), client(id, recorder.clone()));
    }
    simulation.run().expect("the simulation ends");

    check(&Level::LINEARIZABLE, &recorder)
}

#[test]
fn the_register_is_linearizable() {
    simulate(Acknowledge::AfterReplication).assert_ok();
}

#[test]
fn an_early_acknowledgement_causes_a_stale_read() {
    let report = simulate(Acknowledge::AtOnce);
    println!("{report}");
    assert_eq!(report.anomaly(), Some(AnomalyKind::StaleRead), "{report}");
}
