//! Terms of every type, and generated match specifications with ETS as the oracle. The checks are in
//! `terms.erl`.

use mnemon_testkit::{Seed, scaled};

use crate::node::Server;

const LOAD: &str = concat!(
    "{ok, terms, Code} = compile:file(\"",
    env!("CARGO_MANIFEST_DIR"),
    "/tests/it/terms.erl\", [binary, report]), {module, terms} = code:load_binary(terms, \"terms\", Code)"
);

#[tokio::test]
async fn every_term_is_returned_as_key_value_map_key_and_indexed_attribute() {
    let Some(server) = Server::start().await else { return };
    server.run(&format!("{LOAD}, terms:round_trip(Call)")).await;
}

#[tokio::test]
async fn generated_specifications_select_the_same_as_ets() {
    let Some(server) = Server::start().await else { return };
    let seed = Seed::of("generated_specifications_select_the_same_as_ets");
    let count: usize = scaled(400, 2_000);
    server.run(&format!("{LOAD}, terms:compare(Call, {}, {count})", seed.random(0).next())).await;
}

#[tokio::test]
async fn every_atom_is_greater_than_a_large_integer() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, t}),
             [ok = Call(t, {write, {t, Value, Value}}) || Value <- ['', '$a', a, 1 bsl 63]],
             {ok, Found} = Call(t, {select, [{{t, '_', '$1'}, [{'>', '$1', 1 bsl 64}], ['$1']}]}),
             ['', '$a', a] = lists:sort(Found)",
        )
        .await;
}

#[tokio::test]
async fn a_specification_cannot_use_unlimited_memory() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, t}), ok = Call(t, {write, {t, 1, <<0:8000000>>}}),
             Copies = lists:duplicate(1000, {size, '$_'}),
             {error, {too_large, _}} = Call(t, {select, [{'_', [], [Copies]}]}),
             {error, {too_large, _}} = Call(t, {select, [{'_', [{is_list, Copies}], [x]}]}),
             {ok, ['EXIT']} = Call(t, {select, [{'_', [], [{'bsl', 1, 1 bsl 40}]}]})",
        )
        .await;
}
