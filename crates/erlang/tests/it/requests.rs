//! Mnesia-style table requests.

use crate::node::Server;

#[tokio::test]
async fn records_are_written_read_and_found() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, users, [{type, ordered_set}, {attributes, [id, name, age]}, {index, [name]}]}),
             {ok, [users]} = Call(mnemon, tables),
             Ada = {users, 1, <<\"Ada\">>, 36}, Joe = {users, 2, <<\"Joe\">>, 58}, Bob = {users, 3, <<\"Bob\">>, 12},
             [ok = Call(users, {write, User}) || User <- [Ada, Joe]],
             {ok, true} = Call(users, {insert_new, Bob}), {ok, false} = Call(users, {insert_new, Bob}),
             {ok, [Ada]} = Call(users, {read, 1}), {ok, []} = Call(users, {read, 9}),
             {ok, [Ada]} = Call(mnemon, {read, users, 1}), {ok, [Ada]} = Call(users, {dirty_read, 1}),
             {ok, [Joe]} = Call(users, {match_object, {users, '_', <<\"Joe\">>, '$1'}}),
             {ok, [Ada, Joe]} = Call(users, {match_object, {users, '_', '_', '_'}, 2}),
             {ok, [Bob]} = Call(users, {index_read, name, <<\"Bob\">>}),
             {ok, [1, 2, 3]} = Call(users, all_keys),
             {ok, 1} = Call(users, first), {ok, 3} = Call(users, last), {ok, 2} = Call(users, {next, 1}), {ok, 2} = Call(users, {prev, 3}),
             {ok, '$end_of_table'} = Call(users, {next, 3}),
             {ok, 37} = Call(users, {update_counter, 1, age, 1}),
             ok = Call(users, {delete, 1}), ok = Call(users, {delete_object, Joe}),
             {ok, [Bob]} = Call(users, {match_object, {'_', '_', '_', '_'}}),
             {ok, #{size := 1, type := ordered_set, index := [name]}} = Call(users, table_info),
             ok = Call(users, clear_table), {ok, []} = Call(users, all_keys),
             ok = Call(users, {write, {users, 5, <<>>, 1}, 1}),
             Expired = fun Expired() -> case Call(users, {read, 5}) of {ok, []} -> ok; _ -> Expired() end end,
             ok = Expired()",
        )
        .await;
}

#[tokio::test]
async fn counters_and_bags_are_as_in_mnesia() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, hits}),
             {ok, 5} = Call(hits, {dirty_update_counter, home, 5}), {ok, 3} = Call(hits, {update_counter, home, -2}),
             {ok, [{hits, home, 3}]} = Call(hits, {read, home}),
             ok = Call(mnemon, {create_table, tags, #{type => bag, attributes => [{id, int}, tag]}}),
             [ok = Call(tags, {write, {tags, 1, Tag}}) || Tag <- [red, blue, red]],
             {ok, [{tags, 1, red}, {tags, 1, blue}]} = Call(tags, {read, 1}),
             {ok, [1]} = Call(tags, all_keys),
             {error, {unsupported, _}} = Call(tags, {update_counter, 1, 1}),
             {error, {bad_record, _}} = Call(tags, {write, {tags, one, red}})",
        )
        .await;
}

#[tokio::test]
async fn match_specifications_shape_the_results() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, t, [{type, ordered_set}, {attributes, [k, a, b]}]}),
             [ok = Call(t, {write, {t, K, K rem 3, {K, [K]}}}) || K <- lists:seq(1, 9)],
             Select = fun(Specs) -> Call(t, {select, Specs}) end,
             {ok, [{t, 1, 1, {1, [1]}}]} = Select([{{t, 1, '_', '_'}, [], ['$_']}]),
             {ok, [8, 9]} = Select([{{t, '$1', '_', '_'}, [{'>', '$1', 7}], ['$1']}]),
             {ok, [8, 9]} = Select([{{t, '$1', '_', '_'}, [{'<', 7, '$1'}], ['$1']}]),
             {ok, [{2, x}, {5, x}]} =
                 Select([{{t, '$1', '$2', '_'}, [{'andalso', {'==', '$2', 2}, {'not', {'=:=', '$1', 8}}}], [{{'$1', x}}]}]),
             {ok, [[3, [3]]]} = Select([{{t, 3, '_', {'$1', '$2'}}, [], ['$$']}]),
             {ok, [1, 2]} = Select([{{t, '$1', '$1', '_'}, [], ['$1']}]),
             {ok, [low, low, high]} =
                 Select([{{t, '$1', '_', '_'}, [{'<', '$1', 3}], [low]}, {{t, '$1', '_', '_'}, [{'=:=', '$1', 9}], [high]}]),
             {ok, [1, 2]} = Call(t, {select, [{{t, '$1', '_', '_'}, [], ['$1']}], 2}),
             {error, {bad_query, Text}} = Select([{{t, '$1', '_', '_'}, [{is_prime, '$1'}], ['$1']}]),
             true = is_integer(element(1, binary:match(Text, <<\"is_prime\">>))),
             [{error, {bad_query, _}} = Select(Specs)
              || Specs <- [x, [x], [{{t, '_'}, [], []}], [{{t, 1, 2, 3}, [{'>', '$1', 1}], ['$_']}],
                           [{{t, 1, 2, 3}, [], ['$1']}]]]",
        )
        .await;
}

/// Mnesia evaluates match specifications with ETS, which is the oracle here.
#[tokio::test]
async fn a_search_returns_the_result_of_mnesia() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, t, [{type, ordered_set}]}),
             Ets = ets:new(t, [ordered_set, {keypos, 2}]),
             Plan = #{plan => pro, seats => 3},
             [begin ets:insert(Ets, Record), ok = Call(t, {write, Record}) end
              || Record <- [{t, 1, Plan}, {t, 2, [2, x]}, {t, 3, [{a}]}, {t, 4, {Plan}}, {t, 5, '$01'}, {t, 6, ['$1']}]],
             Head = {t, '$1', '$2'},
             Guard = fun(Test) -> [{Head, [Test], ['$1']}] end,
             Result = fun(Body) -> [{Head, [], [Body]}] end,
             Same = [Result(#{meta => '$2'}), Result([#{{{k}} => #{all => '$_', bound => '$$', pair => {{'$1', {const, '$2'}}}}}]),
                     Result(#{}), Result('$01'), Guard({'==', '$2', [{{a}}]}), Guard({'==', '$2', [{const, '$1'}]}),
                     Guard({'=:=', '$2', {const, Plan}}), Guard({'==', '$2', Plan#{seats => {const, 3}}}), Guard({'==', '$2', '$01'})]
                 ++ [[{{t, '_', Part}, [], ['$_']}] || Part <- [#{plan => pro}, #{}, {#{plan => pro}}, '$01']]
                 ++ [Guard({'==', '$2', Value}) || Value <- [['$1', x], {{'$1'}}, #{a => '$1'}, '$_', ['$$'], [{hd, [a]}]]]
                 ++ [Result(Body) || Body <- [#{'$1' => a}, #{a => {hd, [a]}}]] ++ [[], [{{u, '_', '_'}, [], [x]}], [{'_', [], [x, y]}]],
             Refused = [Result(#{a => '$3'}), Result('$70000'), Result({}), Guard({'and'}), [{{t, '_', #{'_' => 1}}, [], [x]}]],
             Wrong = [{Specs, Got} || Specs <- Same, Got <- [Call(t, {select, Specs})], Got =/= {ok, ets:select(Ets, Specs)}],
             Accepted = [Specs || Specs <- Refused, case Call(t, {select, Specs}) of {error, {bad_query, _}} -> false; _ -> true end],
             {[], []} = {Wrong, Accepted},
             Spelled = [{{t, '$1', #{plan => <<\"pro\">>}}, [{'==', a, <<\"a\">>}], ['$1']}],
             [{ok, [1]}, {ok, []}] = [Call(t, {Verb, Spelled}) || Verb <- [select, exact_select]],
             {ok, [{t, 1, Plan}]} = Call(t, {match_object, {t, '_', #{plan => pro}}}),
             {ok, [found]} = Call(t, {select, [{{t, '_'}, [], [short]}, {{t, 5, '_'}, [], [found]}], 1})",
        )
        .await;
}

#[tokio::test]
async fn wide_terms_are_stored_and_deep_terms_are_refused() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, t}),
             Deep = lists:foldl(fun(_, Inner) -> {Inner} end, x, lists:seq(1, 200)),
             {error, {bad_request, _}} = Call(t, {write, {t, 1, Deep}}),
             {ok, []} = Call(t, all_keys),
             Terms = [-1, 1 bsl 62, 1 bsl 63, 1 bsl 127, -(1 bsl 63), 1.5, 'ä', <<0, 255>>, \"text\", [], {}, #{1 => #{}}, [a, {b, [<<>>]}], true, nil,
                      lists:duplicate(70000, 1), list_to_tuple(lists:seq(1, 300))],
             [begin ok = Call(t, {write, {t, 1, Term}}), {ok, [{t, 1, Term}]} = Call(t, {read, 1}) end || Term <- Terms]",
        )
        .await;
}

#[tokio::test]
async fn an_unknown_request_lists_the_supported_ones() {
    let Some(server) = Server::start().await else { return };
    server
        .run(
            "ok = Call(mnemon, {create_table, t}),
             [{error, {bad_request, _}} = Call(t, Request) || Request <- [x, {read}, {read, 1, 2}, [], 7, {1, 2}, {write}]],
             [{error, {bad_request, _}} = Call(mnemon, Request) || Request <- [x, {transaction_commit, x}, {create_table, t, x}, {create_table, 1}]],
             {error, {no_table, _}} = Call(mnemon, {read, absent, 1}),
             {error, {already_exists, _}} = Call(mnemon, {create_table, t}),
             {error, {bad_schema, _}} = Call(mnemon, {create_table, u, [{colour, red}]}),
             {error, {unsupported, _}} = Call(mnemon, {read, db0, <<\"key\">>}),
             [{error, {bad_record, _}} = Call(t, {write, Record}) || Record <- [{u, 1, 2}, {t, 1}, {t, 1, 2, 3}, {}, x]]",
        )
        .await;
}
