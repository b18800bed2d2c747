//! What we assume about other programs agrees with their manuals.
