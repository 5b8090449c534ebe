//! The handlers of the API, by subject. [`calls`](crate::calls) lists each with its route.

pub(crate) mod access;
pub(crate) mod cluster;
pub(crate) mod jobs;
pub(crate) mod runs;
