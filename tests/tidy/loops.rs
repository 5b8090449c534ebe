//! Loops among the modules of a folder: [`find`].
//!
//! A module is a file of the folder, with the folder of the same name. What the folder's own file
//! (`mod.rs`, `lib.rs`, or the file beside the folder) imports is followed, so an import of
//! `super::State` counts as one of the module that defines `State`. Code for tests is left out.
//! The files of a folder in [`GROUPS`] count as modules of the folder above it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The longest chain of re-exports that is followed.
const EXPORTS_MAX: usize = 8;

/// Folders that only group modules by subject. Their modules use those of other groups.
const GROUPS: [&str; 5] = ["api", "api::access", "api::cluster", "api::jobs", "api::runs"];

/// An absolute path of names, from the root of the crate.
type Path = Vec<String>;

/// A word or a sign of the source, and its line.
#[derive(Clone, Copy, Debug)]
struct Token<'a> {
    text: &'a str,
    line: usize,
}

/// An import, or a path in the code.
#[derive(Clone, Debug)]
struct Import {
    file: String,
    line: usize,
    path: Path,
    /// The name under which an import is known.
    name: Option<String>,
}

/// What a file imports, and the items that it defines.
#[derive(Debug, Default)]
struct File {
    imports: Vec<Import>,
    items: BTreeSet<String>,
    /// Modules that only tests have.
    test_modules: BTreeSet<String>,
}

/// The modules that each module imports, with the first import of each.
type Arrows<'a> = BTreeMap<&'a str, BTreeMap<&'a str, &'a Import>>;

/// Returns a text for each loop: the modules, and the imports that close it. `files` are paths in
/// the repository with their texts.
pub(super) fn find(folder: &str, files: &[(&str, &str)]) -> Vec<String> {
    let crates: Vec<&str> = files.iter().filter_map(|(it, _)| it.strip_suffix("lib.rs")).collect();
    let crate_of = |path: &str| crates.iter().filter(|dir| path.starts_with(**dir)).max().copied();
    let inside = format!("{folder}/");
    let home = crate_of(&inside).expect("the folder belongs to a crate");
    let root = module_of(&inside[home.len()..]);
    let mut read = BTreeMap::new();
    for (path, text) in files.iter().filter(|(path, _)| crate_of(path) == Some(home)) {
        let module = module_of(&path[home.len()..]);
        if module.starts_with(&root) {
            read.insert(module.clone(), read_file(path, text, &module));
        }
    }
    let tests = |(module, file): (&Path, &File)| {
        let names = file.test_modules.clone().into_iter();
        names.map(|name| [&module[..], &[name]].concat()).collect::<Vec<_>>()
    };
    let tests: BTreeSet<Path> = read.iter().flat_map(tests).collect();
    read.retain(|module, _| (1..=module.len()).all(|len| !tests.contains(&module[..len])));
    let own = read.remove(&root).unwrap_or_default();
    let names: BTreeSet<String> = read.keys().filter_map(|it| name_in(&root, it)).collect();
    let modules: BTreeSet<&str> = names.iter().map(String::as_str).collect();
    let mut arrows: Arrows<'_> = BTreeMap::new();
    for (module, file) in &read {
        let Some(from) = name_in(&root, module).and_then(|it| modules.get(&*it).copied()) else {
            continue;
        };
        for import in &file.imports {
            let to = target(&import.path, &root, &own, &read);
            let to = to.and_then(|name| modules.get(&*name).copied()).filter(|to| *to != from);
            if let Some(to) = to {
                arrows.entry(from).or_default().entry(to).or_insert(import);
            }
        }
    }
    let mut found = Vec::new();
    let mut seen = BTreeSet::new();
    for start in modules {
        if seen.contains(start) {
            continue;
        }
        let Some(modules) = shortest(start, &arrows) else { continue };
        let mut text = format!("{folder}: {} -> {start}", modules.join(" -> "));
        for (at, from) in modules.iter().enumerate() {
            let to = modules.get(at + 1).copied().unwrap_or(start);
            let Import { file, line, path, .. } = arrows[from][to];
            text.push_str(&format!("\n    {file}:{line}: {}", path.join("::")));
        }
        seen.extend(modules);
        found.push(text);
    }
    found
}

