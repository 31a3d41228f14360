//! Finds the blocks of PEM (RFC 7468) and of age's armor, however they are indented, wrapped, quoted or joined. Parsers that go by lines
//! take such a block for a comment, and skip it.

use crate::encoded::from_base64;
use crate::{Bytes, Problem};
use zeroize::Zeroizing;

const DASHES: &str = "-----";
const BEGIN: &str = "-----BEGIN";
const END: &str = "-----END";
/// A line of base64 with this many digits is no word.
const BODY_DIGITS_MIN: usize = 40;

/// Stands for a comment with a BEGIN line. The rest of this block may have no comment signs.
const TURNED_OFF: &str = "\u{1}";
/// The lines of PGP are around signed text, and do not come in pairs.
const COMMENTS: [&str; 4] = ["#", ";", "-----BEGIN PGP", "-----END PGP"];

pub(crate) struct Block {
    pub(crate) line: usize,
    /// Without spaces.
    pub(crate) label: String,
    pub(crate) content: Result<Bytes, Body>,
}

/// Why a block has no content.
pub(crate) enum Body {
    /// In the old way of OpenSSL (RFC 1421).
    Encrypted,
    NotBase64,
}

/// All blocks, except those that are commented out. An error has its line.
pub(crate) fn blocks(file: &[u8]) -> Result<Vec<Block>, (usize, Problem)> {
    let text = without_comments(&ascii(file));
    let (mut blocks, mut rest, mut line) = (Vec::new(), text.as_str(), 1);
    loop {
        let (outside, from_begin) = rest.split_at(rest.find(BEGIN).unwrap_or(rest.len()));
        if let Some(at) = remains(outside) {
            let problem = Problem::Damaged("the BEGIN line of this block is missing or damaged");
            return Err((line + lines(&outside[..at]), problem));
        }
        line += lines(outside);
        if from_begin.is_empty() {
            return Ok(blocks);
        }
        let (block, after) = block(from_begin, line).map_err(|it| (line, Problem::Damaged(it)))?;
        blocks.push(block);
        line += lines(&from_begin[..from_begin.len() - after.len()]);
        rest = after;
    }
}

/// Finds a block whose first line is lost, or whose dashes a word processor has changed.
fn remains(outside: &str) -> Option<usize> {
    let is_body = |word: &str| word.starts_with('M') && word.len() >= BODY_DIGITS_MIN;
    let has_body = |at: &usize| {
        // Only up to the next such word. Otherwise a long line of them takes quadratic time.
        let after = outside[*at..].split("BEGIN ").nth(1).unwrap_or_default();
        let lines = after.lines().take(3);
        lines.flat_map(str::split_whitespace).any(is_body)
    };
    let is_on = |at: &usize| {
        !outside[..*at]
            .rsplit(END)
            .take(1)
            .any(|it| it.contains(TURNED_OFF))
    };
    let [mut begins, mut ends] =
        ["BEGIN ", END].map(|it| outside.match_indices(it).map(|(at, _)| at));
    begins.find(has_body).or_else(|| ends.find(is_on))
}

/// Reads the block at the start, and returns the text after it.
fn block(text: &str, line: usize) -> Result<(Block, &str), &'static str> {
    let cut = "this block is cut off: its END line is missing or damaged";
    let (label, rest) = text[BEGIN.len()..].split_once(DASHES).ok_or(cut)?;
    let (body, rest) = rest.split_once(END).ok_or(cut)?;
    let (end_label, after) = rest.split_once(DASHES).ok_or(cut)?;
    let [label, end_label] = [label, end_label].map(|it| it.split_whitespace().collect::<String>());
    if label != end_label || body.contains(BEGIN) {
        return Err(cut);
    }
    let content = if body.contains("Proc-Type:") {
        Err(Body::Encrypted)
    } else {
        from_base64(body).ok_or(Body::NotBase64)
    };
    let block = Block {
        line,
        label,
        content,
    };
    Ok((block, after))
}

/// The file's ASCII, with spaces for all that may come between the digits of base64. Without its zero bytes, UTF-16 is ASCII, so this
/// also reads a file whose parts have different encodings.
fn ascii(file: &[u8]) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(file.len()));
    let mut bytes = file.iter().copied().filter(|it| *it != 0).peekable();
    while let Some(byte) = bytes.next() {
        text.push(match byte {
            b'\r' if bytes.peek() == Some(&b'\n') => continue,
            b'\r' | b'\n' => '\n',
            // The line ends of JSON and of variables.
            b'\\' if bytes.next_if(|it| b"nr".contains(it)).is_some() => ' ',
            _ if !byte.is_ascii_graphic() || b">\\".contains(&byte) => ' ',
            _ => byte.into(),
        });
    }
    text
}

fn without_comments(text: &str) -> Zeroizing<String> {
    let mut kept = Zeroizing::new(String::with_capacity(text.len() + 1));
    for line in text.lines() {
        if !COMMENTS.iter().any(|it| line.trim_start().starts_with(it)) {
            kept.push_str(line);
        } else if let Some((before, _)) = line.split_once(BEGIN)
            // Otherwise a file was appended to a comment without a line feed, and its block is an error.
            && before.ends_with([' ', '#', ';'])
        {
            kept.push_str(TURNED_OFF);
        }
        kept.push('\n');
    }
    kept
}

fn lines(text: &str) -> usize {
    text.matches('\n').count()
}
