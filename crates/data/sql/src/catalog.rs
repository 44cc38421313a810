//! Reads the state of a topic's table from the catalog of `yeoul lake`.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use client::http::{Endpoint, Response, Url};
use columns::{Declaration, Layout, Profile, property};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::rows::{OTHER_VALUES, misfit_notice};
use crate::tokens::literal;

/// The catalog answers from its memory, unless it must commit first.
const TIMEOUT: Duration = Duration::from_secs(2);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// The catalog at an address.
#[derive(Clone, Copy)]
pub struct Catalog<'a> {
    /// Without `/v1`.
    pub url: &'a str,
    /// Only for `https://`, which needs it.
    pub login: Option<&'a Login>,
}

/// The way into a catalog with TLS.
pub struct Login {
    /// Has the trusted authorities.
    pub endpoint: Endpoint,
    /// The secret bearer token.
    pub token: String,
}

impl Catalog<'_> {
    /// Returns the catalog at an `http://` address.
    pub fn new(url: &str) -> Catalog<'_> {
        Catalog { url, login: None }
    }

    /// Checks that the catalog answers.
    ///
    /// # Errors
    /// The address is invalid, or there is no successful response within 2 seconds.
    pub async fn check(self) -> io::Result<()> {
        self.get("config", TIMEOUT).await?.success().map(drop)
    }

    /// Returns the last commit of a topic's table, without causing a commit.
    /// `None` unless the lake fills the table from this cluster.
    ///
    /// # Errors
    /// Those of [`Catalog::check`], or the response is not a table.
    /// [`io::ErrorKind::InvalidData`] has the catalog's reason for a refusal.
    pub async fn peek(self, topic: &str, cluster_id: &str) -> io::Result<Option<LakeTable>> {
        Ok(self
            .table("topics", &format!("{topic}?commit=false"), TIMEOUT)
            .await?
            .filter(|table| !table.is_foreign(cluster_id)))
    }

    /// Returns a table as an engine sees it. `None` if it does not exist.
    ///
    /// # Errors
    /// Those of [`Catalog::peek`], with a limit of 30 seconds.
    pub async fn load(self, namespace: &str, name: &str) -> io::Result<Option<LakeTable>> {
        self.table(namespace, name, COMMIT_TIMEOUT).await
    }

    /// Returns the statement that gives DuckDB the tables as `lake.topics.NAME`. It contains the secret token.
    pub fn attach(self) -> String {
        let endpoint = literal(self.url.trim_end_matches('/'));
        let login = self.login.map_or("AUTHORIZATION_TYPE 'none'".into(), |it| format!("TOKEN {}", literal(&it.token)));
        format!("ATTACH 'yeoul' AS lake (TYPE iceberg, ENDPOINT {endpoint}, {login});\n")
    }

    async fn table(self, namespace: &str, name: &str, timeout: Duration) -> io::Result<Option<LakeTable>> {
        #[derive(Deserialize)]
        struct Loaded {
            metadata: LakeTable,
        }

        let response = self.get(&format!("namespaces/{namespace}/tables/{name}"), timeout).await?;
        if response.status == 404 {
            return Ok(None);
        }
        if !response.status.is_success()
            && let Ok(body) = serde_json::from_slice::<serde_json::Value>(&response.body)
            && let Some(reason) = body["error"]["message"].as_str()
        {
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason.replace(char::is_control, " ")));
        }
        Ok(Some(serde_json::from_slice::<Loaded>(&response.success()?)?.metadata))
    }

    async fn get(self, path: &str, timeout: Duration) -> io::Result<Response> {
        let url = Url::parse(&format!("{}/v1/{path}", self.url.trim_end_matches('/')));
        let url = url
            .filter(|url| url.is_https() == self.login.is_some())
            .ok_or_else(|| io::Error::other("the address is not a valid http:// URL"))?;

        let client = self.login.map_or_else(|| Endpoint::new(url.clone()).client, |it| it.endpoint.client.clone());
        let endpoint = Endpoint { url, client, timeout, response_bytes_max: RESPONSE_BYTES_MAX };
        match self.login {
            Some(login) => endpoint.get_as(&format!("Bearer {}", login.token).into()).await,
            None => endpoint.get().await,
        }
    }
}

