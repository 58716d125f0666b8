// Writes a recovery kit, but only after a backup of the controller has reached at least one store.
import { Fault } from '../../core/fault.ts';
import type { OmittedFile } from '../../core/self-backup/contents.ts';
import { listUnsavedAccess } from '../../core/self-backup/named-paths.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { canBackUp, recordVariables } from '../../operations/self-backup/collect-setup.ts';
import { collectKit } from '../../operations/self-backup/kit.ts';
import { REMOTE_CHECK_MS, SelfBackup } from '../../operations/self-backup/self-backup.ts';
import type { KitLock } from '../../ports/installation.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { Call } from '../call.ts';
import { findController } from '../system/controller-link.ts';

export interface KitInput {
  /** An absolute path. */
  readonly file: string;
  /** Called once the file is known to be usable. */
  readonly askLock: () => Promise<KitLock>;
}

export interface KitResult {
  readonly file: string;
  readonly stores: readonly { readonly store: string; readonly isOffHost: boolean; readonly failure: string | null }[];
  readonly omitted: readonly OmittedFile[];
  /** The logins that neither the kit nor the backups hold. */
  readonly unsavedAccess: readonly string[];
}

/** The first kit also starts the controller's backups, which nothing could open before. */
export async function writeKit({ deps }: OperationContext, input: KitInput, { signal }: Call): Promise<KitResult> {
  if (!canBackUp(deps)) throw new Fault('USAGE', 'this process has no state directory to back up');
  const { installation, envelope, state, clock } = deps;
  const { file } = input;
  const { settingsPath, workDir } = installation.layout;
  const earlier = state.controller.selfBackup.get();
  if (earlier?.settingsPath && settingsPath === null)
    throw new Fault('USAGE', `the last kit was written with ${earlier.settingsPath}; name the settings with --config`);
  if (file !== state.controller.kit.get()?.path && (await installation.exists(file)))
    throw new Fault('USAGE', `${file} already exists and is not the last recovery kit; choose another file name`);
  await installation.assertDurable(file);
  const lock = await input.askLock();
  // A mistyped recipient must fail before anything is recorded.
  if ('recipients' in lock) await envelope.seal(lock.recipients, '');
  if ('recipients' in lock && lock.recipients.includes(await envelope.recipient()))
    throw new Fault('USAGE', "--recipient is this controller's own key, which is lost with it; name another key");
  await installation.readKeys();
  const record = { id: clock.id(), generation: 0, ...state.controller.selfBackup.get(), settingsPath, workDir };
  state.controller.selfBackup.put(record);
  await recordVariables(deps, 'add');
  const { kit, digests } = await collectKit(deps, record);

  const controller = findController({ deps });
  // This command does not know how often the running controller checks its stores, so it records the longest interval.
  const backup = new SelfBackup(deps, record.id, controller && { owner: controller.owner, checkMs: REMOTE_CHECK_MS });
  const stores = await Promise.all(
    backup.stores.map(async (store) => {
      const { failure } = await backup.copyTo(store, signal);
      return { store: store.name, isOffHost: await store.place.isOffHost(), failure };
    }),
  );
  const reached = stores.find(({ failure }) => failure === null);
  if (reached === undefined)
    throw new Fault('ARCHIVE_FAILED', `no kit was written: ${stores.map(({ failure }) => failure).join('; ')}`);
  await installation.writeKit(file, JSON.stringify(kit), lock);
  const recipients = 'recipients' in lock && { recipients: lock.recipients };
  state.controller.kit.put({ path: file, madeAtMs: kit.madeAtMs, digests, ...recipients });
  const message = `a recovery kit with the controller's keys was written to ${file}`;
  publishEvent(deps, { stack: FLEET, level: 'info', reason: 'SecretsExported', message, revision: '' });
  const omitted = state.controller.backupCopies.get(reached.store)?.omitted ?? [];
  return { file, stores, omitted, unsavedAccess: listUnsavedAccess((await installation.readSettings()).config) };
}
