//! The integration tests of the cryptography. They share one program, because each program takes long to build.

mod asymmetric;
mod incidents;
mod message;
mod stream;
mod succession;
mod vectors;
