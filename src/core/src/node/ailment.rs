//! The reasons why a node that answers is not healthy: [`Ailment`].

pub use cronclave_consensus::leader::ailment::Ailment;
pub(super) use cronclave_consensus::leader::ailment::HEALTHY_WITHIN;
