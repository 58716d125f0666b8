// The loader's input and output: the validated, unrendered stacks of a commit, with diagnostics for the invalid ones.

import type { Listing, TreeEntry } from '../state/listing.ts';
import type { DeployWindow } from '../status/deploy-window.ts';
import type { Schedule } from '../status/schedule.ts';
import type { Diagnostic, Place } from './diagnostic.ts';
import type { BackupConfig } from './kinds/backup.ts';
import type { Job } from './kinds/job.ts';
import type { Stack } from './kinds/stack.ts';
import type { Extension } from './load/compose/scan.ts';

/** A document's text, or why there is none. */
export type Text =
  | string
  | { readonly refused: 'missing' | 'too-large' | 'not-utf8' | 'not-a-file' }
  | { readonly refused: 'failed'; readonly code: string; readonly message: string; readonly help?: string };

/** What the loader needs besides the UTF-8 text of tracked files. Every query is answered with a Text. */
export type Query =
  /** A tracked file, with invalid UTF-8 replaced. */
  | { readonly kind: 'lenient-text'; readonly path: string }
  /** An untracked file: a repository path is looked up in the overlay, an absolute path on the host. */
  | { readonly kind: 'host-file'; readonly path: string }
  /** The projects on the engine that were created from this state directory, as a JSON array. */
  | { readonly kind: 'managed-projects' }
  /** An empty text if the state directory has a project folder for the stack. */
  | { readonly kind: 'project-folder'; readonly stack: string }
  /**
   * Asks for a submodule. The answer is '' if it is available, and the caller then reloads the commit with its files.
   */
  | { readonly kind: 'submodule'; readonly path: string }
  /** The plaintext of a SOPS file. */
  | { readonly kind: 'decrypt'; readonly path: string; readonly text: string }
  /** The documents of a YAML file as Compose parses them, uninterpolated, as a JSON array. */
  | { readonly kind: 'parse'; readonly text: string };

/** The repository path of a tracked file, or a query. */
export type LoadRequest = string | Query;

export type Drift = 'heal' | 'warn' | 'off';
export type OnFailure = 'hold' | 'rollback' | 'rollback-if-safe';

export interface LoadedApp {
  readonly name: string;
  readonly version: string;
  /** Whether the app comes from `apps/NAME` in the repository or from the bundled catalog. */
  readonly origin: 'fleet' | 'bundled';
  readonly directory: string;
  /** The validated app.yaml. */
  readonly spec: Readonly<Record<string, unknown>>;
  /** The Compose template. */
  readonly template: { readonly path: string; readonly text: string };
  /** Other templates and plain files by path below the app's folder (jobs, backup.yaml, files/…). */
  readonly texts: Readonly<Record<string, string>>;
  /** For each correction of a bundled app, the files that it replaced. The oldest comes first. */
  readonly former?: readonly Readonly<Record<string, string>>[];
}

export type Layout =
  /** A plain Compose project. `files` and `directory` are repository paths; an empty `directory` is the root. */
  | {
      readonly kind: 'compose';
      readonly directory: string;
      readonly files: readonly string[];
      readonly profiles: readonly string[];
      /** Replaces `.env`, as `--env-file` does. Repository paths, which git need not track, or absolute host paths. */
      readonly envFiles?: readonly string[];
    }
  /** An instance of an app: the template is rendered to one Compose text. */
  | { readonly kind: 'app'; readonly app: LoadedApp };

/** An unavailable submodule, a link that leaves the repository, or a name that is unsafe to write to disk. */
export interface UnusableEntry {
  /** The repository path of a file, link, submodule or folder. */
  readonly path: string;
  readonly diagnostic: Diagnostic;
}

