// Decides whether a deploy is refused because it would delete data or leave it unmounted. A commit states an intent, so
// by default the data that it leaves on disk only causes a warning.
import { join, relative } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { Location } from '../../core/storage/location.ts';
import { formatLocation, getHostPath } from '../../core/storage/location.ts';
import { isSameData, type LeftBehind } from '../../core/storage/record.ts';
import type { Use } from '../../core/storage/uses.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';
import type { DataFinding } from './check-storage.ts';
import type { Confirmation } from './copied-data.ts';
import { reviewCopies } from './copied-data.ts';
import { formatFiles, holdsData } from './inspect-location.ts';
import { type DeployReview, getReplacementState, isInOverlay, reviewDeploy, toLeftBehind } from './review-deploy.ts';
import { isTakenOver, refuseTakeover } from './takeover.ts';

export interface DeployVerdict extends DeployReview {
  /** The findings whose locations hold data. */
  readonly leftBehind: readonly LeftBehind[];
  /** The data that has a copy where its service will look for it. It is not among the findings. */
  readonly copied: readonly Location[];
  readonly fault: Fault | null;
}

interface CheckOptions {
  /** Set only by the deploy itself, which must confirm that copied data equals its original. */
  readonly confirmation?: Confirmation;
  /** Selects the data that another operation brings along before the deploy. `onDataLeft` does not refuse that. */
  readonly listCarried?: (uses: readonly Use[]) => Promise<readonly Use[] | null>;
}

export async function checkDeploy(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  options: CheckOptions,
): Promise<DeployVerdict> {
  const { uses, findings } = await reviewDeploy(deps, evaluated);
  const { copied, unchecked, doubts } = await reviewCopies(deps, evaluated, findings, options.confirmation);
  const review = { uses, findings: findings.filter((finding) => !copied.includes(finding)) };
  const leftBehind = review.findings
    .filter(({ contents }) => holdsData(contents))
    .map((finding) => toLeftBehind(deps, evaluated, finding, getReplacementState(evaluated, finding)));
  const isAllowed = review.findings.length === 0 || evaluated.allowedLoss === 'any';
  const refusal = isAllowed ? null : await findRefusal(deps, evaluated, review, leftBehind, options);
  const fault =
    refusal && doubts.length > 0
      ? new Fault(refusal.code, [refusal.message, ...doubts].join('; '), {
          data: { ...refusal.data, isCopyRefused: true },
        })
      : refusal;
  const remark = (data: LeftBehind, remarks: readonly string[]): LeftBehind => ({
    ...data,
    message: deps.redact([data.message, ...remarks].join('; ')),
  });
  const named = [
    ...leftBehind.map((data) => remark(data, doubts)),
    ...unchecked.map((finding) =>
      remark(toLeftBehind(deps, evaluated, finding), ['only the deploy can tell whether that is a complete copy']),
    ),
  ];
  return { ...review, leftBehind: named, copied: copied.map(({ use }) => use.location), fault };
}

async function findRefusal(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  { uses, findings }: DeployReview,
  leftBehind: readonly LeftBehind[],
  { confirmation, listCarried }: CheckOptions,
): Promise<Fault | null> {
  const { name, stack, diff } = evaluated;
  const deleted = leftBehind.filter(({ kind }) => kind === 'deleted');
  if (deleted.length > 0 && stack.onDataLeft !== 'allow')
    return createDeletionFault(name, deleted, `windlass apply ${name} --without-data`);
  // Skip the data that an earlier attempt was already allowed to leave behind.
  const named = deps.state.stack.storage.get(name)?.leftBehind ?? [];
  const isNew = (data: Parameters<typeof isSameData>[0]): boolean => !named.some((entry) => isSameData(entry, data));
  const onDisk = findings.filter(({ kind, use }) => kind !== 'deleted' && isNew(use));
  const takenOver = onDisk.filter((finding) => isTakenOver(deps, evaluated, finding));
  const fault =
    (await refuseTakeover(deps, evaluated, takenOver)) ??
    refuseMovedFolder(deps, evaluated, onDisk, confirmation !== undefined && !evaluated.allowedLoss);
  if (fault) return fault;
  // A heal, a revert and a rollback return to storage that git declared before.
  if (stack.onDataLeft !== 'refuse' || diff.situation === 'drift' || evaluated.allowedLoss) return null;
  const carried = await listCarried?.(uses);
  const messages = leftBehind
    .filter((entry) => entry.kind !== 'deleted' && isNew(entry) && !carried?.some((use) => isSameData(use, entry)))
    .map(({ message }) => message);
  if (messages.length === 0) return null;
  return new Fault('DATA_LEFT_BEHIND', `stack ${name} has \`onDataLeft: refuse\`, and ${messages.join('; ')}`, {
    data: {
      stack: name,
      cure: `mount the data again in git, or stop the stack and move it or copy it with \`cp -a\`; to deploy without it, set \`onDataLeft: warn\` in stack.yaml or run \`windlass apply ${name} --without-data\``,
    },
  });
}

/** Creates the DATA_DELETED error. Its help suggests `command`, with which the operator deletes the data on purpose. */
export function createDeletionFault(
  stack: string,
  deleted: readonly Pick<LeftBehind, 'service' | 'target' | 'location'>[],
  command: string,
): Fault {
  const volumes = deleted.map(
    ({ service, target, location }) => `${formatLocation(location)} (${target} of ${service})`,
  );
  return new Fault('DATA_DELETED', `Swarm would delete data of stack ${stack} with its tasks: ${volumes.join(', ')}`, {
    data: {
      stack,
      cure: `copy what you need out of the task, then run \`${command}\`; from then on, mount a named volume there, or set \`onDataLeft: allow\` if the data is disposable`,
    },
  });
}

/** When a stack's folder moves in git, its data in the overlay or the project folder stays at the old path. */
function refuseMovedFolder(
  { settings }: Dependencies,
  evaluated: EvaluatedStack,
  findings: readonly DataFinding[],
  isDeploying: boolean,
): Fault | null {
  const { name, applied, resolved } = evaluated;
  if (!applied || applied.desired.projectDir === resolved.desired.projectDir) return null;
  const tree = getTreeDir(settings.stateDir, name);
  // `checkStrandedData` has checked the project folder, but assumed that data copied by hand was complete.
  const isUnconfirmed = ({ location }: Use): boolean =>
    isDeploying &&
    isWithin(getHostPath(location) ?? '', applied.desired.projectDir) &&
    !isWithin(getHostPath(location) ?? '', resolved.desired.projectDir);
  const finding = findings.find(
    ({ use, contents }) => (isInOverlay(evaluated, use) || isUnconfirmed(use)) && holdsData(contents),
  );
  const from = finding && getHostPath(finding.use.location);
  if (!finding || !from) return null;
  const root = (isInOverlay(evaluated, finding.use) && applied.desired.overlay?.directory) || tree;
  const locate = (projectDir: string): string => join(root, pathWithin(tree, projectDir) ?? '');
  const to = join(locate(resolved.desired.projectDir), relative(locate(applied.desired.projectDir), from));
  const left = finding.contents.files;
  return new Fault(
    'DATA_LEFT_BEHIND',
    `the folder of ${name} moved, and ${formatFiles(left) || 'its data'} would stay behind in ${from}; the new location is ${to}`,
    { data: { stack: name, from, to, left } },
  );
}
