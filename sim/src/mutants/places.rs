//! Where faults can be planted in a source file: [`find`].
//!
//! A fault is one small change that compiles: `<` becomes `<=`, a statement is skipped, a condition
//! is negated. Each consists of insertions around the existing code, so a file holds all of its
//! faults at once, and each asks its own switch. Constants, patterns, types, macros and tests are
//! left alone: there a switch cannot be asked, or nothing would be learned. So are the
//! branches of the known faults in `src/base/src/planted.rs`.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the syntax trees of syn are open to new variants"
)]

use std::collections::BTreeMap;
use std::ops::Range;

use syn::visit::{self, Visit};
use syn::{BinOp, Block, Expr, ExprBinary, ExprIf, ExprMethodCall, Lit, ReturnType, Stmt, Type};

use super::edits::{Edit, Side};

/// The most characters of the source in the name of a fault.
const SHOWN_LEN: usize = 90;

/// Methods whose closure returns a `bool`.
const ASKING: [&str; 13] = [
    "all",
    "any",
    "filter",
    "find",
    "is_none_or",
    "is_some_and",
    "partition_point",
    "position",
    "retain",
    "skip_while",
    "take_while",
    "is_ok_and",
    "rposition",
];

/// A fault that can be switched on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Number of its switch. Faults are counted from 1, over all files.
    pub id: u32,
    /// The file, from the root of the workspace.
    pub file: String,
    /// The line where it begins.
    pub line: usize,
    /// Name that stays the same when its line moves: the file, the function and the change.
    pub name: String,
    /// The insertions that write it into the file.
    pub edits: Vec<Edit>,
}

impl Place {
    /// The module of the crate that the fault is in.
    pub fn module(&self) -> &str {
        let inside = self.file.rsplit("/src/").next().unwrap_or(&self.file);
        inside.split(['/', '.']).next().unwrap_or(inside)
    }
}

/// Finds all places of a file. Their switches are counted on from `next`.
///
/// # Errors
/// If the file is no Rust.
pub fn find(file: &str, source: &str, next: &mut u32) -> syn::Result<Vec<Place>> {
    let tree = syn::parse_file(source)?;
    let (functions, places) = (Vec::new(), Vec::new());
    let names = BTreeMap::new();
    let mut finder = Finder { file, source, functions, places, names, next };
    finder.visit_file(&tree);
    Ok(finder.places)
}

/// The modules that a file declares for its tests alone.
///
/// # Errors
/// If the file is no Rust.
pub fn test_modules(source: &str) -> syn::Result<Vec<String>> {
    let tree = syn::parse_file(source)?;
    let modules = tree.items.iter().filter_map(|item| match item {
        syn::Item::Mod(module) if module.content.is_none() && is_for_tests(&module.attrs) => {
            Some(module.ident.to_string())
        }
        _ => None,
    });
    Ok(modules.collect())
}

fn is_for_tests(attributes: &[syn::Attribute]) -> bool {
    let is_test = |attribute: &syn::Attribute| match &attribute.meta {
        syn::Meta::Path(path) => path.is_ident("test"),
        syn::Meta::List(list) => {
            list.path.is_ident("cfg") && list.tokens.to_string().contains("test")
        }
        syn::Meta::NameValue(_) => false,
    };
    attributes.iter().any(is_test)
}

struct Finder<'a> {
    file: &'a str,
    source: &'a str,
    /// The functions around, the innermost last.
    functions: Vec<String>,
    places: Vec<Place>,
    /// How often each name was given.
    names: BTreeMap<String, u32>,
    next: &'a mut u32,
}

