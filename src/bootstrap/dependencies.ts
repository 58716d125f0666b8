// The composition root: creates the adapters and assembles them into the dependencies of all operations.

import { hostname } from 'node:os';
import { join, resolve } from 'node:path';
import { openSigningKey } from '../adapters/archive/signing.ts';
import { RealClock } from '../adapters/clock/real-clock.ts';
import { cleanScratchPeriodically } from '../adapters/files/scratch-folders.ts';
import { readSmallBytes } from '../adapters/files/small-file.ts';
import { createCredentialReader } from '../adapters/git/fetch/credentials.ts';
import { readNetworkEnvironment } from '../adapters/git/git-command.ts';
import { createStatusWriter } from '../adapters/git/status/status-writer.ts';
import { lookupDnsRecords } from '../adapters/http/dns-lookup.ts';
import { sendHttpRequest } from '../adapters/http/http-call.ts';
import { redactor } from '../adapters/process/redact.ts';
import { run } from '../adapters/process/run.ts';
import { openLedger } from '../adapters/sqlite/ledger.ts';
import { openStore } from '../adapters/sqlite/store.ts';
import { findCommitUrlPrefix } from '../core/forge/address.ts';
import type { HeartbeatSettings, ReceiverSettings } from '../core/notify/receiver-settings.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import { listTrackedPaths } from '../operations/mounted-files/tracked-paths.ts';
import { createClusterCheck } from '../operations/nodes/cluster-identity.ts';
import { verifyEngine } from '../operations/nodes/engine-identity.ts';
import { storedOverlay } from '../operations/overlay/setting.ts';
import type { Clock } from '../ports/clock.ts';
import type { HeartbeatMonitor, Receiver } from '../ports/receiver.ts';
import type { TrustConfig } from '../ports/trust-config.ts';
import { State } from '../state/state.ts';
import { openArchiveBackend } from './archives.ts';
import { openDisks } from './disks.ts';
import { openInstallation } from './installation.ts';
import { hasEnded, OWNER } from './lease-owner.ts';
import { type OpenNodes, openNodes } from './nodes.ts';
import type { DependencyOptions, TrustOptions } from './options.ts';
import { readBundledApps, readVersion } from './package-files.ts';
import { openSecrets } from './secrets.ts';
import { openConfiguredSource } from './source.ts';
import { createStateDir } from './state-dir.ts';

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

/** Throws a Fault for an unusable state directory. The engine and the source are not contacted until they are used. */
export async function openDependencies(options: DependencyOptions): Promise<OpenDependencies> {
  const stateDir = resolve(options.stateDir);
  createStateDir(stateDir);
  const clock = new RealClock();
  const forge = options.forge
    ? await (await import('./forge.ts')).openConfiguredForge(options.forge, options.access?.caFile, clock)
    : null;
  const store = openStore({ directory: stateDir });
  const state = new State(store);
  const overlay = options.overlay === undefined ? storedOverlay(state) : options.overlay;
  const nodes: OpenNodes = openNodes(
    options,
    { state: stateDir, overlay, listTrackedPaths: (node) => listTrackedPaths(store, state, stateDir, node) },
    clock,
    async (node, engine) => verifyEngine({ store, state, nodeConnections: nodes.connections }, node, engine),
    (node) => createClusterCheck({ store, state }, node),
  );
  const isLocalSocket = nodes.connections.get('local')?.address.startsWith('unix://');
  const {
    source,
    pullRequestMirror,
    fetchRevision,
    close: closeSource,
  } = openConfiguredSource(options, stateDir, clock, state.source.lastSpec.get());
  const secrets = openSecrets(options, stateDir, clock, source, state);
  const { anchor } = options.trust ?? {};
  const ledger = anchor ? openLedger({ directory: stateDir, fleet: anchor.fleetId }) : null;
  const storeTools = { secret: secrets.resolveSetting, identity: secrets.identity, env: process.env, redactor };
  const archives = openArchiveBackend(stateDir, options.archives ?? {}, storeTools, state);
  const installation = openInstallation(options, { stateDir, overlay }, storeTools);
  const stopCleaningScratch = cleanScratchPeriodically(stateDir);
  return {
    clock,
    store,
    state,
    ...secrets.ports,
    ...nodes.local.ports,
    nodePorts: nodes.ports,
    nodeConnections: nodes.connections,
    checkSharedPaths: nodes.local.checkSharedPaths,
    net: { http: sendHttpRequest, lookup: lookupDnsRecords },
    archives,
    installation,
    disks: openDisks(stateDir, options.archives ?? {}, archives, nodes.disks),
    trust: options.trust ? createTrustConfig(options.trust, ledger) : null,
    source,
    pullRequestMirror,
    fetchRevision,
    forge,
    ...openStatusWriter(options, stateDir),
    ...(options.receivers && { receivers: options.receivers.map((receiver) => createReceiver(receiver, clock)) }),
    ...(options.heartbeat && { heartbeat: createHeartbeatMonitor(options.heartbeat, clock) }),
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
      nodes: {
        ...options.nodes,
        local: { ...(isLocalSocket ? { hostname: hostname() } : {}), ...options.nodes?.['local'] },
      },
      bundled: readBundledApps(),
      ...(options.secrets?.stores && { secretSchemes: Object.keys(options.secrets.stores).sort() }),
      ...(options.hostAccess && { hostAccess: options.hostAccess }),
      ...(options.rehearsals && { rehearsals: options.rehearsals }),
      ...(options.rehearsesPullRequests && { rehearsesPullRequests: true }),
      helperImages: [options.archives, ...Object.values(options.engines ?? {})].flatMap(
        (part) => part?.helperImage ?? [],
      ),
      ...(options.removesPulledImages && { removesPulledImages: true }),
      hostRoots: options.archives?.hostRoots ?? [],
      ...(options.publicUrl !== undefined && { publicUrl: options.publicUrl }),
      commitUrlPrefix: findCommitUrlPrefix(options.source.url, options.forge),
      owner: OWNER,
      hasEnded,
    },
    async close() {
      stopCleaningScratch();
      // An unreachable archive store must not prevent the exit. The record that marks this process as a writer in that
      // store expires on its own.
      await archives.store.close().catch(() => {});
      await installation.close();
      await closeSource();
      ledger?.close();
      await nodes.close();
      await secrets.close();
      store.close();
    },
  };
}

