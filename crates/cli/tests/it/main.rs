//! Integration tests of the `mnemon` binary and of the workspace as a whole.

mod addresses;
mod alarms;
mod backup;
mod beam;
mod bench;
#[cfg(target_os = "linux")]
mod capped;
#[cfg(target_os = "linux")]
mod clock_skew;
mod cluster;
mod cluster_backups;
mod conformance;
mod console;
mod copies;
mod crash;
mod damaged_replicas;
mod data;
mod default_copies;
mod deploy;
mod diagnostics;
mod discovery;
mod erlang;
mod erlang_module;
mod eventual;
mod eventual_leave;
mod eventual_partitions;
mod failover;
mod fetch;
mod full;
mod guides;
mod history;
mod http;
mod idle_cluster;
mod import;
mod interrupted_moves;
#[cfg(target_os = "linux")]
mod kubernetes;
mod lab;
#[cfg(target_os = "linux")]
mod larger;
mod layouts;
mod libraries;
mod manual;
mod messages;
mod mistakes;
mod mnesia;
mod mnesia_node;
#[cfg(target_os = "linux")]
mod nemesis;
mod offsite;
mod operator;
mod partial_backups;
mod partition_pipelines;
mod partitioned_tables;
mod partitioning;
mod partitions;
mod process;
mod protection;
mod ram_recovery;
mod redis_cluster;
mod redis_export;
mod redis_import;
mod reference;
mod released;
mod repair;
mod repair_replicas;
mod routing;
mod runbook;
#[cfg(target_os = "linux")]
mod scale;
mod scripts;
mod secure;
mod serve;
mod settings;
mod shell;
mod spring;
mod structure;
mod survivors;
#[cfg(target_os = "linux")]
mod suspend;
mod tidy;
mod timed_client;
