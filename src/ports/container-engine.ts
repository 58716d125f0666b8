// The container engine port. Signals carry the deadlines, failures are Faults, and existing objects are addressed by
// ID.
import type { Writable } from 'node:stream';
import type { ChangedPath, FileStart } from '../core/databases/file-formats.ts';
import type { FileDigest, FileDigests } from '../core/images/hidden-files.ts';
import type { Endpoint } from '../core/render/endpoint.ts';
import type { Model, Resources } from '../core/state/desired.ts';
import type { EngineEvent, Observed, ObservedContainer, ObservedImage } from '../core/state/observed.ts';
import type { NamedSpec } from '../core/swarm/objects.ts';
import type { RunningSettings } from '../core/takeover/settings.ts';

export interface EngineInfo {
  readonly id: string;
  readonly name: string;
  readonly version: string;
  readonly apiVersion: string;
  readonly composeVersion: string;
}

export interface ResolveInput {
  readonly project: string;
  /** The absolute working directory, against which relative paths are resolved. */
  readonly directory: string;
  /** The absolute paths of the Compose files, in order. Empty if `text` is given. */
  readonly files: readonly string[];
  /** A Compose file given on standard input instead of `files` (never written to disk). */
  readonly text?: string;
  /** Set if `text` is a model that `resolve` returned. */
  readonly isModel?: boolean;
  /** Skips Compose's checks across keys, which also reject files that are valid for Swarm. */
  readonly skipConsistency?: boolean;
  /** Override files as JSON text, applied after the others. */
  readonly overrides?: readonly string[];
  readonly profiles: readonly string[];
  /** Absolute paths that replace `.env`, as `--env-file` does. */
  readonly envFiles?: readonly string[];
  /** Variables for interpolation; the process environment is never passed on. */
  readonly environment: Readonly<Record<string, string>>;
  /** The content of every Compose and env file that Compose will read, if known. It only allows a faster run. */
  readonly sourceTexts?: readonly string[] | undefined;
  /** Called for each variable without a value or default, which Compose replaces with an empty string. */
  readonly onUnset?: (variable: string) => void;
  readonly signal?: AbortSignal;
}

export interface ObserveOptions {
  /**
   * Selects the containers that get `detail`: only cached ones, all, or those of the listed projects and the containers
   * whose namespaces they share.
   */
  readonly inspect: 'known' | 'all' | readonly string[];
  /** Allows the engine to list only the containers of these projects. The result says whether it did. */
  readonly onlyProjects?: readonly string[];
  readonly signal?: AbortSignal;
}

export interface UpInput {
  readonly project: string;
  readonly projectDir: string;
  readonly model: Model;
  /** The services to act on. Their dependencies are not included. */
  readonly services: readonly string[];
  readonly forceRecreate: boolean;
  /** Starts existing containers without recreating them, even if their configuration differs. */
  readonly noRecreate?: boolean;
  /** Creates the containers without starting them, so that volume owners can be set first. */
  readonly noStart?: boolean;
  readonly signal: AbortSignal;
  /** Receives each line of progress output. */
  readonly note?: (line: string) => void;
}

export interface LogOptions {
  readonly tail: number;
  readonly sinceMs?: number;
  readonly follow?: boolean;
  readonly timestamps?: boolean;
  readonly signal?: AbortSignal;
}

export interface LogLine {
  readonly stream: 'stdout' | 'stderr';
  readonly text: string;
  /** When the engine received the line, with fractions of a millisecond. Only a log with `timestamps` has it. */
  readonly atMs?: number;
}

/** What `docker stats` shows. */
export interface ContainerUsage {
  /** 100 is one core. */
  readonly cpuPercent: number;
  /** Without the page cache that the kernel can drop. Null, like the limit, if the host does not account for memory. */
  readonly memoryBytes: number | null;
  /** The host's memory, unless the container has a limit. */
  readonly memoryLimitBytes: number | null;
}

