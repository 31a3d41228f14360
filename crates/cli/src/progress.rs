//! Shows on standard error how far a long input has been read.

use crate::limits::WORTH_A_BAR_BYTES;
use crate::output::Output;
use crate::stdout;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::io::{self, IsTerminal as _};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

/// A reader that moves a bar. The bar appears late, because it clears the last line of the terminal, where a short result may be.
pub(crate) struct Progress<R> {
    inner: R,
    bar: ProgressBar,
    /// Whether the bar is still to appear.
    is_due: bool,
}

impl<R> Progress<R> {
    /// `len` is the input's length if it is known.
    pub(crate) fn new(inner: R, len: Option<u64>, output: Output) -> Self {
        let template = match len {
            Some(_) => "{bar:40} {bytes} of {total_bytes}, {binary_bytes_per_sec}, {eta} left",
            None => "{bytes} so far, {binary_bytes_per_sec}",
        };
        let bar = ProgressBar::with_draw_target(len, ProgressDrawTarget::hidden());
        let has_terminal = io::stderr().is_terminal() && !stdout::is_reserved_terminal();
        Self {
            inner,
            bar: bar.with_style(style(template)),
            is_due: has_terminal && !output.is_json(),
        }
    }
}

impl<R> Drop for Progress<R> {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Progress<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let ended = ready!(Pin::new(&mut self.inner).poll_read(cx, buf));
        self.bar
            .inc(u64::try_from(buf.filled().len() - before).unwrap_or(0));
        if self.is_due && self.bar.position() >= WORTH_A_BAR_BYTES {
            self.is_due = false;
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        Poll::Ready(ended)
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("the template is one of ours")
}
