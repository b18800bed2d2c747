//! Allocates a loopback address for a run, and ports on that address.
//!
//! Linux treats all of 127.0.0.0/8 as local, so each run can have its own address. For example, a
//! run picks 127.41.7.203 at random, and locks it by listening on port 17170 there. If a second
//! harness picks the same address, its bind fails and it tries another.
//!
//! We allocate ports outside the kernel's ephemeral range. Inside it, an outgoing connection could
//! take the port first, or connect to itself.

use std::fs::{self, File};
use std::io::{self, Read};
use std::iter::Chain;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::ops::{Range, RangeInclusive};

use parking_lot::Mutex;
use tokio::net::TcpSocket;

use super::sandbox;

/// The port that locks an address. It is the same in every harness, and below any usual ephemeral
/// range.
const GUARD_PORT: u16 = 17_170;

/// How many addresses we try. With sixteen million to choose from, this many failures can't be
/// collisions.
const ATTEMPTS: usize = 64;

/// The number of ports that a run must have available: several times what nine nodes and a hundred
/// clients need.
const ENOUGH_PORTS: usize = 2_000;

/// A failure to allocate an address or a port.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    /// No address could be locked.
    #[error(
        "find a free loopback address: port {GUARD_PORT} was in use on all {ATTEMPTS} addresses that \
         were tried, last {last}: {source}; help: see which process listens on all addresses: ss \
         -ltn"
    )]
    NoAddress {
        /// The last address tried.
        last: Ipv4Addr,
        /// The last error from bind(2).
        source: io::Error,
    },
    /// The kernel's ephemeral range leaves too few ports.
    #[error(
        "find ports outside the ephemeral range {} to {}: fewer than {ENOUGH_PORTS} are left; \
         help: make the range net.ipv4.ip_local_port_range smaller",
        .ephemeral.start(), .ephemeral.end()
    )]
    NoRange {
        /// The kernel's ephemeral range.
        ephemeral: RangeInclusive<u16>,
    },
    /// All of the run's ports are in use.
    #[error("find a port for {what} on {ip}: all ports from {first} to {last} are in use")]
    NoPort {
        /// What the port was for.
        what: String,
        /// The run's address.
        ip: Ipv4Addr,
        /// The run's first port.
        first: u16,
        /// The run's last port.
        last: u16,
    },
    /// The kernel's settings or its random source could not be read.
    #[error("read {path}: {source}")]
    Unreadable {
        /// The file.
        path: &'static str,
        /// The cause.
        source: io::Error,
    },
}

/// A loopback address that no other harness uses, and its ports. Dropping it releases the address.
#[derive(Debug)]
pub struct RunAddress {
    ip: Ipv4Addr,
    ports: RangeInclusive<u16>,
    /// The ports that we have not handed out yet, in order.
    unused: Mutex<Chain<RangeInclusive<u16>, Range<u16>>>,
    _guard: TcpListener,
}

impl RunAddress {
    /// Picks and locks a random address.
    pub fn take() -> Result<RunAddress, AddressError> {
        let (ip, guard) = lock_an_address()?;
        let ports = usable_ports(&ephemeral_range()?)?;
        // Some stores listen on all addresses, so concurrent runs must not start at the same port.
        let first = ports.start() + (hash(ip) % ports.len()) as u16;
        let unused = (first..=*ports.end()).chain(*ports.start()..first);

        Ok(RunAddress { ip, ports, unused: Mutex::new(unused), _guard: guard })
    }

    /// Returns the address.
    pub fn ip(&self) -> Ipv4Addr {
        self.ip
    }

    /// Allocates a port on `host`, or on the run's own address if `host` is `None`. We hold no lock
    /// on any other address, so there we pick a pseudo-random port to avoid other harnesses.
    pub fn port_at(
        &self,
        host: Option<Ipv4Addr>,
        what: impl Into<String>,
    ) -> Result<SocketAddr, AddressError> {
        let Some(host) = host else { return self.port(what) };
        let what = what.into();
        let count = usize::from(self.ports.end() - self.ports.start());

        for _ in 0..ATTEMPTS {
            let own = self.port(what.clone())?.port();
            let port = self.ports.start() + ((usize::from(own) + hash(self.ip)) % count) as u16;
            let address = SocketAddr::new(IpAddr::V4(host), port);
            if port != GUARD_PORT && probe(address).is_ok() {
                return Ok(address);
            }
        }
        Err(self.no_port(what, host))
    }

    /// Allocates a port that no process listens on. Never returns the same port twice. `what`
    /// describes the port's purpose in the error message.
    pub fn port(&self, what: impl Into<String>) -> Result<SocketAddr, AddressError> {
        let what = what.into();
        for port in self.unused.lock().by_ref() {
            let address = SocketAddr::new(IpAddr::V4(self.ip), port);
            // Another program may listen on this port at the wildcard address.
            if port != GUARD_PORT && probe(address).is_ok() {
                return Ok(address);
            }
        }
        Err(self.no_port(what, self.ip))
    }

