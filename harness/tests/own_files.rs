//! We destroy nothing of the user's, and a full disk erases no failure.
