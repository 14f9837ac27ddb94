//! `WATCH` and `EXEC` through the router. A transaction is one call, which a replica runs as one commit.
//!
//! Replicas keep no state for a client. `WATCH` returns a token with each key's version, the client's node stores
//! it, and `EXEC` sends it back. Between nodes the command is `WATCH key token [key token ...]`, where an empty
//! token requests the key's current version.
//!
//! Invariant: a transaction is limited to one partition even if several are on the same node, so that it keeps
//! working after partitions move.

use std::collections::BTreeMap;

use mnemon_table::router::{Destination, Location};
use mnemon_table::{Catalog, TableError};

use super::call::CommandCall;
use super::split::check_same_group;
use super::{
    Caller, only_partition, partitioning, slots, tables_to_reach, with_partition_name, with_script_source,
};
use crate::answer::Answer;
use crate::command::{Command, Family, search_of};
use crate::operator::decoded;
use crate::protocol::{Args, ArgsBuf, DecodeLimits, Reply, decode};

const CROSS_SLOT: Answer = Answer::error(
    "CROSSSLOT a transaction on a partitioned table or database must use only one partition; to keep \
     string keys together, put the same hash tag, such as {tag}, in each key name",
);

/// The version token of each watched key, by database and key.
pub(crate) type Tokens = BTreeMap<(usize, Vec<u8>), Vec<u8>>;

/// The first partition or table that a transaction uses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Site(Option<Destination>);

impl Site {
    /// Forgets a partition or table whose layout has changed. `EXEC` checks all commands against the new one.
    pub(crate) fn forget_outdated(&mut self, catalog: &Catalog) {
        self.0.take_if(|first| matches!(catalog.locate(first), Location::Outdated));
    }

    /// Adds a partition or table to the transaction.
    ///
    /// # Errors
    /// `CROSSSLOT` if the transaction would use a partition and anything else.
    pub(crate) fn add(&mut self, to: &Destination) -> Result<(), Answer> {
        let first = self.0.get_or_insert_with(|| to.clone());
        if first != to && (first.is_partition() || to.is_partition()) { Err(CROSS_SLOT) } else { Ok(()) }
    }

    /// Adds the partition or database of a watched key, and returns it.
    ///
    /// # Errors
    /// Same as `add`.
    pub(crate) fn add_key(
        &mut self,
        catalog: &Catalog,
        database: usize,
        key: &[u8],
    ) -> Result<Destination, Answer> {
        let to = match catalog.partitioned(database) {
            Some(of) => of.destination(of.of_key(key)),
            None => Destination::whole(format!("db{database}")),
        };
        self.add(&to).map(|()| to)
    }
}

/// The partition or the tables that a command uses in a transaction.
///
/// # Errors
/// `CROSSSLOT` if it uses several partitions; the error for an invalid key, record or search.
pub(crate) fn destinations(
    catalog: &Catalog,
    command: &Command,
    args: Args<'_>,
    database: usize,
) -> Result<Vec<Destination>, Answer> {
    if let Some(of) = partitioning(catalog, command, args, database) {
        let partition = only_partition(&of, command, &slots(catalog, command, args)?);
        return Ok(vec![of.destination(partition.ok_or(CROSS_SLOT)?)]);
    }
    let destination = |name: String| {
        let Some(of) = catalog.partitions_of(&name) else { return Ok(Destination::whole(name)) };
        let table = catalog.table_as_whole(&name).map_err(|refused| Answer::refused(&refused))?;
        let search = search_of(command.splitting, &table, args).ok_or(CROSS_SLOT)??;
        Ok(of.destination(table.partition_of_search(&of, &search).ok_or(CROSS_SLOT)?))
    };
    tables_to_reach(command, args, database).into_iter().map(destination).collect()
}

fn words<'a>(name: &'a str, rest: impl IntoIterator<Item = &'a [u8]>) -> ArgsBuf {
    std::iter::once(name.as_bytes()).chain(rest).collect()
}

fn select(database: usize) -> ArgsBuf {
    words("SELECT", [database.to_string().as_bytes()])
}

/// Returns the current version tokens of keys in the caller's database.
///
/// # Errors
/// The reply for the client.
pub(crate) async fn watch(caller: &Caller, keys: Args<'_>) -> Result<Tokens, Answer> {
    let (catalog, database) = (&caller.host.catalog, caller.database);
    let split = || {
        let mut site = Site::default();
        keys.iter().try_for_each(|key| site.add_key(catalog, database, key).map(drop))?;
        let request = words("WATCH", keys.iter().flat_map(|key| [key, &[]]));
        let call = site.0.map(|to| CommandCall::new(caller.clone(), to, vec![request], true));
        Ok::<_, Answer>((Vec::from_iter(call), ()))
    };
    let answer = catalog.router().route(split).await?.0.pop().map_or(Answer::OK, |(_, answer)| answer);
    let Reply::Array(tokens) = decoded(&answer) else { return Err(answer) };
    let token = |(key, token): (&[u8], Reply)| match token {
        Reply::Bulk(token) => Some(((database, key.to_vec()), token)),
        _ => None,
    };
    Ok(keys.iter().zip(tokens).filter_map(token).collect())
}

