// Keeps the names of deployed stacks stable. The project name decides which volumes are used, so a stack is renamed only by a
// name that is spelled out in git: never by a variable, a host file, the source URL or an upgrade.
import { formatStackId, getNodeName, getProjectName } from '../../state/stack-id.ts';
import type { Diagnostic } from '../diagnostic.ts';
import type { NameRecord } from '../loaded.ts';
import type { Reading } from './batch-reads.ts';
import type { LoadContext } from './context.ts';
import type { Declaration } from './declaration.ts';
import { STACK_NAME, toStackId } from './file-names.ts';
import { findUnrecordedName } from './unrecorded-names.ts';

const MAX_RECORDED_NAMES = 20;

/** Other names of stacks, for `dependsOn`, `integrate` and `groups`: alias → stack, both as IDs. */
export type Aliases = ReadonlyMap<string, string>;

export interface Naming {
  readonly declarations: readonly Declaration[];
  readonly aliases: Aliases;
  readonly changedNameRecords: ReadonlyMap<string, NameRecord>;
}

export function* keepDeployedNames(ctx: LoadContext, found: readonly Declaration[]): Reading<Naming> {
  const aliases = new Map<string, string>();
  const changedNameRecords = new Map<string, NameRecord>();
  function* chooseName(declaration: Declaration): Reading<Declaration> {
    const { project, folder, node, projectName: composeName } = declaration;
    if (declaration.isNameExplicit) return declaration;
    const literalName =
      project?.literalName ?? (folder === '' ? (ctx.fleet?.value?.name ?? 'root') : declaration.defaultName);
    const site = `${literalName}/${folder ?? declaration.place.file}`;
    const key = formatStackId(site, node);
    const record = ctx.input.nameRecords?.get(key);
    if (composeName === literalName && !record && !project?.isHostSelected) return declaration;

    const neighbours = found.filter((other) => other.node === node);
    // A stack that was moved here has the name that it had on its former node.
    const formerNames = [...(ctx.input.nameRecords ?? [])].flatMap(([other, { names }]) =>
      other === site || other.startsWith(`${site}@`) ? names : [],
    );
    const deployedAs = findDeployedName(ctx, neighbours, declaration, literalName, record, formerNames);
    // A repository often has a folder of its own name, which must not clash with the root project.
    const isRootNameTaken =
      folder === '' &&
      composeName === declaration.defaultName &&
      neighbours.some(
        (other) =>
          other !== declaration &&
          other.projectName === composeName &&
          !project?.includes.includes(other.place.file) &&
          !other.listedFiles.includes(declaration.place.file),
      );
    const mayHaveLiteralName =
      deployedAs === undefined &&
      !ctx.isDeployed(toStackId(literalName, node)) &&
      !neighbours.some(({ projectName }) => projectName === literalName);
    const unrecorded =
      mayHaveLiteralName && !isRootNameTaken
        ? yield* findUnrecordedName(ctx, node, [composeName, literalName])
        : undefined;
    const name = deployedAs ?? unrecorded ?? (isRootNameTaken ? literalName : composeName);
    if (declaration.isNameCertain && declaration.nodeStatus === 'certain' && STACK_NAME.test(name)) {
      const hostSelectedFile = project?.isHostSelected ? project.layout.files[0] : undefined;
      const updated: NameRecord = {
        names: [...new Set([...(record?.names ?? []), name])].slice(-MAX_RECORDED_NAMES),
        ...(deployedAs ? { deployedAs } : {}),
        ...(hostSelectedFile ? { hostSelectedFile } : {}),
      };
      if (JSON.stringify(updated) !== JSON.stringify(record)) changedNameRecords.set(key, updated);
    }
    const id = toStackId(name, node);
    aliases.set(toStackId(literalName, node), id).set(declaration.name, id);
    const isExpected = name === composeName || (name === 'root' && composeName === declaration.defaultName);
    if (!isExpected && declaration.isNameCertain) ctx.diagnostics.push(nameKept(declaration, name));
    return { ...declaration, name: id, projectName: name, nameOrigin: describeOrigin(declaration, name) };
  }
  const declarations: Declaration[] = [];
  for (const declaration of found) declarations.push(yield* chooseName(declaration));
  for (const { folder, node, name } of declarations) if (folder === '') aliases.set(formatStackId('root', node), name);
  for (const { name } of declarations) aliases.delete(name);
  return { declarations, aliases, changedNameRecords };
}

/**
 * Returns the project name under which the declared stack is or was deployed, if any. `all` holds the declarations of
 * its node.
 */
function findDeployedName(
  ctx: LoadContext,
  all: readonly Declaration[],
  declaration: Declaration,
  literalName: string,
  record: NameRecord | undefined,
  formerNames: readonly string[],
): string | undefined {
  const others = all.filter((other) => other !== declaration);
  const getDirectory = ({ project }: Declaration): string | undefined => project?.layout.directory;
  const deployed = (ctx.input.deployed ?? []).filter(({ name }) => getNodeName(name) === declaration.node);
  const matches = [record?.deployedAs, literalName, declaration.projectName, ...(record?.names ?? []), ...formerNames]
    .flatMap((name) => deployed.find((stack) => getProjectName(stack.name) === name) ?? [])
    .filter(({ name, directory }) => {
      if (directory === getDirectory(declaration))
        return !others.some(
          (other) =>
            other.name === name && (other.isNameExplicit || (other.document && getDirectory(other) === directory)),
        );
      // The project directory has moved, unless the stack belongs to another declaration.
      return !others.some((other) => other.name === name || getDirectory(other) === directory);
    });
  // A clone shares the directory of its original and must not replace it.
  const match =
    matches.find(({ name, isFromArchive }) => !isFromArchive || getProjectName(name) === record?.deployedAs) ??
    matches[0];
  if (match) return getProjectName(match.name);
  const former = record?.deployedAs;
  return former === undefined ||
    ctx.isDeployed(formatStackId(former, declaration.node)) ||
    others.some(({ projectName }) => projectName === former)
    ? undefined
    : former;
}

const describeOrigin = ({ projectName, nameOrigin, folder, place }: Declaration, name: string): string =>
  name === projectName || (name === 'root' && folder === '')
    ? nameOrigin
    : `the deployed name that ${place.file} keeps`;

const nameKept = ({ projectName: composeName, place }: Declaration, name: string): Diagnostic => ({
  severity: 'warning',
  code: 'NAME_KEPT',
  summary: `the stack keeps its deployed name \`${name}\`, although Compose would now name it \`${composeName}\``,
  detail: 'under another name it would use other volumes',
  help: `set \`name: ${name}\` in stack.yaml to confirm it, or \`name: ${composeName}\` to rename the stack`,
  place,
});
