// Sets up what the npm scripts need: dependencies, a Docker engine and the test images. Every step is idempotent.
// This file runs before `npm ci`, so it must work without dependencies.
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

export const root = path.resolve(path.dirname(fileURLToPath(import.meta.url)), '../..');
const modules = path.join(root, 'node_modules');
const stamp = path.join(modules, '.windlass-lock');
const lockFile = path.join(root, 'package-lock.json');

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'];
/** How long the processes of an interrupted step may take to clean up. */
const GRACE_MS = 10_000;
const interruption = new AbortController();

const MIN_NODE = 26;

/** Scripts outside this repository, such as reproductions of faults, start the sources with `node_modules/.bin/node`. */
export function linkNode() {
  const link = path.join(modules, '.bin', 'node');
  if (!existsSync(path.dirname(link)) || existsSync(link)) return;
  rmSync(link, { force: true });
  symlinkSync(process.execPath, link);
}

export const isOnPath = (program) =>
  (process.env.PATH ?? '').split(path.delimiter).some((folder) => existsSync(path.join(folder, program)));

/** Returns the distribution's ID, such as `debian`, or undefined on a machine without apt. */
export function findAptDistribution() {
  if (!isOnPath('apt-get') || !existsSync('/etc/os-release')) return undefined;
  return /^ID=(.*)$/m.exec(readFileSync('/etc/os-release', 'utf8'))?.[1];
}

export const log = (text) => process.stderr.write(`${text}\n`);
const seconds = (sinceMs) => `${((performance.now() - sinceMs) / 1000).toFixed(1)} s`;

/** Returns the user's working directory. npm changes to the project root and saves the original in INIT_CWD. */
export function userFolder() {
  const cwd = process.cwd();
  const fromNpm = process.env.npm_lifecycle_event !== undefined && cwd === root;
  return fromNpm ? (process.env.INIT_CWD ?? cwd) : cwd;
}

/** Returns an environment with the project's `tsc`, `vitest` and `biome` first on PATH. */
export function projectEnvironment() {
  return { ...process.env, PATH: [path.join(modules, '.bin'), process.env.PATH].join(path.delimiter) };
}

/**
 * Runs a program and resolves to its exit code (128 + the signal number if it was killed). Signals are forwarded,
 * except Ctrl-C on a terminal, which reaches the child directly. Set `oneSignal` for a program that exits immediately
 * on a second signal. Set `ownGroup` for one that reads no input and ends its children itself: they then get no Ctrl-C.
 */
export function run(
  command,
  args,
  { cwd = root, env = projectEnvironment(), stdio = 'inherit', oneSignal = false, ownGroup = false } = {},
) {
  return new Promise((resolve, reject) => {
    const onTerminal = process.stdin.isTTY || process.stderr.isTTY;
    // A separate process group keeps the child from receiving a group signal twice: directly and forwarded.
    const child = spawn(command, args, { cwd, env, stdio, detached: ownGroup || (oneSignal && !onTerminal) });
    let lastMs = Number.NEGATIVE_INFINITY;
    const forward = (signal) => {
      if (signal === 'SIGINT' && onTerminal && !ownGroup) return;
      // npm forwards signals that this process has already received directly.
      if (performance.now() - lastMs < 300) return;
      lastMs = performance.now();
      child.kill(signal);
    };
    for (const signal of SIGNALS) process.on(signal, forward);
    const stopForwarding = () => {
      for (const signal of SIGNALS) process.off(signal, forward);
    };
    child.on('error', (error) => {
      stopForwarding();
      reject(error);
    });
    child.on('exit', (code, signal) => {
      stopForwarding();
      resolve(toExitCode(code, signal));
    });
  });
}

const toExitCode = (code, signal) => (signal === null ? (code ?? 1) : 128 + constants.signals[signal]);

/**
 * Runs one step of a script, and resolves to its exit code. A signal ends the step's whole process group, because a
 * shell does not pass signals on. This step and all later ones then throw, and `main` exits with the signal's code.
 */
export async function runStep(command, args, { env = projectEnvironment(), stdio = ['ignore', 1, 2] } = {}) {
  interruption.signal.throwIfAborted();
  let ended;
  const interrupt = (signal) => {
    interruption.abort(signal);
    ended ??= endProcessGroup(child.pid);
  };
  for (const signal of SIGNALS) process.on(signal, interrupt);
  const child = spawn(command, args, { cwd: root, env, stdio, detached: true });
  try {
    const [code, signal] = await once(child, 'exit');
    await ended;
    interruption.signal.throwIfAborted();
    return toExitCode(code, signal);
  } finally {
    for (const signal of SIGNALS) process.off(signal, interrupt);
  }
}

async function endProcessGroup(leader) {
  const deadlineMs = performance.now() + GRACE_MS;
  try {
    // The background jobs of a shell script ignore SIGINT.
    process.kill(-leader, 'SIGTERM');
    while (isAlive(-leader) && performance.now() < deadlineMs) await sleep(50);
    process.kill(-leader, 'SIGKILL');
  } catch (error) {
    if (error.code !== 'ESRCH') throw error;
  }
}

let installing;

