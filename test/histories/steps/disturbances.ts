// The steps that stop, remove or disconnect a container behind Windlass's back.
import { listServers } from '../model/project.ts';
import { type Container, getService, isRunning } from '../system/engine.ts';
import { findCondition } from '../system/windlass.ts';
import { expectHead, type Scene, type Step } from './step.ts';

/** Each heal within an hour doubles the delay of the next, which would soon pass the bound of G5. */
export const MAX_DISTURBANCES = 4;

const findNetwork = ({ NetworkSettings }: Container): string | undefined =>
  Object.keys(NetworkSettings.Networks).find((name) => name !== 'none');

type Call = [method: string, path: string, body?: object];

const DISTURBANCES: Record<string, (container: Container) => Call> = {
  'stop a container': ({ Id }) => ['POST', `/containers/${Id}/stop`],
  'pause a container': ({ Id }) => ['POST', `/containers/${Id}/pause`],
  'remove a container': ({ Id }) => ['DELETE', `/containers/${Id}?force=1`],
  'disconnect a container': (container) => [
    'POST',
    `/networks/${findNetwork(container)}/disconnect`,
    { Container: container.Id },
  ],
};

const WEIGHTS: Record<string, number> = { 'pause a container': 1, 'disconnect a container': 4 };

async function expectRepair(scene: Scene, victim: Container, count: number): Promise<void> {
  const { model, world, judge } = scene;
  const service = getService(victim);
  // Unlike an inspection, the list of containers can still show the state before the disturbance.
  const isBack = async (): Promise<boolean> => {
    const containers = (await world.listContainers()).filter((container) => getService(container) === service);
    const answers = await Promise.all(containers.map(({ Id }) => world.engine.call('GET', `/containers/${Id}/json`)));
    const intact = answers
      .map(({ body }) => JSON.parse(body.toString()))
      .filter((found) => found.State?.Status === 'running' && (!findNetwork(victim) || findNetwork(found)));
    return intact.length >= count;
  };
  if (model.phase === 'broken') {
    await judge.waitForStatus(
      'G6',
      `${service} is healed or reported`,
      async (status) => findCondition(status, 'Healthy')?.status === 'False' || (await isBack()),
    );
    return;
  }
  await judge.waitForStatus('G5', `${service} is healed`, isBack);
  if (model.phase === 'ready') return expectHead(scene, { replaced: [service] });
  await judge.waitForHold();
  await judge.check(judge.running, { replaced: [service] });
}

export const DISTURBANCE_STEPS: readonly Step[] = Object.entries(DISTURBANCES).map(([name, toCall]) => {
  const needsNetwork = name === 'disconnect a container';
  return {
    name,
    weight: WEIGHTS[name] ?? 3,
    isPossible: (model, { head }) =>
      model.disturbances < MAX_DISTURBANCES &&
      (!needsNetwork ||
        (model.phase === 'ready' && listServers(head.project).some(({ address }) => address !== 'none'))),
    async run(scene, choices) {
      const { model, world, judge, note } = scene;
      const servers = listServers(judge.running.project).filter(({ address }) => !needsNetwork || address !== 'none');
      const { name: service, replicas } = choices.pick(servers);
      const victim = (await world.listContainers()).find((found) => getService(found) === service && isRunning(found));
      model.disturbances++;
      // A broken deploy may have taken the service down already, or may do so right now.
      const { status } = victim ? await world.engine.call(...toCall(victim)) : { status: 404 };
      note(status < 300 ? service : `${service}, which is down already`);
      if (victim && status < 300) await expectRepair(scene, victim, replicas);
      else if (model.phase !== 'broken') throw new Error(`the engine answers with ${status} for ${service}`);
    },
  };
});
