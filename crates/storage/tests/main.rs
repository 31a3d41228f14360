//! The tests on a real RocksDB. They share one program, because each program takes long to build.

mod beneath;
mod rocks;
