//! Finds the values that a script may run as code: [`exposed`].
//!
//! A value is followed through variables, functions, pipes, here-documents, files that the script
//! writes, and the scripts of inner shells. The order of commands does not count, and the output of
//! a program may contain all that it was given. So the result can have too many values.

use std::collections::BTreeMap;

use super::graph::{Graph, Name, Node};
use super::parser::{DEPTH_MAX, parse};
use super::programs::{CODE_VARIABLES, Runner, base_name, is_among};
use super::syntax::{Command, Part, Pipeline, Redirection, Script, Word, is_in_name};
use crate::collections::insertion::InsertAll as _;

mod calls;

/// The most words and bytes of inner scripts that are followed, which bounds the time of a check.
const FOLLOWED_LEN_MAX: usize = 512 << 10;

/// How often a text can turn out to be a script because of another such text.
const ROUNDS_MAX: usize = 8;

/// The way in which a value would be run, the most certain one first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Danger {
    /// The value is written in the script of `sh -c` or in the here-document of a shell.
    InScript(String),
    /// The value can reach the code that this program runs.
    Code(String),
    /// The value can reach the name of a program.
    Program,
    /// The script cannot be followed.
    Unclear,
    /// Bash would evaluate it as a number or as the name of a variable.
    Arithmetic,
}

/// Returns the placeholders and the variables of a script that may be run as code. The result is
/// `None` if the script cannot be followed.
pub(crate) fn exposed(script: &Script) -> Option<BTreeMap<String, Danger>> {
    let mut flow = Flow { is_unclear: script.has_bash_only_syntax, ..Flow::default() };
    let [scope, input, output] = [(); 3].map(|()| flow.graph.join([]));
    let context = Context { scope, input, output };
    for name in CODE_VARIABLES {
        let node = flow.variable(name, context);
        flow.sink(node, Danger::Code(name.to_owned()));
    }
    flow.script(script, context);
    if !(0..ROUNDS_MAX).any(|_| flow.settle()) || flow.is_unclear {
        return None;
    }
    flow.sinks.sort();
    let reached = flow.graph.reaching(flow.sinks.iter().map(|(_, node)| *node));
    let found = flow.graph.names.into_iter().filter_map(|(name, node)| {
        let (Name::Placeholder(name) | Name::Variable(name)) = name else { return None };
        Some((name, flow.sinks[reached[node]?].0.clone()))
    });
    Some(found.insert_all())
}

/// The parameters and the streams of a command.
#[derive(Clone, Copy)]
struct Context {
    scope: Node,
    input: Node,
    output: Node,
}

/// An expanded word.
#[derive(Clone, Default)]
struct Argument {
    /// Its text, with `${NAME}` for a variable and `${}` for another expansion.
    text: String,
    /// All its data.
    node: Node,
    /// The data of its expansions.
    expansions: Node,
    /// The placeholders that are written in it.
    placeholders: Vec<Node>,
    splits: bool,
}

impl Argument {
    /// Returns whether it may expand to options or to nothing, as `$FLAGS` may but `$DIR/a` not.
    fn may_be_options(&self) -> bool {
        self.splits && !self.text.contains(['/', '.'])
    }
}

/// A command whose program is in a variable.
struct IndirectCall {
    program: Argument,
    /// All that the command gets.
    data: Node,
    /// Whether its first argument would be a file or a module for an interpreter.
    names_file: bool,
    context: Context,
}

#[derive(Default)]
struct Flow {
    graph: Graph,
    /// The data that is run.
    sinks: Vec<(Danger, Node)>,
    /// The data that a shell runs as a script.
    scripts: Vec<(Node, Context)>,
    /// Texts that are not yet known to be scripts, and that would matter as such.
    texts: Vec<(Node, String)>,
    indirect: Vec<IndirectCall>,
    /// The number of parameters that `shift` has removed so far, by scope.
    shifts: BTreeMap<Node, usize>,
    depth: usize,
    followed_len: usize,
    is_unclear: bool,
}

impl Flow {
    fn sink(&mut self, node: Node, danger: Danger) {
        self.sinks.push((danger, node));
    }

    /// Records that `program` passes the data of a node to a shell.
    fn run(&mut self, node: Node, program: &str, context: Context) {
        self.sink(node, Danger::Code(program.to_owned()));
        self.scripts.push((node, context));
    }

