//! `yeoul delegation-tokens`: creates, renews, expires and describes delegation tokens. Replaces
//! `kafka-delegation-tokens`.

use std::io::Write;

use chrono::{DateTime, Local};
use clap::Args;
use client::{ClientError, Cluster, DelegationToken};
use data_encoding::BASE64;
use protocol::{ErrorCode, Principal, Secret};
use serde_json::json;
use text::escaped;

use super::HELP;
use crate::connection::{Brokers, block_on};
use crate::terminal::failure::Failure;
use crate::terminal::output::{Print, stdout};
use crate::terminal::progress::waiting;
use crate::terminal::table::{Form, Output, Table};

const EXAMPLES: &str = "\
  yeoul delegation-tokens --bootstrap-server 127.0.0.1:9092 --command-config client.properties --create --max-life-time-period -1
  yeoul delegation-tokens --bootstrap-server 127.0.0.1:9092 --command-config client.properties --describe --owner-principal User:alice
  yeoul delegation-tokens --bootstrap-server 127.0.0.1:9092 --command-config client.properties --renew --renew-time-period -1 --hmac HMAC
  yeoul delegation-tokens --bootstrap-server 127.0.0.1:9092 --command-config client.properties --expire --expiry-time-period -1 --hmac HMAC";

const LIFETIME: &str = "max-life-time-period";
const RENEW_PERIOD: &str = "renew-time-period";
const EXPIRY_PERIOD: &str = "expiry-time-period";
const OWNER: &str = "owner-principal";
const RENEWER: &str = "renewer-principal";
/// Each action, the flags that it requires, and the flags that it rejects.
const ACTIONS: [(&str, &[&str], &[&str]); 4] = [
    ("create", &[LIFETIME], &["hmac", RENEW_PERIOD, EXPIRY_PERIOD]),
    ("renew", &["hmac", RENEW_PERIOD], &[RENEWER, LIFETIME, EXPIRY_PERIOD, OWNER]),
    ("expire", &["hmac", EXPIRY_PERIOD], &[LIFETIME, RENEW_PERIOD, OWNER]),
    ("describe", &[], &[RENEW_PERIOD, LIFETIME, "hmac", EXPIRY_PERIOD]),
];
/// The titles and widths of the columns in Kafka's text.
const COLUMNS: [(&str, usize); 8] = [
    ("TOKENID", 15),
    ("HMAC", 30),
    ("OWNER", 15),
    ("REQUESTER", 15),
    ("RENEWERS", 25),
    ("ISSUEDATE", 15),
    ("EXPIRYDATE", 15),
    ("MAXDATE", 15),
];

/// The arguments of `delegation-tokens`.
#[derive(Args, Debug, Default)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct DelegationTokensArgs {
    #[command(flatten)]
    brokers: Brokers,
    /// Create a token
    #[arg(long)]
    create: bool,
    /// Extend the validity of a token
    #[arg(long)]
    renew: bool,
    /// Let a token expire
    #[arg(long)]
    expire: bool,
    /// Show the tokens that you may see
    #[arg(long)]
    describe: bool,
    /// Owner of the new token; with --describe, an owner, requester or renewer to search for
    #[arg(long, value_name = "TYPE:NAME", value_parser = principal)]
    owner_principal: Vec<Principal>,
    /// Principal that may renew and expire the new token
    #[arg(long, value_name = "TYPE:NAME", value_parser = principal)]
    renewer_principal: Vec<Principal>,
    /// Lifetime of the new token including renewals; -1 for delegation.token.max.lifetime.ms
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    max_life_time_period: Option<i64>,
    /// Validity from now; -1 for delegation.token.expiry.time.ms
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    renew_time_period: Option<i64>,
    /// Time until the token expires; -1 removes it at once
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    expiry_time_period: Option<i64>,
    /// HMAC of the token, in Base64
    #[arg(long)]
    hmac: Option<String>,
    #[command(flatten)]
    form: Form,
}

