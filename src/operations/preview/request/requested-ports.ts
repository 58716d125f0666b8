// Finds the ports that a requested stack needs and that will be taken once the pull request is merged.
import { isHostPort } from '../../../core/render/variant.ts';
import type { Request } from '../../../core/spec/kinds/request.ts';
import type { Desired, PublishedPort } from '../../../core/state/desired.ts';
import { formatStackId, getNodeName } from '../../../core/state/stack-id.ts';
import { listOutgoingStacks } from '../../lifecycle/prune.ts';
import {
  addressesOverlap,
  formatPort,
  indexPortClaims,
  listDeclaredPorts,
} from '../../reconcile/port-and-name-claims.ts';
import { isDeployedVersion } from '../../restore/partial/compare-versions.ts';
import { rejectAmbiguousPorts } from '../../restore/plan/overrides.ts';
import type { Finding } from './finding.ts';
import type { MergedFleet } from './merged-fleet.ts';
import { isSealedFile, type RequestedStack } from './requested-stacks.ts';

const MAX_RESOLVED_STACKS = 20;
/** Compose's short syntax with one fixed host port. Ranges are left to the request's planning. */
const PORT_MAPPING = /^(?:\[?(.*?)\]?:)?(\d+):(\d+)(?:\/(\w+))?$/;

interface Claim {
  readonly key: string;
  readonly hostIp: string;
  readonly holder: string;
  readonly stack: string;
  readonly isCertain: boolean;
}

/** Throws USAGE for an ambiguous port. */
export async function checkRequestedPorts(
  merged: MergedFleet,
  request: Request,
  stacks: readonly RequestedStack[],
): Promise<readonly Finding[]> {
  const findings: Finding[] = [];
  for (const [node, onNode] of Map.groupBy(stacks, ({ target }) => getNodeName(target))) {
    const claims = await listMergedClaims(merged, node);
    for (const stack of onNode) findings.push(...(await checkStack(merged, request, stack, claims)));
  }
  return findings;
}

async function checkStack(
  merged: MergedFleet,
  { kind }: Request,
  requested: RequestedStack,
  claims: readonly Claim[],
): Promise<readonly Finding[]> {
  const { source, target, overrides } = requested;
  const { ports = {} } = overrides;
  const { desired, isCertain } = await predictStack(merged, requested);
  if (!desired) return [{ kind: 'doubt', why: `the ports of ${target} could not be checked before the merge` }];
  const unknown = Object.keys(ports).find((service) => !desired.services.some(({ name }) => name === service));
  if (unknown !== undefined)
    return [
      { kind: isCertain ? 'mistake' : 'doubt', why: `\`ports\` names ${unknown}, which is no service of ${source}` },
    ];
  if (isCertain && !desired.swarm)
    rejectAmbiguousPorts(ports, (service) => desired.services.find(({ name }) => name === service)?.ports.length === 1);
  const others = claims.filter(({ stack }) => stack !== target && !(kind === 'Move' && stack === source));
  return listNeededPorts(desired, ports).flatMap(({ service, port }): Finding[] => {
    const claim = others.find(({ key, hostIp }) => key === formatPort(port) && addressesOverlap(hostIp, port.hostIp));
    if (!claim || merged.placeholders.occursIn(String(port.published))) return [];
    const flag = `--port ${kind === 'Recover' ? `${source}.` : ''}${service}=PORT`;
    const why = `stack ${target} needs port ${claim.key}, which is used by ${claim.holder}; free the port, or create a new request with ${flag}`;
    return [{ why, kind: isCertain && claim.isCertain ? 'conflict' : 'doubt', stacks: [claim.stack] }];
  });
}

/** Prefers the deployed stack, whose ports were resolved with the real values. */
async function predictStack(
  { real, resolve, changed }: MergedFleet,
  { source, overrides, manifest, name, snapshot }: RequestedStack,
): Promise<{ readonly desired: Desired | undefined; readonly isCertain: boolean }> {
  const applied = real.deps.store.applied(source);
  if (
    applied &&
    !overrides.vars &&
    (manifest ? await isDeployedVersion(real, applied, manifest) : !changed.includes(source))
  )
    return { desired: applied.desired, isCertain: true };
  const desired = await resolve(name, snapshot);
  // A sealed file can set any port.
  const isCertain = desired !== null && manifest !== null && !manifest.files.some(isSealedFile);
  return { desired: desired ?? applied?.desired, isCertain };
}

function listNeededPorts(
  desired: Desired,
  overrides: Readonly<Record<string, readonly string[]>>,
): ReturnType<typeof listDeclaredPorts> {
  const declared = listDeclaredPorts(desired);
  const overridden = Object.entries(overrides).flatMap(([service, mappings]) => {
    const own = declared.filter((entry) => entry.service === service);
    const ports = isHostPort(mappings)
      ? own.map(({ port }) => ({ ...port, published: Number(mappings[0]) }))
      : mappings.flatMap(parseMapping);
    return ports.map((port) => ({ service, port }));
  });
  return [...declared.filter(({ service }) => !Object.hasOwn(overrides, service)), ...overridden];
}

function parseMapping(mapping: string): PublishedPort[] {
  const [, hostIp = '', published, target, protocol = 'tcp'] = PORT_MAPPING.exec(mapping) ?? [];
  return published ? [{ hostIp, published: Number(published), target: Number(target), protocol }] : [];
}

/** A stack that the pull request changes has the ports that it will declare, and one that it removes has none. */
async function listMergedClaims(merged: MergedFleet, node: string): Promise<readonly Claim[]> {
  const { real, confined, snapshot, changed } = merged;
  const released = listOutgoingStacks(confined.deps, snapshot.fleet).pruned.map(({ stack }) => stack);
  const claims: Claim[] = [];
  for (const stack of changed.filter((name) => getNodeName(name) === node).slice(0, MAX_RESOLVED_STACKS)) {
    const desired = await merged.resolve(stack, snapshot);
    const ports = desired ? listDeclaredPorts(desired).map(({ port }) => port) : [];
    if (!desired || ports.some(({ published }) => merged.placeholders.occursIn(String(published)))) continue;
    released.push(stack);
    // A stack that is stopped or held does not take its new ports at the merge.
    const isCertain = !real.deps.store.allHolds().get(stack)?.length;
    for (const port of ports)
      claims.push({ key: formatPort(port), hostIp: port.hostIp, holder: `stack ${stack}`, stack, isCertain });
  }
  const index = await real.forNode(node).observer.observe('known');
  for (const [key, holders] of indexPortClaims(index, (_, holder) => holder))
    for (const { hostIp, holder, project } of holders) {
      const stack = formatStackId(project, node);
      if (!released.includes(stack)) claims.push({ key, hostIp, holder, stack, isCertain: !changed.includes(stack) });
    }
  return claims;
}
