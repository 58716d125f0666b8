// The variant whose Compose project is generated too, on one node or on two.
import type { Variant } from './history.ts';
import { Judge } from './judges/judge.ts';
import { describeProject, drawProject } from './model/project.ts';
import { COMMIT_STEPS } from './steps/commits.ts';
import { DATA_STEPS, MOVE } from './steps/data.ts';
import { DISTURBANCE_STEPS } from './steps/disturbances.ts';
import { INSTALL, selectStart } from './steps/starts.ts';
import { type Model, protect, type Step } from './steps/step.ts';
import { isProtectedSeed } from './system/protection.ts';
import { REMOTE_NODES, World } from './system/world.ts';

const LENGTH = 10;

export const createProjectVariant = (nodes: 1 | 2): Variant<Step> => ({
  salt: String(nodes),
  minLength: LENGTH,
  steps: [...COMMIT_STEPS, ...DISTURBANCE_STEPS, ...DATA_STEPS],
  createRun(seed, note) {
    const model: Model = { phase: 'ready', hasEarlierVersion: false, disturbances: 0, backup: null, hasMoved: false };
    const world = new World();
    const judge = new Judge(world);
    const scene = { model, world, judge, note };
    const start = nodes === 1 ? selectStart(seed) : INSTALL;
    return {
      world,
      startName: start.name,
      async start(choices) {
        const project = drawProject(choices, nodes === 1 ? 'local' : REMOTE_NODES[0]);
        note(describeProject(project));
        await world.create(project.node);
        await start.run(scene, project, choices);
        await judge.records.append();
        if (isProtectedSeed(seed)) await protect(scene);
      },
      allows(step, done) {
        // Every history with two nodes gets to its move.
        if (done >= LENGTH / 2 && MOVE.isPossible(model, world)) return step === MOVE;
        // A history goes on until the stack is Ready, so that the judges see what its last steps did.
        return (done < LENGTH || model.phase !== 'ready') && step.isPossible(model, world);
      },
      async perform(step, choices) {
        await step.run(scene, choices);
        await judge.records.append();
      },
    };
  },
});
