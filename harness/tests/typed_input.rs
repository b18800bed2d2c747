//! Files as people type them: their text survives, or the message names the cause.
