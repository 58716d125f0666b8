// Lets a check in CI resolve a stack without the controller's host. Variables that git lacks get placeholder values,
// and missing env files count as empty, so that Compose goes on and finds the stack's other mistakes.

import { COMPOSE_WORDINGS } from '../../../core/compose/compose-wordings.ts';
import { guessShape, type Shape } from '../../../core/preview/env-outline.ts';
import { Placeholders } from '../../../core/preview/placeholders.ts';
import { findUnset, interpolate } from '../../../core/render/interpolation.ts';
import type { Diagnostic } from '../../../core/spec/diagnostic.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { formatNameList } from '../../../core/spec/suggest.ts';
import { hasWording } from '../../../core/wording.ts';
import type { Dependencies } from '../../dependencies.ts';
import { MAX_PROJECT_FILE_BYTES } from '../../stack-paths.ts';
import { describeUnset } from '../check-variables.ts';
import type { Declaration } from '../declaration.ts';
import type { Resolution } from '../resolution.ts';
import { type StagedInputs, stageInputs } from './stage-inputs.ts';

const standIns = new WeakMap<LoadedStack, Placeholders>();
/** These variables get no placeholder, because Windlass sets them for Compose, or because they configure Compose. */
export const RESERVED_VARIABLE = /^(?:PATH|HOME|LANG|(?:COMPOSE|DOCKER|LD)_\w*)$/;

/** Returns the declaration and the inputs to use in place of `found`. */
export async function addStandIns(
  resolution: Resolution,
  declaration: Declaration,
  found: StagedInputs,
): Promise<Declaration & StagedInputs> {
  const unset = new Set(
    found.sourceTexts?.flatMap((text) => findUnset(interpolate(text.replace(/^\s*#.*/gm, ''), found.lookup))),
  );
  const names = [...unset].filter((name) => !RESERVED_VARIABLE.test(name));
  const inMounts = new Set(found.unsetMounts.flatMap(({ variables }) => variables));
  const placeholders = new Placeholders(resolution.stack.name);
  standIns.set(resolution.stack, placeholders);
  // A number is the default placeholder, because Compose also accepts it as a name, a tag or a size.
  const getShape = (name: string): Shape => (inMounts.has(name) ? 'path' : guessShape(name, 'number'));
  const values = names.map((name) => [name, placeholders.get(name, getShape(name), '')]);
  const completed = { ...declaration, environment: { ...Object.fromEntries(values), ...declaration.environment } };
  // A variable can be part of a file's name.
  const inputs = names.length === 0 ? found : await stageInputs(resolution, completed);

  const literalEnvFiles = new Map(inputs.literalEnvFiles);
  const missing = new Set<string>();
  const assumeEmpty = (path: string): void => {
    missing.add(path);
    if (!path.startsWith('/')) resolution.staged.set(path, new Uint8Array());
  };
  for (const path of inputs.envFiles ?? [])
    if (!resolution.tracked.get(path) && !resolution.staged.has(path)) assumeEmpty(path);
  for (const [service, files] of inputs.serviceEnvFiles) {
    for (const { reference, values } of files)
      if (values === null && !reference.isOptional) assumeEmpty(reference.path);
    // Compose opens an absolute path itself, so that entry is taken out of the list.
    const references = files.map(({ reference }) => reference);
    const relative = references.filter(({ path }) => !path.startsWith('/'));
    if (relative.length < references.length) literalEnvFiles.set(service, relative);
  }
  const assumed = [...describeUnset(resolution, names), ...missing];
  if (assumed.length > 0)
    resolution.warn({
      code: 'HOST_INPUT_ASSUMED',
      summary: `not in git, so the controller must supply: ${formatNameList(assumed, 10)}`,
      help: "run `windlass validate` on the controller's host to check with the real values",
    });
  return { ...completed, ...inputs, literalEnvFiles };
}

/** Turns the errors that the controller's own files or variables could remove into warnings. */
export async function tolerateHostInputs(
  deps: Dependencies,
  stack: LoadedStack,
  diagnostics: readonly Diagnostic[],
): Promise<readonly Diagnostic[]> {
  const results: Diagnostic[] = [];
  for (const diagnostic of diagnostics) {
    const isDoubtful = diagnostic.severity === 'error' && (await mayDependOnHost(deps, stack, diagnostic));
    const note = 'this may depend on files or variables that only the controller has: run `windlass validate` there';
    const summary = standIns.get(stack)?.explain(diagnostic.summary) ?? diagnostic.summary;
    results.push({ ...diagnostic, summary, ...(isDoubtful && { severity: 'warning', help: note }) });
  }
  return results;
}

async function mayDependOnHost(
  { source }: Dependencies,
  stack: LoadedStack,
  { code, summary, place = stack.place }: Diagnostic,
): Promise<boolean> {
  const { files, layout } = stack;
  const readText = async (path: string): Promise<string> => {
    const entry = files.find((file) => file.path === path);
    return entry ? Buffer.from(await source.blob(entry.oid, MAX_PROJECT_FILE_BYTES)).toString() : '';
  };
  const readProject = async (): Promise<string> =>
    (await Promise.all((layout.kind === 'compose' ? layout.files : []).map(readText))).join('\n');
  if (code === 'REFERENCE_MISSING' || code === 'HOST_FILE_REFUSED' || code === 'MOUNT_VARIABLE_UNSET') return true;
  if (code === 'COMPOSE_EMPTY') return /\bprofiles\b/.test(await readProject());
  if (code === 'COMPOSE_INVALID' && hasWording(COMPOSE_WORDINGS.unknownKey, summary)) return false;
  if (standIns.get(stack)?.occursIn(summary)) return true;
  if (code !== 'COMPOSE_INVALID') return false;
  const { noFile, noEnvFile, requiredVariable } = COMPOSE_WORDINGS;
  if (hasWording([...noFile, ...noEnvFile, ...requiredVariable], summary)) return true;
  // Without a position, any variable may be the cause.
  if (JSON.stringify(place) === JSON.stringify(stack.place)) return (await readProject()).includes('$');
  return ((await readText(place.file)).split('\n')[place.line - 1] ?? '').slice(place.column - 1).includes('$');
}

export const containsStandIn = (stack: LoadedStack, text: string): boolean =>
  standIns.get(stack)?.occursIn(text) === true;
