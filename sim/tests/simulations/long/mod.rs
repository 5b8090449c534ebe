//! The stored plans, which take minutes. `make test-long` and the gate run them.

mod corpus;
mod planted;
mod scenarios;
