use bytes::Bytes;
use data_encoding::{BASE64, BASE64URL_NOPAD, HEXLOWER};
use jsonwebtoken::{Algorithm, EncodingKey};
use protocol::messages::{
    ApiVersionsRequest, MetadataRequest, RequestHeader, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest,
};
use protocol::{Message, Reader, Request, Writer, encode_request_header};
use serde_json::{Value, json};

use super::*;

const SHA_256: ScramMechanism = ScramMechanism::Sha256;
const NOW_S: i64 = 1_000_000;
/// The Ed25519 key of RFC 8037, appendix A.
const PRIVATE_KEY: &[u8] =
    b"302e020100300506032b6570042204209d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60";
const JWKS: &str = r#"{"keys": [{"kty": "oct", "kid": "shared", "k": "c2VjcmV0"},
    {"kty": "OKP", "kid": "one", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

/// Each user and each token has the password `pencil`.
struct Accounts;

impl Credentials for Accounts {
    fn scram(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramKeys> {
        ["ann", "a,=b"].contains(&user).then(|| ScramKeys::derive(mechanism, &"pencil".into(), b"salt".to_vec()))
    }

    fn delegation_token(&self, mechanism: ScramMechanism, id: &str) -> Option<(Login, ScramKeys)> {
        let expires_ms = Some(NOW_S * 1000 + id.parse::<i64>().ok()?);
        Some((
            Login { token_id: Some(id.to_owned()), expires_ms, ..Login::of_user("ann") },
            self.scram(mechanism, "ann")?,
        ))
    }

    fn refusal(&self, _: Mechanism, _: &Login) -> Option<&'static str> {
        None
    }

    fn signing_keys(&self) -> Arc<KeySet> {
        Arc::new(KeySet::parse(JWKS.as_bytes()).unwrap())
    }

    fn salt_key(&self) -> &[u8] {
        b"cluster"
    }

    fn fill_random(&self, buffer: &mut [u8]) {
        buffer.fill(7);
    }
}

struct Connection {
    session: Session,
    rules: Rules,
    uptime_ms: i64,
}

impl Connection {
    fn new() -> Connection {
        let (audiences, issuer) = (vec!["kafka".to_owned()], Some("idp".to_owned()));
        let rules = Rules {
            mechanisms: Mechanism::ALL.to_vec(),
            session_ms_max: [(Mechanism::Plain, 5000), (Mechanism::Scram(SHA_256), 5000)].into(),
            request_bytes_max: 10_000,
            passwords: ["ann", "bob"].map(|user| (user.to_owned(), "pencil".into())).into(),
            jwt: JwtRules {
                audiences,
                issuer,
                subject_claim: "sub".to_owned(),
                groups_claim: None,
                clock_skew_ms: 30_000,
            },
        };
        Connection { session: Session::default(), rules, uptime_ms: 0 }
    }

    fn with(mechanism: &str) -> Connection {
        let mut connection = Connection::new();
        assert!(matches!(connection.handshake(mechanism), Step::Continue(_)));
        connection
    }

    /// Begins an OAuth login on a listener that reads groups from this claim.
    fn with_groups_in(claim: &str) -> Connection {
        let mut connection = Connection::with("OAUTHBEARER");
        connection.rules.jwt.groups_claim = Some(claim.to_owned());
        connection
    }

    fn groups(&self) -> Option<Vec<&str>> {
        Some(self.session.login().unwrap().groups.as_ref()?.names().collect())
    }

    fn send(&mut self, frame: &Bytes) -> Step {
        assert!(!self.permits(frame));
        self.session.receive(frame, &self.rules, &Accounts, Now { wall_ms: NOW_S * 1000, uptime_ms: self.uptime_ms })
    }

    fn permits(&self, frame: &[u8]) -> bool {
        self.session.permits(frame, || self.uptime_ms)
    }

    fn handshake(&mut self, mechanism: &str) -> Step {
        self.send(&frame(&SaslHandshakeRequest { mechanism: mechanism.to_owned() }))
    }

    fn token(&mut self, token: &str) -> Step {
        self.send(&frame(&SaslAuthenticateRequest { auth_bytes: token.to_owned().into() }))
    }

    /// Performs SCRAM with a valid proof for the nonce that `change` returns.
    fn scram(&mut self, user: &str, extension: &str, password: &str, change: fn(&str) -> String) -> Step {
        let bare = format!("n={user},r=client{extension}");
        let challenge = text(&self.token(&format!("n,,{bare}")));
        let fields: Vec<&str> = challenge.split(',').map(|field| &field[2..]).collect();
        let salted = SHA_256.salted_password(password.as_bytes(), &BASE64.decode(fields[1].as_bytes()).unwrap(), 4096);
        let last = format!("c=biws,r={}", change(fields[0]));
        let signature = SHA_256.keyed(&SHA_256.stored_key(&salted), format!("{bare},{challenge},{last}").as_bytes());
        let proof: Vec<u8> = SHA_256.keyed(&salted, b"Client Key").iter().zip(signature).map(|(a, b)| a ^ b).collect();
        self.token(&format!("{last},p={}", BASE64.encode(&proof)))
    }

    fn bearer(&mut self, jwt: &str) -> Step {
        self.token(&format!("n,,\x01auth=Bearer {jwt}\x01trace=1\x01\x01"))
    }
}

fn frame<R: Request>(request: &R) -> Bytes {
    let mut writer = Writer::new();
    let header = RequestHeader { request_api_key: R::API_KEY.0, request_api_version: 1, ..Default::default() };
    encode_request_header(&header, &mut writer).unwrap();
    request.encode(&mut writer, 1).unwrap();
    writer.into_bytes()
}

fn metadata() -> Bytes {
    frame(&MetadataRequest::default())
}

fn response(step: &Step) -> SaslAuthenticateResponse {
    let (Step::Continue(reply) | Step::Accept(reply) | Step::Warn(reply, _) | Step::Reject(Some(reply), _)) = step
    else {
        panic!("{step:?}")
    };
    SaslAuthenticateResponse::decode(&mut Reader::new(reply.slice(8..)), 1).unwrap()
}

fn text(step: &Step) -> String {
    String::from_utf8(response(step).auth_bytes.to_vec()).unwrap()
}

fn cause(step: &Step) -> &str {
    let (Step::Warn(_, failure) | Step::Reject(_, Some(failure))) = step else { panic!("{step:?}") };
    &failure.cause
}

fn scram(user: &str, extension: &str, password: &str) -> Step {
    Connection::with("SCRAM-SHA-256").scram(user, extension, password, str::to_owned)
}

/// Signs valid claims with these changes. Null removes a claim.
fn jwt(header: Value, changes: Value) -> String {
    let mut claims = json!({"sub": "ann", "iss": "idp", "aud": ["other", "kafka"], "iat": NOW_S, "exp": NOW_S + 60});
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    let signed = [&header, &claims].map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes())).join(".");
    let (key, algorithm) = match header["alg"].as_str() {
        Some("HS256") => (EncodingKey::from_secret(b"secret").unwrap(), Algorithm::HS256),
        Some("EdDSA") => (EncodingKey::from_ed_der(&HEXLOWER.decode(PRIVATE_KEY).unwrap()), Algorithm::EdDSA),
        _ => return format!("{signed}."),
    };
    format!("{signed}.{}", jsonwebtoken::crypto::sign(signed.as_bytes(), &key, algorithm).unwrap())
}

