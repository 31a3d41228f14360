//! Keeps the library in memory after `dlclose`. Some programs unload a module without `C_Finalize`, while its thread still runs.

fn main() {
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system == "linux") {
        println!("cargo::rustc-link-arg-cdylib=-Wl,-z,nodelete");
    }
}
