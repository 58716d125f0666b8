// Works out what a move or clone does with each mount of its source. Approvers read the result, and the request waits
// on its obstacles. It changes nothing.

import { dirname, join } from 'node:path';
import { isStoredOutsideDocker } from '../../../core/archive/archived-volumes.ts';
import { formatRestoreCaveat } from '../../../core/archive/caveats.ts';
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import type { ComposeProject } from '../../../core/compose/project.ts';
import type { ObservedIndex } from '../../../core/diff/observed-index.ts';
import { isWithin } from '../../../core/paths.ts';
import { formatSourceGlob, matchesAnyGlob } from '../../../core/spec/backup-selection.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { formatStackId, getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import { type Carried, compareStorage } from '../../../core/storage/compare-storage.ts';
import {
  contains,
  formatLocation,
  isHostResource,
  isSameLocation,
  type Location,
} from '../../../core/storage/location.ts';
import { listModelUses, type Use } from '../../../core/storage/uses.ts';
import type { DataLocation as StoredData } from '../../../ports/data-mover.ts';
import { resolveBackupSettings } from '../../archive/backup-settings.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { readLastManifest } from '../../backup/blob-writer.ts';
import { type DataLocation, escapeTarGlob } from '../../backup/capture/data-location.ts';
import { type CapturePlan, planCapture } from '../../backup/capture/plan-capture.ts';
import { findHostnameData } from '../../backup/hostname-caveats.ts';
import { listOtherUses, locateMountSource } from '../../backup/other-users.ts';
import type { OperationContext } from '../../context.ts';
import { loadDeployedSubject } from '../../hooks/load-revision.ts';
import { isActiveContainer } from '../../lifecycle/running-containers.ts';
import { getStacksDir, getTreeDir } from '../../stack-paths.ts';
import { checkStorage } from '../../storage/check-storage.ts';
import { holdsData, inspectLocation } from '../../storage/inspect-location.ts';
import { describeSharedData } from '../plan/shared-data.ts';

/** What the target gets from an archive that already exists. */
export interface ArchivedData {
  readonly payloads: readonly Pick<PayloadRecord, 'kind' | 'name' | 'exclude'>[];
  /** The target's resolved model, once its restore is planned. */
  readonly model?: ComposeProject;
}

export interface Transfer {
  readonly operation: 'clone' | 'move';
  readonly target: string;
  /** The data that the request agrees to leave behind. */
  readonly leave?: readonly string[] | undefined;
  readonly archived?: ArchivedData | undefined;
}

export interface TransferStorage {
  /** What happens to each volume, folder and file. */
  readonly lines: readonly string[];
  /** Why the request must not run, each with its cure. */
  readonly obstacles: readonly string[];
  /** The volume names and paths that the archive of a move must not hold. */
  readonly skipped: readonly string[];
}

interface Survey extends Transfer {
  readonly stack: string;
  readonly ctx: OperationContext;
  readonly targetCtx: OperationContext;
  readonly index: ObservedIndex;
  readonly targetIndex: ObservedIndex;
  readonly capture: CapturePlan;
  readonly signal: AbortSignal;
}

/** One volume, folder or file, and where the target will look for it. */
interface Route extends Carried {
  readonly data: DataLocation;
  readonly uses: readonly Use[];
  /** The name of this data in the request's `leave` list, which is the same as in the backup settings. */
  readonly name: string;
  /** The target mounts the same path, external volume or device, on whichever node it runs. */
  readonly isAbsolute: boolean;
  /** The payload that brings the data to the target's location `to`, if the archive has one. */
  readonly payload: ArchivedData['payloads'][number] | undefined;
}

interface Fate {
  readonly lines?: readonly string[];
  readonly obstacles?: readonly string[];
}

