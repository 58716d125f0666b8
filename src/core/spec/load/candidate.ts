// Validates a declared stack, unless an earlier load has validated the same input. A stack that a commit leaves
// unchanged keeps its `LoadedStack` object. Loaded commits then share their memory, and the controller sees at once
// which stacks changed.
//
// A cache that is keyed by a `LoadedStack` must not depend on other stacks, because those can change while the object
// stays the same.

import { readAppBackup } from '../../render/app/render-app.ts';
import type { Fleet } from '../kinds/fleet.ts';
import type { LoadedStack } from '../loaded.ts';
import { buildAppStack } from './app-stack.ts';
import type { Apps } from './apps.ts';
import { buildComposeStack, findBackupFile } from './compose-stack.ts';
import type { LoadContext } from './context.ts';
import type { Candidate, Declaration } from './declaration.ts';
import { resolveSettings } from './settings.ts';
import type { StackLinks, StackReferences } from './stack-references.ts';

interface CachedCandidate {
  readonly input: unknown;
  readonly candidate: Candidate;
  /** The `LoadedStack` objects that were built for this stack and that loaded commits may still hold. */
  readonly versions: readonly WeakRef<LoadedStack>[];
}

export function getCandidate(
  ctx: LoadContext,
  apps: Apps,
  references: StackReferences,
  declaration: Declaration,
): Candidate {
  const { name, document, project } = declaration;
  const links = references.link(declaration);
  const previousCopy = references.copies.get(name)?.find((_, index, all) => all[index + 1] === name);
  const app = project ? undefined : document?.value?.app;
  // The cached result is reused while `input` is unchanged, so it must list everything that `buildCandidate` reads.
  // Documents, projects and apps are cached objects, so they compare fast.
  const input = [
    declaration,
    links,
    previousCopy,
    ctx.fleet,
    project && findBackupFile(ctx, project),
    app === undefined ? null : (apps.use(app) ?? apps.names),
  ];
  const key = `candidate ${name}`;
  const cached = ctx.getCached<CachedCandidate>(key);
  if (cached && isSame(cached.input, input)) return cached.candidate;
  const built = buildCandidate(ctx, apps, declaration, links, previousCopy);
  // An earlier object with the same content is reused. Most edits of fleet.yaml change few stacks, and all earlier
  // versions are searched because an older commit may have been loaded in between.
  const earlier = (cached?.versions ?? []).flatMap((version) => version.deref() ?? []);
  const stack = earlier.find((version) => isSame(version, built.stack)) ?? built.stack;
  const versions = [...new Set(stack ? [stack, ...earlier] : earlier)].map((version) => new WeakRef(version));
  const candidate = { ...built, stack, nameOrigin: declaration.nameOrigin };
  ctx.cacheIfReadable(key, { input, candidate, versions }, candidate.diagnostics);
  return candidate;
}

function buildCandidate(
  ctx: LoadContext,
  apps: Apps,
  unlinked: Declaration,
  { diagnostics, ...links }: StackLinks,
  previousCopy: string | undefined,
): Candidate {
  const { node, document, project } = unlinked;
  const declaration = { ...unlinked, diagnostics: [...unlinked.diagnostics, ...diagnostics] };
  const settings = {
    ...links,
    node,
    ...(previousCopy ? { previousCopy } : {}),
    ...resolveSettings(document?.value ?? null, ctx.fleet?.value ?? null),
  };
  const built =
    project && document?.value?.app === undefined
      ? buildComposeStack(ctx, declaration, project, settings)
      : buildAppStack(ctx, apps, declaration, settings);
  return { ...built, stack: built.stack && withBackupDefaults(built.stack, ctx.fleet?.value ?? null) };
}

const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;

/**
 * Compares arrays and plain objects by content, and all else by identity. The order of keys counts, because digests
 * depend on it.
 */
function isSame(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true;
  if (Array.isArray(a) && Array.isArray(b)) return a.length === b.length && a.every((item, at) => isSame(item, b[at]));
  if (!isRecord(a) || !isRecord(b)) return false;
  const keys = Object.keys(a);
  const otherKeys = Object.keys(b);
  return keys.length === otherKeys.length && keys.every((key, at) => key === otherKeys[at] && isSame(a[key], b[key]));
}

/**
 * Gives the fleet's `defaults.backup` to a stack that has no backup schedule.
 * A stack with its own schedule inherits nothing, so a new default never removes the archives that it has kept.
 */
function withBackupDefaults(stack: LoadedStack, fleet: Fleet | null): LoadedStack {
  const defaults = fleet?.defaults?.backup;
  if (!defaults) return stack;
  const own = { ...(stack.layout.kind === 'app' && readAppBackup(stack.layout.app)?.value), ...stack.backup };
  if (own.schedule !== undefined) return stack;
  const inherited = Object.fromEntries(Object.entries(defaults).filter(([key]) => !Object.hasOwn(own, key)));
  return { ...stack, backup: { ...inherited, ...stack.backup }, inheritsBackupSchedule: true };
}
