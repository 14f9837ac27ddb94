//! Ten million rows: worst-case operation latency, and the effect of an open scan on writers.
//!
//! The first histograms record CPU time, which a busy machine distorts little. It is an upper bound on how
//! long an operation holds its lock, including table growth. The first access to a memory page waits for the
//! operating system, and in a virtual machine also for the host, which allocates 2 MiB at a time and takes
//! milliseconds to zero them. Operations with a page fault therefore have separate histograms. The remaining
//! histograms record wall-clock time, without and with a scan.
//!
//! A virtual machine is occasionally paused at arbitrary points, and counts the pause as CPU time. As a
//! control, plain arithmetic, which no lock or memory access can delay, is timed alternately with the
//! operations. Anything above a millisecond in its histogram is caused by the machine.

use std::hint::black_box;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use hdrhistogram::Histogram;
use mnemon_store::{Expiry, Op, Scan, Store, StoreConfig, SystemClock, TableId, TableReplica, When};
use mnemon_store::{Kind, TableOptions};

use crate::clock;
use crate::error::Error;
use crate::options::Options;
use crate::report::{Record, Report};

const SNAPSHOT_TTL_MS: u64 = 600_000;
/// The number of arithmetic steps in a control sample, which measures pauses of the machine. Chosen to take
/// about as long as reading one page of a scan.
const STEPS: u64 = 60_000;
/// The number of inserts between two control samples of plain arithmetic. Chosen so that the inserts take
/// about as long as one sample.
const INSERTS_PER_SAMPLE: u64 = 128;

/// Runs the benchmark and reports the results.
///
/// # Errors
/// Fails if the table cannot be filled or scanned, or if the results cannot be written.
pub(crate) fn run(options: &Options, report: &mut Report<impl Write>) -> Result<(), Error> {
    for kind in [Kind::Set, Kind::OrderedSet] {
        measure(options, report, kind)?;
    }
    Ok(())
}

fn measure(options: &Options, report: &mut Report<impl Write>, kind: Kind) -> Result<(), Error> {
    let rows: u64 = if options.quick { 1_000_000 } else { 10_000_000 };
    let (store, copy, inserts) = filled(kind, rows)?;
    report.add(line("insert, processor time", kind, rows, &inserts.plain))?;
    report.add(line("insert with a page fault, processor time", kind, rows, &inserts.faulting))?;
    report.add(line("arithmetic beside inserts, processor time", kind, rows, &inserts.machine))?;
    let pages = scanned(&store, &copy)?;
    report.add(line("page of a scan, processor time", kind, rows, &pages.plain))?;
    report.add(line("page of a scan with a page fault, processor time", kind, rows, &pages.faulting))?;
    report.add(line("arithmetic beside pages, processor time", kind, rows, &pages.machine))?;
    let quiet = writes(&store, &copy, rows, options.phase(), false)?;
    let scanned = writes(&store, &copy, rows, options.phase(), true)?;
    report.add(line("write, wall time", kind, rows, &quiet))?;
    report.add(line("write under a scan, wall time", kind, rows, &scanned))
}

/// Histograms of the operations' CPU time.
struct Times {
    /// Operations without a page fault.
    plain: Histogram<u64>,
    /// Operations with a page fault.
    faulting: Histogram<u64>,
    /// The control samples of plain arithmetic.
    machine: Histogram<u64>,
    /// The thread's page fault count after the previous operation, used to detect a fault in the next one.
    faults: Option<i64>,
}

impl Times {
    fn new() -> Result<Self, Error> {
        let (plain, faulting, machine) = (histogram()?, histogram()?, histogram()?);
        Ok(Self { plain, faulting, machine, faults: page_faults() })
    }

    /// Runs one operation and records its time.
    fn of<T>(&mut self, operation: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        let before = cpu_time();
        let answer = operation()?;
        let took = cpu_time().saturating_sub(before);
        let faults_before = std::mem::replace(&mut self.faults, page_faults());
        let times = if self.faults == faults_before { &mut self.plain } else { &mut self.faulting };
        record(times, took);
        Ok(answer)
    }

    fn sample_control(&mut self) {
        record(&mut self.machine, arithmetic());
    }
}

/// A filled table, and the times of its inserts.
fn filled(kind: Kind, rows: u64) -> Result<(Store, Arc<TableReplica>, Times), Error> {
    let store = Store::new(StoreConfig::new(Box::new(SystemClock)));
    let copy = store.create(TableId(1), TableOptions::new(kind))?;
    let mut times = Times::new()?;
    for number in 0..rows {
        times.of(|| put(&store, &copy, number))?;
        if number % INSERTS_PER_SAMPLE == 0 {
            times.sample_control();
        }
    }
    Ok((store, copy, times))
}