export async function checkTransfer(
  parent: OperationContext,
  applied: Applied,
  transfer: Transfer,
  signal: AbortSignal,
): Promise<TransferStorage> {
  const { stack } = applied;
  const [ctx, targetCtx] = [parent.forStack(stack), parent.forStack(transfer.target)];
  const subject = await loadDeployedSubject(ctx, applied, signal);
  const settings = await resolveBackupSettings(ctx, subject.stack, transfer.operation === 'move');
  const capture = await planCapture(ctx, subject, settings, 'backup', signal);
  const index = await ctx.observer.observe('known');
  const targetIndex = targetCtx.node.name === ctx.node.name ? index : await targetCtx.observer.observe('known');
  const survey: Survey = { ...transfer, stack, ctx, targetCtx, index, targetIndex, capture, signal };
  const routes = capture.locations.filter(isData).map((data) => planRoute(survey, data));
  const carried = routes.filter(({ payload }) => payload);
  const isCarried = ({ data, from, payload }: Route): boolean =>
    payload !== undefined ||
    (data.verdict?.reason === 'in-folder' && carried.some((outer) => contains(outer.from, from)));
  const fates: Fate[] = [];
  for (const route of routes)
    if (route.payload) fates.push(await checkCarried(survey, route, routes));
    else if (!isCarried(route)) fates.push(await checkUncarried(survey, route, carried));
  const names = routes.flatMap(({ name, payload }) => (payload?.exclude ?? []).map((glob) => `${name}/${glob}`));
  const unknown = (transfer.leave ?? [])
    .filter((entry) => !names.some((name) => isNamed({ ...survey, leave: [entry] }, name)))
    .filter((entry) => !routes.some((route) => isLeft({ ...survey, leave: [entry] }, route.data)))
    .map((entry) => `\`${entry}\` in \`leave\` matches no data of ${stack}: create a new request without it`);
  return {
    lines: [...fates.flatMap(({ lines = [] }) => lines), ...(await describeLiveCaveats(survey, applied))],
    obstacles: [...fates.flatMap(({ obstacles = [] }) => obstacles), ...unknown],
    skipped: routes.filter((route) => !isCarried(route)).map(({ data }) => data.source),
  };
}

/**
 * Describes what the archive that the transfer is going to take will not bring back. Only a clone dumps databases, and
 * the last backup tells what their dumps lack.
 */
async function describeLiveCaveats(
  { ctx, stack, operation, archived, capture, signal }: Survey,
  { desired }: Applied,
): Promise<readonly string[]> {
  if (archived || desired.swarm) return [];
  const last = operation === 'clone' ? await readLastManifest(ctx.deps, stack) : null;
  return [
    ...(await findHostnameData(ctx, { desired, sources: capture.captured, signal })).caveats,
    ...(last?.caveats ?? []).filter(({ kind }) => kind === 'subscription'),
  ].map(formatRestoreCaveat);
}

/**
 * Whether a move or clone has to account for the mount. Encrypted files are left out, because they travel with the
 * project's files. So are logs, sockets and devices that are not backed up, because each host has its own.
 */
const isData = ({ source, verdict, capture }: DataLocation): boolean =>
  verdict !== null && verdict.reason !== 'encrypted' && (capture !== undefined || !isHostResource(source));

/** A name that contains a secret value is suggested in its redacted form, so that form counts too. */
const isNamed = ({ ctx, leave = [] }: Survey, name: string): boolean =>
  leave.includes(name) || leave.includes(ctx.deps.redact(name));

const isLeft = (survey: Survey, { location }: DataLocation): boolean =>
  isNamed(survey, formatSourceGlob(location)) || matchesAnyGlob(survey.leave ?? [], location);

