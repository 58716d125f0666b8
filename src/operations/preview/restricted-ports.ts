// The dependencies for evaluating an unmerged, untrusted commit. Every port is built from a list of what it may do, so a
// method that is added later is refused until it is listed here.

import { join, resolve } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { assertComposeConfined } from '../../core/preview/confine-compose.ts';
import { notPreviewed } from '../../core/preview/not-previewed.ts';
import { ScratchTree } from '../../core/preview/scratch-tree.ts';
import type { ContainerEngine } from '../../ports/container-engine.ts';
import type { Files } from '../../ports/files.ts';
import type { HostFiles } from '../../ports/host-files.ts';
import type { NodePorts } from '../../ports/node.ts';
import type { PlaintextFiles } from '../../ports/plaintext-files.ts';
import type { Source } from '../../ports/source.ts';
import type { Swarm } from '../../ports/swarm.ts';
import type { Dependencies } from '../dependencies.ts';
import type { ReadOnlySource } from './merged-source.ts';

const MAX_READ_BYTES = 128 * 1024 * 1024;
const MAX_WRITTEN_FILES = 20_000;

const HOST_FILE = 'it uses a file or folder on the host';

function restrict<Port extends object>(allowed: Partial<Port>, reason: string): Port {
  return new Proxy(allowed as Port, {
    get(target, name) {
      if (name in target) return Reflect.get(target, name);
      return () => Promise.reject(notPreviewed(reason));
    },
  });
}

function restrictSource(source: ReadOnlySource, signal: AbortSignal): Source {
  let readBytes = 0;
  const blob: Source['blob'] = async (oid, maxBytes) => {
    signal.throwIfAborted();
    const bytes = readBytes > MAX_READ_BYTES ? null : await source.blob(oid, maxBytes);
    readBytes += bytes?.length ?? 0;
    if (bytes === null || readBytes > MAX_READ_BYTES) throw notPreviewed('the changed stacks are larger than 128 MiB');
    return bytes;
  };
  return restrict<Source>(
    { ...source, blob, streamBlobs: () => null, variant: () => null },
    'it needs the history of the repository',
  );
}

/**
 * Refuses every access to host files. The storage checks take a refusal to mean that a location may hold data. The
 * resolver does not use this port, but gets placeholders from `PlaceholderPorts`.
 */
function restrictHostFiles({ hostFiles }: Dependencies): HostFiles {
  const { overlay, isOverlayOnNode = false, allowedDirectories } = hostFiles;
  const refuse = () => Promise.reject(notPreviewed(HOST_FILE));
  return {
    overlay,
    isOverlayOnNode,
    allowedDirectories,
    stat: refuse,
    inspect: refuse,
    read: refuse,
    appendInOverlay: refuse,
    getSides: async () => null,
    forMount: () => null,
    readOnNode: (_directory, path) => Promise.reject(new Fault('HOST_FILE_REFUSED', `a check does not read ${path}`)),
    walk() {
      throw notPreviewed(HOST_FILE);
    },
  };
}

