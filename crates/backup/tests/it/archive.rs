//! The archive of one node, on a runtime whose time is paused.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use mnemon_backup::{
    BackupError, BackupOptions, BackupPaths, Backups, Mode, Moment, RestorePlan, Schedule, Scope,
};
use mnemon_store::ManualClock;
use mnemon_table::history::{DEFAULT_LIMITS, HistoryLimits, Period, Stamp};
use mnemon_table::schema::Kind;
use mnemon_table::{Catalog, Table};
use mnemon_term::Term;
use tokio::task::JoinSet;

use crate::service::empty_directory;
use crate::{NOW_MS, people, write};

/// A node with the table `people`, and an archive that covers it.
struct Site {
    directory: PathBuf,
    clock: Arc<ManualClock>,
    backups: Arc<Backups>,
    table: Arc<Table>,
    tasks: JoinSet<()>,
}

fn service(catalog: Catalog, node: &str, directory: PathBuf, key_digit: char) -> Arc<Backups> {
    let mut options = BackupOptions::default();
    (options.has_archive, options.key) = (true, Some(key_digit.to_string().repeat(64).parse().unwrap()));
    Backups::with_options(
        Arc::new(catalog),
        node,
        BackupPaths { backups: Some(directory), data: None },
        options,
    )
}

impl Site {
    async fn start(name: &str) -> Self {
        let (directory, clock) = (empty_directory(name), Arc::new(ManualClock::at(NOW_MS)));
        let backups = service(Catalog::local(Box::new(clock.clone())), "n1", directory.clone(), '1');
        let table = backups.catalog().admin().create(people(Kind::Set)).await.unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(backups.clone().run_archive(Scope::Node, 2));
        let site = Self { directory, clock, backups, table, tasks };
        site.pass(5).await;
        site
    }

    async fn pass(&self, seconds: u64) {
        let mut ticks = tokio::time::interval(Duration::from_secs(1));
        ticks.tick().await;
        for _ in 0..seconds {
            self.clock.advance(1_000);
            ticks.tick().await;
        }
    }

    /// Writes a record, and returns its stamp.
    async fn write(&self, id: i64, name: &str) -> Stamp {
        write(&self.table, &[Term::Int(id), name.into()]).await;
        Period::current(&self.table).await.unwrap().newest
    }

    /// Restores a moment on another node that has only the files.
    async fn restore(&self, stamp: Stamp, key_digit: char) -> Result<Arc<Table>, BackupError> {
        let catalog = Catalog::local(Box::new(self.clock.clone()));
        let other = service(catalog, "n2", self.directory.clone(), key_digit);
        let past = other.create_at(Moment { at: stamp.0.to_string(), tables: None }).await?;
        other.restore(&past.name, RestorePlan::all(Mode::Clear)).await?;
        Ok(other.catalog().get("people")?)
    }

    async fn rows_at(&self, stamp: Stamp) -> Option<u64> {
        self.restore(stamp, '1').await.ok()?.count_rows().await.ok()
    }

    fn files(&self, kind: &str) -> Vec<PathBuf> {
        let all = std::fs::read_dir(self.directory.join("archive")).unwrap().map(|file| file.unwrap());
        all.filter(|file| file.file_name().to_string_lossy().contains(kind)).map(|file| file.path()).collect()
    }

    fn alarm(&self) -> Option<String> {
        self.backups.catalog().diagnostics.alarms.list().pop().map(|alarm| alarm.text)
    }
}