fn header() -> Value {
    json!({"alg": "EdDSA", "kid": "one"})
}

#[test]
fn only_a_successful_login_permits_requests() {
    assert!(matches!(Connection::new().send(&metadata()), Step::Invalid(_)));
    assert!(matches!(Connection::new().token("\0ann\0pencil"), Step::Invalid(_)));
    assert!(matches!(Connection::with("PLAIN").send(&metadata()), Step::Reject(None, _)));
    let mut connection = Connection::with("PLAIN");
    assert!(matches!(connection.token("ann\0ann\0pencil"), Step::Accept(_)));
    assert!(connection.permits(&metadata()));
    assert_eq!(connection.session.login(), Some(&Login::of_user("ann")));
}

#[test]
fn a_connection_has_one_attempt() {
    for token in ["\0ann\0pencil2", "\0eve\0pencil", "\0ann\0", "\0\0pencil", "ann\0pencil", "\0ann\0pencil\0", ""] {
        let mut connection = Connection::with("PLAIN");
        assert_eq!(response(&connection.token(token)).error_code, 58);
        assert!(matches!(connection.token("\0ann\0pencil"), Step::Invalid(_)));
    }
}

#[test]
fn api_versions_cannot_be_repeated_without_end() {
    let mut connection = Connection::new();
    let request = frame(&ApiVersionsRequest::default());
    assert_eq!((0..10).filter(|_| matches!(connection.send(&request), Step::ApiVersions)).count(), 4);
}

