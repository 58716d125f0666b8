// Tells the changes of storage after which a service goes on without its data from those that only give data up, such as
// removing the service. Without `onDataLeft`, only the former are held.

import { listDatabases } from '../../core/databases/declared.ts';
import { getImageName } from '../../core/images/image-name.ts';
import { isWithin } from '../../core/paths.ts';
import { isDispensable, isServerStorage } from '../../core/protect/classify.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import { hasSameValue, listFieldPaths, readMaskedFields } from '../../core/state/service-fields.ts';
import { classifyMount, describePlace, isExpendable } from '../../core/storage/expendable.ts';
import { contains, formatLocation, getHostPath, isAnonymous, isSameLocation } from '../../core/storage/location.ts';
import type { Contents, DataFinding, DeployReview } from '../../core/storage/review.ts';
import { listDefinedUses } from '../../core/storage/stack-uses.ts';
import type { Use } from '../../core/storage/uses.ts';
import { findNextServer } from '../databases/version-change.ts';
import type { Dependencies } from '../dependencies.ts';
import { trackedBelow } from '../overlay/paths.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';
import { holdsData, inspectLocation } from '../storage/inspect-location.ts';
import { createLocator } from '../storage/swarm-nodes.ts';
import { findMissedFiles, findMissedFolder, type MissedData, mayConfigure } from './moved-database.ts';

/** The settings that can tell a program where its data is. */
const PROGRAM_FIELD = /^(?:image|build|command|entrypoint|environment|working_dir|user|configs)(?:\.|$)/;

const DATA_DIRECTORY = 'environment.PGDATA';

/** The deployed version still knows the services and volumes that the change removes. */
const getDeployed = ({ applied, resolved }: EvaluatedStack) => applied?.desired ?? resolved.desired;

const findService = ({ services }: ReturnType<typeof getDeployed>, service: string): DesiredService | undefined =>
  services.find(({ name }) => name === service);

const inspect = async (deps: Dependencies, { name, index }: EvaluatedStack, { location }: Pick<Use, 'location'>) =>
  inspectLocation(await createLocator(deps, index)(location), location, { stack: name, guessesInPreview: true });

/** Returns the service that would go on without the data of the finding, or null if there is none. */
export async function findDeprivedService(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  { uses, after }: DeployReview,
  { use, replacement }: DataFinding,
): Promise<string | null> {
  const deployed = getDeployed(evaluated);
  const kind = classifyMount(deployed, use);
  const service = findSuccessor(evaluated, use, replacement?.service);
  if (kind === 'expendable' || service === null) return null;
  const mounts = after.filter((other) => other.service === service);
  if (await isConvertedByImage(deps, evaluated, use, mounts)) return null;
  if (replacement?.service === service) {
    const mount = mounts.find(({ target }) => target === use.target);
    if (mount && isSuppliedByGit(deps, evaluated, mount)) return null;
    // A library or a folder of other programs is often exchanged for another that has content.
    return isDispensable(kind) && holdsData(await inspect(deps, evaluated, replacement)) ? null : service;
  }
  if (isDispensable(kind)) return null;
  if (service !== use.service || isServerStorage(describePlace(deployed, use).uses[0]!)) return service;
  // A mount that is dropped while an empty one is added has been renamed along with its target.
  for (const mount of mounts) {
    const isKnown = uses.some(
      (old) => isSameLocation(old.location, mount.location) || (old.service === service && old.target === mount.target),
    );
    if (isKnown || !mount.isWritable || isExpendable(evaluated.resolved.desired, mount)) continue;
    if (listTracked(deps, evaluated, mount).length === 0 && !holdsData(await inspect(deps, evaluated, mount)))
      return service;
  }
  return null;
}

/**
 * A new image that upgrades a database also moves its files, as from PostgreSQL 17 to 18, if it looks for them in their
 * new mount. An image that has yet to be pulled or built passes, and the deploy checks again when it has the image.
 */
async function isConvertedByImage(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  use: Use,
  mounts: readonly Use[],
): Promise<boolean> {
  const database = listDatabases(evaluated.stack).find(({ service }) => service === use.service);
  const mount = mounts.find(({ location, isWritable }) => isWritable && contains(location, use.location));
  if (database?.upgrade !== 'image' || !mount || hasSameImage(evaluated, use)) return false;
  const server = await findNextServer(deps, evaluated, use.service);
  return !server || (isWithin(server.dataDirectory, mount.target) && !isWithin(server.dataDirectory, use.target));
}

/** A new service continues a removed one if it runs the same program, or takes the place of a database server. */
function findSuccessor(evaluated: EvaluatedStack, use: Use, sameTarget: string | undefined): string | null {
  const [deployed, { desired }] = [getDeployed(evaluated), evaluated.resolved];
  if (findService(desired, use.service)) return use.service;
  const old = findService(deployed, use.service);
  if (!old || (sameTarget && isServerStorage(describePlace(deployed, use).uses[0]!))) return sameTarget ?? null;
  const added = listNewNames(evaluated, use.service);
  return added.find((name) => name === sameTarget) ?? added[0] ?? null;
}

/** Lists the added services that run the same program as `service`, if the change removes that service. */
export function listNewNames(evaluated: EvaluatedStack, service: string): readonly string[] {
  const [deployed, { desired }] = [getDeployed(evaluated), evaluated.resolved];
  const old = findService(deployed, service);
  if (!old || findService(desired, service)) return [];
  const isSameProgram = ({ image, build }: DesiredService): boolean =>
    build && old.build ? build.context === old.build.context : getImageName(image) === getImageName(old.image);
  return desired.services.flatMap((added) =>
    !findService(deployed, added.name) && isSameProgram(added) ? added.name : [],
  );
}

