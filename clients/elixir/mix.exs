defmodule Mnemon.MixProject do
  use Mix.Project

  def project do
    [
      app: :mnemon,
      version: "0.1.0",
      elixir: "~> 1.14",
      description: "Mnesia's API on Mnemon, an in-memory database that runs embedded or as a cluster",
      package: [
        licenses: ["MIT", "Apache-2.0"],
        links: %{},
        build_tools: ["mix", "rebar3"],
        files: ~w(lib src mix.exs rebar.config README.md LICENSE-APACHE LICENSE-MIT)
      ],
      deps: []
    ]
  end

  # If the program also has the Erlang client, this application starts and stops it.
  def application, do: [mod: {Mnemon.Application, []}]
end
