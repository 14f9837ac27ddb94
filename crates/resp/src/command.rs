//! Command definitions and lookup.
//!
//! A command is an entry in a static table ([`table::COMMANDS`]) with its name, arity, flags, keys, family
//! and handler. Data commands are functions from arguments to a [`Plan`] and do not access rows. The executor
//! runs the plans.

mod acl;
pub(crate) mod ambiguity;
pub(crate) mod argument;
mod bits;
mod channel;
pub(crate) mod client;
mod cluster;
mod collection;
mod config;
pub(crate) mod connection;
mod counter;
pub(crate) mod database;
#[cfg(test)]
mod docs;
pub(crate) mod entry;
mod expiry;
mod hash;
mod hyperloglog;
pub(crate) mod info;
mod introspection;
pub(crate) mod key;
mod list;
mod lookup;
pub(crate) mod plan;
mod pop;
pub(crate) mod pop_size;
mod random_elements;
pub(crate) mod record;
mod replication;
pub(crate) mod request;
mod scan;
pub(crate) mod script;
pub(crate) mod sentinel;
mod server;
mod set;
mod slowlog;
pub(crate) mod sort;
mod sorted_set;
mod splitting;
pub(crate) mod stream;
mod string;
mod subscription;
mod table;
pub(crate) mod table_backup;
mod table_changes;
mod table_conflicts;
mod table_history;
mod table_join;
mod table_query;
mod table_row;
mod table_schema;
mod table_transform;
mod table_wait;
pub(crate) mod timeout;
pub(crate) mod transaction;

pub(crate) use channel::channel_closed_message;
pub(crate) use client::{command_code, command_name};
pub(crate) use config::set_bound;
pub(crate) use entry::{Command, Family, Run, flag};
pub(crate) use lookup::{Found, find, find_with_index};
pub(crate) use plan::{
    Context, Decide, DecideAcross, Decision, FinishMany, FinishOne, FinishRead, Outcomes, Plan, TableKey,
    Target,
};
pub(crate) use record::table as named_table;
pub(crate) use request::Request;
pub(crate) use splitting::Splitting;
pub(crate) use subscription::{event_answer, event_message, table_dropped_message};
pub(crate) use table::{COMMANDS, START_IDS};
pub(crate) use table_join::joined_tables;
pub(crate) use table_query::request_of;
pub(crate) use table_schema::describe_partitioned;