impl Finder<'_> {
    /// Notes a fault that stands in `at`. `edits` gets the question to the fault's switch.
    fn plant(&mut self, at: Range<usize>, change: &str, edits: impl FnOnce(&str) -> Vec<Edit>) {
        let id = *self.next;
        *self.next += 1;
        let line = 1 + self.source[..at.start].matches('\n').count();
        let function = self.functions.last().map_or("", String::as_str);
        let mut name = format!("{} {function}: {change}", self.file);
        let count = self.names.entry(name.clone()).or_default();
        *count += 1;
        if *count > 1 {
            name.push_str(&format!(" #{count}"));
        }
        let edits = edits(&format!("crate::switch::is({id})"));
        self.places.push(Place { id, file: self.file.to_owned(), line, name, edits });
    }

    /// Source text on one line, cut in its middle if it is long.
    fn shown(&self, at: Range<usize>) -> String {
        let text = self.source[at].split_whitespace().collect::<Vec<_>>().join(" ");
        let letters: Vec<char> = text.chars().collect();
        if letters.len() <= SHOWN_LEN {
            return text;
        }
        let (head, tail) = (&letters[..SHOWN_LEN / 2], &letters[letters.len() - SHOWN_LEN / 2..]);
        head.iter().chain(&[' ', '.', '.', ' ']).chain(tail).collect()
    }

    fn binary(&mut self, expr: &ExprBinary) {
        let (whole, op) = (range(expr), range(&expr.op));
        let (left, right) = (range(&*expr.left), range(&*expr.right));
        let has = &self.source[op.clone()];
        let wrap = |head: String, middle: &str, tail: String| {
            let middle = Edit { at: op.clone(), side: Side::Instead, text: middle.to_owned() };
            vec![Edit::before(&left, head), middle, Edit::after(&right, tail)]
        };
        let label = |to: &str| format!("`{}` with `{to}`", self.shown(whole.clone()));
        let other = match expr.op {
            BinOp::Lt(_) => "<=",
            BinOp::Le(_) => "<",
            BinOp::Gt(_) => ">=",
            BinOp::Ge(_) => ">",
            BinOp::Add(_) => "-",
            BinOp::Sub(_) => "+",
            BinOp::Eq(_) => "!=",
            BinOp::Ne(_) => "==",
            BinOp::And(_) => "||",
            BinOp::Or(_) => "&&",
            _ => return,
        };
        let label = label(other);
        match expr.op {
            BinOp::Eq(_) | BinOp::Ne(_) => {
                self.plant(whole.clone(), &label, |is| negated(&whole, is));
            }
            BinOp::And(_) | BinOp::Or(_)
                if asks_planted(&expr.left).is_some() || asks_planted(&expr.right).is_some() => {}
            BinOp::And(_) if has_let(&expr.left) || has_let(&expr.right) => {}
            BinOp::And(_) => self.plant(whole, &label, |is| {
                wrap("(if (".into(), &format!(") != {is} {{"), format!("}} else {{ {is} }})"))
            }),
            BinOp::Or(_) => self.plant(whole, &label, |is| {
                wrap("(if (".into(), &format!(") == {is} {{"), format!("}} else {{ !{is} }})"))
            }),
            BinOp::Add(_) | BinOp::Sub(_) => self.plant(whole, &label, |is| {
                let arm = format!("(l, r) => if {is} {{ l {other} r }} else {{ l {has} r }}");
                wrap("(match ((".into(), "), (", format!(")) {{ {arm} }})"))
            }),
            _ => self.plant(whole, &label, |is| {
                let arm = format!("(l, r) => if {is} {{ l {other} r }} else {{ l {has} r }}");
                wrap("(match (&(".into(), "), &(", format!(")) {{ {arm} }})"))
            }),
        }
    }

    /// An early guard, or a branch without another, is never taken; a plain condition is negated.
    fn condition(&mut self, expr: &ExprIf) {
        if asks_planted(&expr.cond).is_some() {
            return;
        }
        let cond = range(&*expr.cond);
        let shown = self.shown(cond.clone());
        if is_atom(&expr.cond) && !(expr.else_branch.is_none() && diverges(&expr.then_branch)) {
            self.plant(cond.clone(), &format!("`if {shown}` negated"), |is| negated(&cond, is));
        } else if has_let(&expr.cond) {
            self.plant(cond.clone(), &format!("`if {shown}` never taken"), |is| {
                vec![Edit::after(&cond, format!(" && !{is}"))]
            });
        } else {
            self.plant(cond.clone(), &format!("`if {shown}` never taken"), |is| {
                let tail = format!(") && !{is}");
                vec![Edit::before(&cond, "(".into()), Edit::after(&cond, tail)]
            });
        }
    }

    /// An expression that gives yes or no, unless it is one that is changed anyway.
    fn answer(&mut self, expr: &Expr) {
        if is_atom(expr) && asks_planted(expr).is_none() {
            let at = range(expr);
            let label = format!("`{}` negated", self.shown(at.clone()));
            self.plant(at.clone(), &label, |is| negated(&at, is));
        }
    }

    fn statement(&mut self, expr: &Expr, at: Range<usize>) {
        let is_effect = match expr {
            // A lock that is held for longer is found by the compiler, or stops everything.
            Expr::Call(call) if self.source[range(&*call.func)] == *"drop" => false,
            Expr::Call(_) | Expr::MethodCall(_) | Expr::Assign(_) | Expr::Try(_) => true,
            Expr::Binary(binary) => is_compound(&binary.op),
            _ => false,
        };
        if is_effect {
            let label = format!("`{}` left out", self.shown(at.clone()));
            self.plant(at.clone(), &label, |is| {
                vec![Edit::before(&at, format!("if !{is} {{ ")), Edit::after(&at, " }".into())]
            });
        }
    }

    fn method(&mut self, call: &ExprMethodCall) {
        let name = call.method.to_string();
        let other = match name.as_str() {
            "min" => "max",
            "max" => "min",
            _ => return,
        };
        let Some(argument) = call.args.first().filter(|_| call.args.len() == 1) else { return };
        let (whole, left, right) = (range(call), range(&*call.receiver), range(argument));
        let label = format!("`{}` with `{other}`", self.shown(whole.clone()));
        self.plant(whole.clone(), &label, |is| {
            let arm = format!("(l, r) => if {is} {{ l.{other}(r) }} else {{ l.{name}(r) }}");
            let instead = |at, text: String| Edit { at, side: Side::Instead, text };
            vec![
                Edit::before(&left, "(match ((".into()),
                instead(left.end..right.start, "), (".into()),
                instead(right.end..whole.end, format!(")) {{ {arm} }})")),
            ]
        });
    }

    /// Numbers that are handed to a function are moved by one.
    fn number(&mut self, argument: &Expr) {
        if let Expr::Lit(literal) = argument
            && let Lit::Int(number) = &literal.lit
            && let Ok(value) = number.base10_parse::<u64>()
        {
            let at = range(argument);
            let (has, more) = (&self.source[at.clone()], value + 1);
            let other = format!("{more}{}", number.suffix());
            let label = format!("`{has}` is {other}");
            self.plant(at.clone(), &label, |is| {
                let text = format!("(if {is} {{ {other} }} else {{ {has} }})");
                vec![Edit { at, side: Side::Instead, text }]
            });
        }
    }

    fn function(&mut self, signature: &syn::Signature, block: &Block) {
        if signature.constness.is_some() {
            return;
        }
        self.functions.push(signature.ident.to_string());
        if is_bool(&signature.output)
            && let Some(Stmt::Expr(last, None)) = block.stmts.last()
        {
            self.answer(last);
        }
        self.visit_block(block);
        self.functions.pop();
    }
}

