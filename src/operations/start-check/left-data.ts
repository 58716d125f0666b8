// The rule for a change that would delete data or leave it unmounted.

import { join, relative } from 'node:path';
import { ignoreCodes } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import { getHostPath, isAnonymous } from '../../core/storage/location.ts';
import { DELETION_CURE, describeDeletion, isSameData } from '../../core/storage/record.ts';
import type { Contents, DataFinding, StorageReview } from '../../core/storage/review.ts';
import { listUsesToUpgrade } from '../databases/version-change.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';
import { formatFiles, holdsData } from '../storage/inspect-location.ts';
import { getReplacementState, isInOverlay, toLeftBehind } from '../storage/review-deploy.ts';
import { isTakenOver, listUnadoptedData } from '../storage/takeover.ts';
import { findDeprivedService, listMovedTargets } from './empty-start.ts';

const LEFT_CURE = 'mount the data as before in git, or stop the stack and move it or copy it with `cp -a`';

export async function listLeftData(deps: Dependencies, evaluated: EvaluatedStack): Promise<readonly Stake[]> {
  const { name, stack, storage, allowedLoss } = evaluated;
  if (!storage) return [];
  const { findings, doubts, isConfirmed } = storage;
  const deleted = findings.filter(
    ({ kind, contents }) => kind === 'deleted' && holdsData(contents) && stack.onDataLeft !== 'allow',
  );
  // Skip the data that an earlier attempt was already allowed to leave behind.
  const named = deps.state.stack.storage.get(name)?.leftBehind ?? [];
  const onDisk = findings.filter(({ kind, use }) => kind !== 'deleted' && !named.some((old) => isSameData(old, use)));
  const takenOver = onDisk.filter((finding) => isTakenOver(deps, evaluated, finding));
  const own = onDisk.filter((finding) => !takenOver.includes(finding) && holdsData(finding.contents));
  const stranded = own.filter((finding) => isStranded(evaluated, finding, isConfirmed && !allowedLoss));
  const left = own.filter((finding) => !stranded.includes(finding));
  const stakes = [
    ...deleted.map(toDeletionStake),
    ...(await listUnadoptedData(deps, evaluated, takenOver)),
    ...stranded.map((finding) => toStrandedStake(deps, evaluated, finding)),
    ...(await listBySetting(deps, evaluated, storage, left)),
  ];
  const last = stakes.at(-1);
  if (!last || doubts.length === 0) return stakes;
  const message = [last.message, ...doubts].join('; ');
  return stakes.with(-1, { ...last, message, data: { ...last.data, isCopyRefused: true } });
}

const toDeletionStake = ({ use, contents }: DataFinding): Stake => ({
  code: 'DATA_DELETED',
  services: [use.service],
  message: `Swarm would delete ${describeDeletion(use)} with its task`,
  cure: `copy what you need out of the task; ${DELETION_CURE}`,
  acceptedBy: 'without-data',
  endsByEdit: contents.state === 'filled',
});

/** Lists the stakes that `onDataLeft` decides about. */
async function listBySetting(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  storage: StorageReview,
  findings: readonly DataFinding[],
): Promise<readonly Stake[]> {
  const { stack, diff, allowedLoss } = evaluated;
  const { onDataLeft } = stack;
  // A heal, a revert and a rollback return to storage that git declared before.
  if (onDataLeft === 'warn' || onDataLeft === 'allow' || diff.situation === 'drift' || allowedLoss === 'on-disk')
    return [];
  const toStake = (services: readonly string[], { state }: Contents, message: string, cure: string): Stake => ({
    code: 'DATA_LEFT_BEHIND',
    services,
    message,
    cure,
    acceptedBy: 'without-data',
    endsByEdit: state === 'filled' || onDataLeft === 'refuse',
  });
  const stakes = (await listMovedTargets(deps, evaluated, storage)).map(({ use, contents, message, cure }) =>
    toStake([use.service], contents, message, cure),
  );
  // An upgrade brings the files of a database along before the deploy.
  const carried =
    findings.length > 0 && !storage.isConfirmed
      ? await listUsesToUpgrade(deps, evaluated, storage.uses).catch(ignoreCodes('NOT_PREVIEWED'))
      : null;
  for (const finding of findings.filter(({ use }) => !carried?.some((other) => isSameData(other, use)))) {
    const { use, contents, replacement } = finding;
    const { message } = toLeftBehind(deps, evaluated, finding, getReplacementState(evaluated, finding));
    const deprived = await findDeprivedService(deps, evaluated, storage, finding);
    const fate = replacement ? '' : `; ${deprived} would start without it`;
    if (deprived !== null)
      stakes.push(toStake([use.service, deprived], contents, message + fate, suggestCure(evaluated, finding)));
    else if (onDataLeft === 'refuse')
      stakes.push(toStake([use.service], contents, message, `${LEFT_CURE}, or remove \`onDataLeft: refuse\``));
  }
  return stakes;
}

/** A volume that only has a new key needs one line. */
function suggestCure({ resolved, index }: EvaluatedStack, { use: { location }, replacement }: DataFinding): string {
  const to = replacement?.location;
  const renamed = resolved.desired.volumes.find(({ name }) => to?.kind === 'volume' && name === to.name);
  if (
    !renamed ||
    location.kind !== 'volume' ||
    isAnonymous(location) ||
    location.subpath ||
    index.volumes.has(renamed.name)
  )
    return LEFT_CURE;
  return `add \`name: ${location.name}\` to the volume ${renamed.key} in the Compose file, or stop the stack and copy the data with \`cp -a\``;
}

/** When a stack's folder moves in git, its data in the overlay or the project folder stays at the old path. */
function isStranded(evaluated: EvaluatedStack, { use }: DataFinding, isDeploying: boolean): boolean {
  const [from, to] = [evaluated.applied?.desired.projectDir, evaluated.resolved.desired.projectDir];
  const path = getHostPath(use.location);
  if (from === undefined || from === to || path === null) return false;
  // `checkStrandedData` has checked the project folder, but assumed that data copied by hand was complete.
  return isInOverlay(evaluated, use) || (isDeploying && isWithin(path, from) && !isWithin(path, to));
}

function toStrandedStake({ settings }: Dependencies, evaluated: EvaluatedStack, { use, contents }: DataFinding): Stake {
  const { name, applied, resolved } = evaluated;
  const tree = getTreeDir(settings.stateDir, name);
  const root = (isInOverlay(evaluated, use) && applied?.desired.overlay?.directory) || tree;
  const locate = (projectDir = ''): string => join(root, pathWithin(tree, projectDir) ?? '');
  const from = getHostPath(use.location) ?? '';
  const to = join(locate(resolved.desired.projectDir), relative(locate(applied?.desired.projectDir), from));
  return {
    code: 'DATA_LEFT_BEHIND',
    services: [use.service],
    message: `the folder of ${name} moved, and ${formatFiles(contents.files) || 'its data'} would stay behind in ${from}; the new location is ${to}`,
    cure: 'revert the commit, or stop the stack and then move the data',
    acceptedBy: 'without-data',
    endsByEdit: true,
    data: { from, to, left: contents.files },
  };
}
