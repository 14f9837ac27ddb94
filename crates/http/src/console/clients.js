// The connected Redis clients.

import { confirmed } from "./dialog.js";
import { button, command, el, fill, may, seconds, table, watch } from "./page.js";

export async function clients(place) {
  const refresh = async () => {
    const { clients } = await watch("clients?limit=200");
    const end = (client) => async () => {
      if (!await confirmed(`Close the connection of ${client.name || client.address}?`, "Close")) return;
      await command(["CLIENT", "KILL", "ID", client.id]);
      await refresh();
    };
    fill(place, el("h1", {}, "Clients"), el("section", {}, table([
      ["Client", (client) => client.name || client.address], ["User", (client) => client.user],
      ["Database", (client) => client.database, true], ["Last command", (client) => el("code", {}, client.command)],
      ["Idle", (client) => seconds(client.idle_s), true], ["Connected", (client) => seconds(client.age_s), true],
      ["", (client) => may("admin") && button("Close", end(client), { class: "risky" })],
    ], clients, "No Redis client is connected to this node.")));
  };
  await refresh();
  return refresh;
}
