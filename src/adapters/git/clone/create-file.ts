// Changes files in a checkout. Under sudo, that happens with the rights of the checkout's owner: the owner can replace
// any folder there with a link at any moment, and root would follow the link to wherever it leads.
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import type { CheckoutOwner } from './run-git.ts';

/** `work` must be synchronous, because the whole process has the owner's rights while it runs. */
export function withOwnerRights<T>(owner: CheckoutOwner | undefined, work: () => T): T {
  if (owner === undefined) return work();
  const [gid, groups] = [process.getegid!(), process.getgroups!()];
  try {
    process.setgroups!([...owner.groups]);
    process.setegid!(owner.gid);
    process.seteuid!(owner.uid);
    return work();
  } finally {
    process.seteuid!(0);
    process.setegid!(gid);
    process.setgroups!(groups);
  }
}

/** Creates the missing folders too. Fails with EEXIST if the path exists. */
export function createFile(path: string, bytes: Uint8Array, owner: CheckoutOwner | undefined): void {
  withOwnerRights(owner, () => {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, bytes, { flag: 'wx' });
  });
}