/// A column that queries cannot use until the lake has rewritten its files.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Widening {
    /// In English, such as `the record at offset 5 of partition 0`.
    pub cause: String,
    /// The number of files that lack the column.
    pub files_left: u64,
}

/// A table of the lake.
#[derive(Deserialize)]
pub struct LakeTable {
    properties: BTreeMap<String, String>,
    #[serde(default)]
    schemas: Vec<serde_json::Value>,
    #[serde(default, rename = "current-schema-id")]
    schema_id: i32,
    /// Whether the profile and the columns omit what may come from schemas outside the topic's subject.
    #[serde(skip)]
    pub hides_foreign_fields: bool,
}

impl LakeTable {
    /// Returns one of the properties in [`columns::property`].
    pub fn property(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(String::as_str)
    }

    fn parsed<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_str(self.property(key)?).ok()
    }

    /// Whether the table contains the topic of another cluster.
    pub fn is_foreign(&self, cluster_id: &str) -> bool {
        self.property(property::CLUSTER_ID).is_some_and(|stored| stored != cluster_id)
    }

    /// Returns the profile of all rows, or `None` before the first commit.
    pub fn profile(&self) -> Option<Profile> {
        let mut profile: Profile = self.parsed(property::PROFILE)?;
        if self.hides_foreign_fields {
            profile.remove_foreign_fields();
        }
        Some(profile)
    }

    /// Returns the columns for the fields of the values, including the hidden columns.
    pub fn layout(&self) -> Layout {
        let declarations = Declaration::parse_list(self.property(property::DECLARATIONS).unwrap_or_default());
        Layout::of(&self.profile().unwrap_or_default(), &declarations.unwrap_or_default())
    }

    /// Returns the name and Iceberg's type of each column for the record's own parts, such as `_key`.
    pub fn own_columns(&self) -> Vec<(&str, &str)> {
        let schema = self.schemas.iter().find(|schema| schema["schema-id"] == self.schema_id);
        let fields = schema.and_then(|schema| schema["fields"].as_array()).into_iter().flatten();
        let all = fields.filter_map(|field| {
            let kind = &field["type"];
            field["name"].as_str().zip(kind.as_str().or(kind["type"].as_str()))
        });
        all.filter(|(name, _)| columns::is_reserved(name) && !name.starts_with(columns::HIDDEN_PREFIX)).collect()
    }

    /// Returns a property that is a number, or 0 without it.
    pub fn count(&self, key: &str) -> u64 {
        self.parsed(key).unwrap_or(0)
    }

    /// Returns the number of values that did not fit, by the path of their column.
    pub fn misfits(&self) -> BTreeMap<String, u64> {
        if self.hides_foreign_fields {
            return BTreeMap::new();
        }
        self.parsed(property::MISFITS).unwrap_or_default()
    }

    /// Returns the hidden columns by their names.
    pub fn widenings(&self) -> BTreeMap<String, Widening> {
        self.parsed(property::WIDENING).unwrap_or_default()
    }

    /// Returns the lasting reasons why the rows differ from the topic.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings: Vec<String> = self.parsed(property::WARNINGS).unwrap_or_default();
        if self.hides_foreign_fields {
            warnings.retain(|warning| !warning.starts_with(property::COLUMN_WARNING_PREFIX));
        }
        warnings
    }

    /// Returns a sentence for each reason why a query of a topic's table lacks rows or values.
    pub fn notices(&self, topic: &str) -> Vec<String> {
        let mut notices = Vec::new();
        if let Some(why) = self.property(property::INCOMPLETE_REASON) {
            notices.push(format!("it can lack records, because {why}"));
        }
        let count = self.count(property::ERROR_ROWS);
        if count > 0 {
            notices.push(format!(
                "it lacks {count} of the records, which were unreadable. lake.topics.{topic}.errors has them"
            ));
        }
        if self.count(property::RAW_ROWS) > 0 {
            notices.push(OTHER_VALUES.to_owned());
        }
        for (name, Widening { cause, files_left }) in self.widenings() {
            notices.push(format!(
                "the column `{name}` is unavailable while it widens, because of {cause}. Files left: {files_left}"
            ));
        }

        notices.extend(self.warnings());
        notices.extend(self.misfits().iter().map(misfit_notice));
        notices.extend(self.layout().warnings());
        notices
    }
}
