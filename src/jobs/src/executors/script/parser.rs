//! Parses the command language of POSIX shells, with the common additions of bash: [`parse`].
//!
//! It reads on after a syntax error, since a shell runs the lines before it. The existing crates do
//! not fit the core: `brush-parser` has global caches and no limit for nesting, `tree-sitter` is
//! written in C, and `yash-syntax` has the GPL.

use std::mem;

use super::syntax::{
    Command, Construct, Part, Pipeline, Placeholder, Quotes, Redirection, Script, Word,
    leading_name,
};

/// The deepest nesting of commands and expansions. Each level takes room on the stack.
pub(crate) const DEPTH_MAX: usize = 64;

/// The most bytes of a script. Its tree is far larger, and Linux starts none of more than 128 KiB.
pub(crate) const LEN_MAX: usize = 256 << 10;

/// Characters that end a word outside quotes.
const DELIMITERS: [char; 10] = [' ', '\t', '\n', ';', '&', '|', '<', '>', '(', ')'];

/// The operators of redirections, the longer ones first.
const REDIRECTIONS: [&str; 10] = ["<<<", "<<-", "<<", "<&", "<>", ">>", ">&", ">|", "<", ">"];

/// Parses a script. `placeholder` returns the length of the reference with which a text begins.
pub(crate) fn parse(text: &str, placeholder: &dyn Fn(&str) -> Option<usize>) -> Script {
    if text.len() > LEN_MAX {
        return Script { is_unclear: true, is_too_large: true, ..Script::default() };
    }
    let (script, announced) = (Script::default(), Vec::new());
    let mut parser =
        Parser { text, at: 0, placeholder, script, announced, within: None, depth: 0, cases: 0 };
    let body = parser.list(&[]);
    Script { body, ..parser.script }
}

/// A here-document whose content begins with the next line.
struct Announced {
    /// Its position in [`Script::documents`].
    index: usize,
    /// The line that ends it.
    end: String,
    ignores_tabs: bool,
    is_literal: bool,
}

struct Parser<'a> {
    /// The script, up to the end of the here-document or the backquotes that are being read.
    text: &'a str,
    at: usize,
    placeholder: &'a dyn Fn(&str) -> Option<usize>,
    script: Script,
    announced: Vec<Announced>,
    within: Option<Construct>,
    depth: usize,
    /// The number of open `case` commands.
    cases: usize,
}

/// Characters and tokens.
impl<'a> Parser<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn next(&mut self) -> Option<char> {
        self.rest().chars().next().inspect(|next| self.at += next.len_utf8())
    }

    fn eat(&mut self, text: &str) -> bool {
        let is_there = self.rest().starts_with(text);
        self.at += if is_there { text.len() } else { 0 };
        is_there
    }

    fn expect(&mut self, text: &str) {
        self.script.is_unclear |= !self.eat(text);
    }

    /// Returns whether an operator or a whole reserved word follows.
    fn sees(&self, token: &str) -> bool {
        self.rest().strip_prefix(token).is_some_and(|after| {
            let after = after.trim_start_matches("\\\n");
            token.starts_with(DELIMITERS) || after.is_empty() || after.starts_with(DELIMITERS)
        })
    }

    fn eat_any(&mut self, tokens: &[&str]) -> bool {
        tokens.iter().any(|token| self.sees(token) && self.eat(token))
    }

    /// Skips blanks and a comment.
    fn skip_blanks(&mut self) {
        while self.eat(" ") || self.eat("\t") || self.eat("\\\n") {}
        if self.rest().starts_with('#') {
            self.at += self.rest().find('\n').unwrap_or(self.rest().len());
        }
    }

    /// Skips line ends as well, and reads the here-documents after them.
    fn skip_lines(&mut self) {
        self.skip_blanks();
        while self.eat("\n") {
            mem::take(&mut self.announced).iter().for_each(|it| self.document(it));
            self.skip_blanks();
        }
    }

    /// Reads one level deeper. Every recursion passes through this function.
    fn nested<T: Default>(
        &mut self,
        within: Option<Construct>,
        read: impl FnOnce(&mut Self) -> T,
    ) -> T {
        if self.depth == DEPTH_MAX {
            (self.script.is_too_large, self.script.is_unclear) = (true, true);
            self.at = self.text.len();
            return T::default();
        }
        let outer = (self.within, self.depth);
        (self.within, self.depth) = (within.or(self.within), self.depth + 1);
        let read = read(self);
        (self.within, self.depth) = outer;
        read
    }
}

