// The composition root: creates the adapters and assembles them into the dependencies of all operations.

import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { hostname } from 'node:os';
import { join, resolve } from 'node:path';
import { DirStore } from './adapters/archive/directory/dir-store.ts';
import { exportArchive, importArchive } from './adapters/archive/export-import.ts';
import { openRemoteStore, type RemoteStoreDependencies } from './adapters/archive/open-remote-store.ts';
import { openSigningKey, type SigningKey, verifyManifestSignature } from './adapters/archive/signing.ts';
import { withReplicas } from './adapters/archive/with-replicas.ts';
import { withRepository } from './adapters/archive/with-repository.ts';
import { RealClock } from './adapters/clock/real-clock.ts';
import { openDockerEngine } from './adapters/docker/docker-engine.ts';
import { openJobRunner } from './adapters/docker/jobs/job-runner.ts';
import { createSharedPathCheck } from './adapters/docker/shared-paths.ts';
import { LocalHostFiles } from './adapters/files/host-files.ts';
import { localPlaintextFiles } from './adapters/files/plaintext-files.ts';
import { ProjectFolders } from './adapters/files/project-folder.ts';
import { cleanScratchPeriodically } from './adapters/files/scratch-folders.ts';
import { streamRegularFile, writeStreamAtomically } from './adapters/files/stream-file.ts';
import { createCredentialReader, type SourceAccess } from './adapters/git/fetch/credentials.ts';
import { readNetworkEnvironment } from './adapters/git/git-command.ts';
import { openSource } from './adapters/git/git-source.ts';
import { lookupDnsRecords } from './adapters/http/dns-lookup.ts';
import { sendHttpRequest } from './adapters/http/http-call.ts';
import { openPayloads } from './adapters/payload/payloads.ts';
import { isAlive, ownIdentity } from './adapters/process/identity.ts';
import { redactor } from './adapters/process/redact.ts';
import { run, spawnStream } from './adapters/process/run.ts';
import { ResticRepository, type ResticRepositoryOptions } from './adapters/restic/repository.ts';
import { createEnvSecretProvider } from './adapters/secrets/env.ts';
import { createFileSecretProvider } from './adapters/secrets/file.ts';
import { createSopsSecretProvider } from './adapters/secrets/sops.ts';
import { sopsFiles } from './adapters/secrets/sops-decrypt.ts';
import { openLedger } from './adapters/sqlite/ledger.ts';
import { openStore } from './adapters/sqlite/store.ts';
import { createAgeEnvelope } from './adapters/vault/age.ts';
import { openVault } from './adapters/vault/embedded.ts';
import { openAgeIdentity } from './adapters/vault/identity.ts';
import { openKv2 } from './adapters/vault/kv2.ts';
import { readToken } from './adapters/vault/token.ts';
import type { ResticLocation } from './core/archive/payload.ts';
import type { StoreLocation } from './core/archive/store-config.ts';
import { Fault } from './core/fault.ts';
import { parseRef } from './core/spec/ref.ts';
import { TRUSTED_KEYS } from './operations/archive/catalog.ts';
import type { Dependencies } from './operations/dependencies.ts';
import { storedOverlay } from './operations/overlay/setting.ts';
import { SOURCE_KEY } from './operations/source/accept-revision.ts';
import type { ArchiveBackend } from './ports/archive-backend.ts';
import type { SourceSpec } from './ports/source.ts';
import type { TrustConfig } from './ports/trust-config.ts';
import { State } from './state/state.ts';

export interface DependencyOptions {
  /** The directory is created with mode 0700 if it is missing. */
  readonly stateDir: string;
  readonly source: SourceSpec;
  /** Reads one commit or the working tree through a temporary mirror, and leaves the state directory's mirror alone. */
  readonly snapshot?: 'commit' | 'worktree';
  /** The credentials for a private repository. */
  readonly access?: SourceAccess;
  /** The engine's address. By default it is found the way the Docker CLI finds it. */
  readonly host?: string;
  readonly settleMs?: number;
  readonly settleSamples?: number;
  readonly pruneLimit?: number;
  readonly concurrency?: number;
  readonly timeoutMs?: number;
  readonly windows?: Dependencies['settings']['windows'];
  /** Default: embedded in the state directory. */
  readonly vault?:
    | { readonly kind: 'embedded'; readonly identityFile?: string }
    | {
        readonly kind: 'openbao';
        readonly address: string;
        readonly mount: string;
        readonly prefix: string;
        /** The age key that decrypts SOPS files. Default: `age.key` in the state directory. */
        readonly identityFile?: string;
        /** Default: the token in `WINDLASS_VAULT_TOKEN`. */
        readonly tokenFile?: string;
      };
  /** The variables that `ref+env` may read besides WINDLASS_SECRET_*, and the directory for `ref+file`. */
  readonly secrets?: { readonly environment?: readonly string[]; readonly directory?: string };
  /** An absolute path, or null for no overlay. Default: the overlay stored in the state. */
  readonly overlay?: string | null;
  /** Where an absolute `env_file` may be, besides the overlay and `secrets.directory`. */
  readonly envFileDirectories?: readonly string[];
  readonly nodes?: Dependencies['settings']['nodes'];
  readonly trust?: TrustOptions;
  readonly archives?: ArchiveOptions;
}

