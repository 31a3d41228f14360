//! What the module knows about the program that has loaded it. Two programs make the same calls as all others, but need other answers.

use crate::error::{Error, Result};
use cryptoki_sys as ck;
use std::fs;
use std::os::unix::process::parent_id;

/// `systemd-cryptenroll` and `homectl`. Linux keeps 15 bytes of a program's name.
const ENROLLERS: [&str; 2] = ["systemd-crypten", "homectl"];

/// These programs only read a public key, and report success. The disk would later need RSA PKCS#1 v1.5 decryption or ECDH, which the
/// module lacks. Behind `p11-kit remote`, the program is the parent process.
pub(crate) fn refuse_enrolment() -> Result<()> {
    let enrols = |process: u32| {
        let name = fs::read_to_string(format!("/proc/{process}/comm"));
        name.is_ok_and(|it| ENROLLERS.contains(&it.trim_end()))
    };
    if enrols(std::process::id()) || enrols(parent_id()) {
        let problem = "systemd could not unlock a disk with this token, which has neither RSA PKCS#1 v1.5 decryption nor ECDH: \
                       use a key file, and keep it encrypted with `conclave encrypt`";
        return Err(Error::explained(ck::CKR_FUNCTION_REJECTED, problem));
    }
    Ok(())
}

/// Whether the process has libp11, alone or as OpenSSL's engine. Version 0.4.12 lists all keys of a class, and gives up at the first key
/// that is neither RSA nor ECDSA.
pub(crate) fn has_libp11() -> bool {
    let maps = fs::read("/proc/self/maps").unwrap_or_default();
    let maps = String::from_utf8_lossy(&maps);
    let mut files = maps.lines().filter_map(|it| it.rsplit_once('/'));
    files.any(|(folder, file)| {
        file.starts_with("libp11.so") || (folder.contains("/engines") && file.contains("pkcs11.so"))
    })
}
