//! `WATCH` and `EXEC` through the router. A transaction is one call, which a replica runs as one commit.
//!
//! Replicas keep no state for a client. `WATCH` returns a token with each key's version, the client's node stores
//! it, and `EXEC` sends it back. Between nodes the command is `WATCH key token [key token ...]`, where an empty
//! token requests the key's current version.
//!
//! A transaction on several partitions or groups runs in `cross_group.rs` instead.

use std::collections::{BTreeMap, BTreeSet};

use mnemon_store::TableId;
use mnemon_table::cross_group::WatchedKey;
use mnemon_table::router::{Destination, Location, Outcome, Rejected};
use mnemon_table::{Catalog, TableError};

use super::call::CommandCall;
use super::{
    Caller, needs_two_phase_commit, only_partition, partitioning, slots, tables_to_reach,
    with_partition_name, with_script_source,
};
use crate::answer::Answer;
use crate::command::{Command, Family, Splitting, request_of};
use crate::executor::TrackedCall;
use crate::failure::is_cross_group;
use crate::operator::decoded;
use crate::protocol::{Args, ArgsBuf, DecodeLimits, Reply, decode};
use crate::script::fetching::WHOLE_TABLE;

const CROSS_SLOT: Answer = Answer::error(
    "CROSSSLOT a transaction cannot use a partition together with other rows on the Redis Cluster port, or if a table \
     is local or eventual; replicate local tables with T.PLACE, or put the same hash tag, such as {tag}, in each key",
);

/// The version token of each watched key, by database and key.
pub(crate) type Tokens = BTreeMap<(usize, Vec<u8>), Vec<u8>>;

/// The first partition or table that a transaction uses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Site {
    first: Option<Destination>,
    speaks_cluster: bool,
}

impl Site {
    pub(crate) fn new(speaks_cluster: bool) -> Self {
        Self { first: None, speaks_cluster }
    }

    /// Forgets a partition or table whose layout has changed. `EXEC` checks all commands against the new one.
    pub(crate) fn forget_outdated(&mut self, catalog: &Catalog) {
        self.first.take_if(|first| matches!(catalog.directory().locate(first), Location::Outdated));
    }

    /// Adds a partition or table to the transaction.
    ///
    /// # Errors
    /// `CROSSSLOT` if the transaction would use a partition and anything else, and cannot use two-phase commit.
    pub(crate) fn add(&mut self, catalog: &Catalog, to: &Destination) -> Result<(), Answer> {
        let first = self.first.get_or_insert_with(|| to.clone());
        // `EXEC` decides about a table that this node does not know yet.
        let is_refused = |to: &Destination| {
            matches!(catalog.directory().check_transactional(to.table()), Err(TableError::CrossGroup(_)))
        };
        let can_span = || !self.speaks_cluster && !is_refused(first) && !is_refused(to);
        if *first != *to && (first.is_partition() || to.is_partition()) && !can_span() {
            Err(CROSS_SLOT)
        } else {
            Ok(())
        }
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
        self.add(catalog, &to).map(|()| to)
    }
}

/// The partitions or tables that a command uses in a transaction.
///
/// # Errors
/// `CROSSSLOT` if it cannot use partitions in a transaction; the error for an invalid key, record or search.
pub(crate) fn destinations(
    catalog: &Catalog,
    command: &Command,
    args: Args<'_>,
    database: usize,
) -> Result<Vec<Destination>, Answer> {
    if let Some(of) = partitioning(catalog, command, args, database) {
        let slots = slots(catalog, command, args)?;
        let partitions =
            slots.iter().map(|slot| of.of_slot(*slot)).chain(only_partition(&of, command, &slots));
        let used =
            Vec::from_iter(BTreeSet::from_iter(partitions).into_iter().map(|index| of.destination(index)));
        return match used.is_empty() {
            true if command.has_keys() || command.splitting == Splitting::Never => Err(WHOLE_TABLE),
            true => Ok(of.destinations().collect()),
            false => Ok(used),
        };
    }
    let (directory, mut used) = (catalog.directory(), Vec::new());
    for name in tables_to_reach(command, args, database) {
        match directory.partitions_of(&name) {
            None => used.push(Destination::whole(name)),
            // A transfer uses a second database, so it does not matter which of these partitions it needs.
            Some(of) if matches!(command.splitting, Splitting::Transfer | Splitting::Clear) => {
                used.extend(of.destinations())
            }
            Some(of) => {
                let table = catalog.get(&name).map_err(|refused| Answer::refused(&refused))?;
                let request = request_of(command.splitting, table.clone(), args).ok_or(WHOLE_TABLE)??;
                match request.as_search().and_then(|search| table.partition_of_search(&of, search)) {
                    Some(only) => used.push(of.destination(only)),
                    None => used.extend(of.destinations()),
                }
            }
        }
    }
    Ok(used)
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
        let (mut site, mut parts) = (Site::new(caller.speaks_cluster), BTreeMap::<_, Vec<&[u8]>>::new());
        for key in keys.iter() {
            parts.entry(site.add_key(catalog, database, key)?).or_default().push(key);
        }
        let calls = parts.iter().map(|(to, keys)| {
            let request = words("WATCH", keys.iter().flat_map(|key| [*key, &[]]));
            CommandCall::new(caller.clone(), to.clone(), vec![request], true)
        });
        Ok::<_, Answer>((calls.collect(), parts))
    };
    let ((replies, parts), mut all) = (catalog.router().route(split).await?, Tokens::new());
    for ((_, answer), keys) in replies.into_iter().zip(parts.into_values()) {
        let Reply::Array(tokens) = decoded(&answer) else { return Err(answer) };
        let token = |(key, token): (&[u8], Reply)| match token {
            Reply::Bulk(token) => Some(((database, key.to_vec()), token)),
            _ => None,
        };
        all.extend(keys.into_iter().zip(tokens).filter_map(token));
    }
    Ok(all)
}

