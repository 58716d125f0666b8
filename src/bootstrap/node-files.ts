// Creates the adapters that read and write a node's files, and the helper containers that reach the files of another
// host.

import { join } from 'node:path';
import { DiskCache } from '../adapters/archive/remote/disk-cache.ts';
import { openEngineDisk } from '../adapters/disks/engine-disk.ts';
import { openApiClient } from '../adapters/docker/api/client.ts';
import type { EngineHost } from '../adapters/docker/api/endpoint.ts';
import { createLayoutReader, type EngineLayout } from '../adapters/docker/engine-layout.ts';
import { FileSystemProbe } from '../adapters/docker/file-system-probe.ts';
import { HelperContainers } from '../adapters/docker/helper/helper-containers.ts';
import { HelperImage } from '../adapters/docker/helper/helper-image.ts';
import { createPortRelay } from '../adapters/docker/helper/port-relay.ts';
import { LocalHostFiles } from '../adapters/files/host-files.ts';
import { localPlaintextFiles } from '../adapters/files/plaintext-files.ts';
import { ProjectFolders } from '../adapters/files/project-folder.ts';
import { RemoteNode } from '../adapters/files/remote/remote-node.ts';
import { routeFilePorts } from '../adapters/files/remote/route-ports.ts';
import type { HelperAccess } from '../adapters/files/remote/unprivileged-ports.ts';
import { redactor } from '../adapters/process/redact.ts';
import { run } from '../adapters/process/run.ts';
import { findResticObstacle } from '../adapters/restic/node/try-restic.ts';
import { LOCAL_NODE } from '../core/state/placement.ts';
import type { EngineDisk } from '../ports/disks.ts';
import type { NodePorts } from '../ports/node.ts';
import { hasEnded, OWNER } from './lease-owner.ts';
import type { DependencyOptions } from './options.ts';

const LIMITS = { deadlineMs: 30_000, maxBytes: 4 * 1024 * 1024, maxSockets: 8 };

export interface NodeFiles {
  readonly ports: Pick<
    NodePorts,
    'files' | 'plaintextFiles' | 'hostFiles' | 'sharesFileSystem' | 'relay' | 'findResticObstacle'
  >;
  readonly helpers: HelperContainers;
  readonly disk: EngineDisk;
  readLayout(): Promise<EngineLayout>;
  /** Makes the next check for drift read the node's files again. */
  discardSnapshot(): void;
  close(): Promise<void>;
}

export interface NodeDirectories {
  readonly state: string;
  readonly overlay: string | null;
  /** The absolute paths that Windlass wrote on a node. One call to a remote node inspects them all. */
  readonly listTrackedPaths?: (node: string) => readonly string[];
}

export function openNodeFiles(
  node: string,
  host: EngineHost,
  options: DependencyOptions,
  { state: stateDir, overlay, listTrackedPaths }: NodeDirectories,
): NodeFiles {
  const client = openApiClient(host, LIMITS, (text) => redactor.redact(text));
  const configured = options.engines?.[node]?.helperImage ?? null;
  const cache = new DiskCache(join(stateDir, 'helper-cache'));
  const image = new HelperImage({ client, run, node, configured, cache });
  const helpers = new HelperContainers(client, image, OWNER, hasEnded);
  const probe = new FileSystemProbe({ client, helpers, stateDir, isLocalNode: node === LOCAL_NODE });
  const nodeOverlay = options.engines?.[node]?.overlay;
  const local = {
    plaintextFiles: localPlaintextFiles,
    files: new ProjectFolders(stateDir),
    hostFiles: new LocalHostFiles(nodeOverlay ?? overlay, [
      ...(options.envFileDirectories ?? []),
      ...(options.secrets?.directory ? [options.secrets.directory] : []),
    ]),
  };
  const remote = new RemoteNode({ node, helpers, stateDir, listTracked: () => listTrackedPaths?.(node) ?? [] });
  const readLayout = createLayoutReader(client);
  const ownUser = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
  const helper: HelperAccess = {
    // An error counts as "no helper", so that commands such as `validate` work while the engine is down.
    isAvailable: () =>
      probe
        .isShared()
        .then((isShared) => isShared && image.isAvailable())
        .catch(() => false),
    readOwnUser: async () => ((await readLayout()).isRootless ? { uid: 0, gid: 0 } : ownUser),
  };
  return {
    readLayout,
    disk: openEngineDisk(client, remote.reader, readLayout, () => probe.isSharedFor('read')),
    discardSnapshot: () => remote.snapshot.discard(),
    ports: {
      ...routeFilePorts(local, remote, {
        isShared: (access) => probe.isSharedFor(access),
        readOwnerBase: async () => (await readLayout()).ownerBase,
        helper: ownUser.uid === 0 ? null : helper,
        nodeOverlay,
      }),
      sharesFileSystem: () => probe.isShared(),
      relay: createPortRelay(client, image, OWNER),
      findResticObstacle: (signal) => findResticObstacle(helpers, signal),
    },
    helpers,
    async close() {
      await remote.close();
      client.close();
    },
  };
}
