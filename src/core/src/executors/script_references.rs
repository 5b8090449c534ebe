//! Replaces references in a script for `/bin/sh` by variables: [`rewrite`].
//!
//! A value is never a part of the script, so the shell cannot take it for syntax. The script is
//! read only to quote each variable, and to find the places in which that is not enough.

use std::collections::VecDeque;

use super::references::{self, Kinds, Reference};

/// Programs that run their input, or the argument after `-c`, as a script.
const SHELLS: [&str; 7] = ["sh", "ash", "bash", "dash", "ksh", "zsh", "su"];

/// Words after which the name of a program follows.
const BEFORE_PROGRAM: [&str; 10] =
    ["!", "{", "do", "elif", "else", "exec", "if", "then", "until", "while"];

/// What to do about a reference in the name of a program.
pub(super) const IN_PROGRAM: &str =
    "the name of the program: name the program, and pass the value as an argument";

/// What to do about a reference in a text that another shell runs.
pub(super) const IN_OTHER_SCRIPT: &str = "a script for another shell, which would run its value: \
    pass it as an argument, as in sh -c 'echo \"$1\"' sh VALUE, or in a variable";

/// Returns whether a word names a shell.
pub(super) fn is_shell(word: &str) -> bool {
    SHELLS.contains(&word.rsplit('/').next().unwrap_or_default())
}

