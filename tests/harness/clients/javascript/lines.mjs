// Serves the requests that tests/harness/clients/lines.py describes.
import fs from "node:fs";
import readline from "node:readline";

const PATIENCE_MS = 60000;
const input = readline.createInterface({ input: process.stdin, crlfDelay: Infinity })[Symbol.asyncIterator]();

export const bootstrap = process.argv[2];

// The settings for TLS and SASL that tests/harness/clients/lines.py describes.
export const security = JSON.parse(process.env.CLIENT_SECURITY ?? "{}");
const pem = (path) => path && fs.readFileSync(path);
export const tls = security.ca && { ca: pem(security.ca), cert: pem(security.certificate), key: pem(security.key) };

// Writes a line of the response.
export const print = (...words) => process.stdout.write(words.join("\t") + "\n");
const parsed = (word) => (word === "-" ? null : Buffer.from(word.slice(1), "hex"));
const written = (data) => (data === null || data === undefined ? "-" : "x" + data.toString("hex"));

async function words() {
  const { value, done } = await input.next();
  return done ? null : value.split("\t");
}

// Converts alternating names and values to [name, value] pairs.
export function pairs(flat) {
  return Array.from({ length: flat.length / 2 }, (_, at) => [flat[2 * at], flat[2 * at + 1]]);
}

// Reads the records that follow a produce request.
export async function records(count) {
  const found = [];
  while (found.length < Number(count)) {
    const [partition, timestamp, key, value, ...headers] = await words();
    const named = pairs(headers).map(([name, data]) => [name, parsed(data)]);
    found.push({ partition: Number(partition), timestamp, key: parsed(key), value: parsed(value), headers: named });
  }
  return found;
}

// Prints a record that was read. Its headers are [name, value] pairs.
export function show({ partition, offset, timestamp, key, value, headers }) {
  print(partition, offset, timestamp, written(key), written(value), ...headers.flatMap(([name, data]) => [name, written(data)]));
}

// Returns a promise that `begin` resolves or rejects. It fails with the sentence after a timeout.
export function inTime(sentence, begin) {
  return new Promise((resolve, reject) => {
    setTimeout(() => reject(new Error(sentence())), PATIENCE_MS).unref();
    begin(resolve, reject);
  });
}

// The partitions of each group member. `settled` resolves once every member has a partition and all three partitions are assigned.
export class Shares {
  #held;
  #waiting = null;

  constructor(count) {
    this.#held = Array.from({ length: count }, () => []);
  }

  set(member, partitions) {
    this.#held[member] = partitions;
    this.#look();
  }

  drop(member) {
    this.#held.splice(member, 1);
  }

  settled() {
    return inTime(() => `the partitions of the members are ${JSON.stringify(this.#held)}`, (resolve) => {
      this.#waiting = resolve;
      this.#look();
    });
  }

  #look() {
    if (this.#waiting && this.#held.every((share) => share.length) && this.#held.flat().length === 3) {
      this.#waiting();
      this.#waiting = null;
    }
  }

  print() {
    this.#held.forEach((share) => print(...share));
  }
}

// Returns the handler of `transact`. `init` creates a producer, which has a function for each other step.
export function transactions(init) {
  const producers = new Map();
  return async (name, step, ...rest) => (step === "init" ? producers.set(name, await init(...rest)) : producers.get(name)[step](...rest));
}

// Executes requests until the end of the input.
export async function serve(requests) {
  for (let request = await words(); request; request = await words()) {
    try {
      await requests[request[0]](...request.slice(1));
    } catch (error) {
      print("!" + reason(error).replaceAll("\n", " "));
    }
    print(".");
  }
  process.exit(0);
}

// Returns the innermost cause of an error, as its code if it has one.
function reason(error) {
  const inner = error.errors?.[0] ?? error.cause;
  return inner ? reason(inner) : String(error.type || error.apiId || error.message);
}
