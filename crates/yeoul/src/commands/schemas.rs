//! `yeoul schemas`: the everyday tasks in the cluster's schema registry, or in another one with Confluent's API.

use clap::{Args, Subcommand};
use client::Cluster;
use config::closest;
use config::keys::client::DEFAULT_API_TIMEOUT_MS;
use formats::remote::{Client, Error, escaped, subject_path};
use registry::Source;
use serde_json::{Value, json};
use yeoul_tools::connection::{Brokers, Settings, block_on, connect};
use yeoul_tools::schema_registry::RegistryFlag;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::{Print, records, stdout};
use yeoul_tools::terminal::table::{Output, Table};
use yeoul_tools::{EncodingFlag, HELP, SchemaChoice};

const EXAMPLES: &str = "\
  yeoul schemas register orders order.avsc
  yeoul schemas list
  yeoul schemas show orders
  yeoul schemas check orders order.avsc";

const LEVELS: [&str; 7] =
    ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

/// The arguments of `schemas`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct SchemasArgs {
    #[command(subcommand)]
    action: Option<Action>,
    /// A separate registry; USER:PASSWORD@ can precede the host [default: the cluster's]
    #[arg(long, global = true, value_name = "URL")]
    schema_registry: Option<String>,
    /// Output format: text, or one line of JSON
    #[arg(long, global = true, value_enum, value_name = "FORMAT", default_value_t)]
    output: Output,
    #[command(flatten)]
    brokers: Brokers,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the subjects
    #[command(help_template = HELP, before_help = "yeoul schemas list")]
    List,
    /// Print a schema, and name all versions of its subject
    #[command(help_template = HELP, before_help = "yeoul schemas show orders", alias = "describe")]
    Show {
        #[command(flatten)]
        subject: Subject,
        /// The version [default: the latest]
        #[arg(value_name = "VERSION")]
        number: Option<u32>,
    },
    /// Check that a schema is compatible with its subject. Exits with 3 if it is not
    #[command(help_template = HELP, before_help = "yeoul schemas check orders order.avsc")]
    Check(Proposal),
    /// Add a schema to a subject, unless the subject has it
    #[command(help_template = HELP, before_help = "yeoul schemas register orders order.avsc", alias = "add")]
    Register(Proposal),
    /// Show or set the compatibility level of a subject
    #[command(help_template = HELP, before_help = "yeoul schemas compatibility orders FULL")]
    Compatibility {
        #[command(flatten)]
        subject: Subject,
        /// The level to set
        #[arg(value_name = "LEVEL", value_parser = LEVELS, ignore_case = true)]
        new_level: Option<String>,
    },
    /// Delete a subject or one version. Consumers can still decode its records
    #[command(help_template = HELP, before_help = "yeoul schemas delete orders 1 --execute", alias = "remove")]
    Delete {
        #[command(flatten)]
        subject: Subject,
        /// The version [default: all]
        #[arg(value_name = "VERSION")]
        number: Option<u32>,
        /// Delete it [default: only a preview]
        #[arg(long)]
        execute: bool,
    },
}

#[derive(Args, Debug)]
struct Subject {
    /// A topic, which stands for TOPIC-value, or a subject that ends with -value or -key
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    topic: String,
    /// TOPIC is the exact name of a subject
    #[arg(long = "subject")]
    is_exact: bool,
}

impl Subject {
    fn name(&self) -> String {
        let is_exact = self.is_exact || self.topic.ends_with("-value") || self.topic.ends_with("-key");
        if is_exact { self.topic.clone() } else { format!("{}-value", self.topic) }
    }
}

#[derive(Args, Debug)]
struct Proposal {
    #[command(flatten)]
    subject: Subject,
    /// A file with Avro, Protobuf or JSON Schema, or the text of a schema
    schema: String,
    #[command(flatten)]
    encoding: EncodingFlag,
}

impl Proposal {
    fn source(&self) -> Result<Source, Failure> {
        match SchemaChoice::parse(&self.schema, self.encoding.encoding) {
            Ok(SchemaChoice::Text(source)) => Ok(source),
            Ok(_) => Err(Failure::Failed(format!("`{}` is neither a readable file nor a schema.", self.schema))),
            Err(why) => {
                Err(Failure::Failed(format!("`{}` is neither a readable file nor a schema: {why}.", self.schema)))
            }
        }
    }
}

/// Runs the command.
pub fn run(args: &SchemasArgs) -> Result<(), Failure> {
    block_on(async {
        let registry = Registry::connect(args).await?;
        match &args.action {
            None | Some(Action::List) => registry.list().await,
            Some(Action::Show { subject, number }) => registry.show(&subject.name(), *number).await,
            Some(Action::Check(it)) => registry.check(&it.subject.name(), &it.source()?).await,
            Some(Action::Register(it)) => registry.register(&it.subject.name(), &it.source()?).await,
            Some(Action::Compatibility { subject, new_level }) => {
                registry.compatibility(&subject.name(), new_level.as_deref()).await
            }
            Some(Action::Delete { subject, number, execute }) => {
                registry.delete(&subject.name(), *number, *execute).await
            }
        }
    })
}

struct Registry {
    client: Client,
    output: Output,
}

impl Registry {
    async fn connect(args: &SchemasArgs) -> Result<Registry, Failure> {
        let settings = Settings::read(args.brokers.command_config.as_deref(), &[])?;
        let options = settings.client("yeoul-admin", DEFAULT_API_TIMEOUT_MS)?;
        let servers = &args.brokers.bootstrap_server;
        let cluster = match args.schema_registry {
            // A separate registry needs no running broker.
            Some(_) => Cluster::of(&servers.join(","), options).await?,
            None => connect(servers, options).await?,
        };

        let flag = RegistryFlag { schema_registry: args.schema_registry.clone() };
        Ok(Registry { client: flag.client(&settings, &cluster)?, output: args.output })
    }