/// Commands.
impl Parser<'_> {
    /// Reads commands up to one of the tokens `ends`.
    fn list(&mut self, ends: &[&str]) -> Vec<Pipeline> {
        let mut list: Vec<Pipeline> = Vec::new();
        let (mut is_tested, mut is_open, mut end) = (false, false, self.at);
        loop {
            self.skip_lines();
            if self.rest().is_empty() || ends.iter().any(|end| self.sees(end)) {
                return list;
            }
            if self.eat_any(&[")", "}", "fi", "done", "esac"]) {
                self.script.is_unclear = true;
            } else if self.eat_any(&["||", "!"]) {
                (is_tested, is_open) = (true, false);
            } else if self.eat_any(&["&", "then", "elif", "else", "do"]) {
                is_open = false;
            } else if !self.eat(";") {
                if let Some(last) = list.last_mut().and_then(|it| it.last_mut()) {
                    last.is_followed = is_open && self.text[end..self.at].contains('\n');
                }
                let mut pipeline = vec![self.command()];
                while !self.sees("||") && self.eat_any(&["|&", "|"]) {
                    self.skip_lines();
                    pipeline.push(self.command());
                }
                list.push(pipeline);
                (is_open, end) = (!mem::take(&mut is_tested), self.at);
            }
        }
    }

    /// Reads commands, and the token `end` after them.
    fn body(&mut self, end: &str) -> Vec<Pipeline> {
        let body = self.nested(None, |it| it.list(&[end]));
        self.expect(end);
        body
    }

    fn command(&mut self) -> Command {
        let mut command = Command::default();
        let blocks = [("(", ")"), ("{", "}"), ("if", "fi"), ("while", "done"), ("until", "done")];
        if self.eat("((") {
            command.expanded.push(self.arithmetic().into());
        } else if let Some((_, end)) = blocks.iter().find(|(start, _)| self.eat_any(&[start])) {
            command.body = self.body(end);
        } else if self.eat_any(&["for", "select"]) {
            self.for_loop(&mut command);
        } else if self.eat_any(&["case"]) {
            self.nested(None, |it| it.case(&mut command));
        } else if self.sees("[[") {
            self.condition(&mut command);
        } else if let Some(name) = self.function_name() {
            self.skip_lines();
            let body = vec![vec![self.nested(None, Self::command)]];
            return Command { function: Some(name), body, ..command };
        } else {
            self.simple_command(&mut command);
        }
        while self.redirection(&mut command) {}
        command
    }

    /// Reads `NAME()` or `function NAME`, if that follows.
    fn function_name(&mut self) -> Option<String> {
        let (start, has_keyword) = (self.at, self.eat_any(&["function"]));
        self.skip_blanks();
        let is_after = |c| DELIMITERS.contains(&c) || "$=\\'\"`".contains(c);
        let name = self.rest().split(is_after).next().unwrap_or_default();
        self.at += name.len();
        let has_parentheses = ["(", ")"].iter().all(|token| {
            self.skip_blanks();
            self.eat(token)
        });
        if has_keyword || has_parentheses {
            return Some(name.to_owned());
        }
        self.at = start;
        None
    }

    fn simple_command(&mut self, command: &mut Command) {
        loop {
            if self.redirection(command) || self.assignment(command) {
                continue;
            }
            let first = self.script.placeholders.len();
            let Some(word) = self.word() else { return };
            // Saved jobs can have a value as the program of a branch of `case`, or after a
            // redirection. These are checked when they run.
            let is_first = command.words.is_empty() && command.redirections.is_empty();
            let is_direct = |part: &Part| matches!(part, Part::Placeholder(_));
            let has_sign = |part: &Part| matches!(part, Part::Text(text) if text.contains('='));
            let mut name = word.parts.iter().take_while(|part| !has_sign(part));
            if is_first && self.cases == 0 && name.any(is_direct) {
                self.script.placeholders[first].within.get_or_insert(Construct::Program);
            }
            command.words.push(word);
        }
    }

    /// Reads an assignment, if one follows. After the program only that of an array counts.
    fn assignment(&mut self, command: &mut Command) -> bool {
        let name = leading_name(self.rest());
        let after = &self.rest()[name.len()..];
        let signs: &[&str] = if command.words.is_empty() { &["=", "+=", "["] } else { &["=("] };
        if name.is_empty() || !signs.iter().any(|sign| after.starts_with(sign)) {
            return false;
        }
        self.at += name.len();
        if self.eat("[") {
            command.expanded.push(Part::Arithmetic(self.balanced('[', "]")).into());
        }
        self.eat("+");
        self.expect("=");
        let mut values = Vec::new();
        if self.eat("(") {
            values.extend(std::iter::from_fn(|| {
                self.skip_lines();
                self.word()
            }));
            self.expect(")");
        } else {
            values.extend(self.word());
        }
        command.assignments.extend(values.into_iter().map(|word| (name.to_owned(), word)));
        true
    }

    fn for_loop(&mut self, command: &mut Command) {
        self.skip_blanks();
        let name = leading_name(self.rest());
        self.at += name.len();
        self.skip_lines();
        if self.eat_any(&["in"]) {
            while let Some(word) = self.next_word() {
                command.assignments.push((name.to_owned(), word));
            }
        } else {
            command.assignments.push((name.to_owned(), Part::Variable("@".to_owned()).into()));
        }
        command.body = self.body("done");
    }

    fn case(&mut self, command: &mut Command) {
        command.expanded.extend(self.next_word());
        self.skip_lines();
        self.expect("in");
        self.cases += 1;
        loop {
            self.skip_lines();
            if self.rest().is_empty() || self.sees("esac") {
                break;
            }
            self.eat("(");
            while let Some(pattern) = self.next_word() {
                command.expanded.push(pattern);
                self.skip_blanks();
                self.eat("|");
            }
            self.expect(")");
            command.body.extend(self.list(&[";;", ";&", "esac"]));
            self.eat_any(&[";;&", ";;", ";&"]);
        }
        self.cases -= 1;
        self.expect("esac");
    }

    /// Reads `[[ ... ]]` as a command.
    fn condition(&mut self, command: &mut Command) {
        while !self.rest().is_empty() && !self.sees("]]") {
            match self.word() {
                Some(word) => command.words.push(word),
                None if self.eat("||") => self.command_of_dash(),
                None => self.script.is_unclear |= self.next() == Some(';'),
            }
            self.skip_lines();
        }
        self.expect("]]");
    }

    /// Notes an expansion that follows, in a place where only dash expects a program.
    fn command_of_dash(&mut self) {
        self.skip_blanks();
        let word = self.rest().trim_start_matches(['"', '\'']);
        self.script.has_bash_only_syntax |= word.starts_with(['$', '`']);
    }

    /// Skips blanks, and reads a redirection if one follows.
    fn redirection(&mut self, command: &mut Command) -> bool {
        self.skip_blanks();
        let rest = self.rest().trim_start_matches(|c: char| c.is_ascii_digit());
        let is_of_bash = self.sees("&>");
        let rest = &rest[usize::from(is_of_bash)..];
        let Some(operator) = REDIRECTIONS.into_iter().find(|it| rest.starts_with(it)) else {
            return false;
        };
        if rest[1..].starts_with('(') {
            return false;
        }
        command.has_own_input |= self.sees("<<") && command.redirections.is_empty();
        self.at = self.text.len() - rest.len() + operator.len();
        self.skip_blanks();
        let (start, placeholders) = (self.at, self.script.placeholders.len());
        let word = self.word().unwrap_or_default();
        command.redirections.push(match operator {
            "<<<" => Redirection::Text(word),
            "<<" | "<<-" => {
                let (written, index) = (&self.text[start..self.at], self.script.documents.len());
                let end = written.replace(['\'', '"', '\\'], "");
                let (ignores_tabs, is_literal) = (operator == "<<-", end != written);
                self.script.is_unclear |= !matches!(&*word.parts, [Part::Text(it)] if *it == end);
                self.script.placeholders.truncate(placeholders);
                self.script.documents.push(Word::default());
                self.announced.push(Announced { index, end, ignores_tabs, is_literal });
                Redirection::Document(index)
            }
            "<" | "<&" | "<>" => Redirection::Read(word),
            _ => Redirection::Write(word),
        });
        if is_of_bash {
            self.command_of_dash();
        }
        true
    }

    /// Reads the content of a here-document, and the line that ends it.
    fn document(&mut self, document: &Announced) {
        let (whole, mut end, mut last_len, mut continues) = (self.text, self.at, 0, false);
        for line in self.rest().split_inclusive('\n') {
            let text = line.trim_end_matches('\n');
            let text = if document.ignores_tabs { text.trim_start_matches('\t') } else { text };
            if text == document.end && !continues {
                last_len = line.len();
                break;
            }
            let backslashes = text.len() - text.trim_end_matches('\\').len();
            continues = !document.is_literal && backslashes % 2 == 1;
            end += line.len();
        }
        self.text = &whole[..end];
        let (quotes, mut word) = (Quotes::Document(self.at, end), Word::default());
        self.nested(document.is_literal.then_some(Construct::LiteralDocument), |it| {
            while !it.rest().is_empty() {
                match document.is_literal {
                    true => it.literal(&mut word, quotes),
                    false => it.part(&mut word, quotes),
                }
            }
        });
        self.script.documents[document.index] = word;
        (self.text, self.at) = (whole, end + last_len);
    }
}

