//! Connection strings as libpq takes them. The client library parses them, but it lacks the options for
//! certificates, so those are taken out first.

use std::sync::Arc;

use percent_encoding::percent_decode_str;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, RootCertStore, SignatureScheme};
use splitbrain_drivers::OpError;
use splitbrain_drivers::tls::Files;
use splitbrain_drivers::url::{describe, invalid, password, variable};
use tokio_postgres::Config;
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

const TLS_OPTIONS: [&str; 4] = ["sslmode", "sslrootcert", "sslcert", "sslkey"];

/// Keys and their values.
type Options = Vec<(String, String)>;

/// Parses a connection string into the settings of the client library and its TLS connector. A missing
/// password or TLS option is taken from libpq's environment variables.
pub fn parse(text: &str) -> Result<(Config, MakeRustlsConnect), OpError> {
    // The client library lacks the options for certificates, so those for TLS are handled here.
    let (without_tls, options) = split(text)?;
    let mut config: Config = without_tls.parse().map_err(|error| invalid(describe(&error)))?;
    if config.get_password().is_none_or(<[u8]>::is_empty)
        && let Some(password) = password("PGPASSWORD")
    {
        config.password(password);
    }

    let ca = tls_option(&options, "sslrootcert");
    let names_ca = ca.is_some();
    let files = Files {
        // `sslrootcert=system` selects the system's roots, which are the default without a file.
        ca: ca.filter(|path| path != "system"),
        certificate: tls_option(&options, "sslcert"),
        key: tls_option(&options, "sslkey"),
    };

    let mode = match tls_option(&options, "sslmode") {
        Some(name) => parse_ssl_mode(&name)?,
        None if names_ca => SslMode::Require,
        None => config.get_ssl_mode(),
    };
    config.ssl_mode(mode);

    let tls = match mode {
        SslMode::Disable => Files::default().config_with(RootCertStore::empty())?,
        // This mode would also accept a connection without TLS, so a verification would protect nothing.
        SslMode::Prefer if !names_ca => accepting_any_certificate(&files)?,
        _ => files.config()?,
    };
    Ok((config, MakeRustlsConnect::new(with_protocol_name(tls))))
}

/// Returns the last value of an option, or else its environment variable, such as `PGSSLMODE`.
fn tls_option(options: &[(String, String)], wanted: &str) -> Option<String> {
    match options.iter().rfind(|(key, _)| key == wanted) {
        Some((_, value)) => Some(value.clone()),
        None => variable(&format!("PG{}", wanted.to_uppercase())),
    }
}

fn parse_ssl_mode(name: &str) -> Result<SslMode, OpError> {
    match name {
        "disable" => Ok(SslMode::Disable),
        "allow" | "prefer" => Ok(SslMode::Prefer),
        "require" | "verify-ca" | "verify-full" => Ok(SslMode::Require),
        _ => Err(invalid("sslmode must be disable, prefer, require, verify-ca or verify-full")),
    }
}

/// Returns a configuration with the verifier [`AnyCertificate`].
fn accepting_any_certificate(files: &Files) -> Result<rustls::ClientConfig, OpError> {
    let mut tls = files.config_with(RootCertStore::empty())?;
    let algorithms = tls.crypto_provider().signature_verification_algorithms;
    tls.dangerous().set_certificate_verifier(Arc::new(AnyCertificate(algorithms)));
    Ok(tls)
}

/// `sslnegotiation=direct` needs the name of the protocol in the handshake.
fn with_protocol_name(mut tls: rustls::ClientConfig) -> rustls::ClientConfig {
    tls.alpn_protocols = vec![b"postgresql".to_vec()];
    tls
}

/// Returns the connection string without the options for TLS, and those options.
fn split(text: &str) -> Result<(String, Options), OpError> {
    match text.split_once("://") {
        Some(("postgres" | "postgresql", _)) => Ok(split_url(text)),
        Some((scheme, _)) if !scheme.contains('=') => {
            Err(invalid("a URL must start with postgres:// or postgresql://"))
        }
        _ => split_pairs(text).ok_or_else(|| invalid("it is neither a URL nor key=value pairs")),
    }
}

