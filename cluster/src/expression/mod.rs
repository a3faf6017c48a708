//! Compiles and evaluates record filters in the Common Expression Language (CEL), with a limit on their [`cost`] per
//! record.

mod cost;
mod json;
mod needed_text;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};

use cel::common::ast::{CallExpr, EntryExpr, Expr, LiteralValue, operators};
use cel::common::types::CelBool;
use cel::common::value::{CowVal, Val};
use cel::context::VariableResolver;
use cel::parser::PrattParser;
use cel::{Context, Env, IdedExpr, Value};
use parking_lot::Mutex;
use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson;
use regex_syntax::ast::{self, Ast, ClassSetItem};
use tidegate_types::{Offset, PartitionIndex, Record};

use self::cost::{Cost, count_addend, count_index, count_operand, count_range, steps_of};
use self::needed_text::{NeededText, is_value};

const SOURCE_BYTES_MAX: usize = 2_000;
/// The maximum depth of the syntax tree, which is limited because evaluation is recursive.
const DEPTH_MAX: u16 = 64;
const PATTERNS_MAX: usize = 4;
/// The memory limit for a compiled regular expression. Its state cache has a separate limit of the same size.
const PATTERN_BYTES: usize = 512 << 10;
/// The maximum number of large character classes in all case-insensitive patterns of an expression. Compiling such a
/// class visits each of its characters, which takes up to 7 ms.
const FOLDED_CLASSES_MAX: usize = 2;

const VARIABLES: [&str; 8] = ["key", "value", "text", "headers", "partition", "offset", "timestamp", "tombstone"];
const TYPES: [&str; 9] = ["bool", "bytes", "double", "int", "list", "map", "null_type", "string", "uint"];
const FUNCTIONS: [&str; 11] =
    ["bytes", "contains", "double", "dyn", "endsWith", "int", "size", "startsWith", "string", "type", "uint"];

static STANDARD: LazyLock<Arc<Env>> = LazyLock::new(|| Arc::new(Env::stdlib()));

/// The error for a filter that exceeds its step or memory limit on the record at this offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooExpensive(pub Offset);

/// A compiled filter expression. It evaluates one record at a time.
pub struct Expression {
    tree: IdedExpr,
    needed_text: Option<NeededText>,
    /// The field names that the expression accesses as `value.name`.
    fields: Vec<String>,
    /// How many times the expression mentions `value`. If every mention names a field, only those fields are parsed.
    uses_of_value: usize,
    /// The functions that the expression can call: the standard ones, and a matcher for each regular expression.
    functions: Context<'static, 'static>,
    patterns: Vec<Arc<Pattern>>,
    pattern_bytes: usize,
    folded_classes: usize,
    cost: Arc<Cost>,
    /// Allows only one evaluation at a time, because evaluations share the cost counters and the regular expression
    /// caches.
    evaluating: Mutex<()>,
}

impl std::fmt::Debug for Expression {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.tree.fmt(f)
    }
}

impl Expression {
    /// Parses and validates an expression.
    ///
    /// # Errors
    /// A message that says what is wrong with `source`.
    pub fn compile(source: &str) -> Result<Self, String> {
        if source.len() > SOURCE_BYTES_MAX {
            return Err(format!("an expression may have at most {SOURCE_BYTES_MAX} bytes"));
        }
        let parsed = PrattParser::new().max_recursion_depth(DEPTH_MAX / 2).parse(source).map_err(|errors| {
            errors
                .errors
                .first()
                .map(|error| format!("line {}, column {}: {}", error.pos.0, error.pos.1, error.msg))
                .unwrap_or_default()
        })?;
        let cost = Arc::<Cost>::default();
        let mut functions = Context::with_env(Arc::clone(&STANDARD));
        cost.declare(&mut functions).map_err(|error| error.to_string())?;

        let mut expression = Self {
            tree: IdedExpr::default(),
            needed_text: None,
            fields: Vec::new(),
            uses_of_value: 0,
            functions,
            patterns: Vec::new(),
            pattern_bytes: 0,
            folded_classes: 0,
            cost,
            evaluating: Mutex::new(()),
        };
        let mut tree = parsed.clone();
        expression.prepare(&mut tree, &[], 0)?;
        Ok(Self { tree, needed_text: NeededText::of(&parsed), ..expression })
    }

