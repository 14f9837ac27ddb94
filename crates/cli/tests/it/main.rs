//! The integration tests of the `mnemon` binary, and of the workspace it stands on top of.

#[cfg(unix)]
mod alarms;
mod backup;
mod bench;
#[cfg(unix)]
mod cluster;
mod console;
mod copies;
#[cfg(unix)]
mod crash;
mod data;
mod deploy;
#[cfg(unix)]
mod erlang;
#[cfg(unix)]
mod eventual;
#[cfg(unix)]
mod eventual_partitions;
mod fetch;
mod full;
#[cfg(unix)]
mod guides;
mod http;
#[cfg(unix)]
mod idle_cluster;
mod import;
#[cfg(target_os = "linux")]
mod kubernetes;
#[cfg(target_os = "linux")]
mod larger;
mod manual;
mod mnesia;
#[cfg(unix)]
mod mnesia_node;
#[cfg(target_os = "linux")]
mod nemesis;
mod operator;
mod partition_pipelines;
mod partitioned_tables;
mod partitioning;
mod partitions;
mod process;
#[cfg(unix)]
mod ram_recovery;
mod redis_cluster;
mod redis_import;
mod reference;
mod repair;
#[cfg(target_os = "linux")]
mod scale;
mod secure;
mod serve;
mod settings;
mod shell;
mod spring;
mod tidy;
mod words;
