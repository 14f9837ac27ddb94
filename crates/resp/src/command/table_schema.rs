//! `T.` schema commands: create, list, alter and drop tables.

use std::future::Future;
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;

use mnemon_store::{Durability, Holders};
use mnemon_table::schema::{
    AccessMode, Consistency, IndexSpec, Kind, Placement, SchemaBuilder, Storage, parse_attributes,
    parse_durability,
};
use mnemon_table::{Bound, Catalog, CopyChange, LayoutChange, Table, TableError, is_protected};

use crate::answer::Answer;
use crate::command::argument::{SeenOptions, arg, integer, is, natural};
use crate::command::named_table;
use crate::command::plan::Context;
use crate::command::replication::effective_durability;
use crate::error_reply;
use crate::executor::Executor;
use crate::protocol::{Args, Reply};

/// A schema change in progress. It does not borrow the executor.
pub(crate) type SchemaFuture = Pin<Box<dyn Future<Output = Answer> + Send>>;

/// Runs a catalog change and replies with `OK` or the error.
fn change<F>(context: &Context<'_>, change: impl FnOnce(Arc<Catalog>) -> F) -> SchemaFuture
where
    F: Future<Output = Result<(), TableError>> + Send + 'static,
{
    let changed = change(context.catalog.clone());
    Box::pin(async move {
        changed.await.map_or_else(|error| error_reply::from_table_error(&error), |()| Answer::OK)
    })
}

pub(super) fn text(args: Args<'_>, place: usize) -> String {
    String::from_utf8_lossy(arg(args, place)).into_owned()
}

fn kind(word: &[u8]) -> Result<Kind, Answer> {
    Kind::ALL.into_iter().find(|kind| is(kind.as_str(), word)).ok_or_else(|| {
        error_reply::with_quoted_input(
            "BADSCHEMA unknown kind '",
            word,
            "'; the kinds are set, ordered_set and bag",
        )
    })
}

fn storage(word: &[u8]) -> Result<Storage, Answer> {
    String::from_utf8_lossy(word)
        .to_ascii_lowercase()
        .parse()
        .map_err(|error| error_reply::from_table_error(&error))
}

/// Rejects options that give a storage both for the table and for each node.
fn check_one_storage(args: Args<'_>) -> Result<(), Answer> {
    let value = |option| {
        (2..args.len())
            .step_by(2)
            .find(|place| is(option, arg(args, *place)))
            .map(|place| text(args, place + 1))
    };
    match (value("STORAGE"), value("COPIES").map(|copies| copies.parse())) {
        (Some(_), Some(Ok(Placement::Mixed(_)))) => Err(Answer::failure(
            "BADSCHEMA COPIES already gives the storage of each node; omit STORAGE".to_owned(),
        )),
        _ => Ok(()),
    }
}

fn access(word: &[u8]) -> Result<AccessMode, Answer> {
    if is("rw", word) {
        return Ok(AccessMode::ReadWrite);
    }
    if is("ro", word) {
        return Ok(AccessMode::ReadOnly);
    }
    let mode = std::str::from_utf8(word).ok().and_then(|word| AccessMode::from_str(word).ok());
    mode.ok_or_else(|| {
        error_reply::with_quoted_input("BADSCHEMA unknown access mode '", word, "'; the modes are rw and ro")
    })
}

const CREATE_USAGE: &str = "'; usage: T.CREATE name [KIND set|ordered_set|bag] [ATTRS name[:type],...] [INDEX name,...] [UNIQUE name,...] \
                            [TTL ms] [MAXENTRIES n] [MAXBYTES n] [ACCESS rw|ro] \
                            [STORAGE ram|disc|disc_only] [DURABILITY commit|interval:MS|none] [LOADORDER n] [ANNOTATION text] \
                            [COPIES all|local|N|node[:storage],...] [PARTITIONS n] [CONSISTENCY strong|eventual]";

/// `T.CREATE name [KIND k] [ATTRS name[:type],...] [INDEX name,...] [UNIQUE name,...]
/// [TTL ms] [MAXENTRIES n] [MAXBYTES n] [ACCESS rw|ro]
/// [STORAGE s] [DURABILITY d] [LOADORDER n] [ANNOTATION text] [COPIES c] [PARTITIONS n] [CONSISTENCY c]`
pub(super) fn create(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let mut builder = context.catalog.schema(text(args, 1));
    let mut once = SeenOptions::default();
    let mut place = 2;
    while let Some(option) = args.get(place) {
        let incomplete =
            || error_reply::with_quoted_input("ERR unknown or incomplete option '", option, CREATE_USAGE);
        let value = args.get(place + 1).ok_or_else(incomplete)?;
        builder = apply_create_option(builder, option, value).unwrap_or_else(|| Err(incomplete()))?;
        once.insert_unique(option)?;
        place += 2;
    }
    check_one_storage(args)?;
    if once.was_given("STORAGE") && !once.was_given("DURABILITY") {
        // The node's default durability belongs to its default storage, so do not inherit it when `STORAGE`
        // is given.
        builder = builder.durability(Durability::default());
    }
    let schema = builder.build().map_err(|error| error_reply::from_table_error(&error))?;
    if once.was_given("DURABILITY") {
        check_durability_allowed(schema.storage())?;
    }
    Ok(change(context, |catalog| async move { catalog.admin().create_anywhere(schema).await.map(drop) }))
}

/// Rejects a durability setting for a table that is stored only in RAM.
fn check_durability_allowed(storage: Storage) -> Result<(), Answer> {
    if storage.is_on_disc() {
        return Ok(());
    }
    let what_to_do = "use STORAGE disc or disc_only, or omit DURABILITY";
    Err(Answer::failure(format!(
        "BADSCHEMA DURABILITY cannot be set for a table that is stored only in RAM; {what_to_do}"
    )))
}

/// Parses the value of an option that must be above 0.
fn positive(option: &[u8], value: &[u8]) -> Result<u64, Answer> {
    let refused = || error_reply::with_quoted_input("BADSCHEMA ", option, " takes a number above 0");
    natural(value).filter(|bound| *bound > 0).ok_or_else(refused)
}

/// Applies one option to the builder; `None` if the option is unknown.
fn apply_create_option(
    builder: SchemaBuilder,
    option: &[u8],
    value: &[u8],
) -> Option<Result<SchemaBuilder, Answer>> {
    let bound = || positive(option, value);
    let words = String::from_utf8_lossy(value);
    Some(if is("KIND", option) {
        kind(value).map(|kind| builder.kind(kind))
    } else if is("ATTRS", option) {
        let attributes = parse_attributes(&words).map_err(|error| error_reply::from_table_error(&error));
        attributes.map(|attributes| builder.attributes(attributes))
    } else if is("INDEX", option) {
        Ok(words.split(',').fold(builder, |builder, name| builder.index(name.trim())))
    } else if is("UNIQUE", option) {
        Ok(words.split(',').fold(builder, |builder, name| builder.unique(name.trim())))
    } else if is("TTL", option) {
        bound().map(|ttl_ms| builder.ttl_ms(ttl_ms))
    } else if is("MAXENTRIES", option) {
        bound().map(|entries| builder.max_entries(entries))
    } else if is("MAXBYTES", option) {
        bound().map(|bytes| builder.max_bytes(bytes))
    } else if is("ACCESS", option) {
        access(value).map(|access| builder.access(access))
    } else if is("STORAGE", option) {
        storage(value).map(|storage| builder.storage(storage))
    } else if is("ANNOTATION", option) {
        Ok(builder.annotation(words))
    } else if is("LOADORDER", option) {
        let order = words.parse().map_err(|_| {
            error_reply::with_quoted_input(
                "BADSCHEMA '",
                value,
                "' is not a valid load order; use an integer (higher values load first)",
            )
        });
        order.map(|order| builder.load_order(order))
    } else if is("COPIES", option) {
        let placement: Result<Placement, TableError> = words.parse();
        placement
            .map(|placement| builder.placement(placement))
            .map_err(|error| error_reply::from_table_error(&error))
    } else if is("PARTITIONS", option) {
        // A count that is too large is rejected later, with an error that states the limit.
        bound().map(|count| builder.partitioned(u32::try_from(count).unwrap_or(u32::MAX)))
    } else if is("CONSISTENCY", option) {
        let consistency: Result<Consistency, TableError> = words.to_ascii_lowercase().parse();
        let consistency = consistency.map_err(|error| error_reply::from_table_error(&error));
        consistency.map(|consistency| builder.consistency(consistency))
    } else if is("DURABILITY", option) {
        let durability = parse_durability(&words.to_ascii_lowercase());
        durability
            .map(|durability| builder.durability(durability))
            .map_err(|error| error_reply::from_table_error(&error))
    } else {
        return None;
    })
}

/// `T.DROP table`
pub(super) fn drop_table(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let name = text(args, 1);
    Ok(change(context, |catalog| async move { catalog.admin().drop_table(&name).await }))
}

/// `T.ADDINDEX table attribute[+attribute...] [UNIQUE]`
pub(super) fn add_index(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    if let Some(option) = args.get(3).filter(|option| !is("UNIQUE", option)).or(args.get(4)) {
        let usage = "'; usage: T.ADDINDEX table attribute[+attribute...] [UNIQUE]";
        return Err(error_reply::with_quoted_input("ERR unknown option '", option, usage));
    }
    let (name, index) = (text(args, 1), IndexSpec::new(text(args, 2), args.len() > 3));
    Ok(change(context, |catalog| async move { catalog.admin().add_index(&name, index).await }))
}

/// `T.DELINDEX table attribute`
pub(super) fn del_index(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let (name, attribute) = (text(args, 1), text(args, 2));
    Ok(change(context, |catalog| async move { catalog.admin().del_table_index(&name, &attribute).await }))
}

/// `T.ACCESS table rw|ro`
pub(super) fn set_access(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let (name, mode) = (text(args, 1), access(arg(args, 2))?);
    Ok(change(context, |catalog| async move { catalog.admin().change_table_access_mode(&name, mode).await }))
}

/// `T.PROTECT table on|off`
pub(super) fn protect(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let (name, is_on) = (text(args, 1), is("on", arg(args, 2)));
    if !is_on && !is("off", arg(args, 2)) {
        return Err(Answer::error("ERR usage: T.PROTECT table on|off"));
    }
    Ok(change(context, |catalog| async move {
        catalog.admin().change_mark(&name, mnemon_table::Mark::Protected(is_on)).await
    }))
}

/// `T.TTL table ms|none`
pub(super) fn set_ttl(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let (name, value) = (text(args, 1), arg(args, 2));
    let refused = Answer::error("BADSCHEMA T.TTL takes a number of milliseconds above 0, or none");
    let ttl_ms =
        if is("none", value) { None } else { Some(natural(value).filter(|ms| *ms > 0).ok_or(refused)?) };
    Ok(change(context, |catalog| async move { catalog.admin().change_table_ttl(&name, ttl_ms).await }))
}

/// `T.BOUNDS table [MAXENTRIES n|none] [MAXBYTES n|none]`: keeps the limit that it does not mention.
pub(super) fn set_bounds(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    const USAGE: &str = "'; usage: T.BOUNDS table [MAXENTRIES n|none] [MAXBYTES n|none]";
    let (name, mut once, mut bounds) = (text(args, 1), SeenOptions::default(), Vec::new());
    for place in (2..args.len()).step_by(2) {
        let option = arg(args, place);
        let limit = |value: &[u8]| (!is("none", value)).then(|| positive(option, value)).transpose();
        bounds.push(match args.get(place + 1) {
            Some(value) if is("MAXENTRIES", option) => Bound::Entries(limit(value)?),
            Some(value) if is("MAXBYTES", option) => Bound::Bytes(limit(value)?),
            _ => {
                return Err(error_reply::with_quoted_input(
                    "ERR unknown or incomplete option '",
                    option,
                    USAGE,
                ));
            }
        });
        once.insert_unique(option)?;
    }
    if bounds.is_empty() {
        return Err(error_reply::with_quoted_input(
            "ERR no limit was given for table '",
            arg(args, 1),
            USAGE,
        ));
    }
    Ok(change(context, |catalog| async move { catalog.admin().change_table_bounds(&name, &bounds).await }))
}

/// `T.STORAGE table ram|disc|disc_only [DURABILITY d]`
pub(super) fn set_storage(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let refused = |error: TableError| error_reply::from_table_error(&error);
    let name = text(args, 1);
    let storage = storage(arg(args, 2))?;
    let durability = match (args.get(3), args.get(4)) {
        (None, _) => Durability::default(),
        (Some(option), Some(value)) if is("DURABILITY", option) && args.len() == 5 => {
            check_durability_allowed(storage)?;
            parse_durability(&String::from_utf8_lossy(value).to_ascii_lowercase()).map_err(refused)?
        }
        (Some(option), _) => {
            let usage = "'; usage: T.STORAGE table ram|disc|disc_only [DURABILITY commit|interval:MS|none]";
            return Err(error_reply::with_quoted_input("ERR unknown or incomplete option '", option, usage));
        }
    };
    Ok(change(context, |catalog| async move {
        catalog.admin().change_table_storage(&name, storage, durability).await
    }))
}

/// `T.COPY ADD table node [storage]`, `T.COPY DROP table node`, `T.COPY MOVE table from to`,
/// `T.COPY STORAGE table node storage`
pub(super) fn copy(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let (what, name, node) = (arg(args, 1), text(args, 2), text(args, 3));
    let change_of_copies = match args.len() {
        4 if is("ADD", what) => CopyChange::Add(node),
        5 if is("ADD", what) => CopyChange::AddAs(node, storage(arg(args, 4))?),
        5 if is("STORAGE", what) => CopyChange::Store(node, storage(arg(args, 4))?),
        4 if is("DROP", what) => CopyChange::Drop(node),
        5 if is("MOVE", what) => CopyChange::Move { from: node, to: text(args, 4) },
        _ => {
            let usage = "'; usage: T.COPY ADD table node [storage], T.COPY DROP table node, \
                         T.COPY MOVE table from-node to-node, or T.COPY STORAGE table node storage";
            return Err(error_reply::with_quoted_input("ERR unknown or incomplete option '", what, usage));
        }
    };
    Ok(change(context, |catalog| async move { catalog.admin().change_copies(&name, change_of_copies).await }))
}

/// `T.PLACE name [PARTITIONS n] COPIES all|N|node[:storage],... [STORAGE ram|disc|disc_only] [CONSISTENCY strong|eventual]`,
/// `T.PLACE database CONSISTENCY eventual`
pub(super) fn place(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    const USAGE: &str = "'; use one of: `T.PLACE name COPIES all|local|N|node[:storage],... [STORAGE ram|disc|disc_only]`, `T.PLACE name \
        PARTITIONS n COPIES n [STORAGE ram|disc|disc_only] [CONSISTENCY strong|eventual]`, `T.PLACE database CONSISTENCY eventual`";
    let name = text(args, 1);
    if is("CONSISTENCY", arg(args, 2)) && is("EVENTUAL", arg(args, 3)) && args.len() == 4 {
        let layout = LayoutChange::eventual();
        return Ok(change(
            context,
            |catalog| async move { catalog.admin().change_layout(&name, layout).await },
        ));
    }
    let is_partitioned = args.skip(2).iter().step_by(2).any(|option| is("PARTITIONS", option));
    let invalid =
        |option| error_reply::with_quoted_input("ERR unknown or incomplete option '", option, USAGE);
    let mut layout = LayoutChange::default();
    for place in (2..args.len()).step_by(2) {
        let option = arg(args, place);
        let value = args.get(place + 1).ok_or_else(|| invalid(option))?;
        if is("PARTITIONS", option) {
            let count = integer(value).and_then(|count| u32::try_from(count).ok());
            layout.partitions = Some(count.ok_or_else(|| invalid(option))?);
        } else if is("COPIES", option) && is_partitioned {
            let copies = integer(value).and_then(|copies| u16::try_from(copies).ok());
            layout.placement = Some(Placement::Count(copies.ok_or_else(|| invalid(option))?));
        } else if is("COPIES", option) {
            let placement = text(args, place + 1).parse();
            layout.placement = Some(placement.map_err(|refused| error_reply::from_table_error(&refused))?);
        } else if is("STORAGE", option) {
            layout.storage = Some(storage(value).map_err(|_| invalid(option))?);
        } else if is("CONSISTENCY", option)
            && is_partitioned
            && (is("STRONG", value) || is("EVENTUAL", value))
        {
            layout.is_eventual = is("EVENTUAL", value);
        } else {
            return Err(invalid(option));
        }
    }
    check_one_storage(args)?;
    if layout.placement.is_none() {
        return Err(invalid(arg(args, 2)));
    }
    Ok(change(context, |catalog| async move { catalog.admin().change_layout(&name, layout).await }))
}

/// `T.LIST`: the names of the databases in use and of the tables on which the user has a right, including those
/// with no replica on this node.
pub(super) fn list(executor: &mut Executor, _: Args<'_>) -> Answer {
    let catalog = &executor.host.catalog;
    let mut names: Vec<String> = catalog.directory().tables().iter().map(|table| table.name()).collect();
    // Every node has a local table for each database, so a remote database may already be in `names`. Do not
    // list it twice.
    let elsewhere: Vec<String> =
        catalog.directory().remote_tables().into_iter().filter(|name| !names.contains(name)).collect();
    names.extend(elsewhere);
    names.retain(|name| !catalog.directory().is_partition(name) && executor.user.may_list(name));
    Reply::Array(names.into_iter().map(Reply::bulk).collect()).into()
}

/// `T.INFO table`: its schema and sizes.
pub(super) fn info(executor: &mut Executor, args: Args<'_>) -> Answer {
    match named_table(&executor.context(), arg(args, 1)) {
        Ok(table) => {
            let placement = executor.host.catalog.directory().current_placement(&table.schema());
            let mut facts = describe(&table, &placement);
            facts.extend(describe_copies(executor.host.catalog.groups().holders(&table)));
            let risk = executor.host.catalog.directory().risk_of_mixed(&table.name());
            facts.extend(risk.map(|risk| (Reply::StaticBulk("risk"), Reply::bulk(risk))));
            Reply::Map(facts).into()
        }
        Err(refusal) => refusal,
    }
}

/// The `T.INFO` fields of a partitioned table: the properties shared by its partitions, and their total row
/// count.
pub(crate) fn describe_partitioned(
    table: &Table,
    count: u64,
    risk: Option<&'static str>,
) -> Vec<(Reply, Reply)> {
    let number = |number: u64| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
    let of_one_copy =
        ["loaded", "damage", "placement", "size", "memory_bytes", "disc_bytes", "expiring", "subscribers"];
    let mut facts = describe(table, table.schema().placement());
    if let Some(of) = table.partitions().filter(|_| table.is_database()) {
        // The handle of a partitioned database has the schema of the local one.
        let layout = of.partition_layout;
        facts = vec![
            (Reply::StaticBulk("name"), Reply::bulk(table.name())),
            (Reply::StaticBulk("storage"), Reply::StaticBulk(if layout.in_ram { "ram" } else { "disc" })),
            (Reply::StaticBulk("consistency"), Reply::bulk(layout.consistency.to_string())),
            (Reply::StaticBulk("durability"), effective_durability(table).map_or(Reply::Null, Reply::bulk)),
            (Reply::StaticBulk("protected"), number(is_protected(table).into())),
        ];
    }
    facts.retain(|(name, _)| !of_one_copy.into_iter().any(|own| *name == Reply::StaticBulk(own)));
    let partition_layout = table.partitions().map(|of| of.partition_layout);
    let own = [
        (
            "partitions",
            partition_layout
                .map_or(Reply::Null, |partition_layout| Reply::Int(partition_layout.count.into())),
        ),
        (
            "copies",
            partition_layout
                .map_or(Reply::Null, |partition_layout| Reply::Int(partition_layout.copies.into())),
        ),
        ("size", number(count)),
        ("risk", risk.map_or(Reply::Null, Reply::StaticBulk)),
    ];
    facts.extend(own.map(|(name, fact)| (Reply::StaticBulk(name), fact)));
    facts
}

/// The nodes that hold replicas of a table; nulls for a local table.
fn describe_copies(holders: Option<Holders>) -> [(Reply, Reply); 3] {
    let names = |names: Vec<String>| Reply::Array(names.into_iter().map(Reply::bulk).collect());
    let (leader, voters, followers) = match holders {
        Some(holders) => {
            let leader = holders.leader.map_or(Reply::Null, Reply::bulk);
            (leader, names(holders.voters), names(holders.followers))
        }
        None => (Reply::Null, Reply::Null, Reply::Null),
    };
    [("leader", leader), ("voters", voters), ("followers", followers)]
        .map(|(name, fact)| (Reply::StaticBulk(name), fact))
}

fn describe(table: &Table, placement: &Placement) -> Vec<(Reply, Reply)> {
    let schema = table.schema();
    let info = table.recent_info();
    let number = |number: u64| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
    let optional = |bound: Option<u64>| bound.map_or(Reply::Null, number);
    let indexes = |only_unique: bool| {
        let listed = schema.index_specs().into_iter().filter(|index| index.is_unique || !only_unique);
        Reply::Array(listed.map(|index| Reply::bulk(index.name)).collect())
    };
    let access = if schema.access() == AccessMode::ReadOnly { "ro" } else { "rw" };
    let facts = [
        ("name", Reply::bulk(schema.name())),
        ("kind", Reply::StaticBulk(schema.kind().as_str())),
        (
            "attributes",
            Reply::Array(schema.attributes().iter().map(|a| Reply::bulk(a.to_string())).collect()),
        ),
        ("indexes", indexes(false)),
        ("access", Reply::StaticBulk(access)),
        ("storage", Reply::bulk(schema.storage().to_string())),
        ("durability", effective_durability(table).map_or(Reply::Null, Reply::bulk)),
        ("load_order", Reply::Int(schema.load_order().into())),
        ("loaded", Reply::Int(i64::from(table.check_open().is_ok()))),
        ("damage", table.damage().map_or(Reply::Null, Reply::bulk)),
        ("placement", Reply::bulk(placement.to_string())),
        ("consistency", Reply::bulk(schema.consistency().to_string())),
        ("ttl_ms", optional(schema.ttl_ms())),
        ("max_entries", optional(schema.max_entries())),
        ("max_bytes", optional(schema.max_bytes())),
        ("version", number(schema.version())),
        ("size", number(info.size as u64)),
        ("memory_bytes", number(info.memory_bytes as u64)),
        ("disc_bytes", optional(info.disc_bytes)),
        ("expiring", number(info.expiring as u64)),
        ("subscribers", number(info.subscribers as u64)),
        ("protected", number(is_protected(table).into())),
        ("unique", indexes(true)),
    ];
    let annotation = schema.annotation().map(|text| ("annotation", Reply::bulk(text)));
    facts.into_iter().chain(annotation).map(|(name, fact)| (Reply::StaticBulk(name), fact)).collect()
}