#[test]
fn an_authorization_id_must_equal_the_user() {
    assert_eq!(cause(&Connection::with("PLAIN").token("bob\0ann\0pencil")), OTHER_AUTHORIZATION_ID);
    assert_eq!(cause(&Connection::with("SCRAM-SHA-256").token("n,a=bob,n=ann,r=x")), OTHER_AUTHORIZATION_ID);
    let bearer = format!("n,a=bob,\x01auth=Bearer {}\x01\x01", jwt(header(), json!({})));
    assert!(cause(&Connection::with("OAUTHBEARER").token(&bearer)).contains("authorization id (bob)"));
}

#[test]
fn scram_accepts_only_the_nonce_of_its_exchange() {
    let with_nonce = |change| Connection::with("SCRAM-SHA-256").scram("a=2C=3Db", "", "pencil", change);
    assert!(matches!(with_nonce(str::to_owned), Step::Accept(_)));
    assert!(matches!(with_nonce(|nonce| format!("client{nonce}")), Step::Accept(_)));
    assert!(cause(&with_nonce(|nonce| format!("other{nonce}"))).contains("nonce"));
    assert!(cause(&with_nonce(|nonce| nonce.replace('7', "8"))).contains("nonce"));
}

#[test]
fn scram_does_not_reveal_whether_a_user_exists() {
    let challenge = |user| text(&Connection::with("SCRAM-SHA-256").token(&format!("n,,n={user},r=x")));
    assert_eq!(challenge("eve"), challenge("eve"));
    assert_ne!(challenge("eve"), challenge("mallory"));
    // The salt of a user that exists differs from that of an unknown token with this name.
    assert_ne!(challenge("eve"), text(&Connection::with("SCRAM-SHA-256").token("n,,n=eve,r=x,tokenauth=true")));
    assert_eq!(response(&scram("eve", "", "pencil")), response(&scram("ann", "", "wrong")));
}

#[test]
fn a_delegation_token_logs_in_its_owner_until_it_expires() {
    let mut connection = Connection::with("SCRAM-SHA-256");
    assert_eq!(response(&connection.scram("700", ",tokenauth=true", "pencil", str::to_owned)).session_lifetime_ms, 700);
    let login = connection.session.login().unwrap();
    assert_eq!((login.principal.name(), login.token_id.is_some()), ("ann", true));
    assert!(cause(&scram("0", ",tokenauth=true", "pencil")).contains("expired"));
    assert!(cause(&scram("700", "", "pencil")).contains("no credential"));
    assert!(cause(&scram("ann", ",tokenauth=true", "pencil")).contains("no such delegation token"));
}

