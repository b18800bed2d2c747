//! Parses a connection string into libpq's options, and fills in the rest from the environment.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;
use splitbrain_drivers::OpError;
use splitbrain_drivers::url::invalid;

/// How well we support a libpq option.
enum Support {
    /// Any value is fine: either we apply the option, or it doesn't affect where or how securely we
    /// connect.
    Any,
    /// We can honor only these values, and refuse all others.
    Only(&'static [&'static str]),
}

/// libpq's options, each with the environment variable that sets its default. We reject unlisted
/// options.
const OPTIONS: &[(&str, &str, Support)] = &[
    ("host", "PGHOST", Support::Any),
    ("hostaddr", "PGHOSTADDR", Support::Any),
    ("port", "PGPORT", Support::Any),
    ("dbname", "PGDATABASE", Support::Any),
    ("user", "PGUSER", Support::Any),
    ("password", "PGPASSWORD", Support::Any),
    ("passfile", "PGPASSFILE", Support::Any),
    ("options", "PGOPTIONS", Support::Any),
    ("application_name", "PGAPPNAME", Support::Any),
    ("fallback_application_name", "", Support::Any),
    ("client_encoding", "", Support::Any),
    ("connect_timeout", "PGCONNECT_TIMEOUT", Support::Any),
    ("keepalives", "", Support::Any),
    ("keepalives_idle", "", Support::Any),
    ("keepalives_interval", "", Support::Any),
    ("keepalives_count", "", Support::Any),
    ("tcp_user_timeout", "", Support::Any),
    ("target_session_attrs", "PGTARGETSESSIONATTRS", Support::Any),
    ("channel_binding", "PGCHANNELBINDING", Support::Any),
    ("sslmode", "PGSSLMODE", Support::Any),
    ("sslnegotiation", "PGSSLNEGOTIATION", Support::Any),
    ("sslrootcert", "PGSSLROOTCERT", Support::Any),
    ("sslcert", "PGSSLCERT", Support::Any),
    ("sslkey", "PGSSLKEY", Support::Any),
    ("sslsni", "PGSSLSNI", Support::Any),
    ("sslcompression", "", Support::Any),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", Support::Any),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", Support::Any),
    ("gssencmode", "PGGSSENCMODE", Support::Only(&["disable", "prefer"])),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS", Support::Only(&["disable"])),
    ("sslcertmode", "PGSSLCERTMODE", Support::Only(&["allow"])),
    ("requiressl", "PGREQUIRESSL", Support::Only(&["0"])),
    ("min_protocol_version", "PGMINPROTOCOLVERSION", Support::Only(&["3.0"])),
    ("service", "PGSERVICE", Support::Only(&[])),
    ("require_auth", "PGREQUIREAUTH", Support::Only(&[])),
    ("requirepeer", "PGREQUIREPEER", Support::Only(&[])),
    ("sslcrl", "PGSSLCRL", Support::Only(&[])),
    ("sslcrldir", "PGSSLCRLDIR", Support::Only(&[])),
];

/// The files that libpq looks for in the home directory.
const DEFAULT_FILES: [(&str, &str); 5] = [
    ("passfile", ".pgpass"),
    ("sslrootcert", ".postgresql/root.crt"),
    ("sslcrl", ".postgresql/root.crl"),
    ("sslcert", ".postgresql/postgresql.crt"),
    ("sslkey", ".postgresql/postgresql.key"),
];

/// An `sslmode` value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// One server from the parallel lists `host`, `hostaddr` and `port`.
#[derive(Debug, PartialEq, Eq)]
pub struct Server {
    /// A host name, an IP address, or a Unix socket's directory.
    pub host: String,
    /// Where to connect without looking up `host`.
    pub address: Option<IpAddr>,
    pub port: u16,
}

impl Server {
    pub fn is_unix_socket(&self) -> bool {
        self.address.is_none() && self.host.starts_with('/')
    }
}

/// The options for one connection.
pub struct Options {
    values: BTreeMap<String, String>,
    home: Option<PathBuf>,
}