export interface ArchiveOptions {
  /** Default: `archives` in the state directory. */
  readonly place?: StoreLocation;
  /** The secondary stores that receive a copy of each archive. */
  readonly replicas?: readonly { readonly name: string; readonly place: StoreLocation }[];
  readonly helperImage?: string;
  readonly recipients?: readonly string[];
  /** The base64 public keys of other controllers whose archives are trusted. */
  readonly trustedKeys?: readonly string[];
  /** Default: there is no restic repository. */
  readonly restic?: Pick<ResticRepositoryOptions, 'repository' | 'passwordFile' | 'environmentFile'>;
}

export interface TrustOptions extends Pick<TrustConfig, 'deploy' | 'anchor'> {
  readonly allowedSignersFile?: string;
  readonly keyringFile?: string;
  readonly revokedFile?: string;
}

export interface OpenDependencies extends Dependencies {
  /** Throws PATH_NOT_SHARED in a container whose state or overlay directory the engine sees differently. */
  checkSharedPaths(): Promise<void>;
  close(): Promise<void>;
}

const SETTLE_MS = 10_000;
const SETTLE_SAMPLES = 3;
const PRUNE_LIMIT = 0.3;
const CONCURRENCY = 4;
const TIMEOUT_MS = 10 * 60_000;
const MAX_BUNDLED_FILE_BYTES = 256 * 1024;

