// Names what a stack needs from its operator: a hold, and the faults that hold nothing because they are deployed already.
// The checks read only git and the stored state, so they cost no call to a node.

import { isServerImage } from '../../../core/databases/products.ts';
import { toSafeLine } from '../../../core/escape-text.ts';
import type { LoadedFleet } from '../../../core/spec/loaded.ts';
import { formatNameList } from '../../../core/spec/suggest.ts';
import { explainGap } from '../../../core/start-check/value-gaps.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { findMountRoot } from '../../../core/state/relative-bind.ts';
import { formatLocation, getAddress, isUnnamed } from '../../../core/storage/location.ts';
import { formatAddressedPort } from '../../../core/swarm/addressed-ports.ts';
import { isDatabaseClient } from '../../../operations/backup/backup-needs.ts';
import { listUnpruned } from '../../../operations/backup/backup-schedule.ts';
import type { OperationContext } from '../../../operations/context.ts';
import type { Dependencies } from '../../../operations/dependencies.ts';
import { findReplacement } from '../../../operations/guards/blocking-states.ts';
import { listNegations } from '../../../operations/reconcile/added-negations.ts';
import { readCurrentFleet } from '../../../operations/source/current-fleet.ts';
import { getTreeDir } from '../../../operations/stack-paths.ts';
import { readStartHold } from '../../../operations/start-check/read-hold.ts';
import { NO_DATABASE } from '../../../operations/start-check/second-server.ts';
import { type CheckResult, toWarning } from './check-result.ts';

const warn = (check: string, says: string, help: string): CheckResult => toWarning(check, toSafeLine(says), help);

export async function checkStacks(ctx: OperationContext): Promise<readonly CheckResult[]> {
  const { deps } = ctx;
  // The `source` check reports an unreadable fleet.
  const snapshot = await readCurrentFleet(ctx).catch(() => null);
  if (!snapshot) return [];
  const results: CheckResult[] = [];
  for (const [name, stack] of snapshot.fleet.stacks) {
    // The record of a deploy by an earlier release has neither the traced values nor the addresses of ports.
    const resolved = deps.store.resolved(name);
    const hold = readStartHold(deps, name);
    if (hold) results.push(warn('holds', `${name} is held: ${hold.stakes.join('; ')}`, hold.cure));
    else results.push(...checkSecrets(name, resolved));
    results.push(...checkPorts(deps, name, resolved));
    for (const { summary, help = '' } of listNegations(stack))
      results.push(warn('exclusions', `${name}: ${summary}`, help));
  }
  for (const name of listUnpruned(deps, snapshot)) {
    const says = `${name} is not in git, and is backed up on its last schedule until it is pruned`;
    results.push(warn('undeclared', says, `declare it in git, or run \`windlass prune ${name}\``));
  }
  return [...results, ...checkSharedData(deps, snapshot.fleet)];
}

function checkSecrets(stack: string, resolved: Desired | null): readonly CheckResult[] {
  const gaps = resolved?.values?.gaps.filter(({ secret }) => secret !== undefined) ?? [];
  return gaps.map((gap) => {
    const { cause, cure } = explainGap(gap);
    const secret = gap.kind === 'reference' ? 'a secret reference as text' : 'a blank or shortened secret';
    const says = `${stack}: ${gap.service} is declared with ${secret} in ${gap.path}, because ${cause}`;
    return warn('secrets', says, `${cure}; if the service has stored that secret, change it there too`);
  });
}

function checkPorts({ state, store }: Dependencies, stack: string, resolved: Desired | null): readonly CheckResult[] {
  const ports = resolved?.swarm?.addressedPorts ?? [];
  if (ports.length === 0) return [];
  const deployed = store.applied(stack)?.desired.swarm?.addressedPorts?.map(({ port }) => port);
  const open = deployed ?? state.stack.addressedPorts.get(stack) ?? [];
  const help = 'remove the port, or restrict it with a firewall and remove the address';
  return ports
    .filter(({ port }) => open.includes(port))
    .map((port) => warn('ports', `${stack}: Swarm publishes ${formatAddressedPort(port)}`, help));
}

/** Finds database servers on the same files, and stacks of one Compose file that write to one of its relative folders. */
function checkSharedData(deps: Dependencies, fleet: LoadedFleet): readonly CheckResult[] {
  const writers = [...fleet.stacks.values()].flatMap(({ name, layout }) => {
    const uses = deps.state.stack.storage.get(name)?.uses ?? [];
    const desired = uses.length > 0 && findReplacement(deps, name) === null && deps.store.applied(name)?.desired;
    if (!desired) return [];
    const tree = getTreeDir(deps.settings.stateDir, name);
    return uses.flatMap(({ service, target, location, isWritable }) => {
      if (!isWritable || isUnnamed(location) || NO_DATABASE.test(target)) return [];
      const definition = desired.services.find((candidate) => candidate.name === service);
      const isServer = definition && isServerImage(definition.image) && !isDatabaseClient(definition);
      const isRelative = location.kind === 'path' && findMountRoot(desired, tree, location.path) !== undefined;
      const file = isRelative && layout.kind !== 'app' && layout.files[0];
      const role = isServer ? 'server' : file;
      return role
        ? [{ name, location, key: JSON.stringify([role, location.node, location.swarmNode, getAddress(location)]) }]
        : [];
    });
  });
  return [...Map.groupBy(writers, ({ key }) => key).values()].flatMap((group) => {
    const names = [...new Set(group.map(({ name }) => name))];
    if (names.length < 2) return [];
    const says = `${formatNameList(names)} keep their data in the same place, ${formatLocation(group[0]!.location)}`;
    const help =
      'give each a volume or folder of its own; to share files other than a database, mount their absolute path';
    return warn('storage', says, help);
  });
}
