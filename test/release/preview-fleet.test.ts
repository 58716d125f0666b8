// The plans of image updates on a real Gitea, in an adopted fleet with an overlay, SOPS files and a restored stack.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { expect, it, onTestFailed, onTestFinished, vi } from 'vitest';
import { openDependencies } from '../../src/bootstrap/dependencies.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import { containersOf, docker, Fleet, until } from '../e2e/fleet.ts';
import { startGitea } from '../gitea.ts';
import { PROGRAM } from '../program.ts';
import { findServerProgram, pathOf } from '../servers.ts';

const CANARY = 'canary-51d0be';
const fleet = new Fleet({ settle: '300ms' });
const overlay = join(fleet.dir, 'checkout');
const secrets = join(fleet.dir, 'secrets');

/** By stack, the three services and the rest of the Compose file. */
const STACKS: Record<string, readonly [a: object, b: object, c: object, rest?: object]> = {
  dotenv: [
    { environment: { PASSWORD: '$PASSWORD' }, volumes: ['./data:/data', '$MEDIA/a:/media'] },
    { network_mode: 'bridge', ports: ['$BIND::$PORT'], mem_limit: '$MEMORY', read_only: '$LOCKED' },
    { user: '$PUID:$PUID', cpus: '$CPUS', deploy: { replicas: '$COUNT' }, environment: { DIR: '$HOME' } },
  ],
  files: [
    { env_file: 'a.env' },
    { env_file: join(secrets, 'b.env') },
    { secrets: ['token'] },
    { secrets: { token: { file: 'token' } } },
  ],
  sops: [{ env_file: 'a.env' }, { volumes: ['./b.yaml:/b.yaml:ro'] }, { environment: { PASSWORD: '$PASSWORD' } }],
  restored: [{ volumes: ['data:/data'] }, { environment: { PASSWORD: '$PASSWORD' } }, {}, { volumes: { data: {} } }],
  plain: [{ volumes: ['./data:/data'] }, { volumes: ['/data'] }, {}],
};
const SERVICES = ['a', 'b', 'c'];
const ADOPTED = ['dotenv', 'files', 'plain'];
const HOST_FILES = {
  'dotenv/.env': `PASSWORD=${CANARY}\nMEDIA=${fleet.dir}/media\nBIND=127.0.0.1\nPORT=8443\nMEMORY=64m\nLOCKED=false\nPUID=1234\nCPUS=0.5\nCOUNT=1\n`,
  'dotenv/data/orders': '42',
  'files/a.env': `A=${CANARY}\n`,
  'files/token': CANARY,
  'files/compose.override.yaml': `services: { c: { labels: { note: ${CANARY} } } }`,
  'restored/.env': `PASSWORD=${CANARY}\n`,
  'plain/data/orders': '42',
};

const toName = (stack: string): string => `wlt-bump-${stack}`;
const toPath = (path: string): string => `stacks/${toName(path)}`;

