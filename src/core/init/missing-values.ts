// Lists what projects need that git does not hold. Only variable names and paths are reported.
import { asMap } from '../json.ts';
import { findUnset, interpolate } from '../render/interpolation.ts';
import { dirname, join, resolvePath } from '../spec/repository-path.ts';
import type { ComposeFiles } from './compose-files.ts';
import { getProjectId, type Project } from './project.ts';
import { isEncrypted, substituteVariables, type Variables } from './variables.ts';

export interface MissingValue {
  readonly stack: string;
  /** `key` stands for the key to the SOPS file in `name`. */
  readonly kind: 'variable' | 'file' | 'mount' | 'key';
  readonly name: string;
  /** Whether the checkout has the value outside git, and so supplies it if the checkout is used as the overlay. */
  readonly inOverlay: boolean;
}

function listStrings(value: unknown): readonly string[] {
  if (typeof value === 'string') return [value];
  return typeof value === 'object' && value !== null ? Object.values(value).flatMap(listStrings) : [];
}

export function findMissingValues(compose: ComposeFiles, projects: readonly Project[]): readonly MissingValue[] {
  const inGit = new Set(['']);
  for (const file of compose.paths)
    if (!file.endsWith('.gitkeep')) for (let path = file; !inGit.has(path); path = dirname(path)) inGit.add(path);
  return projects.flatMap((project) => inspectProject(compose, project, inGit));
}

function inspectProject(compose: ComposeFiles, project: Project, inGit: ReadonlySet<string>): MissingValue[] {
  const missing = new Map<string, MissingValue>();
  const add = (kind: MissingValue['kind'], name: string, inOverlay: boolean): void => {
    missing.set(`${kind} ${name}`, { stack: getProjectId(project), kind, name, inOverlay });
  };
  const checkPath = (kind: 'file' | 'mount', path: string, isRequired: boolean): void => {
    if (compose.paths.has(path) && isEncrypted(compose.readText(path))) add('key', path, false);
    if (inGit.has(path) || path.startsWith('/')) return;
    const exists = compose.checkout.exists(path);
    if (exists || isRequired) add(kind, path, exists);
  };
  const vars = Object.entries({ COMPOSE_PROJECT_NAME: project.name, PWD: '.', ...project.vars }).map(
    ([name, value]) => [name, String(value)] as const,
  );
  for (const file of compose.listLoadedFiles(project.files, project.envFiles ?? [join(project.folder, '.env')])) {
    checkPath('file', file.path, true);
    for (const path of file.envFiles) checkPath('file', path, project.envFiles?.includes(path) ?? false);
    const committed = new Map([...compose.readVariables(file.envFiles.filter((path) => inGit.has(path))), ...vars]);
    const available = new Map([...compose.readVariables(file.envFiles), ...vars]);
    const { documents, references } = compose.parse(file.path);
    const { service } = file;
    const texts = listStrings(service ? documents.map(({ services }) => asMap(services)[service]) : documents);
    const listUnset = (variables: Variables): string[] =>
      texts.flatMap((text) => findUnset(interpolate(text, (name) => variables.get(name))));
    for (const name of listUnset(committed)) if (available.has(name)) add('variable', name, true);
    for (const name of listUnset(available)) add('variable', name, false);
    const optional = documents
      .flatMap(({ services }) => Object.values(asMap(services)))
      .flatMap((definition) => asMap(definition).env_file)
      .flatMap((entry) => (asMap(entry).required === false ? [asMap(entry).path] : []));
    for (const { kind, text } of references) {
      if (kind === 'build' || kind === 'include' || kind === 'extends') continue;
      if (service && !texts.some((used) => used.startsWith(text))) continue;
      const source = substituteVariables(text, available);
      const path = source.startsWith('~') || isEncrypted(source) ? null : resolvePath(file.base, source);
      if (path !== null)
        checkPath(kind === 'bind' ? 'mount' : 'file', path, kind !== 'bind' && !optional.includes(text));
    }
  }
  return [...missing.values()];
}
