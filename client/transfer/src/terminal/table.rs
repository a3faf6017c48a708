//! Formats borderless tables with right-aligned numbers and optional colours.

use clap::builder::styling::{AnsiColor, Effects, Style};
use comfy_table::{Attribute, Cell, CellAlignment, ColumnConstraint, ContentArrangement, Table, Width};
use indicatif::HumanCount;

use super::screen::visible;

/// The width, colour and column settings for human-readable output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutputStyle {
    /// Whether to show additional columns (`-o wide`).
    pub wide: bool,
    /// Whether colours are enabled.
    pub colour: bool,
    /// The terminal's width in characters; `None` if the output is not a terminal.
    pub width: Option<u16>,
}

/// The meaning of a cell, shown by its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CellColor {
    /// No colour.
    Plain,
    /// A healthy state, shown in green.
    Good,
    /// A warning, shown in yellow.
    Doubtful,
    /// An error, shown in bold red.
    Bad,
}

/// The text of a cell and its colour. Control characters are escaped.
#[derive(Debug, Clone)]
pub struct Field {
    text: String,
    colour: CellColor,
    is_number: bool,
}

impl Field {
    /// Creates a table cell that shows `text` in `colour`.
    pub fn new(colour: CellColor, text: impl Into<String>) -> Self {
        Self { text: visible(text.into().as_bytes()), colour, is_number: false }
    }

    /// Creates a right-aligned table cell for a number without thousands separators, such as an offset.
    #[expect(clippy::needless_pass_by_value, reason = "numbers are small")]
    pub fn number(number: impl ToString) -> Self {
        Self { is_number: true, ..Self::new(CellColor::Plain, number.to_string()) }
    }

    /// Creates a table cell for a count, with thousands separators.
    pub fn count(count: u64) -> Self {
        Self::number(HumanCount(count))
    }

    /// Returns this cell with its colour changed.
    #[must_use]
    pub fn coloured(self, colour: CellColor) -> Self {
        Self { colour, ..self }
    }

    fn cell(&self) -> Cell {
        let cell = Cell::new(&self.text);
        match self.colour {
            CellColor::Plain => cell,
            CellColor::Good => cell.fg(comfy_table::Color::Green),
            CellColor::Doubtful => cell.fg(comfy_table::Color::Yellow),
            CellColor::Bad => cell.fg(comfy_table::Color::Red).add_attribute(Attribute::Bold),
        }
    }
}

impl<T: Into<String>> From<T> for Field {
    fn from(text: T) -> Self {
        Self::new(CellColor::Plain, text)
    }
}

/// Returns `text` in `colour` if `is_enabled`.
pub fn paint(is_enabled: bool, colour: CellColor, text: &str) -> String {
    let style = match colour {
        _ if !is_enabled => return text.to_owned(),
        CellColor::Plain => return text.to_owned(),
        CellColor::Good => AnsiColor::Green.on_default(),
        CellColor::Doubtful => AnsiColor::Yellow.on_default(),
        CellColor::Bad => Style::new().fg_color(Some(AnsiColor::Red.into())).effects(Effects::BOLD),
    };
    format!("{style}{text}{style:#}")
}

/// A table without colours, as wide as its content.
pub fn table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let style = OutputStyle { wide: false, colour: false, width: None };
    styled_table(style, head, rows.into_iter().map(|row| row.into_iter().map(Field::from).collect()))
}

/// A table with colours. If the terminal is too narrow, the last column is wrapped.
pub fn styled_table(style: OutputStyle, head: &[&str], rows: impl IntoIterator<Item = Vec<Field>>) -> String {
    /// The minimum width of a wrapped last column. With less room, the terminal is left to wrap whole lines.
    const LAST_COLUMN_MIN: u16 = 20;
    let mut table = Table::new();
    table.load_style(comfy_table::presets::NOTHING);
    table.set_header(head.iter().map(Cell::new));
    let mut has_numbers = vec![false; head.len()];
    for row in rows {
        for (column, field) in has_numbers.iter_mut().zip(&row) {
            *column |= field.is_number;
        }
        table.add_row(row.iter().map(Field::cell).collect::<Vec<_>>());
    }
    let last = head.len().saturating_sub(1);
    for (index, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, if index == last { 0 } else { 3 }));
        if has_numbers.get(index) == Some(&true) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    let others: u16 = table.column_max_content_widths().iter().take(last).map(|width| width.saturating_add(3)).sum();
    match style.width {
        Some(width) if width >= others.saturating_add(LAST_COLUMN_MIN) => {
            table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width);
            let widths = table.column_max_content_widths();
            for (index, column) in table.column_iter_mut().enumerate().take(last) {
                column.set_constraint(ColumnConstraint::Absolute(Width::Fixed(widths[index].saturating_add(3))));
            }
        }
        _ => {
            table.set_content_arrangement(ContentArrangement::Disabled);
        }
    }
    if style.colour {
        table.enforce_styling();
        table.style_text_only();
    } else {
        table.force_no_tty();
    }
    table.lines().map(|line| line.trim_end().to_owned()).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Columns are aligned, and lines have no trailing spaces.
    #[test]
    fn plain_table() {
        let text = table(
            &["NAME", "N"],
            [vec!["a-long-name".to_owned(), "1".to_owned()], vec!["b".to_owned(), String::new()]],
        );
        assert_eq!(text, "NAME          N\na-long-name   1\nb");
    }

    /// Numbers are aligned to the right. Control characters are escaped.
    #[test]
    fn numbers_are_aligned() {
        let style = OutputStyle { wide: false, colour: false, width: None };
        let rows = [vec![Field::from("a\x1b]0;owned\x07"), Field::count(1_234)], vec!["b".into(), Field::number(7)]];
        let text = styled_table(style, &["NAME", "N"], rows);
        let lines: Vec<&str> = text.lines().collect();
        assert!(!text.contains(['\x1b', '\x07']), "{text:?}");
        assert!(lines[1].ends_with("   1,234") && lines[2].ends_with("       7"), "{text}");
        assert_eq!(lines[0].len(), lines[1].len(), "{text}");
    }

    /// On a narrow terminal only the last column is wrapped.
    #[test]
    fn last_column_is_wrapped() {
        let style = OutputStyle { wide: false, colour: false, width: Some(40) };
        let row = ["segment.bytes", "Size at which a new segment is begun."].map(Field::from).to_vec();
        let text = styled_table(style, &["KEY", "MEANING"], [row]);
        assert_eq!(
            text,
            "KEY             MEANING\nsegment.bytes   Size at which a new\n                segment is begun."
        );
    }

    /// Colours are used only if they are enabled.
    #[test]
    fn colours() {
        let row = vec![Field::new(CellColor::Good, "ok"), Field::from("x")];
        for colour in [false, true] {
            let style = OutputStyle { wide: false, colour, width: None };
            let text = styled_table(style, &["A", "B"], [row.clone()]);
            assert_eq!(text.contains('\x1b'), colour, "{text:?}");
            assert_eq!(paint(colour, CellColor::Bad, "x").contains('\x1b'), colour);
        }
    }
}
