//! The agent's packet filter. We speak netlink directly, so that the image doesn't need `nft`.
//!
//! Attributes are numbered as in `<linux/netfilter/nf_tables.h>`, and each function's comment gives
//! the equivalent `nft` syntax. For example, dropping traffic from 10.0.0.7 amounts to:
//!
//! ```text
//! add rule inet splitbrain Input ip saddr 10.0.0.7 counter name LINK drop
//! ```

use std::io::{self, Read as _};
use std::net::IpAddr;

use nix::libc;
use serde::{Deserialize, Serialize};
use socket2::{Socket, Type};
use splitbrain_record::Link;

const TABLE: &str = "splitbrain";
const NFT_TABLE_F_OWNER: i32 = 2;
const NFT_OBJECT_COUNTER: i32 = 1;

/// Blocks the packets from or to one address.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Rule {
    /// The link to count the blocked packets against.
    pub(super) link: Link,
    pub(super) chain: Chain,
    pub(super) peer: IpAddr,
    /// Whether new connections and datagrams are refused instead of dropped.
    pub(super) rejects: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Chain {
    Input,
    Output,
}

/// The table `inet splitbrain`. The kernel removes it when the socket closes.
pub(super) struct Table(Socket);

type Bytes = Vec<u8>;

impl Table {
    /// `create table inet splitbrain { flags owner; chain Input {...}; chain Output {...}; }`
    pub(super) fn create() -> io::Result<Table> {
        let table = Table(Socket::new(
            libc::AF_NETLINK.into(),
            Type::RAW,
            Some(libc::NETLINK_NETFILTER.into()),
        )?);
        table.0.set_nonblocking(true)?;

        let mut messages = vec![message(
            libc::NFT_MSG_NEWTABLE,
            libc::NLM_F_CREATE | libc::NLM_F_EXCL,
            &[number(2, NFT_TABLE_F_OWNER)],
        )];
        for (chain, hook) in
            [(Chain::Input, libc::NF_INET_LOCAL_IN), (Chain::Output, libc::NF_INET_LOCAL_OUT)]
        {
            let hook = nested(4, &[number(1, hook), number(2, libc::NF_IP_PRI_RAW)]);
            messages.push(message(
                libc::NFT_MSG_NEWCHAIN,
                libc::NLM_F_CREATE,
                &[text(3, &format!("{chain:?}")), hook, text(7, "filter")],
            ));
        }
        table.commit(&messages)?;
        Ok(table)
    }

    /// Replaces all rules in one transaction. The counters keep their values.
    pub(super) fn replace(&self, rules: &[Rule]) -> io::Result<()> {
        let mut messages = vec![message(libc::NFT_MSG_DELRULE, 0, &[])];

        // Always allow ICMP, which carries rejections and neighbor discovery.
        for chain in [Chain::Input, Chain::Output] {
            for protocol in [libc::IPPROTO_ICMP, libc::IPPROTO_ICMPV6] {
                messages.push(add_rule(
                    chain,
                    &[meta_is(libc::NFT_META_L4PROTO, protocol), verdict(libc::NF_ACCEPT)],
                ));
            }
        }

        for &Rule { link, chain, peer, rejects } in rules {
            let name = text(2, &link.to_string());
            messages.push(message(
                libc::NFT_MSG_NEWOBJ,
                libc::NLM_F_CREATE,
                &[name.clone(), number(3, NFT_OBJECT_COUNTER), nested(4, &[])],
            ));
            let count = expression("objref", &[number(1, NFT_OBJECT_COUNTER), name]);

            // As on our other networks, a rejecting cut lets established connections time out.
            let matches = peer_is(chain, peer);
            if rejects {
                messages.push(add_rule(
                    chain,
                    &[matches.clone(), is_established(), count.clone(), verdict(libc::NF_DROP)],
                ));
            }
            messages.push(add_rule(
                chain,
                &[matches, count, if rejects { reject() } else { verdict(libc::NF_DROP) }],
            ));
        }
        self.commit(&messages)
    }

    /// `reset counter inet splitbrain LINK`, which returns the packet count before the reset.
    pub(super) fn take_dropped(&self, link: Link) -> io::Result<u64> {
        let request = message(
            libc::NFT_MSG_GETOBJ_RESET,
            0,
            &[text(2, &link.to_string()), number(3, NFT_OBJECT_COUNTER)],
        );
        let response = match self.exchange(&request) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
            response => response?,
        };

        let packets =
            response.get(20..).and_then(|object| find(find(object, 4)?, 2)?.try_into().ok());
        packets.map(u64::from_be_bytes).ok_or_else(|| io::Error::other("the counter has no value"))
    }

    fn commit(&self, messages: &[Bytes]) -> io::Result<()> {
        let [begin, end] =
            [libc::NFNL_MSG_BATCH_BEGIN, libc::NFNL_MSG_BATCH_END].map(|kind| framed(kind, 0, &[]));
        self.exchange(&[begin, messages.concat(), end].concat()).map(drop)
    }

    /// Returns the first response, if there is one. The kernel handles a request before `send` returns.
    fn exchange(&self, request: &[u8]) -> io::Result<Bytes> {
        self.0.send(request)?;
        let mut buffer = vec![0; 1 << 16];
        let responses: Vec<_> = std::iter::from_fn(|| {
            (&self.0).read(&mut buffer).ok().map(|length| buffer[..length].to_vec())
        })
        .collect();

        let first = responses.into_iter().next().unwrap_or_default();
        if first.get(4..6) == Some(&(libc::NLMSG_ERROR as u16).to_ne_bytes()) {
            let code = i32::from_ne_bytes(first[16..20].try_into().expect("these are four bytes"));
            return Err(io::Error::from_raw_os_error(-code));
        }
        Ok(first)
    }
}

