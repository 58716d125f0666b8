// Replays the last 200 commits of a repository with many Compose projects, and prints each change that is held.
// Each project lives on a simulated engine of its own, but the real Compose resolves its files.
// Usage: node test/simulation/replay-holds.ts CLONE
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { execaSync } from 'execa';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { openCompose } from '../../src/adapters/docker/compose/commands.ts';
import { run } from '../../src/adapters/process/run.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { behaviours } from '../sim/docker/behaviour.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const COMMITS = 200;
const COMPOSE_FILE = /^(?:docker-)?compose\.ya?ml$/;
const SAMPLE_ENV = /^(?:\.?env[.-](?:example|sample|template|dist)|(?:sample|example)\.env)$/;
const DOCUMENT = /\.(?:md|png|jpe?g|gif|svg|webp)$/i;
const SYSTEM_PATH = /^\/(?:etc|var\/run|run|dev|proc|sys|lib|usr|var\/log|var\/lib\/docker|tmp\/\.X11|boot)\b|^\/$/;

const clone = process.argv[2];
if (!clone) throw new Error('name the clone to replay');
const git = (...args) => execaSync('git', ['-C', clone, ...args], { stripFinalNewline: false }).stdout;
const compose = openCompose({
  run,
  environment: process.env,
  host: resolveEngineHost(process.env),
  limits: { resolveMs: 60_000, upMs: 0, buildMs: 0, modelBytes: 2 ** 24 },
});

function listFiles(commit) {
  const lines = git('ls-tree', '-r', '-z', commit).matchAll(/100\d+ blob (\w+)\t([^\0]+)/g);
  return Array.from(lines, ([, oid, path]) => ({ oid, path })).filter(({ path }) => !DOCUMENT.test(path));
}

/** Returns the versions of each project's folder, the oldest first. */
function listVersions(commits) {
  const versions = new Map();
  for (const commit of commits) {
    const all = listFiles(commit);
    const folders = all.flatMap(({ path }) => (COMPOSE_FILE.test(basename(path)) ? dirname(path) : []));
    for (const folder of new Set(folders.filter((name) => name !== '.'))) {
      const isOwn = (path) => dirname(path) === folder || !COMPOSE_FILE.test(basename(path));
      const files = all.filter(({ path }) => path.startsWith(`${folder}/`) && isOwn(path));
      const earlier = versions.get(folder) ?? [];
      if (JSON.stringify(earlier.at(-1)?.files) !== JSON.stringify(files))
        versions.set(folder, [...earlier, { commit, files }]);
    }
  }
  return versions;
}

/** Provides the images, networks and volumes that a project needs, and moves its host folders to a temporary one. */
function prepareWorld(sim, input, model) {
  const { world } = sim;
  const services = Object.entries(model.services ?? {});
  for (const [name, service] of services) {
    if (service.image && !service.build) {
      if (!/[:@][^/]*$/.test(service.image)) service.image += ':latest';
      if (!world.registry.has(service.image)) world.publish(service.image);
    }
    const awaited = services.map(([, other]) => other.depends_on?.[name]?.condition);
    const isOneShot = awaited.includes('service_completed_successfully');
    world.setBehaviour(`${input.project}/${name}`, isOneShot ? behaviours.exit0 : behaviours.serve);
    if (awaited.includes('service_healthy')) service.healthcheck ??= { test: ['CMD', 'true'] };
    const isOwn = (path) => path.startsWith(sim.dir) || path.startsWith(dirname(dirname(input.directory)));
    for (const mount of service.volumes ?? [])
      if (mount.type === 'bind' && !SYSTEM_PATH.test(mount.source) && !isOwn(mount.source))
        mount.source = join(`${sim.dir}-host`, mount.source);
  }
  for (const { name, external } of Object.values(model.networks ?? {}))
    if (external && !world.engine.findNetwork(name))
      world.engine.addNetwork({ name, internal: false, subnets: [], labels: {} });
  for (const { name, external } of Object.values(model.volumes ?? {}))
    if (external && !world.engine.volumes.has(name)) world.engine.addVolume(name, {});
  return model;
}

/** Puts a file into each empty writable folder. The simulator cannot look into volumes, so those count as filled. */
function writeStandInData(sim) {
  for (const { spec } of sim.world.engine.containers.values())
    for (const { kind, source, isReadOnly } of spec.mounts) {
      if (kind !== 'bind' || isReadOnly || !source.startsWith(sim.dir)) continue;
      try {
        if (existsSync(source) && readdirSync(source).length > 0) continue;
        mkdirSync(source, { recursive: true });
        writeFileSync(join(source, 'stand-in.dat'), 'data');
      } catch (error) {
        if (error.code !== 'ENOTDIR') throw error;
      }
    }
}

/** Deploys each version in turn, with the project's sample as its `.env`. A hold is accepted once it is printed. */
async function replay(folder, versions, count) {
  const name = (
    basename(folder)
      .toLowerCase()
      .match(/[a-z0-9]+/g) ?? []
  ).join('-');
  const sim = new SimEnvironment();
  sim.deps.engine.resolve = async (input) =>
    JSON.stringify(prepareWorld(sim, input, JSON.parse(await compose.resolve(input))), null, 2);
  for (const { commit, files } of versions) {
    const texts = Object.fromEntries(
      files.map(({ oid, path }) => [name + path.slice(folder.length), git('cat-file', 'blob', oid)]),
    );
    const sample = Object.keys(texts).find((path) => dirname(path) === name && SAMPLE_ENV.test(basename(path)));
    if (sample) texts[`${name}/.env`] ??= texts[sample];
    sim.source.push({ [name]: null, ...texts });
    sim.world.clearCalls();
    let result = await windlass(sim, ['apply', '--yes']);
    const hold = /^error\[\w+\]: stack \S+ is held: .*/m.exec(result.out + result.err)?.[0];
    const done = sim.world.mutatingCalls().length > 0 ? 'deployed' : 'without effect';
    if (count(commit, hold ? 'held' : result.code === 0 ? done : 'failed') && hold)
      console.log(`${folder} ${commit.slice(0, 8)} ${hold.replaceAll(sim.dir, '')}`);
    if (hold) result = await windlass(sim, ['apply', name, '--without-data', '--accept-loss', '--yes']);
    if (result.code !== 0) continue;
    writeStandInData(sim);
    await windlass(sim, ['stack', 'acknowledge', name]);
  }
  sim.dispose();
  rmSync(`${sim.dir}-host`, { recursive: true, force: true });
}

const commits = git('rev-list', '--first-parent', '--reverse', `--max-count=${COMMITS + 1}`, 'HEAD').match(/\w+/g);
const totals = { deployed: 0, held: 0, 'without effect': 0, failed: 0 };
/** The oldest commit only sets the projects up. Returns whether the change counts. */
const count = (commit, result) => commit !== commits[0] && ++totals[result] > 0;
for (const [folder, versions] of listVersions(commits))
  if (versions.some(({ commit }) => commit !== commits[0])) await replay(folder, versions, count);
console.log(totals);
