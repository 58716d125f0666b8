// Checks the stacks against each other (unique names, known dependencies, no cycles) and orders them.
import { formatCycle, sortIntoLayers } from '../../plan/layers.ts';
import { getNodeName, getProjectName } from '../../state/stack-id.ts';
import { type Diagnostic, hasErrors, type Place, sortDiagnostics } from '../diagnostic.ts';
import type { AppSpec } from '../kinds/app.ts';
import type { LoadedFleet, LoadedStack } from '../loaded.ts';
import { didYouMean, formatNameList } from '../suggest.ts';
import type { Path } from '../yaml.ts';
import type { LoadContext } from './context.ts';
import type { Candidate } from './declaration.ts';
import { fleetInvalid } from './diagnostics.ts';
import { warnAboutSharedDatabases } from './shared-databases.ts';

type Stacks = ReadonlyMap<string, LoadedStack>;

export function assembleFleet(ctx: LoadContext, candidates: readonly Candidate[]): LoadedFleet {
  const fleetError = ctx.diagnostics.find(({ severity }) => severity === 'error');
  const stacks = new Map<string, LoadedStack>();
  const broken = new Map<string, readonly Diagnostic[]>();
  const markBroken = (name: string, diagnostics: readonly Diagnostic[]): void => {
    stacks.delete(name);
    broken.set(name, sortDiagnostics(diagnostics.map((diagnostic) => ({ ...diagnostic, stack: name }))));
  };
  const byName = new Map<string, [Candidate, ...Candidate[]]>();
  for (const candidate of candidates) {
    const { name, diagnostics } = candidate;
    const cause = diagnostics.find(({ severity }) => severity === 'error')?.place;
    const place = cause && cause.file !== candidate.place.file ? cause : candidate.place;
    byName.set(name, [candidate, ...(byName.get(name) ?? [])]);
    if (!candidate.isNameCertain)
      ctx.diagnostics.push({
        severity: 'error',
        code: 'NAME_UNKNOWN',
        summary: `${place.file} cannot be read, so the name of its stack is not certain`,
        detail: `assuming \`${name}\`; no stack is removed until it can be read`,
        place,
      });
  }
  for (const [name, duplicates] of [...byName].sort(([a], [b]) => (a < b ? -1 : 1))) {
    const [{ stack, diagnostics }] = duplicates;
    // If fleet.yaml is invalid, only that is reported, because other errors may follow from its missing defaults and
    // variables.
    if (fleetError) markBroken(name, [fleetInvalid(fleetError)]);
    else if (duplicates.length > 1) markBroken(name, reportDuplicates(duplicates));
    else if (!stack || hasErrors(diagnostics)) markBroken(name, diagnostics);
    else stacks.set(name, stack);
  }

  const names = new Set(byName.keys());
  const locate = (stack: LoadedStack, edge: Edge | undefined): Place => {
    const document = byName.get(stack.name)?.[0].document;
    return document?.place(edge ? findEdgePath(edge, document.value?.dependsOn ?? []) : []) ?? stack.place;
  };
  for (const [name, stack] of stacks) {
    const errors = checkDependencies(stack, names, stacks, (edge) => locate(stack, edge));
    if (errors.length > 0) markBroken(name, errors);
  }
  for (const [name, cycle] of orderStacks(stacks).cycles) {
    const stack = stacks.get(name);
    if (!stack) continue;
    const edge = listEdges(stack).find(({ provider }) => provider === (cycle[1] ?? name));
    markBroken(name, [
      {
        severity: 'error',
        code: 'DEPENDENCY_CYCLE',
        summary: `the stack depends on itself: ${formatCycle(cycle)}`,
        detail: 'expected `integrate` and `dependsOn` without a cycle',
        help: 'remove one of the dependencies',
        place: locate(stack, edge),
      },
    ]);
  }
  ctx.diagnostics.push(
    ...warnAboutSharedDatabases(stacks, (stack, plug) =>
      locate(
        stack,
        listEdges(stack).find((edge) => edge.plug === plug),
      ),
    ),
  );
  const awaitingNode = new Map(
    candidates.flatMap(({ name, stack, nodeStatus }) =>
      stack && nodeStatus === 'unconfigured' ? [[name, stack] as const] : [],
    ),
  );
  const suspensions = new Map<string, string>();
  for (const [name, [{ document }, duplicate]] of byName) {
    const suspend = document?.value?.suspend;
    if (suspend && suspend.until === undefined && !duplicate) suspensions.set(name, suspend.reason);
  }
  return {
    ...(suspensions.size > 0 ? { suspensions } : {}),
    ...(awaitingNode.size > 0 ? { awaitingNode } : {}),
    commit: ctx.input.listing.commit,
    stacks,
    broken,
    // A stack that runs on several nodes reports the same problem once for each node, so duplicates are dropped.
    diagnostics: sortDiagnostics([...new Map(ctx.diagnostics.map((item) => [JSON.stringify(item), item])).values()]),
    layers: orderStacks(stacks).layers,
  };
}