export interface LoadedStack {
  /** The stack's ID: `NAME` on the local node, and `NAME@NODE` on any other. */
  readonly name: string;
  readonly place: Place;
  /** The folder that was discovered, if the stack has no document and `COMPOSE_FILE` selects a file in another one. */
  readonly folder?: string;
  readonly layout: Layout;
  /** Set for the stack of an app if it has no `version`. */
  readonly hasDefaultVersion?: true;
  /** The entries to write to the project folder, with paths relative to the repository root. */
  readonly files: readonly TreeEntry[];
  /** Entries that were left out of `files`. The resolver refuses the stack only if the interpolated model uses one. */
  readonly unusable?: readonly UnusableEntry[];
  /** The commits of the submodules from which some of `files` come, by path. */
  readonly submodules?: Readonly<Record<string, string>>;
  /** SHA-256 of everything that the stack reads from the commit. While it is unchanged, no new render is needed. */
  readonly sourceDigest: string;
  readonly group: string | null;
  readonly vars: Readonly<Record<string, unknown>>;
  /** Maps each plug to its provider stack. */
  readonly integrate: Readonly<Record<string, string>>;
  /** Stacks that are deployed first, besides the providers in `integrate`. */
  readonly dependsOn: readonly string[];
  /** Additional published ports by service, in Compose short syntax. */
  readonly ports: Readonly<Record<string, readonly string[]>>;
  readonly replicas: Readonly<Record<string, number>>;
  readonly node: string;
  /** For a stack with several `nodes`, its ID on the node that is deployed before this one. It may be broken there. */
  readonly previousCopy?: string;
  readonly runtime: 'compose' | 'swarm';
  readonly suspend: { readonly reason: string; readonly untilMs: number } | null;
  readonly drift: Drift;
  readonly prune: boolean;
  readonly adopt: boolean;
  readonly onFailure: OnFailure;
  /** What happens to a commit that cuts a service off from its data. `allow` also lets Swarm delete it. */
  /** Null if it is not set. Then only a change after which a service would go on without its data is held. */
  readonly onDataLeft: 'refuse' | 'warn' | 'allow' | null;
  /** Whether updates are rehearsed and backed up first. A default of the fleet gives `with-backups`. */
  readonly safeUpdates?: 'always' | 'with-backups';
  /** Set by `safeUpdates: when-possible`, which lets an update go on after an inconclusive rehearsal. */
  readonly acceptsInconclusive?: true;
  /** How long after its deploy a stack without an archive is backed up. Absent for the default. */
  readonly firstBackupAfterMs?: number;
  /** How long a deliberately stopped or paused container is left alone. Null if the setting is absent. */
  readonly healStoppedAfterMs: number | null;
  /** How often the controller runs a failing one-shot service or pre phase per revision. */
  readonly oneShotAttempts: number;
  /** Set if the stack or the fleet sets `oneShotAttempts`, which then also applies to a migration that has run. */
  readonly repeatsMigrations?: true;
  /** All services of the Compose files, whatever their profiles. Absent if the loader could not read them all. */
  readonly declaredServices?: readonly string[];
  /** The relative bind mounts of the Compose files, which show what other stacks mount without resolving them. */
  readonly binds?: readonly DeclaredBind[];
  /** Only with an overlay on the node: the settings that the Stack document leaves to Compose's defaults. */
  readonly defaultedSettings?: readonly ('name' | 'files')[];
  /** The cron expression for checking the registry for moved tags. Absent unless the stack opted in. */
  readonly imageSchedule?: Schedule;
  /** Set if the controller only reports a new image, which then waits for `apply`. */
  readonly onlyNotifiesOfImages?: true;
  /** If null, the controller's timeout applies. */
  readonly timeoutMs: number | null;
  /** The windows of the stack and the fleet. `selectWindows` adds the controller's. */
  readonly windows: readonly DeployWindow[];
  /** The validated actions by phase: first the app's, then the stack's. */
  readonly hooks: Readonly<Record<string, readonly unknown[]>>;
  /** The validated jobs that hooks can run, by name. */
  readonly jobs: Readonly<Record<string, Job>>;
  /** The earlier versions of a bundled app's corrected jobs, which digests cover in their place. */
  readonly hashedJobs?: Readonly<Record<string, Job>>;
  readonly backup: BackupConfig | null;
  /** Set if the schedule in `backup` comes from the fleet's defaults. It then applies only if the stack has data. */
  readonly inheritsBackupSchedule?: true;
  /** The `databases` of the Stack document. `listDatabases` adds those of the app. */
  readonly databases?: Stack['databases'];
  /** By service, how it is asked for a page. Read it with `listAskedServices`. */
  readonly ask?: Stack['ask'];
  /** The `x-windlass` settings by service. They are kept here because Compose drops them from its output. */
  readonly extensions: Readonly<Record<string, Extension>>;
  readonly warnings: readonly Diagnostic[];
}

