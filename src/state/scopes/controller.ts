// The values that belong to the controller and its state directory as a whole.

import type { StoredSession } from '../../core/sign-in/session.ts';
import type { WatchedClock } from '../../core/status/clock-jumps.ts';
import type { StateStore } from '../../ports/store.ts';
import type { DeployStep } from '../records/deploy-steps.ts';
import type { EngineRecord } from '../records/engine.ts';
import type { Pin } from '../records/files.ts';
import type { FetchedImage } from '../records/images.ts';
import type { ReconcileTrigger } from '../records/reconcile-trigger.ts';
import type { BackupCopy, BootstrapRecord, KitRecord, SelfBackupRecord } from '../records/self-backup.ts';
import { Repository, SingleValue } from '../repository.ts';

export function defineControllerScope(store: StateStore) {
  return {
    heartbeat: new SingleValue<{
      readonly owner: string;
      readonly sinceMs: number;
      readonly beatMs?: number;
      readonly version?: string;
    }>(store, 'controller'),
    watchedClock: new SingleValue<WatchedClock>(store, 'watched-clock'),
    /** The random salt of the digests that cover secret values. */
    salt: new SingleValue<string>(store, 'salt'),
    /** Whether the secrets that earlier releases stored in clear are removed, and which controller ran at the first try. */
    scrub: new SingleValue<{ readonly isDone: boolean; readonly formerController?: string | undefined }>(
      store,
      'scrub',
    ),
    /** The overlay in use, so that a later command without `--overlay` sees the same files. */
    overlay: new SingleValue<Pin>(store, 'overlay'),
    /** The values of external secret stores, encrypted with the controller's age key, by reference. */
    storeSecrets: new Repository<string>(store, 'store-secret/'),
    /** The sessions of the dashboard, by the SHA-256 of their cookie. */
    sessions: new Repository<StoredSession>(store, 'session/'),
    /** By node. */
    engines: new Repository<EngineRecord>(store, 'engine/'),
    /** The Swarm on which a node's Swarm stacks were deployed, by node. */
    clusters: new Repository<{ readonly id: string }>(store, 'cluster/'),
    /** The images that Windlass has pulled or copied to a node. The ID is `NODE/IMAGE-ID`. */
    fetchedImages: new Repository<FetchedImage>(store, 'fetched-image/'),
    /** The requests to reconcile now that the controller has yet to receive, by trigger ID. */
    pendingTriggers: new Repository<ReconcileTrigger>(store, 'nudge/'),
    /** The last acknowledged trigger, by its `stack` field. */
    acknowledgedTriggers: new Repository<Pick<ReconcileTrigger, 'id' | 'atMs'>>(store, 'nudged/'),
    /** By stack, when someone asked a failing stack to try again. It is deleted once that reconcile has ended. */
    pendingRetries: new Repository<number>(store, 'retry-asked/'),
    /** The newest progress lines of the deploys of all stacks, oldest first. */
    deploySteps: new SingleValue<readonly DeployStep[]>(store, 'deploy-steps'),

    selfBackup: new SingleValue<SelfBackupRecord>(store, 'self-backup'),
    /** The environment variables that the controller runs with, encrypted with its age key. */
    variables: new SingleValue<string>(store, 'self-backup-variables'),
    /** The files and folders of stacks that the backups hold. */
    savedPaths: new SingleValue<readonly string[]>(store, 'self-backup-paths'),
    /** The controller's last backup in each store, by the store's name in messages. */
    backupCopies: new Repository<BackupCopy>(store, 'self-backup-copy/'),
    kit: new SingleValue<KitRecord>(store, 'recovery-kit'),
    bootstrap: new SingleValue<BootstrapRecord>(store, 'bootstrap'),
  } as const;
}

export type ControllerScope = ReturnType<typeof defineControllerScope>;
