//! The test libraries switch on features of crates that the programs use, too. Cargo counts the features of a dev-dependency
//! only when it builds tests, so it would compile nearly everything a second time for them. Here they are plain dependencies.
//! Nothing depends on this package, so `make up` does not compile them.
