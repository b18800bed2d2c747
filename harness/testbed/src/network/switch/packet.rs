//! Parses and builds frames in packet socket format: an offload header, followed by Ethernet.

use std::net::{IpAddr, SocketAddr};

use etherparse::{
    Icmpv4Type, Icmpv6Type, IpHeaders, IpNumber, NetSlice, PacketBuilder, PacketBuilderStep,
    SlicedPacket, TcpHeader, TcpOptionElement, TcpSlice, TransportSlice, icmpv4, icmpv6,
};

use crate::linux::interfaces::Mac;
use crate::linux::packet_socket::OFFLOAD_HEADER;

/// The IP header's offset in a frame.
const IP_OFFSET: usize = OFFLOAD_HEADER + 14;

/// How much of a packet an ICMP error quotes: enough for the IP header and the ports.
const QUOTED_MAX: usize = 128;

const TIME_TO_LIVE: u8 = 64;

/// A frame, and the parts of it that the switch needs.
pub(super) struct Packet<'a> {
    pub(super) frame: &'a [u8],
    pub(super) source_mac: Mac,
    pub(super) destination_mac: Mac,
    /// `None` unless it is an IP packet.
    pub(super) ips: Option<Ips>,
    pub(super) kind: Kind<'a>,
}

#[derive(Clone, Copy)]
pub(super) struct Ips {
    pub(super) source: IpAddr,
    pub(super) destination: IpAddr,
}

/// The kinds of packet that faults treat differently.
pub(super) enum Kind<'a> {
    Tcp(Segment<'a>),
    /// A UDP datagram or fragment, with its payload length.
    Udp(usize),
    /// ARP, neighbour discovery and multicast membership. Faults let these through, as an IP
    /// address filter would. Otherwise a cut would cause "no route to host" instead of a timeout.
    Discovery,
    /// ICMP or any other protocol, with its payload length.
    Other(usize),
}

/// A TCP segment (RFC 9293, section 3.1).
#[derive(Clone, Copy, Debug)]
pub(super) struct Segment<'a> {
    pub(super) source: SocketAddr,
    pub(super) destination: SocketAddr,
    pub(super) control: Option<Control>,
    pub(super) sequence: u32,
    pub(super) ack: Option<u32>,
    pub(super) window: u16,
    pub(super) payload: &'a [u8],
}

/// The flags that open and close a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Control {
    /// A SYN, with the shift count for the sender's later windows (RFC 7323, section 2).
    Syn {
        window_scale: u8,
    },
    Fin,
    Rst,
}

impl Ips {
    fn parse(sliced: &SlicedPacket<'_>) -> Option<Ips> {
        match &sliced.net {
            Some(NetSlice::Ipv4(ip)) => Some(Ips {
                source: ip.header().source_addr().into(),
                destination: ip.header().destination_addr().into(),
            }),
            Some(NetSlice::Ipv6(ip)) => Some(Ips {
                source: ip.header().source_addr().into(),
                destination: ip.header().destination_addr().into(),
            }),
            _ => None,
        }
    }
}

