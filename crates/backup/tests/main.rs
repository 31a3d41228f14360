//! The integration tests of backups and archives. They share one program, because each program takes long to build.

mod archive;
mod repository;
