//! Network faults.
//!
//! Each one resolves to a list of directed links, and proves its effect with those links' traffic
//! counters. For example, delaying n1's outbound traffic in a three-node cluster affects `n1->n2`
//! and `n1->n3`, and counts only if some of that traffic was actually delayed.

pub(crate) mod bandwidth;
pub(crate) mod delay;
pub(crate) mod half_open;
pub(crate) mod packet;
pub(crate) mod partition;
pub(crate) mod reset;
