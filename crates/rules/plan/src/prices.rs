//! The table of prices.

use std::collections::BTreeSet;

use config::table::{self, Row};

/// The prices that the program contains, in the format of [`Prices::parse`].
pub const BUILT_IN_PRICES: &str = include_str!("../prices.tsv");
/// The region with the most complete prices.
pub const DEFAULT_REGION: &str = "us-east-1";

const COLUMNS: [&str; 8] = ["item", "provider", "region", "unit", "price", "currency", "date", "source"];
const REGION_NAMES: [(&str, &str); 2] = [("seoul", "ap-northeast-2"), ("virginia", DEFAULT_REGION)];
/// A price with this region applies wherever the table has no other.
const ANY_REGION: &str = "any";

/// A row of the table.
#[derive(Clone, Debug, PartialEq)]
pub struct Price {
    /// The name of the product, such as `disk.gp3`.
    pub item: String,
    /// `aws`, `aws-msk` or `on-premises`. The model ignores other providers.
    pub provider: String,
    /// The provider's name of the region, or `any`.
    pub region: String,
    /// The quantity that the price buys, such as `GiB-month`.
    pub unit: String,
    /// US dollars.
    pub dollars: f64,
    /// When the price was valid: `2026-12-26`, a prefix of such a date, or `unknown`.
    pub date: String,
    /// The origin of the price. It begins with `assumption` for a guess.
    pub source: String,
}

impl Price {
    /// Whether the price is a guess.
    pub fn is_assumption(&self) -> bool {
        self.source.to_lowercase().starts_with("assumption")
    }

    /// Returns the unit without the description of the product, which follows a colon.
    pub fn measure(&self) -> &str {
        self.unit.split(':').next().unwrap_or_default()
    }

    /// Whether the price is older than a year, or has no date. `today` has the form `2026-12-26`.
    pub fn is_old(&self, today: &str) -> bool {
        let next_year = |(year, rest): (&str, &str)| Some(format!("{:04}{rest}", year.parse::<u16>().ok()? + 1));
        // A spreadsheet can turn a date into a number such as 45718.
        let parts = self.date.split_at_checked(4).filter(|(_, rest)| rest.is_empty() || rest.starts_with('-'));
        parts.and_then(next_year).is_none_or(|expiry| expiry.as_str() < today)
    }

    fn parse(row: &Row) -> Result<Price, String> {
        let cells: Vec<&str> = row.cells.iter().map(String::as_str).collect();
        let [item, provider, region, unit, price, currency, date, source] = cells[..] else {
            return Err(format!("expected {} columns with tabs between them, found {}", COLUMNS.len(), cells.len()));
        };
        if let Some(empty) = cells.iter().position(|cell| cell.is_empty()) {
            return Err(format!("the column `{}` is empty", COLUMNS[empty]));
        }
        if currency != "USD" {
            return Err(format!("the currency is {currency}. Convert the price to USD"));
        }

        let dollars = price.parse().ok().filter(|dollars| (0.0..=1e9).contains(dollars));
        let dollars = dollars.ok_or_else(|| format!("the price `{price}` is not a number from 0 to 1000000000"))?;
        let [item, provider, region, unit, date, source] =
            [item, provider, region_code(region), unit, date, source].map(str::to_owned);
        Ok(Price { item, provider, region, unit, dollars, date, source })
    }
}

/// All prices.
#[derive(Clone, Debug, Default)]
pub struct Prices(Vec<Price>);

impl Prices {
    /// Returns the table of [`BUILT_IN_PRICES`].
    pub fn built_in() -> Prices {
        Prices::read(BUILT_IN_PRICES, &Prices::default()).expect("the tests read the built-in prices")
    }

    /// Reads a line of titles and a line for each price, with tabs between the columns. Skips empty lines, comments
    /// that begin with `#`, and items that begin with `reference.`, which only explain assumptions.
    ///
    /// # Errors
    /// Names the first line that is incomplete, repeats an item, or has another currency or unit than the model
    /// expects.
    pub fn parse(text: &str) -> Result<Prices, String> {
        Prices::read(text, &Prices::built_in())
    }

    fn read(text: &str, known: &Prices) -> Result<Prices, String> {
        let is_comment = |row: &Row| row.cells[0].starts_with('#') || row.cells[0].starts_with("reference.");
        let mut rows = table::rows(text.as_bytes(), b'\t').filter(|row| !row.as_ref().is_ok_and(is_comment));
        let titles = rows.next().ok_or("the file is empty")??;
        if titles.cells != COLUMNS {
            return Err(titles.error(&format!("expected these titles, with tabs between them: {}", COLUMNS.join(" "))));
        }

        let mut prices = Prices::default();
        for row in rows {
            let row = row?;
            Price::parse(&row).and_then(|price| prices.add(price, known)).map_err(|reason| row.error(&reason))?;
        }
        Ok(prices)
    }

    fn add(&mut self, price: Price, known: &Prices) -> Result<(), String> {
        if self.find(&price.provider, &price.region, &price.item).is_some() {
            return Err(format!("{} already has a price in the region {}", price.item, price.region));
        }

        let model = known.0.iter().find(|model| model.item == price.item && model.provider == price.provider);
        if let Some(model) = model.filter(|model| model.measure() != price.measure()) {
            return Err(format!("the unit of {} must be `{}`. Convert the price", price.item, model.measure()));
        }
        self.0.push(price);
        Ok(())
    }

    fn find(&self, provider: &str, region: &str, item: &str) -> Option<&Price> {
        self.0.iter().find(|price| price.item == item && price.provider == provider && price.region == region)
    }

    /// Returns the regions of AWS that have a price, and always the default region.
    pub fn regions(&self) -> BTreeSet<&str> {
        let in_cloud = self.0.iter().filter(|price| price.provider.starts_with("aws") && price.region != ANY_REGION);
        in_cloud.map(|price| price.region.as_str()).chain([DEFAULT_REGION]).collect()
    }

    /// Returns the prices of one of [`Prices::regions`], or of `seoul` or `virginia`.
    pub fn market(&self, region: &str) -> Option<Market<'_>> {
        let wanted = region_code(region);
        let region = self.regions().into_iter().find(|region| region.eq_ignore_ascii_case(wanted))?;
        Some(Market { prices: self, region })
    }
}

/// Returns the provider's name of a region that may be named after its place.
fn region_code(region: &str) -> &str {
    REGION_NAMES.iter().find(|(name, _)| name.eq_ignore_ascii_case(region)).map_or(region, |(_, code)| code)
}

/// The prices of a region.
#[derive(Clone, Copy, Debug)]
pub struct Market<'a> {
    prices: &'a Prices,
    /// AWS's name of the region.
    pub region: &'a str,
}

impl<'a> Market<'a> {
    pub(crate) fn price(&self, provider: &str, item: &str) -> Option<&'a Price> {
        self.prices.find(provider, self.region, item).or_else(|| self.prices.find(provider, ANY_REGION, item))
    }
}
