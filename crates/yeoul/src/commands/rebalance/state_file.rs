//! The file in which a run notes its changes before it makes them, so that another run can undo them after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use protocol::TopicPartition;
use serde::{Deserialize, Serialize};
use yeoul_tools::terminal::failure::Failure;

use super::throttles::{Resource, Values};
use crate::commands::server::default_data;

const NAME: &str = "state.json";

/// The changes of unfinished runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// The partitions that the runs are moving.
    pub moves: BTreeSet<TopicPartition>,
    /// The throttle settings before the first run changed them.
    pub originals: BTreeMap<Resource, Values>,
}

/// The JSON of a [`State`], in which keys must be strings.
#[derive(Default, Deserialize, Serialize)]
struct Stored {
    /// Each entry is a topic's name and a partition number.
    moves: Vec<(String, i32)>,
    originals: Vec<(Resource, Values)>,
}

/// The state for one cluster. Its directory is locked until the process ends.
#[derive(Debug)]
pub struct StateFile {
    path: PathBuf,
    directory: File,
    state: State,
}

impl StateFile {
    /// Reads the state of a cluster. Fails if another run uses it.
    pub fn open(root: Option<&Path>, cluster_id: &str) -> Result<StateFile, Failure> {
        let default = || Some(default_data().ok()?.with_file_name("yeoul-rebalance"));
        let root = root.map(Path::to_owned).or_else(default);
        let root = root.ok_or_else(|| Failure::failed("cannot find the home directory: set --state-dir"))?;
        let folder = root.join(cluster_id.replace(['/', '.'], "_"));

        let directory = fs::create_dir_all(&folder).and_then(|()| File::open(&folder));
        let directory = directory.map_err(|error| unusable(&folder, &error))?;
        directory.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                Failure::failed("another `yeoul rebalance` is changing this cluster. Stop it first")
            }
            TryLockError::Error(error) => unusable(&folder, &error),
        })?;

        let path = folder.join(NAME);
        let state = read(&path).map_err(|error| unusable(&path, &error))?;
        Ok(StateFile { path, directory, state })
    }

    /// Returns the contents.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Replaces the contents atomically and durably.
    pub fn save(&mut self, state: State) -> Result<(), Failure> {
        if state != self.state {
            self.write(state.clone()).map_err(|error| unusable(&self.path, &error))?;
            self.state = state;
        }
        Ok(())
    }

    fn write(&self, State { moves, originals }: State) -> io::Result<()> {
        let moves = moves.iter().map(|it| (it.topic.to_string(), it.partition)).collect();
        let temporary = self.path.with_extension("tmp");
        let mut file = File::create(&temporary)?;
        file.write_all(&serde_json::to_vec(&Stored { moves, originals: originals.into_iter().collect() })?)?;
        file.sync_all()?;
        fs::rename(temporary, &self.path)?;
        self.directory.sync_all()
    }
}

fn read(path: &Path) -> io::Result<State> {
    let Stored { moves, originals } = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Stored::default(),
        bytes => serde_json::from_slice(&bytes?)?,
    };
    let moves = moves.into_iter().map(|(topic, partition)| TopicPartition::new(topic, partition)).collect();
    Ok(State { moves, originals: originals.into_iter().collect() })
}

fn unusable(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format_args!("cannot use {}: {error}. Choose another directory with --state-dir", path.display()))
}
