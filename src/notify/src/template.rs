//! Renders Go templates: [`render`].
//!
//! The library parses and executes them, but knows no methods. So each `.Name` in the syntax tree
//! is replaced by a call of a function that knows fields and the methods of times. The same pass
//! rejects unknown names, also in branches that are not executed.

mod functions;
mod layout;
mod time;

use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::sync::Arc;

use gotmpl::Value;
use gotmpl::parse::{ActionNode, CommandNode, DefineNode, Expr, ListNode, Node, Parser, PipeNode};

use self::functions::{LEN_MAX, MEMBER, NAMES, SHOW, STEPS_MAX};
pub(super) use self::time::{Style, Timed};

/// Name of the template itself among those that it defines.
const MAIN: &str = "";

/// Number of names in a chain such as `.StartTime.UTC.Unix`. Each needs room on the stack.
const CHAIN_LEN_MAX: usize = 8;

/// Depth of nested blocks and parentheses, for the same reason.
const DEPTH_MAX: usize = 40;

/// Number of `else` in a template. The parser needs room on the stack for each in a chain.
const ELSE_MAX: usize = 100;

/// The fields of a template, by name.
pub(super) type Fields = BTreeMap<Arc<str>, Value>;

/// Renders `source` with these fields.
///
/// # Errors
/// If the template is not valid, or exceeds a limit.
pub(super) fn render(source: &str, fields: Fields, style: Style) -> Result<String, String> {
    check_blocks(source)?;
    let (main, defined) = parse(source)?;
    let mut template = functions::template(style).max_range_iters(STEPS_MAX);
    let defined = defined.into_iter().map(|one| (one.name, one.body));
    for (name, mut body) in defined.chain([(MAIN.into(), main)]) {
        Rewriter { fields: &fields, depth: 0 }.list(&mut body)?;
        // This prints nothing and counts as a step, which limits templates that call each other.
        let pos = body.pos;
        let pipe = call(vec![Expr::Identifier(pos, SHOW.into())]);
        body.nodes.insert(0, Node::Action(ActionNode { pos, pipe }));
        template = template.add_parse_tree(&name, body);
    }
    let mut text = Bounded::default();
    match template.execute_template_fmt(&mut text, MAIN, &Value::Map(Arc::new(fields))) {
        Ok(()) => Ok(text.0),
        Err(_) if text.0.len() > LEN_MAX => Err(functions::too_long()),
        Err(error) => Err(error.to_string()),
    }
}

fn parse(source: &str) -> Result<(ListNode, Vec<DefineNode>), String> {
    let parsed = catch_unwind(|| Parser::new(source, "{{", "}}").and_then(Parser::parse));
    let parsed = parsed.map_err(|_| "it cannot be parsed")?;
    parsed.map_err(|error| error.to_string().replace("template:", "line"))
}

/// Rejects a missing or surplus `end`, which the parser accepts: an action that is appended to the
/// template has to arrive at its top level.
fn check_blocks(source: &str) -> Result<(), String> {
    let actions = source.split("{{").map(|action| action.trim_start_matches('-').trim_start());
    if actions.filter(|action| action.starts_with("else")).count() > ELSE_MAX {
        return Err(format!("it has more than {ELSE_MAX} times else"));
    }
    let count = |source: &str| parse(source).map(|(main, _)| main.nodes.len());
    match count(source)? < count(&format!("{source} {{{{0}}}}"))? {
        true => Ok(()),
        false => Err("each if, with, range, define and block needs exactly one end".to_owned()),
    }
}

/// A text that fails when it grows beyond [`LEN_MAX`].
#[derive(Default)]
struct Bounded(String);

impl std::fmt::Write for Bounded {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        self.0.push_str(text);
        if self.0.len() > LEN_MAX { Err(std::fmt::Error) } else { Ok(()) }
    }
}

/// Returns a pipeline with one command.
fn call(args: Vec<Expr>) -> PipeNode {
    let pos = args[0].pos();
    PipeNode { pos, decl: Vec::new(), commands: vec![CommandNode { pos, args }], is_assign: false }
}

