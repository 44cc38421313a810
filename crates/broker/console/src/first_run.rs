//! The first page of a new user: a form for the first message, and programs that connect to this broker.

use authorizer::CLUSTER_NAME;
use config::SecurityProtocol;
use protocol::ErrorCode;

use crate::prelude::*;
use crate::topics::{create_with_defaults, produce_text};

const CONNECT: &str = "/connect";
const FIRST_MESSAGE: &str = "/first-message";
const TOPIC: &str = "greetings";
/// The programs contain this address. The page replaces it.
const ADDRESS: &str = "127.0.0.1:9092";

/// A client library with two short programs.
struct Client {
    language: &'static str,
    library: &'static str,
    producer: &'static str,
    consumer: &'static str,
}

const CLIENTS: [Client; 4] = [
    Client {
        language: "Python",
        library: "pip install confluent-kafka",
        producer: include_str!("../assets/programs/produce.py"),
        consumer: include_str!("../assets/programs/consume.py"),
    },
    Client {
        language: "Java",
        library: "org.apache.kafka:kafka-clients:4.1.0",
        producer: include_str!("../assets/programs/produce.java"),
        consumer: include_str!("../assets/programs/consume.java"),
    },
    Client {
        language: "Go",
        library: "go get github.com/twmb/franz-go/pkg/kgo",
        producer: include_str!("../assets/programs/produce.go"),
        consumer: include_str!("../assets/programs/consume.go"),
    },
    Client {
        language: "JavaScript",
        library: "npm install kafkajs",
        producer: include_str!("../assets/programs/produce.js"),
        consumer: include_str!("../assets/programs/consume.js"),
    },
];

pub(crate) fn routes(routes: &mut Routes) {
    routes.page(CONNECT, connect);
    routes.form(FIRST_MESSAGE, submit);
}

#[derive(Deserialize)]
struct FirstMessage {
    topic: String,
    value: String,
}

async fn submit(cx: Context, message: FirstMessage) -> Result<Response> {
    let topic = message.topic.trim();
    let Err(error) = produce(&cx, topic, &message.value).await else { return Ok(redirect(urls::topic(topic))) };

    let error = if error.field == Some("name") { error.field("topic") } else { error };
    let title = t!(cx, "Produce your first message");
    let body = html! { h1 { (title) } (ui::form_error(Some(&error))) (form(&cx, &message, Some(&error))) };
    Ok(Page::new(Section::Overview, title, body).status(error.status).respond(&cx))
}

/// Creates the topic if necessary, as a Kafka producer would.
async fn produce(cx: &Context, topic: &str, value: &str) -> Result<()> {
    cx.require(Operation::Write, ResourceType::Topic, topic)?;
    let find = || cx.inspector().image().topics.by_name(topic).cloned();

    if find().is_none() {
        // Another client can create the topic at the same time.
        match create_with_defaults(cx, topic).await {
            Err(error) if error.kafka_error != Some(ErrorCode::TopicAlreadyExists) => return Err(error),
            _ => {}
        }
    }

    let unknown = || Error::unavailable(t!(cx, "This broker does not know the new topic yet. Try again."));
    let target = find().ok_or_else(unknown)?;
    produce_text(cx, &target, value.to_owned()).await
}

fn form(cx: &Context, message: &FirstMessage, error: Option<&Error>) -> Html {
    let fields = html! {
        (ui::input(t!(cx, "Topic"), "topic", &message.topic, error).required())
        (ui::input(t!(cx, "Message"), "value", &message.value, error).required().class("grow"))
        button.main { (t!(cx, "Produce message")) }
    };
    ui::post_form(cx, &Url::new(FIRST_MESSAGE), "fields appends", fields)
}

/// Returns the overview of a cluster without topics.
pub(crate) fn welcome(cx: &Context, brokers: usize) -> Page {
    let title = if brokers > 1 { t!(cx, "The cluster is ready") } else { t!(cx, "The broker is ready") };
    let example = FirstMessage { topic: TOPIC.to_owned(), value: "hello".to_owned() };
    let needed =
        [(Operation::Create, ResourceType::Cluster, CLUSTER_NAME), (Operation::Write, ResourceType::Topic, TOPIC)];
    let body = html! {
        (introduction(cx, &title))
        section {
            h2 { (t!(cx, "Produce your first message")) }
            (ui::obstacle(cx, &needed).unwrap_or_else(|| form(cx, &example, None)))
        }
        (programs(cx))
        section {
            h2 { (t!(cx, "Move from Apache Kafka")) }
            p { (t!(cx, "Stop the Kafka broker. Start Yeoul with the same settings and log directory:")) }
            (ui::code(cx, "yeoul server server.properties"))
        }
    };
    Page::new(Section::Overview, title, body).live()
}

