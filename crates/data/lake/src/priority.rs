//! Gives a broker on the same machine precedence over the lake.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};

use tracing::info;

const NICENESS: i32 = 5;
/// Despite its niceness, a thread of the lake can keep its core until the next timer tick, often for 4 ms.
/// So the lake avoids this core.
const BROKER_CORE: usize = 0;

/// Applies to this thread and to the threads that it starts later.
/// The lake also works if the system refuses the changes.
pub fn yield_to_broker(bootstrap_servers: &str) {
    host::os::lower_thread_priority(NICENESS);
    let has_local_broker = client::bootstrap_addresses(bootstrap_servers).flatten().any(|server| is_local(&server));
    if has_local_broker && host::os::avoid_core(BROKER_CORE) {
        info!("a broker has an address of this machine, so the lake does not use core {BROKER_CORE}");
    }
}

fn is_local(server: &str) -> bool {
    let mut addresses = server.to_socket_addrs().into_iter().flatten();
    addresses.any(|address| address.ip().is_loopback() || source_for(address).is_ok_and(|own| own == address.ip()))
}

/// Returns the address from which this machine would send to a peer. It sends no packet.
fn source_for(peer: SocketAddr) -> std::io::Result<IpAddr> {
    let any: IpAddr = if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(peer)?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod tests {
    use super::*;

    fn cores() -> Vec<usize> {
        let cores = rustix::thread::sched_getaffinity(None).unwrap();
        (0..rustix::thread::CpuSet::MAX_CPU).filter(|core| cores.is_set(*core)).collect()
    }

    /// Returns the cores of a thread that a lake with these brokers starts.
    fn cores_with(servers: &'static str) -> Vec<usize> {
        let lake = std::thread::spawn(|| {
            yield_to_broker(servers);
            std::thread::spawn(cores).join().unwrap()
        });
        lake.join().unwrap()
    }

    #[test]
    fn only_a_local_broker_gets_a_core_and_the_lake_keeps_at_least_one() {
        let all = cores();
        let others = if all.len() > 1 { all.strip_prefix(&[BROKER_CORE]).unwrap_or(&all) } else { &all };
        assert_eq!(cores_with("127.0.0.1:9092"), others);
        // RFC 5737 reserves this network for documentation.
        assert_eq!(cores_with("203.0.113.9:9092, PLAINTEXT://localhost:9092"), others);
        assert_eq!(cores_with("203.0.113.9:9092,no port,"), all);
    }
}
