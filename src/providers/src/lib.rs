//! Clients of the services that provide a Cronclave node with addresses, secrets and identities.
//!
//! | module | contents |
//! |---|---|
//! | [`discovery`] | looks up the addresses of nodes in AWS, in Kubernetes or with a program |
//! | [`secret_stores`] | reads secrets from Vault, from AWS or with a program |
//! | [`oidc`] | signs users in through an OpenID Connect provider |
//! | `aws` | sends signed requests to AWS |
//! | [`kube`] | calls the Kubernetes API |
//! | [`lookup_program`] | runs a program that a setting names, and returns what it prints |

#[cfg(feature = "aws")]
pub mod aws;
pub mod discovery;
pub mod kube;
pub mod lookup_program;
pub mod oidc;
pub mod secret_stores;
