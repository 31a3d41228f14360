//! Columns for people.

use crate::text::join_lines;

/// Lines up cells under their headings; the last column is not padded.
pub fn render(headings: &[&str], rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        let cells = rows
            .iter()
            .filter_map(|row| row.get(column))
            .map(|cell| cell.chars().count());
        cells
            .chain([headings[column].chars().count()])
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..headings.len()).map(width).collect();
    let heading: Vec<String> = headings.iter().map(|&heading| heading.to_owned()).collect();
    let lines = std::iter::once(&heading)
        .chain(rows)
        .map(|row| line(row, &widths));
    join_lines(lines)
}

fn line(row: &[String], widths: &[usize]) -> String {
    let cells = row
        .iter()
        .zip(widths)
        .map(|(cell, &width)| format!("{cell:<width$}"));
    cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up() {
        let rows = [
            vec!["a".into(), "long cell".into()],
            vec!["bbé".into(), String::new()],
        ];
        assert_eq!(render(&["X", "YY"], &rows), "X    YY\na    long cell\nbbé");
    }
}
