// Reports every Compose project that does not become a stack.
import { isWithin } from '../../paths.ts';
import { matchGlob } from '../glob.ts';
import { basename, dirname } from '../repository-path.ts';
import type { LoadContext } from './context.ts';
import type { Declaration } from './declaration.ts';
import { wholeFile } from './diagnostics.ts';
import { findComposeFile } from './file-names.ts';

/** Also matches `docker-compose.prod.yml` and `wiki.compose.yaml`. */
const COMPOSE_LIKE = /(?:^|[._-])compose(?:[._-].*)?\.ya?ml$/;

export function reportSkipped(ctx: LoadContext, file: string, reason: string, help: string): void {
  ctx.diagnostics.push({
    severity: 'warning',
    code: 'PROJECT_SKIPPED',
    summary: `${file} is skipped: ${reason}`,
    help,
    place: wholeFile(file),
  });
}

/** Drops the projects without a Stack document that are part of another stack. */
export function dropIncludedProjects(ctx: LoadContext, declarations: readonly Declaration[]): Declaration[] {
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
  return declarations.filter((declaration) => {
    const owner = findOwners(declaration).find((other) => findOwners(other).length === 0);
    if (!owner) return true;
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
  const reportUnlisted = (path: string): void =>
    reportSkipped(
      ctx,
      path,
      'it does not have a default Compose file name',
      'list it under `files` in a stack.yaml, or run `windlass init`',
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
    const exclusion = exclusions.find((glob) => matchGlob(glob.slice(1), folder));
    if (exclusion)
      reportSkipped(
        ctx,
        path,
        `\`discover\` excludes it with "${exclusion}"`,
        'to deploy it, remove that entry from fleet.yaml',
      );
    else if (main === null) reportUnlisted(path);
    else
      reportSkipped(
        ctx,
        path,
        '`discover` does not match its folder',
        `to deploy it, add "${folder || '.'}/" to \`discover\` in fleet.yaml, or run \`windlass init\``,
      );
  }
}
