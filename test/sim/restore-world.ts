// The restore test fixture: a simulated engine with text volumes, a real archive store, an in-memory vault and crash
// injection.

import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import { encodeManifest, type Manifest } from '../../src/core/archive/manifest.ts';
import type { PayloadRecord } from '../../src/core/archive/payload.ts';
import { Fault } from '../../src/core/fault.ts';
import { getNodeName, getProjectName } from '../../src/core/state/stack-id.ts';
import { computeBlobOid } from '../../src/operations/archive/synthetic-commit.ts';
import { OperationContext } from '../../src/operations/context.ts';
import type { NodePorts } from '../../src/ports/node.ts';
import type { Disk, Payloads, PayloadTarget, VolumeFacts } from '../../src/ports/payloads.ts';
import type { Scope, Vault } from '../../src/ports/vault.ts';
import { State } from '../../src/state/state.ts';
import { CrashError, type SimWorld } from './docker/world.ts';
import { PLAIN_PAYLOADS } from './plain-payloads.ts';
import { SimDataMover } from './sim-data-mover.ts';
import { type SimDependencies, SimEnvironment } from './sim-environment.ts';

export const never = new AbortController().signal;
const sha = (text: string | Uint8Array): string => createHash('sha256').update(text).digest('hex');

/** Simulates a process that crashes before or after its nth mutating call. */
export class CrashingProcess {
  calls = 0;
  hasCrashed = false;
  readonly #crashAt: number;
  readonly #when: 'before' | 'after';
  readonly callLog: string[] = [];
  /** Also crashes before the first call with this name. */
  crashBefore = '';
  /** Called just before each mutating call, with its name. */
  onMutation: (name: string) => void = () => {};

  constructor(crashAt = Number.POSITIVE_INFINITY, when: 'before' | 'after' = 'before') {
    this.#crashAt = crashAt;
    this.#when = when;
  }

  guard<T extends object>(name: string, inner: T, changes: (method: string) => boolean): T {
    return new Proxy(inner, {
      get: (target, key) => {
        const value = Reflect.get(target, key, target);
        if (typeof value !== 'function' || typeof key !== 'string') return value;
        return (...args: unknown[]): unknown => {
          if (this.hasCrashed && key !== 'close') throw new CrashError('the process is dead');
          const call = (): unknown => Reflect.apply(value, target, args);
          if (!changes(key)) return call();
          this.calls += 1;
          this.callLog.push(`${name}.${key}`);
          this.onMutation(`${name}.${key}`);
          const isCrashPoint = this.calls === this.#crashAt;
          if ((isCrashPoint && this.#when === 'before') || `${name}.${key}` === this.crashBefore) this.#crash();
          const result = call();
          if (!isCrashPoint) return result;
          if (result instanceof Promise)
            return result.then(
              () => this.#crash(),
              () => this.#crash(),
            );
          return this.#crash();
        };
      },
    });
  }

  #crash(): never {
    this.hasCrashed = true;
    throw new CrashError('the process died here');
  }
}

/** Returns the 1-based call numbers to crash at. A run of identical calls contributes only its first and last. */
export const crashPoints = (callLog: readonly string[]): readonly number[] =>
  callLog.flatMap((name, index) => (name === callLog[index - 1] && name === callLog[index + 1] ? [] : [index + 1]));

/** A node's engine, with the text content of each of its volumes. */
export interface RestoreNode {
  readonly world: SimWorld;
  readonly data: Map<string, string>;
  readonly mover: SimDataMover;
}

export class RestoreWorld {
  readonly sim: SimEnvironment;
  readonly archives: DirStore;
  /** The text content of each volume. */
  readonly data = new Map<string, string>();
  readonly mover = new SimDataMover(this.data, (name) => this.sim.world.engine.volumes.has(name));
  readonly #otherNodes = new Map<string, RestoreNode>();
  readonly secrets = new Map<string, string>();
  /** The policy of each generated secret: `<scope> <key>` maps to `<length> <alphabet>`. */
  readonly policies: Record<string, string> = {};
  process = new CrashingProcess();
  ctx: OperationContext;
  safety: string[] = [];

  constructor(seed = 1) {
    this.sim = new SimEnvironment(seed);
    this.archives = new DirStore({ directory: join(this.sim.dir, 'archives') });
    this.ctx = this.#open();
  }

