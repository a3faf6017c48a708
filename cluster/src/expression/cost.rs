//! Limits the work that a filter expression may do for one record. The cost depends only on the expression and the
//! record, so the result is the same on every node and under any load.
//!
//! The `cel` crate has no cost accounting, so each expression is rewritten to pass its values through metering
//! functions. [`OPERAND`] and [`INDEX`] charge for a value's bytes before it is read or copied, and [`RANGE`] charges
//! for all iterations of a loop before it starts.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use cel::common::ast::{CallExpr, Expr, LiteralValue, operators};
use cel::common::types::{CelBytes, CelDouble, CelInt, CelList, CelMap, CelString};
use cel::common::value::{CowVal, Val};
use cel::{Context, DeclarationError, ExecutionError, FunctionContext, IdedExpr};

/// The maximum number of syntax tree nodes that loops may evaluate for one record.
const STEPS_MAX: usize = 1_000_000;
/// The maximum number of bytes that one evaluation may build, read or copy. This includes all its allocations.
const BYTES_MAX: usize = 64 << 20;
/// The overhead, in bytes, that each list element, map key and map value counts against a filter's memory limit.
pub(super) const ELEMENT_BYTES: usize = 64;

/// The name of an internal function that a compiled filter calls to count its cost. It is not a valid identifier, so
/// users cannot call it.
const OPERAND: &str = "#operand";
const INDEX: &str = "#index";
const RANGE: &str = "#range";

type Function =
    Box<dyn for<'c, 'v> Fn(&mut FunctionContext<'c, 'v>) -> Result<CowVal<'c, 'v>, ExecutionError> + Send + Sync>;

/// The steps and bytes that evaluating a filter has used so far for the current record.
#[derive(Debug, Default)]
pub(super) struct Cost {
    steps: AtomicUsize,
    bytes: AtomicUsize,
}

impl Cost {
    pub(super) fn reset(&self) {
        self.steps.store(0, Ordering::Relaxed);
        self.bytes.store(0, Ordering::Relaxed);
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.steps.load(Ordering::Relaxed) > STEPS_MAX || self.bytes.load(Ordering::Relaxed) > BYTES_MAX
    }

    /// Adds `bytes` to the filter's cost for this record. Returns whether the cost is still within its limits.
    pub(super) fn add_bytes(&self, bytes: usize) -> bool {
        add(&self.bytes, bytes);
        !self.is_exceeded()
    }

    /// Marks the limit as exceeded, which stops the evaluation.
    pub(super) fn exceed(&self) {
        add(&self.steps, usize::MAX);
    }

    fn add_value<'c, 'v>(&self, value: CowVal<'c, 'v>) -> Result<CowVal<'c, 'v>, ExecutionError> {
        // Check the limit first, because measuring a value takes time too.
        if self.is_exceeded() || !self.add_bytes(content_bytes(&*value)) {
            return Err(failure());
        }
        Ok(value)
    }

    /// Registers the metering functions, which a compiled filter calls to count its own cost.
    pub(super) fn declare(self: &Arc<Self>, functions: &mut Context<'_, '_>) -> Result<(), DeclarationError> {
        let cost = Arc::clone(self);
        let operand: Function = Box::new(move |call| cost.add_value(call.args.pop().ok_or_else(failure)?));
        functions.add_function(OPERAND, operand)?;

        // `cel` 0.15 copies the whole list into its error for an index that is no integer.
        let cost = Arc::clone(self);
        let index: Function = Box::new(move |call| {
            let is_integer = |number: &CelDouble| number.inner().fract() == 0.0 && number.inner().abs() < 1e18;
            let index = call.args.pop().filter(|index| index.downcast_ref::<CelDouble>().is_none_or(is_integer));
            cost.add_value(index.ok_or_else(failure)?)
        });
        functions.add_function(INDEX, index)?;

        let cost = Arc::clone(self);
        let range: Function = Box::new(move |call| {
            let steps = call.args.pop().and_then(|steps| steps.downcast_ref::<CelInt>().map(|steps| *steps.inner()));
            let range = call.args.pop().ok_or_else(failure)?;
            let rounds = range.as_iterable().and(range.as_sizer()).map_or(0, |range| *range.size().inner());
            add(&cost.steps, rounds.saturating_mul(steps.unwrap_or(0)).try_into().unwrap_or(usize::MAX));
            cost.add_value(range).map(in_fixed_order)
        });
        functions.add_function(RANGE, range)
    }
}