function planRoute(survey: Survey, data: DataLocation): Route {
  const { ctx, index, targetIndex, target, operation, archived } = survey;
  const { type, source, location, mounts, capture } = data;
  const { stateDir } = ctx.deps.settings;
  const node = getNodeName(target);
  const from = locateMountSource(source, { node: ctx.node.name }, index);
  const facts = survey.capture.volumes.find(({ name }) => name === source)?.facts;
  const device = from.kind === 'volume' ? (from.share ?? from.device) : undefined;
  const isDevice = device !== undefined && !isWithin(device, getStacksDir(stateDir));
  const isAbsolute = type === 'host-path' || type === 'external-volume' || isDevice;
  // The stack's own data gets a new place, whose exact name does not matter here.
  const own: Location =
    from.kind === 'path'
      ? { kind: 'path', node, path: join(getTreeDir(stateDir, target), source) }
      : { kind: 'volume', node, name: `${getProjectName(target)}_${source}` };
  const to =
    type === 'external-volume'
      ? locateMountSource(source, { node }, targetIndex)
      : isAbsolute
        ? { ...from, node }
        : own;
  const payloads =
    archived?.payloads ?? (capture && !isLeft(survey, data) ? [{ ...capture.identity, exclude: capture.exclude }] : []);
  const { kind, name } = capture?.identity ?? location;
  // A restore would put the data of a device or share on the local disk, where the moved stack must not end up.
  const staysPut =
    operation === 'move' &&
    ((!archived && isSameLocation(from, to)) || (facts != null && isStoredOutsideDocker(facts)));
  return {
    data,
    from,
    to,
    isAbsolute,
    name: formatSourceGlob(location),
    uses: mounts.map(({ service, target, isWritable }) => ({ service, target, isWritable, location: from })),
    payload: staysPut ? undefined : payloads.find((payload) => payload.kind === kind && payload.name === name),
  };
}

const formatRoute = ({ from, name }: Route): string => {
  const place = formatLocation(from);
  return place.includes(name) ? place : `${name} (${place})`;
};

const suggestLeave = (name: string): string => `create a new request with --leave '${name}'`;

async function checkCarried(survey: Survey, route: Route, routes: readonly Route[]): Promise<Fate> {
  const { stack, target, operation } = survey;
  const { name, from, payload } = route;
  const subject = formatRoute(route);
  // An excluded mount inside the folder is a route of its own.
  const isMount = (glob: string): boolean =>
    routes.some(({ data }) => escapeTarGlob(data.source) === `${escapeTarGlob(route.data.source)}/${glob}`);
  const globs = (payload?.exclude ?? []).filter((glob) => !isMount(glob));
  if (operation === 'clone')
    return { lines: [`${subject} is copied${globs.length > 0 ? `, without ${globs.join(', ')}` : ''}`] };
  const lines = [`${subject} is moved`];
  const obstacles: string[] = [];
  for (const glob of globs) {
    if (!(await hasExcludedData(survey, route, glob))) continue;
    const entry = `${name}/${glob}`;
    if (isNamed(survey, entry) || isLeft(survey, route.data))
      lines.push(`${glob} in ${subject} is LEFT BEHIND, as the request says`);
    else
      obstacles.push(
        `${glob} in ${subject} would be left behind: remove it from \`backup.exclude\`, or ${suggestLeave(entry)}`,
      );
  }
  const sharers = isLeft(survey, route.data) ? [] : listSharers(survey, route);
  if (sharers.length > 0)
    obstacles.push(
      `${subject} is shared with ${sharers.join(', ')}, and ${target} would get a copy of its own: remove the other mount, back the stacks up as a group and recover them together, or ${suggestLeave(name)}`,
    );
  // The restore's own plan checks the destination once the archive exists.
  if (route.isAbsolute && !survey.archived && (await isTaken(survey, route)))
    obstacles.push(
      `${formatLocation(from)} already holds data on node ${getNodeName(target)}: move it away, or to use it in place of the data of ${stack}, ${suggestLeave(name)}`,
    );
  return { lines, obstacles };
}

async function hasExcludedData({ ctx, signal }: Survey, { data }: Route, glob: string): Promise<boolean> {
  const { payloads } = requireArchiveTools(ctx.deps);
  // What cannot be read counts as data.
  return payloads.findMatch(data.capture?.source ?? toStoredData(data.source), glob, signal).catch(() => true);
}

const toStoredData = (source: string): StoredData =>
  source.startsWith('/') ? { kind: 'folder', path: source, within: dirname(source) } : { kind: 'volume', name: source };

