//! Correct stores that use ordinary features of HTTP pass.
