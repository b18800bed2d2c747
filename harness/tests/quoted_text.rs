//! A store's text stays text in reports, logs and printed commands.
