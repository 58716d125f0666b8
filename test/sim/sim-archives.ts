// Adds archives to a simulated environment. Volumes are maps from path to text, and the archive store is real.
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { basename, join, matchesGlob } from 'node:path';
import { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import { exportArchive, importArchive } from '../../src/adapters/archive/export-import.ts';
import { openSigningKey, verifyManifestSignature } from '../../src/adapters/archive/signing.ts';
import { streamRegularFile, writeStreamAtomically } from '../../src/adapters/files/stream-file.ts';
import { Fault } from '../../src/core/fault.ts';
import { OperationContext } from '../../src/operations/context.ts';
import type { Dependencies } from '../../src/operations/dependencies.ts';
import type { ArchiveBackend } from '../../src/ports/archive-backend.ts';
import type { PayloadSource, Payloads } from '../../src/ports/payloads.ts';
import { PLAIN_PAYLOADS } from './plain-payloads.ts';
import type { SimEnvironment } from './sim-environment.ts';

const sha256 = (text: string | Uint8Array): string => createHash('sha256').update(text).digest('hex');
const nameOf = (source: PayloadSource): string => (source.kind === 'volume' ? source.name : source.path);

export class SimArchives {
  /** The contents of each volume by name, or of each folder by path. */
  readonly volumes = new Map<string, Record<string, string>>();
  /** The error that reading a volume throws halfway through. */
  readonly broken = new Map<string, Fault>();
  /** Called halfway through each read. */
  during: (name: string) => void | Promise<void> = () => {};
  readonly read: string[] = [];
  /** The exclude patterns of the last read of each volume. */
  readonly excluded = new Map<string, readonly string[]>();
  /** The archive store's folder in the state directory. */
  readonly directory: string;
  readonly #sim: SimEnvironment;

  constructor(sim: SimEnvironment) {
    this.#sim = sim;
    this.directory = join(sim.dir, 'archives');
    this.open();
  }

  /** Installs the archives and any overrides in the environment's dependencies. Call it again after each `crash()`. */
  open(overrides: Partial<Omit<Dependencies, 'store'>> = {}): void {
    this.#sim.deps = { ...this.#sim.deps, payloads: this.payloads(), archives: this.#archives(), ...overrides };
    this.#sim.ctx = new OperationContext(this.#sim.deps);
  }

  /** Returns the content of every file in the store, by relative path. */
  files(folder = this.directory): ReadonlyMap<string, Buffer> {
    const found = new Map<string, Buffer>();
    if (!existsSync(folder)) return found;
    for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true }))
      if (entry.isFile())
        found.set(
          join(entry.parentPath, entry.name).slice(folder.length + 1),
          readFileSync(join(entry.parentPath, entry.name)),
        );
    return found;
  }

  payloads(): Payloads {
    const refuse = () => Promise.reject(new Fault('PAYLOAD_NO_WAY', 'nothing is written here'));
    return {
      ...PLAIN_PAYLOADS,
      read: (source, { exclude = [] }) => {
        const name = nameOf(source);
        this.excluded.set(name, exclude);
        const {
          promise: done,
          resolve,
          reject,
        } = Promise.withResolvers<Awaited<ReturnType<Payloads['read']>['done']>>();
        done.catch(() => {});
        const self = this;
        async function* stream(): AsyncGenerator<Uint8Array> {
          try {
            self.read.push(name);
            const files = self.volumes.get(name);
            if (!files) throw new Fault('PAYLOAD_MISSING', `there is no volume ${name}`);
            const text = JSON.stringify(files);
            yield Buffer.from(text.slice(0, text.length >> 1));
            await self.during(name);
            const fault = self.broken.get(name);
            if (fault) throw fault;
            yield Buffer.from(text.slice(text.length >> 1));
            resolve({
              plainDigest: sha256(text),
              plainBytes: text.length,
              entries: { count: Object.keys(files).length, digest: sha256(Object.keys(files).join('\n')) },
              root: { uid: 0, gid: 0, mode: '0755' },
              way: 'host-path',
              notCaptured: [],
            });
          } catch (error) {
            reject(error);
            throw error;
          }
        }
        return { stream: stream(), done };
      },
      write: refuse,
      findMoveMethod: async () => 'rename',
      findContents: refuse,
      measureData: async () => null,
      clearData: refuse,
      removePath: refuse,
      renameData: refuse,
      hasSameData: refuse,
      copyData: refuse,
      findMatch: refuse,
      findFile: async (location, names) =>
        Object.keys((location.kind === 'volume' && this.volumes.get(location.name)) || {}).find((path) =>
          names.some((name) => matchesGlob(basename(path), name)),
        ) ?? null,
      findNames: async (location, parts) =>
        Object.keys(this.volumes.get(nameOf(location)) ?? {}).filter((path) =>
          parts.some((part) => path.includes(part)),
        ),
      findSqliteFiles: async () => [],
      digestSqliteFiles: async () => new Map(),
      copyMatches: refuse,
      createVolume: refuse,
      removeVolume: refuse,
      inspectVolume: async (name) =>
        this.volumes.has(name)
          ? { name, driver: 'local', driverOpts: {}, labels: {}, mountpoint: `/volumes/${name}`, createdAt: '1' }
          : null,
      volumeSizeBytes: async () => null,
      findDisk: async () => null,
      removeStaleHelpers: async () => [],
      close() {},
    };
  }

  #archives(): ArchiveBackend {
    const store = new DirStore({ directory: this.directory, nowMs: () => this.#sim.clock.nowMs() });
    const key = openSigningKey(this.#sim.dir);
    const check = (bytes: Uint8Array, signature: string, extraKeys: readonly string[] = []): string =>
      verifyManifestSignature(bytes, signature, [
        key.publicKey,
        ...extraKeys,
        ...(this.#sim.deps.state.archive.trustedKeys.get() ?? []),
      ]);
    return {
      store,
      sign: (bytes) => key.sign(bytes),
      check,
      findResticProblem: async () => null,
      exportTo: (id, path, signal) => writeStreamAtomically(path, exportArchive(store, id, signal), signal),
      importFrom: (path, signal, extraKeys) =>
        importArchive(store, streamRegularFile(path), {
          signal,
          check: (bytes, signature) => void check(bytes, signature, extraKeys),
        }),
      health: null,
      recipients: [],
    };
  }
}