interface Edge {
  readonly provider: string;
  readonly path: Path;
  readonly plug?: string;
}

const listEdges = (stack: LoadedStack): Edge[] => [
  ...Object.entries(stack.integrate).map(([plug, provider]) => ({ provider, plug, path: ['integrate', plug] })),
  ...stack.dependsOn.map((provider, index) => ({ provider, path: ['dependsOn', index] })),
  ...(stack.previousCopy ? [{ provider: stack.previousCopy, path: ['nodes'] }] : []),
];

/**
 * Returns the key path of a dependency in the Stack document. One entry of `dependsOn` expands to several dependencies
 * if that stack runs on several nodes, so the index in `path` may differ from the written one.
 */
function findEdgePath({ provider, path }: Edge, written: readonly string[]): Path {
  if (path[0] !== 'dependsOn') return path;
  const index = written.indexOf(written.includes(provider) ? provider : getProjectName(provider));
  return index < 0 ? path : ['dependsOn', index];
}

const orderStacks = (stacks: Stacks): ReturnType<typeof sortIntoLayers> =>
  sortIntoLayers(
    new Map([...stacks].map(([name, stack]) => [name, [...new Set(listEdges(stack).map(({ provider }) => provider))]])),
  );

function reportDuplicates(duplicates: readonly Candidate[]): Diagnostic[] {
  const files = duplicates.map(({ place }) => place.file).sort();
  const origins = duplicates.map(({ nameOrigin, place }) => nameOrigin ?? place.file).sort();
  return duplicates.flatMap(({ name, place, diagnostics }): Diagnostic[] => [
    ...diagnostics.filter(({ severity }) => severity === 'error'),
    {
      severity: 'error',
      code: 'STACK_TWICE',
      summary: `the stack \`${name}\` is declared twice: the name comes from ${origins.join(' and from ')}`,
      detail: `by ${files.join(' and ')}`,
      help: 'rename one of them with `name:` in its stack.yaml',
      place,
    },
  ]);
}

function checkDependencies(
  stack: LoadedStack,
  names: ReadonlySet<string>,
  stacks: Stacks,
  locate: (edge: Edge) => Place,
): Diagnostic[] {
  const diagnostics: Diagnostic[] = [];
  for (const edge of listEdges(stack)) {
    const { plug, provider } = edge;
    const error = (code: string, summary: string, detail: string, more: { help?: string } = {}) =>
      diagnostics.push({ severity: 'error', code, summary, detail, ...more, place: locate(edge) });
    if (!names.has(provider)) {
      const known = [...names].filter((name) => name !== stack.name);
      error(
        'PROVIDER_UNKNOWN',
        `unknown stack \`${provider}\``,
        `expected one of ${formatNameList(known)}`,
        didYouMean(provider, provider.includes('@') ? known : known.map(getProjectName)),
      );
      continue;
    }
    if (plug !== undefined && getNodeName(provider) !== stack.node)
      error(
        'PROVIDER_ELSEWHERE',
        `the stack \`${provider}\` is on another node`,
        `expected both on one engine; \`${stack.name}\` is on \`${stack.node}\``,
        { help: `run the provider on \`${stack.node}\` too, or use \`dependsOn\` and a published port` },
      );
    // A broken provider is not an error of this stack, which waits for it at deploy time.
    const other = stacks.get(provider);
    if (!other || plug === undefined || stack.layout.kind !== 'app' || provider === stack.name) continue;
    const wanted = (stack.layout.app.spec as AppSpec).plugs?.[plug]?.interface;
    const provided = other.layout.kind === 'app' ? Object.keys((other.layout.app.spec as AppSpec).provides ?? {}) : [];
    if (wanted !== undefined && !provided.includes(wanted))
      error(
        'INTERFACE_NOT_PROVIDED',
        `the stack \`${provider}\` does not provide \`${wanted}\``,
        provided.length === 0 ? 'it provides nothing' : `it provides ${formatNameList(provided)}`,
      );
  }
  return diagnostics;
}
