//! Parses `--entity-name` and `--entity-default`. The names belong to the entity types in order.

use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};

use super::entities::Name;

const NAME: &str = "entity_name";
const DEFAULT: &str = "entity_default";

/// The names in the order of the command line, which clap does not keep for separate flags.
#[derive(Debug, Default)]
pub struct EntityNames(pub Vec<Name>);

impl FromArgMatches for EntityNames {
    fn from_arg_matches(matches: &ArgMatches) -> Result<EntityNames, Error> {
        let given = |id: &str| {
            let names = matches.get_many::<String>(id).into_iter().flatten().map(|name| Name::of(name));
            matches.indices_of(id).into_iter().flatten().zip(names).collect::<Vec<_>>()
        };
        let mut names = [given(NAME), given(DEFAULT)].concat();
        names.sort_by_key(|(index, _)| *index);
        Ok(EntityNames(names.into_iter().map(|(_, name)| name).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = EntityNames::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for EntityNames {
    fn augment_args(command: Command) -> Command {
        let name =
            Arg::new(NAME).long("entity-name").value_name("NAME").action(ArgAction::Append).help("Name of the entity");
        // Without a value, the flag means the default entity.
        let default = Arg::new(DEFAULT)
            .long("entity-default")
            .action(ArgAction::Append)
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("")
            .value_parser([""])
            .hide_possible_values(true)
            .help("The default entity of the type");
        command.args([name, default].map(|arg| arg.help_heading("Entity")))
    }

    fn augment_args_for_update(command: Command) -> Command {
        EntityNames::augment_args(command)
    }
}