    async fn call(&self, method: &str, target: &str, body: Option<Value>) -> Result<Value, Failure> {
        self.client.call(method, target, body.map(|it| it.to_string()).as_deref()).await.map_err(Failure::failed)
    }

    async fn subjects(&self) -> Result<Vec<String>, Failure> {
        self.client.call("GET", "/subjects", None).await.map_err(Failure::failed)
    }

    /// Fails for a missing subject. The registry would call each schema compatible with a mistyped name.
    async fn versions(&self, subject: &str) -> Result<Vec<u32>, Failure> {
        match self.client.call("GET", &format!("{}/versions", subject_path(subject)), None).await {
            Err(Error::Unknown(_)) => {
                let subjects = self.subjects().await?;
                let hint = match closest(subject, subjects.iter().map(String::as_str)) {
                    Some(similar) => format!("Did you mean '{}'?", similar.escape_debug()),
                    None => "`yeoul schemas list` lists those that you may see.".to_owned(),
                };
                Err(Failure::Failed(format!("There is no subject `{subject}`. {hint}")))
            }
            versions => versions.map_err(Failure::failed),
        }
    }

    async fn list(&self) -> Result<(), Failure> {
        let mut table = Table::new(&["SUBJECT"]);
        let subjects = self.subjects().await?;
        if subjects.is_empty() && self.output == Output::Text {
            say(format_args!("There are no subjects that you may see. `yeoul schemas register` adds one."));
        }
        for subject in subjects {
            table.add([json!(subject)]);
        }
        Ok(stdout().write_text(table.show(self.output))?)
    }

    async fn show(&self, subject: &str, number: Option<u32>) -> Result<(), Failure> {
        let versions = self.versions(subject).await?;
        let wanted = number.map_or("latest".to_owned(), |number| number.to_string());
        let found = self.call("GET", &format!("{}/versions/{wanted}", subject_path(subject)), None).await?;
        let format = found["schemaType"].as_str().unwrap_or("AVRO");
        let schema = found["schema"].as_str().unwrap_or_default();

        if self.output == Output::Text {
            say(format_args!("{subject}: version {} of {versions:?}, id {}, {format}", found["version"], found["id"]));
            return Ok(records().write_text(format_args!("{}\n", schema.trim_end()))?);
        }
        let json = json!({
            "subject": subject, "version": found["version"], "versions": versions, "id": found["id"],
            "format": format, "schema": schema,
        });
        Ok(stdout().write_lines([json])?)
    }

    async fn check(&self, subject: &str, source: &Source) -> Result<(), Failure> {
        self.versions(subject).await?;
        let target = format!("/compatibility{}/versions?verbose=true", subject_path(subject));
        let verdict =
            self.call("POST", &target, Some(json!({"schema": source.text, "schemaType": source.format}))).await?;
        let is_compatible = verdict["is_compatible"].as_bool() == Some(true);
        let reasons = Vec::from_iter(verdict["messages"].as_array().into_iter().flatten().filter_map(Value::as_str));

        let text = if is_compatible {
            format!("The schema is compatible with `{subject}`.")
        } else {
            format!("The schema is not compatible with `{subject}`:\n  {}", reasons.join("\n  "))
        };
        let printed =
            self.output.print(text, &json!({"subject": subject, "isCompatible": is_compatible, "reasons": reasons}));
        // A closed pipe must not turn an incompatible schema into the exit code 0.
        if is_compatible { Ok(printed?) } else { Err(Failure::NoMatch) }
    }

    async fn register(&self, subject: &str, source: &Source) -> Result<(), Failure> {
        let id = self.client.register(subject, source).await.map_err(Failure::failed)?;
        let text = format!("`{subject}` has this schema with the id {id}.");
        Ok(self.output.print(text, &json!({"subject": subject, "id": id}))?)
    }

    async fn compatibility(&self, subject: &str, new_level: Option<&str>) -> Result<(), Failure> {
        self.versions(subject).await?;
        let path = format!("/config/{}", escaped(subject));
        let config = match new_level {
            Some(level) => self.call("PUT", &path, Some(json!({"compatibility": level.to_uppercase()}))).await?,
            None => self.call("GET", &format!("{path}?defaultToGlobal=true"), None).await?,
        };

        let level = config["compatibility"].as_str().or(config["compatibilityLevel"].as_str());
        let text = format!("The compatibility level of `{subject}` is {}.", level.unwrap_or("unknown"));
        Ok(self.output.print(text, &json!({"subject": subject, "level": level}))?)
    }

    async fn delete(&self, subject: &str, number: Option<u32>, execute: bool) -> Result<(), Failure> {
        let mut versions = self.versions(subject).await?;
        let mut target = subject_path(subject);
        if let Some(number) = number {
            if !versions.contains(&number) {
                return Err(Failure::Failed(format!("`{subject}` has no version {number}, only {versions:?}.")));
            }
            versions = vec![number];
            target = format!("{target}/versions/{number}");
        }

        let selection = format!("the versions {versions:?} of `{subject}` in {}", self.client);
        let text = if execute {
            self.call("DELETE", &target, None).await?;
            format!("Deleted {selection}. Consumers can still decode their records.")
        } else {
            format!("This is a preview. Add --execute to delete {selection}.")
        };
        Ok(self.output.print(text, &json!({"subject": subject, "versions": versions, "executed": execute}))?)
    }
}
