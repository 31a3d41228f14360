//! Gives the node the PIN of its token. With SoftHSM, also makes the token.

use crate::files::{self, USER, VARIABLES};
use crate::program::{as_user, finish, in_memory};
use crate::system::is_installed;
use crate::variables::{self, Variable};
use anyhow::{Result, anyhow, ensure};
use conclave_env::Entropy as _;
use conclave_env::os::OsEntropy;
use conclave_server::config::Pkcs11;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use std::fs::File;
use std::io::Write as _;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use zeroize::Zeroizing;

const SOFTHSM_VARIABLE: &str = "SOFTHSM2_CONF";
const SOFTHSM_SETTINGS: &str = "/etc/conclave/softhsm2.conf";
const SOFTHSM_TOKENS: &str = "/var/lib/conclave/tokens";
const MAKE_TOKEN: &str = r#"mkdir -p "$TOKENS"; [ -n "$(ls -A "$TOKENS")" ] || softhsm2-util --init-token --free --label "$LABEL""#;

/// A terminal that does not show what is typed, until it is dropped.
struct SilentTerminal {
    file: File,
    before: Termios,
}

pub(crate) async fn prepare(token: &Pkcs11) -> Result<()> {
    let module = token.module.canonicalize().unwrap_or(token.module.clone());
    let is_set = |variable: &Variable| variable.name == SOFTHSM_VARIABLE;
    if module.ends_with("libsofthsm2.so") && !variables::of_node()?.iter().any(is_set) {
        return make_softhsm_token(token).await;
    }
    if !token.pin_file.exists() {
        let pin = ask_for_pin().await.map_err(|_| {
            anyhow!(
                "write the user PIN of this node's token into {}, for the user {USER} alone. Then run this command again.",
                token.pin_file.display()
            )
        })?;
        files::put(&token.pin_file, USER, &pin)?;
    }
    Ok(())
}

/// Makes a token and its PIN. SoftHSM is for trials, so nobody keeps the PIN of its security officer.
async fn make_softhsm_token(token: &Pkcs11) -> Result<()> {
    ensure!(
        is_installed("softhsm2-util"),
        "SoftHSM is missing. Run: apt install softhsm2"
    );
    if !token.pin_file.metadata().is_ok_and(|file| file.len() > 0) {
        files::put(&token.pin_file, USER, &generate_pin())?;
    }
    let settings = format!("directories.tokendir = {SOFTHSM_TOKENS}\n");
    files::put(SOFTHSM_SETTINGS, USER, &settings)?;
    let made = initialize(token).await;
    made.map_err(|_| anyhow!("SoftHSM cannot make a token in {SOFTHSM_TOKENS}."))?;
    let mut variables = File::options().create(true).append(true).open(VARIABLES)?;
    Ok(writeln!(
        variables,
        "{SOFTHSM_VARIABLE}={SOFTHSM_SETTINGS}"
    )?)
}

/// Runs `softhsm2-util`. The PINs must be in no argument, and then it reads them only from a terminal. So `script` gives it one.
async fn initialize(token: &Pkcs11) -> Result<()> {
    // Root does not read the PIN: the file could be a link to one that the user must not see.
    let pin = as_user(&[])
        .arg("cat")
        .arg(&token.pin_file)
        .output()
        .await?;
    ensure!(pin.status.success(), "the user cannot read the PIN");
    let (pin, officer) = (
        Zeroizing::new(String::from_utf8(pin.stdout)?),
        generate_pin(),
    );
    let typed = Zeroizing::new(
        [&officer, &officer, &pin, &pin]
            .map(|pin| [pin.trim_end(), "\n"])
            .concat()
            .concat(),
    );
    let mut command = as_user(&[
        Variable::new(SOFTHSM_VARIABLE, SOFTHSM_SETTINGS),
        Variable::new("TOKENS", SOFTHSM_TOKENS),
        Variable::new("LABEL", &token.token),
    ]);
    command.args([
        "script",
        "--quiet",
        "--return",
        "--command",
        MAKE_TOKEN,
        "/dev/null",
    ]);
    command.stdin(in_memory(typed.as_bytes())?);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    finish(command).await
}

fn generate_pin() -> Zeroizing<String> {
    let mut bytes = Zeroizing::new([0; 16]);
    OsEntropy::new().fill(&mut *bytes);
    hex::encode(bytes.as_slice()).into()
}

/// Asks at the terminal, because the standard input may have the invitation.
async fn ask_for_pin() -> Result<Zeroizing<String>> {
    let file = File::options().read(true).write(true).open("/dev/tty")?;
    let before = tcgetattr(&file)?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    silent.local_modes.insert(LocalModes::ECHONL);
    let mut terminal = SilentTerminal { file, before };
    tcsetattr(&terminal.file, OptionalActions::Now, &silent)?;
    write!(terminal.file, "The user PIN of this node's token: ")?;
    let mut line = Zeroizing::new(String::new());
    let mut reader = BufReader::new(tokio::fs::File::from(terminal.file.try_clone()?));
    reader.read_line(&mut line).await?;
    ensure!(line.ends_with('\n'), "the terminal was closed");
    Ok(line.trim().to_owned().into())
}

impl Drop for SilentTerminal {
    fn drop(&mut self) {
        let _ = tcsetattr(&self.file, OptionalActions::Now, &self.before);
    }
}
