//! Configures the current namespace's network interfaces over rtnetlink(7), as ip(8) would.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::{AsRawFd as _, BorrowedFd};

use netlink_packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_REPLACE};
use netlink_packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage};
use netlink_packet_route::link::{
    AfSpecInet, AfSpecUnspec, InetDevConf, InfoData, InfoKind, InfoVeth, LinkAttribute, LinkFlags,
    LinkInfo, LinkMessage,
};
use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourMessage, NeighbourState,
};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteScope, RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use rustix::net::{SocketFlags, SocketType, socket_with};

use super::netlink::Netlink;

/// An Ethernet address.
pub(crate) type Mac = [u8; 6];

/// The largest frame that TCP hands to a new interface. The switch delays and drops whole frames,
/// so smaller frames make the `bandwidth` and `packet` faults more precise, while larger frames are
/// faster.
const SEGMENTATION_MAX: u32 = 16 << 10;

/// A network interface with a fixed name and index.
#[derive(Clone, Copy)]
pub(crate) struct Interface {
    pub(crate) name: &'static str,
    pub(crate) index: u32,
}

impl Interface {
    fn message(self) -> LinkMessage {
        let mut message = LinkMessage::default();
        message.header.index = self.index;
        message
    }

    /// `ip link add NAME type veth peer name PEER address MAC netns NAMESPACE`
    pub(crate) fn add_veth(
        self,
        peer: Interface,
        mac: Mac,
        namespace: BorrowedFd<'_>,
    ) -> io::Result<()> {
        let mut far = peer.message();
        far.attributes = vec![
            LinkAttribute::IfName(peer.name.into()),
            LinkAttribute::Address(mac.into()),
            LinkAttribute::GsoMaxSize(SEGMENTATION_MAX),
            LinkAttribute::NetNsFd(namespace.as_raw_fd()),
        ];

        let pair = vec![
            LinkInfo::Kind(InfoKind::Veth),
            LinkInfo::Data(InfoData::Veth(InfoVeth::Peer(far))),
        ];
        let mut near = self.message();
        near.attributes =
            vec![LinkAttribute::IfName(self.name.into()), LinkAttribute::LinkInfo(pair)];
        request(RouteNetlinkMessage::NewLink(near), NLM_F_CREATE)
    }

    /// `ip link set NAME up`
    pub(crate) fn set_up(self) -> io::Result<()> {
        let mut message = self.message();
        message.header.flags = LinkFlags::Up;
        message.header.change_mask = LinkFlags::Up;
        request(RouteNetlinkMessage::SetLink(message), 0)
    }

    /// `sysctl net.ipv4.conf.NAME.route_localnet=1`. We use netlink because containers mount
    /// `/proc/sys` read-only.
    pub(crate) fn route_localnet(self) -> io::Result<()> {
        let mut settings = InetDevConf::default();
        settings.route_localnet = 1;

        let ipv4 = AfSpecUnspec::Inet(vec![AfSpecInet::DevConfRequest(settings)]);
        let mut message = self.message();
        message.attributes = vec![LinkAttribute::AfSpecUnspec(vec![ipv4])];
        request(RouteNetlinkMessage::SetLink(message), 0)
    }

    /// `ip address add IP/PREFIX dev NAME nodad`
    pub(crate) fn add_address(self, ip: IpAddr, prefix: u8) -> io::Result<()> {
        request(RouteNetlinkMessage::NewAddress(self.address(ip, prefix)), NLM_F_CREATE)
    }

    /// `ip address delete IP/PREFIX dev NAME`
    pub(crate) fn delete_address(self, ip: IpAddr, prefix: u8) -> io::Result<()> {
        request(RouteNetlinkMessage::DelAddress(self.address(ip, prefix)), 0)
    }

    fn address(self, ip: IpAddr, prefix: u8) -> AddressMessage {
        let mut message = AddressMessage::default();
        message.header.family = family(ip);
        message.header.prefix_len = prefix;
        message.header.flags = AddressHeaderFlags::Nodad;
        message.header.index = self.index;
        message.attributes = vec![AddressAttribute::Local(ip), AddressAttribute::Address(ip)];
        message
    }

    /// `ip route add NETWORK/PREFIX dev NAME src SOURCE`
    pub(crate) fn add_route(
        self,
        network: Ipv4Addr,
        prefix: u8,
        source: Ipv4Addr,
    ) -> io::Result<()> {
        let mut message = RouteMessage::default();
        message.header.address_family = AddressFamily::Inet;
        message.header.destination_prefix_length = prefix;
        message.header.table = RouteHeader::RT_TABLE_MAIN;
        message.header.scope = RouteScope::Link;
        message.header.kind = RouteType::Unicast;
        message.attributes = vec![
            RouteAttribute::Destination(RouteAddress::Inet(network)),
            RouteAttribute::Oif(self.index),
            RouteAttribute::PrefSource(RouteAddress::Inet(source)),
        ];
        request(RouteNetlinkMessage::NewRoute(message), NLM_F_CREATE)
    }
}

/// `ip neighbour replace IP lladdr MAC dev INTERFACE`
pub(crate) fn set_neighbour(interface: u32, ip: IpAddr, mac: Mac) -> io::Result<()> {
    let destination = match ip {
        IpAddr::V4(ip) => NeighbourAddress::Inet(ip),
        IpAddr::V6(ip) => NeighbourAddress::Inet6(ip),
    };

    let mut message = NeighbourMessage::default();
    message.header.family = family(ip);
    message.header.ifindex = interface;
    message.header.state = NeighbourState::Permanent;
    message.attributes = vec![
        NeighbourAttribute::Destination(destination),
        NeighbourAttribute::LinkLayerAddress(mac.into()),
    ];
    request(RouteNetlinkMessage::NewNeighbour(message), NLM_F_CREATE | NLM_F_REPLACE)
}

fn family(ip: IpAddr) -> AddressFamily {
    if ip.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 }
}

fn request(message: RouteNetlinkMessage, flags: u16) -> io::Result<()> {
    let socket = socket_with(
        rustix::net::AddressFamily::NETLINK,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        None,
    )?;
    Netlink::new(socket).request(message, flags | NLM_F_ACK).map(drop)
}
