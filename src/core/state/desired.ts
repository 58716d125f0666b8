// The desired state of a stack at one revision, resolved by Compose and hashed. It contains no secrets, so it can be
// stored. The full Compose `Model` may contain secrets and is kept only in memory.

import type { Candidates } from '../ask/candidates.ts';
import type { MountSource } from '../render/mounts/mount-sources.ts';
import type { DesiredSwarm, SwarmModel } from '../swarm/desired.ts';
import type { NetworkClaims } from './network-claims.ts';

/** A service's container, reduced to the values that are recorded after `up`. */
export interface CreatedContainer {
  readonly service: string;
  readonly configHash: string;
  readonly isNew: boolean;
  /** Null if the container was not inspected. */
  readonly resources: Resources | null;
}

export interface Resources {
  /** 0 means unlimited. */
  readonly memoryBytes: number;
  readonly memoryReservationBytes: number;
  /** One CPU is 1e9, and 0 means unlimited. */
  readonly nanoCpus: number;
  readonly cpuShares: number;
  readonly cpuset: string;
  /** 0 means unlimited. */
  readonly pidsLimit: number;
  /** `no`, `always`, `unless-stopped`, `on-failure` or `on-failure:N`. */
  readonly restart: string;
}

export type OnFileChange =
  | { readonly kind: 'recreate' }
  | { readonly kind: 'restart' }
  | { readonly kind: 'signal'; readonly signal: string }
  | { readonly kind: 'ignore' };

/** A bind mount, config or secret whose content comes from the repository. */
export interface MountedContent {
  readonly kind: 'bind' | 'config' | 'secret';
  /** Absolute path in the stack's project folder; for inline content the name of the config or secret. */
  readonly source: string;
  /** The path that `source` leads to through symbolic links, if it differs. Read it with `getRealSource`. */
  readonly realSource?: string;
  readonly target: string;
  /** SHA-256 over content (files: bytes and mode; folders: every path, mode and blob id). */
  readonly digest: string;
  readonly onChange: OnFileChange;
}

export const getRealSource = ({ source, realSource }: MountedContent): string => realSource ?? source;

/**
 * Lists the mount's source and, if it leads through a link, its real path. Both must exist, because the engine follows
 * the link whenever the container starts.
 */
export const listSources = ({ source, realSource }: MountedContent): string[] => [
  source,
  ...(realSource ? [realSource] : []),
];

export interface DesiredNetwork {
  readonly key: string;
  readonly name: string;
  readonly external: boolean;
  /** Compose's config hash of the definition; '' when external. */
  readonly hash: string;
  /** The hash of the same definition under an earlier Compose version, if it differs. */
  readonly formerHash?: string;
  readonly internal: boolean;
  /**
   * Absent if the definition has only a name, and in older records.
   * @hidden
   */
  readonly claims?: NetworkClaims;
}

export interface DesiredVolume {
  readonly key: string;
  readonly name: string;
  readonly external: boolean;
  readonly hash: string;
  /** The hash of the same definition under an earlier Compose version, if it differs. */
  readonly formerHash?: string;
}

export interface PublishedPort {
  readonly hostIp: string;
  /** 0 if the engine chooses the host port, which includes choosing it from a range. */
  readonly published: number;
  readonly target: number;
  readonly protocol: string;
}

