// Asks every configured engine what it runs, for `windlass init`. It opens no state directory and changes nothing.
import { EngineConnection } from '../adapters/docker/api/connection.ts';
import { listWorkloads } from '../adapters/docker/list-workloads.ts';
import { type Flags, textFlag } from '../cli/command.ts';
import { Fault } from '../core/fault.ts';
import type { EngineSurvey } from '../core/init/engine-projects.ts';
import { LOCAL_NODE } from '../core/state/placement.ts';
import { resolveNodeRoute } from './node-route.ts';
import { locateSettings } from './settings/locate.ts';
import { parseEngine } from './settings/nodes.ts';

export async function surveyEngines(flags: Flags, signal: AbortSignal): Promise<readonly EngineSurvey[]> {
  const options = parseEngine(textFlag(flags, 'host'), (await locateSettings(flags)).config);
  const others = flags['single-node'] === true ? [] : Object.keys(options.engines ?? {});
  const answers = await Promise.all(
    [...new Set([LOCAL_NODE, ...others])].map(async (node) => {
      const connection = new EngineConnection(resolveNodeRoute(node, options), async () => {});
      try {
        const identity = await connection.identify();
        const workloads = await listWorkloads(connection.host, identity.clusterId !== undefined, signal);
        return { node, problem: null, identity, workloads };
      } catch (error) {
        if (signal.aborted || !(error instanceof Fault)) throw error;
        return { node, problem: error.message, identity: null, workloads: [] };
      } finally {
        connection.close();
      }
    }),
  );
  // Each manager of a Swarm lists all of the Swarm's services, so they are reported only for the first such node.
  return answers.map(({ node, problem, identity, workloads }) => {
    const isFirstManager = answers.find((other) => other.identity?.clusterId === identity?.clusterId)?.node === node;
    return { node, problem, workloads: workloads.filter(({ kind }) => kind === 'container' || isFirstManager) };
  });
}
