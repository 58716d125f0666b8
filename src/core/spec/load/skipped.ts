// Reports every Compose project that does not become a stack.
import { isWithin } from '../../paths.ts';
import { matchGlob } from '../glob.ts';
import type { DroppedInclude } from '../loaded.ts';
import { basename, dirname } from '../repository-path.ts';
import type { LoadContext } from './context.ts';
import type { Declaration } from './declaration.ts';
import { wholeFile } from './diagnostics.ts';
import { describeDroppedInclude, findDroppedInclude, findFileRole } from './dropped-includes.ts';
import { findComposeFile } from './file-names.ts';

/** Also matches `docker-compose.prod.yml` and `wiki.compose.yaml`. */
export const COMPOSE_LIKE = /(?:^|[._-])compose(?:[._-].*)?\.ya?ml$/;

const findLeftOut = ({ fleet }: LoadContext, file: string): number =>
  fleet?.value?.leftOut?.findIndex(
    (path) => isWithin(file, path.replace(/^\.\/|\/$/g, '')) || matchGlob(`${path}/**`, file),
  ) ?? -1;

export const isLeftOut = (ctx: LoadContext, file: string): boolean => findLeftOut(ctx, file) >= 0;

export function reportSkipped(ctx: LoadContext, file: string, reason: string, help: string): void {
  // While fleet.yaml is invalid, it is not known which files its `leftOut` lists.
  if ((ctx.fleet && !ctx.fleet.value) || isLeftOut(ctx, file)) return;
  ctx.diagnostics.push({
    severity: 'warning',
    code: 'PROJECT_SKIPPED',
    summary: `${file} is skipped: ${reason}`,
    help: `${help}; otherwise list it under \`leftOut\` in fleet.yaml`,
    place: wholeFile(file),
  });
}

/** Drops the projects without a Stack document that are part of another stack, or were when it was deployed. */
export function dropIncludedProjects(
  ctx: LoadContext,
  declarations: readonly Declaration[],
): { readonly kept: readonly Declaration[]; readonly droppedIncludes: readonly DroppedInclude[] } {
  const includers = declarations.filter(
    ({ project, listedFiles }) =>
      listedFiles.length > 0 || project?.includes.length || project?.variableIncludes.length,
  );
  const findOwners = (part: Declaration): Declaration[] => {
    if (part.document) return [];
    const { file } = part.place;
    return includers.filter((owner) => {
      if (owner === part || (!owner.document && owner.place.file === file)) return false;
      if (owner.project?.includes.includes(file)) return true;
      const isUsed =
        owner.listedFiles.includes(file) || owner.project?.variableIncludes.some((path) => isWithin(file, path));
      // Adding a second stack over a folder, or changing a variable, must not uninstall a running stack.
      return isUsed && (!ctx.isDeployed(part.name) || owner.name === part.name);
    });
  };
  const droppedIncludes: DroppedInclude[] = [];
  const kept = declarations.filter((declaration) => {
    const owners = findOwners(declaration).filter((other) => findOwners(other).length === 0);
    const isInStack = owners.some((other) => !findDroppedInclude(ctx, other, declarations));
    const dropped = isInStack ? null : findDroppedInclude(ctx, declaration, declarations);
    if (dropped) {
      const { reason, help } = describeDroppedInclude(dropped);
      reportSkipped(ctx, dropped.file, reason, help);
      droppedIncludes.push(isLeftOut(ctx, dropped.file) ? { ...dropped, isLeftOut: true } : dropped);
      return false;
    }
    const [owner] = owners;
    // A file that is not deployed cannot take over the services of a running stack.
    if (!owner || (!isInStack && ctx.isDeployed(declaration.name))) return true;
    ctx.diagnostics.push({
      severity: 'warning',
      code: 'PROJECT_INCLUDED',
      summary: `${declaration.place.file} is part of the stack \`${owner.name}\`, which includes it`,
      detail: 'it is not deployed as a separate stack',
      help: 'put a stack.yaml beside it to make it one',
      place: declaration.place,
    });
    return false;
  });
  return { kept, droppedIncludes };
}

export function reportUndiscoveredProjects(ctx: LoadContext, declarations: readonly Declaration[]): void {
  const { tree } = ctx;
  const used = new Set(
    declarations.flatMap(({ project, place }) => [
      place.file,
      ...(project ? [...project.layout.files, ...project.readPaths, ...project.includes] : []),
    ]),
  );
  const projectFolders = new Set(declarations.flatMap(({ project, folder }) => (project ? [folder] : [])));
  const exclusions = ctx.fleet?.value?.discover?.filter((glob) => glob.startsWith('!')) ?? [];
  // `init` does not edit an existing fleet.yaml.
  const orInit = ctx.fleet ? '' : ', or run `windlass init`';
  const reportUnlisted = (path: string): void =>
    reportSkipped(
      ctx,
      path,
      'it does not have a default Compose file name',
      `to deploy it, list it under \`files\` in a stack.yaml${orInit}`,
    );
  for (const { path } of tree.listing.entries) {
    if (used.has(path)) continue;
    const folder = dirname(path);
    if (ctx.composeFilesAtStackPaths.has(path) && path !== findComposeFile(tree, folder)) {
      reportUnlisted(path);
      continue;
    }
    if (!COMPOSE_LIKE.test(basename(path)) || projectFolders.has(folder) || folder === '.github/workflows') continue;
    if (path.startsWith('apps/') && tree.entry(`apps/${path.split('/')[1]}/app.yaml`)) continue;
    const main = findComposeFile(tree, folder);
    if (main !== null && main !== path) continue;
    if (exclusions.some((glob) => matchGlob(glob.slice(1), folder))) continue;
    const andDeclare = findFileRole(ctx, path)?.role === 'included' ? ' and put a stack.yaml beside it' : orInit;
    if (main === null) reportUnlisted(path);
    else
      reportSkipped(
        ctx,
        path,
        '`discover` does not match its folder',
        `to deploy it, add "${folder || '.'}/" to \`discover\` in fleet.yaml${andDeclare}`,
      );
  }
}

/**
 * Warns about stacks whose Compose file is listed under `leftOut` in fleet.yaml. They stay stacks, because otherwise a
 * mistaken entry would uninstall one.
 */
export function reportDeclaredLeftOut(ctx: LoadContext, declarations: readonly Declaration[]): void {
  for (const { name, project } of declarations) {
    const [file] = project?.layout.files ?? [];
    const index = file === undefined ? -1 : findLeftOut(ctx, file);
    if (index < 0 || !ctx.fleet) continue;
    ctx.diagnostics.push({
      severity: 'warning',
      code: 'PROJECT_NOT_LEFT_OUT',
      summary: `${file} is under \`leftOut\`, but is declared as the stack \`${name}\``,
      help: 'remove this entry; or, to remove the stack, delete its stack.yaml and exclude its folder in `discover`',
      place: ctx.fleet.place(['leftOut', index]),
    });
  }
}