/** Throws a Fault for an unusable state directory. The engine and the source are not contacted until they are used. */
export async function openDependencies(options: DependencyOptions): Promise<OpenDependencies> {
  const stateDir = resolve(options.stateDir);
  // A recursive mkdir below /proc never returns.
  if (/^\/(proc|sys|dev)(\/|$)/.test(stateDir))
    throw new Fault(
      'USAGE',
      `cannot use ${stateDir} as the state directory: choose a path outside /proc, /sys and /dev`,
    );
  try {
    mkdirSync(stateDir, { recursive: true, mode: 0o700 });
  } catch (cause) {
    throw new Fault('FILES_FAILED', `cannot create the state directory ${stateDir}`, { cause });
  }
  const clock = new RealClock();
  const store = openStore({ directory: stateDir });
  const state = new State(store);
  const key = process.env['WINDLASS_AGE_KEY'];
  const vaultOptions = options.vault ?? { kind: 'embedded' };
  const identity = openAgeIdentity({
    directory: stateDir,
    redactor,
    key: key || undefined,
    file: vaultOptions.identityFile,
  });
  const embedded =
    vaultOptions.kind === 'embedded' ? openVault({ directory: stateDir, identity, clock, redactor }) : null;
  const vault =
    vaultOptions.kind === 'embedded'
      ? embedded
      : openKv2({
          ...vaultOptions,
          clock,
          redactor,
          token: () => readToken(vaultOptions.tokenFile, process.env['WINDLASS_VAULT_TOKEN']),
        });
  const engine = openDockerEngine({
    run,
    clock,
    redact: (text) => redactor.redact(text),
    ...(options.host ? { host: options.host } : {}),
  });
  const overlay = options.overlay === undefined ? storedOverlay(store) : options.overlay;
  const checkSharedPaths = createSharedPathCheck(options.host, { state: stateDir, overlay });
  const jobs = openJobRunner({ clock, ...(options.host ? { host: options.host } : {}) });
  const mirrorDir = join(stateDir, 'git', `${options.snapshot ? `snapshot-${clock.id()}` : options.source.name}.git`);
  const source = openSource({
    spec: options.source,
    mirrorDir,
    ...(options.snapshot ? { snapshot: options.snapshot } : { anchorRef: options.trust?.anchor?.ref }),
    lastAccepted: store.value(SOURCE_KEY) as SourceSpec | undefined,
    clock,
    programs: { run, spawnStream },
    tags: Boolean(options.trust?.anchor),
    credentials: createCredentialReader(options.access ?? {}, process.env),
    network: {
      ...readNetworkEnvironment(),
      ...(options.access?.caFile ? { GIT_SSL_CAINFO: options.access.caFile } : {}),
    },
  });
  const payloads = openPayloads({
    programs: { run, spawnStream },
    helperImage: options.archives?.helperImage ?? null,
    owner: OWNER,
    ...(options.host ? { host: options.host } : {}),
  });
  const env = createEnvSecretProvider({ env: process.env, allowed: options.secrets?.environment ?? [], redactor });
  const sopsKeys = { env: process.env, identity: () => identity.read(), redactor };
  const file = createFileSecretProvider({ directory: options.secrets?.directory ?? null, redactor });
  /** Resolves a secret reference in windlass.yaml. It is never used for references from the repository. */
  const secret = async (text: string): Promise<string> => {
    const ref = parseRef(text);
    const emptyListing = { commit: '', entries: [], trees: new Map() };
    const found =
      ref?.scheme === 'vault'
        ? await vault?.find(ref.path, ['fleet'])
        : ref?.scheme === 'env'
          ? await env.read(ref.path, emptyListing)
          : ref?.scheme === 'file'
            ? await file.read(ref.path, emptyListing)
            : null;
    if (!found) throw new Fault('SECRET_REFUSED', `windlass.yaml refers to the secret ${text}, which has no value`);
    redactor.add(found);
    return found;
  };
  const { anchor } = options.trust ?? {};
  const ledger = anchor ? openLedger({ directory: stateDir, fleet: anchor.fleetId }) : null;
  const archives = openArchiveBackend(
    stateDir,
    options.archives ?? {},
    { secret, env: process.env, redactor },
    () => (store.value(TRUSTED_KEYS) as readonly string[] | undefined) ?? [],
  );
  const stopCleaningScratch = cleanScratchPeriodically(stateDir);
  return {
    clock,
    store,
    state,
    vault,
    envelope: createAgeEnvelope(identity),
    providers: {
      env,
      file,
      sops: createSopsSecretProvider({ ...sopsKeys, blob: (oid, maxBytes) => source.blob(oid, maxBytes) }),
      sopsFiles: sopsFiles(sopsKeys),
    },
    checkSharedPaths,
    engine: { ...engine, up: (input) => checkSharedPaths().then(() => engine.up(input)) },
    jobs,
    net: { http: sendHttpRequest, lookup: lookupDnsRecords },
    payloads,
    archives,
    trust: options.trust ? createTrustConfig(options.trust, ledger) : null,
    source,
    plaintextFiles: localPlaintextFiles,
    files: new ProjectFolders(stateDir),
    hostFiles: new LocalHostFiles(overlay, [
      ...(options.envFileDirectories ?? []),
      ...(options.secrets?.directory ? [options.secrets.directory] : []),
    ]),
    redact: (text) => redactor.redact(text),
    hide: (value) => redactor.add(value),
    settings: {
      stateDir,
      settleMs: options.settleMs ?? SETTLE_MS,
      settleSamples: options.settleSamples ?? SETTLE_SAMPLES,
      pruneLimit: options.pruneLimit ?? PRUNE_LIMIT,
      concurrency: options.concurrency ?? CONCURRENCY,
      timeoutMs: options.timeoutMs ?? TIMEOUT_MS,
      windows: options.windows ?? [],
      version: readVersion(),
      nodes: { ...options.nodes, local: { hostname: hostname(), ...options.nodes?.['local'] } },
      bundled: readBundledApps(),
      owner: OWNER,
      hasEnded,
    },
    async close() {
      stopCleaningScratch();
      // An unreachable store must not prevent the exit. This writer's record there expires on its own.
      await archives.store.close().catch(() => {});
      await source.close();
      if (options.snapshot) rmSync(mirrorDir, { recursive: true, force: true });
      jobs.close();
      payloads.close();
      ledger?.close();
      await engine.close();
      embedded?.close();
      store.close();
    },
  };
}

function readVersion(): string {
  const text = readFileSync(new URL('../package.json', import.meta.url), 'utf8');
  return (JSON.parse(text) as { readonly version: string }).version;
}