/// Decodes the token of a key: its table's ID, its version and its group's commit clock.
pub(crate) fn watched_key(key: &[u8], token: &[u8]) -> Option<WatchedKey> {
    let [table, version, clock] = <[[u8; 8]; 3]>::try_from(token.as_chunks().0).ok()?.map(u64::from_le_bytes);
    Some(WatchedKey { table: TableId(table.try_into().ok()?), key: key.to_vec(), version, clock })
}

/// The commands of a transaction that run on a replica.
pub(crate) struct RoutedTransaction {
    pub(super) caller: Caller,
    pub(super) watches: Tokens,
    /// Each command with the database that is selected for it.
    pub(super) commands: Vec<(&'static Command, ArgsBuf, usize)>,
    /// Set if this node coordinates the transaction for another.
    pub(super) tracked: Option<TrackedCall>,
}

impl RoutedTransaction {
    pub(crate) fn new(caller: Caller, watches: Tokens) -> Self {
        Self { caller, watches, commands: Vec::new(), tracked: None }
    }

    pub(crate) fn push(&mut self, command: &'static Command, args: Args<'_>, database: usize) {
        let (command, args) = with_script_source(&self.caller.host, command, args);
        self.commands.push((command, args, database));
    }

    /// Runs the transaction and returns the reply to each command.
    ///
    /// # Errors
    /// The reply to `EXEC`, if the transaction was not applied or its outcome is unknown.
    pub(crate) async fn run(self) -> Result<Vec<Answer>, Answer> {
        let catalog = &self.caller.host.catalog;
        let (mut replies, is_clients) = catalog.router().route(|| self.call()).await?;
        let has_lost_a_table = |CommandCall { transaction_tables: tables, .. }: &CommandCall,
                                answer: &Answer| {
            (is_cross_group(answer) || answer.outcome() == Outcome::Rejected(Rejected::Locked))
                && tables.len() > 1
                && catalog.is_in_cluster()
                && tables.iter().all(|to| catalog.directory().is_transactional(to.table()))
        };
        let reply = replies
            .pop()
            .filter(|(call, answer)| !call.needs_coordinator(answer) && !has_lost_a_table(call, answer));
        let Some((_, answer)) = reply else { return self.run_across_groups().await };
        let Some(answers) = elements(&answer, &self.caller) else { return Err(answer) };
        Ok(answers
            .into_iter()
            .zip(is_clients)
            .filter_map(|(answer, is_clients)| is_clients.then_some(answer))
            .collect())
    }

    /// Refuses keys that are watched in a database that cannot share a commit with another group.
    pub(super) fn check_watched_databases(&self) -> Result<(), Answer> {
        let directory = self.caller.host.catalog.directory();
        let check = |(database, _): &(usize, _)| directory.check_transactional(&format!("db{database}"));
        self.watches.keys().try_for_each(check).map_err(|cause| Answer::refused(&cause))
    }

    /// Builds the call, unless the transaction needs two-phase commit. Also tells for each command between `MULTI` and
    /// `EXEC` whether it is the client's or an added `SELECT`.
    fn call(&self) -> Result<(Vec<CommandCall>, Vec<bool>), Answer> {
        let catalog = &self.caller.host.catalog;
        let (mut site, mut tables, mut commands) =
            (Site::new(self.caller.speaks_cluster), BTreeSet::new(), Vec::new());
        let mut selection = Selection::default();
        for ((database, key), token) in &self.watches {
            tables.insert(site.add_key(catalog, *database, key)?);
            commands.extend(selection.switch_to(*database));
            commands.push(words("WATCH", [&key[..], &token[..]]));
        }
        commands.push(words("MULTI", []));
        let mut is_clients = Vec::new();
        for (command, args, database) in &self.commands {
            let used = destinations(catalog, command, args.as_args(), *database)?;
            let added = used.iter().try_for_each(|to| site.add(catalog, to));
            added.or_else(|refusal| self.check_watched_databases().and(Err(refusal)))?;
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
        let is_split = check_tables(catalog, &tables).and_then(|()| needs_two_phase_commit(catalog, &tables));
        if is_split.map_err(|refused| Answer::refused(&refused))? {
            return Ok(Default::default());
        }
        let caller =
            Caller { database: selection.first.unwrap_or(self.caller.database), ..self.caller.clone() };
        let to = match site.first {
            Some(to) => to,
            // The transaction uses no rows, so any partition can run it.
            None => Site::default().add_key(catalog, caller.database, b"")?,
        };
        let call = CommandCall::new(caller, to, commands, false);
        Ok((vec![CommandCall { transaction_tables: Vec::from_iter(tables), ..call }], is_clients))
    }
}

/// Checks that the unpartitioned tables of a transaction exist.
fn check_tables(catalog: &Catalog, used: &BTreeSet<Destination>) -> Result<(), TableError> {
    let missing = |to: &Destination| {
        catalog
            .directory()
            .replica(to.name())
            .err()
            .filter(|_| catalog.directory().remote_group(to.name()).is_none())
    };
    used.iter().filter(|to| !to.is_partition()).find_map(missing).map_or(Ok(()), Err)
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
pub(super) fn elements(answer: &Answer, caller: &Caller) -> Option<Vec<Answer>> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        let watched = watched_key(b"key", &[1, 2, 3].map(u64::to_le_bytes).concat()).unwrap();
        assert_eq!((watched.table, watched.version, watched.clock), (TableId(1), 2, 3));
    }
}
