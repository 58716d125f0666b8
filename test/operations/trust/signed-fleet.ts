// A fleet with real signed commits, a real ledger and a simulated engine.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll } from 'vitest';
import { openSource } from '../../../src/adapters/git/git-source.ts';
import { openLedger } from '../../../src/adapters/sqlite/ledger.ts';
import { formatInstant } from '../../../src/core/spec/kinds/request.ts';
import { formatStatement, type StatementType } from '../../../src/core/trust/statement.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import type { Dependencies } from '../../../src/operations/dependencies.ts';
import { runRequests } from '../../../src/operations/requests/run-requests.ts';
import { acceptRevision } from '../../../src/operations/source/accept-revision.ts';
import type { Payloads } from '../../../src/ports/payloads.ts';
import { type CliResult, windlass } from '../../cli/fake-terminal.ts';
import { memoryFolder } from '../../sim/memory-folder.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

export const FLEET = 'fleet-0001';
export const REF = 'refs/heads/main';
export const HOUR = 3_600_000;

/** The keys are generated once, and each fleet gets a copy. */
let keys = '';
beforeAll(() => {
  keys = mkdtempSync(join(memoryFolder(), 'wlt-keys-'));
  for (const name of ['anna', 'bert', 'cleo', 'mallory'])
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', name, '-f', join(keys, name)]);
});
afterAll(() => rmSync(keys, { recursive: true, force: true }));

export class Fleet {
  readonly sim = new SimEnvironment();
  readonly dir = mkdtempSync(join(memoryFolder(), 'wlt-trust-'));
  readonly clone = join(this.dir, 'clone');
  /** The controller fetches from the clone itself, so a commit acts as a push. A real push starts eight processes. */
  readonly bare = join(this.clone, '.git');
  readonly genesis: string;
  readonly removed: string[] = [];
  readonly #createdAt = new Map<string, string>();
  readonly #closers: (() => unknown)[] = [];
  /** Called in the middle of the removal of a volume. */
  onRemove: (name: string) => void = () => {};
  ctx: OperationContext;
  /** How far the signers' clock is ahead of the controller's. */
  aheadMs = 0;
  #nonce = 0;

  constructor(options: { readonly deploy?: 'none' | 'head' | 'all'; readonly minDelay?: string } = {}) {
    execFileSync('git', ['init', '-q', '-b', 'main', '--template=', this.clone]);
    for (const name of readdirSync(keys)) copyFileSync(join(keys, name), join(this.dir, name));
    this.genesis = this.commit({ 'README.md': 'a fleet' });
    this.commit({ 'trust/policy/v0001.yaml': this.policy(1, options.minDelay) });
    this.ctx = this.open(options.deploy);
  }

  git(...args: string[]): string {
    const date = `${Math.floor((this.sim.clock.nowMs() + this.aheadMs) / 1000)} +0000`;
    return execFileSync(
      'git',
      [
        ...['-c', 'user.name=T', '-c', 'user.email=t@example.org', '-c', 'gpg.format=ssh'],
        ...['-c', 'maintenance.auto=false', ...args],
      ],
      {
        cwd: this.clone,
        encoding: 'utf8',
        stdio: ['ignore', 'pipe', 'pipe'],
        env: { ...process.env, GIT_COMMITTER_DATE: date, GIT_AUTHOR_DATE: date, GIT_CONFIG_GLOBAL: '/dev/null' },
      },
    ).trim();
  }

  policy(version: number, minDelay?: string, more = ''): string {
    const key = (name: string) => readFileSync(join(this.dir, `${name}.pub`), 'utf8').trim();
    const previous = version === 1 ? '' : `previous: ${this.subject(`trust/policy/v000${version - 1}.yaml`)}\n`;
    return `apiVersion: windlass/v1
kind: Policy
version: ${version}
${previous}fleet: ${FLEET}
principals:
${['anna', 'bert', 'cleo'].map((name) => `  ${name}: { ssh: ["${key(name)}"] }\n`).join('')}${more}admins: { members: [anna, bert], threshold: 2 }
rules:
  - operation: purge
    stacks: ["*"]
    requesters: [anna]
    approvers: [bert, cleo]
    threshold: 2
${minDelay ? `    minDelay: ${minDelay}\n` : ''}  - { operation: deploy, stacks: ["*"], requesters: [anna] }
`;
  }

  file(path: string): string {
    return readFileSync(join(this.clone, path), 'utf8');
  }

  subject(path: string): string {
    return createHash('sha256')
      .update(readFileSync(join(this.clone, path)))
      .digest('hex');
  }

