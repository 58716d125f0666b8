// Words the event of a heal. Drift is often a person's work, so the event says what was undone and how to keep it.

import { join } from 'node:path';
import type { Cause, Change } from '../../core/diff/change.ts';
import { replacesContainer } from '../../core/diff/safe-repairs.ts';
import { oneLine } from '../../core/escape-text.ts';
import { ignoreFault } from '../../core/fault.ts';
import { formatChange } from '../../core/plan/format.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { formatStackAddress, matchStackAddress } from '../../core/state/stack-address.ts';
import type { Dependencies } from '../dependencies.ts';
import { getSavedDir } from '../mounted-files/tracked-files.ts';
import { findLocalData } from '../overlay/local-data.ts';
import { isAtOrBelow, trackedBelow } from '../overlay/paths.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { pathWithin } from '../stack-paths.ts';

const MAX_SHOWN = 5;
const COMPOSE_FILES_LABEL = 'com.docker.compose.project.config_files';
/** A container that `docker stop` ends exits by itself, by SIGTERM or by SIGKILL. */
const STOP_EXIT_CODES: readonly (number | null)[] = [0, 143, 137];

const TAKEN_DOWN: ReadonlySet<Cause> = new Set(['container-missing', 'service-missing', 'paused']);
const REDEFINED: ReadonlySet<Cause> = new Set([
  'definition-foreign',
  'image-differs',
  'scaled-up',
  'scaled-down',
  'service-removed',
  'service-edited',
  'resources-changed',
  'network-altered',
  'connected',
  'disconnected',
]);

const listFirst = (items: readonly string[], separator: string): string =>
  [...items.slice(0, MAX_SHOWN), ...(items.length > MAX_SHOWN ? ['and more'] : [])].join(separator);

/** `heal` is the evaluation from before the repair, and `deps` are those of its node. The result is redacted. */
export async function describeHeal(deps: Dependencies, heal: EvaluatedStack, isOwnDrift = false): Promise<string> {
  const { name, diff, index, resolved } = heal;
  const { changes } = diff;
  const containers = index.containers.get(resolved.desired.project) ?? [];
  const findContainer = ({ id }: Change): ObservedContainer | undefined => containers.find((other) => other.id === id);
  const wasTakenDown = (change: Change): boolean => {
    const { stoppedByHand = false, exitCode = null } = findContainer(change) ?? {};
    return change.cause === 'stopped'
      ? stoppedByHand || STOP_EXIT_CODES.includes(exitCode)
      : TAKEN_DOWN.has(change.cause);
  };
  const replaced = changes.flatMap((change) => (replacesContainer(change) && findContainer(change)) || []);
  // The heal has succeeded, so a checkout that cannot be read only makes its event shorter.
  const edited = (await listCheckoutEdits(deps, heal, replaced).catch(ignoreFault)) ?? [];
  const parts = [listFirst(changes.map(formatChange), '; ')];
  if (edited.length > 0) parts.push(`this undid uncommitted edits, so commit and push ${listFirst(edited, ', ')}`);
  else if (changes.some(({ cause }) => REDEFINED.has(cause))) parts.push('to keep a manual change, commit and push it');
  if (changes.some(({ cause }) => cause === 'file-edited'))
    parts.push(
      `to keep the edit, commit and push the file, which is saved in ${getSavedDir(deps.settings.stateDir, name)}`,
    );
  if (isOwnDrift) parts.push('this stopped during the last deploy, which did not succeed');
  else if (changes.some(wasTakenDown)) {
    // A name without a node would also stop the stack on the other nodes.
    const isAmbiguous = matchStackAddress(name, heal.snapshot.fleet.stacks.keys()).length > 1;
    const address = isAmbiguous ? formatStackAddress(name) : name;
    parts.push(`to keep the stack down, run \`windlass stack stop ${address}\``);
  }
  return oneLine(deps.redact(parts.join('; ')));
}

/**
 * Lists the files with uncommitted edits that the containers got from a `docker compose up` in the overlay. The heal
 * has replaced them with the versions from git.
 */
async function listCheckoutEdits(
  deps: Dependencies,
  { stack: { files }, resolved }: EvaluatedStack,
  containers: readonly ObservedContainer[],
): Promise<readonly string[]> {
  const { overlay } = deps.hostFiles;
  if (overlay === null) return [];
  const used = containers.flatMap(({ labels, mounts }) => [
    ...(labels[COMPOSE_FILES_LABEL]?.split(',') ?? []),
    ...mounts.map(({ source }) => source),
  ]);
  const edited = new Set<string>();
  for (const location of new Set(used)) {
    const path = pathWithin(overlay, location);
    if (path === null || trackedBelow(files, path).length === 0) continue;
    if (resolved.desired.overlay?.paths.some((inPlace) => isAtOrBelow(path, inPlace))) continue;
    const isFile = files.some((file) => file.path === path);
    for (const found of await findLocalData(deps, { location, path, files, isWritable: true }, MAX_SHOWN + 1))
      edited.add(isFile ? location : join(location, found));
  }
  return [...edited];
}
