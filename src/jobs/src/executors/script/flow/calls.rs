//! Follows values into the program of a simple command.

use super::{Argument, Context, Danger, Flow, IndirectCall};
use crate::executors::script::graph::{Name, Node};
use crate::executors::script::programs::{
    HARMLESS, Options, Runner, WRITERS, after_interpreter_options, after_options,
    after_shell_options, base_name, has_option, is_among, wrapped,
};
use crate::executors::script::syntax::leading_name;

/// After more shifts, any parameter counts as the first one.
const SHIFTS_MAX: usize = 9;

/// A simple command.
#[derive(Clone, Copy)]
struct Call<'a> {
    /// The name of the program, without its directory.
    name: &'a str,
    arguments: &'a [Argument],
    /// The texts of the arguments.
    texts: &'a [&'a str],
    /// The placeholders that are written in its here-documents.
    in_documents: &'a [Node],
    context: Context,
}

/// Returns the name of the variable that a word such as `NAME=VALUE` sets.
fn assigned(text: &str) -> Option<&str> {
    let name = leading_name(text);
    text[name.len()..].trim_start_matches('+').starts_with('=').then_some(name)
}

impl Flow {
    /// Follows the words of a simple command.
    pub(super) fn call(&mut self, words: &[Argument], in_documents: &[Node], context: Context) {
        let [program, arguments @ ..] = words else { return };
        let texts = Vec::from_iter(arguments.iter().map(|it| it.text.as_str()));
        let name = base_name(&program.text);
        let call = Call { name, arguments, texts: &texts, in_documents, context };
        self.nested(words.len(), |flow| {
            let data = flow.pass_data(call);
            flow.start(program, data, call);
            flow.builtin(call);
            match Runner::of(name) {
                Some(runner) => flow.runner(runner, call),
                None if is_among(name, HARMLESS) => {}
                None => flow.wrapper(call),
            }
        });
    }

    /// Lets a program pass on all that it gets, and returns that.
    fn pass_data(&mut self, Call { name, arguments, context, .. }: Call<'_>) -> Node {
        let data = self.graph.join(arguments.iter().map(|it| it.node));
        if !is_among(name, "echo printf date mktemp wc") {
            // These write the content of a file, and not its name.
            let copies = is_among(name, "cp install ln mv");
            let content = arguments.iter().filter(|it| !copies || it.placeholders.is_empty());
            let content = self.graph.join(content.map(|it| it.node).chain([context.input]));
            self.graph.link(content, data);
            for argument in arguments {
                let file = self.file(&argument.text);
                self.graph.link(file, content);
                if is_among(name, WRITERS) {
                    self.graph.link(content, file);
                }
            }
        }
        self.graph.link(data, context.output);
        data
    }

    /// Follows the first word, which may name a function, a file of the script, or a variable.
    fn start(&mut self, program: &Argument, data: Node, call: Call<'_>) {
        let Call { name, arguments, context, .. } = call;
        let first = if name == "${@}" { self.first_parameter(context.scope) } else { program.node };
        self.sink(first, Danger::Program);
        let function = self.function(name);
        self.bind(arguments, 1, function.scope);
        self.graph.link(context.input, function.input);
        self.graph.link(function.output, context.output);
        self.graph.link(program.expansions, context.output);
        if program.text.contains(['/', '$']) {
            let file = self.file(name);
            self.run(file, &program.text, function);
        }
        if name.contains('$') {
            let data = self.graph.join([data, program.expansions]);
            let names_file = call
                .texts
                .iter()
                .find(|it| !is_among(it, "-m -u"))
                .is_some_and(|it| !it.starts_with('-'));
            let program = program.clone();
            self.indirect.push(IndirectCall { program, data, names_file, context: function });
        }
    }

    /// Returns the parameters that can be the first one after the `shift` commands so far.
    fn first_parameter(&mut self, scope: Node) -> Node {
        let shifts = self.shifts.get(&scope).copied().unwrap_or(0);
        if shifts > SHIFTS_MAX {
            return self.graph.named(Name::Parameters(scope));
        }
        let all = (1..=1 + shifts).map(|at| self.graph.named(Name::Parameter(scope, at)));
        let all = Vec::from_iter(all);
        self.graph.join(all)
    }

