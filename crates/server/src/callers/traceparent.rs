//! The header `traceparent` of W3C Trace Context.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TraceParent {
    pub(crate) trace: [u8; 16],
    pub(crate) span: [u8; 8],
    /// Whether the caller records this trace.
    pub(crate) is_sampled: bool,
}

impl TraceParent {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('-');
        let [version] = bytes(parts.next()?)?;
        let (trace, span) = (bytes(parts.next()?)?, bytes(parts.next()?)?);
        let [flags] = bytes(parts.next()?)?;
        // Later versions may have more parts.
        let is_known = version != 0xff && (version > 0 || parts.next().is_none());
        (is_known && trace != [0; 16] && span != [0; 8]).then_some(Self {
            trace,
            span,
            is_sampled: flags & 1 == 1,
        })
    }
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (trace, span) = (hex::encode(self.trace), hex::encode(self.span));
        write!(f, "00-{trace}-{span}-{:02x}", u8::from(self.is_sampled))
    }
}

fn bytes<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok().map(|()| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_headers_are_read() {
        let (trace, span) = ("0a".repeat(16), "0b".repeat(8));
        let read = |form: &str| TraceParent::parse(&form.replace('T', &trace).replace('S', &span));
        let parent = read("00-T-S-01").unwrap();
        assert_eq!(
            (parent.trace, parent.span, parent.is_sampled),
            ([10; 16], [11; 8], true)
        );
        assert_eq!(TraceParent::parse(&parent.to_string()), Some(parent));
        assert!(!read("01-T-S-02-more").unwrap().is_sampled);
        for bad in [
            "",
            "00-T-S",
            "00-S-T-01",
            "ff-T-S-01",
            "00-T-S-01-more",
            "00-T-0000000000000000-01",
        ] {
            assert_eq!(read(bad), None, "{bad}");
        }
    }
}
