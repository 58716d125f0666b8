// The plan of a restore. It is stored and hashed, so its properties must not change.

import type { RestoreCaveat } from '../../core/archive/caveats.ts';
import type { Manifest } from '../../core/archive/manifest.ts';
import type { PayloadPart } from '../../core/archive/payload-part.ts';
import type { AnonymousMount } from '../../core/render/private-data.ts';
import type { Generation, Variant } from '../../core/render/variant.ts';
import type { StackEffects } from '../../core/request/account.ts';
import type { ReplacedData } from '../../core/request/discard.ts';
import type { SkippedAction } from '../../core/request/partial-restore.ts';
import type { Restore } from '../../core/spec/kinds/request.ts';
import type { Attempt } from '../../core/state/applied.ts';
import type { MountPlace } from '../../core/state/desired.ts';
import type { ImagePin } from '../../core/state/image-pin.ts';
import type { KeptPart } from '../../core/storage/ownership.ts';
import type { DataLocation } from '../../ports/data-mover.ts';
import type { SwitchTarget } from './data-switch.ts';
import type { SyntheticCommit } from './synthetic-commit.ts';

export interface RestoreOverrides {
  readonly vars?: Readonly<Record<string, unknown>>;
  readonly ports?: Readonly<Record<string, readonly string[]>>;
  readonly integrate?: Readonly<Record<string, string>>;
  readonly skipIntegration?: readonly string[];
  /** Defaults to `archived`. */
  readonly images?: 'archived' | 'current';
  /** Defaults to `strict`. */
  readonly replay?: 'strict' | 'skip-failed';
  /**
   * `copy`, the default, restores the archived secrets. `mint` ignores them and generates new values where possible.
   */
  readonly secrets?: 'copy' | 'mint';
  /** Whether a copy is kept away from its original. Without it, only a stack that was isolated before stays so. */
  readonly isolated?: boolean;
  /** The isolation that a lost copy had, if it is recovered from the archive of its original. */
  readonly isolation?: Variant['isolation'];
  /** Isolates a drill's stack from everything except these projects, which are isolated too. */
  readonly enclosed?: readonly string[];
  readonly imitation?: Variant['imitation'];
  readonly rehearsal?: Variant['rehearsal'];
  /** The target takes the stack's place on another node, so it gets the host paths and external volumes themselves. */
  readonly isSuccessor?: true;
  /** The target replaces the stack, and others may know its containers by name, so it keeps their names. */
  readonly isMove?: true;
}

/** The secrets that were rotated after the backup keep their values. */
export interface CurrentSecrets {
  /** The stack whose vault scope has the current values. */
  readonly owner: string;
  /** The keys that get their archived value all the same. */
  readonly except: readonly string[];
}

/** A volume or folder of which an isolated copy gets only a part. */
export interface PartialPayload {
  /** The kind and name of the payload. */
  readonly kind: string;
  readonly name: string;
  readonly part: PayloadPart;
  /** The size of the part's files. */
  readonly sizeBytes: number;
}

export interface RestoreRequest extends RestoreOverrides {
  /** The data to restore only in part. It is ignored without `enclosed`, so that no live stack gets incomplete data. */
  readonly parts?: readonly PartialPayload[];
  readonly currentSecrets?: CurrentSecrets;
  /** Set for one stack of a recovery, whose command has other flags. */
  readonly isRecovery?: true;
  /** A host file that is named here is read from the host instead of the archive. */
  readonly keepSecrets?: readonly string[];
  readonly stack: string;
  /** Defaults to `stack`, which restores in place. */
  readonly target?: string;
  /** The full archive ID. */
  readonly archive: string;
  /** Whether to back up the live data first. Defaults to `archive`. */
  readonly safety?: 'archive' | 'none';
  /** A whole restore knows only `skip`. Without it, the hooks run. */
  readonly hooks?: Restore['hooks'];
  /** What happens after the restore. Defaults to `hold`. */
  readonly then?: 'hold' | 'follow-git';
}

export interface StagedVolume {
  readonly key: string;
  /** The Docker volume into which the data is staged. */
  readonly name: string;
  /** The payload name, or null for an empty volume that is filled during the restore's trial start (its first boot). */
  readonly payload: string | null;
  /** The value of the volume's Compose config-hash label. */
  readonly hash: string;
  readonly driverOpts: Readonly<Record<string, string>>;
  readonly labels: Readonly<Record<string, string>>;
  /** Set for an anonymous volume. */
  readonly anonymous?: AnonymousMount;
  /** The volume that gets the data, if the restored revision does not declare it as its own. */
  readonly live?: string;
}

export interface StagedFolder {
  /** The declared mount path, relative to the stack's tree. */
  readonly path: string;
  /** Where the data is staged, relative to the stack's tree. */
  readonly to: string;
  readonly payload: string;
  /** The kind of the payload. Default: `bind`. */
  readonly kind?: 'file' | 'host';
  readonly isFile?: true;
  /** The other mounts whose data the folder holds, each with its path in the folder. */
  readonly inner?: Readonly<Record<string, string>>;
}

/** Another stack's data in a payload. The switch leaves it as it is, unless it is missing or empty. */
export interface KeptData extends KeptPart {
  /** The kind and name of the payload. */
  readonly kind: string;
  readonly payload: string;
  /** The name of the live volume, or the real path of the live folder. */
  readonly name: string;
}

/** Data that a partial restore unpacks from the archive, but whose live contents stay. */
export type StayingData = Pick<KeptData, 'kind' | 'payload' | 'path' | 'except'>;

