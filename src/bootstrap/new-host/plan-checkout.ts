// Chooses the folder and the owner of the checkout on a new host.
import { existsSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { parseAddress } from '../../adapters/git/source-address.ts';
import type { CheckoutPlan } from '../../app/self-backup/restored-host.ts';
import { runProgram } from '../setup/programs.ts';
import type { CheckoutSource } from './checkout-access.ts';
import { isCreatedFolder } from './created-folders.ts';

type Account = CheckoutPlan['owner'];

/** Without a `wanted` folder, the checkout goes into the user's home, under the name that `git clone` would give it. */
export async function planCheckout(source: CheckoutSource, wanted: string | null): Promise<CheckoutPlan> {
  const address = parseAddress(source.url);
  const url = address.kind === 'local' ? address.path : address.url;
  const [uid = 0, gid = 0] = [process.getuid?.(), process.getgid?.()];
  const self = { name: (await findAccount(uid))?.name ?? `user ${uid}`, uid, gid, home: homedir() };
  const caller = uid === 0 ? await findAccount(Number(process.env['SUDO_UID'])) : null;
  const name = basename(url.replace(/^.*:/, '').replace(/\/?\.git\/?$/, ''));
  const folder = wanted ?? join((caller ?? self).home, name);
  const stats = uid === 0 ? statSync(folder, { bigint: true, throwIfNoEntry: false }) : undefined;
  const folderOwner = stats ? await findAccount(Number(stats.uid)) : null;
  const exists = existsSync(join(folder, '.git'));
  // A folder that was there before the bootstrap keeps its owner, who then gets the clone. Otherwise the person who ran
  // sudo goes first, because the former owner's user ID may belong to someone else on this host.
  const keepsOwner = stats !== undefined && !exists && !isCreatedFolder(source.stateDir, stats);
  const candidate = keepsOwner ? folderOwner : (caller ?? folderOwner);
  const owner = candidate && candidate.uid !== uid && (await canReach(candidate, folder)) ? candidate : self;
  // Only someone who could read the controller's key anyway may get a copy of it.
  const isTrusted = owner === self || owner.uid === caller?.uid;
  const mayShareKey = isTrusted && address.kind === 'ssh' && source.access.sshKeyFile !== undefined;
  return { folder, exists, url, owner, mayShareKey };
}

async function findAccount(uid: number): Promise<Account | null> {
  if (!Number.isInteger(uid)) return null;
  const [name, , , gid, , home] = (await runProgram(['getent', 'passwd', String(uid)])).stdout.split(':');
  return name && gid && home ? { name, uid, gid: Number(gid), home } : null;
}

async function canReach({ uid, gid }: Account, folder: string): Promise<boolean> {
  let parent = dirname(folder);
  while (!existsSync(parent)) parent = dirname(parent);
  const asAccount = ['setpriv', '--reuid', String(uid), '--regid', String(gid), '--init-groups', '--'];
  return (await runProgram([...asAccount, 'test', '-x', parent])).exitCode === 0;
}