/// Words.
impl Parser<'_> {
    fn next_word(&mut self) -> Option<Word> {
        self.skip_blanks();
        self.word()
    }

    fn word(&mut self) -> Option<Word> {
        let (start, mut word) = (self.at, Word::default());
        loop {
            if self.eat("<(") {
                word.parts.push(Part::Output(self.substitution()));
            } else if self.eat(">(") {
                word.parts.push(Part::Reader(self.substitution()));
            } else if self.rest().is_empty() || self.rest().starts_with(DELIMITERS) {
                return (self.at > start).then_some(word);
            } else {
                self.part(&mut word, Quotes::None);
            }
        }
    }

    /// Reads a reference, if one follows.
    fn placeholder(&mut self, word: &mut Word, quotes: Quotes) -> bool {
        let follows_dollar = self.rest().starts_with("$${");
        let start = self.at + usize::from(follows_dollar);
        let Some(len) = (self.placeholder)(&self.text[start..]) else { return false };
        self.at = start + len;
        word.parts.push(Part::Placeholder(self.text[start..self.at].to_owned()));
        let (range, within) = (start..self.at, self.within);
        self.script.placeholders.push(Placeholder { range, follows_dollar, quotes, within });
        true
    }

    /// Reads a reference, or a character that stands for itself.
    fn literal(&mut self, word: &mut Word, quotes: Quotes) {
        if !self.placeholder(word, quotes) {
            self.next().into_iter().for_each(|next| word.push(next));
        }
    }

    /// Reads a reference, a character, an expansion, or a text in quotes.
    fn part(&mut self, word: &mut Word, quotes: Quotes) {
        if self.placeholder(word, quotes) || self.eat("\\\n") {
            return;
        }
        let is_bare = quotes == Quotes::None;
        let Some(next) = self.next() else { return };
        word.splits |= is_bare && "$`*?[{".contains(next);
        match next {
            '\\' => {
                let escapes = is_bare
                    || self.rest().starts_with(['$', '`', '\\'])
                    || (quotes == Quotes::Double && self.rest().starts_with('"'));
                word.push(if escapes { self.next().unwrap_or(next) } else { next });
            }
            '\'' if is_bare => {
                let follows_dollar = self.text[..self.at].ends_with("$'");
                while !self.rest().is_empty() && !self.rest().starts_with('\'') {
                    self.literal(word, Quotes::Single);
                }
                // In `$'...'` a backslash escapes the quote for bash, but not for dash.
                self.script.is_unclear |= follows_dollar && self.text[..self.at].ends_with('\\');
                self.expect("'");
            }
            '"' if is_bare => self.double_quotes(word),
            '`' => word.parts.push(self.backquotes(quotes)),
            '$' => self.expansion(word, quotes),
            _ => word.push(next),
        }
    }

    fn double_quotes(&mut self, word: &mut Word) {
        while !self.rest().is_empty() && !self.rest().starts_with('"') {
            self.part(word, Quotes::Double);
        }
        self.expect("\"");
    }

    /// Reads what follows a dollar sign.
    fn expansion(&mut self, word: &mut Word, quotes: Quotes) {
        if self.eat("((") {
            word.parts.push(self.arithmetic());
        } else if self.eat("(") {
            word.parts.push(Part::Output(self.substitution()));
        } else if self.eat("{") {
            self.nested(Some(Construct::Braces), |it| it.braces(word, quotes));
        } else if let Some(name) = self.parameter(false) {
            word.splits |= name == "@";
            word.parts.push(Part::Variable(name));
        } else if quotes != Quotes::None || !self.rest().starts_with(['\'', '"']) {
            // `$[...]` is arithmetic for bash, and text for dash.
            self.script.is_unclear |= self.rest().starts_with('[');
            word.push('$');
        }
    }

    /// Reads the name of a variable or a special parameter.
    fn parameter(&mut self, is_in_braces: bool) -> Option<String> {
        let is_short = |c: char| "@*#?-$!".contains(c) || (c.is_ascii_digit() && !is_in_braces);
        let rest = self.rest();
        let name = if rest.starts_with(is_short) { &rest[..1] } else { leading_name(rest) };
        if name.is_empty() || (self.placeholder)(rest).is_some() {
            return None;
        }
        self.at += name.len();
        Some(name.to_owned())
    }

    /// Reads what follows `${`.
    fn braces(&mut self, word: &mut Word, quotes: Quotes) {
        let (is_length, is_indirect) = (self.eat("#"), self.eat("!"));
        let name = self.parameter(true).unwrap_or_default();
        let is_list = self.eat("[@]") || self.eat("[*]") || name == "@";
        word.splits |= is_list;
        if self.eat("[") {
            word.parts.push(Part::Arithmetic(self.balanced('[', "]")));
        }
        if (is_indirect && !is_list) || self.rest().starts_with("@P") {
            word.parts.push(Part::Arithmetic(Part::Variable(name.clone()).into()));
        }
        // Quotes count in a pattern, even if the whole expansion is in quotes.
        let quotes = if self.rest().starts_with(['#', '%', '/']) { Quotes::None } else { quotes };
        let (has_colon, assigns) = (self.eat(":"), self.eat("="));
        let is_default = assigns || ["-", "+", "?"].iter().any(|sign| self.eat(sign));
        let mut operand = Word::default();
        while !self.rest().is_empty() && !self.rest().starts_with('}') {
            if self.eat("\"") {
                self.double_quotes(&mut operand);
            } else if !self.eat("\\}") {
                self.part(&mut operand, quotes);
            }
        }
        self.expect("}");
        if has_colon && !is_default {
            operand = Part::Arithmetic(operand).into();
        }
        word.parts.push(match operand.parts.is_empty() {
            true if is_length => Part::Variable("#".to_owned()),
            true => Part::Variable(name),
            false => Part::Modified(name, operand, assigns),
        });
    }

    /// Reads what follows `$(`. Its line ends do not begin the here-documents of outer commands.
    fn substitution(&mut self) -> Vec<Pipeline> {
        let outer = mem::take(&mut self.announced);
        let body = self.body(")");
        self.script.is_unclear |= !mem::replace(&mut self.announced, outer).is_empty();
        body
    }

    fn arithmetic(&mut self) -> Part {
        Part::Arithmetic(self.nested(Some(Construct::Arithmetic), |it| it.balanced('(', "))")))
    }

    /// Reads up to the brackets `end`, over pairs of brackets that begin with `open`.
    fn balanced(&mut self, open: char, end: &str) -> Word {
        let (mut word, mut depth) = (Word::default(), 0_usize);
        while let Some(next) = self.rest().chars().next() {
            match end.starts_with(next) {
                true if depth == 0 => break,
                true => depth -= 1,
                false => depth += usize::from(next == open),
            }
            self.part(&mut word, Quotes::None);
        }
        self.expect(end);
        word
    }

    /// Reads what follows an opening backquote.
    fn backquotes(&mut self, quotes: Quotes) -> Part {
        let (whole, start, mut inner) = (self.text, self.at, String::new());
        let is_escaped = |c| "$`\\".contains(c) || (c == '"' && quotes == Quotes::Double);
        while !self.rest().is_empty() && !self.rest().starts_with('`') {
            if self.eat("\\") && !self.rest().starts_with(is_escaped) {
                inner.push('\\');
            }
            inner.extend(self.next());
        }
        // The text is read again as it is written, only for the places of its references.
        let outer = (self.script.is_unclear, mem::take(&mut self.announced));
        (self.text, self.at) = (&whole[..self.at], start);
        self.nested(Some(Construct::Backquotes), |it| it.list(&[]));
        (self.text, (self.script.is_unclear, self.announced)) = (whole, outer);
        self.expect("`");
        Part::Backquotes(inner)
    }
}