async fn connect(cx: Context, _: NoInput) -> Result<Response> {
    let title = t!(cx, "Connect a program");
    let body = html! { (introduction(&cx, &title)) (programs(&cx)) };
    Ok(Page::new(Section::Other, title, body).respond(&cx))
}

fn introduction(cx: &Context, title: &Html) -> Html {
    html! {
        div {
            h1 { (title) }
            p { (t!(cx, "Kafka clients connect to `{address}`.", address = cx.bootstrap_server())) }
            @if cx.clients_need_settings() {
                (missing_settings(cx))
            }
        }
    }
}

fn missing_settings(cx: &Locale) -> Html {
    let text = t!(
        cx,
        "This listener needs TLS or a login. The examples connect only after you add the [client settings](url).",
        url = "#client-settings"
    );
    html! { p { (text) } }
}

/// Returns an example of `client.properties`, or `None` if the listener needs no settings.
fn client_properties(protocol: SecurityProtocol) -> Option<String> {
    const TLS: &str = "\nssl.truststore.type=PEM\nssl.truststore.location=ca.crt";
    const LOGIN: &str = "\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=\
        org.apache.kafka.common.security.scram.ScramLoginModule required username=\"NAME\" password=\"PASSWORD\";";
    match protocol {
        SecurityProtocol::Plaintext => None,
        SecurityProtocol::Ssl => Some(format!("security.protocol=SSL{TLS}")),
        SecurityProtocol::SaslPlaintext => Some(format!("security.protocol=SASL_PLAINTEXT{LOGIN}")),
        SecurityProtocol::SaslSsl => Some(format!("security.protocol=SASL_SSL{TLS}{LOGIN}")),
    }
}

fn client_settings(cx: &Locale, properties: &str) -> Html {
    html! {
        section #client-settings {
            h2 { (t!(cx, "Client settings")) }
            p { (t!(cx, "Adapt this example, and save it as `client.properties`. Java uses the same settings. Other libraries have their own names for them.")) }
            (ui::code(cx, properties))
            p { (t!(cx, "`docs/how-to/secure/security.md` describes client certificates and the other login mechanisms.")) }
        }
    }
}

fn consumer_command(cx: &Context, topic: &str) -> Html {
    Command::on_topic(cx, "consume", topic).flag("--from-beginning").render(cx)
}

fn programs(cx: &Context) -> Html {
    let address = cx.bootstrap_server();
    let program = |text: &str| ui::code(cx, text.trim_end().replace(ADDRESS, &address));
    let steps = |producer: Html, consumer: Html| html! { p { (t!(cx, "Produce")) } (producer) p { (t!(cx, "Consume")) } (consumer) };
    let producer = format!("echo hello | {}", Command::on_topic(cx, "produce", TOPIC));
    let properties = cx.inspector().bootstrap_listener().and_then(|listener| client_properties(listener.protocol));

    html! {
        section {
            h2 { (t!(cx, "Use your own program")) }
            details name="language" open {
                summary { (t!(cx, "Shell")) }
                (steps(ui::code(cx, producer), consumer_command(cx, TOPIC)))
            }
            @for client in CLIENTS {
                details name="language" {
                    summary { (client.language) }
                    p { (t!(cx, "Library")) }
                    (ui::code(cx, client.library))
                    @if properties.is_some() { (missing_settings(cx)) }
                    (steps(program(client.producer), program(client.consumer)))
                }
            }
        }
        @if let Some(properties) = &properties { (client_settings(cx, properties)) }
    }
}

/// Returns the steps after the first message.
pub(crate) fn next_steps(cx: &Context, topic: &str) -> Html {
    html! {
        section {
            h2 { (t!(cx, "Next")) }
            ul.effects {
                li { (t!(cx, "[Connect a program](url) in Python, Java, Go or JavaScript", url = CONNECT)) }
                li { (t!(cx, "Read the messages from a terminal:")) " " (consumer_command(cx, topic)) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_settings_match_the_protocol_of_the_listener() {
        use SecurityProtocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};
        let parts =
            |protocol| client_properties(protocol).map(|text| (text.contains("\nssl."), text.contains("\nsasl.")));
        let expected = [None, Some((true, false)), Some((false, true)), Some((true, true))];
        assert_eq!([Plaintext, Ssl, SaslPlaintext, SaslSsl].map(parts), expected);
    }
}