/// Returns the module of a file or folder, whose path begins at the folder of its crate.
fn module_of(path: &str) -> Path {
    let names = path.strip_suffix(".rs").unwrap_or(path).split('/');
    names.filter(|name| !["", "lib", "mod"].contains(name)).map(str::to_owned).collect()
}

/// Returns the module of the folder `root` in which `path` lies, or `None` for a group.
fn name_in(root: &Path, path: &Path) -> Option<String> {
    let inside = path.strip_prefix(&root[..])?;
    (1..=inside.len()).map(|len| inside[..len].join("::")).find(|it| !GROUPS.contains(&&**it))
}

/// Returns the module of the folder `root` to which a path leads. `own` is the folder's own file.
fn target(path: &Path, root: &Path, own: &File, modules: &BTreeMap<Path, File>) -> Option<String> {
    let mut path = path.clone();
    for _ in 0..EXPORTS_MAX {
        let name = name_in(root, &path)?;
        if modules.keys().any(|module| name_in(root, module).as_ref() == Some(&name)) {
            return Some(name);
        }
        let is_it = |import: &&Import| import.name.as_ref() == Some(&name);
        let exported = own.imports.iter().find(is_it).or_else(|| {
            // It may come from a module of which everything is exported.
            own.imports.iter().find(|import| {
                import.name.as_deref() == Some("*")
                    && modules.get(&import.path).is_some_and(|file| file.items.contains(&name))
            })
        });
        path.clone_from(&exported?.path);
    }
    None
}

/// Returns the shortest way from `start` back to `start`.
fn shortest<'a>(start: &'a str, arrows: &Arrows<'a>) -> Option<Vec<&'a str>> {
    let mut before: BTreeMap<&str, &str> = BTreeMap::new();
    let mut open = VecDeque::from([start]);
    while let Some(from) = open.pop_front() {
        for to in arrows.get(from).into_iter().flat_map(BTreeMap::keys).copied() {
            if to == start {
                let way = std::iter::successors(Some(from), |name| before.get(name).copied());
                let mut way: Vec<&str> = way.collect();
                way.reverse();
                return Some(way);
            }
            if !before.contains_key(to) {
                before.insert(to, from);
                open.push_back(to);
            }
        }
    }
    None
}

/// Reads the imports and the paths of a file.
fn read_file(path: &str, text: &str, module: &Path) -> File {
    let tokens = tokens(text);
    let mut file = File::default();
    // The modules and other blocks around the current token.
    let mut around: Vec<Option<&str>> = Vec::new();
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        let word = |distance: usize| tokens.get(at + distance).map_or("", |token| token.text);
        let before = |distance: usize| at.checked_sub(distance).map_or("", |at| tokens[at].text);
        let here = || {
            let inner = around.iter().flatten().map(|name| (*name).to_owned());
            module.iter().cloned().chain(inner).collect::<Path>()
        };
        match token.text {
            "#" if is_for_tests(&tokens[at..]) => {
                at = end_of_attributes(&tokens, at);
                while ["pub", "(", "crate", "super", ")"].contains(&tokens[at].text) {
                    at += 1;
                }
                if tokens[at].text == "mod" {
                    file.test_modules.insert(tokens[at + 1].text.to_owned());
                }
                at = end_of_item(&tokens, at);
                continue;
            }
            "{" if before(2) == "mod" => around.push(Some(before(1))),
            "{" => around.push(None),
            "}" => drop(around.pop()),
            "use" if word(1) != "<" => {
                let mut paths = Vec::new();
                at = read_tree(&tokens, at + 1, &mut Vec::new(), &mut paths);
                for (line, names, name) in paths {
                    let Some(path_there) = absolute(&names, &here()) else { continue };
                    let file_name = path.to_owned();
                    let import = Import { file: file_name, line, path: path_there, name };
                    file.imports.push(import);
                }
            }
            "crate" | "super" | "self" if word(1) == "::" && before(1) != "::" => {
                let is_visibility = before(1) == "in" && before(2) == "(";
                let mut names = vec![token.text];
                while word(names.len() * 2 - 1) == "::" && is_name(word(names.len() * 2)) {
                    names.push(word(names.len() * 2));
                }
                if let (false, Some(found)) = (is_visibility, absolute(&names, &here())) {
                    let (file_name, line) = (path.to_owned(), token.line);
                    file.imports.push(Import { file: file_name, line, path: found, name: None });
                }
                at += names.len() * 2 - 2;
            }
            "struct" | "enum" | "trait" | "type" | "const" | "static" | "fn"
                if around.is_empty() =>
            {
                file.items.insert(word(1).to_owned());
            }
            _ => {}
        }
        at += 1;
    }
    file
}

