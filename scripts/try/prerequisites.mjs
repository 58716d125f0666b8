// Checks what the demo and `npm start` need from the machine, and names one cure for the first thing that is missing.
// This file runs before `npm ci`, so it must work without dependencies. It needs no program but git and docker.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import path from 'node:path';
import { ensureEngine, findAptDistribution, isOnPath, log, SetUpError } from '../setup/set-up.mjs';

/** The first versions of git that can fetch atomically, and sign with SSH keys. */
export const MIN_GIT = { fetch: '2.31', sign: '2.34' };
const MIN_COMPOSE = '2.40';
const NONEXISTENT_IMAGE = `sha256:${'0'.repeat(64)}`;

const describe = (problem, cure) => new SetUpError(`${problem}\n  cure: ${cure}`, 3);

function ask(program, ...args) {
  const { status, stdout, stderr, error } = spawnSync(program, args, { encoding: 'utf8', timeout: 30_000 });
  return { answer: status === 0 ? stdout.trim() : null, complaint: stderr?.trim() || error?.message || '' };
}

/** A build that gives no number, such as `dev`, is taken to be new enough. */
function isOlder(version, minimum) {
  const number = /\d+\.\d+/.exec(version)?.[0];
  return number !== undefined && number.localeCompare(minimum, 'en', { numeric: true }) < 0;
}

function requireGit(minGit) {
  const { answer } = ask('git', '--version');
  if (answer === null || isOlder(answer, minGit))
    throw describe(answer === null ? 'git is not installed' : `${answer} is too old`, `install git ${minGit} or newer`);
}

function findEngineProblem() {
  if (!isOnPath('docker'))
    return describe('Docker is not installed', `install and start Docker, with Compose ${MIN_COMPOSE} or newer`);
  const { answer, complaint } = ask('docker', 'version');
  if (/Podman Engine/.test(answer))
    throw describe('the engine is Podman, which Windlass does not support', 'install Docker in its place');
  if (answer !== null) return null;
  if (/unix.*permission denied|permission denied.*unix/i.test(complaint))
    return describe(
      'this account may not use the Docker engine',
      'run `sudo usermod -aG docker "$USER"` and log in again; that group is as powerful as root',
    );
  return describe(`no Docker engine answers: ${complaint}`, describeEngineCure());
}

function describeEngineCure() {
  if (process.env.DOCKER_HOST) return 'set DOCKER_HOST to an engine that runs';
  const context = ask('docker', 'context', 'show').answer || 'default';
  if (context === 'default') return 'start Docker';
  const leave = process.env.DOCKER_CONTEXT ? 'unset DOCKER_CONTEXT' : 'docker context use default';
  return `start the engine of the docker context '${context}', or run \`${leave}\``;
}

function findComposeProblem() {
  const { answer } = ask('docker', 'compose', 'version', '--short');
  if (answer !== null && !isOlder(answer, MIN_COMPOSE)) return null;
  return describe(
    answer === null ? '`docker compose` is not installed' : `Compose ${answer} is too old`,
    `install Compose ${MIN_COMPOSE} or newer; see "Compose and buildx" in docs/install.md`,
  );
}

export const findDockerProblem = () => findEngineProblem() ?? findComposeProblem();

/** As root on Debian or Ubuntu, a missing engine or Compose is installed instead of reported. */
export async function prepareMachine(minGit) {
  requireGit(minGit);
  const problem = findDockerProblem();
  const canInstall = process.getuid?.() === 0 && ['debian', 'ubuntu'].includes(findAptDistribution());
  if (problem && !canInstall) throw problem;
  if (problem || process.env.WINDLASS_DOCKER) await ensureEngine();
}

/** The engine checks a mount's source before it looks for the image, so this pulls and creates nothing. */
function checkFolder(parent) {
  let folder;
  try {
    folder = mkdtempSync(path.resolve(parent, 'windlass-demo-'));
  } catch (error) {
    return { problem: `cannot create the demo's folder in ${parent}: ${error.code}`, isWritable: false };
  }
  const mount = `type=bind,"source=${folder.replaceAll('"', '""')}",target=/demo`;
  const { complaint } = ask('docker', 'create', '--pull=never', '--mount', mount, NONEXISTENT_IMAGE);
  rmSync(folder, { recursive: true });
  const isHidden = /bind source path does not exist|mounts denied/i.test(complaint);
  return { problem: isHidden ? `the Docker engine cannot see the demo's folder in ${parent}` : null, isWritable: true };
}

/** With its helper image, which it makes from GNU programs, Windlass copies the files that the engine cannot see. */
export const canCopyToEngine = () => process.platform === 'linux' && /GNU/.test(ask('tar', '--version').answer);

/** An engine in a virtual machine or a snap often sees the home folder, but not the temporary one. */
export function requireUsableFolder(command) {
  const { problem, isWritable } = checkFolder(tmpdir());
  if (problem === null) return;
  const cure =
    checkFolder(homedir()).problem === null
      ? `run \`TMPDIR="$HOME" ${command}\``
      : "set TMPDIR to a folder that the engine's machine shares with this one, under the same path";
  if (!isWritable || !canCopyToEngine()) throw describe(problem, cure);
  log(`${problem}, so Windlass copies a few files to the engine's machine, where they stay\n  to avoid that: ${cure}`);
}
