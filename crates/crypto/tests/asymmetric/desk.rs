//! Runs the `openssl` command in a temporary directory. Commands name their files relative to it.

use std::process::{Command, Output};
use tempfile::TempDir;

pub(crate) const OAEP_SHA256: &str =
    "-pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256 -pkeyopt rsa_mgf1_md:sha256";

pub(crate) struct Desk(TempDir);

impl Desk {
    pub(crate) fn empty() -> Self {
        Self(TempDir::new().unwrap())
    }

    /// With this private key as `private.pem`.
    pub(crate) fn with_private(der: &[u8]) -> Self {
        let desk = Self::empty();
        desk.write("private.der", der);
        desk.run("pkey -inform DER -in private.der -out private.pem");
        desk
    }

    /// The public half of `private.pem`, as OpenSSL writes it.
    pub(crate) fn public_pem(&self) -> String {
        self.run("pkey -in private.pem -pubout -out half.pem");
        String::from_utf8(self.read("half.pem")).unwrap()
    }

    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        std::fs::write(self.0.path().join(name), bytes).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.0.path().join(name)).unwrap()
    }

    pub(crate) fn run(&self, command: &str) {
        let output = self.attempt(command);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "openssl {command}: {said}");
    }

    pub(crate) fn attempt(&self, command: &str) -> Output {
        Command::new("openssl")
            .args(command.split_whitespace())
            .current_dir(self.0.path())
            .output()
            .expect("install OpenSSL 3.0 or newer (Debian: openssl)")
    }
}
