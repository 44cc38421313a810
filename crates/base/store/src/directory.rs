//! A directory as a store.
//!
//! A network file system can hang for ever. So each call has its own thread: it takes none of the runtime's blocking
//! threads, and the process can exit without it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::throttled::DirectFile;
use crate::{Access, ListedObject, Store, StoreError, Upload, async_trait, relative, within};

/// The limit for uploads, and the limit for all other calls.
const THREADS_MAX: usize = 64;
/// Each group of deletions has its own timeout.
const DELETIONS_MAX: usize = 64;

pub(crate) struct Directory {
    root: Arc<Root>,
    calls: Arc<Semaphore>,
    uploads: Arc<Semaphore>,
    access: Access,
}

type Outcome<T> = oneshot::Receiver<Result<T, StoreError>>;

impl Directory {
    pub(crate) fn new(path: &str, access: Access) -> Result<Directory, StoreError> {
        // `bucket/prefix` and `file://mnt/tier` are mistakes, and the working directory seldom outlives a container.
        if access == Access::Write && Path::new(path).is_relative() {
            return Err(StoreError::Invalid("its URL is a relative path. Use file:///DIRECTORY or s3://BUCKET".into()));
        }

        let path = std::path::absolute(path).map_err(|why| StoreError::Invalid(why.to_string()))?;
        let root = Arc::new(Root { path, must_exist: AtomicBool::new(access == Access::Read) });
        let [calls, uploads] = [THREADS_MAX; 2].map(|threads| Arc::new(Semaphore::new(threads)));
        Ok(Directory { root, calls, uploads, access })
    }

    /// Starts `work` with the path of `key`, when a thread is free.
    async fn start<T: Send + 'static>(
        &self,
        threads: &Arc<Semaphore>,
        key: &str,
        work: impl FnOnce(&Root, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<Outcome<T>, StoreError> {
        let root = self.root.clone();
        let path = self.path(key)?;
        let permit = within(key, 0, threads.clone().acquire_owned()).await?;

        let (sender, outcome) = oneshot::channel();
        let run = move || {
            let result = root.check_not_vanished().and_then(|()| work(&root, &path));
            let _ = sender.send(result.map_err(|why| StoreError::Failed(format!("`{}`: {why}", path.display()))));
            drop(permit);
        };

        let started = std::thread::Builder::new().name("store".into()).spawn(run);
        started.map_err(|why| StoreError::Failed(format!("cannot start a thread: {why}")))?;
        Ok(outcome)
    }

    async fn call<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Root, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let mut outcome = self.start(&self.calls, key, work).await?;
        wait(key, 0, &mut outcome).await
    }

    fn path(&self, key: &str) -> Result<PathBuf, StoreError> {
        Ok(self.root.path.join(relative(key)?.as_ref()))
    }

    async fn read(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        let content = self.call(key, |_, path| if_found(read(path, range))).await?;
        content.ok_or_else(|| StoreError::NotFound(key.into()))
    }
}

async fn wait<T>(key: &str, bytes: usize, outcome: &mut Outcome<T>) -> Result<T, StoreError> {
    within(key, bytes, outcome).await?.map_err(|_| StoreError::Failed("its thread has ended".into()))?
}

#[async_trait]
impl Store for Directory {
    async fn get(&self, key: &str) -> Result<Bytes, StoreError> {
        self.read(key, None).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.read(key, Some(range)).await
    }

    async fn put(&self, key: &str, content: Bytes) -> Result<(), StoreError> {
        self.put_parts(key, vec![content]).await
    }

    async fn put_parts(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        let mut upload = self.upload(key).await?;
        for part in parts {
            upload.write(part).await?;
        }
        upload.finish().await
    }

    async fn upload(&self, key: &str) -> Result<Box<dyn Upload>, StoreError> {
        self.access.check_write()?;
        let (steps, received) = mpsc::channel(1);
        let outcome = self.start(&self.uploads, key, |root, path| root.write(path, received)).await?;
        Ok(Box::new(FileUpload { key: key.into(), steps, outcome, part_bytes_max: 0 }))
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, StoreError> {
        let mut folders = vec![String::from(relative(prefix)?)];
        let mut listed = Vec::new();
        while let Some(folder) = folders.pop() {
            for (name, bytes) in self.call(&folder, |_, path| entries(path)).await? {
                let key = key_in(&folder, name);
                match bytes {
                    Some(bytes) => listed.push(ListedObject { key, bytes }),
                    None => folders.push(key),
                }
            }
        }
        listed.sort();
        Ok(listed)
    }

    async fn files(&self, prefix: &str) -> Result<Vec<ListedObject>, StoreError> {
        let folder = String::from(relative(prefix)?);
        let entries = self.call(&folder, |_, path| entries(path)).await?.into_iter();
        Ok(entries
            .filter_map(|(name, bytes)| Some(ListedObject { key: key_in(&folder, name), bytes: bytes? }))
            .collect())
    }

    async fn folders(&self, prefix: &str) -> Result<Vec<String>, StoreError> {
        let entries = self.call(prefix, |_, path| entries(path)).await?;
        Ok(entries.into_iter().filter(|(_, bytes)| bytes.is_none()).map(|(name, _)| name).collect())
    }

    async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        self.access.check_write()?;
        for keys in keys.chunks(DELETIONS_MAX) {
            let paths = keys.iter().map(|key| self.path(key)).collect::<Result<Vec<_>, _>>()?;
            self.call(&keys[0], move |root, _| root.delete(&paths)).await?;
        }
        Ok(())
    }

