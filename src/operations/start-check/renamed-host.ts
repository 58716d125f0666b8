// Holds a commit that gives a service another host name than the generated one under which it has stored data.
import { mayKeepHostname } from '../../core/archive/hostname-data.ts';
import { ignoreFault } from '../../core/fault.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { findDataHostname } from '../runtime/compose/kept-hostnames.ts';
import { awaitsData } from '../storage/describe-vanished.ts';
import { isRestoring } from '../storage/review-deploy.ts';

export async function listRenamedHosts(deps: Dependencies, evaluated: EvaluatedStack): Promise<readonly Stake[]> {
  const { stack, applied, resolved, index, diff, allowedLoss } = evaluated;
  if (!applied || resolved.desired.swarm || !awaitsData(stack) || allowedLoss === 'on-disk') return [];
  const stakes: Stake[] = [];
  for (const service of resolved.desired.services) {
    const before = applied.desired.services.find(({ name }) => name === service.name);
    if (!before || !mayKeepHostname(before) || mayKeepHostname(service) || service.replicas === 0) continue;
    const isCreated = diff.changes.some((change) => change.service === service.name && /create$/.test(change.repair));
    if (!isCreated || isRestoring(deps, evaluated)) continue;
    const hostname = await findDataHostname(deps, { desired: applied.desired, index }, service.name);
    const project = hostname && (await resolved.project().catch(ignoreFault));
    if (project && hostname !== project.services[service.name]?.hostname)
      stakes.push({
        code: 'DATA_LEFT_BEHIND',
        services: [service.name],
        message: `${service.name} stores data under its host name ${hostname}, and would get another name`,
        cure: `write \`hostname: "${hostname}"\` for ${service.name} in the Compose file`,
        acceptedBy: 'without-data',
        endsByEdit: true,
      });
  }
  return stakes;
}