  /** Discards all in-memory state, as SIGKILL would. */
  restart(process = new CrashingProcess()): void {
    this.sim.crash();
    this.process = process;
    this.ctx = this.#open();
  }

  /** Adds a node with its own engine and volumes, and restarts. */
  addNode(name: string): RestoreNode {
    const world = this.sim.addNode(name);
    const data = new Map<string, string>();
    this.#otherNodes.set(name, {
      world,
      data,
      mover: new SimDataMover(data, (volume) => world.engine.volumes.has(volume)),
    });
    this.ctx = this.#open();
    return this.node(name);
  }

  node(name: string): RestoreNode {
    const found =
      name === 'local' ? { world: this.sim.world, data: this.data, mover: this.mover } : this.#otherNodes.get(name);
    if (!found) throw new Error(`there is no node ${name}`);
    return found;
  }

  #open(): OperationContext {
    const { process } = this;
    const { deps } = this.sim;
    const reads =
      /^(find|fingerprint|mark|list|read|inspectVolume|measureData|volumeSizeBytes|removeStaleHelpers|close|info|composeVersion|observe|events|resolve|logs)/;
    const store = process.guard('store', deps.store, (name) => /^(put|delete|append|forget)/.test(name));
    const guardNode = (node: string, ports: NodePorts): NodePorts => ({
      ...ports,
      engine: process.guard('runtime', ports.engine, (name) => !reads.test(name)),
      swarm: process.guard('swarm', ports.swarm, (name) => /^(create|update|remove)/.test(name)),
      jobs: process.guard('oneShots', ports.jobs, (name) => /^(start|remove|kill)$/.test(name)),
      payloads: process.guard('payloads', this.payloads(node), (name) => !reads.test(name)),
    });
    const nodePorts = new Map([...(deps.nodePorts ?? [])].map(([node, ports]) => [node, guardNode(node, ports)]));
    const opened: SimDependencies = {
      ...deps,
      ...nodePorts.get('local'),
      nodePorts,
      store,
      state: new State(store),
      vault: process.guard('vault', this.vault(), (name) => /^(put|remove|mint)$/.test(name)),
      envelope: {
        recipient: async () => 'age1controller',
        seal: async (_recipients, text) => Buffer.from(text).toString('base64'),
        open: async (sealed) => Buffer.from(sealed, 'base64').toString(),
      },
      archives: {
        store: this.archives,
        sign: () => 'signed\n',
        check: (_bytes, signature) => {
          if (signature !== 'signed\n') throw new Fault('ARCHIVE_UNTRUSTED', 'it is not signed');
          return 'key';
        },
        health: null,
        recipients: [],
        findResticProblem: async () => null,
        exportTo: () => Promise.reject(new Error('not here')),
        importFrom: () => Promise.reject(new Error('not here')),
      },
    };
    this.sim.deps = opened;
    this.sim.ctx = new OperationContext(opened);
    return this.sim.ctx;
  }

  /** The disks of the engine and of the state directory. Null makes a disk invisible. */
  readonly disks: Record<'volumes' | 'folders', Disk | null> = { volumes: null, folders: null };
  /** Additional disks by mount point. The longest matching path wins. */
  readonly mounted = new Map<string, Disk>();
  /** By the volume's record in its engine. */
  readonly driverOpts = new WeakMap<object, Record<string, string>>();

  vault(): Vault {
    const { secrets, policies } = this;
    const find = async (key: string, scopes: readonly Scope[]): Promise<string | null> => {
      for (const scope of scopes) {
        const value = secrets.get(`${scope} ${key}`);
        if (value !== undefined) return value;
      }
      return null;
    };
    return {
      find,
      async mint(key, scope, { length, alphabet }) {
        policies[`${scope} ${key}`] = `${length} ${alphabet}`;
        const value = secrets.get(`${scope} ${key}`) ?? `minted ${secrets.size}`;
        secrets.set(`${scope} ${key}`, value);
        return value;
      },
      async put(key, scope, value) {
        secrets.set(`${scope} ${key}`, value);
      },
      async mark(key, scopes) {
        const value = await find(key, scopes);
        return value === null ? null : sha(value);
      },
      remove: async (key, scope) => secrets.delete(`${scope} ${key}`),
      list: async () => [],
      keepAlive: async () => {},
      check: async () => {},
    };
  }

  payloads(node = 'local'): Payloads {
    const { world, data, mover } = this.node(node);
    const { engine } = world;
    const inspectVolume = async (name: string): Promise<VolumeFacts | null> => {
      const found = engine.volumes.get(name);
      if (!found) return null;
      const driverOpts = this.driverOpts.get(found) ?? {};
      return { name, driver: 'local', driverOpts, labels: found.labels, mountpoint: `/v/${name}`, createdAt: '1' };
    };
    const make = async (target: PayloadTarget): Promise<string> => {
      if (target.kind === 'folder') {
        if (existsSync(target.path)) throw new Fault('PAYLOAD_EXISTS', `${target.path} is there`);
        mkdirSync(target.path);
        return target.path;
      }
      if (engine.volumes.has(target.name)) throw new Fault('PAYLOAD_EXISTS', `${target.name} is there`);
      engine.addVolume(target.name, { ...target.labels });
      return target.name;
    };
    const copy = this.process.guard('payloads', { continueCopy() {} }, () => true);
    const { renamedAway } = mover;
    return {
      ...PLAIN_PAYLOADS,
      ...mover.open(() => copy.continueCopy()),
      read: (source) => {
        const text = source.kind === 'volume' ? (data.get(source.name) ?? '') : '';
        const facts = {
          plainDigest: sha(`plain ${text}`),
          plainBytes: 10,
          entries: { count: text === '' ? 1 : 2, digest: sha('entries') },
        };
        async function* stream(): AsyncGenerator<Uint8Array> {
          yield Buffer.from(text);
        }
        return { stream: stream(), done: Promise.resolve({ ...facts, root: null, way: 'memory', notCaptured: [] }) };
      },
      async write(open, target, { expected }) {
        const chunks: Uint8Array[] = [];
        for await (const chunk of open()) chunks.push(chunk);
        const text = Buffer.concat(chunks).toString();
        if (sha(`plain ${text}`) !== expected.plainDigest) throw new Fault('PAYLOAD_CORRUPT', 'not the recorded one');
        const name = await make(target);
        if (target.kind === 'folder') writeFileSync(join(name, 'content'), text);
        else data.set(name, text);
        return { way: 'memory', notRestored: [] };
      },
      async createVolume(volume) {
        await make(volume);
      },
      async removeVolume(name) {
        engine.removeVolume(name);
        data.delete(name);
        renamedAway.delete(name);
      },
      inspectVolume,
      volumeSizeBytes: async () => 3 * 1024 * 1024,
      findDisk: async (where) => {
        if (where === 'volumes' || where.folder.startsWith('/v/')) return this.disks.volumes;
        const mountPoints = [...this.mounted.keys()].filter((folder) => `${where.folder}/`.startsWith(`${folder}/`));
        const longest = mountPoints.sort((a, b) => b.length - a.length)[0];
        return longest === undefined ? this.disks.folders : (this.mounted.get(longest) ?? null);
      },
      removeStaleHelpers: async () => [],
      close: () => {},
    };
  }

  /** Returns the text in the volume or folder that a container mounts at `target`. */
  readMount(container: string, target: string, node = 'local'): string {
    const { world, data } = this.node(node);
    const mount = world.container(container).spec.mounts.find((candidate) => candidate.destination === target);
    if (!mount) throw new Error(`${container} mounts nothing at ${target}`);
    if (mount.kind === 'volume') return data.get(mount.name) ?? '';
    const file = join(mount.source, 'content');
    return existsSync(file) ? readFileSync(file, 'utf8') : '';
  }

  async blob(text: string) {
    return this.archives.putBlob(
      (async function* () {
        yield Buffer.from(text);
      })(),
    );
  }

  async payload(kind: 'volume' | 'bind', name: string, text: string): Promise<PayloadRecord> {
    return {
      kind,
      name,
      format: 'tar+zstd',
      plainDigest: sha(`plain ${text}`),
      plainBytes: 10,
      blob: await this.blob(text),
      entries: { count: text === '' ? 1 : 2, digest: sha('entries') },
      root: null,
      way: 'memory',
      notCaptured: [],
    };
  }

  /** Archives the stack's latest declaration with the given volume and folder contents. */
  async archive(
    stack: string,
    content: {
      readonly volumes: Readonly<Record<string, string>>;
      /** Keys of volumes that are not captured. */
      readonly left?: readonly string[];
      readonly folders?: Readonly<Record<string, string>>;
      readonly secrets?: Readonly<Record<string, string>>;
      readonly change?: Partial<Manifest>;
    },
  ): Promise<string> {
    const snapshot = await this.ctx.reader.read(await this.sim.source.fetch());
    const declared = snapshot.fleet.stacks.get(stack)!;
    const { layout } = declared;
    const files: Manifest['files'][number][] = [];
    for (const { path, mode, oid } of declared.files)
      files.push({
        path,
        mode: mode as '100644',
        blob: await this.blob(Buffer.from(await this.sim.source.blob(oid, 1e9)).toString()),
      });
    const source: Manifest['files'][number][] = [];
    if (layout.kind === 'app')
      for (const { path, mode, oid } of snapshot.listing.entries)
        if (path.startsWith(`${layout.app.directory}/`))
          source.push({
            path,
            mode: mode as '100644',
            blob: await this.blob(Buffer.from(await this.sim.source.blob(oid, 1e9)).toString()),
          });
    const keys = Object.keys(content.secrets ?? {}).map((key) => ({ scope: `stack/${stack}`, key }));
    const sealed = Buffer.from(
      JSON.stringify(keys.map((secret) => ({ ...secret, value: content.secrets?.[secret.key] }))),
    ).toString('base64');
    const manifest: Manifest = {
      format: 'windlass-archive',
      version: 1,
      madeAtMs: this.sim.clock.nowMs(),
      stack,
      purpose: 'backup',
      project: getProjectName(stack),
      group: null,
      node: getNodeName(stack),
      runtime: 'compose',
      revision: null,
      spec: { apiVersion: 'windlass/v1', kind: 'Stack', hooks: declared.hooks },
      layout:
        layout.kind === 'compose'
          ? { kind: 'compose', directory: layout.directory, files: [...layout.files], profiles: [] }
          : { kind: 'app' },
      app:
        layout.kind === 'app'
          ? {
              name: layout.app.name,
              version: layout.app.version,
              catalog: { origin: 'fleet', directory: layout.app.directory },
              source,
            }
          : null,
      vars: Object.fromEntries(
        Object.entries(declared.vars).map(([name, value]) => [
          name,
          String(value).startsWith('@secret')
            ? { kind: 'secret' as const, scope: `stack/${stack}`, key: name }
            : { kind: 'plain' as const, value },
        ]),
      ),
      ports: {},
      replicas: {},
      integrate: Object.fromEntries(
        Object.entries(declared.integrate).map(([plug, provider]) => [plug, { provider, app: null }]),
      ),
      files,
      images: [],
      volumes: [...Object.keys(content.volumes), ...(content.left ?? [])].map((key) => ({
        key,
        name: `${getProjectName(stack)}_${key}`,
        external: false,
        driver: 'local',
        driverOpts: {},
        labels: {},
        payload: Object.hasOwn(content.volumes, key) ? key : null,
      })),
      owners: [],
      vault: {
        keys,
        sealed: keys.length === 0 ? null : await this.blob(sealed),
        recipients: keys.length === 0 ? [] : ['age1controller'],
      },
      boot: { kind: 'single', why: 'its data is files' },
      restoreJobs: [],
      quiesced: [],
      payloads: [
        ...(await Promise.all(Object.entries(content.volumes).map(([key, text]) => this.payload('volume', key, text)))),
        ...(await Promise.all(
          Object.entries(content.folders ?? {}).map(([path, text]) => this.payload('bind', path, text)),
        )),
      ],
      notCaptured: [],
      engine: { version: '1', apiVersion: '1', composeVersion: '1' },
      windlass: '0.0.0',
      ...content.change,
    };
    const { bytes } = encodeManifest(manifest);
    return this.archives.putManifest(bytes, 'signed\n');
  }

  readonly backup = async (stack: string): Promise<string> => {
    const text = `safety ${this.safety.length}`;
    this.safety.push(stack);
    return sha(text);
  };

  dispose(): void {
    this.sim.dispose();
  }
}

/** Returns the Fault that `work` rejects with. Other errors are rethrown. */
export async function faultOf(work: Promise<unknown>): Promise<Fault> {
  const error = await work.then(
    () => new Error('it did not fail'),
    (thrown: unknown) => thrown,
  );
  if (!(error instanceof Fault)) throw error;
  return error;
}

export { computeBlobOid };
