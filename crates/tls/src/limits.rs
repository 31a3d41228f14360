//! All limits of this crate.

use std::time::Duration;

/// How long a client may take for each of its steps in a TLS handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a whole handshake may take, with its wait for a slow HSM.
pub(crate) const HANDSHAKE_LIFE_MAX: Duration = Duration::from_secs(60);

/// After a failed handshake, a node waits this long for the client to close the connection.
pub const LINGER: Duration = Duration::from_secs(1);
/// Meanwhile it discards this much: twice what HTTP/2 lets a client send unasked.
pub const LINGER_BYTES_MAX: u64 = 128 * 1024;
/// How long it may take to open an outgoing connection, DNS and TLS included.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// If an address of a name does not accept a connection in this time, the next address is tried, too.
pub(crate) const ADDRESS_HEAD_START: Duration = Duration::from_millis(500);
/// If a connection is not open in this time, another one is tried, too. Once a try was accepted, the time doubles with each round
/// through the addresses.
pub(crate) const HANDSHAKE_HEAD_START: Duration = Duration::from_secs(1);
/// Addresses of one name that are tried.
pub(crate) const ADDRESSES_MAX: usize = 16;
/// Addresses of all names whose turn a network remembers.
pub(crate) const ADDRESSES_REMEMBERED: usize = 256;
/// Handshakes in progress on one listener. When one more begins, the address with the most handshakes loses its oldest one.
pub const HANDSHAKES_MAX: usize = 256;
/// Open connections of one listener, unless configured otherwise. When one more comes, the holder of the most connections loses its
/// oldest one.
pub const CONNECTIONS_MAX_DEFAULT: usize = 4096;
/// How often the files of certificates and revocation lists are checked for changes.
pub const CREDENTIALS_LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How often an open connection checks whether its certificate has ended.
pub const CERTIFICATE_LOOK_INTERVAL: Duration = Duration::from_secs(60);
/// How long a connection outlives its certificate, so that callers get the reason for the refusal.
pub const CERTIFICATE_GRACE: Duration = Duration::from_secs(60);
/// How long a handshake waits for a signature of the HSM.
pub const CERTIFICATE_SIGNATURE_TIMEOUT: Duration = Duration::from_secs(10);
/// Certificates that a stranger may show, and the bytes of all of them.
pub const STRANGER_CHAIN_MAX: usize = 5;
pub const STRANGER_CHAIN_BYTES_MAX: usize = 16 * 1024;
/// Clients of one port whose greetings are answered at the same time. Each answer takes a signature. Other clients wait.
pub const GREETINGS_ANSWERED_MAX: usize = 12;
/// The same limit for clients that have to greet a second time.
pub const SECOND_GREETINGS_MAX: usize = 4;
/// A PROXY header of version 1, as its specification says, and the addresses and fields of one of version 2.
pub const PROXY_V1_BYTES_MAX: usize = 107;
pub const PROXY_V2_BYTES_MAX: usize = 4096;
/// Pause after `accept` has failed, so that a lack of file descriptors does not spin the loop.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Refused connections are logged at most once in this time.
pub const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(1);
/// Open connections of a port with plain HTTP. Then the address with the most connections loses its oldest one.
pub const HTTP_CONNECTIONS_MAX: usize = 128;
/// How long such a connection stays open.
pub const HTTP_CONNECTION_LIFE: Duration = Duration::from_secs(10);
/// Bytes of the head of a request there, and bytes of its body.
pub const HTTP_REQUEST_BYTES_MAX: usize = 64 << 10;
/// The pause after the system could not accept a connection.
pub const HTTP_ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// For each port: how many callers without a post-quantum key exchange a node names.
pub const CLASSICAL_CALLERS_MAX: usize = 16;
/// Sessions that the web port can resume. The oldest goes first.
pub(crate) const SESSIONS_MAX: usize = 4_096;
/// Room for a session with a host name of a hundred bytes, but not for one with a certificate.
pub(crate) const SESSION_BYTES_MAX: usize = 200;
/// A caller is warned so long before its certificate ends, but only in the last of so many parts of its life.
pub const END_NOTICE: Duration = Duration::from_hours(30 * 24);
pub const END_NOTICE_PARTS: u32 = 4;
pub const WARNED_LIFE_MIN: Duration = Duration::from_hours(2 * 24);
pub const END_WARNING_INTERVAL: Duration = Duration::from_hours(24);
