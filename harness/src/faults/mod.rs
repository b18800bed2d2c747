//! Faults that need a program of their own around the store under test.

pub mod disk;
