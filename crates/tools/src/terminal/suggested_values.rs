//! Values that shell completion suggests for a flag, although the command accepts other values or rejects them with
//! Kafka's message.

use std::ffi::OsStr;

use clap::builder::{PossibleValue, StringValueParser, TypedValueParser};
use clap::{Arg, Command, Error};

/// Accepts any text. Shell completion suggests these values.
#[derive(Clone, Copy, Debug)]
pub struct SuggestedValues(pub &'static [&'static str]);

impl TypedValueParser for SuggestedValues {
    type Value = String;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<String, Error> {
        StringValueParser::new().parse_ref(command, arg, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(self.0.iter().map(PossibleValue::new)))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[arg(long, value_parser = SuggestedValues(&["latest", "earliest"]))]
        time: String,
    }

    #[test]
    fn other_values_are_accepted() {
        assert_eq!(Line::try_parse_from(["line", "--time", "7"]).unwrap().time, "7");
        assert_eq!(SuggestedValues(&["latest"]).possible_values().unwrap().count(), 1);
    }
}