    /// Makes arguments the parameters of a scope, from the position `first` on.
    fn bind(&mut self, arguments: &[Argument], first: usize, scope: Node) {
        let mut is_shifted = false;
        for (position, argument) in (first..).zip(arguments) {
            is_shifted |= argument.splits;
            if is_shifted {
                self.graph.store(argument.node, Name::Shifted(scope));
            }
            self.graph.store(argument.node, Name::Parameter(scope, position));
            self.graph.store(argument.node, Name::Parameters(scope));
        }
    }

    /// Follows the commands of the shell that set or evaluate variables.
    fn builtin(&mut self, Call { name, arguments, texts, context, .. }: Call<'_>) {
        let has = |letters| texts.iter().any(|it| has_option(it, letters));
        match name {
            "alias" => self.is_unclear = true,
            "set" => self.bind(&arguments[after_shell_options(texts)..], 1, context.scope),
            "shift" => {
                let count = texts.first().map_or(1, |it| it.parse().unwrap_or(u8::MAX));
                *self.shifts.entry(context.scope).or_default() += usize::from(count);
                let all = self.variable("@", context);
                self.graph.store(all, Name::Shifted(context.scope));
            }
            "export" | "local" | "readonly" | "declare" | "typeset" | "unset" => {
                let evaluates = has("in");
                for argument in arguments {
                    match assigned(&argument.text) {
                        Some(name) => self.assign(name, argument),
                        None => self.sink(argument.node, Danger::Arithmetic),
                    }
                    if evaluates {
                        self.evaluate(argument, context);
                    }
                }
            }
            "read" | "mapfile" | "readarray" => {
                for name in texts.iter().chain(&["REPLY", "MAPFILE"]) {
                    self.graph.store(context.input, Name::Variable((*name).to_owned()));
                }
                arguments.iter().for_each(|it| self.sink(it.node, Danger::Arithmetic));
            }
            "printenv" => texts.iter().for_each(|name| {
                let node = self.variable(name, context);
                self.graph.link(node, context.output);
            }),
            "let" => arguments.iter().for_each(|it| self.evaluate(it, context)),
            "printf" | "test" | "[" | "[[" => {
                let compares = |it: &Argument| is_among(&it.text, "-eq -ne -lt -le -gt -ge");
                for pair in arguments.windows(2) {
                    if pair[0].text == "-v" {
                        self.sink(pair[1].node, Danger::Arithmetic);
                        self.graph.store(context.output, Name::Variable(pair[1].text.clone()));
                    } else if name == "[[" && pair.iter().any(compares) {
                        pair.iter().for_each(|it| self.evaluate(it, context));
                    } else if pair[1].text == "=~" {
                        self.assign("BASH_REMATCH", &pair[0]);
                    }
                }
            }
            _ => {}
        }
    }

