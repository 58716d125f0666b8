// Left behind: data that a deploy would take from a service without destroying it, because the service would look for it in another place,
// or with another password. Reads only: moving data is for a person.
import { projectContainers } from '../core/diff/diff.ts';
import { asFault, Fault } from '../core/fault.ts';
import { declaredMounts } from '../core/render/mount-targets.ts';
import { formatUnset } from '../core/state/desired.ts';
import { filesInPlace, generationOf } from './archive/generations.ts';
import type { House } from './house.ts';
import { treeDirOf } from './resolve.ts';
import type { Judged } from './survey.ts';

const LEFT_SHOWN = 5;

const shown = (left: readonly string[]): string => `${left.join(', ')}${left.length < LEFT_SHOWN ? '' : ' and more'}`;

const isBelow = (path: string, folder: string): boolean => `${path}/`.startsWith(`${folder}/`);

/** Why the stack may not be deployed as it is judged; null when nothing would be left. Never throws: what cannot be looked at refuses too. */
export async function leftBehind(house: House, judged: Judged): Promise<Fault | null> {
  // What comes from an archive brings its data and its secrets along.
  if (judged.diff.changes.length === 0 || house.source.variant?.(judged.at.revision.commit)) return null;
  try {
    return ofLostSecrets(house, judged) ?? (await ofMovedFolder(house, judged)) ?? (await ofAdopted(house, judged));
  } catch (error) {
    return asFault(error, 'FILES_FAILED');
  }
}

/** A database keeps the password that it was made with, and its container may hold the last copy of that. */
function ofLostSecrets({ store }: House, { name, applied, attempt, resolved, index }: Judged): Fault | null {
  const { desired, unminted } = resolved;
  if (applied || attempt || unminted.length === 0) return null;
  const [older] = [
    ...projectContainers(index, desired.project).map((one) => `container ${one.name}`),
    ...desired.volumes
      .filter((one) => index.volumes.get(one.name)?.project === desired.project)
      // Left by an uninstall that is on record: its secrets stayed in the vault, so these are new ones.
      .filter((one) => store.value(`orphaned/${one.name}`) === undefined)
      .map((one) => `volume ${one.name}`),
  ];
  if (older === undefined) return null;
  const keys = unminted.map(({ key, scopes }) => `${key} of ${scopes[0] ?? 'fleet'}`);
  return new Fault(
    'VAULT_SECRET_LOST',
    `the ${older} is there already, but the vault does not hold ${keys.join(', ')}: a new value would not fit the data of ${name}`,
    { data: { stack: name, keys } },
  );
}

/** A folder that moved in git has another place here: what the service wrote beside the files of git does not come along by itself. */
async function ofMovedFolder(
  { files, settings, store }: House,
  { name, applied, resolved }: Judged,
): Promise<Fault | null> {
  const directory = treeDirOf(settings.stateDir, name);
  const [from, to] = [applied?.desired.projectDir ?? '', resolved.desired.projectDir];
  if (from === to || !isBelow(from, directory)) return null;
  const restored = Object.entries(generationOf(store, name)?.folders ?? {})
    .filter(([path]) => `${directory}/${path}`.startsWith(`${from}/`))
    .map(([, path]) => `${directory}/${path}`);
  for (const folder of [from, ...restored]) {
    const left = await files.others({ directory, written: store.written(name), folder, except: to, most: LEFT_SHOWN });
    if (left.length > 0)
      return new Fault(
        'DATA_LEFT_BEHIND',
        `the folder of ${name} moved, and ${shown(left)} would stay behind in ${folder}: the new place is ${to}`,
        { data: { stack: name, from: folder, to, left } },
      );
  }
  return null;
}

/** `./data` and `.env` of a project that was started in another folder lie there, and not below the state directory. */
async function ofAdopted(house: House, { name, stack, resolved, index, diff }: Judged): Promise<Fault | null> {
  const tree = treeDirOf(house.settings.stateDir, name);
  const adopted = projectContainers(index, resolved.desired.project).filter(
    ({ id, workingDir }) =>
      !isBelow(workingDir, tree) && diff.changes.some((change) => change.repair === 'recreate' && change.id === id),
  );
  if (adopted.length === 0) return null;
  const unset = formatUnset(resolved.desired);
  const dotenv = `${adopted[0]?.workingDir}/.env`;
  if (unset !== null && (await house.files.exists(dotenv)))
    return new Fault('DATA_NOT_ADOPTED', `${name} was started with ${dotenv}, and here there is ${unset}`, {
      data: {
        stack: name,
        cure: 'give each its value in `vars`, a secret as `ref+vault://KEY` after `windlass vault set KEY`; "" where empty is meant',
      },
    });
  const wanted = declaredMounts(await resolved.shown());
  const moves = new Map<string, string>();
  for (const { service, mounts } of adopted)
    for (const { kind, source, destination } of mounts) {
      const to = wanted.find((one) => one.service === service && one.target === destination)?.source ?? '';
      if (kind === 'bind' && isBelow(to, tree) && to !== source) moves.set(source, to);
    }
  const ofGit = filesInPlace(stack.files, generationOf(house.store, name)).map(({ path }) => `${tree}/${path}`);
  const told: string[] = [];
  for (const [from, to] of moves) {
    const brought = ofGit.filter((path) => isBelow(path, to)).map((path) => path.slice(to.length + 1));
    const what = await stayingIn(house, from, to, brought);
    if (what !== null) told.push(`${from} (${what}) would be looked for in ${to}`);
  }
  if (told.length === 0) return null;
  return new Fault('DATA_NOT_ADOPTED', `${name} would start without its data: ${told.join('; ')}`, {
    data: { stack: name },
  });
}

/** In words; null when nothing stays. `brought`: what git puts at the new place, relative to it. */
async function stayingIn(
  { files }: House,
  from: string,
  to: string,
  brought: readonly string[],
): Promise<string | null> {
  // Not to be seen is not the same as moved: the engine may run on another host, or this process in a container.
  if (!(await files.exists(from)))
    return brought.length > 0 || (await files.exists(to)) ? null : 'cannot be seen from here';
  const written = Object.fromEntries(brought.map((path) => [path, '']));
  const left = await files.others({ directory: from, written, folder: from, except: `${from}/.git`, most: LEFT_SHOWN });
  return left.length === 0 ? null : `not in git: ${shown(left)}`;
}
