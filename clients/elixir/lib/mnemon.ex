defmodule Mnemon do
  @moduledoc """
  Tables of Mnemon nodes, by the names that Mnesia's functions have.

      nodes = [:"n1@127.0.0.1", :"n2@127.0.0.1"]
      :ok = Mnemon.create_table(nodes, :users, attributes: [:id, :name, :age], copies: :all)
      :ok = Mnemon.write(nodes, {:users, 1, "Ada", 36})
      {:ok, [{:users, 1, "Ada", 36}]} = Mnemon.read(nodes, :users, 1)

  The first argument says where: a node, a list of nodes, or the handle of a transaction. Of a list the first node that can
  answer does, and a node that has failed to answer is tried last until it responds again.
  A write that may have reached a node which is then lost is not sent to another one: the answer is
  `{:error, {:outcome_unknown, text}}`, and whether it was applied can be read.

  Every function answers `:ok`, `{:ok, value}` or `{:error, {reason, text}}`. Nothing here needs Elixir at run time, so Erlang
  programs call the compiled module as `'Elixir.Mnemon':read(Node, users, 1)`.
  """

  # Longer than a node waits for a majority of its cluster.
  @timeout_ms 20_000
  # The interval and the timeout of the probes of an unresponsive node.
  @probe_ms 1_000
  # For how long a transaction that meets conflicts is run again.
  @retry_ms 10_000
  # The conflicts after which a node runs the retry loop, and locks the rows if needed.
  @conflicts_before_loop 2
  # The refusals of one node that another one may not share. Nothing was done.
  @elsewhere [:no_copy, :loading, :no_quorum, :overloaded]

  @type transaction :: {__MODULE__, [node()], reference()}
  @type where :: node() | [node()] | transaction()
  @type failure :: {:error, {reason :: atom(), text :: binary()}}
  @type table :: atom() | binary()
  @typep retry_loop :: nil | {node(), binary()}
  @typep read_reply :: {:ok, list(), token :: binary()} | failure()

  @doc "The names of all tables that may be used."
  @spec tables(node() | [node()]) :: {:ok, [atom()]} | failure()
  def tables(where), do: ask(where, :tables, :read)

  @doc """
  Makes a table. Options are those of Mnesia, `:attributes`, `:type`, `:index`, `:access_mode`, `:load_order`, and those of
  Mnemon: `:copies`, `:storage`, `:durability`, `:consistency`, `:ttl_ms`, `:max_entries`, `:max_bytes`.
  """
  @spec create_table(node() | [node()], table(), list()) :: :ok | failure()
  def create_table(where, table, options \\ []),
    do: ask(where, {:create_table, table, options}, :write)

  @doc "Drops a table with its records."
  @spec delete_table(node() | [node()], table()) :: :ok | failure()
  def delete_table(where, table), do: ask(where, {:delete_table, table}, :write)

  @doc "The records under a key: one or none, in a bag any number."
  @spec read(where(), table(), term()) :: {:ok, [tuple()]} | failure()
  def read(where, table, key), do: find(where, table, {:read, key})

  @doc "The records that match a pattern such as `{:users, :_, \"Ada\", :_}`, at most `limit` of them."
  @spec match_object(where(), tuple(), pos_integer() | :infinity) :: {:ok, [tuple()]} | failure()
  def match_object(where, pattern, limit \\ :infinity)

  def match_object(where, pattern, :infinity),
    do: find(where, :erlang.element(1, pattern), {:match_object, pattern})

  def match_object(where, pattern, limit),
    do: find(where, :erlang.element(1, pattern), {:match_object, pattern, limit})

  @doc "What match specifications say of the records, as `:mnesia.select/2`; at most `limit` results."
  @spec select(where(), table(), [tuple()], pos_integer() | :infinity) ::
          {:ok, list()} | failure()
  def select(where, table, specifications, limit \\ :infinity)

  def select(where, table, specifications, :infinity),
    do: find(where, table, {:select, specifications})

  def select(where, table, specifications, limit),
    do: find(where, table, {:select, specifications, limit})

  @doc "The records whose indexed attribute has this value."
  @spec index_read(where(), table(), atom(), term()) :: {:ok, [tuple()]} | failure()
  def index_read(where, table, attribute, value),
    do: find(where, table, {:index_read, attribute, value})

  @doc "The keys of all records."
  @spec all_keys(where(), table()) :: {:ok, list()} | failure()
  def all_keys(where, table), do: find(where, table, :all_keys)

  @doc "Writes a record; in a bag, adds it."
  @spec write(where(), tuple()) :: :ok | failure()
  def write(where, record), do: change(where, :erlang.element(1, record), {:write, record})

  @doc "Deletes all records under a key."
  @spec delete(where(), table(), term()) :: :ok | failure()
  def delete(where, table, key), do: change(where, table, {:delete, key})

  @doc "Deletes the record that equals this one."
  @spec delete_object(where(), tuple()) :: :ok | failure()
  def delete_object(where, record),
    do: change(where, :erlang.element(1, record), {:delete_object, record})

  @doc "Writes a record unless its key is there; whether it was written. In a transaction read the key instead."
  @spec insert_new(node() | [node()], tuple()) :: {:ok, boolean()} | failure()
  def insert_new(where, record),
    do: ask(where, {:insert_new, :erlang.element(1, record), record}, :write)

  @doc """
  Adds to an integer attribute, by default to the one behind the key, and gives the sum. A record that is missing is made. In a
  transaction read the record and write it instead.
  """
  @spec update_counter(node() | [node()], table(), term(), integer()) ::
          {:ok, integer()} | failure()
  def update_counter(where, table, key, increment),
    do: ask(where, {:update_counter, table, key, increment}, :write)

  @spec update_counter(node() | [node()], table(), term(), atom(), integer()) ::
          {:ok, integer()} | failure()
  def update_counter(where, table, key, attribute, increment),
    do: ask(where, {:update_counter, table, key, attribute, increment}, :write)

  @doc """
  Runs a function as a transaction: all that it reads through its handle is of one state, and what it writes is applied together if
  that state still holds, or not at all.

      Mnemon.transaction(nodes, fn tx ->
        {:ok, [{:accounts, "ada", coins}]} = Mnemon.read(tx, :accounts, "ada")
        :ok = Mnemon.write(tx, {:accounts, "ada", coins - 10})
        coins - 10
      end)

  Answers `{:ok, result of the function}`. After a conflict the function runs again, so it must be safe to repeat. If it
  keeps conflicting, other writers of its rows wait for it.

  Any node can run the transaction. A node without a replica of the tables adds a round trip to each step.
  """
  @spec transaction(node() | [node()], (transaction() -> result)) :: {:ok, result} | failure()
        when result: term()
  def transaction(where, function) when is_function(function, 1) do
    run(nodes_of(where), function, now_ms() + @retry_ms, 1, nil)
  end

  @doc "Ends a transaction without any effect; it answers `{:error, {:aborted, reason}}`."
  @spec abort(transaction(), term()) :: no_return()
  def abort({__MODULE__, _nodes, id}, reason), do: throw({id, {:aborted, reason}})

  defp run(nodes, function, deadline_ms, number, loop) do
    id = make_ref()
    # The steps so far, newest first, and the attempt that a node keeps open for them: `nil`, or
    # `{node, attempt ID, writes not yet sent}`.
    :erlang.put(id, {[], with({node, attempt_id} <- loop, do: {node, attempt_id, []})})

    {outcome, next_loop} =
      try do
        outcome = attempt(nodes, function, id, loop)
        {outcome, keep_loop(id, loop, outcome, deadline_ms)}
      after
        close(id)
        :erlang.erase(id)
      end

    if next_loop != nil or may_retry?(outcome, deadline_ms) do
      run(nodes, function, deadline_ms, number + 1, await_turn(nodes, number, next_loop))
    else
      outcome
    end
  end

  @spec attempt([node()], (transaction() -> term()), reference(), retry_loop()) ::
          {:ok, term()} | {:error, term()}
  defp attempt(nodes, function, id, loop) do
    result = function.({__MODULE__, nodes, id})
    {steps, _attempt} = :erlang.get(id)

    # All reads saw one state, so a transaction without writes needs no validation.
    with true <- :lists.any(&(tuple_size(&1) == 2), steps),
         {:ok, _results} <- commit(nodes, id, loop) do
      {:ok, result}
    else
      false -> {:ok, result}
      failure -> failure
    end
  catch
    :throw, {^id, reason} -> {:error, reason}
  end

  @spec may_retry?(term(), integer()) :: boolean()
  defp may_retry?({:error, {:conflict, _text}}, deadline_ms), do: now_ms() < deadline_ms
  defp may_retry?(_outcome, _deadline_ms), do: false

  # Returns the retry loop if the next run continues it, and keeps it from being closed.
  @spec keep_loop(reference(), retry_loop(), term(), integer()) :: retry_loop()
  defp keep_loop(id, loop, outcome, deadline_ms) do
    with {steps, {node, attempt_id, _unsent}} when loop == {node, attempt_id} <- :erlang.get(id),
         true <- may_retry?(outcome, deadline_ms) do
      :erlang.put(id, {steps, nil})
      loop
    else
      _ -> nil
    end
  end

  # Waits until the next run should start. A retry loop has already waited on its node.
  @spec await_turn([node()], pos_integer(), retry_loop()) :: retry_loop()
  defp await_turn(_nodes, _conflicts, {node, attempt_id}), do: begin(node, attempt_id)

  defp await_turn(nodes, conflicts, nil) do
    # Not at the same moment as the others that have met the conflict.
    :timer.sleep(:rand.uniform(:erlang.bsl(1, :erlang.min(conflicts - 1, 7))))

    if conflicts >= @conflicts_before_loop,
      do: begin(hd(nodes_of(nodes)), :erlang.term_to_binary(make_ref()))
  end

  @spec begin(node(), binary()) :: retry_loop()
  defp begin(node, attempt_id) do
    if ask_node(node, {:transaction_begin, attempt_id}, :read) == :ok, do: {node, attempt_id}
  end

  # Only the attempt of a retry loop has locks, and can commit itself.
  @spec commit([node()], reference(), retry_loop()) :: term()
  defp commit(nodes, id, loop) do
    case :erlang.get(id) do
      {_steps, {node, attempt_id, unsent}} when loop == {node, attempt_id} ->
        case ask_node(node, {:transaction_finish, attempt_id, :lists.reverse(unsent)}, :write) do
          {:error, {:not_open, _text}} -> commit_steps(nodes, close(id))
          {:elsewhere, _failure} -> commit_steps(nodes, close(id))
          answer -> answer
        end

      {steps, _attempt} ->
        commit_steps(nodes, steps)
    end
  end

  @spec commit_steps([node()], [tuple()]) :: term()
  defp commit_steps(nodes, steps),
    do: ask(nodes, {:transaction_commit, :lists.reverse(steps)}, :write)

  # Sends only the new writes if a node has an open attempt, and otherwise all steps.
  @spec read_next([node()], reference(), {table(), term()}) :: read_reply()
  defp read_next(nodes, id, wanted) do
    case :erlang.get(id) do
      {_steps, nil} ->
        open(nodes_of(nodes), id, wanted)

      {_steps, {node, attempt_id, unsent}} ->
        case ask_node(
               node,
               {:transaction_next, attempt_id, :lists.reverse(unsent), wanted},
               :read
             ) do
          {:error, {:not_open, _text}} -> open([node | :lists.delete(node, nodes)], id, wanted)
          {:elsewhere, failure} when nodes == [node] -> failure
          {:elsewhere, _failure} -> open(:lists.delete(node, nodes), id, wanted)
          answer -> answer
        end
    end
  end

  # Replays all steps in a new attempt, on the first node that can answer.
  @spec open([node(), ...], reference(), {table(), term()}) :: read_reply()
  defp open([node | others], id, wanted) do
    steps = close(id)
    attempt_id = :erlang.term_to_binary(make_ref())
    :erlang.put(id, {steps, {node, attempt_id, []}})

    case ask_node(node, {:transaction_open, attempt_id, :lists.reverse(steps), wanted}, :read) do
      {:elsewhere, _failure} when others != [] -> open(others, id, wanted)
      {:elsewhere, failure} -> failure
      answer -> answer
    end
  end

  # Releases the open attempt, if any, and returns the steps. If the cast is lost, the attempt expires.
  @spec close(reference()) :: [tuple()]
  defp close(id) do
    case :erlang.get(id) do
      {steps, {node, attempt_id, _unsent}} ->
        # Unlike `:gen_server.cast/2`, this never waits for a congested connection or opens a new one.
        cast = {:"$gen_cast", {:transaction_close, attempt_id}}
        :erlang.send({:mnemon, node}, cast, [:noconnect, :nosuspend])
        :erlang.put(id, {steps, nil})
        steps

      {steps, nil} ->
        steps
    end
  end

  defp find({__MODULE__, nodes, id}, table, request) do
    case read_next(nodes, id, {table, request}) do
      {:ok, found, token} ->
        {steps, {node, attempt_id, _sent}} = :erlang.get(id)
        :erlang.put(id, {[{table, request, token} | steps], {node, attempt_id, []}})
        {:ok, found}

      {:error, {:conflict, _text} = conflict} ->
        throw({id, conflict})

      failure ->
        # The attempt may contain a read that is not among the steps, or lack some writes.
        close(id)
        failure
    end
  end

  defp find(where, table, request), do: ask(where, with_table(table, request), :read)

  defp change({__MODULE__, _nodes, id}, table, request) do
    step = {table, request}

    case :erlang.get(id) do
      {steps, nil} ->
        :erlang.put(id, {[step | steps], nil})

      {steps, {node, attempt_id, unsent}} ->
        :erlang.put(id, {[step | steps], {node, attempt_id, [step | unsent]}})
    end

    :ok
  end

  defp change(where, table, request), do: ask(where, with_table(table, request), :write)

  # `{:read, key}` to a table is `{:read, table, key}` to the node.
  defp with_table(table, request) when is_atom(request), do: {request, table}
  defp with_table(table, request), do: :erlang.insert_element(2, request, table)

  defp ask({__MODULE__, _nodes, _id}, _request, _kind) do
    {:error, {:unsupported, "transactions read, write and delete; do this outside of one"}}
  end

  defp ask(where, request, kind), do: ask_first(nodes_of(where), request, kind)

  defp ask_first([node | others], request, kind) do
    case ask_node(node, request, kind) do
      {:elsewhere, _failure} when others != [] -> ask_first(others, request, kind)
      {:elsewhere, failure} -> failure
      answer -> answer
    end
  end

  @spec ask_node(node(), term(), :read | :write) :: term()
  defp ask_node(node, request, kind) do
    if :net_kernel.connect_node(node) == true do
      call(node, request, kind)
    else
      suspect(node)
      {:elsewhere, {:error, {:nodedown, "the node cannot be reached; is it running?"}}}
    end
  end

  defp call(node, request, kind) do
    case :gen_server.call({:mnemon, node}, request, @timeout_ms) do
      {:error, {reason, _text}} = failure when reason in @elsewhere -> {:elsewhere, failure}
      answer -> answer
    end
  catch
    :exit, _lost when kind == :read ->
      suspect(node)
      {:elsewhere, {:error, {:nodedown, "the node has not answered"}}}

    :exit, _lost ->
      suspect(node)
      text = "the node was lost before it answered; read whether the change was applied"
      {:error, {:outcome_unknown, text}}
  end

  # A node is suspected while its probe is registered.
  defp suspect(node) do
    probe = spawn(fn -> probe(node) end)

    try do
      :erlang.register(probe_name(node), probe)
    catch
      :error, :badarg -> :erlang.exit(probe, :kill)
    end
  end

  defp probe(node) do
    :timer.sleep(@probe_ms)
    with {:badrpc, _} <- :rpc.call(node, :mnemon, :tables, [], @probe_ms), do: probe(node)
  end

  defp probe_name(node),
    do: :erlang.binary_to_atom("Mnemon.Probe." <> :erlang.atom_to_binary(node))

  defp nodes_of(nodes) when is_list(nodes) and nodes != [] do
    {responsive, suspected} =
      :lists.partition(&(:erlang.whereis(probe_name(&1)) == :undefined), nodes)

    responsive ++ suspected
  end

  defp nodes_of(node) when is_atom(node), do: [node]

  defp now_ms, do: :erlang.monotonic_time(:millisecond)
end