    /// Follows a program that starts another one, or that may do so.
    fn wrapper(&mut self, call: Call<'_>) {
        let Call { name, arguments, texts, in_documents, context } = call;
        let known = wrapped(name, texts);
        let is_program = |at: &usize| {
            let next = texts.get(at + 1).unwrap_or(&"");
            let may_be_shell = texts[*at].starts_with('$') && *next == "-c";
            Runner::is_unmistakable(texts[..*at].last().unwrap_or(&""), base_name(texts[*at]), next)
                || (may_be_shell && texts[*at].contains("SH"))
        };
        let Some(mut at) = known.or_else(|| (0..texts.len()).find(is_program)) else { return };
        at += texts[at..].iter().take_while(|it| assigned(it).is_some()).count();
        for argument in &arguments[..at] {
            assigned(&argument.text).inspect(|name| self.assign(name, argument));
        }
        let has = |letters, long: &str| {
            texts[..at].iter().any(|it| has_option(it, letters) || it.starts_with(long))
        };
        let joins = match name {
            "sudo" | "doas" => has("i", "--login") || has("s", "--shell"),
            "env" => has("S", "--split"),
            "chroot" | "unshare" => at == texts.len(),
            _ => false,
        };
        let mut words = arguments[at..].to_vec();
        if joins && (words.is_empty() || name == "env") {
            return self.joined(at, call);
        } else if joins {
            // The shell of `sudo -i` gets dollar signs without a backslash.
            words.iter().for_each(|it| self.sink(it.expansions, Danger::Arithmetic));
        } else if name == "xargs" || name == "find" {
            let before = self.graph.join(arguments[..at].iter().map(|it| it.node));
            let node = if name == "find" { before } else { context.input };
            let mark = texts[..at].iter().zip(texts.iter().skip(1)).find_map(|(option, next)| {
                let (_, mark) = option.split_once('I').or_else(|| option.split_once("replace="))?;
                Some(if mark.is_empty() { next } else { mark })
            });
            for word in words.iter().filter(|it| it.text.contains(mark.unwrap_or("{}"))) {
                self.graph.link(node, word.expansions);
            }
            if !words.is_empty() && mark.is_none() && name == "xargs" {
                let (text, placeholders) = ("${}".to_owned(), Vec::new());
                words.push(Argument { text, node, expansions: node, placeholders, splits: true });
            }
        }
        self.call(&words, in_documents, context);
        // The word may have been something else, as the image in `docker run bash sh -c SCRIPT`.
        let is_shell = |at: usize| Runner::of(base_name(texts[at])) == Some(Runner::Shell);
        let has_script = texts.get(at + 1).is_some_and(|it| has_option(it, "c"));
        if known.is_none() && at < texts.len() && is_shell(at) && !has_script {
            let script = (at + 1..texts.len()).find(|it| texts[*it] == "-c");
            if let Some(script) = script.and_then(|option| arguments.get(option + 1)) {
                self.run(script.expansions, texts[at], context);
            }
        }
    }

    fn runner(&mut self, runner: Runner, call: Call<'_>) {
        let Call { name, arguments, texts, context, .. } = call;
        let danger = || Danger::Code(name.to_owned());
        match runner {
            Runner::Shell => self.shell(call),
            Runner::Login => self.login(call),
            Runner::Joins(valued, operands) => {
                self.joined(after_options(texts, valued, operands), call);
            }
            Runner::Input | Runner::Source => {
                let at = after_options(texts, "u", 0);
                let code = self.code_in(arguments.get(at), context);
                self.run(code, name, context);
                if runner == Runner::Input {
                    self.run(context.input, name, context);
                }
            }
            Runner::Copy => {
                for (argument, before) in arguments.iter().zip([""].iter().chain(texts)) {
                    let is_remote =
                        argument.text.split('/').next().is_some_and(|it| it.contains(':'));
                    let is_command = |text: &str| text.starts_with("--rs") || has_option(text, "e");
                    if is_remote || is_command(before) || is_command(&argument.text) {
                        self.sink(argument.node, danger());
                    }
                }
            }
            Runner::Interpreter(options) => self.interpreter(options, call),
            Runner::Filter(valued) => {
                let first = after_options(texts, valued, 0);
                let is_option = |it: &str| is_among(it, "-e -Ee -ne -re --expression --source");
                for (at, text) in texts.iter().enumerate() {
                    let is_attached =
                        ["-e", "--expression=", "--source="].iter().any(|it| text.starts_with(it));
                    if at == first
                        || is_attached
                        || texts[..at].last().is_some_and(|it| is_option(it))
                    {
                        self.sink(arguments[at].node, danger());
                    }
                }
            }
            Runner::Make => {
                let all = arguments.iter().zip([""].iter().chain(texts));
                for (argument, _) in all.filter(|(_, before)| !is_among(before, "-C --directory")) {
                    self.sink(argument.node, danger());
                }
            }
        }
    }

    /// Follows an interpreter, for each place where its options may end.
    fn interpreter(&mut self, options: &Options, call: Call<'_>) {
        let Call { name, arguments, texts, context, .. } = call;
        let danger = || Danger::Code(name.to_owned());
        let ends = after_interpreter_options(texts, options);
        let latest = ends.last().copied().unwrap_or_default();
        for at in (0..latest).filter(|at| options.is_in(texts[*at], options.preludes)) {
            let is_separate = is_among(texts[at], options.preludes);
            if let Some(value) = arguments.get(at + usize::from(is_separate)) {
                self.sink(value.node, danger());
            }
        }
        let first =
            (0..latest).find(|at| options.is_in(texts[*at], options.code)).unwrap_or(latest);
        arguments[first..latest].iter().for_each(|it| self.sink(it.node, danger()));
        for at in ends.into_iter().take_while(|at| *at <= first) {
            let code = self.code_in(arguments.get(at), context);
            self.sink(code, danger());
        }
    }

