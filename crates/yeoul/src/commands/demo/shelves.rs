//! The topic of the console's page `/shop`, in which visitors buy baskets.

use client::NewTopic;
use console::shop::{STOCK, TOPIC};
use protocol::messages::{PutValuesRequest, PutWrite};
use yeoul_tools::terminal::failure::Failure;

use super::trade::connect;

const SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("yeoul.get.enable", "true"), ("yeoul.put.enable", "true")];

/// Creates the topic, and puts the first stock.
pub async fn fill(address: &str) -> Result<(), Failure> {
    let mut cluster = connect(address, "shop").await?;
    let configs = SETTINGS.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    cluster
        .create_topic(&NewTopic { name: TOPIC.to_owned(), partitions: Some(1), configs, ..NewTopic::default() })
        .await?;

    let delivery =
        |(key, addend): (&str, i64)| PutWrite { key: key.to_owned(), is_addition: true, addend, ..PutWrite::default() };
    let request = PutValuesRequest {
        topic: TOPIC.to_owned(),
        writes: STOCK.map(delivery).into(),
        id: Some("first-stock".to_owned()),
        reason: Some("delivery".to_owned()),
    };
    let response = cluster.put_values(&request).await?;
    if response.error_code != 0 {
        return Err(Failure::Failed(response.error_message.unwrap_or_default()));
    }
    Ok(())
}