/// The line of a `use`, its path, and the name that it gives.
type Used<'a> = (usize, Vec<&'a str>, Option<String>);

/// Reads a `use` tree from `at` on, and returns where it ends.
fn read_tree<'a>(
    tokens: &[Token<'a>],
    mut at: usize,
    path: &mut Vec<&'a str>,
    found: &mut Vec<Used<'a>>,
) -> usize {
    let (depth, line) = (path.len(), tokens[at].line);
    loop {
        match tokens[at].text {
            "::" => at += 1,
            "{" => {
                at += 1;
                while tokens[at].text != "}" {
                    at = read_tree(tokens, at, path, found);
                    at += usize::from(tokens[at].text == ",");
                }
                path.truncate(depth);
                return at + 1;
            }
            "as" => {
                found.push((line, path.clone(), Some(tokens[at + 1].text.to_owned())));
                path.truncate(depth);
                return at + 2;
            }
            "*" => {
                found.push((line, path.clone(), Some("*".to_owned())));
                path.truncate(depth);
                return at + 1;
            }
            // `a::{self, B}` names `a` itself.
            "self" if !path.is_empty() => at += 1,
            name if is_name(name) => {
                path.push(name);
                at += 1;
            }
            _ => {
                found.push((line, path.clone(), path.last().map(|name| (*name).to_owned())));
                path.truncate(depth);
                return at;
            }
        }
    }
}

/// Returns a path from the root of the crate; `None` for one that leads elsewhere.
fn absolute(names: &[&str], here: &Path) -> Option<Path> {
    let up = names.iter().take_while(|name| **name == "super").count();
    let base = match *names.first()? {
        "crate" => &here[..0],
        "self" => &here[..],
        "super" => here.get(..here.len().checked_sub(up)?)?,
        _ => return None,
    };
    let rest = names[up.max(1)..].iter().map(|name| (*name).to_owned());
    Some(base.iter().cloned().chain(rest).collect())
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_alphabetic() || c == '_')
}

