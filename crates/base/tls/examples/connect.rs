//! Opens TLS connections on a schedule, and prints how many received a response in time:
//! `connect ADDRESS RATE SECONDS`.
//!
//! `bench/run tls-handshakes` runs it on the broker's machine, so it must be cheap. It sends a single key share, and
//! verifies neither certificate nor signature. The broker still performs a full handshake with X25519MLKEM768. Never
//! use such a client for real data.

use std::error::Error;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme, StreamOwned};

/// A frame with an ApiVersions request of version 0.
const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0];
/// The time for the last responses.
const GRACE: Duration = Duration::from_millis(100);
/// The limit for simultaneous connections. Each has a thread.
const THREADS: u32 = 32;
const READ_TIMEOUT: Duration = Duration::from_secs(10);

fn main() -> Result<(), Box<dyn Error>> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [address, rate, seconds] = &words[..] else { return Err("usage: connect ADDRESS RATE SECONDS".into()) };
    let address: SocketAddr = address.parse()?;
    let rate: u32 = rate.parse()?;
    let seconds: u32 = seconds.parse()?;
    let config = Arc::new(config()?);
    let begin = Instant::now();
    let is_in_time = || begin.elapsed() < Duration::from_secs(seconds.into()) + GRACE;
    let succeeds = |number: &u32| {
        thread::sleep((Duration::from_secs((*number).into()) / rate).saturating_sub(begin.elapsed()));
        is_in_time() && exchange(&config, address).is_ok() && is_in_time()
    };
    let count = |first: u32| (first..rate * seconds).step_by(THREADS as usize).filter(succeeds).count();
    let total: usize = thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|first| scope.spawn(move || count(first))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a connection does not panic")).sum()
    });
    println!("{total}");
    Ok(())
}

fn config() -> Result<ClientConfig, rustls::Error> {
    let provider =
        CryptoProvider { kx_groups: vec![aws_lc_rs::kx_group::X25519MLKEM768], ..aws_lc_rs::default_provider() };
    let builder =
        ClientConfig::builder_with_provider(Arc::new(provider)).with_protocol_versions(&[&rustls::version::TLS13])?;
    let mut config = builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyServer)).with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(config)
}

fn exchange(config: &Arc<ClientConfig>, address: SocketAddr) -> io::Result<()> {
    let session = ClientConnection::new(Arc::clone(config), address.ip().into()).map_err(io::Error::other)?;
    let socket = TcpStream::connect(address)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(READ_TIMEOUT))?;
    let mut stream = StreamOwned::new(session, socket);
    stream.write_all(&REQUEST)?;
    stream.read_exact(&mut [0; 4])
}

/// Accepts each server with an ECDSA key. The broker rejects the handshake if it has another key.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256, SignatureScheme::ECDSA_NISTP384_SHA384]
    }
}
