// The ports and settings that every operation receives. They are created once, at startup.

import type { HostAccessPolicy } from '../core/host-access/policy.ts';
import type { DeployWindow } from '../core/status/deploy-window.ts';
import type { RehearsalLimits } from '../core/status/rehearsal.ts';
import type { ArchiveBackend } from '../ports/archive-backend.ts';
import type { Clock } from '../ports/clock.ts';
import type { Disks } from '../ports/disks.ts';
import type { Forge } from '../ports/forge.ts';
import type { Installation } from '../ports/installation.ts';
import type { Net } from '../ports/net.ts';
import type { NodePorts } from '../ports/node.ts';
import type { NodeConnection } from '../ports/node-connection.ts';
import type { FetchRevision, PullRequestMirror } from '../ports/pull-request-mirror.ts';
import type { HeartbeatMonitor, Receiver } from '../ports/receiver.ts';
import type { SecretProviders } from '../ports/secret-providers.ts';
import type { Source } from '../ports/source.ts';
import type { StatusWriter } from '../ports/status-ref.ts';
import type { Store } from '../ports/store.ts';
import type { TrustConfig } from '../ports/trust-config.ts';
import type { Envelope, Vault } from '../ports/vault.ts';
import type { State } from '../state/state.ts';

export interface Settings {
  /** The absolute path of the state directory. */
  readonly stateDir: string;
  /** A deploy succeeds once the stack has stayed healthy for this long and for `settleSamples` checks. */
  readonly settleMs: number;
  readonly settleSamples: number;
  /** The fraction of the stacks, from 0 to 1, that may be pruned at once without confirmation. */
  readonly pruneLimit: number;
  readonly concurrency: number;
  /** The deploy timeout for stacks that set none. */
  readonly timeoutMs: number;
  /** The deploy windows for stacks that declare none. An empty list allows deploys at any time. */
  readonly windows: readonly DeployWindow[];
  /** The Windlass version. */
  readonly version: string;
  /** The nodes by name. `local` is always present. */
  readonly nodes: Readonly<Record<string, NodeFacts>>;
  /** Set for a check in a clone without settings, where the controller's nodes are not known. */
  readonly acceptsAnyNode?: boolean;
  /** Set for a check in CI: no engine is asked, and placeholders replace the variables and env files that git lacks. */
  readonly lacksHost?: boolean;
  /**
   * Set for the check before a request is signed: its plan reads no archived data, fetches no image and is never run.
   */
  readonly plansQuickly?: boolean;
  /** The files of the bundled apps, by their path below `apps/`. */
  readonly bundled: Readonly<Record<string, string>>;
  /** The schemes of the external secret stores, such as `op`. */
  readonly secretSchemes?: readonly string[];
  /** Absent if every stack may reach the host. */
  readonly hostAccess?: HostAccessPolicy;
  /** Absent if the defaults apply. */
  readonly rehearsals?: RehearsalLimits;
  /** Whether the controller rehearses the pull requests that only bump images. */
  readonly rehearsesPullRequests?: boolean;
  /** The helper images that the settings name. */
  readonly helperImages?: readonly string[];
  /** Whether the images that Windlass pulled are removed once nothing needs them. */
  readonly removesPulledImages?: boolean;
  /** The host folders in which backups may read and restores may write. Default: none. */
  readonly hostRoots?: readonly string[];
  /** The address of the dashboard, for the links in notifications. */
  readonly publicUrl?: string;
  /** Followed by a commit's ID, it is the address of that commit on the forge. */
  readonly commitUrlPrefix?: string | null;
  /** Identifies this host and process as the owner of a lease. Lock errors show it. */
  readonly owner: string;
  /** Whether the process that owns a lease is known to have exited. This is always false for another host. */
  readonly hasEnded: (owner: string) => boolean;
}

/** The properties of a node that runtime references can read. */
export type NodeFacts = Readonly<Partial<Record<'id' | 'ip' | 'mesh-ip' | 'internal-ip' | 'hostname', string>>>;

/**
 * Everything that an operation uses. The inherited ports, such as `engine`, act on one node. Use `ctx.forStack` to get
 * the ports of the node that a stack runs on.
 */
export interface Dependencies extends NodePorts {
  /** The node that the node ports belong to. Absent means `local`. */
  readonly node?: string;
  /** The ports of all nodes by name. Only `OperationContext` reads them. Absent means that there is no other node. */
  readonly nodePorts?: ReadonlyMap<string, NodePorts>;
  /** The connections of all nodes by name. Absent if the engines are simulated. */
  readonly nodeConnections?: ReadonlyMap<string, NodeConnection>;
  readonly clock: Clock;
  readonly net: Net;
  readonly store: Store;
  readonly state: State;
  readonly archives: ArchiveBackend | null;
  readonly trust: TrustConfig | null;
  readonly vault: Vault | null;
  /** Resolve the secret references that do not point to the vault. */
  readonly providers?: SecretProviders;
  /** Encrypts exported secrets and decrypts imported ones. */
  readonly envelope?: Envelope;
  readonly source: Source;
  /** The API of the server that hosts the source, if the settings name one. */
  readonly forge: Forge | null;
  /**
   * Reads the commits of pull requests. Only the controller's pull request reporter may use it, as they are not merged.
   */
  readonly pullRequestMirror?: PullRequestMirror;
  /** Fetches a commit that need not be merged. Use it only for a commit that an operator has named. */
  readonly fetchRevision?: FetchRevision;
  /** Present if the settings turn on the status document. */
  readonly statusWriter?: StatusWriter;
  /** The receivers of notifications. Absent if the settings name none. */
  readonly receivers?: readonly Receiver[];
  readonly heartbeat?: HeartbeatMonitor;
  /** What the controller's own backup reads and writes. Absent if the host is simulated. */
  readonly installation?: Installation;
  /** Absent if the host is simulated. */
  readonly disks?: Disks;
  /**
   * Set for work on the temporary stacks of a drill or rehearsal. Such work publishes no events, and its runs are
   * marked in the history.
   */
  readonly isCopy?: true;
  readonly settings: Settings;
  /** Removes all known secret values from a text. Apply it to every output. */
  readonly redact: (text: string) => string;
  /** Registers a secret value for `redact`. */
  readonly hide: (value: string) => void;
}
