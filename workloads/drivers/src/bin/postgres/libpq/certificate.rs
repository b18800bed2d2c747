//! Verifies a server's certificate by libpq's rules.
//!
//! rustls follows the web's rules, which reject three kinds of certificates that are common on
//! database servers: self-signed certificates, X.509 version 1, and certificates with the host name
//! only in the subject. For example, `psql` accepts a self-signed `CN=db1` certificate for the host
//! `db1` if that certificate is also in `root.crt`, so we must too.

use std::net::IpAddr;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::version::{TLS12, TLS13};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    SupportedProtocolVersion,
};
use splitbrain_drivers::OpError;
use splitbrain_drivers::tls::{self, Files};
use splitbrain_drivers::url::invalid;
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate, X509Version};

use super::options::{Options, TlsMode};

/// Returns the TLS settings for a connection.
pub fn config(options: &Options, mode: TlsMode) -> Result<ClientConfig, OpError> {
    let file = |key| {
        let path = options.file(key).filter(|_| mode != TlsMode::Disable)?;
        Some(path.display().to_string())
    };

    // libpq verifies the chain in every mode, as long as it finds a CA file.
    let roots = match file("sslrootcert") {
        _ if mode != TlsMode::Disable && options.trusts_system_roots() => Some(tls::roots(None)?),
        Some(_) if file("sslcrl").is_some() => {
            let why = "Splitbrain cannot honor the revocation list in ~/.postgresql/root.crl";
            return Err(OpError::Failed(why.to_string()));
        }
        Some(path) => Some(tls::roots(Some(&path))?),
        None if mode >= TlsMode::VerifyCa => {
            return Err(invalid(
                "this sslmode needs a trusted CA, but no CA file exists; set sslrootcert to one, or to `system`",
            ));
        }
        None => None,
    };

    let identity = Files { ca: None, certificate: file("sslcert"), key: file("sslkey") };
    let mut config = identity.config_with(RootCertStore::empty(), &versions(options)?)?;
    let algorithms = config.crypto_provider().signature_verification_algorithms;
    let verifier = Verifier { roots, checks_name: mode == TlsMode::VerifyFull, algorithms };
    config.dangerous().set_certificate_verifier(Arc::new(verifier));

    config.enable_sni = options.get("sslsni") != Some("0");
    // `sslnegotiation=direct` requires the protocol's name in the handshake.
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok(config)
}

fn versions(options: &Options) -> Result<Vec<&'static SupportedProtocolVersion>, OpError> {
    let limit = |key, default| match options.get(key).map(str::to_lowercase).as_deref() {
        None => Ok(default),
        Some("tlsv1") => Ok(0),
        Some("tlsv1.1") => Ok(1),
        Some("tlsv1.2") => Ok(2),
        Some("tlsv1.3") => Ok(3),
        Some(_) => Err(invalid(format!("{key} must be a version such as TLSv1.2"))),
    };
    let allowed = limit("ssl_min_protocol_version", 2)?..=limit("ssl_max_protocol_version", 3)?;

    let mut versions = vec![(2, &TLS12), (3, &TLS13)];
    versions.retain(|(minor, _)| allowed.contains(minor));
    if versions.is_empty() {
        return Err(invalid("it allows neither TLS 1.2 nor TLS 1.3"));
    }
    Ok(versions.into_iter().map(|(_, version)| version).collect())
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate, so the connection is encrypted but not authenticated.
    roots: Option<Vec<CertificateDer<'static>>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer,
        intermediates: &[CertificateDer],
        host: &ServerName,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let certificate = parse(der)?;

        let is_self_signed = certificate.subject() == certificate.issuer();
        if is_self_signed || certificate.version() == X509Version::V1 {
            verify_directly(&certificate, roots)?;
        } else {
            let mut anchors = RootCertStore::empty();
            anchors.add_parsable_certificates(roots.clone());
            let (parsed, algorithms) = (ParsedCertificate::try_from(der)?, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &anchors,
                intermediates,
                now,
                algorithms,
            )?;
        }

        let host = host.to_str();
        if self.checks_name && !names_host(&certificate, &host) {
            return Err(Error::General(format!("the certificate is not valid for name {host:?}")));
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(der)?;
        let key = &certificate.public_key().subject_public_key.data;

        // In TLS 1.2, one scheme can stand for several curves.
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
        if algorithms
            .any(|algorithm| algorithm.verify_signature(key, message, signed.signature()).is_ok())
        {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(der)?;
        let key = certificate.public_key().raw;
        verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse<'a>(der: &'a CertificateDer) -> Result<X509Certificate<'a>, Error> {
    Ok(X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?.1)
}

/// Accepts a certificate that is within its validity period, and is either a root itself or
/// directly signed by one.
fn verify_directly(certificate: &X509Certificate, roots: &[CertificateDer]) -> Result<(), Error> {
    if !certificate.validity().is_valid() {
        return Err(CertificateError::Expired.into());
    }

    let vouches = |root: X509Certificate| {
        let is_same = root.tbs_certificate.as_ref() == certificate.tbs_certificate.as_ref();
        let may_sign = root.is_ca() || root.version() == X509Version::V1;
        let has_signed = root.subject() == certificate.issuer()
            && certificate.verify_signature(Some(root.public_key())).is_ok();
        is_same || (may_sign && has_signed && root.validity().is_valid())
    };
    if roots.iter().filter_map(|root| parse(root).ok()).any(vouches) {
        Ok(())
    } else {
        Err(CertificateError::UnknownIssuer.into())
    }
}

/// Checks the host against the certificate's alternative names. Falls back to the subject's common
/// name if no alternative name has the host's type (DNS name or IP address).
fn names_host(certificate: &X509Certificate, host: &str) -> bool {
    let address: Option<IpAddr> = host.parse().ok();
    let extension = certificate.subject_alternative_name().ok().flatten();

    let mut has_name_of_same_type = false;
    for name in extension.iter().flat_map(|extension| &extension.value.general_names) {
        match (name, address) {
            (GeneralName::DNSName(pattern), _) if matches_pattern(pattern, host) => return true,
            (GeneralName::IPAddress(bytes), Some(IpAddr::V4(ip))) if *bytes == ip.octets() => {
                return true;
            }
            (GeneralName::IPAddress(bytes), Some(IpAddr::V6(ip))) if *bytes == ip.octets() => {
                return true;
            }
            (GeneralName::DNSName(_), None) | (GeneralName::IPAddress(_), Some(_)) => {
                has_name_of_same_type = true;
            }
            _ => {}
        }
    }

    let common_name =
        certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
    !has_name_of_same_type && common_name.is_some_and(|pattern| matches_pattern(pattern, host))
}

/// A leading `*.` matches exactly one label.
fn matches_pattern(pattern: &str, host: &str) -> bool {
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, host_domain))) => domain.eq_ignore_ascii_case(host_domain),
        _ => pattern.eq_ignore_ascii_case(host),
    }
}
