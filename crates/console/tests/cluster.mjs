// One `conclaved dev` with three nodes, and its command line.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

const PROGRAMS = process.env.CONCLAVE_BIN_DIR;
export const run = async (program, words, options) => (await promisify(execFile)(program, words, options)).stdout;

const varint = (it) => (it < 128 ? [it] : [(it % 128) + 128, ...varint(Math.floor(it / 128))]);
const protobuf = (fields) => Buffer.from(fields.flatMap(([number, value]) => {
  if (typeof value === "number") return [number * 8, ...varint(value)];
  const bytes = Array.isArray(value) ? protobuf(value) : Buffer.from(value);
  return [number * 8 + 2, ...varint(bytes.length), ...bytes];
}));

export class Cluster {
  dir = mkdtempSync(join(tmpdir(), "conclave-console-"));
  variables = {};

  static async start(options = ["--nodes", "3"]) {
    const it = new Cluster();
    const words = ["dev", ...options, "--port", "0", "--data", it.path("")];
    it.process = spawn(join(PROGRAMS, "conclaved"), words, { stdio: ["ignore", "pipe", "inherit"] });
    process.on("exit", () => it.process.kill());
    for await (const line of createInterface(it.process.stdout)) {
      const [, name, value] = line.match(/^export (CONCLAVE_\w+)='(.*)'$/) ?? [];
      if (name) it.variables[name] = value;
      if (line.startsWith("# Ready")) return Object.assign(it, { urls: it.variables.CONCLAVE_CONSOLE.split(",") });
    }
    throw new Error("conclaved dev has ended before it was ready");
  }

  async stop() {
    this.process.kill();
    await once(this.process, "exit");
    rmSync(this.dir, { recursive: true });
  }

  path(name) {
    return join(this.dir, "cluster", name);
  }

  /** Runs the command line as a principal. The first word may be several, with spaces between them. */
  as(name, command, ...words) {
    const env = { PATH: process.env.PATH, ...this.variables, CONCLAVE_CERT: this.path(`${name}.pem`), CONCLAVE_CERT_KEY: this.path(`${name}.key`) };
    return run(join(PROGRAMS, "conclave"), [...command.split(" "), ...words], { env });
  }

  admin(command, ...words) {
    return this.as("admin", command, ...words);
  }

  async json(name, command, ...words) {
    return JSON.parse(await this.as(name, command, ...words, "--output", "json"));
  }

  async rules(...rules) {
    for (const rule of rules) await this.admin("access add", rule);
  }

  async code(name) {
    return (await this.json(name, "console enrol")).code;
  }

  unseal(name) {
    return this.as(name, "custody unseal", "--share", this.path(`${name}.share`), "--identity", this.path(`${name}.identity`));
  }

  /** Returns the number of the proposal that the command makes. */
  async propose(name, command, ...words) {
    const refusal = await this.as(name, command, ...words).then((it) => ({ stderr: it }), (it) => it);
    const [, id] = refusal.stderr.match(/waits as proposal (\d+)/) ?? [];
    if (!id) throw new Error(`no proposal: ${refusal.stderr}`);
    return id;
  }

  async encrypt(name, key, ...words) {
    writeFileSync(this.path("text"), "x");
    return this.as(name, "encrypt", key, "--in", this.path("text"), "--base64", ...words);
  }

  /** Plays the bridge. A message is a list of pairs: the number of a field, and its value. */
  async report(target, fields) {
    const { revision } = (await this.json("app", "cloud target list")).targets.find((it) => it.name === target);
    const message = [[2, target], [7, revision], ...fields];
    const [ca, cert, key] = ["ca.pem", "app.pem", "app.key"].map((it) => readFileSync(this.path(it)));
    const connection = connect(`https://${this.variables.CONCLAVE_ENDPOINTS.split(",")[0]}`, { ca, cert, key });
    const request = connection.request({ ":method": "POST", ":path": "/conclave.v1.CloudService/ReportCloud", "content-type": "application/grpc", te: "trailers" });
    const [body, length] = [protobuf(message), Buffer.alloc(5)];
    length.writeUInt32BE(body.length, 1);
    const [head] = await once(request.end(Buffer.concat([length, body])), "response");
    await request.toArray().finally(() => connection.close());
    if (head["grpc-status"] > 0) throw new Error(decodeURIComponent(head["grpc-message"]));
  }

  /** Sends requests to Vault's door, which is the quickest way from here to many keys and uses. */
  async many(count, pathOf, body) {
    const file = this.path("token");
    this.token ??= await this.admin("access credential create admin --for * --until 2100-01-01T00:00:00Z --out", file)
      .then(() => readFileSync(file, "utf8").trim());
    const url = `https://${this.variables.CONCLAVE_WEB.split(",")[0]}`;
    const connections = Array.from({ length: 8 }, () => connect(url, { ca: readFileSync(this.path("ca.pem")) }));
    let next = 0;
    const work = async (connection) => {
      while (next < count) {
        const request = connection.request({ ":method": "POST", ":path": pathOf(next++), "x-vault-token": this.token });
        const [head] = await once(request.end(JSON.stringify(body)), "response");
        const answer = await request.toArray();
        if (head[":status"] >= 300) throw new Error(`the door refused: ${answer}`);
      }
    };
    await Promise.all(connections.flatMap((it) => Array.from({ length: 16 }, () => work(it)))).finally(() => connections.forEach((it) => it.close()));
  }
}
