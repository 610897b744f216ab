// Runs a program and collects its output.

import { spawn } from "node:child_process";
import process from "node:process";

/** A process that outlives the program may keep the output open. It is read for this long after the program's exit. */
const DRAIN_MS = 2000;

/**
 * @param {string[]} command
 * @param {import("node:child_process").SpawnOptionsWithoutStdio & { echo?: boolean }} options `echo` also prints the output.
 * @returns {Promise<{ ok: boolean, output: string, seconds: number }>}
 */
export function run([program, ...args], { echo = false, ...options } = {}) {
  const started = Date.now();
  const child = spawn(program, args, { ...options, stdio: ["ignore", "pipe", "pipe"] });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8").on("data", (text) => {
      output += text;
      if (echo) process.stdout.write(text);
    });
    child.on("exit", () => setTimeout(() => stream.destroy(), DRAIN_MS).unref());
  }
  return new Promise((resolve, reject) => {
    child.on("error", reject).on("close", (code, signal) => {
      if (signal) output += `\n${program} was ended by ${signal}\n`;
      resolve({ ok: code === 0, output, seconds: Math.round((Date.now() - started) / 1000) });
    });
  });
}