#[test]
fn a_credential_must_still_be_valid_at_the_final_message() {
    let mut connection = Connection::with("SCRAM-SHA-256");
    connection.token("n,,n=700,r=client,tokenauth=true");
    let last = frame(&SaslAuthenticateRequest { auth_bytes: "c=biws,r=client,p=AAAA".into() });
    let later = Now { wall_ms: NOW_S * 1000 + 700, uptime_ms: 700 };
    assert!(cause(&connection.session.receive(&last, &connection.rules, &Accounts, later)).contains("expired"));
}

#[test]
fn a_json_web_token_needs_every_claim() {
    for valid in [json!({}), json!({"aud": "kafka", "nbf": NOW_S + 30}), json!({"exp": NOW_S - 29})] {
        assert!(matches!(Connection::with("OAUTHBEARER").bearer(&jwt(header(), valid)), Step::Accept(_)));
    }
    for (changes, reason) in [
        (json!({"iss": "other"}), "issuer"),
        (json!({"iss": null}), "issuer"),
        (json!({"aud": "other"}), "audience"),
        (json!({"aud": null}), "audience"),
        (json!({"exp": "9999999999"}), "exp"),
        (json!({"exp": null}), "exp"),
        (json!({"exp": NOW_S - 30}), "expired"),
        (json!({"nbf": NOW_S + 31}), "not valid yet"),
        (json!({"nbf": "1"}), "not valid yet"),
        (json!({"sub": " "}), "sub.claim.name"),
    ] {
        let mut connection = Connection::with("OAUTHBEARER");
        let step = connection.bearer(&jwt(header(), changes));
        assert!(cause(&step).contains(reason), "{step:?}");
        assert_eq!(text(&step), r#"{"status":"invalid_token"}"#);
        assert_eq!(response(&connection.token("\x01")).error_code, 58);
    }
}

#[test]
fn a_login_has_the_groups_of_the_configured_claim() {
    let url = "https://example.com/groups";
    for (claim, changes, expected) in [
        ("groups", json!({"groups": ["shop", "Domain Users", "shop"]}), vec!["Domain Users", "shop"]),
        ("groups", json!({"groups": "shop"}), vec!["shop"]),
        ("groups", json!({"groups": []}), vec![]),
        ("access.kafka.roles", json!({"access": {"kafka": {"roles": ["shop"]}}}), vec!["shop"]),
        ("access.kafka.prod.roles", json!({"access": {"kafka": {}, "kafka.prod": {"roles": ["shop"]}}}), vec!["shop"]),
        ("https://a.example.roles", json!({"https://a.example": {"roles": ["shop"]}}), vec!["shop"]),
        (url, json!({"https://example.com/groups": ["shop"]}), vec!["shop"]),
    ] {
        let mut connection = Connection::with_groups_in(claim);
        connection.bearer(&jwt(header(), changes));
        assert_eq!(connection.groups(), Some(expected), "{claim}");
    }

    let mut without_setting = Connection::with("OAUTHBEARER");
    without_setting.bearer(&jwt(header(), json!({"groups": ["shop"]})));
    assert_eq!(without_setting.groups(), None);
}

#[test]
fn a_claim_that_could_hide_a_group_fails_the_login() {
    let too_many = Vec::from_iter((0..257).map(|number| number.to_string()));
    for (realm, reason) in [
        (json!(null), "is missing"),
        (json!({}), "is missing"),
        (json!(["shop"]), "is missing"),
        (json!({"roles": null}), "no list of strings"),
        (json!({"roles": {"shop": true}}), "no list of strings"),
        (json!({"roles": ["shop", 7]}), "no list of strings"),
        (json!({"roles": ["shop", ["guests"]]}), "no list of strings"),
        (json!({"roles": "shop guests"}), "no list of strings"),
        (json!({"roles": "shop,guests"}), "no list of strings"),
        (json!({"roles": too_many}), "exceeds 256 groups"),
    ] {
        let mut connection = Connection::with_groups_in("realm.roles");
        let step = connection.bearer(&jwt(header(), json!({"realm": realm})));
        assert!(cause(&step).contains(reason), "{step:?}");
        assert_eq!(connection.session.login(), None);
    }
}

#[test]
fn a_re_authentication_replaces_the_groups_or_ends_the_session() {
    let mut connection = Connection::with_groups_in("groups");
    connection.bearer(&jwt(header(), json!({"groups": ["shop"]})));
    connection.handshake("OAUTHBEARER");
    connection.bearer(&jwt(header(), json!({"groups": ["guests"]})));
    assert_eq!(connection.groups(), Some(vec!["guests"]));

    connection.uptime_ms = 1000;
    connection.handshake("OAUTHBEARER");
    assert!(cause(&connection.bearer(&jwt(header(), json!({})))).contains("is missing"));
    assert!(!connection.permits(&metadata()));
}

#[test]
fn a_json_web_token_needs_the_signature_of_a_public_key() {
    let login = |jwt: &str| Connection::with("OAUTHBEARER").bearer(jwt);
    let critical = json!({"alg": "EdDSA", "crit": ["x"]});
    for header in [json!({"alg": "none"}), json!({"alg": "HS256", "kid": "shared"}), critical] {
        assert!(cause(&login(&jwt(header, json!({})))).contains("algorithm"));
    }
    let of_ann = jwt(header(), json!({}));
    let of_root = jwt(header(), json!({"sub": "root"}));
    let forged = format!("{}.{}", of_root.rsplit_once('.').unwrap().0, of_ann.rsplit_once('.').unwrap().1);
    assert!(cause(&login(&forged)).contains("signature"));
    assert!(matches!(login(&jwt(json!({"alg": "EdDSA"}), json!({}))), Step::Accept(_)));
}

#[test]
fn an_unknown_key_causes_one_fetch() {
    let mut connection = Connection::with("OAUTHBEARER");
    let jwt = jwt(json!({"alg": "EdDSA", "kid": "two"}), json!({}));
    assert!(matches!(connection.bearer(&jwt), Step::FetchKeys));
    assert!(cause(&connection.bearer(&jwt)).contains("no key"));
}

#[test]
fn a_session_ends_unless_the_client_authenticates_again() {
    let mut connection = Connection::with("PLAIN");
    assert_eq!(response(&connection.token("\0ann\0pencil")).session_lifetime_ms, 5000);
    connection.uptime_ms = 6000;
    connection.handshake("PLAIN");
    assert!(!connection.permits(&metadata()));
    connection.token("\0ann\0pencil");
    // The ordinary handler rejects a handshake within a second after the last one.
    assert!(connection.permits(&frame(&SaslHandshakeRequest::default())));
    connection.uptime_ms = 10_999;
    assert!(connection.permits(&metadata()));
    connection.uptime_ms = 11_000;
    assert!(matches!(connection.send(&metadata()), Step::Expired));
}

#[test]
fn a_re_authentication_keeps_principal_and_mechanism() {
    let renewing = |mechanism| {
        let mut connection = Connection::with("PLAIN");
        connection.token("\0ann\0pencil");
        connection.handshake(mechanism);
        connection
    };
    let error = |mechanism, token| response(&renewing(mechanism).token(token)).error_message.unwrap();
    assert_eq!(
        error("PLAIN", "\0bob\0pencil"),
        "Cannot change principals during re-authentication from User.ann: User.bob"
    );
    assert!(
        error("SCRAM-SHA-256", "\0ann\0pencil").contains("not supported for re-authentication of mechanism 'PLAIN'")
    );
    let mut connection = Connection::with("SCRAM-SHA-256");
    connection.scram("ann", "", "pencil", str::to_owned);
    connection.handshake("SCRAM-SHA-256");
    assert!(cause(&connection.scram("700", ",tokenauth=true", "pencil", str::to_owned)).contains("Cannot change"));
}
