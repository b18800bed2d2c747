//! Listings that lack an element, and idempotency keys.