export interface DesiredService {
  readonly name: string;
  /** The `com.docker.compose.config-hash` label that Compose 2 is expected to give a container of this definition. */
  readonly hash: string;
  /** The labels that other Compose versions give it. Absent if they agree. */
  readonly otherHashes?: readonly string[];
  /** The digest that the same definition had under an earlier Compose version. Read it with `getServiceDigest`. */
  readonly digest?: string;
  /**
   * What `hash` would be without the labels of the Compose file. Absent if it is the same, in older records and in all
   * output.
   * @hidden
   */
  readonly unlabelledHash?: string;
  /** In a restored revision that names anonymous volumes, the digest of the definition without those names. */
  readonly declaredDigest?: string;
  /**
   * The `dev.windlass.definition` label. The diff uses it instead of `hash` when Compose's hash depends on container
   * IDs (`network_mode: service:x`, `volumes_from`).
   */
  readonly definition: string | null;
  /** Services whose containers this one shares namespaces or volumes with. */
  readonly parents: readonly string[];
  /** The external containers (`container:NAME`) whose namespaces the service shares. Absent if there are none. */
  readonly strangers?: readonly string[];
  readonly image: string;
  readonly pullPolicy: 'missing' | 'always' | 'never' | 'build';
  /** `bases` are the services whose images the build uses. */
  readonly build: { readonly context: string; readonly digest: string; readonly bases?: readonly string[] } | null;
  readonly replicas: number;
  readonly containerName: string | null;
  readonly resources: Resources;
  readonly hasHealthcheck: boolean;
  /**
   * Whether the service is expected to exit. True if another service waits for its completion; otherwise
   * `x-windlass.oneShot` decides. Without that, it is false for a service with ports or a healthcheck, and null if
   * unknown.
   */
  readonly oneShot: boolean | null;
  readonly networks: readonly { readonly name: string; readonly aliases: readonly string[] }[];
  /** Engine names of the named volumes it mounts. */
  readonly volumes: readonly string[];
  /** The same volume names by mount target. Absent in older records. */
  readonly volumeAt?: Readonly<Record<string, string>>;
  readonly mounts: readonly MountedContent[];
  /**
   * The digest of the service's seccomp profile, and of the targets of the symbolic links that it mounts without being
   * recreated when their content changes.
   */
  readonly fixedInputs?: string;
  readonly ports: readonly PublishedPort[];
  readonly dependsOn: readonly {
    readonly service: string;
    readonly condition: string;
    /** The dependent service is restarted when this dependency is recreated or restarted. */
    readonly restart?: true;
  }[];
  /**
   * The definition flattened to `path → value`, for showing changed keys. Possible secrets are salted digests that
   * start with `~`. Decisions read it only through service-fields.ts.
   */
  readonly fields: Readonly<Record<string, string>>;
  /**
   * The mount paths and other settings that `fields` masks or cuts. Absent if there are none, and in all output.
   * @hidden
   */
  readonly exact?: Readonly<Record<string, string>>;
}

/** Numeric owner and mode of a volume's root, from the ownership suffix `:perm:uid:gid`. */
export interface VolumeOwner {
  readonly volume: string;
  readonly mode: string;
  readonly uid: number;
  readonly gid: number;
}

/** The mount sources that a stack uses directly from the overlay. Each is at `join(directory, path)`. */
export interface OverlayMounts {
  readonly directory: string;
  /** The project folder, relative to the repository root. */
  readonly projectPath: string;
  /** Relative to the repository root: '' is the root itself, and a path that leaves it starts with `..`. */
  readonly paths: readonly string[];
}

/** A relative mount source that is at `join(root, path)` on the host. */
export interface MountPlace {
  /** The project folder of a stack, or the overlay. */
  readonly root: string;
  /** Relative to the repository root. */
  readonly path: string;
  /** The stack has a folder of its own, because another stack of the same Compose file uses the path. */
  readonly isCopy?: true;
}

export interface RootedMount extends MountPlace {
  /** The host path that Compose gave the source, and the one that is mounted instead. */
  readonly declared: string;
  readonly location: string;
}

/** A SOPS file that containers mount as plaintext. */
export interface DecryptedFile {
  /** The absolute path of the plaintext. */
  readonly path: string;
  /** The absolute path that the ciphertext would have been mounted from. */
  readonly source: string;
  /** The ciphertext's path in the repository or on the host. */
  readonly name: string;
  /** The ciphertext's blob; null when it is not in git. */
  readonly oid: string | null;
  /** The digest of the ciphertext and its file mode. */
  readonly digest: string;
  readonly executable: boolean;
}