/** Creates one receiver of notifications. The code that sends messages is loaded with the first message. */
function createReceiver(settings: ReceiverSettings, clock: Clock): Receiver {
  const { name, kind, levels, stacks } = settings;
  return {
    name,
    kind,
    ...(levels && { levels }),
    ...(stacks && { stacks }),
    async send(notification, signal) {
      const { sendNotification } = await import('../adapters/notify/send.ts');
      return sendNotification(settings, notification, { env: process.env, nowMs: clock.nowMs(), signal });
    },
  };
}

function createHeartbeatMonitor(settings: HeartbeatSettings, clock: Clock): HeartbeatMonitor {
  return {
    intervalMs: settings.intervalMs,
    async ping(signal) {
      const { sendHeartbeat } = await import('../adapters/notify/send.ts');
      return sendHeartbeat(settings, { env: process.env, nowMs: clock.nowMs(), signal });
    },
  };
}

/** Creates the writer of the status document, with its own credential or else that of the source. */
export function openStatusWriter(
  options: Pick<DependencyOptions, 'source' | 'access' | 'status'>,
  stateDir: string,
): Pick<Dependencies, 'statusWriter'> {
  const { status, access = {} } = options;
  if (status === undefined) return {};
  const { knownHostsFile = join(stateDir, 'git', 'known_hosts'), caFile } = access;
  const login = (status.passwordFile ?? status.sshKeyFile) === undefined ? access : status;
  return {
    statusWriter: createStatusWriter({
      url: options.source.url,
      scratchDir: join(stateDir, 'scratch'),
      run,
      key: () => openSigningKey(stateDir),
      credentials: createCredentialReader({ ...login, knownHostsFile }, process.env),
      network: { ...readNetworkEnvironment(), ...(caFile ? { GIT_SSL_CAINFO: caFile } : {}) },
    }),
  };
}

const MAX_TRUST_FILE_BYTES = 16 * 1024 * 1024;

/** Creates the trust configuration, which reads the signer files again on each use. */
function createTrustConfig(options: TrustOptions, ledger: TrustConfig['ledger']): TrustConfig {
  const { deploy, anchor, allowedSignersFile, keyringFile, revokedFile } = options;
  // An unreadable file becomes null, which fails all verification. It must never count as empty.
  const read = (file: string): Promise<Uint8Array | null> =>
    readSmallBytes(file, MAX_TRUST_FILE_BYTES, (reason) => new Error(reason)).catch(() => null);
  return {
    deploy,
    anchor,
    ledger,
    files: async () => ({
      ...(allowedSignersFile ? { allowedSigners: decodeText(await read(allowedSignersFile)) } : {}),
      ...(keyringFile ? { keyring: await read(keyringFile) } : {}),
      ...(revokedFile ? { revoked: await read(revokedFile) } : {}),
    }),
  };
}

const decodeText = (bytes: Uint8Array | null): string | null =>
  bytes === null ? null : Buffer.from(bytes).toString('utf8');