/** Installs the dependencies unless node_modules already matches package-lock.json. */
export function ensureDependencies() {
  installing ??= installIfOutdated();
  return installing;
}

async function installIfOutdated() {
  const wanted = hashLockFile();
  if (readInstalledDigest() === wanted) return;
  const release = await takeInstallLock();
  try {
    if (readInstalledDigest() === wanted) return;
    if (!isInstalledManually()) await install();
    writeFileSync(stamp, wanted);
  } finally {
    release();
  }
}

function hashLockFile() {
  return createHash('sha256').update(readFileSync(lockFile)).digest('hex');
}

function readInstalledDigest() {
  try {
    return readFileSync(stamp, 'utf8');
  } catch {
    return undefined;
  }
}

/** Detects a manual `npm ci` or `npm install` by comparing npm's own record with the lock file. */
function isInstalledManually() {
  try {
    const installed = JSON.parse(readFileSync(path.join(modules, '.package-lock.json'), 'utf8')).packages;
    const wanted = JSON.parse(readFileSync(lockFile, 'utf8')).packages;
    return Object.entries(wanted).every(([name, entry]) => {
      if (name === '') return true;
      const found = installed[name];
      return found === undefined ? entry.optional === true : found.version === entry.version;
    });
  } catch {
    return false;
  }
}

async function install() {
  const since = performance.now();
  log('dependencies: npm ci');
  const heartbeat = setInterval(() => log(`dependencies: still installing (${seconds(since)})`), 10_000);
  const inNpm = process.env.npm_execpath?.endsWith('.js') === true;
  const [command, first] = inNpm ? [process.execPath, [process.env.npm_execpath]] : ['npm', []];
  const args = [...first, 'ci', '--include=dev', '--no-audit', '--no-fund', '--loglevel=error'];
  // An outer `npm install --global` or `npm pack --dry-run` passes its flags down through the environment.
  args.push('--global=false', '--location=project', '--dry-run=false');
  const env = { ...process.env, WINDLASS_INSTALLING_DEPENDENCIES: '1' };
  try {
    const code = await runStep(command, args, { env, stdio: ['ignore', 2, 2] });
    if (code !== 0) throw new SetUpError(`dependencies: npm ci failed with exit code ${code}`, code);
  } finally {
    clearInterval(heartbeat);
  }
  log(`dependencies: installed (${seconds(since)})`);
}

/** Serializes installs, because two `npm ci` runs delete each other's files. A stale lock is taken over. */
async function takeInstallLock() {
  const name = `windlass-install-${createHash('sha256').update(root).digest('hex').slice(0, 12)}`;
  const file = path.join(tmpdir(), name);
  for (let waited = false; ; waited = true) {
    try {
      writeFileSync(file, String(process.pid), { flag: 'wx' });
      return () => rmSync(file, { force: true });
    } catch (error) {
      if (error.code !== 'EEXIST') throw error;
    }
    if (!isHolderAlive(file)) {
      rmSync(file, { force: true });
      continue;
    }
    if (!waited) log('dependencies: another run is installing them; waiting for it');
    await sleep(200);
    interruption.signal.throwIfAborted();
  }
}

function isHolderAlive(file) {
  try {
    // The file is briefly empty between its creation and the write of the pid.
    return isAlive(Number(readFileSync(file, 'utf8')) || process.pid);
  } catch {
    return false;
  }
}

export function isAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error.code === 'EPERM';
  }
}

/** An expected failure, which `main` prints without a stack trace. */
export class SetUpError extends Error {
  constructor(message, exitCode) {
    super(message);
    this.exitCode = exitCode;
  }
}

export async function ensureEngine() {
  const code = await runStep(path.join(root, 'scripts', 'engine'), ['ensure']);
  if (code !== 0) throw new SetUpError('no Docker engine is ready; `scripts/engine` says why', code);
}

export async function ensureImages(...names) {
  // scripts/images would pass the work on too, but the machine may have no bash.
  const isDebian = findAptDistribution() === 'debian';
  if (!isDebian) await ensureDependencies();
  const code = isDebian
    ? await runStep(path.join(root, 'scripts', 'images'), names)
    : await runStep(process.execPath, ['scripts/setup/images/main.ts', ...names]);
  if (code !== 0) throw new SetUpError('the test images cannot be built; `scripts/images` says why', code);
}

/** Runs a script and uses its result as the exit code. */
export async function main(work) {
  try {
    if (Number.parseInt(process.versions.node, 10) < MIN_NODE)
      throw new SetUpError(`Node.js ${process.version} is too old\n  cure: install Node.js ${MIN_NODE} or newer`, 3);
    process.exitCode = await work();
  } catch (error) {
    if (interruption.signal.aborted) {
      process.exitCode = toExitCode(null, interruption.signal.reason);
      return;
    }
    if (!(error instanceof SetUpError)) throw error;
    log(error.message);
    process.exitCode = error.exitCode;
  }
}

/** Creates a temporary folder for this process, outside the repository. */
export function scratchFolder(name) {
  const folder = path.join(tmpdir(), `windlass-${name}-${process.pid}`);
  mkdirSync(folder, { recursive: true });
  return folder;
}

export const isPresent = (...parts) => existsSync(path.join(root, ...parts));
