//! No secret reaches a file that users share.
