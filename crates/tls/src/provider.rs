//! The cryptography of TLS.

use rustls::crypto::CryptoProvider;
use rustls::server::ClientHello;
use rustls::{CipherSuite, CommonState, NamedGroup};
use std::sync::Arc;

/// HTTP/2 is the only protocol.
pub(crate) const ALPN: &[u8] = b"h2";

const HYBRID: NamedGroup = NamedGroup::X25519MLKEM768;

/// Prefers the hybrid group.
fn default_provider() -> CryptoProvider {
    #[cfg(feature = "fips")]
    let (mut provider, hybrid) = (
        rustls::crypto::default_fips_provider(),
        rustls::crypto::aws_lc_rs::kx_group::X25519MLKEM768,
    );
    #[cfg(not(feature = "fips"))]
    #[expect(deprecated, reason = "ring lacks a post-quantum group, which we add")]
    let (mut provider, hybrid) = (
        rustls::crypto::ring::default_provider(),
        &crate::hybrid::Hybrid,
    );
    #[cfg(not(feature = "fips"))]
    for group in &mut provider.kx_groups {
        if group.name() == NamedGroup::secp384r1 {
            *group = &crate::p384::P384;
        }
    }
    provider.kx_groups.retain(|it| it.name() != HYBRID);
    provider.kx_groups.insert(0, hybrid);
    provider
}

pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(default_provider())
}

/// Has no other group than the hybrid one.
pub(crate) fn post_quantum_provider() -> Arc<CryptoProvider> {
    let mut provider = default_provider();
    provider.kx_groups.truncate(1);
    Arc::new(provider)
}

/// rustls would follow the client's order of groups.
pub(crate) fn offers_hybrid(hello: &ClientHello<'_>) -> bool {
    hello.named_groups().is_some_and(|it| it.contains(&HYBRID))
        && hello
            .cipher_suites()
            .contains(&CipherSuite::TLS13_AES_256_GCM_SHA384)
}

pub(crate) fn is_post_quantum(connection: &CommonState) -> bool {
    connection
        .negotiated_key_exchange_group()
        .is_some_and(|it| it.name() == HYBRID)
}

/// Lets libraries that make their own TLS connections use our provider.
pub fn share_tls_provider() {
    // This fails only if it was done before.
    drop(default_provider().install_default());
}