export interface ExecInput {
  readonly command: readonly string[];
  readonly user?: string;
  /** Defaults to the container's own working directory. */
  readonly workingDir?: string;
  readonly privileged?: boolean;
  readonly environment?: Readonly<Record<string, string>>;
  /** If it throws, the command is killed before it sees an end of its input, and `exec` throws the same error. */
  readonly stdin?: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
  /**
   * Receives the bytes of standard output in place of `onLine`, at its own pace. It is not ended. Without `stdin`, the
   * container needs `sh`, and an exit code of 0 means that no byte is missing. With `stdin`, a slow reader may miss the
   * end of a long output.
   */
  readonly stdout?: Writable;
  /**
   * On an abort, a process is ended only once it has no children. An orphan would pass to the container's first process,
   * and PostgreSQL takes a killed one for a crash: it drops all connections, and empties its unlogged tables. A script
   * outlives its killed command, so it must stop at the first error, or only read.
   */
  readonly leavesNoOrphans?: boolean;
  readonly signal: AbortSignal;
  readonly onLine: (line: LogLine) => void;
}

export interface ImageDefaults {
  readonly environment: Readonly<Record<string, string>>;
  readonly user: string;
  readonly command: readonly string[];
}

export interface RunResult {
  readonly exitCode: number;
  readonly timedOut: boolean;
}

export interface ContainerEngine {
  info(signal?: AbortSignal): Promise<EngineInfo>;
  /** Changes when Compose is upgraded, also while this process runs. It does not contact the engine. */
  composeVersion(signal?: AbortSignal): Promise<string>;
  /**
   * Lists the engine's containers, networks, volumes and images. Throws ENGINE_UNREACHABLE instead of returning a
   * partial result.
   */
  observe(options: ObserveOptions): Promise<Observed>;
  /**
   * Lists only the containers with a project's label, by default with all their details. It does not look for failed port
   * proxies.
   */
  observeProject(
    project: string,
    signal?: AbortSignal,
    inspect?: 'known' | 'all',
  ): Promise<readonly ObservedContainer[]>;
  /** Reads what a container was created with, including its secrets. Throws if it does not exist. */
  readSettings(id: string, signal?: AbortSignal): Promise<RunningSettings>;
  /** Reads a text file of up to 4 MiB from a container, running or not. Null if there is no such file. */
  readFile(id: string, path: string, signal?: AbortSignal): Promise<string | null>;
  /** Lists the files and folders that a container, running or not, has added to its image or changed in it. */
  listChangedPaths(id: string, signal: AbortSignal): Promise<readonly ChangedPath[]>;
  /** Reads the first `maxBytes` of a file in a container, running or not. Null if there is no such regular file. */
  readFileStart(id: string, path: string, maxBytes: number, signal: AbortSignal): Promise<FileStart | null>;
  /** Returns the command lines of a container's processes, which may hold secrets. Throws if it is not running. */
  listProcesses(id: string, signal?: AbortSignal): Promise<readonly string[]>;
  /** Measures for a second or two. Null if the container is not running. */
  readUsage(id: string, signal?: AbortSignal): Promise<ContainerUsage | null>;
  observeImages(signal?: AbortSignal): Promise<readonly ObservedImage[]>;
  /** Throws when the stream breaks. The caller must then reconnect and resync. */
  events(signal: AbortSignal): AsyncIterable<EngineEvent>;
  /**
   * Returns the output of `docker compose config --format json`, spelled as by Compose 2. Throws COMPOSE_INVALID with
   * Compose's message.
   */
  resolve(input: ResolveInput): Promise<string>;