/** A volume or folder that a partial restore replaces or archives. */
export interface ChosenPart {
  /** The name that selects the part in a request. */
  readonly name: string;
  /** The volume's name on the engine, or the absolute path that is mounted. */
  readonly source: string;
  /** Set for a part that stays. The safety archive then holds the databases as files. */
  readonly stays?: true;
}

/**
 * A partial restore keeps the deployed version. The `commit` of its plan is the deployed one, and `made` declares the
 * same version for the first boot.
 */
export interface PartialRestore {
  readonly chosen: readonly ChosenPart[];
  readonly staying: readonly StayingData[];
  /** The services that write the chosen data. */
  readonly writers: readonly string[];
  /** The services that use the chosen data, or depend on one that does. */
  readonly stopped: readonly string[];
  /** The one-shots that run again, because the data is of another version. */
  readonly oneShots: readonly string[];
  /** The hook phases that run. Absent if there are none. */
  readonly phases?: readonly string[];
  /** Set if the update hooks are among them. */
  readonly migration?: NonNullable<Attempt['migration']>;
  /** The hook actions that are left out for the sake of the parts that stay. Absent if there are none. */
  readonly skippedActions?: readonly SkippedAction[];
  /** The parts that stay, but are in the safety archive because a one-shot or hook can write them. Absent if none. */
  readonly exposed?: readonly ChosenPart[];
  /** The record that each file from git in a chosen folder gets, or null if the archived version lacks the file. */
  readonly files: Readonly<Record<string, string | null>>;
}

/** The node that gets a volume or host folder of a Swarm stack. */
export interface VolumeNode {
  /** For a host folder, its absolute path. */
  readonly key: string;
  /** The names that the live volume may have. */
  readonly names: readonly string[];
  /** The configured node. */
  readonly node: string;
  readonly swarmNodeId: string;
}

/** The plan is stored and hashed, so its properties must not change. It contains no secrets. */
export interface RestorePlan {
  readonly archive: string;
  readonly stack: string;
  readonly target: string;
  readonly commit: string;
  /** The commit to deploy, which Windlass builds from the archive. `commit` is its ID. */
  readonly made: SyntheticCommit;
  /** The digest of the deployed target stack, or null if it is not deployed. */
  readonly live: string | null;
  readonly safety: boolean;
  readonly followGit: boolean;
  readonly boot: Manifest['boot'];
  readonly restoreJobs: readonly string[];
  /** The services that the restore's trial start runs. Absent if it runs every service. */
  readonly bootOnly?: Variant['only'];
  /** Set if the replay goes past the indexes and constraints that cannot be built. */
  readonly skipsFailed?: true;
  /** Set if a whole restore runs none of the stack's hooks. */
  readonly skipsHooks?: true;
  readonly volumes: readonly StagedVolume[];
  /** Present only for a Swarm stack. */
  readonly volumeNodes?: readonly VolumeNode[];
  readonly folders: readonly StagedFolder[];
  /**
   * The repository paths that are restored into the overlay although the target is not recorded as mounting them from
   * there. Absent if there are none.
   */
  readonly overlayPaths?: readonly string[];
  /** The folders that the archived stack shared from the project folder of another, if the target has no record of that. */
  readonly sharedFolders?: readonly MountPlace[];
  /** The volumes and folders into which the data is staged. */
  readonly generation: Generation;
  /** The live data that the restore replaces. */
  readonly replaced: readonly ReplacedData[];
  /** The data of other stacks that stays as it is, although `replaced` covers it. Absent if there is none. */
  readonly kept?: readonly KeptData[];
  /** The volumes that other stacks of the same recovery restore too, and may have created by then. */
  readonly jointVolumes?: readonly string[];
  /** The payloads that are unpacked only in part, for a drill, a rehearsal or a partial restore. */
  readonly parts?: readonly PartialPayload[];
  /** The vault keys to restore, with the stack's scope mapped to the target. */
  readonly vaultKeys: readonly { readonly scope: string; readonly key: string }[];
  /** The secrets that keep their current values. Absent unless a secret was rotated after the backup. */
  readonly currentSecrets?: CurrentSecrets;
  readonly upgrade?: DatabaseUpgrade;
  /** Present if only a part of the stack's data is restored. */
  readonly only?: PartialRestore;
  /** The plan's description for display. It is excluded from the digest. */
  readonly lines: readonly string[];
  /** What signers are told of the plan. It is excluded from the digest. */
  readonly effects?: StackEffects;
  /** What the restore or upgrade cannot bring back by itself. Absent if there is nothing. */
  readonly caveats?: readonly RestoreCaveat[];
}

/**
 * An upgrade is a restore whose data comes from the old server, and so shares its guards, its switch and its recovery.
 * `commit` is git's, and `archive` and `made` are empty.
 */
export type UpgradePlan = RestorePlan & { readonly upgrade: DatabaseUpgrade };

export interface DatabaseUpgrade {
  readonly service: string;
  /** The major versions. */
  readonly from: number;
  readonly to: number;
  readonly image: ImagePin;
  /** The user that the new container starts as, or an empty string. */
  readonly user: string;
  /** The storage of the old files. Usually it is the target's `live`. */
  readonly source: DataLocation;
  readonly target: SwitchTarget;
  readonly oldLayout: DataLayout;
  readonly newLayout: DataLayout;
}

export interface DataLayout {
  /** Where the server mounts the storage. */
  readonly mount: string;
  /** The data directory, relative to `mount`. */
  readonly directory: string;
}