/** The signing key is read, or created, on first use. */
function openArchiveBackend(
  stateDir: string,
  options: ArchiveOptions,
  tools: RemoteStoreDependencies,
  readStoredKeys: () => readonly string[],
): ArchiveBackend {
  let opened: SigningKey | null = null;
  const key = (): SigningKey => {
    opened ??= openSigningKey(stateDir);
    return opened;
  };
  const { place } = options;
  const directory = (place?.kind === 'dir' ? place.directory : null) ?? join(stateDir, 'archives');
  const repository = options.restic
    ? new ResticRepository({
        ...options.restic,
        programs: { run, spawnStream },
        redactor,
        cacheDirectory: join(stateDir, 'restic-cache'),
        directory: join(directory, 'restic'),
      })
    : null;
  const holdsElsewhere = async (place: ResticLocation): Promise<boolean> =>
    (await repository?.contains(place)) ?? false;
  const main =
    place === undefined || place.kind === 'dir'
      ? new DirStore({ directory, holdsElsewhere })
      : openRemoteStore(place, { ...tools, holdsElsewhere });
  const replicas = (options.replicas ?? []).map((replica) => ({
    name: replica.name,
    // A replica is self-contained: it also holds the payloads that the main store keeps in restic.
    store:
      replica.place.kind === 'dir'
        ? new DirStore({ directory: replica.place.directory ?? join(directory, 'replica') })
        : openRemoteStore(replica.place, tools),
  }));
  const own = withRepository(main, repository);
  const store = withReplicas(own, replicas);
  const check = (bytes: Uint8Array, signature: string, extraKeys: readonly string[] = []): string =>
    verifyManifestSignature(bytes, signature, [
      key().publicKey,
      ...(options.trustedKeys ?? []),
      ...readStoredKeys(),
      ...extraKeys,
    ]);
  return {
    store,
    own,
    isRemote: place !== undefined && place.kind !== 'dir',
    ...(place === undefined || place.kind === 'dir' ? { directory } : {}),
    replicas,
    repository,
    sign: (bytes) => key().sign(bytes),
    check,
    exportTo: (id, path, signal) => writeStreamAtomically(path, exportArchive(store, id, signal), signal),
    importFrom: (path, signal, extraKeys) =>
      importArchive(store, streamRegularFile(path), {
        signal,
        check: (bytes, signature) => void check(bytes, signature, extraKeys),
      }),
    recipients: options.recipients ?? [],
  };
}

const MAX_TRUST_FILE_BYTES = 16 * 1024 * 1024;

function createTrustConfig(options: TrustOptions, ledger: TrustConfig['ledger']): TrustConfig {
  const { deploy, anchor, allowedSignersFile, keyringFile, revokedFile } = options;
  // An unreadable file becomes null, which fails all verification. It must never count as empty.
  const read = (file: string): Uint8Array | null => {
    try {
      const stats = statSync(file);
      return stats.isFile() && stats.size <= MAX_TRUST_FILE_BYTES ? readFileSync(file) : null;
    } catch {
      return null;
    }
  };
  return {
    deploy,
    anchor,
    ledger,
    files: async () => ({
      ...(allowedSignersFile ? { allowedSigners: decodeText(read(allowedSignersFile)) } : {}),
      ...(keyringFile ? { keyring: read(keyringFile) } : {}),
      ...(revokedFile ? { revoked: read(revokedFile) } : {}),
    }),
  };
}

const decodeText = (bytes: Uint8Array | null): string | null =>
  bytes === null ? null : Buffer.from(bytes).toString('utf8');

const OWNER = `${hostname()}:${ownIdentity.pid}:${ownIdentity.born}`;

/** An owner is `host:pid:start-time`. Only the processes of this host can be checked. */
function hasEnded(owner: string): boolean {
  const [host, pid, ...born] = owner.split(':');
  if (host !== hostname() || !/^\d+$/.test(pid ?? '')) return false;
  return !isAlive({ pid: Number(pid), born: born.join(':') });
}

/** Reads the app catalog that ships with Windlass: the small text files below `apps/`. */
export function readBundledApps(): Readonly<Record<string, string>> {
  const root = resolve(import.meta.dirname, '..', 'apps');
  const texts: Record<string, string> = {};
  if (!existsSync(root)) return texts;
  for (const path of readdirSync(root, { recursive: true, encoding: 'utf8' })) {
    const file = join(root, path);
    const stats = statSync(file);
    if (stats.isFile() && stats.size <= MAX_BUNDLED_FILE_BYTES) texts[path] = readFileSync(file, 'utf8');
  }
  return texts;
}