/** Names the other containers that would no longer see what the stack writes, or whose writes it would no longer see. */
function listSharers({ ctx, index, stack }: Survey, route: Route): readonly string[] {
  const node = ctx.node.name;
  const others = listOtherUses(
    { ctx, index, host: { node } },
    (container) =>
      container.project !== getProjectName(stack) &&
      (isActiveContainer(container) ||
        (!container.oneOff && ctx.deps.store.applied(formatStackId(container.project, node)) !== null)),
  );
  const writers = compareStorage([], [], [route], others).map(({ use }) => use);
  const isWritten = route.uses.some(({ isWritable }) => isWritable);
  const readers = others.filter(({ location }) => isWritten && contains(route.from, location));
  return [...new Set([...writers, ...readers].map(({ service }) => service))];
}

async function isTaken({ targetCtx, targetIndex, signal }: Survey, { data: { source }, to }: Route): Promise<boolean> {
  if (to.kind === 'volume' && !targetIndex.volumes.has(source)) return false;
  const contents = await requireArchiveTools(targetCtx.deps).payloads.findContents(toStoredData(source), signal);
  return contents !== 'missing' && contents !== 'empty';
}

async function checkUncarried(survey: Survey, route: Route, carried: readonly Route[]): Promise<Fate> {
  const { ctx, targetCtx, targetIndex, stack, target, operation, archived } = survey;
  const { data, from, to, uses, name, isAbsolute } = route;
  const subject = formatRoute(route);
  const node = getNodeName(target);
  if (data.type === 'external-volume' && uses.length > 0 && !targetIndex.volumes.has(data.source))
    return { obstacles: [`the external ${subject} is missing on node ${node}: create it there, or ${getCure(route)}`] };
  const isWritten = uses.some(({ isWritable }) => isWritable);
  const after =
    archived?.model === undefined
      ? uses.map((use) => ({ ...use, location: to }))
      : listModelUses(archived.model, { node, index: targetIndex });
  const isKept = isAbsolute && after.some(({ location }) => contains(location, from));
  if (isKept && operation === 'clone' && isWritten && isRunning(survey))
    return { obstacles: [describeSecondWriter(survey, route)] };
  if (isKept) return { lines: [`${subject} stays in place, and ${target} mounts it`] };
  const [finding] = await checkStorage({
    stack,
    before: uses,
    after: [],
    // Ignore the archived folders above this mount. They lack its data, which is why the mount has a route of its own.
    carried: carried.filter((other) => !contains(other.from, from)),
    isRelevant: () => true,
    locate: () => ctx.deps,
  });
  if (!finding) return {};
  if (!isWritten && isAbsolute && holdsData(await inspectLocation(targetCtx.deps, to, { stack: target })))
    return { lines: [`${subject} is read-only and stays behind: ${target} reads the one on node ${node}`] };
  if (operation === 'clone') return { lines: [`${subject} is not in the backup, so it is not copied`] };
  if (isLeft(survey, route.data)) return { lines: [`${subject} is LEFT BEHIND, as the request says`] };
  return { obstacles: [`${subject} would be left behind: ${getCure(route)}, or ${suggestLeave(name)}`] };
}

const listRunning = ({ index, stack }: Survey) =>
  (index.containers.get(getProjectName(stack)) ?? []).filter(isActiveContainer);

const isRunning = (survey: Survey): boolean => listRunning(survey).length > 0;

function describeSecondWriter(survey: Survey, { from, uses }: Route): string {
  const running = listRunning(survey);
  const user = running.find(({ service }) => uses.some((use) => use.service === service)) ?? running[0];
  return describeSharedData(formatLocation(from), user?.name ?? survey.stack, survey.stack);
}

function getCure({ data: { verdict, inclusion } }: Route): string {
  if (verdict?.status === 'excluded') return 'remove it from `backup.volumes.exclude`';
  return inclusion ?? 'copy its data to the new place yourself';
}
