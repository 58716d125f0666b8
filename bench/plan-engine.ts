// Measures the plan engine alone: 1,000 targets × 10 no-op steps with a silent observer.
import { silentObserver } from '../src/engine/observers/silent.ts';
import { Plan } from '../src/engine/plan.ts';
import { NoopStep } from '../src/engine/step.ts';
import { type Row, round } from './rig.ts';

export async function benchPlanEngine(): Promise<Row> {
  const build = () => {
    const plan = new Plan('bench');
    const phase = plan.addPhase('all');
    for (let index = 0; index < 1_000; index++) phase.addTargets({ id: `target-${index}`, payload: null });
    for (let index = 0; index < 10; index++) phase.addStep(new NoopStep(`step-${index}`));
    return plan.build();
  };
  const startedAt = performance.now();
  const { cells } = await build().execute({ progress: silentObserver });
  return {
    bench: 'plan-engine',
    kind: 'in-process',
    stacks: cells.length,
    oursMs: round(performance.now() - startedAt),
    peer: '',
    peerMs: null,
    ratio: null,
    budgetMs: 1_000,
    note: `${cells.length} cells of no-op steps`,
  };
}
