//! The grammar of the topic setting `yeoul.table.columns`.

use std::fmt;

/// A type of Apache Iceberg without nested fields. It displays as its name in Iceberg.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Primitive {
    /// True or false.
    Boolean,
    /// A signed integer of 32 bits.
    Int,
    /// A signed integer of 64 bits.
    Long,
    /// A floating-point number of 64 bits.
    Double,
    /// An exact number: its digits in total, from 1 to 38, and its digits after the point.
    Decimal(u8, u8),
    /// Days since 1970.
    Date,
    /// Microseconds since 1970, without a time zone.
    Timestamp,
    /// Microseconds since 1970 in UTC.
    Timestamptz,
    /// UTF-8.
    String,
    /// Any bytes.
    Binary,
}

impl Primitive {
    /// Parses Iceberg's name of a type, such as `long` or `decimal(18, 2)`.
    pub fn parse(name: &str) -> Option<Primitive> {
        use Primitive::*;
        let Some(("decimal", digits)) = split_argument(name) else {
            let all = [Boolean, Int, Long, Double, Date, Timestamp, Timestamptz, String, Binary];
            return all.into_iter().find(|kind| kind.to_string() == name);
        };

        let (precision, scale) = digits.split_once(',')?;
        let precision = precision.trim().parse().ok()?;
        let scale = scale.trim().parse().ok()?;
        if !(1..=38).contains(&precision) || scale > precision {
            return None;
        }
        Some(Decimal(precision, scale))
    }

    /// Whether it is a date or a timestamp.
    pub fn is_time(self) -> bool {
        matches!(self, Primitive::Date | Primitive::Timestamp | Primitive::Timestamptz)
    }
}

impl fmt::Display for Primitive {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// The units of times, with their nanoseconds.
const UNITS: [(&str, i64); 5] =
    [("days", 86_400_000_000_000), ("s", 1_000_000_000), ("ms", 1_000_000), ("us", 1000), ("ns", 1)];

/// The declared type of a JSON field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Declaration {
    /// The name of the field. The path of a nested field has dots.
    pub path: String,
    /// The type of its column.
    pub kind: Primitive,
    /// The unit of a time that is a number, in nanoseconds.
    pub unit_ns: Option<i64>,
}

impl Declaration {
    /// Parses a list such as `price:decimal(18,2),at:timestamptz(s)`.
    ///
    /// # Errors
    /// A message for INVALID_CONFIG, with the invalid entry and the valid types.
    pub fn parse_list(text: &str) -> Result<Vec<Declaration>, String> {
        // The comma in `decimal(18,2)` separates no entries.
        let mut is_in_brackets = false;
        let entries = text.split(|letter| {
            is_in_brackets = letter == '(' || (is_in_brackets && !matches!(letter, ')' | ':'));
            letter == ',' && !is_in_brackets
        });
        let entries = entries.map(str::trim).filter(|entry| !entry.is_empty());
        entries.map(|entry| Declaration::parse(entry).ok_or_else(|| explain(entry))).collect()
    }

    fn parse(entry: &str) -> Option<Declaration> {
        let (path, name) = entry.rsplit_once(':')?;
        let name = name.trim().to_ascii_lowercase();
        let (name, unit_ns) = match split_argument(&name) {
            None | Some(("decimal", _)) => (name.as_str(), None),
            Some((name, unit)) => (name, Some(UNITS.iter().find(|(known, _)| *known == unit)?.1)),
        };
        let kind = Primitive::parse(name).filter(|kind| !matches!(kind, Primitive::Int | Primitive::Binary))?;
        if unit_ns.is_some() && !kind.is_time() {
            return None;
        }
        Some(Declaration { path: path.trim().to_owned(), kind, unit_ns })
    }
}

/// Splits `NAME(ARGUMENT)`.
fn split_argument(text: &str) -> Option<(&str, &str)> {
    text.strip_suffix(')')?.split_once('(').map(|(name, argument)| (name.trim(), argument.trim()))
}

fn explain(entry: &str) -> String {
    format!(
        "Invalid value {entry} for configuration yeoul.table.columns: Expected NAME:TYPE with one of: boolean, long, double, \
         decimal(P,S) with at most 38 digits, string, date, timestamp, timestamptz. A time can have the unit days, s, ms, us or ns, \
         as in timestamptz(s)"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_ignores_case_but_a_name_keeps_it() {
        let parsed = Declaration::parse_list("Price:DECIMAL(18,2),at:TimestampTZ(MS)").unwrap();
        assert_eq!(parsed, Declaration::parse_list("Price:decimal(18,2),at:timestamptz(ms)").unwrap());
        assert_eq!(parsed[0].path, "Price");
    }

    #[test]
    fn a_comma_in_a_type_does_not_end_its_entry() {
        let parsed = Declaration::parse_list("a:b(:long, c : decimal(18, 2),d:decimal(9,2),e:timestamp(us)").unwrap();
        let shown = Vec::from_iter(parsed.iter().map(|it| format!("{} {} {:?}", it.path, it.kind, it.unit_ns)));
        assert_eq!(
            shown,
            ["a:b( long None", "c decimal(18, 2) None", "d decimal(9, 2) None", "e timestamp Some(1000)"]
        );
    }

    #[test]
    fn the_error_names_the_invalid_entry() {
        for entry in
            ["b", "b:float", "b:int", "b:decimal", "b:decimal(39,0)", "b:decimal(2,3)", "b:long(s)", "b:date(h)"]
        {
            assert!(Declaration::parse_list(&format!("a:long,{entry}")).unwrap_err().contains(&format!(" {entry} ")));
        }
    }
}