#[tokio::test(start_paused = true)]
async fn the_archive_is_encrypted_like_the_backups() {
    let site = Site::start("archive-encrypted").await;
    let stamp = site.write(1, "confidential").await;
    site.pass(10).await;
    assert_eq!(site.rows_at(stamp).await, Some(1));
    for file in site.files("backup") {
        assert!(matches!(mnemon_backup::open_file(&file), Err(BackupError::Encrypted(_))), "{file:?}");
    }
    let refusal = site.restore(stamp, '2').await.unwrap_err().to_string();
    assert!(refusal.contains("cannot be read") && refusal.contains("key"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_lost_history_leaves_a_gap_and_an_alarm_until_the_next_base() {
    let site = Site::start("archive-gap").await;
    let before = site.write(1, "before").await;
    site.pass(10).await;
    let limits = HistoryLimits { bytes: 5_000, ..DEFAULT_LIMITS };
    site.backups.catalog().admin().set_history("people", Some(limits)).await.unwrap();
    let within = site.write(2, &"x".repeat(6_000)).await;
    site.pass(30).await;
    assert!(site.alarm().unwrap().contains(r#"a gap in table "people""#));
    site.pass(25).await;
    let after = site.write(3, "after").await;
    site.pass(10).await;
    assert_eq!((site.alarm(), site.files("base").len()), (None, 2));
    assert_eq!([site.rows_at(before).await, site.rows_at(after).await], [Some(1), Some(3)]);
    assert!(site.restore(within, '1').await.unwrap_err().to_string().contains("then a gap"));
}

#[tokio::test(start_paused = true)]
async fn segments_are_written_more_often_when_the_history_fills_quickly() {
    let site = Site::start("archive-busy").await;
    let limits = HistoryLimits { bytes: 100_000, ..DEFAULT_LIMITS };
    site.backups.catalog().admin().set_history("people", Some(limits)).await.unwrap();
    let mut stamp = Stamp::NONE;
    for second in 1..=40 {
        stamp = site.write(second, &"x".repeat(400 * second as usize)).await;
        site.pass(1).await;
    }
    site.pass(10).await;
    assert_eq!(site.rows_at(stamp).await, Some(40));
}

#[tokio::test(start_paused = true)]
async fn the_alarm_reports_a_directory_that_cannot_be_written_and_nothing_is_lost() {
    let site = Site::start("archive-alarm").await;
    let (archive, aside) = (site.directory.join("archive"), site.directory.join("aside"));
    std::fs::rename(&archive, &aside).unwrap();
    let stamp = site.write(1, "meanwhile").await;
    site.pass(12).await;
    assert!(site.alarm().unwrap().contains("seconds behind: cannot"));
    std::fs::rename(&aside, &archive).unwrap();
    site.pass(10).await;
    assert_eq!((site.alarm(), site.rows_at(stamp).await), (None, Some(1)));
}

#[tokio::test(start_paused = true)]
async fn a_changed_schema_reaches_the_archive() {
    let site = Site::start("archive-schema").await;
    site.backups.catalog().admin().del_table_index("people", "name").await.unwrap();
    site.pass(65).await;
    let stamp = site.write(1, "Ada").await;
    site.pass(10).await;
    assert_eq!(site.restore(stamp, '1').await.unwrap().schema().indexes().len(), 0);
}

#[tokio::test(start_paused = true)]
#[ignore = "writes hundreds of files: `just all` runs it"]
async fn pruning_keeps_each_moment_since_the_oldest_scheduled_backup() {
    // Only the backups of a service with an archive are bases.
    for are_bases in [true, false] {
        let mut site = Site::start(&format!("archive-pruning-{are_bases}")).await;
        let paths = BackupPaths { backups: Some(site.directory.clone()), data: None };
        let mut options = BackupOptions::default();
        (options.has_archive, options.key) = (are_bases, Some("1".repeat(64).parse().unwrap()));
        let scheduler = Backups::with_options(site.backups.catalog().clone(), "n1", paths, options);
        site.tasks.spawn(scheduler.run_schedule(Schedule { every: Duration::from_mins(15), keep: 2 }));
        let mut stamps = Vec::new();
        for id in 1..=11 {
            site.pass(300).await;
            stamps.push(site.write(id, "Ada").await);
        }
        site.pass(10).await;
        // The backups after 30 and 45 minutes are kept.
        for (rows, stamp) in (1..).zip(stamps).skip(6) {
            assert_eq!(site.rows_at(stamp).await, Some(rows), "{are_bases}");
        }
        let (segments, bases) = (site.files("changes").len(), site.files("base").len());
        assert!(
            segments < 230 && (bases == 0) == are_bases,
            "{are_bases}: {segments} segments, {bases} bases"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_with_the_wrong_key_does_not_hide_the_earlier_periods() {
    let mut site = Site::start("archive-wrong-key").await;
    let stamp = site.write(1, "Ada").await;
    site.pass(10).await;
    site.tasks.shutdown().await;
    site.backups = service(Catalog::local(Box::new(site.clock.clone())), "n1", site.directory.clone(), '2');
    site.backups.catalog().admin().create(people(Kind::Set)).await.unwrap();
    site.tasks.spawn(site.backups.clone().run_archive(Scope::Node, 2));
    site.pass(70).await;
    assert!(site.alarm().unwrap().contains("key"));
    assert_eq!(site.rows_at(stamp).await, Some(1));
}

#[tokio::test(start_paused = true)]
async fn the_table_of_another_node_is_used_only_where_it_is_the_only_candidate() {
    let mut site = Site::start("archive-namesakes").await;
    let early = site.write(1, "Ada").await;
    site.pass(1).await;
    let second = service(Catalog::local(Box::new(site.clock.clone())), "second", site.directory.clone(), '1');
    second.catalog().admin().create(people(Kind::Set)).await.unwrap();
    site.tasks.spawn(second.clone().run_archive(Scope::Node, 2));
    site.pass(5).await;
    let late = site.write(2, "Bob").await;
    site.pass(10).await;
    assert!(site.restore(late, '1').await.unwrap_err().to_string().contains("n1 and second"));
    second.catalog().admin().set_history("people", None).await.unwrap();
    for (stamp, source) in [(early, "n1"), (late, "second")] {
        let past = second.create_at(Moment { at: stamp.0.to_string(), tables: None }).await.unwrap();
        assert_eq!(past.tables[0].archive.as_deref(), Some(source));
    }
}

#[tokio::test(start_paused = true)]
async fn a_writer_that_takes_over_keeps_the_periods_that_it_has_not_heard_of() {
    let mut site = Site::start("archive-takeover").await;
    let idle = service(Catalog::local(Box::new(site.clock.clone())), "n1", site.directory.clone(), '1');
    let mut successor = JoinSet::new();
    successor.spawn(idle.clone().run_archive(Scope::Node, 2));
    site.pass(10).await;
    let stamp = site.write(1, "Ada").await;
    site.pass(10).await;
    site.tasks.shutdown().await;
    site.pass(10).await;
    idle.catalog().admin().create(people(Kind::Set)).await.unwrap();
    site.pass(80).await;
    assert_eq!(site.rows_at(stamp).await, Some(1));
}
