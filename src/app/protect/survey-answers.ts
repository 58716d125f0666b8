// Finds the stacks whose copies cannot be asked for a page. It sends the live stacks no request.
import { OTHER_PROTOCOLS } from '../../core/ask/blind-spots.ts';
import { isWorking } from '../../core/ask/compare.ts';
import { listAskedServices } from '../../core/ask/settings.ts';
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { UnaskedStack } from '../../core/protect/report.ts';
import { listHealthchecks } from '../../operations/ask/first-answers.ts';
import { selectAnswers } from '../../operations/ask/later-answers.ts';
import { listServicePorts } from '../../operations/ask/service-client.ts';
import { CONCURRENCY, type Run } from './survey-stacks.ts';

/** Leaves out the stacks with a `test` hook, and those whose ports cannot be read. */
export async function listUnaskedStacks(run: Run, names: readonly string[]): Promise<readonly UnaskedStack[]> {
  const found = new Map<string, UnaskedStack | null>();
  await forEachConcurrently(names, CONCURRENCY, async (name) => {
    found.set(name, await surveyAnswers(run, name).catch(ignoreFault));
  });
  run.signal.throwIfAborted();
  return names.flatMap((name) => found.get(name) ?? []);
}

async function surveyAnswers({ ctx, deployed, signal }: Run, name: string): Promise<UnaskedStack | null> {
  const stack = deployed.get(name)!;
  if (stack instanceof Fault || stack.declared.hooks['test']?.length) return null;
  const live = { ctx: ctx.forStack(name), desired: stack.next.subject.resolved.desired };
  const known = ctx.deps.state.stack.answers.get(name);
  for (const service of listAskedServices(stack.declared, live.desired)) {
    const answers = selectAnswers(known ?? [], service);
    if (answers.some(({ answer }) => isWorking(answer))) return null;
    // A service that gave its copy only errors, as one that needs the internet does, will do so again.
    if (answers.length > 0) continue;
    const ports = await listServicePorts(live, service, signal);
    if (ports === null || ports.some((port) => !OTHER_PROTOCOLS.includes(port))) return null;
  }
  return { stack: name, healthchecks: await listHealthchecks(live.ctx, live.desired) };
}