    /// The estimated memory use of the expression, in bytes.
    pub fn memory(&self) -> usize {
        (64 << 10) + self.pattern_bytes + self.needed_text.as_ref().map_or(0, NeededText::memory)
    }

    /// Validates the names in `node`, compiles its patterns, and adds cost metering. `bound` lists the variables of the
    /// enclosing loops. Returns the number of steps in one evaluation, excluding loop iterations.
    fn prepare(&mut self, node: &mut IdedExpr, bound: &[&str], depth: u16) -> Result<usize, String> {
        if depth > DEPTH_MAX {
            return Err(format!("an expression may be nested at most {DEPTH_MAX} levels deep"));
        }

        let mut steps = steps_of(node);
        // The first children are only passed on or looked into. The others are read or copied as a whole.
        let mut passed_on = 0;
        let mut count_second: fn(&mut IdedExpr) = count_operand;
        let children: Vec<&mut IdedExpr> = match &mut node.expr {
            Expr::Literal(_) => Vec::new(),
            Expr::Ident(name) if name.starts_with('@') => Vec::new(),
            Expr::Ident(name) if VARIABLES.iter().chain(&TYPES).chain(bound).any(|known| known == name) => {
                self.uses_of_value += usize::from(name == "value");
                Vec::new()
            }
            Expr::Ident(name) => {
                return Err(format!("there is no variable '{name}'; use one of {}", VARIABLES.join(", ")));
            }
            Expr::Select(select) => {
                self.fields.extend(is_value(&select.operand).then(|| select.field.clone()));
                passed_on = 1;
                vec![&mut select.operand]
            }
            Expr::List(list) => list.elements.iter_mut().collect(),
            Expr::Map(map) => {
                let entries = map.entries.iter_mut().flat_map(|entry| match &mut entry.expr {
                    EntryExpr::MapEntry(entry) => vec![&mut entry.key, &mut entry.value],
                    EntryExpr::StructField(field) => vec![&mut field.value],
                });
                entries.collect()
            }
            Expr::Call(call) => {
                self.prepare_function(call)?;
                passed_on = match call.func_name.as_str() {
                    operators::CONDITIONAL | operators::LOGICAL_AND | operators::LOGICAL_OR => usize::MAX,
                    operators::INDEX => 1,
                    _ => 0,
                };
                match call.func_name.as_str() {
                    operators::INDEX => count_second = count_index,
                    operators::ADD => count_second = count_addend,
                    _ => {}
                }
                call.args.iter_mut().chain(call.target.as_deref_mut()).collect()
            }
            Expr::Comprehension(each) => {
                let round = self.prepare(&mut each.loop_step, &[bound, &[&each.iter_var]].concat(), depth + 1)?;
                steps += self.prepare(&mut each.iter_range, bound, depth + 1)?;
                count_range(&mut each.iter_range, 1 + round);
                Vec::new()
            }
            Expr::Struct(_) | Expr::Unspecified => {
                return Err("filters do not support message types (the CEL syntax `Name{field: value}`)".to_owned());
            }
        };

        for (place, child) in children.into_iter().enumerate() {
            steps += self.prepare(child, bound, depth + 1)?;
            match place {
                _ if place < passed_on => {}
                1 => count_second(child),
                _ => count_operand(child),
            }
        }
        Ok(steps)
    }

