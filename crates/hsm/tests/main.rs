//! The tests on real PKCS#11 modules. They share one program, because each program takes long to build.

mod pkcs11;
mod softokn;