  up(input: UpInput): Promise<void>;
  /** Removes a project's containers and networks by label. It never removes volumes. */
  down(project: string, signal: AbortSignal): Promise<void>;
  build(input: Omit<UpInput, 'forceRecreate'>): Promise<void>;
  /** Returns the version of the buildx plugin that `build` uses, or null if it is not installed. */
  buildxVersion(signal?: AbortSignal): Promise<string | null>;
  /**
   * Throws IMAGE_MISSING or IMAGE_PULL_FAILED. `platform`, such as `linux/amd64`, defaults to the engine's. `note`
   * receives the failure of a credential helper.
   */
  pull(image: string, signal: AbortSignal, platform?: string, note?: (line: string) => void): Promise<void>;
  /**
   * Returns the digest that an image has in its registry, without pulling. Throws IMAGE_PULL_FAILED, with
   * `data.isUnknown` if the registry has no such image.
   */
  readRegistryDigest(image: string, signal: AbortSignal): Promise<string>;
  /** Returns the ID of the local image that has this name now, or null. */
  findImageId(image: string, signal?: AbortSignal): Promise<string | null>;
  /** Returns the paths that a local image declares with `VOLUME`. */
  listImageVolumes(image: string, signal: AbortSignal): Promise<readonly string[]>;
  /** Returns what a container of a local image has, unless it sets its own. */
  readImageDefaults(image: string, signal: AbortSignal): Promise<ImageDefaults>;
  /**
   * Identifies an image's layers and settings, without the labels that Windlass and Compose add. Null if it does not
   * exist. `platform` selects among the platforms of an image in the containerd store, and defaults to the engine's.
   */
  digestImageContent(id: string, signal: AbortSignal, platform?: string): Promise<string | null>;
  /**
   * Returns the ID of a local image with exactly the layers and settings of a container's image, or null if none is
   * known. In the containerd store, a build from the cache replaces an image with an equal one under another ID.
   */
  findEqualImage(container: string, signal?: AbortSignal): Promise<string | null>;
  /** Hashes the regular files in a folder of a local image, up to 512 MiB. Make one call at a time for each `stack`. */
  digestImageFiles(
    input: { readonly image: string; readonly folder: string; readonly stack: string },
    signal: AbortSignal,
  ): Promise<FileDigests>;
  /** Hashes a file as a container sees it, running or not. Null if there is no such regular file. */
  digestFile(id: string, path: string, signal: AbortSignal): Promise<FileDigest | null>;
  tagImage(id: string, reference: string, signal: AbortSignal): Promise<void>;
  /** Streams an image without its tags, as `docker save` does. */
  saveImage(id: string, signal: AbortSignal): AsyncIterable<Uint8Array>;
  /** Imports the output of `saveImage`, which may come from another engine. */
  loadImage(image: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void>;
  /** Never forces the removal. Returns false if a container, another image or a second name keeps the image. */
  removeImage(id: string, signal: AbortSignal): Promise<boolean>;

  start(id: string, signal: AbortSignal): Promise<void>;
  /** Stops within the container's own grace period. */
  stop(id: string, signal: AbortSignal): Promise<void>;
  restart(id: string, signal: AbortSignal): Promise<void>;
  kill(id: string, signalName: string, signal: AbortSignal): Promise<void>;
  pause(id: string, signal: AbortSignal): Promise<void>;
  unpause(id: string, signal: AbortSignal): Promise<void>;
  rename(id: string, name: string, signal: AbortSignal): Promise<void>;
  /** Stops and removes a container. Succeeds if it was already removed. */
  remove(id: string, signal: AbortSignal): Promise<void>;
  /** `swapBytes` is the declared limit of memory and swap together, if there is one. */
  update(id: string, resources: Resources, signal: AbortSignal, swapBytes?: number): Promise<void>;
  /** `policy` has the form of `Resources.restart`. The container's limits and state are unchanged. */
  setRestartPolicy(id: string, policy: string, signal: AbortSignal): Promise<void>;
  connect(id: string, network: string, endpoint: Endpoint, signal: AbortSignal): Promise<void>;
  disconnect(id: string, network: string, signal: AbortSignal): Promise<void>;
  createNetwork(spec: NamedSpec, signal: AbortSignal): Promise<void>;
  removeNetwork(id: string, signal: AbortSignal): Promise<void>;
  /** Whether something below a named volume's root belongs to the user. It looks at the first 256 MiB. */
  hasFilesOf(volume: string, uid: number, image: string, signal: AbortSignal): Promise<boolean>;
  /** Applies owner and mode to a named volume's root. */
  chownVolume(
    volume: string,
    owner: { readonly mode: string; readonly uid: number; readonly gid: number },
    image: string,
    signal: AbortSignal,
  ): Promise<void>;

  logs(id: string, options: LogOptions): AsyncIterable<LogLine>;
  exec(id: string, input: ExecInput): Promise<RunResult>;
  /**
   * Terminates the container's processes that have `mark` (`NAME=value`) in their environment, and their children, and
   * checks that they exited.
   */
  endMarked(id: string, mark: string, signal: AbortSignal): Promise<void>;
  /** Whether the container has a process that `endMarked` would terminate. Throws if it cannot tell. */
  hasMarked(id: string, mark: string): Promise<boolean>;
  close(): Promise<void>;
}
