//! The body of every driver's loop, without I/O of its own: [`turn`].
//!
//! All drivers (tokio in production, madsim and the event heap in simulation) call [`turn`] when an
//! input is ready or a deadline has passed, and then sleep until the deadline that it returns. So
//! the order of the steps inside a turn is the same everywhere.

use crate::node::io::{Input, Output};
use crate::node::{INPUTS_MAX, Node, Timer};
use crate::planted::stress::{Limit, limit};
use crate::time::{Mono, Now};

/// The environment of a node: clocks, inputs and effects.
pub trait World {
    /// Reads both clocks.
    fn now(&mut self) -> Now;

    /// Returns the next input that is ready, or `None`. Must not block.
    fn next_input(&mut self) -> Option<Input>;

    /// Carries out an output, or starts to do so. Must not block.
    fn perform(&mut self, output: Output);
}

/// What the driver has to do after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// Wait for an input, or until this deadline if there is one.
    Wait(Option<(Mono, Timer)>),
    /// Take another turn at once: more inputs may be ready than one turn takes.
    Again,
}

/// Pushes the inputs that are ready, at most [`INPUTS_MAX`], runs the node once, and has `world`
/// carry out the outputs.
pub fn turn<W: World>(node: &mut Node, world: &mut W) -> Turn {
    let (mut pushed, most) = (0, limit(Limit::Inputs, INPUTS_MAX));
    while pushed < most
        && let Some(input) = world.next_input()
    {
        let now = world.now();
        node.push(now, input);
        pushed += 1;
    }
    let now = world.now();
    node.run(now);
    while let Some(output) = node.poll_output() {
        world.perform(output);
    }
    if pushed == most {
        return Turn::Again;
    }
    Turn::Wait(node.poll_timeout())
}