    async fn keeps_versions(&self) -> Result<bool, StoreError> {
        Ok(false)
    }
}

enum Step {
    Write(Bytes),
    Finish,
}

struct FileUpload {
    key: String,
    steps: mpsc::Sender<Step>,
    outcome: Outcome<()>,
    part_bytes_max: usize,
}

impl FileUpload {
    async fn send(&mut self, step: Step) -> Result<(), StoreError> {
        match within(&self.key, self.part_bytes_max, self.steps.send(step)).await? {
            Ok(()) => Ok(()),
            // The thread has ended, and its outcome has the cause.
            Err(_) => {
                let mut outcome = std::mem::replace(&mut self.outcome, oneshot::channel().1);
                wait(&self.key, 0, &mut outcome).await
            }
        }
    }
}

#[async_trait]
impl Upload for FileUpload {
    async fn write(&mut self, part: Bytes) -> Result<(), StoreError> {
        self.part_bytes_max = self.part_bytes_max.max(part.len());
        self.send(Step::Write(part)).await
    }

    async fn finish(mut self: Box<Self>) -> Result<(), StoreError> {
        self.send(Step::Finish).await?;
        wait(&self.key, self.part_bytes_max, &mut self.outcome).await
    }
}

/// The directory itself. All methods block.
struct Root {
    path: PathBuf,
    /// A directory that disappears is an outage, not an empty store. A new one in its place would split the objects.
    must_exist: AtomicBool,
}

impl Root {
    /// Fails if the directory is missing although it must exist. Once it is there, it must stay.
    fn check_not_vanished(&self) -> io::Result<()> {
        let must_exist = self.must_exist.load(Ordering::Acquire);
        match if_found(fs::metadata(&self.path))? {
            Some(_) => self.must_exist.store(true, Ordering::Release),
            None if must_exist => return Err(io::Error::other("the store's directory is missing")),
            None => {}
        }
        Ok(())
    }

    fn write(&self, path: &Path, mut steps: mpsc::Receiver<Step>) -> io::Result<()> {
        // A deletion can remove the new folder while it is still empty.
        let mut file = DirectFile::create(path).or_else(|_| DirectFile::create(path))?;
        self.check_not_vanished()?;

        loop {
            match steps.blocking_recv() {
                Some(Step::Write(part)) => file.write(&part)?,
                Some(Step::Finish) if !steps.is_closed() => break,
                // The caller has dropped the upload.
                _ => return Ok(()),
            }
        }

        file.finish()?;
        // The higher folders can be new too. The broker may lack the permission to open those above the store.
        if let Some(parent) = self.path.parent() {
            let _ = sync_folder(parent);
        }
        for folder in path.ancestors().skip(3).take_while(|folder| folder.starts_with(&self.path)) {
            sync_folder(folder)?;
        }
        Ok(())
    }

    fn delete(&self, paths: &[PathBuf]) -> io::Result<()> {
        for path in paths.iter() {
            if_found(fs::remove_file(path))?;
        }

        for folder in paths.iter().filter_map(|path| path.parent()).collect::<BTreeSet<_>>() {
            if_found(sync_folder(folder))?;
            // A bucket has no empty folders. The first folder with content ends this.
            let _ = folder.ancestors().take_while(|folder| *folder != self.path).try_for_each(fs::remove_dir);
        }
        Ok(())
    }
}

fn key_in(folder: &str, name: String) -> String {
    if folder.is_empty() { name } else { format!("{folder}/{name}") }
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

fn read(path: &Path, range: Option<Range<u64>>) -> io::Result<Bytes> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    let Range { start, end } = range.unwrap_or(0..size);
    let bytes = end.saturating_sub(start);

    let mut content = Vec::new();
    content.try_reserve_exact(bytes.min(size) as usize)?;
    file.seek(SeekFrom::Start(start))?;
    if (file.take(bytes).read_to_end(&mut content)? as u64) < bytes {
        return Err(io::Error::other(format!("it has less than {end} bytes")));
    }
    Ok(content.into())
}

/// Returns the names in a folder, with the size of each file.
/// It follows links, so that no copy of a record stays hidden.
fn entries(folder: &Path) -> io::Result<BTreeSet<(String, Option<u64>)>> {
    let mut entries = BTreeSet::new();
    for entry in if_found(fs::read_dir(folder))?.into_iter().flatten() {
        let entry = entry?;
        if let Some(found) = if_found(fs::metadata(entry.path()))? {
            entries.insert((entry.file_name().display().to_string(), (!found.is_dir()).then_some(found.len())));
        }
    }
    Ok(entries)
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