    /// Follows the texts that have turned out to be scripts. Returns whether there were none.
    fn settle(&mut self) -> bool {
        let [is_runner, is_interpreter] = [Name::Runner, Name::Interpreter].map(|name| {
            let node = self.graph.named(name);
            self.graph.reached_from(node)
        });
        let calls = self.indirect.extract_if(.., |IndirectCall { program, names_file, .. }| {
            is_runner[program.expansions] || (is_interpreter[program.expansions] && !*names_file)
        });
        for IndirectCall { program, data, context, .. } in Vec::from_iter(calls) {
            self.run(data, &program.text, context);
        }
        let reached = self.graph.reaching(self.scripts.iter().map(|(node, _)| *node));
        let texts = Vec::from_iter(self.texts.extract_if(.., |(node, _)| reached[*node].is_some()));
        for (at, text) in texts.iter().filter_map(|(node, text)| Some((reached[*node]?, text))) {
            self.inner_script(text, self.scripts[at].1);
        }
        texts.is_empty()
    }

    /// Goes one level deeper, over `len` bytes. Every recursion passes through this function.
    fn nested(&mut self, len: usize, follow: impl FnOnce(&mut Self)) {
        self.followed_len += len;
        self.is_unclear |= self.depth == DEPTH_MAX || self.followed_len > FOLLOWED_LEN_MAX;
        if !self.is_unclear {
            self.depth += 1;
            follow(self);
            self.depth -= 1;
        }
    }

    fn inner_script(&mut self, text: &str, context: Context) {
        self.nested(text.len(), |flow| flow.script(&parse(text, &|_| None), context));
    }

    fn script(&mut self, script: &Script, context: Context) {
        self.is_unclear |= script.is_unclear;
        self.list(&script.body, script, context);
    }

    fn list(&mut self, list: &[Pipeline], script: &Script, context: Context) {
        for pipeline in list {
            let mut input = context.input;
            for (at, command) in pipeline.iter().enumerate() {
                let is_last = at + 1 == pipeline.len();
                let output = if is_last { context.output } else { self.graph.join([]) };
                let context = Context { input, output, ..context };
                self.nested(1, |flow| flow.command(command, script, context));
                input = output;
            }
        }
    }

    fn command(&mut self, command: &Command, script: &Script, outer: Context) {
        if let Some(name) = &command.function {
            let context = self.function(name);
            return self.list(&command.body, script, context);
        }
        let input = self.graph.join((!command.has_own_input).then_some(outer.input));
        let output = self.graph.join([]);
        self.graph.link(output, outer.output);
        let of_words = Context { output, ..outer };
        let words = Vec::from_iter(command.words.iter().map(|it| self.word(it, script, of_words)));
        // The redirections of a bare `exec` apply to all other commands.
        let is_exec = matches!(&*words, [only] if only.text == "exec");
        let context = if is_exec { outer } else { Context { input, output, ..outer } };
        let mut in_documents = Vec::new();
        for redirection in &command.redirections {
            let word = match redirection {
                Redirection::Read(word) | Redirection::Write(word) | Redirection::Text(word) => {
                    word
                }
                Redirection::Document(at) => &script.documents[*at],
            };
            let word = self.word(word, script, Context { output: context.output, ..outer });
            let file = self.file(&word.text);
            match redirection {
                Redirection::Write(_) => self.graph.link(context.output, file),
                Redirection::Read(_) => {
                    self.graph.link(file, context.input);
                    self.graph.link(word.node, context.input);
                }
                Redirection::Text(_) | Redirection::Document(_) => {
                    self.graph.link(word.node, context.input);
                    in_documents.extend(word.placeholders);
                }
            }
        }
        for (name, word) in &command.assignments {
            let value = self.word(word, script, context);
            self.assign(name, &value);
        }
        for word in &command.expanded {
            self.word(word, script, context);
        }
        self.list(&command.body, script, context);
        self.call(&words, &in_documents, context);
    }

    fn function(&mut self, name: &str) -> Context {
        let scope = self.graph.named(Name::Function(name.to_owned()));
        let [input, output] = [Name::Input, Name::Output].map(|it| self.graph.named(it(scope)));
        Context { scope, input, output }
    }

