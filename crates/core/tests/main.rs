//! The integration tests of the state machine. They share one program, because each program takes long to build.

mod golden;
mod incidents;
mod memory;
mod model;
