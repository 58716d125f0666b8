// Finds the encrypted stores that nobody could open after the loss of this host.

import { AGE_KEY_PART } from '../../state/records/self-backup.ts';
import { describeStore } from '../../state/store-places.ts';
import { toStoreId } from '../archive/health/checked-stores.ts';
import type { Dependencies } from '../dependencies.ts';

/** Returns null if a recovery kit or a recipient opens each encrypted store that has archives. */
export function describeUnsavedKey({ archives, state }: Dependencies): { message: string; help: string } | null {
  if (!archives) return null;
  const kit = state.controller.kit.get();
  const savedDigests = [kit?.digests[AGE_KEY_PART], state.controller.bootstrap.get()?.keyDigest];
  const stores = [{ name: undefined, encryption: archives.encryption }, ...(archives.replicas ?? [])];
  const unsaved = stores.filter(({ name, encryption }) => {
    const key = encryption && state.archive.storeKeys.get(toStoreId(name));
    return key && !savedDigests.includes(key.digest) && archives.recipients.every((other) => other === key.recipient);
  });
  if (unsaved.length === 0) return null;
  const names = unsaved.map(({ name }) => describeStore(name)).join(' and ');
  const lack = kit === null ? 'there is no recovery kit' : 'the recovery kit has another key';
  return {
    message: `the key that decrypts ${names} would be lost with this host: ${lack}`,
    help: 'run `windlass recovery-kit FILE`, and keep that file on another machine',
  };
}