/// Adds to a cost counter. The update need not be atomic, because only one thread evaluates at a time.
fn add(counter: &AtomicUsize, more: usize) {
    counter.store(counter.load(Ordering::Relaxed).saturating_add(more), Ordering::Relaxed);
}

fn failure() -> ExecutionError {
    ExecutionError::function_error(OPERAND, "too expensive")
}

fn content_bytes(value: &dyn Val) -> usize {
    let element = |value: &dyn Val| ELEMENT_BYTES + content_bytes(value);
    if let Some(text) = value.downcast_ref::<CelString<'_>>() {
        text.inner().len()
    } else if let Some(bytes) = value.downcast_ref::<CelBytes<'_>>() {
        bytes.inner().len()
    } else if let Some(list) = value.downcast_ref::<CelList<'_>>() {
        list.inner().iter().map(|item| element(item.as_ref())).sum()
    } else if let Some(map) = value.downcast_ref::<CelMap<'_>>() {
        map.inner().iter().map(|(key, item)| element(key.inner()) + element(item.as_ref())).sum()
    } else {
        0
    }
}

/// If a loop iterates over a map, returns the map's keys as a sorted list; any other value is returned unchanged. A
/// loop can exit early, so with a random key order, the same filter could have a different cost each time it is
/// evaluated on the same record.
fn in_fixed_order<'c, 'v>(range: CowVal<'c, 'v>) -> CowVal<'c, 'v> {
    let Some(map) = range.downcast_ref::<CelMap<'v>>() else { return range };
    let mut keys = Vec::from_iter(map.inner().keys());
    keys.sort_unstable();
    CowVal::owned(CelList::from(Vec::from_iter(keys.into_iter().map(|key| key.inner().clone_as_boxed()))))
}

/// Wraps `node` in a metering call that adds the size of its value to the filter's cost. The node is left unchanged if
/// its value is small or was already counted when it was built.
pub(super) fn count_operand(node: &mut IdedExpr) {
    let is_free = match &node.expr {
        // The evaluator recognises the result of a loop by its plain name, and then appends to it in place.
        Expr::Ident(name) => name.starts_with('@'),
        Expr::Literal(_) | Expr::List(_) => true,
        Expr::Select(select) => select.test,
        Expr::Call(call) => !matches!(
            call.func_name.as_str(),
            operators::ADD | operators::INDEX | operators::CONDITIONAL | "bytes" | "dyn" | "string"
        ),
        _ => false,
    };
    if !is_free {
        wrap(node, OPERAND, None);
    }
}

/// Wraps the index in `list[index]` in a metering call that adds its size to the filter's cost.
pub(super) fn count_index(index: &mut IdedExpr) {
    if !matches!(index.expr, Expr::Literal(LiteralValue::Int(_) | LiteralValue::String(_))) {
        wrap(index, INDEX, None);
    }
}

/// Rewrites the right operand of a filter's `+` so that its size counts against the filter's cost limit.
pub(super) fn count_addend(addend: &mut IdedExpr) {
    if !matches!(addend.expr, Expr::Literal(_) | Expr::List(_)) {
        count_range(addend, 0);
    }
}

/// Rewrites the list or map that a filter loops over, so that the loop counts against the filter's cost limit. The cost
/// is the collection's size, plus `steps` for each iteration.
pub(super) fn count_range(range: &mut IdedExpr, steps: usize) {
    let steps = LiteralValue::Int(i64::try_from(steps).unwrap_or(i64::MAX).into());
    wrap(range, RANGE, Some(IdedExpr { id: 0, expr: Expr::Literal(steps) }));
}

/// How many steps one syntax tree node, without its children, counts against a filter's cost limit. A long string costs
/// more, because each loop iteration may copy it.
pub(super) fn steps_of(node: &IdedExpr) -> usize {
    let bytes = match &node.expr {
        Expr::Literal(LiteralValue::String(text)) => text.inner().len(),
        Expr::Literal(LiteralValue::Bytes(bytes)) => bytes.inner().len(),
        Expr::Select(select) => select.field.len(),
        _ => 0,
    };
    1 + bytes / ELEMENT_BYTES
}

fn wrap(node: &mut IdedExpr, function: &str, argument: Option<IdedExpr>) {
    let args = std::iter::once(std::mem::take(node)).chain(argument).collect();
    node.expr = Expr::Call(CallExpr { func_name: function.to_owned(), target: None, args });
}