/** Files are written only into scratch folders, and recorded so that Compose can be confined to them. */
function restrictScratchPorts({ files, engine }: Dependencies, signal: AbortSignal) {
  const trees = new Set<ScratchTree>();
  let writtenFiles = 0;
  const findTree = (path: string): ScratchTree => {
    signal.throwIfAborted();
    const tree = [...trees].find((candidate) => candidate.contains(resolve(path)));
    if (!tree) throw notPreviewed(HOST_FILE);
    return tree;
  };
  const allowedFiles: Partial<Files> = {
    async scratch() {
      signal.throwIfAborted();
      const folder = await files.scratch();
      const tree = new ScratchTree(folder.directory);
      trees.add(tree);
      return {
        directory: folder.directory,
        dispose() {
          trees.delete(tree);
          return folder.dispose();
        },
      };
    },
    async materialize({ directory, files: entries, read }) {
      const tree = findTree(directory);
      writtenFiles += entries.length;
      if (writtenFiles > MAX_WRITTEN_FILES) throw notPreviewed('the changed stacks have more than 20,000 files');
      const contents = new Map<string, Uint8Array>();
      for (const { path, mode, oid } of entries) {
        const bytes = await read(oid);
        contents.set(oid, bytes);
        tree.add(join(directory, path), bytes, mode === '120000');
      }
      const readRecorded = async (oid: string) => contents.get(oid) ?? new Uint8Array();
      return files.materialize({ directory, files: entries, before: {}, read: readRecorded, signal });
    },
    async ensureFolder(path) {
      findTree(path).read(path);
      await files.ensureFolder(path);
    },
    // The checks for stranded data need the names in a stack's project folder. They are not published.
    exists: (path) => files.exists(path),
    listUntracked: (query) => files.listUntracked(query),
    // The real methods would compare the pull request's files with those on the host, which would tell its author
    // whether a guess of their content is right.
    edited: async () => [],
    conflicts: async () => [],
    changed: async () => [],
  };
  const allowedEngine: Partial<ContainerEngine> = {
    info: () => engine.info(signal),
    composeVersion: () => engine.composeVersion(signal),
    observe: ({ inspect }) => engine.observe({ inspect, signal }),
    observeProject: (project, _signal, inspect) => engine.observeProject(project, signal, inspect),
    observeImages: () => engine.observeImages(signal),
    findImageId: (image) => engine.findImageId(image, signal),
    // A comparison with a running container would tell the pull request's author whether a guessed value is right.
    readSettings: () => Promise.reject(notPreviewed('it takes over running containers')),
    readFile: () => Promise.reject(notPreviewed('it takes over running containers')),
    async resolve(input) {
      assertComposeConfined(input, findTree(input.directory));
      // With `sourceTexts`, Compose may be run in a faster way that needs more memory than a preview is allowed.
      return engine.resolve({ ...input, sourceTexts: undefined, signal });
    },
  };
  return { files: restrict(allowedFiles, HOST_FILE), engine: restrict(allowedEngine, 'it needs to change the engine') };
}

export const restrictNodePorts = (deps: Dependencies, signal: AbortSignal): NodePorts => ({
  ...restrictScratchPorts(deps, signal),
  hostFiles: restrictHostFiles(deps),
  // Manual edits of decrypted files are not looked for.
  plaintextFiles: restrict<PlaintextFiles>(
    { fingerprint: async (_, known) => known ?? null },
    'it uses a decrypted file',
  ),
  swarm: restrict<Swarm>({ observe: () => deps.swarm.observe(signal) }, 'it needs to change the Swarm'),
  jobs: restrict({}, 'it needs to run a job'),
  relay: restrict({}, 'it needs to reach a container'),
  payloads: null,
  sharesFileSystem: deps.sharesFileSystem,
  findResticObstacle: async () => 'a preview starts no helper container',
});

/** `deps` is not spread, so that a new port does not reach a preview unnoticed. */
export function restrictDependencies(deps: Dependencies, source: ReadOnlySource, signal: AbortSignal): Dependencies {
  return {
    clock: deps.clock,
    settings: deps.settings,
    ...deps.state.openScratchCopy(),
    ...restrictNodePorts(deps, signal),
    // The loader needs the names of the nodes.
    nodePorts: new Map(
      [...(deps.nodePorts ?? [])].map(([node, ports]) => [node, restrictNodePorts({ ...deps, ...ports }, signal)]),
    ),
    source: restrictSource(source, signal),
    net: restrict({}, 'it needs the network'),
    providers: { sopsFiles: restrict({}, 'it uses a file that is encrypted with SOPS') },
    vault: null,
    archives: null,
    trust: null,
    forge: null,
    // A branch must not add words to what the controller redacts.
    hide: () => {},
    redact: (text) => text,
  };
}
