// index.d.ts documents this module. It uses CommonJS, so that both `require` and `import` can load it.
"use strict";

const { spawn } = require("node:child_process");
const { randomUUID } = require("node:crypto");
const fs = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { createInterface } = require("node:readline");

const STOP_MS_MAX = 30_000;
const REMEDY = "Set YEOUL to the path of the program, or unset it and run `packaging/install` in Yeoul's repository";

// A file without a name, so that a killed test leaves nothing. A pipe would fill while a debugger pauses the test.
class Log {
  #finalText;

  constructor() {
    const path = join(tmpdir(), `yeoul-${randomUUID()}.log`);
    this.file = fs.openSync(path, "wx+", 0o600);
    fs.unlinkSync(path);
  }

  text() {
    if (this.#finalText !== undefined) return this.#finalText;
    const bytes = Buffer.alloc(fs.fstatSync(this.file).size);
    fs.readSync(this.file, bytes, 0, bytes.length, 0);
    return bytes.toString();
  }

  close() {
    this.#finalText = this.text();
    fs.closeSync(this.file);
  }
}

function readyLine(child, log, timeoutMs) {
  let timer;
  return new Promise((resolve, reject) => {
    const fail = (reason) => reject(new Error(`${child.spawnfile} ${reason}:\n${log.text()}`));
    timer = setTimeout(fail, timeoutMs, `was not ready within ${timeoutMs} ms`);
    child.on("error", (error) => reject(new Error(`cannot run ${child.spawnfile}: ${error.code}. ${REMEDY}`)));
    child.once("close", () => fail("did not start"));
    createInterface({ input: child.stdout }).once("line", resolve);
  }).finally(() => clearTimeout(timer));
}

async function startBroker(settings = {}, { timeoutMs = 60_000 } = {}) {
  const overrides = Object.entries(settings).flatMap(([name, value]) => ["--override", `${name}=${value}`]);
  const log = new Log();
  const options = { stdio: ["pipe", "pipe", log.file] }; // the end of its input stops the broker
  const child = spawn(process.env.YEOUL || "yeoul", ["server", "--temporary", ...overrides], options);
  const ended = new Promise((resolve) => child.once("close", resolve)).then(() => log.close());

  async function stop() {
    const timer = setTimeout(() => child.kill("SIGKILL"), STOP_MS_MAX);
    child.ref();
    child.kill();
    await ended;
    clearTimeout(timer);
  }

  try {
    const ready = JSON.parse(await readyLine(child, log, timeoutMs));
    // A test that forgets `stop()` must still end.
    child.stdout.destroy();
    child.unref();
    return { ...ready, log: () => log.text(), stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

module.exports = { startBroker };