impl<'a> Kind<'a> {
    /// Classifies an Ethernet frame of `length` bytes. Returns `None` for TCP without IP.
    fn classify(sliced: &SlicedPacket<'a>, ips: Option<Ips>, length: usize) -> Option<Kind<'a>> {
        Some(match (&sliced.transport, sliced.ip_payload()) {
            (Some(TransportSlice::Tcp(tcp)), _) => Kind::Tcp(Segment::parse(ips?, tcp)),
            (Some(TransportSlice::Udp(udp)), _) => Kind::Udp(udp.payload().len()),
            // RFC 4861 and RFC 3810.
            (Some(TransportSlice::Icmpv6(icmp)), _)
                if matches!(icmp.type_u8(), 130..=137 | 143) =>
            {
                Kind::Discovery
            }
            (_, Some(ip)) if ip.ip_number == IpNumber::IGMP => Kind::Discovery,
            (_, Some(ip)) if ip.ip_number == IpNumber::UDP => Kind::Udp(ip.payload.len()),
            (_, Some(ip)) => Kind::Other(ip.payload.len()),
            (_, None) if matches!(sliced.net, Some(NetSlice::Arp(_))) => Kind::Discovery,
            (_, None) => Kind::Other(length),
        })
    }
}

impl<'a> Packet<'a> {
    /// Returns `None` if the frame is malformed.
    pub(super) fn parse(frame: &'a [u8]) -> Option<Packet<'a>> {
        let ethernet = frame.get(OFFLOAD_HEADER..)?;
        let sliced = SlicedPacket::from_ethernet(ethernet).ok()?;
        let ips = Ips::parse(&sliced);
        let kind = Kind::classify(&sliced, ips, ethernet.len())?;

        let (destination_mac, rest) = ethernet.split_first_chunk()?;
        Some(Packet {
            frame,
            source_mac: *rest.first_chunk()?,
            destination_mac: *destination_mac,
            ips,
            kind,
        })
    }

    /// Returns the number of bytes that the application sent.
    pub(super) fn payload(&self) -> usize {
        match self.kind {
            Kind::Tcp(segment) => segment.payload.len(),
            // An empty datagram is a message too.
            Kind::Udp(length) | Kind::Other(length) => length.max(1),
            Kind::Discovery => 0,
        }
    }

    pub(super) fn is_multicast(&self) -> bool {
        self.destination_mac[0] & 1 == 1
    }

    /// If this is a connection attempt or a datagram, returns the response that a closed port would
    /// send.
    pub(super) fn refusal(&self) -> Option<Vec<u8>> {
        match self.kind {
            Kind::Tcp(segment) if segment.opens() => Some(segment.reset().frame()),
            Kind::Udp(_) if !self.is_multicast() => Some(self.port_unreachable(self.ips?)),
            _ => None,
        }
    }

    fn port_unreachable(&self, ips: Ips) -> Vec<u8> {
        let quoted = &self.frame[IP_OFFSET..self.frame.len().min(IP_OFFSET + QUOTED_MAX)];
        let headers = headers(ips.destination, ips.source);

        let mut frame = vec![0; OFFLOAD_HEADER];
        let written = if ips.source.is_ipv4() {
            let kind = Icmpv4Type::DestinationUnreachable(icmpv4::DestUnreachableHeader::Port);
            headers.icmpv4(kind).write(&mut frame, quoted)
        } else {
            let kind = Icmpv6Type::DestinationUnreachable(icmpv6::DestUnreachableCode::Port);
            headers.icmpv6(kind).write(&mut frame, quoted)
        };
        written.expect("the quotation fits into a packet");
        frame
    }
}

impl<'a> Segment<'a> {
    fn parse(ips: Ips, tcp: &TcpSlice<'a>) -> Segment<'a> {
        let control = if tcp.rst() {
            Some(Control::Rst)
        } else if tcp.syn() {
            Some(Control::Syn { window_scale: window_scale(tcp) })
        } else if tcp.fin() {
            Some(Control::Fin)
        } else {
            None
        };

        Segment {
            source: SocketAddr::new(ips.source, tcp.source_port()),
            destination: SocketAddr::new(ips.destination, tcp.destination_port()),
            control,
            sequence: tcp.sequence_number(),
            ack: tcp.ack().then_some(tcp.acknowledgment_number()),
            window: tcp.window_size(),
            payload: tcp.payload(),
        }
    }

    /// Returns whether this is a connection's first segment.
    pub(super) fn opens(&self) -> bool {
        matches!(self.control, Some(Control::Syn { .. })) && self.ack.is_none()
    }

    /// Returns whether the receiving application would notice this segment on an open connection.
    pub(super) fn has_content(&self) -> bool {
        !self.payload.is_empty() || matches!(self.control, Some(Control::Fin | Control::Rst))
    }

    /// Returns the sequence number that follows this segment.
    pub(super) fn end(&self) -> u32 {
        let flag = matches!(self.control, Some(Control::Syn { .. } | Control::Fin));
        self.sequence.wrapping_add(self.payload.len() as u32 + u32::from(flag))
    }

    /// Returns the reset that a host sends if it doesn't know the connection (RFC 9293, section
    /// 3.10.7.1).
    pub(super) fn reset(&self) -> Segment<'static> {
        Segment {
            source: self.destination,
            destination: self.source,
            control: Some(Control::Rst),
            sequence: self.ack.unwrap_or(0),
            ack: self.ack.is_none().then_some(self.end()),
            window: 0,
            payload: &[],
        }
    }

    /// Builds a frame without Ethernet addresses and TCP options.
    pub(super) fn frame(&self) -> Vec<u8> {
        let mut tcp =
            TcpHeader::new(self.source.port(), self.destination.port(), self.sequence, self.window);
        tcp.ack = self.ack.is_some();
        tcp.acknowledgment_number = self.ack.unwrap_or(0);
        tcp.syn = matches!(self.control, Some(Control::Syn { .. }));
        tcp.fin = self.control == Some(Control::Fin);
        tcp.rst = self.control == Some(Control::Rst);

        let mut frame = vec![0; OFFLOAD_HEADER];
        let headers = headers(self.source.ip(), self.destination.ip()).tcp_header(tcp);
        headers.write(&mut frame, self.payload).expect("the payload fits into a packet");
        frame
    }
}

/// Compares two sequence numbers, which wrap around (RFC 9293, section 3.4).
pub(super) fn is_before(sequence: u32, other: u32) -> bool {
    sequence.wrapping_sub(other).cast_signed() < 0
}

fn window_scale(tcp: &TcpSlice<'_>) -> u8 {
    let scale = tcp.options_iterator().find_map(|option| match option {
        Ok(TcpOptionElement::WindowScale(scale)) => Some(scale),
        _ => None,
    });
    scale.unwrap_or(0).min(14)
}

fn headers(source: IpAddr, destination: IpAddr) -> PacketBuilderStep<IpHeaders> {
    let ethernet = PacketBuilder::ethernet2(Mac::default(), Mac::default());
    match (source, destination) {
        (IpAddr::V4(source), IpAddr::V4(destination)) => {
            ethernet.ipv4(source.octets(), destination.octets(), TIME_TO_LIVE)
        }
        (IpAddr::V6(source), IpAddr::V6(destination)) => {
            ethernet.ipv6(source.octets(), destination.octets(), TIME_TO_LIVE)
        }
        _ => unreachable!("both addresses are from one packet"),
    }
}
