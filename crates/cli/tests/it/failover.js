// A Sentinel client that knows one address. Prints its node's port and the value of a key for each line of input.

const { createInterface } = require("node:readline");
const Redis = require("ioredis");

const client = new Redis({ name: "shop", sentinels: [{ host: "127.0.0.1", port: Number(process.argv[1]) }] });
client.on("error", () => {});
createInterface({ input: process.stdin })
  .on("line", () => client.get("k").then((value) => console.log(`${client.stream.remotePort} ${value}`), (error) => console.log(`${error}`)))
  .on("close", () => process.exit());