function write(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

function formatCompose(stack: string, changes: Readonly<Record<string, object>> = {}): string {
  const common = {
    image: 'windlass-test/busybox:1',
    command: 'sleep 1d',
    stop_signal: 'SIGKILL',
    network_mode: 'none',
  };
  const services = SERVICES.map((name, index) => [name, { ...common, ...STACKS[stack]![index], ...changes[name] }]);
  return JSON.stringify({ services: Object.fromEntries(services), ...STACKS[stack]![3] }, null, 2);
}

async function adoptFleet(config: string): Promise<void> {
  const key = await generateX25519Identity();
  vi.stubEnv('SOPS_AGE_KEY', key);
  const args = ['encrypt', '--age', await identityToRecipient(key), '--filename-override'];
  const encrypt = (name: string, input: string) => ({
    [toPath(`sops/${name}`)]: String(execFileSync(pathOf(findServerProgram('sops')), [...args, name], { input })),
  });
  fleet.push({
    'fleet.yaml': 'apiVersion: windlass/v1\nkind: Fleet\ndefaults: { adopt: true, onDataLeft: refuse }\n',
    ...Object.fromEntries(Object.keys(STACKS).map((stack) => [toPath(`${stack}/compose.yaml`), formatCompose(stack)])),
    ...encrypt('.env', `PASSWORD=${CANARY}\n`),
    ...encrypt('a.env', `A=${CANARY}\n`),
    ...encrypt('b.yaml', `b: ${CANARY}\n`),
  });
  fleet.removeLeftovers();
  fleet.git(fleet.dir, 'clone', '-q', fleet.bare, overlay);
  for (const [path, text] of Object.entries(HOST_FILES)) write(join(overlay, toPath(path)), text);
  write(join(secrets, 'b.env'), `B=${CANARY}\n`);
  for (const stack of ADOPTED) docker('compose', '--project-directory', join(overlay, toPath(stack)), 'up', '-d');
  const listAdopted = () => ADOPTED.map((stack) => containersOf(toName(stack)));
  const before = listAdopted();
  const { code, out, err } = await fleet.windlass('apply', '--yes', '--config', config);
  expect(code, out + err).toBe(0);
  expect(listAdopted()).toEqual(before);
}

async function restoreStack(stack: string): Promise<void> {
  const source = { name: 'main', url: fleet.bare, ref: 'main' };
  const deps = await openDependencies({ stateDir: fleet.state, source, overlay, settleMs: 300, settleSamples: 2 });
  const { signal } = new AbortController();
  try {
    const ctx = new OperationContext(deps);
    await deps.source.fetch();
    const { archive } = await backup(ctx, stack, { signal });
    const result = await planRestore(ctx, { stack, archive }, signal);
    if (result.kind === 'wait') throw new Error(result.why);
    await restore(ctx, result.plan, { signal, backup: async () => archive, id: 'undo' });
    expect(ctx.deps.source.variant(deps.store.applied(stack)?.revision ?? '')).toBeTruthy();
  } finally {
    await deps.close();
  }
}

it('plans each of 15 image updates, and fails only the pull request with a misspelled key', async () => {
  onTestFinished(() => fleet.dispose());
  const gitea = await startGitea();
  onTestFinished(() => gitea.stop());
  const owner = await gitea.createUser('owner');
  const repository = await gitea.createRepository(owner, 'fleet');
  const config = join(fleet.dir, 'controller.yaml');
  const settings = { apiVersion: 'windlass/v1', kind: 'Controller', overlay, envFileDirectories: [secrets] };
  write(config, JSON.stringify({ ...settings, sources: [{ url: fleet.bare }] }));
  await adoptFleet(config);
  await restoreStack(toName('restored'));

  const commit = (stack: string, service: string, change: object, branch = `${stack}-${service}`) => {
    fleet.git(fleet.clone, 'switch', '-q', '-c', branch, 'main');
    write(join(fleet.clone, toPath(`${stack}/compose.yaml`)), formatCompose(stack, { [service]: change }));
    fleet.git(fleet.clone, 'commit', '-q', '-a', '-m', branch);
    return { stack, service, branch, head: fleet.git(fleet.clone, 'rev-parse', 'HEAD') };
  };
  const bumps = Object.keys(STACKS).flatMap((stack) =>
    SERVICES.map((service) => commit(stack, service, { image: 'windlass-test/busybox:2' })),
  );
  const typo = commit('dotenv', 'a', { enviroment: {} }, 'typo');
  fleet.git(fleet.clone, 'push', '-q', repository.urlFor(owner), 'main');
  fleet.git(fleet.clone, 'push', '-q', '--all', repository.urlFor(owner));
  const numbers = new Map<string, number>();
  for (const { branch } of [...bumps, typo]) numbers.set(branch, await repository.openPullRequest(branch));

  const tokenFile = join(fleet.dir, 'token');
  writeFileSync(tokenFile, owner.token, { mode: 0o600 });
  const forge = { kind: 'gitea', tokenFile };
  const sources = [{ url: repository.url, username: owner.name, passwordFile: tokenFile, forge }];
  write(config, JSON.stringify({ ...settings, sources }));
  const args = ['run', '--config', config, '--state', fleet.state, '--poll', '2s'];
  const controller = spawn(process.execPath, [PROGRAM, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
  let log = '';
  for (const stream of [controller.stdout, controller.stderr]) stream.on('data', (chunk) => (log += chunk));
  onTestFailed(() => console.error(log));
  const closed = once(controller, 'close');
  onTestFinished(async () => {
    controller.kill('SIGKILL');
    await closed;
  });

  async function readReport({ branch, head }: typeof typo) {
    const [status] = await until(
      () => repository.listStatuses(head),
      ([latest]) => latest !== undefined && latest.state !== 'pending',
      300_000,
    );
    const [comment] = await repository.listComments(numbers.get(branch)!);
    expect(comment?.body).not.toContain(CANARY);
    expect(comment?.body).not.toContain(overlay);
    return { status: `${status?.state}: ${status?.description}`, body: comment?.body ?? '' };
  }
  for (const bump of bumps) {
    const { status, body } = await readReport(bump);
    const endsHold = bump.stack === 'restored';
    expect(status, body).toBe(`success: Plan: 1 stack to change${endsHold ? ', 1 risk' : ''}`);
    expect(body.includes('ends a hold'), body).toBe(endsHold);
    expect(/```diff\n(.*)\n```/s.exec(body)?.[1]?.split('\n'), body).toEqual([
      expect.stringMatching(`^~ recreate ${bump.service} `),
      '    image: windlass-test/busybox:1 → windlass-test/busybox:2',
    ]);
    expect(body).not.toContain('Warning');
  }
  const { status, body } = await readReport(typo);
  expect(status).toBe('failure: Plan: 1 stack invalid');
  expect(body).toContain('enviroment');
});
