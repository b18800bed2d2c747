//! Tables without borders. Columns are two spaces apart, so `awk` can read them.

use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::{Alignment, Padding, Style};

pub(crate) use splitbrain_record::page::wrapped;
use splitbrain_record::page::{self, wrapped_to};

/// Lays out one line per row, indented by two spaces.
///
/// The columns in `right` are right-aligned. If the table is wider than the page, we truncate the
/// cells in column `shrink` with `..`.
pub(crate) fn blank(
    header: &[&str],
    rows: &[Vec<String>],
    right: &[usize],
    shrink: usize,
) -> Vec<String> {
    let mut cells = with_header(header, rows);
    let lines = layout(&cells, right);
    let full_width = width(&lines);
    if full_width <= page::width() {
        return lines;
    }

    let widest = cells.iter().map(|row| row[shrink].chars().count()).max().unwrap_or(0);
    let room = widest.saturating_sub(full_width - page::width()).max(8);
    for row in &mut cells {
        row[shrink] = shortened(&row[shrink], room);
    }

    let lines = layout(&cells, right);
    if width(&lines) > page::width() { stacked("", header, rows) } else { lines }
}

/// Like [`blank`], but never truncates a cell.
pub(crate) fn unlimited(header: &[&str], rows: &[Vec<String>], right: &[usize]) -> Vec<String> {
    layout(&with_header(header, rows), right)
}

/// Whether the table fits on the page without truncation.
pub(crate) fn fits(header: &[&str], rows: &[Vec<String>]) -> bool {
    width(&layout(&with_header(header, rows), &[])) <= page::width()
}

/// Removes the column at `index` from the header and from every row.
pub(crate) fn remove_column(header: &mut Vec<&str>, rows: &mut [Vec<String>], index: usize) {
    header.remove(index);
    for row in rows {
        row.remove(index);
    }
}

fn with_header(header: &[&str], rows: &[Vec<String>]) -> Vec<Vec<String>> {
    let header = header.iter().map(ToString::to_string).collect();
    std::iter::once(header).chain(rows.iter().cloned()).collect()
}

/// Returns the longest line's width in columns.
pub(crate) fn width(lines: &[String]) -> usize {
    longest(lines.iter().map(String::as_str))
}

fn longest<'a>(texts: impl Iterator<Item = &'a str>) -> usize {
    texts.map(|text| text.chars().count()).max().unwrap_or(0)
}

/// Lays out a table whose long cells are wrapped within their columns.
pub(crate) fn folded(header: &[&str], rows: &[Vec<String>]) -> Vec<String> {
    folded_within("", header, rows)
}

/// Like [`folded`], with `indent` before each line.
pub(crate) fn folded_within(indent: &str, header: &[&str], rows: &[Vec<String>]) -> Vec<String> {
    let room = page::width().saturating_sub(indent.len());
    let cells = with_header(header, rows);
    let widths = column_widths(header, &cells, room);
    let folded_rows: Vec<_> = cells.iter().flat_map(|row| fold_row(row, &widths)).collect();

    let lines = layout(&folded_rows, &[]);
    if width(&lines) > room {
        return stacked(indent, header, rows);
    }
    lines.iter().map(|line| format!("{indent}{line}")).collect()
}

/// Writes each row as a paragraph of labeled values. We use this if even the narrowest table is too
/// wide, since the terminal would wrap the rows into each other.
fn stacked(indent: &str, header: &[&str], rows: &[Vec<String>]) -> Vec<String> {
    let paragraph = |row: &Vec<String>| {
        let cells = header.iter().zip(row).filter(|(_, cell)| !cell.is_empty());
        let values: Vec<_> = cells.map(|(label, cell)| format!("{label}: {cell}")).collect();
        wrapped(&format!("{indent}  - "), &values.join("; "))
    };
    rows.iter().flat_map(paragraph).collect()
}

