//! Tables without borders. Columns are two spaces apart, so `awk` can read them.

use splitbrain_record::page;
use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::{Alignment, Padding, Style};

/// The number of spaces between two columns.
const GAP: usize = 2;

/// A header, and rows with a cell for each of its columns.
pub(crate) struct Table {
    pub(super) header: Vec<&'static str>,
    pub(super) rows: Vec<Vec<String>>,
    right_aligned: &'static [usize],
    indent: &'static str,
}

impl Table {
    pub(crate) fn new(header: &[&'static str], rows: Vec<Vec<String>>) -> Table {
        Table { header: header.to_vec(), rows, right_aligned: &[], indent: "  " }
    }

    pub(crate) fn right_aligned(self, columns: &'static [usize]) -> Table {
        Table { right_aligned: columns, ..self }
    }

    pub(crate) fn indented(self, indent: &'static str) -> Table {
        Table { indent, ..self }
    }

    /// Lays out the table within the page, and wraps long cells within their columns.
    pub(super) fn lines(&self) -> Vec<String> {
        let lines = self.within(page::width());
        if longest(lines.iter().map(String::as_str)) > page::width() {
            self.stacked()
        } else {
            lines
        }
    }

    /// Lays out the table within `room` columns, as far as its longest words allow.
    pub(crate) fn within(&self, room: usize) -> Vec<String> {
        let widths = self.column_widths(room - self.indent.len());
        let mut builder = Builder::default();
        builder.push_record(self.header.iter().copied());
        for row in &self.rows {
            builder.push_record(row.iter().zip(&widths).map(|(cell, width)| folded(cell, *width)));
        }

        // The blank style puts one space between columns, and the padding adds the second.
        let mut table = builder.build();
        table.with(Style::blank()).with(Padding::new(0, 1, 0, 0));
        for column in self.right_aligned {
            table.modify(Columns::one(*column), Alignment::right());
        }
        table
            .to_string()
            .lines()
            .map(|line| format!("{}{}", self.indent, line.trim_end()))
            .collect()
    }

    /// Chooses the column widths, by narrowing the widest column until the table fits.
    fn column_widths(&self, room: usize) -> Vec<usize> {
        let mut widths = Vec::new();
        let mut min_widths = Vec::new();
        for (index, name) in self.header.iter().enumerate() {
            let column = || self.rows.iter().map(move |row| row[index].as_str());
            widths.push(longest(column().chain([*name])));
            // A column must be at least as wide as its header and its longest word.
            min_widths.push(longest(column().flat_map(str::split_whitespace).chain([*name])));
        }

        while widths.iter().map(|width| width + GAP).sum::<usize>() - GAP > room {
            let can_shrink = (0..widths.len()).filter(|index| widths[*index] > min_widths[*index]);
            let Some(widest) = can_shrink.max_by_key(|index| widths[*index]) else { break };
            widths[widest] -= 1;
        }
        widths
    }

    /// Writes each row as a paragraph of labeled values. We use this if even the narrowest table is
    /// too wide, since the terminal would wrap the rows into each other.
    fn stacked(&self) -> Vec<String> {
        let paragraph = |row: &Vec<String>| {
            let cells = self.header.iter().zip(row).filter(|(_, cell)| !cell.is_empty());
            let values: Vec<_> = cells.map(|(label, cell)| format!("{label}: {cell}")).collect();
            page::wrapped(&format!("{}- ", self.indent), &values.join("; "))
        };
        self.rows.iter().flat_map(paragraph).collect()
    }
}

/// Breaks a cell into lines of at most `width` characters.
fn folded(cell: &str, width: usize) -> String {
    if cell.chars().count() <= width {
        return cell.to_string();
    }
    page::wrapped_to("", cell, width).join("\n")
}

fn longest<'a>(texts: impl Iterator<Item = &'a str>) -> usize {
    texts.map(|text| text.chars().count()).max().unwrap_or(0)
}

/// Truncates a string to `room` columns, ending it with `..`.
pub(crate) fn shortened(text: &str, room: usize) -> String {
    if text.chars().count() <= room {
        return text.to_string();
    }
    let kept: String = text.chars().take(room.saturating_sub(2)).collect();
    format!("{kept}..")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_two_blanks_apart_and_numbers_are_right_aligned() {
        let rows = vec![vec!["read".into(), "22,714".into()], vec!["write".into(), "9".into()]];
        let lines = Table::new(&["kind", "ok"], rows).right_aligned(&[1]).lines();
        assert_eq!(lines, ["  kind       ok", "  read   22,714", "  write       9"]);
    }

    #[test]
    fn a_wide_table_wraps_its_cells_and_is_stacked_if_that_is_not_enough() {
        let table = |first: String| Table::new(&["one", "two"], vec![vec![first, "b".repeat(40)]]);

        let wrapped = table("word ".repeat(15)).lines();
        assert_eq!(wrapped.len(), 3, "{wrapped:?}");
        assert!(wrapped[1].ends_with('b') && wrapped[2].ends_with("word"), "{wrapped:?}");
        assert!(table("a".repeat(80)).lines()[0].starts_with("  - one: a"));
    }
}
