// The values that are stored per stack. The ID is the stack's name unless a comment gives another.

import type { Hostnames } from '../../core/archive/caveats.ts';
import type { ClosedPort } from '../../core/ask/blind-spots.ts';
import type { ServiceAnswer } from '../../core/ask/compare.ts';
import type { Reloaded } from '../../core/diff/context.ts';
import type { OpenPhase, PhaseProgress } from '../../core/hook/open-phase.ts';
import type { HookState } from '../../core/hook/run-state.ts';
import type { RecordedNetwork } from '../../core/plan/externals.ts';
import type { Generation } from '../../core/render/variant.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { CreatedRecord } from '../../core/state/created.ts';
import type { DeployedVersion } from '../../core/state/deployed-versions.ts';
import type { Desired, MountPlace } from '../../core/state/desired.ts';
import type { DigestAlias } from '../../core/state/digest-alias.ts';
import type { ImagePins } from '../../core/state/image-pin.ts';
import type { CurrentStep } from '../../core/status/current-step.ts';
import type { DeployWindow } from '../../core/status/deploy-window.ts';
import type { HealthRecord } from '../../core/status/judge-health.ts';
import type { OutsideInputs } from '../../core/status/run-cause.ts';
import type { StopTimes } from '../../core/status/stop-grace.ts';
import type { LeftBehind, StorageRecord } from '../../core/storage/record.ts';
import type { WatchedData } from '../../core/storage/watched-data.ts';
import type { OnceRecord, StoredActionLog } from '../../ports/hooks.ts';
import type { StateStore } from '../../ports/store.ts';
import type {
  BackupNeeds,
  FailingBackup,
  FutileStop,
  LastBackup,
  ReusablePayload,
  StoredBackupSchedule,
} from '../records/backup.ts';
import type { LastDrill, StoredDrillSchedule } from '../records/drill.ts';
import type { DumpProofs, FreshExtensions } from '../records/dump-proof.ts';
import type { DecryptedFiles, OverlayRecord, Pin, WritableFiles } from '../records/files.ts';
import type { BuiltImage, ImageCheck, OutsideImage, UnpinnedImages } from '../records/images.ts';
import type { JobPause, JobRecord } from '../records/job.ts';
import type { KeptSecrets } from '../records/kept-secrets.ts';
import type { ClientStop, MoveMarker, QuiescedContainer, StopEvidence } from '../records/quiesce.ts';
import type { RehearsalSkip, StoredRehearsal } from '../records/rehearsal.ts';
import type { ComposeOutput, ResolveMetadata } from '../records/resolve.ts';
import type { RollbackRecord } from '../records/rollback.ts';
import type { Acceptance, StartHoldRecord } from '../records/start-hold.ts';
import { StackRepository, type StackRepositoryOptions } from '../stack-repository.ts';

