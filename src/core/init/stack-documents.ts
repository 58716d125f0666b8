// Reads the Stack documents that a repository already has, and writes those that its other projects need.
import { posix } from 'node:path';
import { stringify } from 'yaml';
import { asMap } from '../json.ts';
import { basename, dirname, join, resolvePath } from '../spec/repository-path.ts';
import { LOCAL_NODE } from '../state/placement.ts';
import type { ComposeFiles } from './compose-files.ts';
import type { Project } from './project.ts';

export const formatDocument = (kind: 'Fleet' | 'Stack', fields: object): string =>
  stringify({ apiVersion: 'windlass/v1', kind, ...fields }, { lineWidth: 0 });

/** Documents directly in `stacks/` are loaded whatever `discover` lists. */
export const isCentralDocument = (path: string): boolean => /^stacks\/[^/]+\.ya?ml$/.test(path);

export function readDeclaredStacks(compose: ComposeFiles): readonly Project[] {
  return [...new Set([...compose.paths, ...compose.checkout.untracked])].flatMap((document): Project[] => {
    const isCentral = isCentralDocument(document);
    if (!isCentral && !/^stack\.ya?ml$/.test(basename(document))) return [];
    if (document.endsWith('.job.yaml') || !/apiVersion["']?: *["']?windlass\//.test(compose.readText(document)))
      return [];
    const [fields = {}] = compose.parse(document).documents;
    const paired = document.replace(/\.ya?ml$/, '');
    const isPaired = isCentral && (!fields.files || compose.checkout.exists(paired));
    const base = isPaired ? paired : dirname(document);
    const resolveAll = (paths: unknown): string[] | null =>
      Array.isArray(paths) ? paths.flatMap((path) => resolvePath(base, String(path)) ?? []) : null;
    const files = resolveAll(fields.files) ?? compose.findDefaultFiles(base);
    const envFiles = resolveAll(fields.envFiles);
    const folder = isCentral && !isPaired ? dirname(files[0] ?? '') : base;
    const name = fields.name ?? (files.length > 0 ? compose.findProjectName(folder, files) : basename(base));
    const [node] = [fields.node ?? fields.nodes].flat();
    return [
      {
        name: String(name),
        ...(typeof node === 'string' ? { node } : {}),
        folder,
        files,
        origin: 'stack',
        document,
        vars: asMap(fields.vars),
        replicas: asMap(fields.replicas),
        ...(envFiles ? { envFiles } : {}),
        ...(fields.runtime === 'swarm' ? { swarmSign: `${document} has \`runtime: swarm\`` } : {}),
        ...(fields.suspend ? { suspended: String(asMap(fields.suspend).reason) } : {}),
      },
    ];
  });
}

/**
 * Whether an untracked `.env` sets the variable. The files or the name that it chooses are then written into the Stack
 * document, so that they also apply without the overlay.
 */
function hasUntrackedSetting(compose: ComposeFiles, folder: string, variable: string): boolean {
  const dotenv = join(folder, '.env');
  return !compose.paths.has(dotenv) && compose.readVariables([dotenv]).has(variable);
}

/**
 * Whether the Stack document can omit `files`, because the default choice gives the same ones. The overlay of a remote
 * node cannot add files to that choice, so an untracked override file must be listed for such a node.
 */
const usesDefaultFiles = (compose: ComposeFiles, { folder, files, node = LOCAL_NODE, isOnEngine }: Project): boolean =>
  compose.findDefaultFiles(folder).join('\0') === files.join('\0') &&
  (node === LOCAL_NODE || !isOnEngine || files.every((file) => compose.paths.has(file))) &&
  !hasUntrackedSetting(compose, folder, 'COMPOSE_FILE');

export function needsDocument(compose: ComposeFiles, project: Project): boolean {
  const { name, folder, files, profiles, envFiles, vars, replicas, dependsOn, timeout, suspended, swarmSign } = project;
  const hasVariableName = files.some((path) =>
    compose.parse(path).documents.some((document) => String(document.name).includes('$')),
  );
  const dotenv = join(folder, '.env');
  return (
    Boolean(profiles ?? envFiles ?? vars ?? replicas ?? dependsOn ?? timeout ?? suspended ?? swarmSign) ||
    !usesDefaultFiles(compose, project) ||
    name !== compose.findProjectName(folder, files) ||
    dirname(files[0] ?? '') !== folder ||
    hasUntrackedSetting(compose, folder, 'COMPOSE_PROJECT_NAME') ||
    (hasVariableName && !compose.paths.has(dotenv) && compose.checkout.exists(dotenv))
  );
}

/** `folderNode` is the node that the stack gets unless the document names one. */
export function formatStackDocument(compose: ComposeFiles, project: Project, path: string, folderNode: string): string {
  const toRelative = (file: string): string =>
    file.startsWith('/') ? file : posix.relative(`/${dirname(path)}`, `/${file}`);
  return formatDocument('Stack', {
    name: project.name,
    runtime: project.swarmSign === undefined ? undefined : 'swarm',
    node: project.node === folderNode ? undefined : project.node,
    files: isCentralDocument(path) || !usesDefaultFiles(compose, project) ? project.files.map(toRelative) : undefined,
    profiles: project.profiles,
    envFiles: project.envFiles?.map(toRelative),
    vars: project.vars,
    replicas: project.replicas,
    dependsOn: project.dependsOn,
    timeout: project.timeout,
    suspend: project.suspended === undefined ? undefined : { reason: project.suspended },
  });
}