export interface LoadedFleet {
  readonly commit: string;
  readonly stacks: ReadonlyMap<string, LoadedStack>;
  /** The errors of the stacks that are declared but cannot be loaded. These stacks are never pruned. */
  readonly broken: ReadonlyMap<string, readonly Diagnostic[]>;
  /** The diagnostics that concern the whole fleet. Any error here blocks pruning. */
  readonly diagnostics: readonly Diagnostic[];
  /** Names in dependency order; stacks of one layer do not depend on each other. */
  readonly layers: readonly (readonly string[])[];
  /** For each stack that is declared on several nodes, broken or not, its IDs on all of them, in deploy order. */
  readonly copies?: ReadonlyMap<string, readonly string[]>;
  /** The stacks that are broken because windlass.yaml lacks their node. Adding it can repair them without a commit. */
  readonly awaitingNode?: ReadonlyMap<string, LoadedStack>;
  /** The reason for each stack, broken or not, that is suspended in git with no end time. */
  readonly suspensions?: ReadonlyMap<string, string>;
  /** The `deny` windows of fleet.yaml, which also cover the stacks that it no longer declares. */
  readonly freezes?: readonly DeployWindow[];
  /** The stack of the project in the repository's root folder, which `root` also addresses. */
  readonly rootStack?: string;
  /** Records that differ from `LoadInput.nameRecords`. The caller stores them for the next load. */
  readonly changedNameRecords?: ReadonlyMap<string, NameRecord>;
  /** The Compose files of each plain Compose stack, from which the caller derives `LoadInput.fileRoles`. */
  readonly stackFiles?: ReadonlyMap<string, StackFiles>;
  readonly droppedIncludes?: readonly DroppedInclude[];
}

export interface StackFiles {
  /** The first Compose file. */
  readonly main: string;
  /** The files that are included or merged into it, except those that are discovered as stacks too. */
  readonly included: readonly string[];
}

/** How a Compose file has been deployed, and with which stack. */
export interface FileRole {
  readonly role: 'main' | 'included';
  readonly stack: string;
}

/** A Compose file that is not deployed, because a stack used to include it and nothing declares it as a stack. */
export interface DroppedInclude {
  readonly file: string;
  /** The ID that it would have as a stack. */
  readonly name: string;
  /** The last stack that included it. */
  readonly includedBy: string;
  /** Set if fleet.yaml lists the file under `leftOut`. */
  readonly isLeftOut?: true;
}

export interface DeployedStack {
  readonly name: string;
  /** The project directory, as a repository path. */
  readonly directory: string;
  /** Deployed from an archive by a restore, clone or move. */
  readonly isFromArchive: boolean;
}

/** Links a project to its deployed stack when variables, host files or the source URL decide its name. */
export interface NameRecord {
  /** Names that the project has had. A deploy may have used any of them. */
  readonly names: readonly string[];
  /** The name that the project was deployed under. It is kept after an uninstall, as the volumes are. */
  readonly deployedAs?: string;
  /** The first Compose file, if only an untracked env file selects it. */
  readonly hostSelectedFile?: string;
}

/** The loader is a coroutine: it yields the repository paths that it wants to read and is resumed with their texts, so that it stays pure. */
export type Loading = Generator<readonly LoadRequest[], LoadedFleet, ReadonlyMap<LoadRequest, Text>>;

export interface LoadInput {
  readonly listing: Listing;
  /** Bundled apps: path below `apps/` → text, for example `postgres/app.yaml`. */
  readonly bundled: Readonly<Record<string, string>>;
  /** The folder name that `git clone` would choose. */
  readonly repositoryName?: string;
  readonly hasOverlay?: boolean;
  /** Also reads the other YAML files, to warn of those that are meant for Windlass. */
  readonly reportsUnreadFiles?: boolean;
  /** The nodes with an overlay of their own. The loader never reads there, so that a node that is down delays no other. */
  readonly overlayNodes?: readonly string[];
  /** The configured nodes. If absent, any node is accepted. */
  readonly nodes?: readonly string[];
  /** The schemes of the external secret stores. A value in `vars` with one of them is a secret reference. */
  readonly secretSchemes?: readonly string[] | undefined;
  readonly deployed?: readonly DeployedStack[];
  readonly nameRecords?: ReadonlyMap<string, NameRecord>;
  /** By repository path. */
  readonly fileRoles?: ReadonlyMap<string, FileRole>;
}

export interface DeclaredBind {
  /** The source, relative to the repository root. */
  readonly path: string;
  /** The Compose file that declares the mount. */
  readonly file: string;
  readonly isWritable: boolean;
  /** The source has a variable, and `path` is only the part before it. */
  readonly isPrefix?: true;
}