    fn assign(&mut self, name: &str, value: &Argument) {
        self.graph.store(value.node, Name::Variable(name.to_owned()));
        // The variable may be another name of a file.
        if value.text != "${}" {
            let (file, alias) = (self.file(&value.text), self.file(&format!("${{{name}}}")));
            self.graph.link(file, alias);
            self.graph.link(alias, file);
        }
    }

    /// Returns the content of the file that a word names.
    fn file(&mut self, path: &str) -> Node {
        let name = path.rsplit(['/', '=']).next().unwrap_or_default();
        match name.is_empty() || name.starts_with('-') || is_among(name, "null . 1 2") {
            true => self.graph.join([]),
            false => self.graph.named(Name::File(name.to_owned())),
        }
    }

    fn variable(&mut self, name: &str, Context { scope, .. }: Context) -> Node {
        if let Ok(position) = name.parse() {
            let names = [Name::Parameter(scope, position), Name::Shifted(scope)];
            let nodes = names.map(|name| self.graph.named(name));
            return self.graph.join(nodes);
        }
        if is_among(name, "@ * OPTARG") {
            return self.graph.named(Name::Parameters(scope));
        }
        let node = self.graph.named(Name::Variable(name.to_owned()));
        // The environment of the node may set it.
        if name.split('_').any(|part| is_among(part, "SHELL SH BASH SSH")) {
            let runner = self.graph.named(Name::Runner);
            self.graph.link(runner, node);
        }
        node
    }

    fn word(&mut self, word: &Word, script: &Script, context: Context) -> Argument {
        let expansions = self.graph.join([]);
        let node = self.graph.join([expansions]);
        let mut done = Argument { node, expansions, splits: word.splits, ..Argument::default() };
        let mut has_dollar = false;
        for part in &word.parts {
            if let Part::Text(text) = part {
                has_dollar |= text.contains('$');
                done.text.push_str(text);
            } else if let Part::Variable(name) | Part::Modified(name, ..) = part {
                done.text.extend(["${", name, "}"]);
            } else {
                done.text.push_str("${}");
            }
            self.nested(1, |flow| flow.expand(part, &mut done, script, context));
        }
        for name in done.text.split([' ', '\t', '\n', '=']).map(base_name) {
            let kind = match Runner::of(name) {
                None | Some(Runner::Source | Runner::Copy) => continue,
                Some(Runner::Interpreter(..)) => self.graph.named(Name::Interpreter),
                Some(_) => self.graph.named(Name::Runner),
            };
            self.graph.link(kind, node);
        }
        if has_dollar {
            self.texts.push((node, done.text.clone()));
        }
        done
    }

    /// Adds the data of a part to its word.
    fn expand(&mut self, part: &Part, word: &mut Argument, script: &Script, context: Context) {
        let captured = Context { output: word.expansions, ..context };
        let node = match part {
            Part::Text(_) => return,
            Part::Output(list) => return self.list(list, script, captured),
            Part::Backquotes(text) => return self.inner_script(text, captured),
            Part::Reader(list) => {
                return self.list(list, script, Context { input: context.output, ..context });
            }
            Part::Arithmetic(inner) => {
                let inner = self.word(inner, script, context);
                return self.evaluate(&inner, context);
            }
            Part::Placeholder(text) => {
                let node = self.graph.named(Name::Placeholder(text.clone()));
                word.placeholders.push(node);
                node
            }
            Part::Variable(name) => self.variable(name, context),
            Part::Modified(name, operand, assigns) => {
                let operand = self.word(operand, script, context);
                if *assigns {
                    self.assign(name, &operand);
                }
                self.graph.link(operand.node, word.expansions);
                self.variable(name, context)
            }
        };
        self.graph.link(node, word.expansions);
    }

    /// Records that a word is an arithmetic expression, in which variables need no dollar sign.
    fn evaluate(&mut self, word: &Argument, context: Context) {
        self.sink(word.node, Danger::Arithmetic);
        let is_name = |name: &&str| name.starts_with(|c: char| !c.is_ascii_digit());
        for name in word.text.split(|c| !is_in_name(c)).filter(is_name) {
            let node = self.variable(name, context);
            self.sink(node, Danger::Arithmetic);
        }
    }
}
