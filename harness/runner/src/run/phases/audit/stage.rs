//! The audit's stages.

/// The points at which the audit reads the final state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Healed,
    Rewritten,
    Restarted,
    RewrittenAfterRestart,
}
