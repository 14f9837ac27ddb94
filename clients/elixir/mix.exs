defmodule Mnemon.MixProject do
  use Mix.Project

  def project do
    [
      app: :mnemon,
      version: "0.1.0",
      elixir: "~> 1.14",
      description: "Tables of Mnemon nodes from Elixir and Erlang, with transactions",
      package: [licenses: ["MIT", "Apache-2.0"]],
      deps: []
    ]
  end

  # If the program also has the Erlang client, this application starts and stops it.
  def application, do: [mod: {Mnemon.Application, []}]
end
