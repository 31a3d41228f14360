//! A report as HTML. The console shows the same table.

use crate::limits::EXCEPTIONS_SHOWN_MAX;
use crate::report::{Grade, Line, Report, Sampled};
use crate::words::{count, number};
use maud::{DOCTYPE, Markup, PreEscaped, Render, html};

/// Type, colours and tables. The console's stylesheet begins with it.
pub const STYLE: &str = include_str!("../style.css");

impl Render for Grade {
    fn render(&self) -> Markup {
        let tone = ["good", "plain", "none", "warn"][*self as usize];
        html! { span.state data-tone=(tone) { (self.name()) } }
    }
}

impl Report {
    /// A file that needs no other file, and runs no script.
    pub fn to_html(&self) -> String {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta http-equiv="content-security-policy" content="default-src 'none'; style-src 'unsafe-inline'";
                    title { (self.title) ", " (self.period) }
                    style { (PreEscaped(STYLE)) }
                }
                body { main {
                    h1 { (self.title) "." br; em { (self.period) } }
                    (self.front())
                    section {
                        h2 { "Check this report yourself" }
                        p { code { "conclave evidence verify PACK --verifier-key KEY" } }
                        dl {
                            dt { "Verifier key" } dd { code { (self.verifier_key) } }
                            @for (name, value) in ["Log", "Size", "Root"].iter().zip(&self.checkpoint).skip(1) { dt { (name) } dd { code { (value) } } }
                        }
                    }
                    section.sheet { h2 { "Controls" } (Line::table(&self.lines)) }
                    (self.records())
                } }
            }
        };
        page.into_string()
    }

    /// What the report rests on, and what it cannot show.
    pub fn front(&self) -> Markup {
        html! {
            p.lead { (count(self.lines.len(), "line")) ": " (self.summary()) "." }
            ul { @for it in self.lines.iter().filter(|it| it.grade == Grade::Exception) { li.ink { "Exception in " (it.id) ": " (it.asks) } } }
            @for sentence in &self.basis { p { (sentence) } }
            section {
                h2 { "What this report cannot show" }
                ul { @for limit in self.cannot_show { li { (limit) } } }
            }
            section {
                h2 { "How good a line is" }
                p { "A grade is about what we can say. The auditor decides whether this meets the control." }
                dl { @for (grade, meaning) in Grade::ALL { dt { (grade) } dd { (meaning) } } }
            }
        }
    }

    fn records(&self) -> Markup {
        html! {
            section.sheet {
                h2 { "Records" }
                p { "Each record of the period belongs to one population. To read them: " code { "conclave evidence records PACK --population NAME" } }
                dl { @for it in &self.populations { dt { code { (it.population.name()) } } dd { (count(it.records, "record")) } } }
            }
            @for it in self.populations.iter().filter(|it| !it.sample.is_empty()) { (sample(it)) }
        }
    }
}

impl Line {
    pub fn table(lines: &[Self]) -> Markup {
        html! {
            table.controls {
                thead { tr { @for name in ["Control", "What must hold", "What we can say", "Grade", "Records"] { th scope="col" { (name) } } } }
                tbody { @for line in lines { (line.row()) } }
            }
        }
    }

    fn row(&self) -> Markup {
        let shown = &self.exceptions.named[..self.exceptions.named.len().min(EXCEPTIONS_SHOWN_MAX)];
        let more = self.exceptions.count - shown.len() as u64;
        html! {
            tr {
                th scope="row" { (self.id) }
                td.ink { (self.asks) }
                td {
                    @if self.says.is_empty() { "The report answers this from the log." } @else { (self.says) }
                    @if !shown.is_empty() {
                        ul {
                            @for it in shown { li { @if let Some(record) = it.record { "Record " (number(record)) ": " } (it.what) } }
                            @if more > 0 { li { "and " (number(more)) " more. A pack lists them in report.json." } }
                        }
                    }
                }
                td { @if self.says.is_empty() { "not computed" } @else { (self.grade) } }
                td { @if let Some(it) = self.population { code { (it.name()) } } }
            }
        }
    }
}

fn sample(of: &Sampled) -> Markup {
    html! {
        section {
            h2 { "Sample of " code { (of.population.name()) } ": " (of.sample.len()) " of " (count(of.records, "record")) }
            table {
                thead { tr { @for name in ["Record", "Time (UTC)", "Principal", "Operation", "Key", "Outcome"] { th scope="col" { (name) } } } }
                tbody {
                    @for it in &of.sample {
                        tr {
                            th scope="row" { (number(it.record)) }
                            @for cell in [&it.time, &it.principal, &it.operation, &it.key, &it.outcome] { td { (cell) } }
                        }
                    }
                }
            }
        }
    }
}
