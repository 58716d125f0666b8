// Translates the revision of a restored stack, which git does not have, into the archive and commit that people know.
import { formatRestored, type RestoredVersion } from '../core/state/revision.ts';
import type { State } from './state.ts';

/** Returns null for a commit of the repository. Earlier releases recorded only the archive. */
export function findRestoredVersion({ archive }: State, revision: string | undefined): RestoredVersion | null {
  if (!revision) return null;
  const recorded = archive.restoredVersions.get(revision);
  const synthetic = recorded ? null : archive.syntheticCommits.get(revision);
  return synthetic ? { archive: synthetic.archive } : recorded;
}

/** Adds `restored` to a run, an event or an alert whose revision is that of a restore. */
export function withRestoredVersion<T extends { readonly revision?: string }>(
  state: State,
  record: T,
): T & { readonly restored?: RestoredVersion } {
  const restored = findRestoredVersion(state, record.revision);
  return restored ? { ...record, restored } : record;
}

/** Matches a quoted command, or an ID of 7 or 12 digits with the word that introduces it. */
const COMMAND_OR_ID = /`[^`]*`|(?:\b(?:revision|commit) )?(?<![\w/.-])([0-9a-f]{7}(?:[0-9a-f]{5})?)(?![\w/-])/g;

/** Names the archive wherever a message has the revision of a restore. Quoted commands stay as they are. */
export const nameRestoredVersions = (state: State, message: string): string =>
  message.replace(COMMAND_OR_ID, (text, prefix: string | undefined) => {
    if (!prefix) return text;
    const { restoredVersions, syntheticCommits } = state.archive;
    const [revision] = [...restoredVersions.entries(prefix).keys(), ...syntheticCommits.entries(prefix).keys()];
    const restored = findRestoredVersion(state, revision);
    return restored ? formatRestored(restored) : text;
  });
