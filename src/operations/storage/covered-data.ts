// Names what a container has written beneath a disk that was mounted after its start. Any new start hides those files.
import { join, relative } from 'node:path';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { oneLine } from '../../core/escape-text.ts';
import { quoteWord } from '../../core/request/commands.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { CoveredMount } from '../../core/state/observed.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { isExpendable } from '../../core/storage/expendable.ts';
import { cleanPath } from '../../core/storage/location.ts';
import { isSameData, type LeftBehind } from '../../core/storage/record.ts';
import { listObservedUses } from '../../core/storage/stack-uses.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { findInInventory } from '../../state/inventory.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { awaitsData } from './describe-vanished.ts';
import { formatFiles } from './inspect-location.ts';

/** Where the suggested command shows the file system beneath the disk. */
const VIEW = '/run/windlass-beneath';

type Covered = CoveredMount & { readonly service: string };

function listCovered(desired: Desired, index: ObservedIndex): readonly Covered[] {
  const containers = index.observed.containers.filter(({ coveredMounts }) => coveredMounts);
  if (containers.length === 0) return [];
  return listObservedUses(desired, index).flatMap((use) =>
    (containers.find(({ id }) => id === use.container)?.coveredMounts ?? [])
      .filter((mount) => cleanPath(mount.target) === use.target)
      .map((mount) => ({ ...mount, service: use.service, files: isExpendable(desired, use) ? [] : mount.files })),
  );
}

const mayHaveFiles = ({ files }: Covered): boolean => files === null || files.length > 0;

const describeStart = ({ service, path, coveredAt }: Covered): string =>
  `${service} started before ${coveredAt} was mounted, and uses the folder ${path} beneath that mount`;

const describeAccess = ({ path, beneath }: Covered): string =>
  `to reach the files, run \`mkdir -p ${VIEW} && mount --bind ${quoteWord(beneath)} ${VIEW}\` as root, and look in ${join(VIEW, relative(beneath, path))}`;

/** Returns why the stack is not Ready, or null if its containers have their disks. */
export function describeCovered({ name, resolved, index }: EvaluatedStack): string | null {
  const messages = [...new Set(listCovered(resolved.desired, index).map(describeStart))];
  if (messages.length === 0) return null;
  return `${messages.join('; ')}; to start it on the disk, run \`windlass stack stop ${name}\` and \`windlass stack start ${name}\``;
}

/** The rule of the start check. It names no file, because an acceptance must hold while the service goes on writing. */
export async function listCoveredWrites(_deps: Dependencies, evaluated: EvaluatedStack): Promise<readonly Stake[]> {
  const { stack, resolved, index, diff } = evaluated;
  if (!awaitsData(stack)) return [];
  const due = listCovered(resolved.desired, index).filter(
    (covered) => mayHaveFiles(covered) && diff.changes.some(({ service }) => service === covered.service),
  );
  return [...Map.groupBy(due, describeStart)].map(([start, [covered]]) => ({
    code: 'DATA_LEFT_BEHIND',
    services: [covered!.service],
    message: `${start}, so a new start would hide ${covered!.files ? 'what it has' : 'whatever it may have'} written there`,
    cure: `${describeAccess(covered!)}; once they are moved away, ${covered!.service} starts on the disk`,
    acceptedBy: 'without-data',
  }));
}

/** Keeps naming the files after the container has gone. Call this with each status, and before a container stops. */
export function recordCoveredData(deps: Dependencies, name: string, index: ObservedIndex): void {
  if (!index.observed.containers.some(({ coveredMounts }) => coveredMounts)) return;
  const desired = findInInventory(deps, name)?.desired;
  if (!desired || desired.sandbox) return;
  const { coveredData } = deps.state.stack;
  const seen = listCovered(desired, index).map((covered) => ({ covered, notice: toNotice(deps, desired, covered) }));
  if (seen.length === 0) return;
  const before = coveredData.get(name) ?? [];
  const written = seen.filter(({ covered }) => mayHaveFiles(covered)).map(({ notice }) => notice);
  // A reader's view says nothing about the files, so only the service that wrote them shows that they are gone.
  const isMovedAway = (old: LeftBehind): boolean =>
    !written.some((notice) => isSameData(notice, old)) &&
    seen.some(({ notice }) => notice.service === old.service && isSameData(notice, old));
  const after = before.filter((old) => !isMovedAway(old));
  for (const notice of written) {
    if (after.some((old) => isSameData(notice, old))) continue;
    after.push(notice);
    const { message, revision } = notice;
    publishEvent(deps, { stack: name, level: 'warning', reason: 'VolumeLeft', message, revision });
  }
  if (JSON.stringify(after) !== JSON.stringify(before)) coveredData.put(name, after);
}

function toNotice(deps: Dependencies, { stack, revision }: Desired, covered: Covered): LeftBehind {
  const { service, target, path, coveredAt, files } = covered;
  const what = files ? `has written ${formatFiles(files)}` : 'may have written';
  const message = `${service} ${what} to ${path} before ${coveredAt} was mounted over it; ${describeAccess(covered)}`;
  return {
    kind: 'replaced',
    service,
    target,
    location: { kind: 'path', node: getNodeName(stack), path },
    replacement: null,
    except: [],
    message: deps.redact(oneLine(message)),
    isUnplanned: false,
    revision,
    sinceMs: deps.clock.nowMs(),
  };
}