fn split_url(url: &str) -> (String, Options) {
    // libpq allows a question mark in a password. The third slash begins the database.
    let path = url.match_indices('/').nth(2).map_or(url.len(), |(at, _)| at);
    let host = url[..path].find('@').unwrap_or(0);
    let Some((address, query)) = url[host..].split_once('?') else {
        return (url.to_string(), Vec::new());
    };

    let mut kept = Vec::new();
    let mut options = Vec::new();
    for pair in query.split('&') {
        match pair.split_once('=') {
            Some((key, value)) if TLS_OPTIONS.contains(&key) => {
                let value = percent_decode_str(value).decode_utf8_lossy();
                options.push((key.to_string(), value.into_owned()));
            }
            _ => kept.push(pair),
        }
    }
    (format!("{}{address}?{}", &url[..host], kept.join("&")), options)
}

fn split_pairs(text: &str) -> Option<(String, Options)> {
    let mut kept = String::new();
    let mut options = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (key, after_key) = rest.split_once('=')?;
        let key = key.trim_end();
        // This can be the second word of a password, which the library would quote in its error.
        if key.contains(char::is_whitespace) {
            return None;
        }

        let (value, after_value) = take_value(after_key.trim_start())?;
        if TLS_OPTIONS.contains(&key) {
            options.push((key.to_string(), value));
        } else {
            kept += &rest[..rest.len() - after_value.len()];
        }
        rest = after_value.trim_start();
    }
    Some((kept, options))
}

/// Returns the value at the start of a text, which may be in single quotes, and what follows it.
fn take_value(text: &str) -> Option<(String, &str)> {
    let quoted = text.strip_prefix('\'');
    let mut letters = quoted.unwrap_or(text).chars();
    let mut value = String::new();
    while let Some(letter) = letters.next() {
        let is_end = if quoted.is_some() { letter == '\'' } else { letter.is_whitespace() };
        if is_end {
            return Some((value, letters.as_str()));
        }
        value.push(if letter == '\\' { letters.next()? } else { letter });
    }

    // The end of the text ends a value, unless its quote is still open.
    if quoted.is_some() { None } else { Some((value, "")) }
}

/// The verifier for `sslmode=prefer`, the default. That mode also accepts a server without TLS, so
/// checking the certificate would protect nothing, and would refuse the self-signed one of a new server.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer,
        _intermediates: &[CertificateDer],
        _host: &ServerName,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn option(key: &str, value: &str) -> (String, String) {
        (key.to_string(), value.to_string())
    }

    #[test]
    fn tls_options_leave_a_url() {
        let url = "postgres://u:a?b@h/d?sslmode=verify-full&port=1&sslrootcert=my%20ca.pem";
        let (rest, options) = split(url).unwrap();
        assert_eq!(rest, "postgres://u:a?b@h/d?port=1");
        assert_eq!(options, [option("sslmode", "verify-full"), option("sslrootcert", "my ca.pem")]);
    }

    #[test]
    fn tls_options_leave_pairs() {
        let pairs = r"host=h sslrootcert = 'my ca.pem' password='a\' sslmode=disable' user=u";
        let (rest, options) = split(pairs).unwrap();
        assert_eq!(options, [option("sslrootcert", "my ca.pem")]);

        let config: Config = rest.parse().unwrap();
        assert_eq!(config.get_password(), Some(&b"a' sslmode=disable"[..]));
        assert_eq!(config.get_user(), Some("u"));
    }

    #[test]
    fn errors_do_not_quote_the_password() {
        for text in ["password=top secret host=h", "mysql://u:secret@h?a=b", "postgres://u:secret"]
        {
            let error = parse(text).err().expect("it is invalid");
            assert!(!format!("{error:?}").contains("secret"), "{error:?}");
        }
    }
}