/// Chooses the column widths, by narrowing the widest column until the table fits the page.
fn column_widths(header: &[&str], cells: &[Vec<String>], room: usize) -> Vec<usize> {
    let mut widths = Vec::new();
    let mut min_widths = Vec::new();
    for (index, name) in header.iter().enumerate() {
        let column = || cells.iter().map(move |row| row[index].as_str());
        widths.push(longest(column()));
        // A column must be at least as wide as its header and its longest word.
        min_widths.push(longest(column().flat_map(str::split_whitespace).chain([*name])));
    }

    while widths.iter().map(|width| width + GAP).sum::<usize>() > room {
        let can_shrink = (0..header.len()).filter(|index| widths[*index] > min_widths[*index]);
        let Some(widest) = can_shrink.max_by_key(|index| widths[*index]) else { break };
        widths[widest] -= 1;
    }
    widths
}

/// Wraps each cell to its column's width, turning one row into several single-line rows.
fn fold_row(row: &[String], widths: &[usize]) -> Vec<Vec<String>> {
    let cells: Vec<Vec<String>> =
        row.iter().zip(widths).map(|(cell, width)| wrapped_to("", cell, *width)).collect();
    let height = cells.iter().map(Vec::len).max().unwrap_or(0);

    let mut lines: Vec<Vec<String>> = Vec::new();
    for line in 0..height {
        lines.push(cells.iter().map(|cell| cell.get(line).cloned().unwrap_or_default()).collect());
    }
    lines
}

/// Renders a [`folded`] table below an empty line and a title. Empty if there are no rows.
pub(crate) fn folded_section(title: &str, header: &[&str], rows: &[Vec<String>]) -> Vec<String> {
    if rows.is_empty() { Vec::new() } else { titled(title, folded(header, rows)) }
}

/// Puts an empty line and a title above `body`. Returns nothing if `body` is empty.
pub(crate) fn titled(title: &str, body: Vec<String>) -> Vec<String> {
    if body.is_empty() { body } else { [vec![String::new(), title.to_string()], body].concat() }
}

/// The number of spaces before each column.
const GAP: usize = 2;

/// Truncates a string to `room` columns, ending it with `..`.
pub(crate) fn shortened(text: &str, room: usize) -> String {
    if text.chars().count() <= room {
        return text.to_string();
    }
    let kept: String = text.chars().take(room.saturating_sub(2)).collect();
    format!("{kept}..")
}

/// Like [`wrapped`], after an empty line.
pub(crate) fn paragraph(first: &str, text: &str) -> Vec<String> {
    [vec![String::new()], wrapped(first, text)].concat()
}

fn layout(cells: &[Vec<String>], right: &[usize]) -> Vec<String> {
    let mut builder = Builder::default();
    for row in cells {
        builder.push_record(row);
    }
    let mut table = builder.build();

    // The blank style puts one space between columns, and the padding adds the second.
    table.with(Style::blank()).with(Padding::new(0, 1, 0, 0));
    for column in right {
        table.modify(Columns::one(*column), Alignment::right());
    }
    table.to_string().lines().map(|line| format!("  {}", line.trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::WIDTH;

    #[test]
    fn columns_are_two_blanks_apart_and_numbers_are_right_aligned() {
        let rows = [vec!["read".into(), "22,714".into()], vec!["write".into(), "9".into()]];
        let lines = blank(&["kind", "ok"], &rows, &[1], 0);
        assert_eq!(lines, ["  kind       ok", "  read   22,714", "  write       9"]);
    }

    #[test]
    fn a_table_too_wide_for_a_report_shortens_one_column() {
        let rows = [vec!["a".repeat(80), "b".repeat(40)]];
        let lines = blank(&["one", "two"], &rows, &[], 0);
        assert!(lines.iter().all(|line| line.chars().count() <= WIDTH), "{lines:?}");
        assert!(lines[1].contains("a.."));
        assert!(lines[1].ends_with(&"b".repeat(40)));
    }

    #[test]
    fn long_text_is_wrapped_at_words_and_indented() {
        let lines = wrapped("  why  ", &"word ".repeat(40));
        assert_eq!(lines.len(), 3);
        assert!(lines.iter().all(|line| line.chars().count() <= WIDTH));
        assert!(lines[1].starts_with("       word"));
    }
}
