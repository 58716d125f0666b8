// Stacks that may exist where the loader cannot see: in a submodule, behind a link, behind a missing host file, or behind an
// invalid fleet.yaml. They are reported as broken, so that they are never pruned.
import { isStrictlyWithin } from '../../paths.ts';
import { LOCAL_NODE } from '../../state/placement.ts';
import { getProjectName } from '../../state/stack-id.ts';
import type { Diagnostic } from '../diagnostic.ts';
import type { DeployedStack } from '../loaded.ts';
import { basename, dirname } from '../repository-path.ts';
import type { Reading } from './batch-reads.ts';
import type { LoadContext } from './context.ts';
import type { Candidate, Declaration } from './declaration.ts';
import { fleetInvalid, wholeFile } from './diagnostics.ts';
import { isDiscovered, isStackFolder } from './discover.ts';
import { findComposeFile, normaliseName, toStackId } from './file-names.ts';
import { findLinkOrSubmodule, followLinks } from './links.ts';
import { selectNodes } from './node-selection.ts';
import { reportSkipped } from './skipped.ts';

export function* findHiddenStacks(ctx: LoadContext, declarations: readonly Declaration[]): Reading<Candidate[]> {
  const { tree } = ctx;
  const declared = new Set(declarations.map(({ name }) => name));
  const hidden = new Map<string, Diagnostic>();
  const describeEntry = (path: string): string =>
    tree.entry(path)?.mode === '160000' ? 'a submodule' : 'a symbolic link';
  const getHelp = (path: string): string =>
    tree.entry(path)?.mode === '160000'
      ? 'list its Compose file under `files` in a stack.yaml outside it'
      : 'commit its files as a regular folder of this repository';
  const projects = declarations.flatMap(({ project }) => project ?? []);
  // If the submodule was read for another stack of the same folder, it hides nothing. The deployed stack was then
  // renamed or removed.
  const isReplaced = ({ directory }: DeployedStack, path: string): boolean =>
    projects.some(({ layout, submodules }) => layout.directory === directory && submodules?.[path]);
  const isUsed = (path: string): boolean =>
    projects.some(
      ({ layout, submodules }) => submodules?.[path] || layout.files.some((file) => isStrictlyWithin(file, path)),
    );
  const refuse = (name: string, path: string): Diagnostic => ({
    severity: 'error',
    code: 'TREE_REFUSED',
    summary: `the stack \`${name}\` cannot be read: ${path} is ${describeEntry(path)}`,
    detail: 'Windlass does not look for stacks in submodules or linked folders; running containers are left alone',
    help: `${getHelp(path)}; to remove the stack, remove ${path} too`,
    place: wholeFile(path),
  });

  const fleetError = ctx.diagnostics.find(({ severity }) => severity === 'error');
  for (const stack of ctx.input.deployed ?? []) {
    if (declared.has(stack.name)) continue;
    const path = findObstacle(ctx, stack);
    const diagnostic =
      path === null || isReplaced(stack, path)
        ? checkHostSelection(ctx, stack, declarations)
        : refuse(stack.name, path);
    if (diagnostic) hidden.set(stack.name, diagnostic);
    else if (fleetError && !stack.isFromArchive) hidden.set(stack.name, fleetInvalid(fleetError));
  }

  const reported = new Set([...hidden.values()].map(({ place }) => place?.file));
  const globs = ctx.fleet?.value?.discover ?? [];
  for (const { path, mode } of tree.listing.entries) {
    if (mode.startsWith('100') || reported.has(path) || isUsed(path)) continue;
    const isParent =
      path === 'stacks' || isDiscovered(ctx, `${path}/any`) || globs.some((glob) => isStrictlyWithin(glob, path));
    if (!isDiscovered(ctx, path) && !isParent) continue;
    if (mode === '120000') {
      const real = yield* followLinks(tree, path);
      const mayHoldStacks =
        real === null
          ? isParent || isStackFolder(path)
          : findComposeFile(tree, real) !== null || (isParent && tree.hasFolder(real));
      if (!mayHoldStacks) continue;
    }
    const projectName = normaliseName(basename(path));
    const name = toStackId(projectName, selectNodes(ctx, null, path)[0]?.node ?? LOCAL_NODE);
    const isMeantAsStack = isStackFolder(path) || globs.includes(path) || globs.includes(`${path}/`);
    if (mode === '160000' && isMeantAsStack && projectName !== '' && !declared.has(name))
      hidden.set(name, refuse(name, path));
    else reportSkipped(ctx, path, `it is ${describeEntry(path)}`, `if it holds a stack, ${getHelp(path)}`);
  }
  return [...hidden].map(([name, diagnostic]) => ({
    name,
    isNameCertain: true,
    place: diagnostic.place ?? wholeFile(''),
    document: null,
    stack: null,
    diagnostics: [diagnostic],
  }));
}

/** The link or submodule that replaced a folder in which the stack may be declared. */
function findObstacle({ tree }: LoadContext, { name: id, directory }: DeployedStack): string | null {
  const name = getProjectName(id);
  const namedFolders = basename(directory) === name ? [] : [`services/${name}`, `apps/${name}`, name];
  for (const folder of [directory, `stacks/${name}`, ...namedFolders]) {
    const path = findLinkOrSubmodule(tree, folder);
    if (path !== null && (folder === directory || path === folder || path === 'stacks')) return path;
  }
  return null;
}

function checkHostSelection(
  ctx: LoadContext,
  { name, directory }: DeployedStack,
  declarations: readonly Declaration[],
): Diagnostic | null {
  for (const { names, hostSelectedFile: file } of ctx.input.nameRecords?.values() ?? []) {
    if (
      file === undefined ||
      !names.includes(getProjectName(name)) ||
      dirname(file) !== directory ||
      !ctx.tree.entry(file)
    )
      continue;
    if (declarations.some(({ project }) => project?.layout.files.includes(file))) continue;
    return {
      severity: 'error',
      code: 'REFERENCE_MISSING',
      summary: `the stack \`${name}\` was selected by COMPOSE_FILE in an untracked .env, which no longer selects it`,
      help: `restore that .env or list the files under \`files\` in a stack.yaml; to remove the stack, delete ${file}`,
      place: wholeFile(file),
    };
  }
  return null;
}
