//! Decides which server certificates we accept.
//!
//! A node that we started has a throwaway certificate, and its traffic never leaves this machine, so
//! we accept any. Every other server must prove its identity before it gets a request, which may
//! carry a login.

use std::sync::{Arc, OnceLock};

use anyhow::Context as _;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use crate::description::{Description, HostPort};

/// A target's TLS settings.
pub(super) struct Tls {
    /// For the target's nodes.
    pub(super) nodes: ClientConfig,
    /// For a request whose URL names another server.
    pub(super) others: ClientConfig,
}

impl Tls {
    /// Reads a target's certificates.
    pub(super) fn new(description: &Description) -> anyhow::Result<Tls> {
        let node_identity = if description.is_external() {
            Identity::AnyOf(node_names(description)?)
        } else {
            Identity::Unchecked
        };

        let nodes = configuration(description, node_identity)?;
        let others = configuration(description, Identity::AnyOf(Vec::new()))?;
        Ok(Tls { nodes, others })
    }
}

/// Returns the names that an external node's certificate may have. It can't name our proxies.
fn node_names(description: &Description) -> anyhow::Result<Vec<ServerName<'static>>> {
    let mut names = Vec::new();
    for name in &description.client.server_names {
        let parsed = ServerName::try_from(name.clone());
        names.push(
            parsed.with_context(|| format!("`{name}` in `server-names` is not a host name"))?,
        );
    }

    for address in &description.external.addresses {
        names.push(match address {
            HostPort::Address(address) => address.ip().into(),
            HostPort::Named(name, _) => name.clone().try_into()?,
        });
    }
    Ok(names)
}

fn configuration(description: &Description, identity: Identity) -> anyhow::Result<ClientConfig> {
    #[expect(deprecated, reason = "ring needs only a C compiler to build")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let given = description.client.ca_certificate.as_deref().map(certificates).transpose()?;
    let verifier = Verifier {
        identity,
        given: given.unwrap_or_default(),
        roots: OnceLock::new(),
        algorithms: provider.signature_verification_algorithms,
    };

    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut configuration = match &description.client.certificate {
        None => builder.with_no_client_auth(),
        Some(file) => {
            let unusable = || format!("{file} has no certificate and key");
            let chain = certificates(file)?;
            let key = PrivateKeyDer::from_pem_file(file).with_context(unusable)?;
            builder.with_client_auth_cert(chain, key).with_context(unusable)?
        }
    };

    // All clients share this configuration, but must not share a session.
    configuration.resumption = Resumption::disabled();
    Ok(configuration)
}

/// Reads the certificates in a PEM file.
fn certificates(file: &str) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let pem = std::fs::read(file).with_context(|| format!("cannot read {file}"))?;
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    let certificates = parsed.with_context(|| format!("{file} is not a PEM file"))?;

    anyhow::ensure!(!certificates.is_empty(), "{file} has no certificate in the PEM format");
    Ok(certificates)
}

/// Who a server must prove to be.
#[derive(Debug)]
enum Identity {
    Unchecked,
    /// One of these names, or the host in the request's URL if there are none.
    AnyOf(Vec<ServerName<'static>>),
}

#[derive(Debug)]
struct Verifier {
    identity: Identity,
    /// The certificates in `ca-certificate`.
    given: Vec<CertificateDer<'static>>,
    /// Those and the system's. Most runs never need them, and a container may lack the system's.
    roots: OnceLock<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn load_roots(&self) -> RootCertStore {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.given.iter().cloned());
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        roots
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        requested: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Identity::AnyOf(names) = &self.identity else {
            return Ok(ServerCertVerified::assertion());
        };
        // The user named this very certificate, which is how a self-signed one is trusted.
        if self.given.iter().any(|given| given == certificate) {
            return Ok(ServerCertVerified::assertion());
        }

        let parsed = ParsedCertificate::try_from(certificate)?;
        let roots = self.roots.get_or_init(|| self.load_roots());
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)?;

        let matching = names.iter().find(|name| verify_server_name(&parsed, name).is_ok());
        verify_server_name(&parsed, matching.or(names.first()).unwrap_or(requested))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.identity {
            Identity::Unchecked => Ok(HandshakeSignatureValid::assertion()),
            _ => verify_tls12_signature(message, certificate, signature, &self.algorithms),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.identity {
            Identity::Unchecked => Ok(HandshakeSignatureValid::assertion()),
            _ => verify_tls13_signature(message, certificate, signature, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms.supported_schemes();
        // We can't verify these, but a store may choose one for a certificate that it generates.
        if matches!(self.identity, Identity::Unchecked) {
            schemes.extend([SignatureScheme::ECDSA_NISTP521_SHA512, SignatureScheme::ED448]);
        }
        schemes
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const ISSUER: &str = include_str!("certificates/issuer.pem");
    /// Signed by [`ISSUER`], for `db.example` and 192.0.2.1.
    const NODE: &str = include_str!("certificates/node.pem");

    /// Returns whether we accept the certificate `shown` from a server that we reach at 127.0.0.1.
    fn accepts(shown: &str, given: &[&str], names: &[&'static str]) -> bool {
        let parse = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let name = |name: &'static str| ServerName::try_from(name).unwrap();
        #[expect(deprecated, reason = "ring needs only a C compiler to build")]
        let provider = rustls::crypto::ring::default_provider();
        let verifier = Verifier {
            identity: Identity::AnyOf(names.iter().copied().map(name).collect()),
            given: given.iter().copied().map(parse).collect(),
            roots: OnceLock::new(),
            algorithms: provider.signature_verification_algorithms,
        };

        let in_2033 = UnixTime::since_unix_epoch(Duration::from_secs(2_000_000_000));
        verifier.verify_server_cert(&parse(shown), &[], &name("127.0.0.1"), &[], in_2033).is_ok()
    }

    #[test]
    fn a_certificate_needs_a_trusted_issuer_and_one_of_the_names() {
        assert!(accepts(NODE, &[ISSUER], &["192.0.2.1"]));
        assert!(accepts(NODE, &[ISSUER], &["other.example", "db.example"]));

        assert!(!accepts(NODE, &[], &["db.example"]));
        assert!(!accepts(NODE, &[ISSUER], &["other.example", "192.0.2.2"]));
        assert!(!accepts(NODE, &[ISSUER], &[]));
    }

    #[test]
    fn a_self_signed_certificate_is_accepted_only_if_it_is_given() {
        assert!(accepts(ISSUER, &[ISSUER], &[]));
        assert!(!accepts(ISSUER, &[NODE], &[]));
    }
}