  /** Commits the files, with a signature if `key` is given. */
  commit(files: Readonly<Record<string, string>>, message = 'change', key?: string): string {
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(this.clone, path)), { recursive: true });
      writeFileSync(join(this.clone, path), text);
    }
    const paths = Object.keys(files);
    if (paths.length > 0) this.git('add', ...paths);
    const file = join(this.dir, 'message');
    writeFileSync(file, message.endsWith('\n') ? message : `${message}\n`);
    const sign = key ? [`-S${join(this.dir, key)}`] : ['--no-gpg-sign'];
    this.git('commit', '-q', '--allow-empty', '--cleanup=verbatim', '-F', file, ...sign);
    const branch = readFileSync(join(this.bare, 'HEAD'), 'utf8').slice('ref: '.length).trim();
    const oid = readFileSync(join(this.bare, branch), 'utf8').trim();
    if (branch !== REF) this.git('update-ref', REF, oid);
    return oid;
  }

  message(
    type: StatementType,
    subject: string,
    more: {
      readonly fleet?: string;
      readonly environment?: string;
      readonly policy?: string;
      readonly body?: string;
    } = {},
  ): string {
    return formatStatement({
      title: `${type} something`,
      ...(more.body === undefined ? {} : { body: more.body }),
      type,
      fleet: more.fleet ?? FLEET,
      ref: REF,
      environment: more.environment ?? 'production',
      subject,
      policy: more.policy ?? this.subject('trust/policy/v0001.yaml'),
      expiresMs: Math.floor((this.sim.clock.nowMs() + 24 * HOUR) / 1000) * 1000,
      nonce: createHash('md5')
        .update(`${this.#nonce++}`)
        .digest('hex'),
    });
  }

  request(
    id: string,
    key: string | null = 'anna',
    volumes = 'all',
    more: Parameters<Fleet['message']>[2] = {},
  ): string {
    const expires = formatInstant(Math.floor((this.sim.clock.nowMs() + 48 * HOUR) / 1000) * 1000);
    const text = `apiVersion: windlass/v1\nkind: Purge\nstack: shop\nvolumes: ${volumes}\nreason: no longer needed ${id}\nexpires: ${expires}\n`;
    const path = `requests/${id}.yaml`;
    const subject = createHash('sha256').update(text).digest('hex');
    this.commit({ [path]: text }, this.message('request', subject, more), key ?? undefined);
    return subject;
  }

  approve(subject: string, key: string, more: Parameters<Fleet['message']>[2] = {}): string {
    return this.commit({}, this.message('approve', subject, more), key);
  }

  /** Signs the message as a tag on `target`, and returns the tag's name. */
  tag(message: string, key: string, target = 'HEAD'): string {
    const name = `windlass/statement/${this.#nonce++}`;
    this.git('tag', '-u', join(this.dir, key), '--cleanup=verbatim', '-m', message, name, target);
    return name;
  }

  renameTag(from: string, to: string): void {
    this.git('tag', to, from);
    this.git('tag', '-d', from);
  }

  open(deploy: 'none' | 'head' | 'all' = 'none', minPolicyVersion = 1): OperationContext {
    const { sim } = this;
    const source = openSource({
      spec: { name: 'main', url: this.bare, ref: 'main' },
      mirrorDir: join(sim.dir, 'mirror.git'),
      clock: sim.clock,
      tags: true,
    });
    const ledger = openLedger({ directory: sim.dir, fleet: FLEET });
    this.#closers.push(
      () => source.close(),
      () => ledger.close(),
    );
    const { volumes } = sim.world.engine;
    const payloads = {
      inspectVolume: async (name: string) =>
        volumes.has(name) ? ({ name, createdAt: this.#createdAt.get(name) ?? 'first' } as never) : null,
      volumeSizeBytes: async () => null,
      removeStaleHelpers: async () => [],
      removeVolume: async (name: string) => {
        this.onRemove(name);
        volumes.delete(name);
        this.removed.push(name);
      },
    } as unknown as Payloads;
    const anchor = {
      fleetId: FLEET,
      ref: REF,
      genesis: this.genesis,
      environment: 'production',
      policySha256: this.subject('trust/policy/v0001.yaml'),
      minPolicyVersion,
      clockSkewMs: 300_000,
      maxLifetimeMs: 30 * 24 * HOUR,
    };
    const revoked = join(this.dir, 'revoked');
    const deps: Dependencies = {
      ...sim.deps,
      source,
      payloads,
      trust: {
        deploy,
        anchor,
        ledger,
        files: async () => (existsSync(revoked) ? { revoked: readFileSync(revoked) } : {}),
      },
    };
    this.ctx = new OperationContext(deps);
    return this.ctx;
  }

  /** Simulates a controller that starts with an empty state directory. */
  deleteLedger(): void {
    this.ctx.deps.trust!.ledger!.close();
    for (const suffix of ['', '-wal', '-shm']) rmSync(join(this.sim.dir, `ledger.db${suffix}`), { force: true });
    this.open();
  }

  recreateVolume(volume: string): void {
    this.sim.world.engine.addVolume(volume, {
      'com.docker.compose.project': 'shop',
      'com.docker.compose.volume': 'data',
    });
    this.#createdAt.set(volume, String(this.#createdAt.size + 2));
  }

  /** Runs one controller poll and returns the request states. */
  async poll(): Promise<Record<string, string>> {
    const { deps } = this.ctx;
    const tip = await deps.source.fetch();
    await acceptRevision(deps, tip);
    await this.sim.run(runRequests(this.ctx, tip, new AbortController().signal));
    return this.states();
  }

  states(): Record<string, string> {
    const { ledger } = this.ctx.deps.trust!;
    return Object.fromEntries(
      ledger!.snapshots().map((snapshot) => [snapshot.id, `${snapshot.state} ${snapshot.reason}`]),
    );
  }

  async dispose(): Promise<void> {
    for (const close of this.#closers) await close();
    this.sim.dispose();
    rmSync(this.dir, { recursive: true, force: true });
  }
}

export const fleets: Fleet[] = [];
export const open = async (options: ConstructorParameters<typeof Fleet>[0] = {}): Promise<Fleet> => {
  const fleet = new Fleet(options);
  fleets.push(fleet);
  fleet.recreateVolume('shop_data');
  await fleet.poll();
  return fleet;
};
afterEach(async () => {
  for (const fleet of fleets.splice(0)) await fleet.dispose();
});

/** Runs the CLI without advancing the simulated clock. */
export const runCommand = (deps: Dependencies, ...argv: string[]): Promise<CliResult> =>
  windlass({ deps, run: (work) => work }, argv);