fn principal(text: &str) -> Result<Principal, String> {
    Principal::parse(text.trim())
        .ok_or_else(|| format!("expected a string in format principalType:principalName but got {text}"))
}

/// Runs the selected action and prints its result.
pub fn run(args: &DelegationTokensArgs) -> Result<(), Failure> {
    args.check()?;
    block_on(async {
        let mut cluster = args.brokers.connect().await?;
        if args.create {
            args.create(&mut cluster).await
        } else if args.describe {
            args.describe(&mut cluster).await
        } else {
            args.change_expiry(&mut cluster).await
        }
    })
}

impl DelegationTokensArgs {
    fn has(&self, flag: &str) -> bool {
        let flags = [
            ("bootstrap-server", !self.brokers.bootstrap_server.is_empty()),
            ("command-config", self.brokers.command_config.is_some()),
            ("create", self.create),
            ("renew", self.renew),
            ("expire", self.expire),
            ("describe", self.describe),
            (OWNER, !self.owner_principal.is_empty()),
            (RENEWER, !self.renewer_principal.is_empty()),
            (LIFETIME, self.max_life_time_period.is_some()),
            (RENEW_PERIOD, self.renew_time_period.is_some()),
            (EXPIRY_PERIOD, self.expiry_time_period.is_some()),
            ("hmac", self.hmac.is_some()),
        ];
        flags.contains(&(flag, true))
    }

    /// Rejects invalid combinations of flags with Kafka's messages.
    fn check(&self) -> Result<(), Failure> {
        let selected: Vec<_> = ACTIONS.iter().filter(|(action, ..)| self.has(action)).collect();
        let [(action, required, rejected)] = selected[..] else {
            let message = "Command must include exactly one action: --create, --renew, --expire or --describe";
            return Err(Failure::Usage(message.to_owned()));
        };

        if let Some(flag) = ["bootstrap-server", "command-config"].iter().chain(*required).find(|flag| !self.has(flag))
        {
            return Err(Failure::Usage(format!("Missing required argument \"[{flag}]\"")));
        }
        match rejected.iter().find(|flag| self.has(flag)) {
            Some(flag) => Err(Failure::Usage(format!("Option \"[{action}]\" can't be used with option \"[{flag}]\""))),
            None => Ok(()),
        }
    }

    async fn create(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        let renewers = &self.renewer_principal;
        let lifetime_ms = self.max_life_time_period.unwrap_or(-1);
        let listed = list(renewers);
        self.form
            .remark(format!("Calling create token operation with renewers :{listed} , {LIFETIME} :{lifetime_ms}"))?;

        let creation = cluster.create_delegation_token(self.owner_principal.first(), renewers, lifetime_ms);
        let token = waiting("creating the token", creation).await.map_err(explained)?;
        self.print(&format!("Created delegation token with tokenId : {}\n", token.id), &[token])
    }

    async fn describe(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        let owners = if self.owner_principal.is_empty() { None } else { Some(&self.owner_principal[..]) };
        let whose = owners.map_or("current user.".to_owned(), |owners| format!("owners: {}", list(owners)));
        self.form.remark(format!("Calling describe token operation for {whose}"))?;

        let tokens =
            waiting("describing tokens", cluster.describe_delegation_tokens(owners)).await.map_err(explained)?;
        self.print(&format!("Total number of tokens : {}", tokens.len()), &tokens)
    }

