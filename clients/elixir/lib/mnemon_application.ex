defmodule Mnemon.Application do
  @moduledoc false
  # This client has no processes. A program that has replaced `:mnesia` with `:mnemon` starts and
  # stops the Erlang client through this application. That client is not a dependency, so the
  # compiler would warn about a direct call.

  use Application

  @impl true
  @spec start(Application.start_type(), term()) :: {:ok, pid()} | {:error, term()}
  def start(type, args) do
    if has_erlang_client?(),
      do: apply(:mnemon_alias, :start, [type, args]),
      else: Supervisor.start_link([], strategy: :one_for_one)
  end

  @impl true
  @spec stop(term()) :: :ok
  def stop(state) do
    if has_erlang_client?(), do: apply(:mnemon_alias, :stop, [state]), else: :ok
  end

  @spec has_erlang_client?() :: boolean()
  defp has_erlang_client?, do: Code.ensure_loaded?(:mnemon_alias)
end
