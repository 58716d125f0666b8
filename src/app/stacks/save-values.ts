// Saves the values that only a stack's running containers have, to the overlay or the vault. No result holds a value.

import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { formatEnvFile } from '../../core/render/interpolation.ts';
import type { LoadedFleet, LoadedStack } from '../../core/spec/loaded.ts';
import type { OperationContext } from '../../operations/context.ts';
import { rememberOverlayIfSafe } from '../../operations/overlay/setting.ts';
import { InvalidStack } from '../../operations/resolve/invalid-stack.ts';
import { checkRevision } from '../../operations/source/check-revision.ts';
import { EDITED_INPUT_HELP } from '../../operations/takeover/edited-inputs.ts';
import { findMissingValues } from '../../operations/takeover/find-missing-values.ts';
import type { Scope } from '../../ports/vault.ts';
import type { StackInput } from '../call.ts';
import { fetchFleet } from '../source.ts';
import { requireVault } from '../vault/access.ts';
import { setSecret } from '../vault/secrets.ts';
import { createUnknownStackFault } from './lookup.ts';

export interface SaveValuesInput extends StackInput {
  /** Where variables go. By default that is the overlay, if the stack would read them there. */
  readonly to?: 'overlay' | 'vault' | undefined;
}

export interface SaveValuesResult {
  readonly stack: string;
  /** `place` is the path of a file, or a scope of the vault. */
  readonly saved: readonly { readonly name: string; readonly to: 'overlay' | 'vault'; readonly place: string }[];
  /** The entries that the stack's `vars` need before the values in the vault take effect. */
  readonly vars: Readonly<Record<string, string>>;
  readonly skipped: readonly { readonly name: string; readonly reason: string }[];
}

export async function saveValues(
  parent: OperationContext,
  { stack: name, to }: SaveValuesInput,
): Promise<SaveValuesResult> {
  const snapshot = await fetchFleet(parent);
  // The commit decides where the values are written, so it must pass the same checks as a commit that is deployed.
  const rejection = await checkRevision(parent, snapshot.revision.commit);
  if (rejection) throw rejection;
  const stack = snapshot.fleet.stacks.get(name);
  const errors = snapshot.fleet.broken.get(name);
  if (!stack) throw errors ? new InvalidStack(errors) : createUnknownStackFault(parent, name, snapshot);
  const ctx = parent.forStack(stack);
  const { hostFiles } = ctx.deps;
  const missing = await findMissingValues(ctx.deps, stack, snapshot, await ctx.observer.observeFor(stack));
  const saved: SaveValuesResult['saved'][number][] = [];
  const skipped: SaveValuesResult['skipped'][number][] = [];
  const vars: Record<string, string> = {};

  async function saveToVault(key: string, scope: Scope, value: string): Promise<boolean> {
    if (((await requireVault(ctx).find(key, [scope])) ?? value) !== value) {
      skipped.push({ name: key, reason: `${scope} already has another value for it in the vault` });
      return false;
    }
    await setSecret(ctx, { key, scope, value });
    saved.push({ name: key, to: 'vault', place: scope });
    return true;
  }

  async function saveToOverlay(path: string, values: ReadonlyMap<string, string>, isRaw = false): Promise<void> {
    const place = join(hostFiles.overlay ?? '', path);
    await hostFiles.appendInOverlay(place, formatEnvFile(values, isRaw));
    await rememberOverlayIfSafe(ctx.deps);
    for (const key of values.keys()) saved.push({ name: key, to: 'overlay', place });
  }

  const dotenv = join(stack.layout.kind === 'compose' ? stack.layout.directory : '', '.env');
  const obstacle = findOverlayObstacle(ctx, stack, snapshot.fleet);
  const dotenvObstacle = obstacle ?? findDotenvObstacle(stack, dotenv, [...missing.variables.keys()]);
  if (to === 'overlay' && dotenvObstacle !== null && missing.variables.size > 0)
    throw new Fault('USAGE', `cannot save the values of ${name} to the overlay: ${dotenvObstacle}; use --to vault`);

  for (const [{ key, scopes }, value] of missing.secrets) await saveToVault(key, scopes[0] ?? 'fleet', value);
  if (to === 'vault' || dotenvObstacle !== null) {
    for (const [key, value] of missing.variables)
      if (await saveToVault(key, `stack/${name}`, value)) vars[key] = `ref+vault://${key}`;
  } else if (missing.variables.size > 0) await saveToOverlay(dotenv, missing.variables);
  for (const [path, { values, isRaw }] of missing.envFiles) {
    if (values.size === 0) continue;
    const reason = path.startsWith('/')
      ? 'it has an absolute path'
      : to === 'vault'
        ? '--to vault was given'
        : obstacle;
    if (reason === null) await saveToOverlay(path, values, isRaw);
    else skipped.push({ name: path, reason: `an env file can be saved only to the overlay, but ${reason}` });
  }
  for (const path of missing.editedFiles)
    skipped.push({ name: path, reason: `git tracks it, and it was edited on the host; ${EDITED_INPUT_HELP}` });
  for (const variable of missing.open)
    skipped.push({ name: variable, reason: 'the containers do not show its value; set it in `vars` or the .env' });
  return { stack: name, saved, vars, skipped };
}

function findOverlayObstacle({ deps }: OperationContext, stack: LoadedStack, fleet: LoadedFleet): string | null {
  const { overlay, isOverlayOnNode } = deps.hostFiles;
  if (overlay === null) return 'none is set';
  if (isOverlayOnNode) return 'it is on the node';
  const { layout } = stack;
  if (layout.kind !== 'compose') return 'an app reads no env file';
  const other = [...fleet.stacks.values()].find(
    (other) => other !== stack && other.layout.kind === 'compose' && other.layout.directory === layout.directory,
  );
  return other ? `${other.name} reads the same folder` : null;
}

function findDotenvObstacle(
  { layout, files, vars }: LoadedStack,
  dotenv: string,
  names: readonly string[],
): string | null {
  if (layout.kind === 'compose' && layout.envFiles) return 'the stack reads its `envFiles` instead of a .env';
  if (files.some(({ path }) => path === dotenv)) return `git tracks ${dotenv}`;
  const declared = names.find((name) => Object.hasOwn(vars, name));
  return declared === undefined ? null : `${declared} in \`vars\` would override it`;
}