    /// Returns the code that a program reads from a file, or else from its input.
    fn code_in(&mut self, file: Option<&Argument>, context: Context) -> Node {
        let Some(file @ Argument { text, expansions, .. }) = file else { return context.input };
        let is_input =
            file.may_be_options() || text == "-" || text == "/dev/stdin" || text.contains("/fd/");
        let content = self.file(text);
        self.graph.join([content, *expansions].into_iter().chain(is_input.then_some(context.input)))
    }

    fn shell(&mut self, call: Call<'_>) {
        let Call { name, arguments, texts, .. } = call;
        let at = after_shell_options(texts);
        let has = |letter| texts[..at].iter().any(|it| has_option(it, letter));
        let context = Context { scope: self.graph.join([]), ..call.context };
        let (options, operands) = arguments.split_at(at);
        options.iter().for_each(|it| self.run(it.expansions, name, context));
        // A variable may have further options, such as `-c`.
        if operands.first().is_some_and(Argument::may_be_options) {
            operands.iter().for_each(|it| self.run(it.node, name, context));
        }
        match operands {
            [script, parameters @ ..] if has("c") => {
                self.bind(parameters, 0, context.scope);
                self.written_in_script(&script.placeholders, name);
                self.run(script.expansions, name, context);
                self.inner_script(&script.text, context);
            }
            [file, parameters @ ..] if !has("s") => {
                self.bind(parameters, 1, context.scope);
                let code = self.code_in(Some(file), context);
                self.run(code, name, context);
            }
            parameters => {
                self.bind(parameters, 1, context.scope);
                self.written_in_script(call.in_documents, name);
                self.run(context.input, name, context);
            }
        }
    }

    fn written_in_script(&mut self, placeholders: &[Node], shell: &str) {
        placeholders.iter().for_each(|node| self.sink(*node, Danger::InScript(shell.to_owned())));
    }

    /// Follows `su`, `runuser`, `flock` and `script`.
    fn login(&mut self, call: Call<'_>) {
        let Call { name, arguments, texts, .. } = call;
        let has_user = || texts.iter().any(|it| *it == "-u" || it.starts_with("--user"));
        let is_wrapper = name == "flock" || (name == "runuser" && has_user());
        let end = if is_wrapper { wrapped(name, texts) } else { None }.unwrap_or(texts.len());
        let is_option = |it: &&str| {
            has_option(it, "c") || it.starts_with("--command") || it.starts_with("--session-com")
        };
        let context = Context { scope: self.graph.join([]), ..call.context };
        let written = match texts[..end].iter().position(is_option) {
            None if is_wrapper => return self.wrapper(call),
            None => {
                self.run(context.input, name, context);
                call.in_documents
            }
            Some(option) => {
                let sign = if texts[option].starts_with("--") { '=' } else { 'c' };
                let attached = texts[option].split_once(sign).map_or("", |(_, script)| script);
                let at = option + usize::from(attached.is_empty());
                let Some(script) = arguments.get(at) else { return };
                for parameter in &arguments[at + 1..] {
                    self.graph.store(parameter.node, Name::Shifted(context.scope));
                    self.graph.store(parameter.node, Name::Parameters(context.scope));
                }
                self.run(script.expansions, name, context);
                self.inner_script(if at == option { attached } else { texts[at] }, context);
                &script.placeholders
            }
        };
        if name == "su" {
            self.written_in_script(written, name);
        }
    }

    /// Follows a program that runs its arguments from `at` on as one script, or else its input.
    fn joined(&mut self, at: usize, Call { name, arguments, texts, context, .. }: Call<'_>) {
        arguments.iter().for_each(|it| self.run(it.expansions, name, context));
        // Words such as `$OPTIONS $HOST` may all come before the script.
        let is_shifted = arguments[..at].iter().any(Argument::may_be_options);
        let may_be_host = is_shifted && matches!(texts[at..], [last] if !last.contains(' '));
        if may_be_host || arguments[at..].iter().all(Argument::may_be_options) {
            self.run(context.input, name, context);
        }
        self.inner_script(&texts[at..].join(" "), context);
    }
}
