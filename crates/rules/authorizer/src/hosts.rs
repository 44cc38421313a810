//! The hosts of an ACL: an address, a CIDR range (KIP-1276) or all.

use std::net::{IpAddr, Ipv4Addr};

use crate::WILDCARD;

/// The addresses to which an ACL applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hosts {
    /// Each address.
    All,
    /// The addresses that share these leading bits.
    Range(IpAddr, u8),
    /// The text is no address. As in Kafka, the broker resolves no host names.
    Nothing,
}

impl Hosts {
    /// Reads `*`, an address or a CIDR range.
    pub fn parse(text: &str) -> Hosts {
        if text == WILDCARD {
            return Hosts::All;
        }
        let single = || address(text).map(|address| address.to_canonical()).map(|address| (address, width(address)));
        range(text).or_else(single).map_or(Hosts::Nothing, |(address, bits)| Hosts::Range(address, bits))
    }

    /// `client` must be canonical: an IPv4 address must not be mapped to IPv6.
    pub fn contains(self, client: IpAddr) -> bool {
        let (difference, bits) = match (self, client) {
            (Hosts::Range(IpAddr::V4(first), bits), IpAddr::V4(client)) => {
                ((first.to_bits() ^ client.to_bits()).leading_zeros(), bits)
            }
            (Hosts::Range(IpAddr::V6(first), bits), IpAddr::V6(client)) => {
                ((first.to_bits() ^ client.to_bits()).leading_zeros(), bits)
            }
            _ => return self == Hosts::All,
        };
        difference >= u32::from(bits)
    }
}

/// Whether the text is a CIDR range such as `10.0.0.0/8` or `2001:db8::/32`.
pub fn is_valid_range(text: &str) -> bool {
    range(text).is_some()
}

fn range(text: &str) -> Option<(IpAddr, u8)> {
    let (first, bits) = text.split_once('/')?;
    let first = address(first)?;
    let bits = decimal(bits)?;
    // Clients never have a mapped address, so such a range would silently match nothing.
    (bits <= width(first) && first == first.to_canonical()).then_some((first, bits))
}

/// Accepts the forms that Java also accepts: leading zeros in IPv4, and a zone in IPv6.
fn address(text: &str) -> Option<IpAddr> {
    if text.contains(':') {
        return text.split('%').next()?.parse().ok();
    }
    let octets: Vec<u8> = text.splitn(5, '.').map(decimal).collect::<Option<_>>()?;
    <[u8; 4]>::try_from(octets).ok().map(|octets| Ipv4Addr::from(octets).into())
}

fn decimal(text: &str) -> Option<u8> {
    if text.len() > 3 || text.starts_with('+') {
        return None;
    }
    text.parse().ok()
}

fn width(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contains(hosts: &str, client: &str) -> bool {
        Hosts::parse(hosts).contains(client.parse().unwrap())
    }

    #[test]
    fn hosts_are_compared_as_addresses() {
        assert!(contains("0:0:0:0:0:0:0:1", "::1") && contains("::1", "::1") && contains("fe80::1%eth0", "fe80::1"));
        assert!(contains("::ffff:10.0.0.1", "10.0.0.1") && contains("010.0.0.1", "10.0.0.1"));
        assert!(!contains("10.0.0.1", "10.0.0.10") && !contains("localhost", "127.0.0.1") && !contains("", "::"));
    }

    #[test]
    fn a_range_contains_its_first_and_last_address_and_no_address_of_the_other_family() {
        assert!(contains("10.1.2.3/16", "10.1.0.0") && contains("10.1.2.3/16", "10.1.255.255"));
        assert!(!contains("10.1.2.3/16", "10.0.255.255") && !contains("10.1.2.3/16", "10.2.0.0"));
        assert!(contains("2001:db8::/32", "2001:db8:ffff::1") && !contains("2001:db8::/32", "2001:db9::"));
        assert!(contains("0.0.0.0/0", "255.0.0.1") && !contains("0.0.0.0/0", "::1") && !contains("::/0", "10.0.0.1"));
    }

    #[test]
    fn malformed_ranges_are_invalid() {
        for text in ["10.0.0.0/33", "::/129", "10.0.0/8", "10.0.0.0/", "/8", "a/8", "10.0.0.0/+8", "::ffff:1.2.3.4/120"]
        {
            assert!(!is_valid_range(text), "{text}");
        }
    }
}