/// Checks the names in a syntax tree, and replaces fields and methods by calls of [`MEMBER`].
#[derive(Clone, Copy)]
struct Rewriter<'a> {
    fields: &'a Fields,
    depth: usize,
}

impl Rewriter<'_> {
    fn deeper(self, levels: usize) -> Result<Self, String> {
        match self.depth + levels {
            depth @ ..=DEPTH_MAX => Ok(Self { depth, ..self }),
            _ => Err(format!("it is nested more than {DEPTH_MAX} levels deep")),
        }
    }

    fn list(self, list: &mut ListNode) -> Result<(), String> {
        for node in &mut list.nodes {
            match node {
                Node::Action(ActionNode { pos, pipe }) => {
                    self.pipe(pipe)?;
                    if pipe.decl.is_empty() {
                        let args = vec![Expr::Identifier(*pos, SHOW.into())];
                        pipe.commands.push(CommandNode { pos: *pos, args });
                    }
                }
                Node::If(branch) | Node::Range(branch) | Node::With(branch) => {
                    self.pipe(&mut branch.pipe)?;
                    for body in branch.else_body.iter_mut().chain([&mut branch.body]) {
                        self.deeper(1)?.list(body)?;
                    }
                }
                Node::Template(used) => used.pipe.iter_mut().try_for_each(|it| self.pipe(it))?,
                Node::List(list) => self.list(list)?,
                Node::Text(_) | Node::Define(_) | Node::Break(_) | Node::Continue(_) => {}
            }
        }
        Ok(())
    }

    fn pipe(self, pipe: &mut PipeNode) -> Result<(), String> {
        for command in &mut pipe.commands {
            for (at, arg) in std::mem::take(&mut command.args).into_iter().enumerate() {
                let words = self.words(arg)?;
                // A method in the first place takes the rest of the command as its arguments.
                command.args.extend(if at == 0 { words } else { vec![operand(words)] });
            }
        }
        Ok(())
    }

    /// Returns the words of a command that has the value of `expr`.
    fn words(self, expr: Expr) -> Result<Vec<Expr>, String> {
        let pos = expr.pos();
        let (first, names) = match expr {
            Expr::Field(_, names) => (Expr::Dot(pos), names),
            Expr::Variable(_, name, names) => (Expr::Variable(pos, name, Vec::new()), names),
            Expr::Chain(_, of, names) => (operand(self.deeper(names.len())?.words(*of)?), names),
            Expr::Pipe(_, mut pipe) => {
                self.deeper(1)?.pipe(&mut pipe)?;
                (Expr::Pipe(pos, pipe), Vec::new())
            }
            Expr::Identifier(_, name) if !NAMES.contains(&name.as_str()) => {
                return Err(format!("line {}: there is no function {name}", pos.line));
            }
            Expr::Identifier(..)
            | Expr::Dot(_)
            | Expr::String(..)
            | Expr::Number(..)
            | Expr::Bool(..)
            | Expr::Nil(_) => (expr, Vec::new()),
        };
        if names.len() > CHAIN_LEN_MAX {
            return Err(format!("line {}: more than {CHAIN_LEN_MAX} names in a chain", pos.line));
        }
        names.iter().try_fold(vec![first], |words, name| {
            if !self.fields.contains_key(name.as_str()) && !time::is_method(name) {
                return Err(format!("line {}: there is no field or method {name}", pos.line));
            }
            let name = Expr::String(pos, name.as_str().into());
            Ok(vec![Expr::Identifier(pos, MEMBER.into()), name, operand(words)])
        })
    }
}

/// Returns the words of a command as one argument.
fn operand(words: Vec<Expr>) -> Expr {
    match <[Expr; 1]>::try_from(words) {
        Ok([word]) => word,
        Err(words) => Expr::Pipe(words[0].pos(), call(words)),
    }
}
