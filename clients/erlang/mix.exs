defmodule MnemonClient.MixProject do
  use Mix.Project

  def project, do: [app: :mnemon_client, version: "0.1.0", language: :erlang]

  def application, do: [mod: {:mnemon_app, []}]
end
