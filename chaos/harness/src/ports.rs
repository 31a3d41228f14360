//! Free ports on loopback. Binding to port 0 and closing the socket again is a race with every other test. So each
//! test's thread has its own range of ports, below those that the system gives out by itself.

use anyhow::{Context as _, Result};
use std::cell::Cell;
use std::net::TcpListener;

const FIRST: u32 = 17_000;
const PER_RANGE: u32 = 120;
const RANGES: u32 = 128;

thread_local! {
    static DRAWN: Cell<u32> = const { Cell::new(0) };
    /// A thread owns a range by listening on its first port.
    static RANGE: Option<(u32, TcpListener)> = {
        let ranges = (0..RANGES).map(|offset| (std::process::id() + offset) % RANGES);
        let mut firsts = ranges.map(|range| FIRST + range * PER_RANGE);
        firsts.find_map(|first| Some((first, listen(first)?)))
    };
}

fn listen(port: u32) -> Option<TcpListener> {
    TcpListener::bind(("127.0.0.1", u16::try_from(port).ok()?)).ok()
}

/// A port that nobody listens on and that no other test was given.
pub(crate) fn draw() -> Result<u16> {
    let first = RANGE.with(|range| range.as_ref().map(|(first, _)| *first));
    let first = first.context("all ranges of ports are taken")?;
    let mut ports = (0..PER_RANGE).map(|_| first + DRAWN.replace(DRAWN.get() + 1) % PER_RANGE);
    let free = ports.find_map(listen);
    Ok(free
        .with_context(|| format!("no port from {first} on is free"))?
        .local_addr()?
        .port())
}

pub fn free_address() -> Result<String> {
    Ok(format!("127.0.0.1:{}", draw()?))
}
