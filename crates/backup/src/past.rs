//! Writes an ordinary backup that shows tables as they were at one moment, from their history or from the archive.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::sync::Arc;

use mnemon_table::history::{self, Consumer, PastRows, Period, Position, Stamp, time_text};
use mnemon_table::{Catalog, SystemTable, Table, TableError};
use serde::{Deserialize, Serialize};

use crate::archive::Archive;
use crate::coverage::{Coverage, Scope};
use crate::create::{Progress, new_header, report};
use crate::error::BackupError;
use crate::format::BackedTable;
use crate::names;
use crate::service::Backups;
use crate::writer::BackupWriter;

/// A smaller number is probably a time in seconds or milliseconds.
const MIN_STAMP: u64 = 1 << 50;

/// A request for a backup of an earlier moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Moment {
    /// A time with its zone, such as `2027-01-09T14:05:00Z`, or the stamp of the last change to include.
    pub at: String,
    /// The tables. The default is all tables whose history or archive includes the moment.
    #[serde(default)]
    pub tables: Option<Vec<String>>,
}

/// A backup of an earlier moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PastBackup {
    /// Its name in the node's directory.
    pub name: String,
    /// The moment, in milliseconds since the epoch.
    pub time_ms: u64,
    /// Its tables.
    pub tables: Vec<PastTable>,
    /// Unless tables were named, the existing or archived ones that are not available at that moment.
    pub left_out: Vec<PastTable>,
}

/// A table's restorable periods, and the effects of restoring it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PastTable {
    /// Its name.
    pub name: String,
    /// The first and last millisecond of each period in which it can be restored. There are gaps between them.
    pub periods: Vec<(u64, u64)>,
    /// The cluster or node from whose archive it comes, unless it comes from its history.
    pub archive: Option<String>,
    /// The number of keys that have changed since the moment, if the table's history includes that.
    pub changed_keys: Option<u64>,
    /// Its named consumers, which need a new snapshot after a restore in place.
    pub consumers: Vec<String>,
}

/// Where a table's past is.
#[derive(Default)]
struct Sources {
    live: Option<(Arc<Table>, Period)>,
    archived: Vec<(Stamp, Stamp)>,
}

impl Moment {
    fn stamp(&self) -> Result<Stamp, BackupError> {
        if let Ok(stamp @ MIN_STAMP..) = self.at.trim().parse() {
            return Ok(Stamp(stamp));
        }
        let time = self.at.trim().parse::<jiff::Timestamp>().map_err(|_| {
            let at = &self.at;
            BackupError::Unsupported(format!(
                "{at:?} is neither a stamp nor a time with its zone; write it as 2027-01-09T14:05:00Z or \
                 2027-01-09T15:05:00+01:00"
            ))
        })?;
        Ok(Stamp::end_of(time.as_millisecond().try_into().unwrap_or(0)))
    }
}

impl PastTable {
    /// The periods in words.
    #[must_use]
    pub fn periods_text(&self) -> String {
        let text = |(first, last): &(u64, u64)| format!("{} to {}", time_text(*first), time_text(*last));
        match &self.periods[..] {
            [] => "none, because it has no history".to_owned(),
            periods => Vec::from_iter(periods.iter().map(text)).join(", then a gap, "),
        }
    }
}

impl Sources {
    fn live_period(&self) -> Option<(Stamp, Stamp)> {
        self.live
            .as_ref()
            .map(|(table, period)| (period.start, Stamp::end_of(table.now_ms().max(period.newest.time_ms()))))
    }

    fn is_live_at(&self, stamp: Stamp) -> bool {
        self.live_period().is_some_and(|(first, last)| (first..=last).contains(&stamp))
    }

    fn includes(&self, stamp: Stamp) -> bool {
        self.is_live_at(stamp) || self.archived.iter().any(|(first, last)| (*first..=*last).contains(&stamp))
    }

    fn describe(&self, name: &str) -> PastTable {
        let mut all = Vec::from_iter(self.archived.iter().copied().chain(self.live_period()));
        all.sort_unstable();
        let mut periods = Vec::<(u64, u64)>::new();
        for (first, last) in all.into_iter().map(|(first, last)| (first.time_ms(), last.time_ms())) {
            match periods.last_mut().filter(|earlier| earlier.1 >= first) {
                Some(earlier) => earlier.1 = earlier.1.max(last),
                None => periods.push((first, last)),
            }
        }
        PastTable { name: name.to_owned(), periods, ..PastTable::default() }
    }
}

/// The sources of the named tables, or of all that exist or are archived.
async fn sources(
    catalog: &Catalog,
    archive: &Archive<'_>,
    named: Option<&[String]>,
) -> Result<BTreeMap<String, Sources>, BackupError> {
    let mut names = BTreeSet::from_iter(named.into_iter().flatten().cloned());
    if named.is_none() {
        names.extend(
            catalog.directory().table_names().into_iter().filter(|name| !SystemTable::has_name(name)),
        );
        names.extend(history::tables(catalog).iter().map(|table| table.name()));
        names.extend(archive.periods().map(|(table, ..)| table.to_owned()));
    }
    let mut all = BTreeMap::new();
    for name in names {
        let live = async {
            catalog.catch_up_if_unknown(&name).await?;
            let table = catalog.get(&name)?;
            Period::current(&table).await.map(|period| (table, period))
        };
        let archived =
            archive.periods().filter(|(table, ..)| *table == name).map(|(_, first, last)| (first, last));
        let archived = Vec::from_iter(archived);
        let live = match live.await {
            Ok(live) => Some(live),
            Err(TableError::NoHistory(_)) => None,
            // The table may have been dropped or lost.
            Err(_) if !archived.is_empty() => None,
            Err(cause) => return Err(cause.into()),
        };
        all.insert(name, Sources { live, archived });
    }
    Ok(all)
}