/// Returns `script` with each reference replaced by the shell variable that `variable` names, as
/// one word. A reference stays if there is no name, after a backslash, and in a comment.
///
/// # Errors
/// If a reference stands where its value would not be one word, or could be run.
pub fn rewrite(
    script: &str,
    kinds: Kinds,
    mut variable: impl FnMut(&Reference<'_>) -> Option<String>,
) -> Result<String, String> {
    let mut reader = Reader { within: vec![Within::commands()], documents: VecDeque::new() };
    let (mut done, mut rest) = (String::with_capacity(script.len()), script);
    while !rest.is_empty() {
        // A dollar sign before a reference must not combine with the variable.
        let dollar = usize::from(rest.starts_with("$${"));
        let found = references::at_start(&rest[dollar..], kinds).and_then(Result::ok);
        let len = if let Some((name, found)) = found.and_then(|it| Some((variable(&it)?, it))) {
            let text = reader.expansion(&name, &found, dollar);
            done.push_str(&text.map_err(|why| format!("{} cannot be in {why}", found.text))?);
            dollar + found.text.len()
        } else {
            let len = reader.read(rest, done.ends_with('\n'));
            done.push_str(&rest[..len]);
            len
        };
        rest = &rest[len..];
    }
    Ok(done)
}

/// A construct of the shell that has begun and not ended.
enum Within {
    Commands(Commands),
    Single,
    Double,
    Backquotes,
    Braces,
    /// With the number of open parentheses.
    Arithmetic(usize),
    Document(Document),
}

impl Within {
    fn commands() -> Self {
        Self::Commands(Commands::default())
    }
}

/// The whole script, or a part of it in parentheses.
#[derive(Default)]
struct Commands {
    /// The current word so far, without what is in quotes.
    word: String,
    /// Whether the name of the program has been read.
    has_program: bool,
    /// Whether the last word, apart from options, names a shell.
    follows_shell: bool,
    /// The number of open `case` commands, whose patterns end with a parenthesis.
    cases: usize,
}

impl Commands {
    fn is_in_program(&self) -> bool {
        !self.has_program && !self.word.contains('=')
    }

    fn end_word(&mut self) {
        if self.word.is_empty() {
            return;
        }
        if !self.word.starts_with('-') {
            self.follows_shell = is_shell(&self.word);
        }
        if self.is_in_program() {
            self.cases += usize::from(self.word == "case");
            self.cases = self.cases.saturating_sub(usize::from(self.word == "esac"));
            self.has_program = !BEFORE_PROGRAM.contains(&&*self.word);
        }
        self.word.clear();
    }
}

/// A here-document.
struct Document {
    /// The line that ends it.
    end: String,
    /// Whether tabs before that line are ignored.
    ignores_tabs: bool,
    /// Whether the shell expands nothing in it.
    is_literal: bool,
    /// Whether it is the input of a shell.
    is_script: bool,
}

impl Document {
    /// Reads what follows `<<`, and returns its length too.
    fn announced(text: &str, is_script: bool) -> (Self, usize) {
        let word = text.strip_prefix('-').unwrap_or(text).trim_start_matches([' ', '\t']);
        let mut quote = None;
        let len = word.find(|next: char| {
            match quote {
                None if matches!(next, '\'' | '"') => quote = Some(next),
                Some(open) if open == next => quote = None,
                None => return next.is_ascii_whitespace() || ";&|<>()".contains(next),
                Some(_) => {}
            }
            false
        });
        let len = len.unwrap_or(word.len());
        let end = word[..len].replace(['\'', '"', '\\'], "");
        let (ignores_tabs, is_literal) = (text.starts_with('-'), end.len() < len);
        (Self { end, ignores_tabs, is_literal, is_script }, text.len() - word.len() + len)
    }

    /// Returns the length of the first line of `text`, if that line ends the document.
    fn end_in(&self, text: &str) -> Option<usize> {
        let line = text.split_inclusive('\n').next()?;
        let word = if self.ignores_tabs { line.trim_start_matches('\t') } else { line };
        (word.trim_end_matches('\n') == self.end).then_some(line.len())
    }
}

/// The position in a script.
struct Reader {
    /// The constructs around it, the innermost last. The first one is the script itself.
    within: Vec<Within>,
    /// The here-documents that begin with the next line.
    documents: VecDeque<Document>,
}

impl Reader {
    /// Returns the text that expands here to some dollar signs and the variable `name`, or else
    /// describes this place.
    fn expansion(
        &mut self,
        name: &str,
        reference: &Reference<'_>,
        dollars: usize,
    ) -> Result<String, &'static str> {
        let refusal = self.within.iter().rev().find_map(|within| match within {
            Within::Arithmetic(_) => Some("$((...)), where a shell would evaluate it: use expr"),
            Within::Backquotes => Some("backquotes: write $(...)"),
            Within::Braces => Some("another ${...}: assign it to a variable first"),
            Within::Document(Document { is_literal: true, .. }) => {
                Some("a here-document whose end is in quotes: remove these quotes")
            }
            Within::Document(Document { is_script: true, .. }) if !reference.is_time_or_id() => {
                Some(IN_OTHER_SCRIPT)
            }
            Within::Commands(_) | Within::Single | Within::Double | Within::Document(_) => None,
        });
        refusal.map_or(Ok(()), Err)?;
        let is_quote = |within: &&mut Within| matches!(within, Within::Single | Within::Double);
        if let Some(Within::Commands(commands)) =
            self.within.iter_mut().rev().find(|within| !is_quote(within))
        {
            // In `case`, a pattern stands where a program could.
            if commands.is_in_program() && commands.cases == 0 {
                return Err(IN_PROGRAM);
            }
            commands.word.push('$');
        }
        let dollars = "\\$".repeat(dollars);
        Ok(match self.within.last() {
            Some(Within::Single) => format!("'{dollars}\"${{{name}}}\"'"),
            Some(Within::Document(_)) => format!("{dollars}${{{name}}}"),
            // This form is one word both within double quotes and outside of them.
            _ => format!("{dollars}${{{name}+\"${{{name}}}\"}}"),
        })
    }

    /// Reads the beginning of `rest`, which is not empty, and returns the number of bytes.
    fn read(&mut self, rest: &str, begins_line: bool) -> usize {
        let mut chars = rest.chars();
        let next = chars.next().unwrap_or_default();
        let (one, second) = (next.len_utf8(), chars.next().map_or(0, char::len_utf8));
        let Some(within) = self.within.last_mut() else { return rest.len() };
        if let Within::Document(document) = within {
            if let Some(len) = begins_line.then(|| document.end_in(rest)).flatten() {
                self.within.pop();
                self.within.extend(self.documents.pop_front().map(Within::Document));
                return len;
            }
            if document.is_literal {
                return one;
            }
        }
        if let Within::Commands(commands) = within
            && matches!(next, '\\' | '\'' | '"' | '`' | '$')
            && !rest.starts_with("\\\n")
        {
            commands.word.push(next);
        }
        let (begun, len) = match (within, next) {
            (Within::Single, '\'')
            | (Within::Double, '"')
            | (Within::Backquotes, '`')
            | (Within::Braces, '}')
            | (Within::Arithmetic(1), ')') => {
                self.within.pop();
                (None, one)
            }
            (Within::Single, _) => (None, one),
            (_, '\\') => (None, one + second),
            (Within::Backquotes, _) => (None, one),
            (_, '`') => (Some(Within::Backquotes), one),
            (_, '$') if rest.starts_with("$((") => (Some(Within::Arithmetic(2)), 3),
            (_, '$') if rest.starts_with("$(") => (Some(Within::commands()), 2),
            (_, '$') if rest.starts_with("${") => (Some(Within::Braces), 2),
            (Within::Arithmetic(open), '(' | ')') => {
                *open = if next == '(' { *open + 1 } else { *open - 1 };
                (None, one)
            }
            (Within::Commands(_), '\'') => (Some(Within::Single), one),
            (Within::Commands(_) | Within::Braces, '"') => (Some(Within::Double), one),
            (Within::Commands(_), '(') if rest.starts_with("((") => {
                (Some(Within::Arithmetic(2)), 2)
            }
            (Within::Commands(_), _) if next != '$' => (None, self.read_command(rest, next)),
            (_, _) => (None, one),
        };
        self.within.extend(begun);
        len
    }

    /// Reads the character `next`, with which `rest` begins, outside of all quotes.
    fn read_command(&mut self, rest: &str, next: char) -> usize {
        let is_nested = self.within.len() > 1;
        let Some(Within::Commands(commands)) = self.within.last_mut() else { return rest.len() };
        if next == '#' && commands.word.is_empty() {
            return rest.find('\n').unwrap_or(rest.len());
        }
        if !" \t\n;&|<>()".contains(next) {
            commands.word.push(next);
            return next.len_utf8();
        }
        commands.end_word();
        match next {
            '<' if rest.starts_with("<<<") => return 3,
            '<' if rest.starts_with("<<") => {
                let (document, len) = Document::announced(&rest[2..], commands.follows_shell);
                self.documents.push_back(document);
                return 2 + len;
            }
            '<' | '>' => {
                commands.has_program = true;
                return 1 + usize::from(rest[1..].starts_with(['&', '|']));
            }
            '(' => self.within.push(Within::commands()),
            ')' if commands.cases == 0 && is_nested => drop(self.within.pop()),
            '\n' => {
                commands.has_program = false;
                self.within.extend(self.documents.pop_front().map(Within::Document));
            }
            ';' | '&' | '|' | ')' => commands.has_program = false,
            _ => {}
        }
        1
    }
}