impl Options {
    /// Parses a URL or `key=value` pairs. `variable` reads the environment.
    pub fn parse(
        text: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Options, OpError> {
        let pairs = match text.split_once("://") {
            Some(("postgres" | "postgresql", rest)) => parse_url(rest)?,
            Some((scheme, _)) if !scheme.contains('=') => {
                return Err(invalid("a URL must start with postgres:// or postgresql://"));
            }
            _ => parse_pairs(text)
                .ok_or_else(|| invalid("it is neither a URL nor key=value pairs"))?,
        };

        let mut values: BTreeMap<_, _> = pairs.into_iter().collect();
        if let Some(key) = values.keys().find(|key| OPTIONS.iter().all(|(known, ..)| known != key))
        {
            return Err(invalid(format!("the option `{key}` is not supported")));
        }
        if let Some(password) = variable("SPLITBRAIN_PASSWORD") {
            values.entry("password".to_string()).or_insert(password);
        }

        for (key, name, support) in OPTIONS {
            let mut source = format!("the option `{key}`");
            if !values.contains_key(*key)
                && !name.is_empty()
                && let Some(value) = variable(name)
            {
                values.insert(key.to_string(), value);
                source = format!("the variable {name}");
            }

            if let (Support::Only(allowed), Some(value)) = (support, values.get(*key))
                && !value.is_empty()
                && !allowed.contains(&value.as_str())
            {
                return Err(OpError::Failed(format!(
                    "Splitbrain cannot honor {source}; remove it"
                )));
            }
        }
        Ok(Options { values, home: std::env::home_dir() })
    }

    /// Returns an option's value. An empty value selects libpq's built-in default.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub fn number(&self, key: &str) -> Result<Option<u32>, OpError> {
        let parsed = self.get(key).map(|value| value.trim().parse());
        parsed.transpose().map_err(|_| invalid(format!("{key} must be a number")))
    }

    /// Returns the file that an option names, or else the option's default file. Returns `None` if
    /// the file doesn't exist.
    pub fn file(&self, key: &str) -> Option<PathBuf> {
        let (_, default) = DEFAULT_FILES.iter().find(|(known, _)| *known == key)?;
        let path =
            self.get(key).map(PathBuf::from).or_else(|| Some(self.home.as_ref()?.join(default)));
        path.filter(|path| path.exists())
    }

    pub fn trusts_system_roots(&self) -> bool {
        self.get("sslrootcert") == Some("system")
    }

    pub fn tls_mode(&self) -> Result<TlsMode, OpError> {
        match self.values.get("sslmode").map(String::as_str) {
            Some("verify-full") => Ok(TlsMode::VerifyFull),
            // Anyone can get a certificate from a public CA, so it proves nothing unless we check
            // the host name.
            None if self.trusts_system_roots() => Ok(TlsMode::VerifyFull),
            _ if self.trusts_system_roots() => {
                Err(invalid("sslrootcert=system needs sslmode=verify-full"))
            }
            Some("disable") => Ok(TlsMode::Disable),
            Some("allow") => Ok(TlsMode::Allow),
            Some("prefer") | None => Ok(TlsMode::Prefer),
            Some("require") => Ok(TlsMode::Require),
            Some("verify-ca") => Ok(TlsMode::VerifyCa),
            Some(_) => Err(invalid(
                "sslmode must be disable, allow, prefer, require, verify-ca or verify-full",
            )),
        }
    }

    /// Returns the servers in the order in which to try them.
    pub fn servers(&self) -> Result<Vec<Server>, OpError> {
        let list =
            |key| self.get(key).into_iter().flat_map(|list| list.split(',')).collect::<Vec<_>>();
        let (hosts, addresses, ports) = (list("host"), list("hostaddr"), list("port"));

        let count = hosts.len().max(addresses.len()).max(1);
        let fits = |list: &[&str]| list.is_empty() || list.len() == count;
        if !fits(&hosts) || !fits(&addresses) || !(fits(&ports) || ports.len() == 1) {
            return Err(invalid("host, hostaddr and port list different numbers of servers"));
        }

        let server = |index: usize| {
            let item = |list: &[&str], index| {
                list.get(index).map(|item: &&str| item.to_string()).filter(|item| !item.is_empty())
            };
            let address = item(&addresses, index);
            // libpq's default is a socket directory that depends on how it was built.
            let host = item(&hosts, index).or(address.clone()).ok_or_else(|| {
                invalid("it names no host; for a Unix socket, add host=/var/run/postgresql")
            })?;
            let port = item(&ports, if ports.len() == 1 { 0 } else { index });

            let address = address.map(|address| address.parse()).transpose();
            let port = port.map_or(Ok(5432), |port| port.parse());
            Ok(Server {
                host,
                address: address.map_err(|_| invalid("hostaddr must be an IP address"))?,
                port: port.map_err(|_| invalid("the port must be a number"))?,
            })
        };
        (0..count).map(server).collect()
    }
}

