//! TLS for connections to a database that the user runs.

use std::sync::LazyLock;

use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};

use crate::OpError;
use crate::url::failed;

/// The system's root certificates, unless `SSL_CERT_FILE` or `SSL_CERT_DIR` overrides them.
static SYSTEM_ROOTS: LazyLock<Vec<CertificateDer<'static>>> = LazyLock::new(|| {
    let mut roots = rustls_native_certs::load_native_certs().certs;
    // Skip certificates that rustls can't parse, so that one ancient root doesn't break the rest.
    roots.retain(|root| RootCertStore::empty().add(root.clone()).is_ok());
    roots
});

/// The TLS files that the user specified, all in PEM format.
#[derive(Default)]
pub struct Files {
    /// A CA file, which replaces the system's roots.
    pub ca: Option<String>,
    /// The client's certificate.
    pub certificate: Option<String>,
    /// The client certificate's private key, if it's in a separate file.
    pub key: Option<String>,
}

impl Files {
    /// Returns a configuration that verifies the server's certificate and host name.
    pub fn config(&self) -> Result<ClientConfig, OpError> {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(roots(self.ca.as_deref())?);
        self.config_with(store, rustls::DEFAULT_VERSIONS)
    }

    /// Like [`Files::config`], with these roots and protocol versions.
    pub fn config_with(
        &self,
        roots: RootCertStore,
        versions: &[&'static SupportedProtocolVersion],
    ) -> Result<ClientConfig, OpError> {
        #[expect(deprecated, reason = "its post-quantum successor, aws-lc, is slow to build")]
        let provider = ring::default_provider();
        let builder = ClientConfig::builder_with_provider(provider.into());
        let builder = builder.with_protocol_versions(versions)?.with_root_certificates(roots);
        let Some(certificate) = &self.certificate else {
            return Ok(builder.with_no_client_auth());
        };

        let path = self.key.as_ref().unwrap_or(certificate);
        let key = PrivateKeyDer::from_pem_file(path)
            .map_err(|error| OpError::Failed(format!("cannot read a key from {path}: {error}")))?;
        builder.with_client_auth_cert(certificates(certificate)?, key).map_err(failed)
    }
}

/// Returns the certificates in a CA file, or the system's roots if `ca` is `None`.
pub fn roots(ca: Option<&str>) -> Result<Vec<CertificateDer<'static>>, OpError> {
    match ca {
        Some(path) => certificates(path),
        None if SYSTEM_ROOTS.is_empty() => Err(OpError::Failed(
            "no root certificates were found: name a CA file, such as in SSL_CERT_FILE".to_string(),
        )),
        None => Ok(SYSTEM_ROOTS.clone()),
    }
}

fn certificates(path: &str) -> Result<Vec<CertificateDer<'static>>, OpError> {
    let found: Vec<_> =
        CertificateDer::pem_file_iter(path).and_then(Iterator::collect).map_err(|error| {
            OpError::Failed(format!("cannot read certificates from {path}: {error}"))
        })?;
    if found.is_empty() {
        return Err(OpError::Failed(format!("{path} contains no certificate in the PEM format")));
    }
    Ok(found)
}
