//! Integration tests of the `mnemon` binary and of the workspace as a whole.

#[cfg(unix)]
mod addresses;
mod alarms;
mod backup;
#[cfg(unix)]
mod beam;
mod bench;
#[cfg(target_os = "linux")]
mod clock_skew;
#[cfg(unix)]
mod cluster;
mod cluster_backups;
#[cfg(unix)]
mod conformance;
mod console;
mod copies;
#[cfg(unix)]
mod crash;
mod data;
mod deploy;
mod diagnostics;
#[cfg(unix)]
mod discovery;
#[cfg(unix)]
mod erlang;
#[cfg(unix)]
mod erlang_module;
#[cfg(unix)]
mod eventual;
#[cfg(unix)]
mod eventual_leave;
mod eventual_partitions;
mod failover;
mod fetch;
mod full;
#[cfg(unix)]
mod guides;
mod http;
#[cfg(unix)]
mod idle_cluster;
mod import;
#[cfg(unix)]
mod interrupted_moves;
#[cfg(target_os = "linux")]
mod kubernetes;
#[cfg(unix)]
mod lab;
#[cfg(target_os = "linux")]
mod larger;
mod layouts;
#[cfg(unix)]
mod libraries;
mod manual;
#[cfg(unix)]
mod messages;
mod mnesia;
#[cfg(unix)]
mod mnesia_node;
#[cfg(target_os = "linux")]
mod nemesis;
mod offsite;
mod operator;
#[cfg(unix)]
mod partial_backups;
mod partition_pipelines;
mod partitioned_tables;
mod partitioning;
mod partitions;
mod process;
#[cfg(unix)]
mod ram_recovery;
mod redis_cluster;
#[cfg(unix)]
mod redis_export;
mod redis_import;
mod reference;
#[cfg(unix)]
mod released;
mod repair;
#[cfg(unix)]
mod routing;
mod runbook;
#[cfg(target_os = "linux")]
mod scale;
#[cfg(unix)]
mod scripts;
mod secure;
mod serve;
mod settings;
mod shell;
mod spring;
#[cfg(unix)]
mod survivors;
#[cfg(target_os = "linux")]
mod suspend;
mod tidy;
mod timed_client;