function listTracked(
  { settings }: Dependencies,
  { name, stack }: EvaluatedStack,
  { location }: Use,
): readonly string[] {
  const path = pathWithin(getTreeDir(settings.stateDir, name), getHostPath(location) ?? '/');
  return path === null ? [] : trackedBelow(stack.files, path).map((file) => file.path.slice(path.length));
}

/** Whether git now has what the service reads there: a single file, or a folder that the service cannot write to. */
export const isSuppliedByGit = (deps: Dependencies, evaluated: EvaluatedStack, mount: Use): boolean =>
  listTracked(deps, evaluated, mount).some((path) => path === '' || !mount.isWritable);

export interface MovedTarget {
  readonly use: Use;
  readonly contents: Contents;
  readonly message: string;
  readonly cure: string;
}

/**
 * Lists the data that a service would no longer find at the path where its program looks. The storage stays mounted, so
 * the comparison of mounts has no finding for it.
 */
export async function listMovedTargets(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  review: DeployReview,
): Promise<readonly MovedTarget[]> {
  const moved: MovedTarget[] = [];
  const defined = listDefinedUses(evaluated.resolved.desired);
  for (const use of review.uses.filter(({ isWritable }) => isWritable)) {
    const { service, target, location } = use;
    const [old, next] = [getDeployed(evaluated), evaluated.resolved.desired].map((one) => findService(one, service));
    if (!old || !next) continue;
    const before = review.uses.filter((other) => other.service === service);
    // A named volume or folder that Compose only carries over to a `VOLUME` of the image ends with that container.
    const isLasting = (mount: Use): boolean =>
      !mount.container ||
      isAnonymous(mount.location) ||
      defined.some((one) => one.service === service && one.target === mount.target);
    const after = review.after.filter((other) => other.service === service && isLasting(other));
    const added = after.filter(
      (mount) => !before.some((one) => one.target === mount.target && isSameLocation(one.location, mount.location)),
    );
    if (added.length === 0 && hasSameValue(old, next, DATA_DIRECTORY)) continue;
    const mount = added.find((other) => isSameLocation(other.location, location));
    const isMoved = mount?.isWritable === true && isOwnData(deps, evaluated, review.uses, use);
    const isCovered = after.some((other) => isWithin(target, other.target) && other.target !== mount?.target);
    const isLeft = isMoved && !isCovered;
    // Only database servers are known to keep their files in one place. For other programs, a new image or setting may
    // explain any path.
    const mayBeMissed = isLeft && hasSameFiles(old, next) && !added.some((one) => one !== mount && mayConfigure(one));
    const missed: MissedData | null =
      isLeft && isSameProgram(evaluated, use)
        ? { cause: 'its image and settings stay the same' }
        : ((mayBeMissed ? await findMissedFolder(evaluated, use, mount) : null) ??
          (await findMissedFiles(deps, evaluated, use, {
            before,
            after,
            others: defined.filter((other) => other.service !== service),
            isMoved,
            hasSameImage: hasSameImage(evaluated, use),
            ownDirectory: readMaskedFields(old, DATA_DIRECTORY).find((value) => /^[/~]/.test(value)),
          })));
    if (missed === null) continue;
    const contents = await inspect(deps, evaluated, use);
    const fate = mount ? `moves from ${target} to ${mount.target}` : 'stays mounted';
    const message = `${formatLocation(location)} with the data of ${service} ${fate}, but ${missed.cause}`;
    const cure = missed.cure ?? `mount it at ${target} again, or tell ${service} the new path`;
    if (holdsData(contents) && !moved.some((other) => other.message === message))
      moved.push({ use, contents, message, cure });
  }
  return moved;
}

/** Files that someone else may have put there do not show that the service has ever used the old path. */
function isOwnData({ settings }: Dependencies, evaluated: EvaluatedStack, uses: readonly Use[], use: Use): boolean {
  const kind = classifyMount(getDeployed(evaluated), use);
  if (kind === 'expendable' || isDispensable(kind)) return false;
  if (kind === 'database') return true;
  const path = getHostPath(use.location);
  const isShared = uses.some(
    (other) => other.service !== use.service && other.isWritable && contains(use.location, other.location),
  );
  return !isShared && (path === null || isWithin(path, getTreeDir(settings.stateDir, evaluated.name)));
}

function hasSameImage({ applied, resolved, images }: EvaluatedStack, { service }: Use): boolean {
  const [before, after] = [applied && findService(applied.desired, service), findService(resolved.desired, service)];
  return !images.updates[service] && before?.image === after?.image && before?.build?.digest === after?.build?.digest;
}

function isSameProgram(evaluated: EvaluatedStack, use: Use): boolean {
  const { applied, resolved } = evaluated;
  const [before, after] = [applied?.desired, resolved.desired].map((one) => one && findService(one, use.service));
  if (!before || !after || !hasSameImage(evaluated, use)) return false;
  return hasSameFields(before, after, PROGRAM_FIELD);
}

/** Whether at most the tag of the image differs among the files that the service reads. */
const hasSameFiles = (before: DesiredService, after: DesiredService): boolean =>
  getImageName(before.image) === getImageName(after.image) &&
  before.build?.digest === after.build?.digest &&
  hasSameFields(before, after, /^configs\./);

/** The mounted files from git count too. */
function hasSameFields(before: DesiredService, after: DesiredService, pattern: RegExp): boolean {
  const paths = [...listFieldPaths(before), ...listFieldPaths(after)].filter((path) => pattern.test(path));
  return (
    paths.every((path) => hasSameValue(before, after, path) !== false) &&
    after.mounts.every(({ digest }) => before.mounts.some((old) => old.digest === digest))
  );
}
