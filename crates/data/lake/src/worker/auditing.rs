//! Reads a topic a second time for an [`Audit`].

use columns::property::COMPLETE_AS_OF;
use tracing::info;

use super::{Coverage, SHORT_PAUSE, Session, Worker, sleep};
use crate::error::Result;
use crate::iceberg::metadata::Progress;
use crate::reader::Cursor;
use crate::settings::Settings;
use crate::upsert::audit::Audit;

impl Worker {
    /// Commits the staged rows. An upsert table is not complete while it can lack a tombstone.
    pub(super) async fn commit_audited(
        &mut self,
        session: &mut Session,
        settings: &Settings,
        complete: Option<Coverage>,
    ) -> Result<()> {
        // An idle table has not stored this time.
        if let Some(earlier) = self.status.borrow().complete_as_of.and_then(Coverage::time) {
            session.tables.set_property(COMPLETE_AS_OF, earlier);
        }

        let audit = if complete.is_some() {
            session.tables.settle(session.audit.take(), &session.cursor.progress, settings)
        } else {
            None
        };
        let complete = if audit.is_none() { complete } else { None };
        if complete.is_some() {
            session.cursor.progress.unconfirmed.clear();
        }
        self.commit(session, settings, complete).await?;

        if let Some(audit) = audit {
            session.audit = self.audit(audit, session, settings).await?;
        }
        Ok(())
    }

    /// Returns `None` if the worker must stop.
    async fn audit(&mut self, mut audit: Audit, session: &mut Session, settings: &Settings) -> Result<Option<Audit>> {
        info!("the topic has gaps or has lost records, so the lake reads it again to compare the keys");
        let ends = self.reader.ends().await?.stable;
        let mut cursor = Cursor::new(Progress::default(), session.cursor.bytes_max);

        while !cursor.has_reached(&ends) {
            if self.control.borrow().is_stopping {
                return Ok(None);
            }

            let before = cursor.progress.clone();
            self.reader.fetch(&mut cursor).await?;
            cursor.gaps.clear();
            let needs_schemas = audit.is_replay && !session.tables.stays_raw(settings);
            if needs_schemas && let Some(lookup) = &mut session.lookup {
                lookup.complete(&mut cursor).await?;
            }

            let rows = cursor.take_rows();
            for row in &rows {
                audit.add_record(row.partition, row.record.offset, row.record.timestamp);
            }
            if audit.is_replay {
                session.tables.replay(rows, &session.cursor, settings).await?;
            }
            if session.tables.staged_bytes() > cursor.bytes_max {
                self.commit(session, settings, None).await?;
            }
            self.erase(session, settings).await?;
            if cursor.progress == before {
                sleep(SHORT_PAUSE).await;
            }
        }

        audit.loss_ends = cursor.loss_ends;
        audit.finish(&self.reader.starts().await?, &ends);
        Ok(Some(audit))
    }
}
