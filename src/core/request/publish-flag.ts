// Completes the `windlass request` commands that messages and pages offer. Without --pr or --push, such a command
// commits on the clone's own branch, which cannot be pushed if it is behind its remote.
import type { PublishFlag } from './commands.ts';

export interface PublishSources {
  readonly source: { readonly spec: { readonly url: string } };
  readonly forge?: unknown;
}

/** Returns null if the controller follows a checkout, which may have no remote. */
export function choosePublishFlag({ source, forge }: PublishSources): PublishFlag | null {
  const location = source.spec.url.replace(/^file:\/\//, '');
  if (location.startsWith('/') && !/[^/]\.git\/?$/.test(location)) return null;
  // A fleet that works with pull requests may have protected its branch.
  return forge ? '--pr' : '--push';
}

export const withPublishFlag = (deps: PublishSources, command: string): string =>
  [command, choosePublishFlag(deps)].filter(Boolean).join(' ');
