// Tells whether a newer commit corrects a job that is still running, or only follows it. A migration that is merely
// slow must finish, but one that hangs must not hold up its own fix. A new image is what an ordinary update brings, so it
// does not count.
import type { ComposeProject } from '../compose/project.ts';
import { findProgram, flattenActions, type HookAction } from '../hook/action.ts';
import { basename } from '../spec/repository-path.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { TreeEntry } from '../state/listing.ts';
import { listDependencies } from './stages.ts';

interface Files {
  readonly files: readonly TreeEntry[];
}

/** The fields that follow the image, the build's inputs or the mounted files. */
const VERSION_FIELD = /^(?:image$|build\.|labels\.dev\.windlass\.)/;

const describeService = ({ fields, oneShot }: DesiredService): string =>
  JSON.stringify([oneShot, Object.entries(fields).filter(([path]) => !VERSION_FIELD.test(path))]);

/** A one-shot may hang because of a service that it depends on, so a change to those counts too. */
export function isOneShotFixed(
  name: string,
  before: Files & { readonly desired: Desired; readonly project: ComposeProject },
  after: Files & { readonly desired: Desired },
): boolean {
  return listDependencies(before.desired, name).some((service) => {
    const newer = after.desired.services.find((candidate) => candidate.name === service.name);
    if (!newer || describeService(newer) !== describeService(service)) return true;
    const { entrypoint, command } = before.project.services[name] ?? {};
    return service.name === name && isScriptEdited([...(entrypoint ?? []), ...(command ?? [])], before, after);
  });
}

/** `after.actions` are those of the same phase in the newer commit. */
export function isActionFixed(
  action: HookAction,
  before: Files,
  after: Files & { readonly actions: readonly HookAction[] },
): boolean {
  const work = describeWork(action);
  if (work === null) return false;
  const isKept = flattenActions(after.actions).some(
    (newer) => JSON.stringify(describeWork(newer)) === JSON.stringify(work),
  );
  return !isKept || isScriptEdited(work.command, before, after);
}

/** Returns what the action runs, or null if it runs nothing that the user wrote. */
function describeWork(action: HookAction): { readonly command: readonly string[]; readonly input: unknown } | null {
  const work = findProgram(action);
  if (!work) return null;
  if (work.context === 'http') return { command: [], input: work.call };
  const entrypoint = work.context === 'container' ? work.entrypoint : null;
  return { command: [...(entrypoint ?? []), ...(work.command ?? [])], input: [work.service, work.environment] };
}

/** Lists the files that the action's command names, since a change to one of them may fix the action. */
export const listActionScripts = (action: HookAction, files: readonly TreeEntry[]): readonly TreeEntry[] =>
  listNamedFiles(describeWork(action)?.command ?? [], files);

function listNamedFiles(command: readonly string[], files: readonly TreeEntry[]): readonly TreeEntry[] {
  const names = new Set(command.flatMap((word) => word.split(/[\s/;&|<>()='"]+/)));
  return files.filter(({ path }) => names.has(basename(path)));
}

/** Whether a file that the command names was changed or deleted. */
function isScriptEdited(command: readonly string[], before: Files, after: Files): boolean {
  return listNamedFiles(command, before.files).some(
    ({ path, oid }) => !after.files.some((file) => file.path === path && file.oid === oid),
  );
}