/// Returns whether an attribute such as `#[cfg(test)]` begins here.
fn is_for_tests(tokens: &[Token<'_>]) -> bool {
    let words = tokens.iter().map(|token| token.text).take_while(|text| *text != "]");
    let words: Vec<&str> = words.collect();
    words.starts_with(&["#", "[", "cfg"]) && words.contains(&"test") && !words.contains(&"not")
}

fn end_of_attributes(tokens: &[Token<'_>], mut at: usize) -> usize {
    while tokens[at].text == "#" {
        at = end_of_group(tokens, at + 1);
    }
    at
}

/// Returns the place after an item: after its `;`, or after its block.
fn end_of_item(tokens: &[Token<'_>], mut at: usize) -> usize {
    while at < tokens.len() {
        match tokens[at].text {
            ";" => return at + 1,
            "{" => return end_of_group(tokens, at),
            "(" | "[" => at = end_of_group(tokens, at),
            _ => at += 1,
        }
    }
    at
}

/// Returns the place after the bracket that closes the one at `at`.
fn end_of_group(tokens: &[Token<'_>], at: usize) -> usize {
    let mut depth = 0;
    for (place, token) in tokens.iter().enumerate().skip(at) {
        match token.text {
            "(" | "[" | "{" => depth += 1,
            ")" | "]" | "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return place + 1;
        }
    }
    tokens.len()
}

/// Splits a source into words and signs, without comments and texts.
fn tokens(source: &str) -> Vec<Token<'_>> {
    let (mut found, mut line, mut rest) = (Vec::new(), 1, source);
    while let Some(first) = rest.chars().next() {
        let word = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        let is_raw = ["r", "br"].contains(&&rest[..word])
            && rest[word..].trim_start_matches('#').starts_with('"');
        let len = if is_raw {
            let marks = rest[word..].find('"').unwrap_or(0);
            let end = format!("\"{}", "#".repeat(marks));
            let start = word + marks + 1;
            rest[start..].find(&end).map_or(rest.len(), |at| start + at + end.len())
        } else if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            rest.find("*/").map_or(rest.len(), |at| at + 2)
        } else if first == '"' || is_character(rest) {
            let mut is_escaped = false;
            let end = rest[1..].find(|c| {
                let ends = c == first && !is_escaped;
                is_escaped = c == '\\' && !is_escaped;
                ends
            });
            end.map_or(rest.len(), |at| at + 2)
        } else {
            let len = if word > 0 { word } else { first.len_utf8() };
            let len = if rest.starts_with("::") { 2 } else { len };
            if !first.is_whitespace() {
                found.push(Token { text: &rest[..len], line });
            }
            len
        };
        line += rest[..len].matches('\n').count();
        rest = &rest[len..];
    }
    found
}

/// Returns whether a character such as `'a'` begins here, and no lifetime.
fn is_character(text: &str) -> bool {
    let mut after = text.chars().skip(1);
    text.starts_with('\'') && (after.next() == Some('\\') || after.next() == Some('\''))
}

#[cfg(test)]
mod tests {
    use super::find;

    /// A folder in which `a` and `b` import each other through the folder's own file, and `c`
    /// imports both.
    const FILES: [(&str, &str); 8] = [
        ("src/core/src/made/mod.rs", "mod a;\nmod b;\nmod c;\npub use self::{a::First, b::*};\n"),
        (
            "src/core/src/made/a.rs",
            "use std::fmt;\n\nuse super::{\n    Second,\n};\npub struct First;\n",
        ),
        (
            "src/core/src/made/b.rs",
            "pub struct Second;\nfn f(x: &'static str) { crate::made::First }\n",
        ),
        ("src/core/src/made/c.rs", "use crate::made::{self, First, b::{Second as Other}};\n"),
        ("src/core/src/made/d.rs", "// use super::e;\nconst A: &str = \"use super::e;\";\n"),
        ("src/core/src/made/e.rs", "use super::d;\n#[cfg(test)]\nmod checks;\n"),
        ("src/core/src/made/e/checks.rs", "use super::super::c;\n"),
        ("src/core/src/lib.rs", "mod made;\n"),
    ];

    #[test]
    fn a_loop_is_found_with_the_imports_that_close_it() {
        let found = find("src/core/src/made", &FILES);
        let text = "src/core/src/made: a -> b -> a\n    \
                    src/core/src/made/a.rs:4: made::Second\n    \
                    src/core/src/made/b.rs:2: made::First";
        assert_eq!(found, [text]);
    }

    #[test]
    fn a_loop_is_found_in_the_folder_of_a_crate_within_another_one() {
        let files = [
            ("src/lib.rs", "mod a;\nmod b;\n"),
            ("src/a.rs", "use crate::b;\n"),
            ("src/inner/lib.rs", "mod a;\nmod b;\npub use self::a::First;\n"),
            ("src/inner/a.rs", "use crate::b;\npub struct First;\n"),
            ("src/inner/b.rs", "use crate::First;\n"),
        ];
        let found = find("src/inner", &files);
        let [text] = &found[..] else { panic!("one loop: {found:?}") };
        assert!(text.starts_with("src/inner: a -> b -> a\n"), "{text}");
        assert_eq!(find("src", &files), [] as [&str; 0]);
    }

    #[test]
    fn what_only_tests_import_is_no_loop() {
        let mut files = FILES;
        files[2].1 = "pub struct Second;\n#[cfg(test)]\nmod tests {\n    use super::super::a;\n}\n";
        assert_eq!(find("src/core/src/made", &files), [] as [&str; 0]);
        files[3].1 = "pub use super::e::Thing;\n";
        files[4].1 = "pub(in crate::made::e) fn f() { super::c::Thing }\n";
        let found = find("src/core/src/made", &files);
        let [text] = &found[..] else { panic!("one loop: {found:?}") };
        assert!(text.starts_with("src/core/src/made: c -> e -> d -> c\n"), "{text}");
    }

    #[test]
    fn modules_in_groups_are_checked_one_by_one() {
        let files = |back| {
            [
                ("src/lib.rs", "mod api;"),
                ("src/api/jobs/save.rs", "use crate::api::runs::start::start;"),
                ("src/api/jobs/find.rs", ""),
                ("src/api/runs/start.rs", back),
            ]
        };
        assert_eq!(find("src", &files("use crate::api::jobs::find::find;")), [] as [&str; 0]);
        assert_eq!(find("src", &files("use crate::api::jobs::save::save;")).len(), 1);
    }
}
