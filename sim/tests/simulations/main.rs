//! Simulated clusters. They are one program, so that no core idles beside a long test.

#[cfg(feature = "sim")]
mod chains;
#[cfg(feature = "sim")]
mod determinism;
#[cfg(feature = "sim")]
mod exemptions;
mod guard;
#[cfg(feature = "sim")]
mod impossible;
#[cfg(feature = "sim")]
mod lattice;
#[cfg(feature = "sim")]
mod long;
#[cfg(feature = "sim")]
mod quorum;
#[cfg(feature = "sim")]
mod seeds;
#[cfg(feature = "sim")]
mod soak;
#[cfg(feature = "sim")]
mod sweep;
mod transcripts;

/// With the default allocator, a run takes twice as long.
#[cfg(feature = "sim")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