/** How the temporary copy of a stack in a drill or rehearsal is isolated from the live stack and the host. */
export interface Sandbox {
  /** The only folders of the host that the stack's temporary copy may mount. */
  readonly folders: readonly string[];
  /** Describes the access that the live stack has and its temporary copy lacks. */
  readonly omitted: readonly string[];
  /** By service, the kinds of access that the live stack has and its temporary copy lacks. */
  readonly lostAccess?: Readonly<Record<string, readonly string[]>>;
  /** By service, the entries of `omitted` that concern it. */
  readonly omittedByService?: Readonly<Record<string, readonly string[]>>;
  /** The entries of `omitted` that are dropped only because Windlass does not know what they do. */
  readonly unknown?: readonly string[];
  /** By service, the container's side of the TCP ports that the live stack publishes. */
  readonly ports?: Readonly<Record<string, readonly number[]>>;
  /** By service, the ports to which a reverse proxy sends the live stack's requests. */
  readonly proxiedPorts?: Readonly<Record<string, readonly number[]>>;
  /** The services that have `network_mode: host` in the live stack. */
  readonly onHostNetwork?: readonly string[];
  /** By service, the name under which a reverse proxy serves the live stack. */
  readonly hosts?: Readonly<Record<string, string>>;
  /** By service, the host names and path prefixes to try when it is asked for a page. */
  readonly candidates?: Readonly<Record<string, Candidates>>;
  /** A mounted host file is replaced with a duplicate. This maps the path of each duplicate to the file's real path. */
  readonly copiedFiles?: Readonly<Record<string, string>>;
  /**
   * Maps each host folder that the stack's jobs mount, as the jobs write it, to the key of the empty volume that replaces
   * it. An empty key stands for an anonymous volume.
   */
  readonly jobFolders?: Readonly<Record<string, string>>;
  /** The names that the networks and volumes have in the live stack, by key. */
  readonly liveNames?: Readonly<Record<'networks' | 'volumes', Readonly<Record<string, string>>>>;
  /** Maps the normalized name of each image that the live stack builds to the temporary copy's own build of it. */
  readonly images: Readonly<Record<string, string>>;
  /** Set for a rehearsal, with the limit of each container. */
  readonly rehearsal?: { readonly memoryBytes: number };
}

/** A setting of a service that lacks a value, or has a secret in the wrong form or place. It contains no part of one. */
export type ValueGap = {
  readonly service: string;
  /** As in `fields`, such as `environment.NAME` or `command`. The content of a config is `configs.NAME`. */
  readonly path: string;
  /** The variables at fault, as they may be printed. */
  readonly variables: readonly string[];
  /** Set if the gap is in a secret. It is the salted digest of what the service gets instead. */
  readonly secret?: string;
  /** Set if the faulty text is in git, so that no file on the host can be the cause. */
  readonly isInGit?: boolean;
} & (
  | { readonly kind: 'unset'; readonly isBlank: boolean }
  /** `file` is an env file on the host that sets no variable. For an `env_file`, the path is `environment`. */
  | { readonly kind: 'emptied'; readonly file: string }
  /** A secret has no variable, so it gets the default that the Compose file has for it. */
  | { readonly kind: 'defaulted' }
  /** `file` is an `env_file` on the host that no longer has the line of a secret. Only a comparison finds this gap. */
  | { readonly kind: 'dropped'; readonly file: string }
  | { readonly kind: 'reference'; readonly form: string }
  /**
   * A secret is a part of a name or a mount path, which is stored in clear. It is in `fields`, such as
   * `volumes.0.target`, or in the definitions of the volumes or networks with these `keys`.
   */
  | { readonly kind: 'named'; readonly fields: readonly string[]; readonly keys: readonly string[] }
);

export interface TracedValues {
  readonly gaps: readonly ValueGap[];
  /** By service and setting, the variables or the `env_file` that gave the setting a value. */
  readonly sources: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>>;
}