/// Parses `[user[:password]@][host][:port][,...][/dbname][?key=value&...]`.
fn parse_url(url: &str) -> Result<Vec<(String, String)>, OpError> {
    // Like libpq, allow a question mark in a password, but not a slash.
    let (login, rest) = match url.split_once('@') {
        Some((login, rest)) if !login.contains('/') => (login, rest),
        _ => ("", url),
    };
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (servers, database) = location.split_once('/').unwrap_or((location, ""));
    let (hosts, ports): (Vec<_>, Vec<_>) = servers.split(',').map(split_host_and_port).unzip();
    let (hosts, ports) = (hosts.join(","), ports.join(","));

    let mut pairs = vec![
        ("user", user),
        ("password", password),
        ("host", &hosts),
        ("port", &ports),
        ("dbname", database),
    ];
    pairs.retain(|(_, value)| !value.is_empty());
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        pairs.push(match pair.split_once('=') {
            // libpq accepts JDBC's spelling.
            Some(("ssl", "true")) => ("sslmode", "require"),
            Some(pair) => pair,
            None => return Err(invalid("each option must look like key=value")),
        });
    }

    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    Ok(pairs.into_iter().map(|(key, value)| (decode(key), decode(value))).collect())
}

fn split_host_and_port(server: &str) -> (&str, &str) {
    match server.strip_prefix('[').and_then(|server| server.split_once(']')) {
        Some((ipv6, port)) => (ipv6, port.strip_prefix(':').unwrap_or(port)),
        None => server.split_once(':').unwrap_or((server, "")),
    }
}

fn parse_pairs(text: &str) -> Option<Vec<(String, String)>> {
    let mut pairs = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (key, after_key) = rest.split_once('=')?;
        let key = key.trim_end();
        // This may be the rest of an unquoted password, so it must not appear in an error message.
        if key.contains(char::is_whitespace) {
            return None;
        }

        let (value, after_value) = take_value(after_key.trim_start())?;
        pairs.push((key.to_string(), value));
        rest = after_value.trim_start();
    }
    Some(pairs)
}

/// Splits off the value at the start of `text`, which may be in single quotes.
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

    if quoted.is_some() { None } else { Some((value, "")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, environment: &[(&str, &str)]) -> Result<Options, OpError> {
        let variable = |name: &str| environment.iter().find(|(known, _)| *known == name);
        Options::parse(text, |name| variable(name).map(|(_, value)| value.to_string()))
    }

    #[test]
    fn the_environment_fills_in_only_what_the_string_leaves_out() {
        let environment = [("PGDATABASE", "staging"), ("PGUSER", "other"), ("PGPORT", "7")];
        let options = parse("postgres://app:a?b@[::1]?sslrootcert=my%20ca", &environment).unwrap();

        let values =
            ["dbname", "user", "password", "sslrootcert"].map(|key| options.get(key).unwrap());
        assert_eq!(values, ["staging", "app", "a?b", "my ca"]);
        assert_eq!(
            options.servers().unwrap(),
            [Server { host: "::1".into(), address: None, port: 7 }]
        );
    }

    #[test]
    fn a_quoted_value_may_look_like_an_option() {
        let options = parse(r"host=h password = 'a\' sslmode=disable' user=u", &[]).unwrap();
        assert_eq!(options.get("password"), Some("a' sslmode=disable"));
        assert_eq!(options.tls_mode().unwrap(), TlsMode::Prefer);
    }

    #[test]
    fn a_variable_that_we_cannot_honor_is_refused() {
        let error = parse("host=h", &[("PGSERVICE", "production")]).err().unwrap();
        assert!(format!("{error:?}").contains("PGSERVICE"), "{error:?}");
    }

    #[test]
    fn errors_do_not_quote_the_password() {
        for text in ["password=top secret host=h", "mysql://u:secret@h?a=b", "postgres://u:secret"]
        {
            let error = parse(text, &[]).and_then(|options| options.servers()).unwrap_err();
            assert!(!format!("{error:?}").contains("secret"), "{error:?}");
        }
    }
}
