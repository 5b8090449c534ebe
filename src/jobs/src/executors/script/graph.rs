//! A graph of which data can contain which other data: [`Graph`].

use std::collections::BTreeMap;

/// A piece of data: a word, a variable, a file, or a stream.
pub(super) type Node = usize;

/// The name of a node that several commands can use.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    Placeholder(String),
    Variable(String),
    /// A file, by the last part of its path as it is written.
    File(String),
    /// A function. The node is also the scope of its parameters.
    Function(String),
    /// A positional parameter of the script or function with this scope.
    Parameter(Node, usize),
    /// All parameters of a scope.
    Parameters(Node),
    /// The parameters of a scope whose position is not known.
    Shifted(Node),
    /// The input of a function.
    Input(Node),
    /// The output of a function.
    Output(Node),
    /// The name of any program that runs scripts for a shell.
    Runner,
    /// The name of any program that runs code in another language.
    Interpreter,
}

/// The nodes, and the ways between them.
#[derive(Debug, Default)]
pub(super) struct Graph {
    /// The nodes whose data flows into each node, by its index.
    sources: Vec<Vec<Node>>,
    pub(super) names: BTreeMap<Name, Node>,
}

impl Graph {
    /// Adds a node that gets the data of `sources`.
    pub(super) fn join(&mut self, sources: impl IntoIterator<Item = Node>) -> Node {
        self.sources.push(sources.into_iter().collect());
        self.sources.len() - 1
    }

    /// Returns the node with this name, which is added if it is new.
    pub(super) fn named(&mut self, name: Name) -> Node {
        *self.names.entry(name).or_insert_with(|| {
            self.sources.push(Vec::new());
            self.sources.len() - 1
        })
    }

    /// Lets data get from one node into another.
    pub(super) fn link(&mut self, from: Node, to: Node) {
        self.sources[to].push(from);
    }

    /// As [`link`](Self::link), into a node with a name.
    pub(super) fn store(&mut self, from: Node, to: Name) {
        let to = self.named(to);
        self.link(from, to);
    }

    /// Returns for each node the position of the first of `ends` that its data reaches.
    pub(super) fn reaching(&self, ends: impl IntoIterator<Item = Node>) -> Vec<Option<usize>> {
        let mut reached = vec![None; self.sources.len()];
        for (position, end) in ends.into_iter().enumerate() {
            let mut open = vec![end];
            while let Some(node) = open.pop() {
                if reached[node].is_none() {
                    reached[node] = Some(position);
                    open.extend(&self.sources[node]);
                }
            }
        }
        reached
    }

    /// Returns for each node whether it gets the data of `start`.
    pub(super) fn reached_from(&self, start: Node) -> Vec<bool> {
        let mut sources = vec![Vec::new(); self.sources.len()];
        for (to, all) in self.sources.iter().enumerate() {
            all.iter().for_each(|from| sources[*from].push(to));
        }
        let reversed = Self { sources, names: BTreeMap::new() };
        reversed.reaching([start]).iter().map(Option::is_some).collect()
    }
}
