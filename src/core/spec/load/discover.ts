// Finds the places in a commit that declare a stack.

import { getProjectName } from '../../state/stack-id.ts';
import { matchGlobs } from '../glob.ts';
import { basename, dirname, join } from '../repository-path.ts';
import { parseDocuments } from '../yaml.ts';
import { batchReads, type Reading } from './batch-reads.ts';
import type { Document, LoadContext } from './context.ts';
import { type Declaration, readDeclaration } from './declaration.ts';
import { findComposeFile, findStackFile, normaliseName, STACK_NAME } from './file-names.ts';
import { followLinks } from './links.ts';
import { findNodeFolder } from './node-selection.ts';
import { reportSkipped } from './skipped.ts';

const DEFAULT_DISCOVER = ['.', '*/', 'stacks/*/', 'services/*/', 'apps/*/'] as const;

/** Without `discover`, the default folders are searched in the root and in each node folder. */
export function isDiscovered(ctx: LoadContext, folder: string): boolean {
  const fleet = ctx.fleet?.value;
  if (fleet?.discover) return matchGlobs(fleet.discover, folder);
  if (matchGlobs(DEFAULT_DISCOVER, folder)) return true;
  const root = fleet ? findNodeFolder(fleet, folder)?.folder : undefined;
  return root !== undefined && matchGlobs(DEFAULT_DISCOVER, folder.slice(root.length));
}

export const isStackFolder = (folder: string): boolean => /^stacks\/[^/.][^/]*$/.test(folder);

export function* discoverStacks(ctx: LoadContext): Reading<Declaration[]> {
  const { tree } = ctx;
  const readings: Reading<Declaration[]>[] = [];
  const paired = new Set<string>();
  for (const { path } of tree.below('stacks')) {
    const name = /^stacks\/([^/]+)\.ya?ml$/.exec(path)?.[1];
    if (name === undefined || path.endsWith('.job.yaml')) continue;
    const folder = `stacks/${name}`;
    const isPaired = tree.hasFolder(folder) && findStackFile(tree, folder) === null;
    if (isPaired) paired.add(folder);
    readings.push(readStacksFile(ctx, path, name, isPaired ? folder : null));
  }
  for (const folder of tree.folders()) {
    const isApp = /^apps\/[^/]+$/.test(folder) && tree.entry(`${folder}/app.yaml`);
    if (!paired.has(folder) && !isApp) readings.push(readFolder(ctx, folder));
  }
  return (yield* batchReads(readings)).flat();
}

/** Reads `stacks/NAME.yaml`, together with `stacks/NAME/` if `folder` is given. */
function* readStacksFile(ctx: LoadContext, file: string, name: string, folder: string | null): Reading<Declaration[]> {
  const document = yield* ctx.readDocument('Stack', file);
  if (isComposeFile(ctx, document, name)) {
    ctx.composeFilesAtStackPaths.add(file);
    return folder === null ? [] : yield* readFolder(ctx, folder);
  }
  if (folder === null) return yield* readDeclaration(ctx, { document, folder, defaultName: name });
  const defaultName = normaliseName(name);
  if (document.value?.app === undefined) return yield* readDeclaration(ctx, { document, folder, defaultName });
  const app = yield* readDeclaration(ctx, { document, folder: null, defaultName: name });
  if (findComposeFile(ctx.tree, folder) === null) return [...app, ...(yield* readFolder(ctx, folder))];
  return [...app, ...(yield* readDeclaration(ctx, { document: null, folder, defaultName }))];
}

function* readFolder(ctx: LoadContext, folder: string): Reading<Declaration[]> {
  const file = findStackFile(ctx.tree, folder);
  if (!isDiscovered(ctx, folder) && !(file !== null && isStackFolder(folder))) return [];
  if (file === null && !mayHoldProject(ctx, folder)) return [];
  const defaultName = folder === '' ? defaultRootName(ctx) : normaliseName(basename(folder));
  const document = file === null ? null : yield* ctx.readDocument('Stack', file);
  if (document && isComposeFile(ctx, document, defaultName)) {
    ctx.composeFilesAtStackPaths.add(document.file);
    return isDiscovered(ctx, folder) ? yield* readDeclaration(ctx, { document: null, folder, defaultName }) : [];
  }
  const isOurs = document !== null && (isStackFolder(folder) || (yield* isStackDocument(ctx, document, defaultName)));
  return yield* readDeclaration(ctx, { document: isOurs ? document : null, folder, defaultName });
}

function mayHoldProject({ tree, input }: LoadContext, folder: string): boolean {
  if (findComposeFile(tree, folder) !== null || tree.entry(join(folder, '.env'))) return true;
  // COMPOSE_FILE in an untracked `.env` can select any YAML file.
  return !!input.hasOverlay && tree.below(folder).some(({ path }) => /\.ya?ml$/.test(path));
}

function defaultRootName({ fleet, input }: LoadContext): string {
  const name = fleet?.value?.name ?? normaliseName(input.repositoryName ?? '');
  return STACK_NAME.test(name) ? name : 'root';
}

function isComposeFile(ctx: LoadContext, { text }: Document<'Stack'>, name: string): boolean {
  if (text === null || text.includes('windlass/v') || !/^(?:services|include)\s*:/m.test(text)) return false;
  // A Compose file that has replaced the Stack document of a deployed app is still treated as that document. Skipping
  // the file would prune the stack.
  const isApp = (directory: string): boolean =>
    directory.startsWith('apps/') && (!ctx.tree.hasFolder(directory) || !!ctx.tree.entry(`${directory}/app.yaml`));
  return !ctx.input.deployed?.some((stack) => getProjectName(stack.name) === name && isApp(stack.directory));
}

/** Other tools also use the name `stack.yaml`. A file that cannot be parsed counts as ours wherever ignoring it would change a stack. */
function* isStackDocument(ctx: LoadContext, document: Document<'Stack'>, name: string): Reading<boolean> {
  if (document.value) return true;
  const real = yield* followLinks(ctx.tree, document.file);
  const { text, raw, diagnostics } =
    real === null || real === document.file ? document : yield* ctx.readDocument('Stack', real);
  const empty = diagnostics.find(({ code }) => code === 'DOCUMENT_EMPTY');
  if (empty) {
    ctx.diagnostics.push({ ...empty, severity: 'warning', help: 'remove the empty file' });
    return false;
  }
  if (raw !== null) {
    const { apiVersion, kind } = raw as Record<string, unknown>;
    // Other tools with a kind `Stack` have a domain name as their API group.
    return /^windlass\b/i.test(String(apiVersion)) || (kind === 'Stack' && !String(apiVersion).includes('.'));
  }
  if (text?.includes('windlass/v')) return true;
  if (text !== null && parseDocuments(document.file, text).diagnostics.length === 0) return false;
  if (findComposeFile(ctx.tree, dirname(document.file)) !== null || ctx.isProjectDeployed(name)) return true;
  if (
    ctx.tree.entry(join(dirname(document.file), '.env')) ||
    ctx.input.deployed?.some(({ directory }) => directory === dirname(document.file))
  )
    return true;
  reportSkipped(ctx, document.file, 'it is not valid YAML', 'correct the file if it declares a Windlass stack');
  return false;
}