/// The commands of a transaction that run on a replica.
pub(crate) struct RoutedTransaction {
    caller: Caller,
    watches: Tokens,
    /// Each command with the database that is selected for it.
    commands: Vec<(&'static Command, ArgsBuf, usize)>,
}

impl RoutedTransaction {
    pub(crate) fn new(caller: Caller, watches: Tokens) -> Self {
        Self { caller, watches, commands: Vec::new() }
    }

    pub(crate) fn push(&mut self, command: &'static Command, args: Args<'_>, database: usize) {
        let (command, args) = with_script_source(&self.caller.host, command, args);
        self.commands.push((command, args, database));
    }

    /// Runs the transaction and returns the reply to each command.
    ///
    /// # Errors
    /// The reply to `EXEC`, if the transaction was not applied or its outcome is unknown.
    pub(crate) async fn run(&self) -> Result<Vec<Answer>, Answer> {
        let (mut replies, is_clients) = self.caller.host.catalog.router().route(|| self.call()).await?;
        let answer = replies.pop().map_or(Answer::NULL, |(_, answer)| answer);
        let Some(answers) = elements(&answer, &self.caller) else { return Err(answer) };
        Ok(answers
            .into_iter()
            .zip(is_clients)
            .filter_map(|(answer, is_clients)| is_clients.then_some(answer))
            .collect())
    }

    /// Builds the call. Also returns, for each command between `MULTI` and `EXEC`, whether it is the client's or
    /// an added `SELECT`.
    fn call(&self) -> Result<(Vec<CommandCall>, Vec<bool>), Answer> {
        let catalog = &self.caller.host.catalog;
        let (mut site, mut tables, mut commands) = (Site::default(), Vec::new(), Vec::new());
        let mut selection = Selection::default();
        for ((database, key), token) in &self.watches {
            tables.push(site.add_key(catalog, *database, key)?);
            commands.extend(selection.switch_to(*database));
            commands.push(words("WATCH", [&key[..], &token[..]]));
        }
        commands.push(words("MULTI", []));
        let mut is_clients = Vec::new();
        for (command, args, database) in &self.commands {
            let used = destinations(catalog, command, args.as_args(), *database)?;
            used.iter().try_for_each(|to| site.add(to))?;
            if command.family != Family::Table
                && !used.is_empty()
                && let Some(select) = selection.switch_to(*database)
            {
                commands.push(select);
                is_clients.push(false);
            }
            commands.push(
                match used.first().filter(|to| to.is_partition() && command.family == Family::Table) {
                    Some(to) => with_partition_name(args.as_args(), to.name(), args.as_args().skip(2)),
                    None => args.clone(),
                },
            );
            is_clients.push(true);
            tables.extend(used);
        }
        commands.push(words("EXEC", []));
        check_tables(catalog, tables).map_err(|refused| Answer::refused(&refused))?;
        let caller =
            Caller { database: selection.first.unwrap_or(self.caller.database), ..self.caller.clone() };
        let to = match site.0 {
            Some(to) => to,
            // The transaction uses no rows, so any partition can run it.
            None => Site::default().add_key(catalog, caller.database, b"")?,
        };
        Ok((vec![CommandCall::new(caller, to, commands, false)], is_clients))
    }
}

/// Checks that the unpartitioned tables of a transaction exist, and that one replica can have them all.
fn check_tables(catalog: &Catalog, mut used: Vec<Destination>) -> Result<(), TableError> {
    used.dedup();
    let tables: Vec<String> =
        used.iter().filter(|to| !to.is_partition()).map(|to| to.name().to_owned()).collect();
    match tables
        .iter()
        .find_map(|name| catalog.table(name).err().filter(|_| catalog.remote_group(name).is_none()))
    {
        Some(missing) => Err(missing),
        None => check_same_group(catalog, &tables),
    }
}

/// The database in which a call starts, and the one that its commands have selected so far.
#[derive(Default)]
struct Selection {
    first: Option<usize>,
    current: Option<usize>,
}

impl Selection {
    /// Returns the `SELECT` that is needed before a command on this database.
    fn switch_to(&mut self, database: usize) -> Option<ArgsBuf> {
        self.first.get_or_insert(database);
        self.current.replace(database).filter(|current| *current != database).map(|_| select(database))
    }
}

/// Splits an array reply into its elements, without changing their encoding. Returns `None` for any other reply.
fn elements(answer: &Answer, caller: &Caller) -> Option<Vec<Answer>> {
    let bytes = match answer {
        Answer::All(answers) => return Some(answers.clone()),
        other if other.is_null() => return None,
        other => other.to_bytes(caller.version),
    };
    let array = bytes.strip_prefix(b"*")?;
    let (mut rest, mut answers) = (array.get(memchr::memchr(b'\n', array)? + 1..)?, Vec::new());
    while !rest.is_empty() {
        let (_, length) = decode(rest, &DecodeLimits::default()).ok()??;
        answers.push(Answer::Encoded(rest[..length].to_vec()));
        rest = &rest[length..];
    }
    Some(answers)
}