    fn prepare_function(&mut self, call: &mut CallExpr) -> Result<(), String> {
        let name = call.func_name.as_str();
        if name != "matches" {
            let is_operator = name.contains(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            let unknown = || format!("there is no function '{name}'; use one of {} or matches", FUNCTIONS.join(", "));
            return (is_operator || FUNCTIONS.contains(&name)).then_some(()).ok_or_else(unknown);
        }
        let pattern = call.args.pop().map(|pattern| pattern.expr);
        call.args.extend(call.target.take().map(|target| *target));
        let (Some(Expr::Literal(LiteralValue::String(pattern))), 1, ..PATTERNS_MAX) =
            (pattern, call.args.len(), self.patterns.len())
        else {
            return Err(format!(
                "the function matches needs a string and a literal pattern, and may be used at most {PATTERNS_MAX} \
                 times in one filter"
            ));
        };
        self.folded_classes += FoldedClasses::of(pattern.inner());
        if self.folded_classes > FOLDED_CLASSES_MAX {
            return Err(format!(
                r"patterns with (?i) may have at most {FOLDED_CLASSES_MAX} large classes, such as [\w-] or \pL"
            ));
        }
        // A lazy DFA that gives up when its memory is full takes linear time. Other engines can take seconds for one
        // value.
        let automaton = DFA::builder()
            .configure(DFA::config().cache_capacity(PATTERN_BYTES).minimum_cache_clear_count(Some(0)))
            .thompson(thompson::Config::new().nfa_size_limit(Some(PATTERN_BYTES)))
            .build(pattern.inner())
            .map_err(|_| r"a pattern is invalid or too large; a word boundary is written (?-u:\b)".to_owned())?;
        self.pattern_bytes += automaton.get_nfa().memory_usage() + PATTERN_BYTES;
        let pattern =
            Arc::new(Pattern { states: Mutex::new(automaton.create_cache()), automaton, is_full: false.into() });
        self.patterns.push(Arc::clone(&pattern));

        let cost = Arc::clone(&self.cost);
        let matches = move |text: Arc<String>| {
            let input = Input::new(text.as_str()).earliest(true);
            let found = pattern.automaton.try_search_fwd(&mut pattern.states.lock(), &input);
            if found.is_err() {
                pattern.is_full.store(true, Ordering::Relaxed);
                cost.exceed();
            }
            found.is_ok_and(|found| found.is_some())
        };
        call.func_name = format!("#matches{}", self.patterns.len());
        self.functions.add_function(&call.func_name, matches).map_err(|error| error.to_string())
    }

    /// Evaluates the expression for a record. Returns `None` if evaluation fails or the result is not a boolean.
    ///
    /// # Errors
    /// [`TooExpensive`].
    pub fn evaluate(&self, partition: PartitionIndex, record: &Record<'_>) -> Result<Option<bool>, TooExpensive> {
        if self.needed_text.as_ref().zip(record.value).is_some_and(|(needed, value)| needed.rules_out(value)) {
            return Ok(Some(false));
        }

        let _evaluating = self.evaluating.lock();
        let result = self.attempt(partition, record);
        if !self.patterns.iter().any(|pattern| pattern.is_full.load(Ordering::Relaxed)) {
            return result;
        }

        // Earlier records may have filled the memory of a pattern, and they must not decide the result.
        self.patterns.iter().for_each(|pattern| pattern.reset());
        self.attempt(partition, record)
    }

    fn attempt(&self, partition: PartitionIndex, record: &Record<'_>) -> Result<Option<bool>, TooExpensive> {
        self.cost.reset();
        let variables = Variables {
            partition,
            record,
            fields: (self.fields.len() == self.uses_of_value).then_some(&self.fields),
            values: Default::default(),
            cost: &self.cost,
        };
        let mut scope = self.functions.new_inner_scope();
        scope.set_variable_resolver(&variables);

        let result = Value::resolve_val(&self.tree, &scope)
            .ok()
            .and_then(|result| result.downcast_ref::<CelBool>().map(|it| *it.inner()));
        if self.cost.is_exceeded() { Err(TooExpensive(record.offset)) } else { Ok(result) }
    }
}

struct Pattern {
    automaton: DFA,
    states: Mutex<Cache>,
    /// Whether a search has overflowed the pattern's state cache.
    is_full: AtomicBool,
}

impl Pattern {
    fn reset(&self) {
        self.states.lock().reset(&self.automaton);
        self.is_full.store(false, Ordering::Relaxed);
    }
}

/// Counts a regular expression's large character classes and detects the case-insensitive flag, because that
/// combination is slow to compile.
#[derive(Default)]
struct FoldedClasses {
    count: usize,
    is_folded: bool,
}

impl FoldedClasses {
    /// Counts the large character classes of a case-insensitive pattern. Returns 0 for an invalid pattern.
    fn of(pattern: &str) -> usize {
        ast::parse::Parser::new()
            .parse(pattern)
            .ok()
            .and_then(|tree| ast::visit(&tree, Self::default()).ok())
            .unwrap_or(0)
    }
}

impl ast::Visitor for FoldedClasses {
    type Output = usize;
    type Err = ();

