// Keeps a Compose file that a deployed stack has included from becoming a stack when its `include` is removed or
// mistyped. As a stack, it would start with new volumes and without the variables of the project that included it.
import { getProjectName } from '../../state/stack-id.ts';
import type { DroppedInclude, FileRole, StackFiles } from '../loaded.ts';
import { dirname, join } from '../repository-path.ts';
import type { LoadContext } from './context.ts';
import type { Declaration } from './declaration.ts';
import { COMPOSE_FILES } from './file-names.ts';

/** A file keeps its role when it is renamed from one of Compose's default names to another. */
export function findFileRole({ input, tree }: LoadContext, file: string): FileRole | undefined {
  const defaults = COMPOSE_FILES.map((name) => join(dirname(file), name));
  const formerPaths = defaults.includes(file) ? defaults.filter((path) => !tree.entry(path)) : [];
  const roles = [file, ...formerPaths].flatMap((path) => input.fileRoles?.get(path) ?? []);
  return roles.find(({ role }) => role === 'main') ?? roles[0];
}

/** Returns null unless discovery alone would make a stack of a file that was deployed only as a part of another. */
export function findDroppedInclude(
  ctx: LoadContext,
  declaration: Declaration,
  all: readonly Declaration[],
): DroppedInclude | null {
  const { document, name, place } = declaration;
  const known = document ? undefined : findFileRole(ctx, place.file);
  if (known?.role !== 'included') return null;
  // A running stack that has moved to this path must not be uninstalled.
  if (ctx.isDeployed(name) && !all.some((other) => other !== declaration && other.name === name)) return null;
  return { file: place.file, name, includedBy: known.stack };
}

export function describeDroppedInclude({ file, includedBy }: DroppedInclude): { reason: string; help: string } {
  const declare = `write \`{ apiVersion: windlass/v1, kind: Stack }\` to ${join(dirname(file), 'stack.yaml')}`;
  return {
    reason: `it was part of the stack \`${getProjectName(includedBy)}\`, whose volumes and variables it would lack`,
    help: `include it again, or, to deploy it as a separate stack, ${declare}`,
  };
}

/** Lists the Compose files of each stack. The includes of a broken stack are left out, because they may be guesses. */
export function listStackFiles(
  declarations: readonly Declaration[],
  isBroken: (stack: string) => boolean,
): ReadonlyMap<string, StackFiles> {
  const discovered = new Set(declarations.flatMap(({ document, place }) => (document ? [] : place.file)));
  const byStack = new Map<string, StackFiles>();
  for (const { name, project } of declarations) {
    const [main, ...others] = project?.layout.files ?? [];
    if (!project || main === undefined) continue;
    const used = isBroken(name) ? [] : [...others, ...project.includes, ...project.variableIncludes];
    const included = used.filter((file) => file !== main && /\.ya?ml$/.test(file) && !discovered.has(file));
    byStack.set(name, { main, included });
  }
  return byStack;
}
