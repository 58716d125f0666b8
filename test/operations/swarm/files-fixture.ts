// A Swarm stack named `shop` on the simulator, resolved by the real `docker compose config`.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { vi } from 'vitest';
import { openCompose } from '../../../src/adapters/docker/compose/commands.ts';
import { run } from '../../../src/adapters/process/run.ts';
import { sopsFiles } from '../../../src/adapters/secrets/sops-decrypt.ts';
import type { Diagnostic } from '../../../src/core/spec/diagnostic.ts';
import type { TreeEntry } from '../../../src/core/state/listing.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { InvalidStack } from '../../../src/operations/resolve/invalid-stack.ts';
import type { Resolved } from '../../../src/operations/resolve/resolved.ts';
import { sealSops } from '../../adapters/secrets/sops-encoder.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

export type Files = Record<string, string>;

const identity = await generateX25519Identity();
const recipients = [await identityToRecipient(identity)];

export const encrypt = async (data: string): Promise<string> =>
  (await sealSops({ data }, { recipients, format: 'json' })).text;

/** `fields` are on line 4, and `rest` begins on line 5. */
export const compose = (fields: string, rest = ''): Files => ({
  'compose.yaml': `services:\n  web:\n    image: windlass-test/busybox:1\n    ${fields}\n${rest}\n`,
});

export class FilesFixture {
  readonly sim: SimEnvironment;
  /** The git modes that differ from 100644, by the path in the stack's folder. */
  readonly modes = new Map<string, TreeEntry['mode']>();
  /** The values of `ref+env://` references. */
  readonly secrets = new Map<string, string>();
  readonly overlay: string;

  constructor(seed = 1) {
    const sim = new SimEnvironment(seed);
    this.sim = sim;
    this.overlay = join(sim.dir, 'checkout');
    this.writeOverlay({ 'README.md': '' });
    sim.useOverlay(this.overlay);
    const providers = {
      sopsFiles: sopsFiles({ env: {}, identity: () => identity, redactor: { add: sim.deps.hide } }),
      env: { read: async (key: string) => this.secrets.get(key) ?? null },
    };
    sim.deps = { ...sim.deps, providers };
    sim.ctx = new OperationContext(sim.deps);
    const { resolve } = openCompose({
      run,
      environment: process.env,
      host: { url: `unix://${sim.dir}/no-engine.sock`, certificates: null },
      limits: { resolveMs: 60_000, upMs: 1, buildMs: 1, modelBytes: 2 ** 20 },
    });
    vi.spyOn(sim.deps.engine, 'resolve').mockImplementation(resolve);
    const list = sim.source.list.bind(sim.source);
    vi.spyOn(sim.source, 'list').mockImplementation(async (commit) => {
      const listing = await list(commit);
      const getMode = ({ path, mode }: TreeEntry) => this.modes.get(path.slice('shop/'.length)) ?? mode;
      return { ...listing, entries: listing.entries.map((entry) => ({ ...entry, mode: getMode(entry) })) };
    });
    this.declare('');
  }

  declare(fields: string): void {
    this.push({ 'stack.yaml': `{ apiVersion: windlass/v1, kind: Stack, runtime: swarm, ${fields} }` });
  }

  push(files: Files): void {
    this.sim.source.push(Object.fromEntries(Object.entries(files).map(([path, text]) => [`shop/${path}`, text])));
  }

  writeOverlay(files: Files): void {
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(this.overlay, 'shop', path)), { recursive: true });
      writeFileSync(join(this.overlay, 'shop', path), text);
    }
  }

  async resolve(): Promise<Resolved> {
    const { ctx, source } = this.sim;
    const snapshot = await ctx.reader.read(await source.fetch());
    const stack = snapshot.fleet.stacks.get('shop');
    if (!stack) throw new InvalidStack(snapshot.fleet.broken.get('shop') ?? []);
    return ctx.resolver.resolve(stack, snapshot);
  }

  diagnose(): Promise<readonly Diagnostic[]> {
    return this.resolve().then(
      ({ diagnostics }) => diagnostics,
      (error: unknown) => (error instanceof InvalidStack ? error.diagnostics : Promise.reject(error)),
    );
  }

  /** The configs and secrets of `web` by their target, and its mounts. */
  async inspect() {
    const { swarm } = await (await this.resolve()).model();
    const { Configs = [], Secrets = [], Mounts = [] } = swarm!.services.get('web')!.TaskTemplate.ContainerSpec;
    const uses = [
      ...Configs.map(({ ConfigName, File }) => ({ kind: 'config', name: ConfigName, file: File! })),
      ...Secrets.map(({ SecretName, File }) => ({ kind: 'secret', name: SecretName, file: File! })),
    ];
    const files = uses.map(({ kind, name, file }) => {
      const bytes = swarm!.contents.get(name);
      const content = bytes && Buffer.from(bytes).toString();
      return [file.Name, { kind, name, content, mode: file.Mode, uid: file.UID }] as const;
    });
    return { files: Object.fromEntries(files), mounts: Mounts };
  }

  findOnDisk(text: string): string[] {
    return readdirSync(this.sim.dir, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name))
      .filter((path) => readFileSync(path).includes(text));
  }
}