    fn finish(self) -> Result<usize, ()> {
        Ok(if self.is_folded { self.count } else { 0 })
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), ()> {
        let folds = |flags: &ast::Flags| flags.flag_state(ast::Flag::CaseInsensitive) == Some(true);
        match node {
            Ast::Flags(set) => self.is_folded |= folds(&set.flags),
            Ast::Group(group) => self.is_folded |= group.flags().is_some_and(folds),
            Ast::ClassUnicode(_) => self.count += 1,
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), ()> {
        self.count += usize::from(match item {
            ClassSetItem::Range(range) => u32::from(range.end.c) - u32::from(range.start.c) > 256,
            ClassSetItem::Perl(class) => class.negated || class.kind == ast::ClassPerlKind::Word,
            ClassSetItem::Ascii(class) => class.negated,
            ClassSetItem::Unicode(_) | ClassSetItem::Bracketed(_) => true,
            ClassSetItem::Empty(_) | ClassSetItem::Literal(_) | ClassSetItem::Union(_) => false,
        });
        Ok(())
    }
}

/// The variables that a filter can read for one record, such as `value`. Each is computed on first use.
struct Variables<'a> {
    partition: PartitionIndex,
    record: &'a Record<'a>,
    /// The fields of the JSON value that the filter reads; `None` if it may need the whole value.
    fields: Option<&'a [String]>,
    values: [OnceLock<Option<Box<dyn Val>>>; VARIABLES.len()],
    cost: &'a Cost,
}

impl Variables<'_> {
    fn compute(&self, name: &str) -> Value {
        let record = self.record;
        match name {
            "key" => text_or_bytes(record.key),
            "value" => record
                .value
                .and_then(|value| json::read(value, self.fields, self.cost))
                .unwrap_or_else(|| text_or_bytes(record.value)),
            "text" => String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned().into(),
            "headers" => record
                .headers
                .iter()
                .map(|header| (header.name, text_or_bytes(header.value)))
                .collect::<HashMap<_, _>>()
                .into(),
            "partition" => Value::Int(self.partition.get().into()),
            "offset" => Value::Int(record.offset.to_i64()),
            "timestamp" => Value::Int(record.timestamp.millis()),
            _ => Value::Bool(record.value.is_none()),
        }
    }
}

impl VariableResolver for Variables<'_> {
    fn resolve<'b>(&'b self, name: &str) -> Option<CowVal<'b, 'b>> {
        let value = &self.values[VARIABLES.iter().position(|known| *known == name)?];
        Some(CowVal::Borrowed(value.get_or_init(|| self.compute(name).try_into().ok()).as_deref()?))
    }
}

fn text_or_bytes(bytes: Option<&[u8]>) -> Value {
    bytes.map_or(Value::Null, |bytes| std::str::from_utf8(bytes).map_or_else(|_| bytes.to_vec().into(), Value::from))
}