impl<'ast> Visit<'ast> for Finder<'_> {
    fn visit_item_fn(&mut self, item: &'ast syn::ItemFn) {
        if !is_for_tests(&item.attrs) {
            self.function(&item.sig, &item.block);
        }
    }

    fn visit_impl_item_fn(&mut self, item: &'ast syn::ImplItemFn) {
        if !is_for_tests(&item.attrs) {
            self.function(&item.sig, &item.block);
        }
    }

    fn visit_trait_item_fn(&mut self, item: &'ast syn::TraitItemFn) {
        if let Some(block) = &item.default {
            self.function(&item.sig, block);
        }
    }

    fn visit_item_mod(&mut self, item: &'ast syn::ItemMod) {
        if !is_for_tests(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_item_impl(&mut self, item: &'ast syn::ItemImpl) {
        if !is_for_tests(&item.attrs) {
            visit::visit_item_impl(self, item);
        }
    }

    fn visit_arm(&mut self, arm: &'ast syn::Arm) {
        let guard = arm.guard.as_ref().map(|(_, guard)| guard);
        if is_for_tests(&arm.attrs) || guard.is_some_and(|guard| needs_planted(guard)) {
            return;
        }
        if let Some(guard) = guard {
            self.answer(guard);
        }
        match &*arm.body {
            Expr::Assign(_) => self.statement(&arm.body, range(&*arm.body)),
            Expr::Binary(binary) if is_compound(&binary.op) => {
                self.statement(&arm.body, range(&*arm.body));
            }
            _ => {}
        }
        visit::visit_arm(self, arm);
    }

    fn visit_stmt(&mut self, stmt: &'ast Stmt) {
        let at = range(stmt);
        // Attributes of statements switch tests or lints on and off.
        if self.source[at.clone()].starts_with('#') {
            return;
        }
        if let Stmt::Expr(expr, Some(_)) = stmt {
            self.statement(expr, at);
        }
        visit::visit_stmt(self, stmt);
    }

    fn visit_expr(&mut self, expr: &'ast Expr) {
        match expr {
            // Only what runs without a known fault is changed.
            Expr::If(branch) if needs_planted(&branch.cond) => {
                return branch.else_branch.iter().for_each(|(_, other)| self.visit_expr(other));
            }
            Expr::Match(choice) if asks_planted(&choice.expr).is_some() => {
                let is_true = |arm: &&syn::Arm| self.source[range(&arm.pat)] == *"true";
                let others: Vec<_> = choice.arms.iter().filter(|arm| !is_true(arm)).collect();
                return others.into_iter().for_each(|arm| self.visit_expr(&arm.body));
            }
            // What is made of the answer is a part of the fault.
            Expr::MethodCall(call) if asks_planted(&call.receiver).is_some() => return,
            Expr::Binary(binary) => self.binary(binary),
            Expr::If(condition) => self.condition(condition),
            Expr::Lit(literal) => {
                if let Lit::Bool(value) = &literal.lit {
                    let (at, label) = (range(expr), format!("`{}` negated", value.value));
                    self.plant(at.clone(), &label, |is| negated(&at, is));
                }
            }
            Expr::MethodCall(call) => {
                self.method(call);
                call.args.iter().for_each(|argument| self.number(argument));
                if ASKING.iter().any(|name| call.method == name)
                    && let Some(Expr::Closure(closure)) = call.args.first()
                {
                    self.answer(&closure.body);
                }
            }
            Expr::Call(call) => call.args.iter().for_each(|argument| self.number(argument)),
            // Its length is a constant.
            Expr::Repeat(repeat) => return self.visit_expr(&repeat.expr),
            _ => {}
        }
        visit::visit_expr(self, expr);
    }

    fn visit_attribute(&mut self, _: &'ast syn::Attribute) {}
    fn visit_pat(&mut self, _: &'ast syn::Pat) {}
    fn visit_type(&mut self, _: &'ast Type) {}
    fn visit_generic_argument(&mut self, _: &'ast syn::GenericArgument) {}
    fn visit_item_const(&mut self, _: &'ast syn::ItemConst) {}
    fn visit_item_static(&mut self, _: &'ast syn::ItemStatic) {}
    fn visit_item_enum(&mut self, _: &'ast syn::ItemEnum) {}
    fn visit_impl_item_const(&mut self, _: &'ast syn::ImplItemConst) {}
    fn visit_trait_item_const(&mut self, _: &'ast syn::TraitItemConst) {}
    fn visit_expr_const(&mut self, _: &'ast syn::ExprConst) {}
}

fn range(node: &impl syn::spanned::Spanned) -> Range<usize> {
    node.span().byte_range()
}

fn negated(at: &Range<usize>, is: &str) -> Vec<Edit> {
    vec![Edit::before(at, "((".into()), Edit::after(at, format!(") != {is})"))]
}

fn is_compound(op: &BinOp) -> bool {
    matches!(
        op,
        BinOp::AddAssign(_)
            | BinOp::SubAssign(_)
            | BinOp::MulAssign(_)
            | BinOp::DivAssign(_)
            | BinOp::BitAndAssign(_)
            | BinOp::BitOrAssign(_)
    )
}

/// Whether a condition, or a part of its chain, binds something.
fn has_let(expr: &Expr) -> bool {
    match expr {
        Expr::Let(_) => true,
        Expr::Binary(binary) => has_let(&binary.left) || has_let(&binary.right),
        _ => false,
    }
}

/// Whether an expression asks if a known fault is planted, or if it is not: the answer with which
/// that fault is on.
fn asks_planted(expr: &Expr) -> Option<bool> {
    match expr {
        Expr::Paren(inner) => asks_planted(&inner.expr),
        Expr::Unary(unary) if matches!(unary.op, syn::UnOp::Not(_)) => {
            asks_planted(&unary.expr).map(|answer| !answer)
        }
        Expr::Call(call) => match &*call.func {
            Expr::Path(path) => {
                let name = path.path.segments.last();
                name.is_some_and(|name| name.ident == "is_planted" || name.ident == "is_provoked")
                    .then_some(true)
            }
            _ => None,
        },
        _ => None,
    }
}

/// Whether a condition holds only if a known fault is planted.
fn needs_planted(expr: &Expr) -> bool {
    match expr {
        Expr::Paren(inner) => needs_planted(&inner.expr),
        Expr::Binary(binary) => match binary.op {
            BinOp::And(_) => needs_planted(&binary.left) || needs_planted(&binary.right),
            BinOp::Or(_) => needs_planted(&binary.left) && needs_planted(&binary.right),
            _ => false,
        },
        _ => asks_planted(expr) == Some(true),
    }
}

/// Whether nothing else would change what an expression says.
fn is_atom(expr: &Expr) -> bool {
    match expr {
        Expr::Unary(unary) => matches!(unary.op, syn::UnOp::Not(_)) && is_atom(&unary.expr),
        Expr::MethodCall(_) | Expr::Call(_) | Expr::Field(_) | Expr::Path(_) | Expr::Macro(_) => {
            true
        }
        _ => false,
    }
}

fn is_bool(output: &ReturnType) -> bool {
    match output {
        ReturnType::Type(_, kind) => {
            matches!(&**kind, Type::Path(path) if path.path.is_ident("bool"))
        }
        ReturnType::Default => false,
    }
}

/// Whether a block ends by leaving what is around it.
fn diverges(block: &Block) -> bool {
    matches!(
        block.stmts.last(),
        Some(Stmt::Expr(Expr::Return(_) | Expr::Continue(_) | Expr::Break(_), _))
    )
}