/// `add rule inet splitbrain CHAIN EXPRESSIONS`
fn add_rule(chain: Chain, expressions: &[Bytes]) -> Bytes {
    message(
        libc::NFT_MSG_NEWRULE,
        libc::NLM_F_CREATE | libc::NLM_F_APPEND,
        &[text(2, &format!("{chain:?}")), nested(4, expressions)],
    )
}

/// `ip saddr PEER` on input and `ip daddr PEER` on output, or the same with `ip6`.
fn peer_is(chain: Chain, peer: IpAddr) -> Bytes {
    let (family, source, address) = match peer {
        IpAddr::V4(ip) => (libc::NFPROTO_IPV4, 12, ip.octets().to_vec()),
        IpAddr::V6(ip) => (libc::NFPROTO_IPV6, 8, ip.octets().to_vec()),
    };
    let length = address.len() as i32;
    let offset = if let Chain::Input = chain { source } else { source + length };
    [
        meta_is(libc::NFT_META_NFPROTO, family),
        load(libc::NFT_PAYLOAD_NETWORK_HEADER, offset, length),
        compare(libc::NFT_CMP_EQ, &address),
    ]
    .concat()
}

/// `tcp flags & (syn | ack) != syn`. A SYN can have other flags too, such as those for ECN.
fn is_established() -> Bytes {
    const SYN: u8 = 0x02;
    const ACK: u8 = 0x10;
    [
        meta_is(libc::NFT_META_L4PROTO, libc::IPPROTO_TCP),
        load(libc::NFT_PAYLOAD_TRANSPORT_HEADER, 13, 1),
        mask(SYN | ACK),
        compare(libc::NFT_CMP_NEQ, &[SYN]),
    ]
    .concat()
}

/// `& BITS`, for a one-byte value.
fn mask(bits: u8) -> Bytes {
    let [source, destination] = [1, 2].map(|kind| number(kind, libc::NFT_REG_1));
    let [and, xor] = [(4, bits), (5, 0)].map(|(kind, byte)| nested(kind, &[attribute(1, &[byte])]));
    expression("bitwise", &[source, destination, number(3, 1), and, xor])
}

/// `meta KEY VALUE`
fn meta_is(key: i32, value: i32) -> Bytes {
    [
        expression("meta", &[number(1, libc::NFT_REG_1), number(2, key)]),
        compare(libc::NFT_CMP_EQ, &[value as u8]),
    ]
    .concat()
}

/// `@HEADER,OFFSET,LENGTH`, but in bytes.
fn load(header: i32, offset: i32, length: i32) -> Bytes {
    expression(
        "payload",
        &[number(1, libc::NFT_REG_1), number(2, header), number(3, offset), number(4, length)],
    )
}

fn compare(operator: i32, value: &[u8]) -> Bytes {
    expression(
        "cmp",
        &[number(1, libc::NFT_REG_1), number(2, operator), nested(3, &[attribute(1, value)])],
    )
}

/// `accept` or `drop`
fn verdict(code: i32) -> Bytes {
    expression(
        "immediate",
        &[number(1, libc::NFT_REG_VERDICT), nested(2, &[nested(2, &[number(1, code)])])],
    )
}

/// `reject with icmpx port-unreachable`
fn reject() -> Bytes {
    expression(
        "reject",
        &[
            number(1, libc::NFT_REJECT_ICMPX_UNREACH),
            attribute(2, &[libc::NFT_REJECT_ICMPX_PORT_UNREACH as u8]),
        ],
    )
}

fn expression(name: &str, attributes: &[Bytes]) -> Bytes {
    nested(1, &[text(1, name), nested(2, attributes)])
}

/// Encodes a request. Every kind of request has the table's name as its first attribute.
fn message(kind: i32, flags: i32, attributes: &[Bytes]) -> Bytes {
    framed(
        libc::NFNL_SUBSYS_NFTABLES << 8 | kind,
        flags,
        &[text(1, TABLE), attributes.concat()].concat(),
    )
}

/// Puts `struct nlmsghdr` and `struct nfgenmsg` before a body.
fn framed(kind: i32, flags: i32, body: &[u8]) -> Bytes {
    let length = (20 + body.len() as u32).to_ne_bytes();
    let flags = ((libc::NLM_F_REQUEST | flags) as u16).to_ne_bytes();
    let family = [libc::NFPROTO_INET as u8, 0, 0, libc::NFNL_SUBSYS_NFTABLES as u8];
    [&length[..], &(kind as u16).to_ne_bytes(), &flags, &[0; 8], &family, body].concat()
}

fn attribute(kind: u16, value: &[u8]) -> Bytes {
    let mut bytes =
        [&(4 + value.len() as u16).to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

fn nested(kind: u16, attributes: &[Bytes]) -> Bytes {
    attribute(kind | libc::NLA_F_NESTED as u16, &attributes.concat())
}

fn number(kind: u16, value: i32) -> Bytes {
    attribute(kind, &value.to_be_bytes())
}

fn text(kind: u16, value: &str) -> Bytes {
    attribute(kind, format!("{value}\0").as_bytes())
}

/// Returns the value in the first attribute of type `kind`.
fn find(attributes: &[u8], kind: u16) -> Option<&[u8]> {
    let &[a, b, c, d] = attributes.first_chunk()?;
    let length = usize::from(u16::from_ne_bytes([a, b])).max(4);
    if u16::from_ne_bytes([c, d]) & libc::NLA_TYPE_MASK as u16 == kind {
        return attributes.get(4..length);
    }
    find(attributes.get(length.next_multiple_of(4)..)?, kind)
}
