//! The end-to-end tests. They share one program, because each program takes long to build.

mod access;
mod cluster;
mod dev;
mod guides;
mod manual;
