//! Chooses the cuts of a restore, and reports whether it has reached one moment.
//!
//! The moment is the time of the newest intact [point](tier::point), which `Source::load` has read. Nobody chooses a
//! time, and the timestamps of records play no part: the point has the offsets at which each partition ends.
//! `Copier::attempt` stops there if the store still has these records, and else takes the newest ones. Afterwards,
//! `Restore::judge_moment` lists the partitions that have missed the moment.
//!
//! The time is only a label: the broker that ran the round read its clock just before the leaders held their requests.
//! A round that finds no change stores no point, so the moment of an idle cluster can be old although nothing is lost.

use std::collections::BTreeSet;

use metadata::Topic;
use protocol::PartitionId;
use protocol::messages::{TierCut, TierPoint};
use tier::backup::Subject;
use tier::point;

use super::Restore;
use super::objects::Fault;
use super::report::exact_time;
use super::steps::listed;

const RISKS: &str = "Partitions and offsets are from different moments, so applications can repeat or skip work, and a \
    transaction can be partial.";

/// A later upload causes a warning. With the default interval, the point of a healthy cluster is younger.
const UPLOAD_LEAD_MS_MAX: i64 = 120_000;

impl Restore<'_> {
    /// Returns the point at which the records end. `None` with `--newest`, or if the source has no point.
    fn wanted_point(&self) -> Option<&TierPoint> {
        if self.options.newest { None } else { self.source.point() }
    }

    /// Returns the time of that point, in milliseconds since 1970.
    pub(super) fn moment_ms(&self) -> Option<i64> {
        self.wanted_point().map(|point| point.time_ms)
    }

    /// Returns the offsets that a partition had at the moment. `None` without a wanted point, or if the point omits
    /// the partition. It then gets its newest records.
    pub(super) fn wanted_cut(&self, topic: &Topic, partition: i32) -> Option<TierCut> {
        point::cut_of(self.wanted_point()?, PartitionId::new(topic.id, partition))
    }

    /// Notes the moment, and each deviation from it. Call it after the topics.
    pub(super) async fn judge_moment(&self) -> Result<(), Fault> {
        let source = &self.source;
        if !source.backup.takes_points {
            self.warn(format!(
                "An older version has written this backup, so it has no restore point. The restore takes the newest \
                 records and offsets. {RISKS}"
            ));
            return Ok(());
        }
        if self.options.newest {
            let offsets = source.point().map(|it| format!(" The offsets are from {}.", exact_time(it.time_ms)));
            self.warn(format!("--newest keeps the later records.{} {RISKS}", offsets.unwrap_or_default()));
            return Ok(());
        }

        let mut missed = self.report.borrow().partitions_off(self.moment_ms());
        if let Some(point) = source.point() {
            missed.extend(point::stuck_internal_partitions(point));
            self.warn_of_topics(point);
            self.warn_of_later_records(point);
            let schemas = source.schemas().await?;
            if !schemas.has_moment
                && let Some(warning) = schemas.backup.and_then(|it| schemas_warning(it.time_ms, point.time_ms))
            {
                self.warn(warning);
            }
        }

        // A running source deletes records that only an older point needs. A dry run forgives that, because it is no
        // fault of the backup. A real restore has copied other records instead, so it still reports the partitions.
        let was_complete = source.point().is_some_and(|it| point::first_omitted(&source.image, it).is_none());
        if self.options.dry_run && was_complete && !missed.is_empty() && self.has_newer_point().await? {
            self.warn(format!(
                "The source has stored a newer restore point meanwhile. The older one is gone for {}.",
                missed.join(", ")
            ));
            missed.clear();
        }

        let mut report = self.report.borrow_mut();
        report.moment_ms = self.moment_ms();
        report.off_moment = missed;
        Ok(())
    }

    async fn has_newer_point(&self) -> Result<bool, Fault> {
        let Some((used, _)) = &self.source.point else { return Ok(false) };
        Ok(self.source.backups().await?.iter().any(|it| it.subject == Subject::Point && it > used))
    }

    /// The topics are those of the newest metadata, because it also has the erasures.
    fn warn_of_topics(&self, point: &TierPoint) {
        let image = &self.source.image;
        let deleted =
            listed(point.topics.iter().filter(|it| image.topics.by_id(it.topic_id).is_none()).map(|it| &it.name));
        if !deleted.is_empty() {
            self.warn(format!("These topics were deleted after the moment, and stay deleted: {deleted}."));
        }

        let copied = self.source.topics().filter(|it| image.tiers.generation(it.id).is_some());
        let known = BTreeSet::from_iter(point.topics.iter().map(|it| it.topic_id));
        let created = copied.filter(|topic| !known.contains(&topic.id));
        let created = listed(created.map(|it| &*it.name));
        if !created.is_empty() {
            self.warn(format!(
                "These topics were created after the moment, so they are empty: {created}. To keep their records, \
                 restore with --newest into an empty cluster."
            ));
        }
    }

    /// The uploads can continue while all rounds fail, as without a quorum.
    fn warn_of_later_records(&self, point: &TierPoint) {
        let last_upload_ms = self.report.borrow().last_dropped_upload_ms();
        if let Some(ms) = last_upload_ms.filter(|ms| ms.saturating_sub(point.time_ms) > UPLOAD_LEAD_MS_MAX) {
            self.warn(format!(
                "The store has records from long after the moment: the last upload was at {}. To keep them, restore \
                 with --newest into an empty cluster.",
                exact_time(ms)
            ));
        }
    }
}

/// For a point without usable schemas. Their upload follows each change, so only an upload after the moment can lack a
/// schema that existed then.
fn schemas_warning(uploaded_ms: i64, moment_ms: i64) -> Option<String> {
    if uploaded_ms <= moment_ms {
        return None;
    }
    Some(format!(
        "The schemas are from {}, after the moment. If a schema was permanently deleted in between, it stays deleted. \
         Records that use it are then unreadable, until you import it with its old id.",
        exact_time(uploaded_ms)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_schemas_from_after_the_moment_cause_a_warning() {
        assert_eq!(schemas_warning(1000, 1000), None);
        assert!(schemas_warning(1001, 1000).is_some_and(|text| text.contains("00:00:01.001Z")));
    }
}
