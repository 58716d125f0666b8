// Shared by the signing commands: pushes the signed commits and tags, and says whether they are published.

import type { CloneRemote, CloneService, PushInput } from '../app/clone/clone-service.ts';
import { UsageError } from '../core/usage-error.ts';
import { type Flag, type Flags, textFlag } from './command.ts';
import type { Painter } from './io.ts';
import { formatDetailRow } from './views/approval.ts';

export const publishFlags: Readonly<Record<string, Flag>> = {
  push: { type: 'boolean', help: 'publish the signature by pushing it' },
  remote: { type: 'string', value: 'NAME|URL', help: 'the git remote to publish to; default: origin, or the only one' },
};

export interface Publication {
  /** `local` means that no push was attempted. */
  readonly state: 'published' | 'failed' | 'local';
  readonly remote: string;
  /** The git command that publishes the same refs. */
  readonly command: string;
  /** Git's output, if a push was attempted. */
  readonly log: readonly string[];
}

/** Call this before signing, so that a missing remote leaves nothing behind. */
export async function requireRemote({ clone }: CloneService, flags: Flags): Promise<CloneRemote> {
  const remote = await clone.remote(textFlag(flags, 'remote'));
  if (remote !== null) return remote;
  throw new UsageError('cannot push: this clone has no remote\n  help     add one with: git remote add origin URL');
}

/** Returns the remote if --push was given, and null otherwise. */
export async function openPushRemote(service: CloneService, flags: Flags): Promise<CloneRemote | null> {
  if (flags['push'] === true) return requireRemote(service, flags);
  if (flags['remote'] !== undefined) throw new UsageError('--remote has no effect without --push');
  return null;
}

/** Pushes to `remote`. If it is null, only describes the push that the user still has to make. */
export async function publish(remote: CloneRemote | null, input: PushInput): Promise<Publication> {
  const name = remote?.name ?? 'origin';
  const { tags, branch } = input;
  const refs = [
    ...(branch === undefined ? [] : [remote === null ? branch.name : `${branch.commit}:refs/heads/${branch.name}`]),
    ...tags.map((tag) => `refs/tags/${tag}`),
  ];
  const command = `git push ${remote === null && branch ? '-u ' : ''}${name} ${refs.join(' ')}`;
  if (remote === null) return { state: 'local', remote: name, command, log: [] };
  const { isPushed, log } = await remote.push(input);
  return { state: isPushed ? 'published' : 'failed', remote: name, command, log };
}

/** Formats the result of a push. If nothing was published, it advises `next`, which defaults to the git command. */
export function formatPublication(
  painter: Painter,
  { state, remote, command, log }: Publication,
  next: string = command,
): readonly string[] {
  if (state === 'published') return [`${painter.paint('green', 'published')} to ${remote}`];
  if (state === 'local')
    return [`${painter.paint('yellow', 'not published')}: it is only in this clone`, formatDetailRow('next', next)];
  return [
    `${painter.paint('red', 'not published')}: the push to ${remote} failed, so it is only in this clone`,
    ...log.map((line) => `  | ${line}`),
    formatDetailRow('next', next),
  ];
}