impl Backups {
    /// Writes a backup of a moment into the directory. Blocks on the disk.
    pub(crate) async fn write_past(
        self: &Arc<Self>,
        moment: &Moment,
        progress: &Progress,
    ) -> Result<PastBackup, BackupError> {
        let (stamp, catalog, archive) = (moment.stamp()?, self.catalog(), Archive::open(self).await?);
        let all = sources(catalog, &archive, moment.tables.as_deref()).await?;
        let (found, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|(_, sources)| sources.includes(stamp));
        let left_out = Vec::from_iter(others.iter().map(|(name, sources)| sources.describe(name)));
        if found.is_empty() || moment.tables.is_some() && !left_out.is_empty() {
            return Err(unavailable(stamp, &left_out, &archive));
        }
        let archived =
            found.iter().filter(|(_, sources)| !sources.is_live_at(stamp)).map(|(name, _)| name.clone());
        let mut replays = archive.replay(&Vec::from_iter(archived), stamp).await?;
        let is_local = |(name, sources): &(String, Sources)| {
            sources.live.is_some() && !catalog.directory().is_replicated(name)
        };
        let scope =
            if self.is_in_cluster() && !found.iter().any(is_local) { Scope::Cluster } else { Scope::Node };
        let name = format!("{}-{}", names::default_name("moment", stamp.time_ms()), names::random_text());
        let header =
            new_header(&self.node, found.iter().map(|(name, _)| name.clone()).collect(), stamp.time_ms());
        let coverage = Coverage { scope, ..Coverage::default() };
        let mut writer = BackupWriter::covering(&name, self.create_file(&name).await?, &header, coverage)?;
        writer.piece_bytes = catalog.limits().allowed_piece_bytes();
        let mut tables = Vec::new();
        for (table, sources) in &found {
            let mut past = sources.describe(table);
            match (replays.remove(table), &sources.live) {
                (Some(replay), _) => {
                    past.archive = Some(replay.series().to_owned());
                    archive.write_table((table, replay), &mut writer).await?;
                }
                (None, Some((live, _))) => {
                    write_live(catalog, live, stamp, &mut writer, progress).await?;
                    past.changed_keys = count_changed_keys(live, stamp).await.ok();
                }
                (None, None) => return Err(unavailable(stamp, &[past], &archive)),
            }
            let consumers = Consumer::list(catalog, Some(table)).await.unwrap_or_default();
            tables.push(PastTable { consumers: consumers.into_iter().map(|of| of.name).collect(), ..past });
            report(&writer, progress)?;
        }
        writer.finish()?.0.finish().map_err(BackupError::io("write", &name))?.keep()?;
        Ok(PastBackup { name, time_ms: stamp.time_ms(), tables, left_out })
    }
}

fn unavailable(stamp: Stamp, tables: &[PastTable], archive: &Archive<'_>) -> BackupError {
    let unread =
        archive.failure.as_ref().map(|cause| format!("\nsome files of the archive cannot be read: {cause}"));
    let line = |table: &PastTable| format!("\n  {}: {}", table.name, table.periods_text());
    BackupError::Unsupported(format!(
        "neither the history nor the archive includes {}; choose a time within these periods:{}{}",
        time_text(stamp.time_ms()),
        if tables.is_empty() { " none".to_owned() } else { tables.iter().map(line).collect() },
        unread.unwrap_or_default()
    ))
}

async fn write_live(
    catalog: &Catalog,
    table: &Table,
    stamp: Stamp,
    writer: &mut BackupWriter<impl Write>,
    progress: &Progress,
) -> Result<(), BackupError> {
    let mut rows = PastRows::open(table, stamp).await?;
    // A change of the attributes after this point begins another history, which the rows then report.
    catalog.admin().refresh_schema(&table.name()).await;
    writer.begin_table(&BackedTable {
        schema: table.with_layout(&table.schema())?,
        database: table.is_database(),
    })?;
    while let Some(page) = rows.next_rows().await? {
        page.iter().try_for_each(|row| writer.push(row))?;
        report(writer, progress)?;
    }
    Ok(())
}

async fn count_changed_keys(table: &Table, since: Stamp) -> Result<u64, TableError> {
    let (period, mut after, mut keys) =
        (Period::close_present(table).await?, Position::after(since), BTreeSet::new());
    while after < Position::after(period.closed) {
        let changes;
        (changes, after) = history::changes_until(table, (period.epoch, &after), period.closed).await?;
        keys.extend(changes.iter().map(|change| change.key().to_vec()));
    }
    Ok(keys.len() as u64)
}
