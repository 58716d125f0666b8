// Recognises a change to an env file that only updates an image. Compose may resolve a change with real secrets only if
// the files' texts show nothing else. The resolved projects then confirm that only images differ.
import type { ComposeProject } from '../compose/project.ts';
import { type ChangedFile, dropVersion, isImageBump } from './image-bump.ts';

export interface ChangedVariable {
  readonly name: string;
  readonly before: string;
  readonly after: string;
}

const ASSIGNMENT = /^((?:export )?(?!COMPOSE_|DOCKER_)(\w+)=(["']?))(\w[\w.:@/-]{0,511})(\3(?:[ \t]+#.*)?\r?)$/;

export const isEnvFile = (path: string): boolean => /(?:^|[/.])env(?:[./-][\w.-]*)?$/.test(path) && !isYaml(path);
export const isYaml = (path: string): boolean => /\.ya?ml$/.test(path);

/** Returns null unless the two versions of the file differ only in the plain values of variables. */
export function listChangedVariables({ before, after }: ChangedFile): readonly ChangedVariable[] | null {
  if (!before || !after || before.mode !== after.mode || !before.mode.startsWith('100')) return null;
  const [oldLines, newLines] = [before.text.split('\n'), after.text.split('\n')];
  if (oldLines.length !== newLines.length) return null;
  const changed: ChangedVariable[] = [];
  for (const [index, line] of oldLines.entries()) {
    if (line === newLines[index]) continue;
    const [old, next] = [ASSIGNMENT.exec(line), ASSIGNMENT.exec(newLines[index] ?? '')];
    if (!old || !next || old[1] !== next[1] || old[5] !== next[5]) return null;
    changed.push({ name: old[2]!, before: old[4]!, after: next[4]! });
  }
  return changed;
}

/**
 * Whether the changed variable is used only for image tags and digests. `texts` are the YAML and env files that may use
 * it, by path, and at least one must.
 */
export function setsOnlyVersions(
  { name, before, after }: ChangedVariable,
  texts: ReadonlyMap<string, string>,
): boolean {
  const mention = new RegExp(String.raw`\$\{?${name}\b`);
  const use = new RegExp(String.raw`\$\{${name}(?::?[-?][^$}\n]*)?\}|\$${name}\b`, 'g');
  const users = [...texts].filter(([, text]) => mention.test(text));
  const isVersion = ([path, text]: readonly [string, string]): boolean => {
    const fill = (value: string) => ({ mode: '100644', text: text.replace(use, value) });
    return !mention.test(fill(after).text) && isImageBump([{ path, before: fill(before), after: fill(after) }]);
  };
  return users.length > 0 && users.every(isVersion);
}

export const differInTagsAlone = (before: ComposeProject, after: ComposeProject): boolean =>
  JSON.stringify(withoutVersions(before)) === JSON.stringify(withoutVersions(after));

/**
 * `x-` keys are dropped, because a YAML anchor there may hold the image. So are Windlass's labels, which are derived.
 */
function withoutVersions(project: ComposeProject): unknown {
  const services = Object.entries(project.services).map(([name, { image = '', labels = {}, ...rest }]) => [
    name,
    dropVersion(image),
    Object.entries(labels).filter(([label]) => !label.startsWith('dev.windlass.')),
    rest,
  ]);
  return Object.entries({ ...project, services }).filter(([key]) => !key.startsWith('x-'));
}