export function defineStackScope(store: StateStore) {
  const define = <T>(prefix: `${string}/`, options?: StackRepositoryOptions) =>
    new StackRepository<T>(store, prefix, options);
  return {
    /** A first deploy that has started. It lets the stack be pruned even if that deploy never succeeds. */
    installing: define<Applied>('installing/', { clearOn: ['uninstall', 'purge', 'drill-end'] }),
    /** Set for a Keycloak that trusts a proxy's headers without `hostname`. */
    proxyTrust: define<true>('proxy-trust/', { clearOn: ['uninstall', 'purge', 'drill-end'] }),
    /** Set for the provider that holds the data of such a Keycloak. */
    proxyTrustOfData: define<true>('proxy-trust-of-data/', { clearOn: ['purge', 'drill-end'] }),
    /** What running work is doing, by `STACK/WORK`. A value is deleted when its run ends or is closed after a crash. */
    currentSteps: define<{
      readonly stack: string;
      readonly step: CurrentStep;
      readonly atMs: number;
      readonly owner: string;
    }>('current-step/', { clearOn: 'always', isNested: true }),
    /** The hook phases that an unfinished uninstall has completed. */
    uninstallPhases: define<readonly string[]>('uninstalling/'),
    /** Describes the data that an uninstall left on the stack's node, so that the stack does not start empty on another. */
    leftData: define<readonly string[]>('left-data/', { clearOn: ['purge', 'drill-end'] }),
    /** The data that the status lists for a removed stack. */
    removedData: define<readonly LeftBehind[]>('removed-data/'),
    /** Where the stack's services keep their data. The record survives an uninstall, because the data does. */
    storage: define<StorageRecord>('storage/', { clearOn: ['purge', 'drill-end'] }),
    /** Identifies the storage of a deployed stack, and names the data that has vanished from it. */
    watchedData: define<WatchedData>('watched-data/', { clearOn: 'always' }),
    /** The files that containers have written beneath a disk that was mounted later. They survive an uninstall. */
    coveredData: define<readonly LeftBehind[]>('covered-data/', { clearOn: ['purge', 'drill-end'] }),
    externalNetworks: define<readonly RecordedNetwork[]>('external-networks/', {
      clearOn: ['uninstall', 'purge', 'drill-end'],
    }),
    /**
     * A stack that has moved away is marked on its old engine by a labelled volume. This is the last mark's ID and the
     * reason of its hold. The reason is null once the mark is removed.
     */
    retiredMarks: define<{ readonly id: string; readonly reason: string | null }>('retired-mark/'),
    /** The deployment before the current one, even if a rollback has rejected it. Its images are kept. */
    previous: define<{ readonly revision: string; readonly digest: string; readonly images?: ImagePins }>('previous/', {
      clearOn: ['purge', 'drill-end'],
    }),
    /** The applied version, and the earlier ones that a rollback can return to. */
    deployedVersions: define<readonly DeployedVersion[]>('deployed-versions/', { clearOn: ['purge', 'drill-end'] }),
    rollbacks: define<RollbackRecord>('refused/', { clearOn: ['uninstall', 'purge', 'drill-end'] }),
    /** The rolled back state that was last resumed, and the pull requests that were open then. */
    resumedRollbacks: define<{ readonly digest: string; readonly pullRequests: readonly number[] }>('resumed/', {
      clearOn: 'always',
    }),
    /**
     * For a hold that keeps one version of the stack from being deployed, and that began at `sinceMs`: the last commit
     * with that version, and a later commit that could not be resolved.
     */
    heldCommits: define<{ readonly sinceMs: number; readonly commit: string; readonly invalid?: string }>(
      'held-commit/',
      { clearOn: 'always' },
    ),
    /**
     * Whether each of the last compared commits changed the stack, by `PARENT COMMIT`. It only saves calls of Compose.
     */
    comparedCommits: define<Readonly<Record<string, boolean>>>('compared-commits/', { clearOn: 'always' }),
    /** The windows that the stack's removal obeys. Absent if it never had any, or if an older version deployed it. */
    windows: define<readonly DeployWindow[]>('windows/', { clearOn: 'always' }),
    /** The variables that were unset when the desired state with this digest was last resolved. */
    unsetVariables: define<{ readonly digest: string; readonly names: readonly string[] }>('unset-variables/', {
      clearOn: 'always',
    }),
    /** The ports with a host address that a Swarm stack is known to have open, and that have caused their alert. */
    addressedPorts: define<readonly string[]>('addressed-ports/', { clearOn: 'always' }),
    imageChecks: define<ImageCheck>('image-check/', { clearOn: ['uninstall', 'purge', 'drill-end'] }),
    /** The IDs of the images that are known to have come from their registry. */
    pulledImages: define<readonly string[]>('pulled-images/', { clearOn: ['purge', 'drill-end'] }),
    /** The IDs of the images that were rolled back. They are not deployed as updates again. */
    rejectedImages: define<readonly string[]>('rejected-images/', { clearOn: ['uninstall', 'purge', 'drill-end'] }),
    /** By service. It survives the removal of the container, because the data stays as that image left it. */
    outsideImages: define<Readonly<Record<string, OutsideImage>>>('outside-images/', {
      clearOn: ['uninstall', 'purge', 'drill-end'],
    }),
    /** The images that were built for the stack. The record survives an uninstall, because the images do. */
    builtImages: define<readonly BuiltImage[]>('built-images/'),
    unpinnedImages: define<UnpinnedImages>('unpinned-images/', { clearOn: ['purge', 'drill-end'] }),
    /**
     * The references to external stores that were asked for one version of the stack, and whether each was answered.
     */
    storeReads: define<{ readonly inputDigest: string; readonly answered: Readonly<Record<string, boolean>> }>(
      'store-reads/',
      { clearOn: ['uninstall', 'purge', 'drill-end'] },
    ),
    digestAliases: define<readonly DigestAlias[]>('digest-aliases/', { clearOn: ['uninstall', 'purge', 'drill-end'] }),
    healTimes: define<readonly number[]>('heals/', { clearOn: ['drill-end'] }),
    health: define<HealthRecord>('health/', { clearOn: 'always' }),
    createdContainers: define<readonly CreatedRecord[]>('created/', { clearOn: ['uninstall', 'purge', 'drill-end'] }),
    /** The generated host names that services store data under. They survive an uninstall, because the data does. */
    keptHostnames: define<Hostnames>('kept-hostnames/', { clearOn: ['purge', 'drill-end'] }),
    /** When each deliberately stopped container was stopped, for `healStoppedAfter`. */
    stopTimes: define<StopTimes>('stopped-at/'),
    /** The secret values that the containers got, for redaction. They survive an uninstall, because containers can. */
    keptSecrets: define<KeptSecrets>('kept-secrets/', { clearOn: ['purge', 'drill-end'] }),
    /** The last values of each secret, as JSON that is encrypted with the age key. They stay for as long as the data. */
    pastSecrets: define<string>('past-secrets/', { clearOn: ['purge', 'drill-end'] }),
    /** The fingerprints of the host files and secrets that last resolved to the version with this digest. */
    appliedInputs: define<{ readonly digest: string; readonly inputs: OutsideInputs }>('applied-inputs/', {
      clearOn: ['uninstall', 'purge', 'drill-end'],
    }),
    /** The encrypted secrets and host files that the version with this digest was deployed with, for its archives. */
    runningInputs: define<{ readonly digest: string; readonly sealed: string }>('running-inputs/', {
      clearOn: ['uninstall', 'purge', 'drill-end'],
    }),
    composeOutputs: define<readonly ComposeOutput[]>('compose-outputs/', {
      clearOn: ['uninstall', 'purge', 'drill-end'],
    }),
    resolveMetadata: define<ResolveMetadata>('secrets/', { clearOn: ['drill-end'] }),
    /**
     * The desired state that was last resolved from git, kept when a restore replaces it with an archive's. Previews of
     * a restored stack start from it.
     */
    resolvedFromGit: define<Desired>('resolved-from-git/', { clearOn: ['uninstall', 'purge', 'drill-end'] }),

    /** Edited files that are already repaired, but whose containers have yet to be recreated. */
    editedFiles: define<readonly string[]>('edited/'),
    /** Files that existed before an unfinished deploy. Reverting the deploy must not delete them. */
    preexistingFiles: define<readonly string[]>('found/'),
    reloadedMounts: define<Reloaded>('reloaded/'),
    writableFiles: define<WritableFiles>('writable/', { suffix: '/files', clearOn: 'always' }),
    decryptedFiles: define<DecryptedFiles>('decrypted/'),
    overlayFiles: define<OverlayRecord>('overlay-files/'),
    /** Each `root` is relative to the directory of all project folders. */
    mountRoots: define<readonly MountPlace[]>('mount-roots/'),
    overlayPins: define<readonly (readonly [repositoryPath: string, pin: Pin])[]>('overlay-pins/'),

    /** Unfinished hook runs, by `runKey`. */
    hookRuns: define<HookState>('hook-run/', { isNested: true, clearOn: 'always' }),
    /** The post hooks that an operation still owes. The ID is `STACK/PHASE`. */
    openPhases: define<OpenPhase>('open-phase/', { isNested: true, clearOn: 'always' }),
    /** The provider whose restore makes the stack owe its `post_restore` hooks. */
    restoredProviders: define<PhaseProgress & { readonly provider: string; readonly sinceMs: number }>(
      'restored-provider/',
      {
        clearOn: 'always',
      },
    ),
    /** The failure of `post_restore` after a provider's restore. A good run of the hook or a later deploy deletes it. */
    failedClientHooks: define<{ readonly provider: string; readonly atMs: number }>('failed-client-hooks/', {
      clearOn: 'always',
    }),
    /** The hook outputs that outlast their phase, by name. `post_restore` deletes them when it starts. */
    keptOutputs: define<HookState['outputs']>('kept-outputs/', { clearOn: 'always' }),
    /** The ID is `STACK/PHASE/ACTION/DIGEST`. */
    hookOnceMarkers: define<OnceRecord>('hook-once/', { isNested: true, clearOn: 'always' }),
    /** The ID is `STACK/PHASE/ACTION`. */
    hookLogs: define<StoredActionLog>('hook-log/', { isNested: true, clearOn: 'always' }),

    /** The state, log and pause of each job. The ID of all three is `STACK/JOB`. */
    jobs: define<JobRecord>('job/', { isNested: true, clearOn: 'always' }),
    jobLogs: define<string>('job-log/', { isNested: true, clearOn: 'always' }),
    jobPauses: define<JobPause>('job-pause/', { isNested: true, clearOn: 'always' }),
    /**
     * Until when a waiting command, backup or request goes before the next scheduled run of the stack's jobs. The ID is
     * `STACK/command`, `STACK/backup` or `STACK/request`.
     */
    jobWaiters: define<number>('job-waiter/', { isNested: true, clearOn: 'always' }),

    backupSchedules: define<StoredBackupSchedule>('backup-schedule/'),
    /**
     * Whether the stack is backed up ahead of its schedule while it has no archive. Absent once it has one, and for a
     * schedule that an older version recorded, so that an upgrade of Windlass stops no service.
     */
    firstBackups: define<'wanted' | 'skipped'>('first-backup/', { clearOn: ['uninstall', 'purge', 'drill-end'] }),
    backupFailures: define<FailingBackup>('backup-failing/'),
    futileStops: define<FutileStop>('futile-stop/'),
    backupNeeds: define<BackupNeeds>('backup-needs/', { clearOn: 'always' }),
    lastBackups: define<LastBackup>('last-backup/'),
    /**
     * Which dumps of a database were test-restored, by `STACK/SERVICE`. It survives an uninstall, as the archives do.
     */
    dumpProofs: define<DumpProofs>('dump-proofs/', { isNested: true, clearOn: ['purge', 'drill-end'] }),
    /** By `STACK/SERVICE`. It only saves the start of an empty server. */
    freshExtensions: define<FreshExtensions>('fresh-extensions/', {
      isNested: true,
      clearOn: ['purge', 'drill-end'],
    }),
    reusablePayloads: define<readonly ReusablePayload[]>('reusable-payloads/', {
      clearOn: ['uninstall', 'purge', 'drill-end'],
    }),
    /** By `STACK/SERVICE`. It survives updates and an uninstall, as the data does. */
    stopEvidence: define<StopEvidence>('stop-evidence/', { isNested: true, clearOn: ['purge', 'drill-end'] }),
    quiesced: define<readonly QuiescedContainer[]>('quiesced/'),
    /** Deleted when the containers may start again, and pass to `quiesced`, or when a restore has replaced them. */
    clientStops: define<ClientStop>('client-stop/', { clearOn: 'always' }),
    /** Marks a stack that a move has stopped. */
    moveMarkers: define<MoveMarker>('moving/'),

    /** Locates the stack's live data, so it must survive an uninstall. */
    generations: define<Generation>('generation/', { clearOn: ['drill-end'] }),
    /**
     * The stack whose secrets the trial start of a restore uses. It is stored so that jobs that are resumed after a
     * crash use them too.
     */
    secretRedirects: define<string>('secrets-of/'),
    drillSchedules: define<StoredDrillSchedule>('drill-schedule/'),
    rehearsalSkips: define<RehearsalSkip>('rehearsal-skip/', { clearOn: 'always' }),
    startHolds: define<StartHoldRecord>('start-hold/', { clearOn: 'always' }),
    acceptances: define<Acceptance>('acceptance/', { clearOn: 'always' }),
    /** When the gate let an update through that may have changed a password. It is kept until the next update. */
    passwordChanges: define<number>('password-change/', { clearOn: 'always' }),
    /** Newest first. */
    rehearsals: define<readonly StoredRehearsal[]>('rehearsals/', { clearOn: ['uninstall', 'purge'] }),
    /** How the stack's copies have last answered. It is empty if no service spoke HTTP. */
    answers: define<readonly ServiceAnswer[]>('answers/', { clearOn: ['uninstall', 'purge'] }),
    pageChecks: define<PageCheck>('page-check/', { clearOn: ['uninstall', 'purge'] }),
    /** The ports of the live stack that its last copy never opened. */
    closedPorts: define<readonly ClosedPort[]>('closed-ports/', { clearOn: ['uninstall', 'purge'] }),
    /** Counts the drills that restored a sample of `backup.bulk`, and so selects the next sample. */
    drillRounds: define<number>('drill-round/', { clearOn: ['uninstall', 'purge'] }),
    lastDrills: define<LastDrill>('last-drill/'),
    lastPassedDrills: define<{ readonly archive: string; readonly atMs: number }>('last-verified/'),
  } as const;
}

export type StackScope = ReturnType<typeof defineStackScope>;

/** Stored from a restore or a rollback until the live stack has served its known working pages. */
export interface PageCheck {
  readonly id: string;
  readonly after: 'restore' | 'rollback' | 'update';
  /** Describes the bad answers. Absent until the stack has been asked. */
  readonly failure?: string;
}
