//! `ACL`: reports the current user and user permissions. Users come from the configuration; no command
//! changes them.

use crate::answer::Answer;
use crate::command::argument::{arg, is};
use crate::command::channel;
use crate::command::entry::Subcommand;
use crate::executor::Executor;
use crate::protocol::{Args, Reply};
use crate::users::User;

/// The subcommands.
pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand { name: "getuser", arity: 3 },
    Subcommand { name: "help", arity: 2 },
    Subcommand { name: "list", arity: 2 },
    Subcommand { name: "users", arity: 2 },
    Subcommand { name: "whoami", arity: 2 },
];

const HELP: &[&str] = &[
    "ACL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "GETUSER <username>",
    "    Get the user's details.",
    "LIST",
    "    Show users details in config file format.",
    "USERS",
    "    List all the registered usernames.",
    "WHOAMI",
    "    Return the current connection username.",
    "HELP",
    "    Prints this help.",
];

/// `ACL WHOAMI|LIST|USERS|GETUSER|HELP`
pub(super) fn acl(executor: &mut Executor, args: Args<'_>) -> Answer {
    let subcommand = arg(args, 1);
    let users = &executor.host.users;
    if is("WHOAMI", subcommand) {
        return Reply::bulk(executor.user.name().as_bytes()).into();
    }
    if is("USERS", subcommand) {
        let names = users.all().into_iter().map(|user| Reply::bulk(user.name().as_bytes()));
        return Reply::Array(names.collect()).into();
    }
    if is("LIST", subcommand) {
        return Reply::Array(users.all().iter().map(|user| Reply::bulk(line(user))).collect()).into();
    }
    if is("GETUSER", subcommand) {
        return users.find(arg(args, 2)).map_or(Reply::Null.into(), |user| details(&user));
    }
    channel::help(HELP)
}

/// A user's permissions, in Redis's notation where one exists. Table grants use the configuration syntax.
fn commands(user: &User) -> &'static str {
    if user.may_do_everything() { "+@all" } else { "+@all -@admin" }
}

fn tables(user: &User) -> String {
    let Some(rights) = user.rights() else { return "~*".to_owned() };
    rights.grants.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn channels(user: &User) -> String {
    let Some(rights) = user.rights() else { return "&*".to_owned() };
    rights.channels.iter().map(|pattern| format!("&{pattern}")).collect::<Vec<_>>().join(" ")
}

fn line(user: &User) -> String {
    let secret = user.password_hash_hex().map_or("nopass".to_owned(), |secret| format!("#{secret}"));
    let channels = match channels(user) {
        all if all == "&*" => all,
        some => format!("resetchannels {some}"),
    };
    let rules = format!("{} {channels}", tables(user));
    format!("user {} on {secret} {} {}", user.name(), rules.trim(), commands(user))
}

fn details(user: &User) -> Answer {
    let mut flags = vec![Reply::StaticBulk("on")];
    let secret = user.password_hash_hex();
    if secret.is_none() {
        flags.push(Reply::StaticBulk("nopass"));
    }
    let passwords = secret.into_iter().map(Reply::bulk).collect();
    let facts = [
        ("flags", Reply::Set(flags)),
        ("passwords", Reply::Array(passwords)),
        ("commands", Reply::StaticBulk(commands(user))),
        ("keys", Reply::bulk(tables(user))),
        ("channels", Reply::bulk(channels(user))),
        ("selectors", Reply::Array(Vec::new())),
    ];
    Reply::Map(facts.into_iter().map(|(name, fact)| (Reply::StaticBulk(name), fact)).collect()).into()
}
