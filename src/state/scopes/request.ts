// The values that are stored per request. The ID is the request's unless a comment gives another.
import type { StateStore } from '../../ports/store.ts';
import type { CloneRecord } from '../records/clone.ts';
import type { SwitchLock } from '../records/data-switch.ts';
import type { DiscardsRecord } from '../records/discards.ts';
import type { OpenRequest, RequestTransfer } from '../records/open-request.ts';
import type { RecoverRecord } from '../records/recover.ts';
import type { RequestOperation } from '../records/request-intent.ts';
import type { RequestPremise } from '../records/request-premise.ts';
import type { RestoreRecord } from '../records/restore.ts';
import { Repository, SingleValue } from '../repository.ts';

export function defineRequestScope(store: StateStore) {
  return {
    /** The request's plan, from just before its claim until it finishes. */
    intents: new Repository<RequestOperation>(store, 'request-intent/'),
    /** The stacks that an approved request will restore, until it succeeds or the stacks are put on hold. */
    awaitedStacks: new Repository<readonly string[]>(store, 'request-awaited/'),
    /** By the SHA-256 of the request's file. It is deleted when the request expires. */
    premises: new Repository<RequestPremise>(store, 'request-premise/'),
    open: new SingleValue<readonly OpenRequest[]>(store, 'requests-open'),
    /** The latest figures of the data transfer that the request is running. */
    transfers: new Repository<RequestTransfer>(store, 'request-transfer/'),
    discards: new Repository<DiscardsRecord>(store, 'discards/'),
    /** By restore ID. A recovery or drill runs one restore per stack. */
    restores: new Repository<RestoreRecord>(store, 'restore/'),
    /** By restore ID, from just before its switch stops containers until they are back. */
    switchLocks: new Repository<SwitchLock>(store, 'switch-lock/'),
    recoveries: new Repository<RecoverRecord>(store, 'recover/'),
    clones: new Repository<CloneRecord>(store, 'clone/'),
  } as const;
}

export type RequestScope = ReturnType<typeof defineRequestScope>;
