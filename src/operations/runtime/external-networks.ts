// Remembers the external networks that were made by hand, and creates them again on a new host.

import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import type { RecordedNetwork } from '../../core/plan/externals.ts';
import { listHandMadeNetworks } from '../../core/plan/externals.ts';
import type { NamedSpec } from '../../core/swarm/objects.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

/**
 * The network drivers for which Docker can pick a subnet. It does not record whether the operator chose one instead.
 */
const AUTOMATIC_SUBNET = /^(?:bridge|overlay)$/;

export function recordExternalNetworks({ state, store }: Dependencies, { name, index }: EvaluatedStack): void {
  const desired = store.applied(name)?.desired;
  if (!desired) return;
  const { externalNetworks } = state.stack;
  const recorded = externalNetworks.get(name) ?? [];
  const networks = listHandMadeNetworks(desired, index, recorded);
  if (JSON.stringify(networks) !== JSON.stringify(recorded)) externalNetworks.put(name, networks);
}

/** Creates the recorded networks that the stack's node lacks. It never changes an existing one. */
export async function recreateNetworks(
  parent: OperationContext,
  stack: string,
  networks: readonly RecordedNetwork[],
  { signal, note }: { readonly signal: AbortSignal; readonly note?: (line: string) => void },
): Promise<void> {
  for (const { spec, needsSubnet } of networks) {
    const { deps, observer, node } = parent.forStack(stack);
    if ((await observer.observe('known')).networksByName.has(spec.Name)) continue;
    const subject = `the external network ${spec.Name} on node ${node.name}`;
    const create = (wanted: NamedSpec): Promise<Fault | null> =>
      deps.engine.createNetwork(wanted, signal).then(
        () => null,
        (error: unknown) =>
          error instanceof Fault && !signal.aborted && !isEngineUnavailable(error.code) ? error : Promise.reject(error),
      );
    const refusal = await create(spec);
    if (refusal === null) note?.(`created ${subject}`);
    else if (
      !needsSubnet &&
      AUTOMATIC_SUBNET.test(String(spec['Driver'])) &&
      !(await create({ ...spec, IPAM: undefined }))
    )
      note?.(`warning: created ${subject} with another subnet: ${refusal.message}`);
    else
      throw new Fault(
        refusal.code,
        `cannot create ${subject}: ${refusal.message}; create it with \`docker network create\``,
        { cause: refusal },
      );
  }
}
