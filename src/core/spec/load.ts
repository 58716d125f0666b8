// Turns the files of one commit into stacks. The loader is a pure coroutine: it yields what it needs to read.
// A declared stack is never left out. If it cannot be read it is `broken`, and if its name is uncertain the fleet has an error.
import { checkBackupReferences } from './kinds/backup.ts';
import { Apps } from './load/apps.ts';
import { assembleFleet } from './load/assemble.ts';
import type { Reading } from './load/batch-reads.ts';
import { getCandidate } from './load/candidate.ts';
import { type LoadCache, LoadContext } from './load/context.ts';
import { discoverStacks } from './load/discover.ts';
import { listStackFiles } from './load/dropped-includes.ts';
import { findTracked } from './load/file-names.ts';
import { findHiddenStacks } from './load/hidden-stacks.ts';
import { keepDeployedNames } from './load/names.ts';
import { checkFleetNodes } from './load/node-selection.ts';
import { checkImageSchedule, checkWindows, resolveWindows } from './load/settings.ts';
import { dropIncludedProjects, reportDeclaredLeftOut, reportUndiscoveredProjects } from './load/skipped.ts';
import { StackReferences } from './load/stack-references.ts';
import { claimDeployedStacks } from './load/uncertain-nodes.ts';
import { reportUnreadFiles } from './load/unread-files.ts';
import type { LoadInput, Loading } from './loaded.ts';

export type { LoadCache };

export function* load(input: LoadInput, cache: LoadCache = new Map()): Loading {
  const ctx = new LoadContext(input, cache);
  yield* readFleetDocument(ctx);
  const apps = new Apps(ctx);
  yield* apps.readFleetApps();

  const {
    declarations: found,
    aliases,
    changedNameRecords,
  } = yield* keepDeployedNames(ctx, yield* discoverStacks(ctx));
  reportUndiscoveredProjects(ctx, found);
  const { kept, droppedIncludes } = dropIncludedProjects(ctx, found);
  const declarations = claimDeployedStacks(ctx, kept);
  reportDeclaredLeftOut(ctx, declarations);
  const hidden = yield* findHiddenStacks(ctx, declarations);
  const hiddenNames = hidden.map(({ name }) => name);
  const references = new StackReferences(ctx, declarations, hiddenNames, aliases);
  const { copies } = references;
  const candidates = declarations.map((declaration) => getCandidate(ctx, apps, references, declaration));
  ctx.diagnostics.push(...apps.warnAboutUnused(), ...references.warnAboutUnknownMembers());
  if (input.reportsUnreadFiles) yield* reportUnreadFiles(ctx, declarations);
  ctx.trimCache();

  const rootStack = declarations.find(({ folder }) => folder === '')?.name;
  const freezes = resolveWindows({ windows: [] }, ctx.fleet?.value ?? null);
  const fleet = assembleFleet(ctx, [...candidates, ...hidden]);
  return {
    ...fleet,
    stackFiles: listStackFiles(declarations, (stack) => fleet.broken.has(stack)),
    ...(droppedIncludes.length > 0 ? { droppedIncludes } : {}),
    ...(copies.size > 0 ? { copies } : {}),
    ...(rootStack ? { rootStack } : {}),
    ...(freezes.length > 0 ? { freezes } : {}),
    changedNameRecords,
  };
}

function* readFleetDocument(ctx: LoadContext): Reading<void> {
  const [file] = findTracked(ctx.tree, '', ['fleet.yaml', 'fleet.yml']);
  if (file === undefined) return;
  const fleet = yield* ctx.readDocument('Fleet', file);
  ctx.fleet = fleet;
  ctx.diagnostics.push(...fleet.diagnostics, ...checkFleetNodes(ctx, fleet));
  const imageSchedule = fleet.value?.defaults?.imageUpdates?.schedule;
  if (imageSchedule)
    ctx.diagnostics.push(...checkImageSchedule(imageSchedule, (path) => fleet.place(['defaults', ...path])));
  ctx.diagnostics.push(
    ...checkBackupReferences(fleet.value?.defaults?.backup ?? {}, { jobs: [], services: null }, (path) =>
      fleet.place(['defaults', 'backup', ...path]),
    ),
    ...checkWindows(fleet.value?.defaults?.windows, (path) => fleet.place(['defaults', 'windows', ...path])),
  );
}