    async fn change_expiry(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        let text = self.hmac.as_deref().unwrap_or_default();
        let action = if self.renew { "renew" } else { "expire" };
        let period_ms = self.renew_time_period.or(self.expiry_time_period).unwrap_or(-1);

        // Kafka's tool repeats the HMAC. With JSON, the line would put that secret into the logs of standard error.
        if self.form.output == Output::Text {
            self.form.remark(format!(
                "Calling {action} token operation with hmac :{text} , {action}-time-period :{period_ms}"
            ))?;
        }

        let invalid = |_| Failure::failed("--hmac is not Base64: copy the column HMAC of --describe");
        let hmac = Secret::from(BASE64.decode(text.as_bytes()).map_err(invalid)?);
        let changed = if self.renew {
            waiting("renewing the token", cluster.renew_delegation_token(&hmac, period_ms)).await
        } else {
            waiting("expiring the token", cluster.expire_delegation_token(&hmac, period_ms)).await
        };
        let expiry_ms = changed.map_err(explained)?;

        let shown = match self.form.output {
            Output::Text => format!("Completed {action} operation. New expiry date : {}", date(expiry_ms)),
            Output::Json => json!([{ "expiryTimestamp": expiry_ms }]).to_string(),
        };
        Ok(writeln!(stdout(), "{shown}")?)
    }

    fn print(&self, heading: &str, tokens: &[DelegationToken]) -> Result<(), Failure> {
        let shown = match self.form.output {
            Output::Text => format!("{heading}{}", text(tokens)),
            Output::Json => table(tokens).show(Output::Json),
        };
        Ok(stdout().write_text(shown)?)
    }
}

/// Adds the remedy, because the responses have no message.
fn explained(error: ClientError) -> Failure {
    let remedy = match error.code() {
        Some(ErrorCode::DelegationTokenAuthDisabled) => "Set the same delegation.token.secret.key on all nodes",
        Some(ErrorCode::DelegationTokenRequestNotAllowed) => {
            "Log in with a password, a certificate or OAuth without groups"
        }
        Some(ErrorCode::DelegationTokenOwnerMismatch) => {
            "Only its owner and its renewers can change it. To block the token, deny its owner all operations with `yeoul acls`"
        }
        _ => return error.into(),
    };
    Failure::failed(format_args!("{error}. {remedy}"))
}

fn list(principals: &[Principal]) -> String {
    format!("[{}]", principals.iter().map(Principal::as_str).collect::<Vec<_>>().join(", "))
}

/// Formats a time in the local time zone, to the minute.
fn date(ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(ms).map(|time| time.with_timezone(&Local));
    time.map_or_else(|| ms.to_string(), |time| time.format("%Y-%m-%dT%H:%M").to_string())
}

/// Returns Kafka's table, which has an empty line before each row.
fn text(tokens: &[DelegationToken]) -> String {
    let rows = tokens.iter().map(|token| {
        let hmac = BASE64.encode(token.hmac.expose());
        let renewers = list(&token.renewers);
        let [issued, expiry, expiry_max] = [token.issued_ms, token.expiry_ms, token.expiry_max_ms].map(date);
        [
            token.id.clone(),
            hmac,
            token.owner.to_string(),
            token.requester.to_string(),
            renewers,
            issued,
            expiry,
            expiry_max,
        ]
    });

    let line = |cells: [String; 8]| {
        let padded: Vec<_> = cells.iter().zip(COLUMNS).map(|(cell, (_, width))| format!("{cell:width$}")).collect();
        format!("\n{}\n", escaped(&padded.join(" ")))
    };
    [COLUMNS.map(|(title, _)| title.to_owned())].into_iter().chain(rows).map(line).collect()
}

fn table(tokens: &[DelegationToken]) -> Table {
    let mut table = Table::new(&[
        "TokenId",
        "Hmac",
        "Owner",
        "Requester",
        "Renewers",
        "IssueTimestamp",
        "ExpiryTimestamp",
        "MaxTimestamp",
    ]);
    for token in tokens {
        table.add([
            json!(token.id),
            json!(BASE64.encode(token.hmac.expose())),
            json!(token.owner.as_str()),
            json!(token.requester.as_str()),
            token.renewers.iter().map(Principal::as_str).collect(),
            json!(token.issued_ms),
            json!(token.expiry_ms),
            json!(token.expiry_max_ms),
        ]);
    }
    table
}
