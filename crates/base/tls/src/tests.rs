//! Connectors and acceptors against each other. `tests/operations/security/tls.py` checks the stores of `keytool` and
//! `openssl`.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use net::Stream;
use rcgen::{BasicConstraints, CertificateParams, DnType, GeneralSubtree, IsCa, Issuer, KeyPair, NameConstraints};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::certificate::{Certificate, Role};
use crate::store::{OID, SEQUENCE, wrap};
use crate::*;

type Pairs = Vec<(&'static str, String)>;

const DAY: Duration = Duration::from_secs(86_400);

fn current() -> Range<SystemTime> {
    SystemTime::now() - DAY..SystemTime::now() + DAY
}

fn past() -> Range<SystemTime> {
    SystemTime::now() - 2 * DAY..SystemTime::now() - DAY
}

fn authority() -> Authority {
    Authority::new("authority", Curve::P256, current()).unwrap()
}

fn node(authority: &Authority, hosts: &[&str]) -> IssuedCertificate {
    let hosts: Vec<String> = hosts.iter().map(|host| host.to_string()).collect();
    authority.issue("node", Purpose::Node(&hosts), current()).unwrap()
}

fn pairs(own: Option<&IssuedCertificate>, trusted: &IssuedCertificate, more: &[(&'static str, &str)]) -> Pairs {
    let key = |own: &IssuedCertificate| String::from_utf8(own.key.expose().to_vec()).unwrap().replace('\n', " ");
    let own = own
        .into_iter()
        .flat_map(|own| [("ssl.keystore.key", key(own)), ("ssl.keystore.certificate.chain", own.certificate.clone())]);
    let more = more.iter().map(|(name, value)| (*name, value.to_string()));
    more.chain(own).chain([("ssl.truststore.certificates", trusted.certificate.clone())]).collect()
}

fn read(pairs: &Pairs) -> Result<Settings, config::ConfigError> {
    Settings::read(|name| pairs.iter().find(|(known, _)| *known == name).map(|(_, value)| value.clone()))
}

fn connector(pairs: &Pairs) -> Connector {
    Connector::load(&read(pairs).unwrap()).unwrap()
}

/// Connects through a pipe that holds `pipe_bytes` bytes.
async fn connect(
    server: &Pairs,
    client: &Connector,
    host: &str,
    pipe_bytes: usize,
) -> (io::Result<AcceptedConnection>, io::Result<Stream>) {
    let acceptor = Arc::new(Acceptor::load(&read(server).unwrap()).unwrap());
    let (near, far) = tokio::io::duplex(pipe_bytes);
    let handshakes = Handshakes::start().unwrap();
    let accept = acceptor.accept(Stream::Simulated(Box::new(far)), &handshakes);
    let (accepted, connected) = tokio::join!(accept, client.connect(host, Stream::Simulated(Box::new(near))));
    (accepted.map(Option::unwrap), connected)
}

fn failure(error: io::Error) -> String {
    Failure::of(&error).unwrap().to_string()
}

/// Returns the reason why the client rejects the server, or an empty text.
async fn client_verdict(
    server: &IssuedCertificate,
    trusted: &IssuedCertificate,
    host: &str,
    more: &[(&'static str, &str)],
) -> String {
    let client = connector(&pairs(None, trusted, more));
    connect(&pairs(Some(server), trusted, &[]), &client, host, 65_536).await.1.err().map(failure).unwrap_or_default()
}

/// Returns the principal of the client, or the reason why the server rejects it.
async fn server_verdict(
    client: Option<&IssuedCertificate>,
    trusted: &IssuedCertificate,
    more: &[(&'static str, &str)],
) -> String {
    let of_server = authority();
    let more = [more, &[("ssl.client.auth", "required")]].concat();
    let server = pairs(Some(&node(&of_server, &["a"])), trusted, &more);
    let accepted = connect(&server, &connector(&pairs(client, of_server.own(), &[])), "a", 65_536).await.0;
    accepted.map_or_else(failure, |accepted| format!("{:?}", accepted.principal.as_ref().map(|one| one.as_str())))
}

/// Creates a certificate that `issuer` signs, or else its own key.
fn custom(
    name: &str,
    issuer: Option<&Issuer<'_, KeyPair>>,
    change: impl FnOnce(&mut CertificateParams),
) -> (IssuedCertificate, Issuer<'static, KeyPair>) {
    let mut params = CertificateParams::default();
    let key = KeyPair::generate().unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::ExplicitNoCa;
    change(&mut params);
    let certificate = issuer.map_or_else(|| params.self_signed(&key), |issuer| params.signed_by(&key, issuer));
    (
        IssuedCertificate { certificate: certificate.unwrap().pem(), key: key.serialize_pem().into() },
        Issuer::new(params, key),
    )
}

fn as_authority(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

#[test]
fn an_authority_creates_all_keys_on_its_curve() {
    for (curve, algorithm) in
        [(Curve::P256, &rcgen::PKCS_ECDSA_P256_SHA256), (Curve::P384, &rcgen::PKCS_ECDSA_P384_SHA384)]
    {
        let authority = Authority::new("authority", curve, current()).unwrap();
        for issued in [authority.own(), &node(&authority, &["localhost"])] {
            let key = KeyPair::from_pem(str::from_utf8(issued.key.expose()).unwrap()).unwrap();
            assert_eq!(key.algorithm(), algorithm);
        }
    }
}

#[tokio::test]
async fn a_probe_for_tls_receives_an_alert_and_is_no_failure() {
    let ours = authority();
    let acceptor = Acceptor::load(&read(&pairs(Some(&node(&ours, &["a"])), ours.own(), &[])).unwrap()).unwrap();
    let (mut near, far) = tokio::io::duplex(64);
    near.write_all(&EMPTY_HELLO).await.unwrap();
    let accepted = Arc::new(acceptor).accept(Stream::Simulated(Box::new(far)), &Handshakes::start().unwrap()).await;
    assert!(accepted.unwrap().is_none());
    assert_eq!(near.read_u16().await.unwrap(), 0x1503);
}

#[tokio::test]
async fn a_client_rejects_other_hosts_foreign_authorities_and_expired_certificates() {
    let ours = authority();
    let server = node(&ours, &["a.example", "::1"]);
    let unchecked = [("ssl.endpoint.identification.algorithm", "")];
    assert_eq!(client_verdict(&server, ours.own(), "a.example", &[]).await, "");
    assert_eq!(client_verdict(&server, ours.own(), "[::1]", &[]).await, "");
    assert!(client_verdict(&server, ours.own(), "b.example", &[]).await.contains("not for `b.example`"));
    assert!(client_verdict(&server, ours.own(), "node", &[]).await.contains("not for `node`"));
    assert_eq!(client_verdict(&server, ours.own(), "b.example", &unchecked).await, "");
    assert!(client_verdict(&server, authority().own(), "a.example", &unchecked).await.contains("trusted authority"));
    let expired = ours.issue("node", Purpose::Node(&[]), past()).unwrap();
    assert!(client_verdict(&expired, ours.own(), "node", &unchecked).await.contains("expired"));
    let of_client = ours.issue("node", Purpose::Client, current()).unwrap();
    assert!(client_verdict(&of_client, ours.own(), "node", &[]).await.contains("extended key usage"));
}

#[tokio::test]
async fn the_common_name_counts_only_without_dns_names_and_name_constraints() {
    let (root, issuer) = custom("root", None, as_authority);
    let (server, _) = custom("*.a.example", Some(&issuer), |_| {});
    assert_eq!(client_verdict(&server, &root, "X.a.example", &[]).await, "");
    for host in ["a.example", "y.x.a.example", "127.0.0.1"] {
        assert!(client_verdict(&server, &root, host, &[]).await.contains("not for"), "{host}");
    }
    let (root, issuer) = custom("root", None, |params| {
        as_authority(params);
        let permitted_subtrees = vec![GeneralSubtree::DnsName("b.example".into())];
        params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    });
    assert!(
        client_verdict(&custom("a.example", Some(&issuer), |_| {}).0, &root, "a.example", &[])
            .await
            .contains("not for")
    );
    assert!(
        server_verdict(Some(&custom("ann", Some(&issuer), as_authority).0), &root, &[]).await.contains("not trusted")
    );
}

#[tokio::test]
async fn the_certificate_of_a_client_gives_its_principal() {
    let ours = authority();
    let ann = ours.issue("Ann", Purpose::Client, current()).unwrap();
    assert_eq!(server_verdict(Some(&ann), ours.own(), &[]).await, r#"Some("User:CN=Ann")"#);
    let rules = |rules| [("ssl.principal.mapping.rules", rules), ("ssl.enabled.protocols", "TLSv1.2,TLSv1")];
    assert_eq!(server_verdict(Some(&ann), ours.own(), &rules("RULE:CN=(.*)/$1/L")).await, r#"Some("User:ann")"#);
    assert!(server_verdict(Some(&ann), ours.own(), &rules("RULE:OU=(.*)/$1/")).await.contains("no rule"));
    assert!(server_verdict(None, ours.own(), &[]).await.contains("no certificate"));
    let requested = [("ssl.client.auth", "requested")];
    assert_eq!(server_verdict(None, ours.own(), &requested).await, "None");
    assert!(server_verdict(Some(&ann), authority().own(), &requested).await.contains("trusted authority"));
    let expired = ours.issue("Ann", Purpose::Client, past()).unwrap();
    assert!(server_verdict(Some(&expired), ours.own(), &[]).await.contains("expired"));
}

#[tokio::test]
async fn a_certificate_in_the_trust_store_is_trusted_but_signs_others_only_as_an_authority() {
    let (ann, as_issuer) = custom("ann", None, |_| {});
    assert_eq!(server_verdict(Some(&ann), &ann, &[]).await, r#"Some("User:CN=ann")"#);
    for change in [|_: &mut CertificateParams| {}, as_authority] {
        let (forged, _) = custom("admin", Some(&as_issuer), change);
        assert!(server_verdict(Some(&forged), &ann, &[]).await.contains("trusted"));
    }
    let (expired, _) = custom("ann", None, |params| params.not_after = rcgen::date_time_ymd(2001, 1, 1));
    assert!(server_verdict(Some(&expired), &expired, &[]).await.contains("expired"));
}

#[tokio::test]
async fn a_peer_with_ca_true_needs_the_signature_of_a_trusted_authority() {
    let (root, issuer) = custom("root", None, as_authority);
    let (ann, _) = custom("ann", Some(&issuer), as_authority);
    assert_eq!(server_verdict(Some(&ann), &root, &[]).await, r#"Some("User:CN=ann")"#);
    let (same_name, _) = custom("root", None, as_authority);
    assert!(server_verdict(Some(&ann), &same_name, &[]).await.contains("not trusted"));
}

#[tokio::test]
async fn a_client_learns_from_its_first_read_that_it_was_rejected() {
    let ours = authority();
    let server = pairs(Some(&node(&ours, &["a"])), ours.own(), &[("ssl.client.auth", "required")]);
    let (_, stream) = connect(&server, &connector(&pairs(None, ours.own(), &[])), "a", 65_536).await;
    assert!(failure(stream.unwrap().read_u8().await.unwrap_err()).contains("requires a certificate"));
}

#[tokio::test]
async fn bytes_arrive_unchanged_through_pipes_and_reads_of_any_size() {
    let ours = authority();
    let own = pairs(Some(&node(&ours, &["a"])), ours.own(), &[("ssl.client.auth", "required")]);
    // A pipe of one byte also delivers the ClientHello byte by byte (CVE-2024-11738 of rustls).
    for (pipe_bytes, read_bytes, total) in [(1, 7, 20_000), (5_000, 100_000, 700_001), (1 << 20, 999, 700_001)] {
        let (accepted, connected) = connect(&own, &connector(&own), "a", pipe_bytes).await;
        let mut reader = accepted.unwrap().stream;
        let mut writer = connected.unwrap();
        let sent: Vec<u8> = (0..total).map(|at| (at % 251) as u8).collect();
        let receive = async {
            let mut received = Vec::new();
            let mut chunk = vec![0; read_bytes];
            while let len @ 1.. = reader.read(&mut chunk).await.unwrap() {
                received.extend_from_slice(&chunk[..len]);
            }
            received
        };
        let send = async { writer.write_all(&sent).await.and(writer.shutdown().await).unwrap() };
        assert!(tokio::join!(receive, send).0 == sent);
    }
}

#[tokio::test]
async fn a_stalled_handshake_yields_its_place_to_a_waiting_one() {
    let handshakes = Handshakes::with_places(1).unwrap();
    let (stalled, next) = tokio::join!(handshakes.run(std::future::pending::<()>()), handshakes.run(async { 7 }));
    assert_eq!((stalled.unwrap_err().kind(), next.unwrap()), (io::ErrorKind::TimedOut, 7));
}

#[tokio::test]
async fn handshakes_without_places_do_not_delay_their_sibling() {
    let full = Handshakes::with_places(0).unwrap();
    let sibling = full.sibling();
    tokio::select! {
        biased;
        _ = full.run(async {}) => panic!("a handshake ran without a place"),
        result = sibling.run(async { 7 }) => assert_eq!(result.unwrap(), 7),
    }
}

#[tokio::test]
async fn a_renewal_keeps_names_and_trust_and_reaches_every_clone() {
    let ours = authority();
    let old = connector(&pairs(Some(&node(&ours, &["a", "b"])), ours.own(), &[]));
    let verdict = |new: &IssuedCertificate, more: &[(&'static str, &str)]| {
        let new = pairs(Some(new), ours.own(), more);
        old.check_replacement(&connector(&new), &read(&new).unwrap())
            .err()
            .map(|error| error.message)
            .unwrap_or_default()
    };
    let hosts = ["a".to_owned(), "b".to_owned()];
    assert_eq!(verdict(&node(&ours, &["c", "b", "a"]), &[]), "");
    assert!(verdict(&node(&ours, &["a"]), &[]).contains("lacks"));
    assert_eq!(verdict(&node(&ours, &["a"]), &[("ssl.allow.san.changes", "true")]), "");
    assert!(verdict(&ours.issue("other", Purpose::Node(&hosts), current()).unwrap(), &[]).contains("instead of"));
    assert!(verdict(&ours.issue("node", Purpose::Node(&hosts), past()).unwrap(), &[]).contains("valid only"));
    assert!(verdict(&node(&authority(), &["a", "b"]), &[]).contains("would reject"));

    let clone = old.clone();
    let next = authority();
    let server = pairs(Some(&node(&next, &["a"])), next.own(), &[]);
    assert!(connect(&server, &clone, "a", 65_536).await.1.is_err());
    old.replace(&connector(&server));
    assert!(connect(&server, &clone, "a", 65_536).await.1.is_ok());
}

#[test]
fn an_unusable_setting_is_named_with_its_remedy() {
    let ours = authority();
    let error = |pairs: Pairs| read(&pairs).and_then(|settings| Acceptor::load(&settings)).unwrap_err().to_string();
    let with = |name, value: &str| error(pairs(Some(&node(&ours, &[])), ours.own(), &[(name, value)]));
    assert!(with("ssl.keystore.certificate.chain", &ours.own().certificate).contains("without a matching certificate"));
    assert!(with("ssl.enabled.protocols", "TLSv1.1").contains("use TLSv1.3"));
    assert!(with("ssl.cipher.suites", "TLS_RSA_WITH_AES_128_CBC_SHA").contains("TLS_AES_128_GCM_SHA256"));
    assert!(with("ssl.client.auth", "yes").contains("use required"));
    assert!(with("ssl.keystore.location", "/dev/zero").contains("not a regular file"));
    assert!(error(Vec::new()).contains("yeoul security init"));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, b"\xce\xce\xce\xce\0\0\0\x02").unwrap(); // JCEKS
    assert!(
        error(vec![("ssl.keystore.location", file.path().display().to_string())])
            .contains("keytool -importkeystore -srckeystore /")
    );
}

#[test]
fn a_damaged_certificate_causes_no_panic() {
    let identity = identity::Identity::load(
        &read(&pairs(Some(&node(&authority(), &["a", "::1"])), authority().own(), &[])).unwrap(),
    );
    let der = identity.unwrap().unwrap().key.cert[0].to_vec();
    for (at, byte) in (0..der.len()).flat_map(|at| [0, 1, 0x30, 0x7f, 0x84, 0xff].map(|byte| (at, byte))) {
        assert!(Certificate::parse(&der[..at]).is_none());
        let mut damaged = der.clone();
        damaged[at] = byte;
        if let Some(one) = Certificate::parse(&damaged) {
            let _ = (one.hosts(), one.may_issue(), one.permits(Role::Client), name::rfc2253(one.subject()));
        }
    }
}

#[test]
fn the_directory_of_a_kubernetes_secret_is_a_key_store() {
    let own = node(&authority(), &["a"]);
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("tls.key"), own.key.expose().trim_ascii()).unwrap();
    std::fs::write(dir.path().join("tls.crt"), &own.certificate).unwrap();
    let settings = read(&vec![("ssl.keystore.location", dir.path().display().to_string())]).unwrap();
    assert_eq!(identity::Identity::load(&settings).unwrap().unwrap().summary.hosts, ["a"]);
}

#[test]
fn a_key_with_hostile_parameters_of_its_encryption_is_an_error() {
    let algorithm = |id: &[u8], parameters: Vec<u8>| wrap(SEQUENCE, &[&wrap(OID, &[id]), &parameters]);
    let octets = |count| wrap(0x04, &[&vec![7; count]]);
    let derivation = |id: &[u8], integers: &[u8]| algorithm(id, wrap(SEQUENCE, &[&octets(8), integers]));
    let pbkdf2 = |iterations: &[u8]| derivation(b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0c", &wrap(0x02, &[iterations]));
    let scrypt_without_cost = derivation(b"\x2b\x06\x01\x04\x01\xda\x47\x04\x0b", &[2, 1, 0, 2, 1, 8, 2, 1, 1]);
    let aes = algorithm(b"\x60\x86\x48\x01\x65\x03\x04\x01\x2a", octets(16));
    let triple_des_without_iv = algorithm(b"\x2a\x86\x48\x86\xf7\x0d\x03\x07", octets(0));
    let own = node(&authority(), &["node"]);
    for (derivation, cipher, expected) in [
        (pbkdf2(&[1]), &aes, "does not decrypt"),
        (scrypt_without_cost, &aes, "scrypt"),
        (pbkdf2(&[1]), &triple_des_without_iv, "3DES"),
        (pbkdf2(&i32::MAX.to_be_bytes()), &aes, "iterations"),
    ] {
        let pbes2 = algorithm(b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d", wrap(SEQUENCE, &[&derivation, cipher]));
        let key = data_encoding::BASE64.encode(&wrap(SEQUENCE, &[&pbes2, &octets(16)]));
        let key = format!("-----BEGIN ENCRYPTED PRIVATE KEY-----\n{key}\n-----END ENCRYPTED PRIVATE KEY-----");
        let settings = pairs(Some(&own), &own, &[("ssl.keystore.key", &key), ("ssl.key.password", "x")]);
        let error = Connector::load(&read(&settings).unwrap()).err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