/// The times of the pages of a scan over a snapshot.
fn scanned(store: &Store, copy: &TableReplica) -> Result<Times, Error> {
    let snapshot = store.snapshot(SNAPSHOT_TTL_MS);
    let mut scan = Scan::all();
    let mut times = Times::new()?;
    while times.of(|| Ok(scan.next_page(store, copy, Some(&snapshot))?))?.is_some() {
        times.sample_control();
    }
    Ok(times)
}

/// The CPU time of some plain arithmetic.
fn arithmetic() -> u64 {
    let before = cpu_time();
    (0..STEPS).fold(before, |number, step| black_box(number.wrapping_mul(6_364_136_223_846_793_005) ^ step));
    cpu_time().saturating_sub(before)
}

/// The wall-clock latencies of a writer, alone or while another thread repeatedly scans a snapshot.
fn writes(
    store: &Store,
    copy: &TableReplica,
    rows: u64,
    phase: Duration,
    scanning: bool,
) -> Result<Histogram<u64>, Error> {
    let done = AtomicBool::new(false);
    let mut times = histogram()?;
    thread::scope(|scope| {
        let scanner = scanning.then(|| {
            scope.spawn(|| {
                while !done.load(Ordering::Relaxed) {
                    let snapshot = store.snapshot(SNAPSHOT_TTL_MS);
                    let mut scan = Scan::all();
                    let mut more = true;
                    while more && !done.load(Ordering::Relaxed) {
                        more = scan.next_page(store, copy, Some(&snapshot))?.is_some();
                    }
                    drop(snapshot);
                    store.maintain_snapshots();
                }
                Ok::<(), Error>(())
            })
        });
        let started = clock::now();
        let mut number = 1u64;
        let mut answer = Ok(());
        while started.elapsed() < phase && answer.is_ok() {
            number = (number.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1_442_695_040_888_963_407);
            let before = clock::now();
            answer = put(store, copy, (number >> 20) % rows);
            record(&mut times, u64::try_from(before.elapsed().as_nanos()).unwrap_or(u64::MAX));
        }
        done.store(true, Ordering::Relaxed);
        let scanned = scanner.map_or(Ok(()), |scanner| {
            scanner.join().unwrap_or_else(|_| Err(Error::Embedded("the scanning thread panicked".to_owned())))
        });
        answer.and(scanned)
    })?;
    Ok(times)
}

fn put(store: &Store, copy: &TableReplica, number: u64) -> Result<(), Error> {
    let key = number.to_be_bytes();
    let op = Op::Put {
        key: key[..].into(),
        body: [b'v'; 40][..].into(),
        expiry: Expiry::Never,
        when: When::Always,
        over_bytes_only: false,
    };
    let (_, outcome) = store.commit_one(copy, store.now_ms(), &op)?;
    outcome.map(drop).map_err(|refused| Error::Embedded(refused.to_string()))
}

/// The CPU time of this thread, in nanoseconds.
fn cpu_time() -> u64 {
    mnemon_platform::system::thread_cpu_time().map_or(0, |time| time.as_nanos() as u64)
}

/// The page faults of this thread so far.
#[cfg(target_os = "linux")]
fn page_faults() -> Option<i64> {
    use nix::sys::resource::{UsageWho, getrusage};

    let usage = getrusage(UsageWho::RUSAGE_THREAD).ok()?;
    Some(usage.minor_page_faults() + usage.major_page_faults())
}

/// Other systems do not count page faults per thread, so none is detected.
#[cfg(not(target_os = "linux"))]
fn page_faults() -> Option<i64> {
    None
}

fn histogram() -> Result<Histogram<u64>, Error> {
    Histogram::new_with_bounds(1, 60_000_000_000, 3).map_err(|cause| Error::Embedded(cause.to_string()))
}

fn record(histogram: &mut Histogram<u64>, nanoseconds: u64) {
    histogram.saturating_record(nanoseconds);
}

fn line(command: &'static str, kind: Kind, rows: u64, times: &Histogram<u64>) -> Record {
    let micros = |nanoseconds: u64| Some(nanoseconds as f64 / 1_000.0);
    Record::new("scan")
        .with("command", command)
        .with("kind", format!("{kind:?}"))
        .with("rows", rows)
        .with("operations", times.len())
        .figure("p50_us", micros(times.value_at_quantile(0.5)))
        .figure("p99_us", micros(times.value_at_quantile(0.99)))
        .figure("p999_us", micros(times.value_at_quantile(0.999)))
        .figure("p9999_us", micros(times.value_at_quantile(0.9999)))
        .figure("max_us", micros(times.max()))
        .with("above_1ms", times.count_between(1_000_000, u64::MAX))
}
