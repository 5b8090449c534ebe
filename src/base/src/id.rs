//! Names and ids as newtypes, so that the compiler does not let one be used in place of another.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

#[doc(hidden)]
#[macro_export]
macro_rules! number_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash,
            Serialize, Deserialize,
        )]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }
    };
}

macro_rules! hex_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash,
            Serialize, Deserialize,
        )]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:016x}", self.0)
            }
        }

        impl FromStr for $name {
            type Err = std::num::ParseIntError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                u64::from_str_radix(text, 16).map(Self)
            }
        }
    };
}

/// Writes and reads a name as a string, without the copy that serde's `into` and `try_from` make.
#[doc(hidden)]
#[macro_export]
macro_rules! as_text {
    ($name:ident) => {
        $crate::as_text!($name, new);
    };
    ($name:ident, $parse:ident) => {
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                struct Text;
                impl de::Visitor<'_> for Text {
                    type Value = $name;

                    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                        f.write_str("a string")
                    }

                    fn visit_str<E: de::Error>(self, text: &str) -> Result<$name, E> {
                        $name::$parse(text).map_err(E::custom)
                    }
                }
                deserializer.deserialize_string(Text)
            }
        }
    };
}

as_text!(NodeName, parse);

hex_id!(
    /// Identity of a data directory: drawn at random when the directory is created, and never
    /// changed.
    Incarnation
);
hex_id!(
    /// Identifies a node to Raft and to its peers. It is a hash of the node's name and its
    /// incarnation, so a server whose disk was wiped gets a new id. See [`NodeId::derive`].
    NodeId
);
hex_id!(
    /// Identifies a cluster; drawn at random when the cluster is founded. Nodes of different
    /// clusters reject each other.
    ClusterId
);
number_id!(
    /// Number of times that a node has started on its data directory, from 1. It is raised and
    /// synced to disk before each start.
    Boot
);
number_id!(
    /// A Raft term.
    Term
);
number_id!(
    /// A position in the Raft log, from 0.
    LogIndex
);
number_id!(
    /// One connection between two peers. The driver chooses the number and never uses it twice
    /// while the node runs.
    SessionId
);
number_id!(
    /// A group of records that are written to disk together. Groups complete in the order of their
    /// numbers.
    WriteId
);
number_id!(
    /// A client's request to this node. The driver chooses the number and never uses it twice while
    /// the node runs.
    RequestId
);

/// openraft's test suite creates node ids from numbers.
#[doc(hidden)]
impl From<u64> for NodeId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}

impl NodeId {
    /// Returns the id of the node `name` with the incarnation `incarnation`: a 64-bit FNV-1a hash
    /// of both, never 0.
    pub fn derive(name: &NodeName, incarnation: Incarnation) -> Self {
        let mut hash = 0xcbf2_9ce4_8422_2325_u64;
        let bytes = name.0.bytes().chain([0xff]).chain(incarnation.0.to_le_bytes());
        for byte in bytes {
            hash ^= u64::from(byte);
            hash = hash.wrapping_mul(0x0000_0100_0000_01b3);
        }
        Self(hash.max(1))
    }
}

/// A node's name, unique in the cluster: 1 to 128 characters without white space or control
/// characters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeName(Arc<str>);

/// The most characters that a [`NodeName`] may have.
pub const NODE_NAME_LEN_MAX: usize = 128;

/// The error for a text that is not a valid [`NodeName`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "node-name {0:?} is not valid: expected 1 to {NODE_NAME_LEN_MAX} characters without white \
     space or control characters"
)]
pub struct NodeNameError(String);

impl NodeName {
    /// Checks `text` and returns it as a name.
    ///
    /// # Errors
    /// If it is empty, longer than [`NODE_NAME_LEN_MAX`], or holds white space or control
    /// characters.
    pub fn new(text: impl Into<String>) -> Result<Self, NodeNameError> {
        Self::parse(&text.into())
    }

    fn parse(text: &str) -> Result<Self, NodeNameError> {
        let len = text.chars().count();
        let bad = text.chars().any(|c| c.is_whitespace() || c.is_control());
        if len == 0 || len > NODE_NAME_LEN_MAX || bad {
            return Err(NodeNameError(text.chars().take(NODE_NAME_LEN_MAX).collect()));
        }
        Ok(Self(text.into()))
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for NodeName {
    type Error = NodeNameError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::new(text)
    }
}

impl From<NodeName> for String {
    fn from(name: NodeName) -> Self {
        name.0.as_ref().to_owned()
    }
}

/// Identifies a client's write across forwarding and retries: the node that took it, the start of
/// that node, and a sequence number.
///
/// The replicated state remembers the ids of applied writes, so a write that is sent again is
/// applied once.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct CommandId {
    /// The node that received the request from the client.
    pub node: NodeId,
    /// The start of that node during which the request came.
    pub boot: Boot,
    /// The number of the write since that start, from 1.
    pub seq: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wiped_disk_makes_another_node_id() {
        let name = NodeName::new("alpha").unwrap();
        let first = NodeId::derive(&name, Incarnation(1));
        assert_eq!(first, NodeId::derive(&name, Incarnation(1)));
        assert_ne!(first, NodeId::derive(&name, Incarnation(2)));
    }
}