    fn no_port(&self, what: String, ip: Ipv4Addr) -> AddressError {
        AddressError::NoPort { what, ip, first: *self.ports.start(), last: *self.ports.end() }
    }
}

/// Fails if a process listens on the address. We only bind, and never listen: anyone reading
/// `/proc/<pid>/fd` can keep our socket open a moment longer, and a listening socket would then
/// block the port's next user.
fn probe(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Hashes an address to a number that differs from run to run.
fn hash(ip: Ipv4Addr) -> usize {
    ip.octets().iter().fold(0, |sum, part| sum * 251 + usize::from(*part))
}

fn lock_an_address() -> Result<(Ipv4Addr, TcpListener), AddressError> {
    let mut attempts = 0;
    loop {
        let ip = if sandbox::is_entered() { sandbox::address(attempts) } else { random_address()? };
        match TcpListener::bind((ip, GUARD_PORT)) {
            Ok(guard) => return Ok((ip, guard)),
            Err(source) if attempts + 1 == ATTEMPTS => {
                return Err(AddressError::NoAddress { last: ip, source });
            }
            Err(_) => attempts += 1,
        }
    }
}

/// Picks a random address. We ignore the run's seed, because two runs with the same seed must not
/// collide. The second octet is never 0, which avoids the usual services on 127.0.x.y.
fn random_address() -> Result<Ipv4Addr, AddressError> {
    const SOURCE: &str = "/dev/urandom";
    let mut octets = [0; 3];
    File::open(SOURCE)
        .and_then(|mut file| file.read_exact(&mut octets))
        .map_err(|source| AddressError::Unreadable { path: SOURCE, source })?;
    let [a, b, c] = octets.map(|octet| 1 + octet % 254);
    Ok(Ipv4Addr::new(127, a, b, c))
}

pub(crate) fn ephemeral_range() -> Result<RangeInclusive<u16>, AddressError> {
    const PATH: &str = "/proc/sys/net/ipv4/ip_local_port_range";
    let unreadable = |source| AddressError::Unreadable { path: PATH, source };
    let text = fs::read_to_string(PATH).map_err(unreadable)?;
    let mut bounds = text.split_ascii_whitespace().map(str::parse);
    match (bounds.next(), bounds.next()) {
        (Some(Ok(low)), Some(Ok(high))) => Ok(low..=high),
        _ => Err(unreadable(io::Error::other(format!("expected two ports, got {text:?}")))),
    }
}

/// Returns the ports below or above the ephemeral range, whichever are more. Ports under 10000 are
/// left to well-known services.
fn usable_ports(ephemeral: &RangeInclusive<u16>) -> Result<RangeInclusive<u16>, AddressError> {
    let below = 10_000..=ephemeral.start().saturating_sub(1);
    let above = match ephemeral.end().checked_add(1) {
        Some(first) => first.max(10_000)..=u16::MAX - 1,
        #[allow(clippy::reversed_empty_ranges)]
        None => 1..=0,
    };
    let larger = if below.len() >= above.len() { below } else { above };
    if larger.len() < ENOUGH_PORTS {
        return Err(AddressError::NoRange { ephemeral: ephemeral.clone() });
    }
    Ok(larger)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_can_use_the_whole_range_wherever_it_starts() {
        let address = RunAddress::take().unwrap();

        assert_eq!(address.unused.lock().clone().count(), address.ports.len());
    }

    #[test]
    fn two_runs_never_share_an_address() {
        let first = RunAddress::take().unwrap();
        let second = RunAddress::take().unwrap();
        assert_ne!(first.ip(), second.ip());
        assert!(TcpListener::bind((first.ip(), GUARD_PORT)).is_err(), "the address is not locked");
    }

    #[test]
    fn no_port_is_allocated_twice_or_while_in_use() {
        let run = RunAddress::take().unwrap();
        let first = run.port("one").unwrap();
        let squatter = TcpListener::bind((run.ip(), first.port() + 1)).unwrap();
        let second = run.port("two").unwrap();
        assert!(![first, squatter.local_addr().unwrap()].contains(&second));
    }

    #[test]
    fn an_open_probe_does_not_block_a_listener() {
        let run = RunAddress::take().unwrap();
        let address = run.port("one").unwrap();
        let _open = probe(address).unwrap();
        let _listener = TcpListener::bind(address).unwrap();
        assert!(probe(address).is_err());
    }

    #[test]
    fn ports_lie_outside_the_ephemeral_range() {
        assert_eq!(usable_ports(&(32_768..=60_999)).unwrap(), 10_000..=32_767);
        assert_eq!(usable_ports(&(10_240..=40_000)).unwrap(), 40_001..=65_534);
        assert!(usable_ports(&(1_024..=65_535)).is_err());
    }
}