export interface Desired {
  readonly stack: string;
  /** Compose project name. */
  readonly project: string;
  /** The stable project folder, absolute. */
  readonly projectDir: string;
  readonly revision: string;
  /** SHA-256 of all inputs. While it is unchanged, the stack need not be resolved again. */
  readonly inputDigest: string;
  /** SHA-256 of all inputs, host files and secrets, without the Compose version. Absent in older records. */
  readonly versionlessDigest?: string;
  /** SHA-256 of the services, networks, volumes and owners. It decides whether the desired state changed. */
  readonly digest: string;
  /** `digest` without the replica counts. If only `digest` changes, the stack was only scaled. */
  readonly digestUnscaled: string;
  readonly composeVersion: string;
  readonly recipe: number;
  readonly services: readonly DesiredService[];
  readonly networks: readonly DesiredNetwork[];
  readonly volumes: readonly DesiredVolume[];
  readonly owners: readonly VolumeOwner[];
  /** Present if the stack runs on Swarm. */
  readonly swarm?: DesiredSwarm;
  /** Absent if the stack mounts no SOPS files. */
  readonly decrypted?: readonly DecryptedFile[];
  /** What replaces the `volumes` of jobs that mount SOPS files, by `jobVolumesKey`. */
  readonly decryptedJobVolumes?: Readonly<Record<string, readonly string[]>>;
  /** The unset variables that Compose replaced with empty strings, if any. They are not part of the digests. */
  readonly unset?: readonly string[];
  /**
   * Where the services' values come from, and where one is missing. Absent in older records, and not part of the digests.
   * @hidden
   */
  readonly values?: TracedValues;
  /** Warnings about secrets that are unresolved or may be outdated. They are not part of the digests. */
  readonly secretWarnings?: readonly string[];
  /** Warnings about mounts whose source is no place to keep data. They are not part of the digests. */
  readonly mountWarnings?: readonly string[];
  /**
   * Set if the stack was rendered from an earlier template of its bundled app, because the corrected template would
   * recreate a container.
   */
  readonly hasFormerTemplate?: true;
  /** Some variables come from a host env file or an encrypted one. */
  readonly hasPrivateEnv?: true;
  /** The env files for interpolation that came from the host. The next resolve stops if one of them is missing. */
  readonly hostDotenvFiles?: readonly string[];
  /** All env and Compose files that came from the host, by repository path if they have one. Absent in older records. */
  readonly hostInputs?: readonly string[];
  /** Tracked files that are too large for the project folder, and that the model does not use. */
  readonly omittedFiles?: readonly string[];
  /** Absent when nothing is mounted from the overlay. */
  readonly overlay?: OverlayMounts;
  /**
   * The mount sources that are in the project folder of another stack, and those that stay in the stack's own whatever
   * the overlay has. Absent if there are none.
   * @hidden
   */
  readonly mountRoots?: readonly RootedMount[];
  /**
   * For a stack that was copied from another, maps each path of the original stack to the folder that the copy's jobs
   * mount instead.
   */
  readonly privatePaths?: Readonly<Record<string, string>>;
  /** Present if this stack is the temporary copy that a drill or rehearsal runs. */
  readonly sandbox?: Sandbox;
  /**
   * The mount sources and a digest with which a cached desired state is checked against the overlay again, without
   * running Compose. The paths are relative to the repository root.
   */
  readonly placement?: { readonly sources: readonly MountSource[]; readonly digest: string };
}

/**
 * Returns the warning about unset variables, or null if there are none. The usual cause is a `.env` that is not in git.
 */
export const formatUnset = ({ unset }: Pick<Desired, 'unset'>): string | null =>
  unset ? formatUnsetNames(unset) : null;

export const formatUnsetNames = (names: readonly string[]): string =>
  `no value for ${names.join(', ')} in \`vars\` of stack.yaml or a .env: defaulting to an empty string`;

/** The resolved project as JSON text for `docker compose -f -`. May hold secrets: memory only, never stored or logged. */
export interface Model {
  readonly text: string;
  /** Present if the stack runs on Swarm. */
  readonly swarm?: SwarmModel;
  /** The variables that `configs` and `secrets` take their content from. Compose's output omits their values. */
  readonly environment?: Readonly<Record<string, string>>;
  /** The values that were registered for redaction while the stack was resolved, including those in its files. */
  readonly secretValues?: SecretsBySource;
  /** The value of each secret reference. */
  readonly openedRefs?: ReadonlyMap<string, string>;
  /** The env and Compose files that were read from the host, by absolute path. */
  readonly hostContents?: ReadonlyMap<string, Uint8Array>;
  /** By name, the hashes of networks that are current although this Compose version would recreate them. */
  readonly formerNetworkHashes?: Readonly<Record<string, string>>;
  /** The engine adapter calls this with the project's containers after each `up`, even a failed one. */
  readonly recordCreated?: (containers: readonly CreatedContainer[]) => void;
}

/** Secret values, by a name of their source that stays the same when a value is rotated. */
export type SecretsBySource = ReadonlyMap<string, ReadonlySet<string>>;
