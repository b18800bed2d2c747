//! Lets Ctrl-C end a phase early.

use crate::run::shared::context::Run;

use splitbrain_record::Event;
use tokio::sync::watch;

/// Awaits `work` and returns `true`, or records an interrupt and returns `false`.
pub(crate) async fn unless_interrupted(
    run: &Run<'_>,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<bool> {
    tokio::select! {
        biased;
        () = interrupted(&run.interrupt) => {
            run.events.emit(Event::Interrupted);
            Ok(false)
        }
        result = work => result.map(|()| true),
    }
}

/// Waits until the run must end early.
pub(crate) async fn interrupted(interrupt: &watch::Receiver<bool>) {
    interrupt.clone().wait_for(|stop| *stop).await.ok();
}
