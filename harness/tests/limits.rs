//! Input past a stated limit is refused before the work.
