//! The syntax tree of a shell script: [`Script`].
//!
//! It shows which commands get which data, but not when they run: `a && b` is the same as `a; b`.

use std::ops::Range;

/// A parsed script.
#[derive(Debug, Default)]
pub(crate) struct Script {
    pub(crate) body: Vec<Pipeline>,
    /// The references to values or secrets, in the order of the text.
    pub(crate) placeholders: Vec<Placeholder>,
    /// The contents of the here-documents.
    pub(crate) documents: Vec<Word>,
    /// Whether it has a syntax error, or syntax that shells read in different ways.
    pub(crate) is_unclear: bool,
    /// Whether dash would find other commands in it than bash does.
    pub(crate) has_bash_only_syntax: bool,
    /// Whether its end was not read because of its length or nesting.
    pub(crate) is_too_large: bool,
}

/// Commands of which each reads the output of the one before it.
pub(crate) type Pipeline = Vec<Command>;

/// A simple command, which has words, or a compound command, which has a body.
#[derive(Debug, Default)]
pub(crate) struct Command {
    /// Variables with their values. That of a `for` loop is listed once for each word.
    pub(crate) assignments: Vec<(String, Word)>,
    /// The program and its arguments.
    pub(crate) words: Vec<Word>,
    pub(crate) body: Vec<Pipeline>,
    /// The name of the function that the body defines.
    pub(crate) function: Option<String>,
    /// Words that are expanded but not passed on, such as the patterns of `case`.
    pub(crate) expanded: Vec<Word>,
    pub(crate) redirections: Vec<Redirection>,
    /// Whether a here-document replaces its standard input.
    pub(crate) has_own_input: bool,
    /// Whether it ends a line that another command follows, and no `||` or `if` tests its result.
    pub(crate) is_followed: bool,
}

/// A source or destination of a command's data.
#[derive(Debug)]
pub(crate) enum Redirection {
    /// `< FILE`.
    Read(Word),
    /// `> FILE` and its variants.
    Write(Word),
    /// `<<< TEXT`.
    Text(Word),
    /// A here-document, by its position in [`Script::documents`].
    Document(usize),
}

/// A word without its quotes.
#[derive(Debug, Default)]
pub(crate) struct Word {
    pub(crate) parts: Vec<Part>,
    /// Whether it can expand to no argument or to several.
    pub(crate) splits: bool,
}

impl Word {
    /// Appends a character that stands for itself.
    pub(crate) fn push(&mut self, next: char) {
        match self.parts.last_mut() {
            Some(Part::Text(text)) => text.push(next),
            Some(_) | None => self.parts.push(Part::Text(next.into())),
        }
    }
}

impl From<Part> for Word {
    fn from(part: Part) -> Self {
        Self { parts: vec![part], splits: false }
    }
}

/// A part of a word.
#[derive(Debug)]
pub(crate) enum Part {
    /// Characters that stand for themselves.
    Text(String),
    /// A reference to a value or a secret, as it is written.
    Placeholder(String),
    /// A variable, or a parameter such as `1` or `@`.
    Variable(String),
    /// `${NAME:-WORD}` and the like, and whether the word is assigned to the variable.
    Modified(String, Word, bool),
    /// `$(...)` or `<(...)`.
    Output(Vec<Pipeline>),
    /// `>(...)`.
    Reader(Vec<Pipeline>),
    /// The script between backquotes.
    Backquotes(String),
    /// `$((...))`, or another text that bash evaluates, such as the index of an array.
    Arithmetic(Word),
}

/// The place of a reference in a script.
#[derive(Debug)]
pub(crate) struct Placeholder {
    pub(crate) range: Range<usize>,
    /// Whether a dollar sign without a backslash is directly before it.
    pub(crate) follows_dollar: bool,
    pub(crate) quotes: Quotes,
    /// The innermost construct around it in which a variable is not just one argument.
    pub(crate) within: Option<Construct>,
}

/// The quotes around a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Quotes {
    None,
    Single,
    Double,
    /// A here-document, with the offsets of its start and its end.
    Document(usize, usize),
}

/// A construct in which a variable is not just one argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Construct {
    Arithmetic,
    Backquotes,
    Braces,
    /// A here-document in which the shell expands nothing.
    LiteralDocument,
    /// The first word of a command.
    Program,
}

/// Returns whether a character can be in the name of a variable.
pub(crate) fn is_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Returns the name of a variable with which `text` begins; it may be empty.
pub(crate) fn leading_name(text: &str) -> &str {
    &text[..text.find(|c| !is_in_name(c)).unwrap_or(text.len())]
}
