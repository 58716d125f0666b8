// `windlass plan`: shows what `apply` would change, without changing anything.
import { writeFile } from 'node:fs/promises';
import { hasChanges } from '../../../app/deployments/plan-changes.ts';
import { planToJson } from '../../../app/deployments/plan-result.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT, getPlanExitCode } from '../../exit-codes.ts';
import { formatPlan } from '../../views/plan.ts';

export const command: Command = {
  path: ['plan'],
  summary: 'show what deploying the latest commit would change',
  usage: '[STACK…]',
  example: 'windlass plan --detailed-exitcode --source https://git.example.org/fleet.git',
  arity: [0, 10_000],
  flags: {
    out: { type: 'string', value: 'FILE', help: 'save the plan for `windlass apply FILE`' },
    'detailed-exitcode': {
      type: 'boolean',
      help: 'exit with 2 if apply has any work, even if only to finish or record a deploy',
    },
    steps: { type: 'boolean', help: 'also show every step of every stack' },
  },
  async run({ io, json, flags, args, openApp }) {
    const app = await openApp();
    const view = await app.plan(args);
    if (json) io.json(planToJson(view));
    else io.print(formatPlan(io, view));
    if (flags['steps'] && view.work.length > 0) {
      const steps = `\n${await app.previewSteps(view)}`;
      if (json) io.log(steps);
      else io.print(steps);
    }
    const out = textFlag(flags, 'out');
    if (out !== undefined) {
      await writeFile(out, `${JSON.stringify(app.savePlan(view, args), null, 2)}\n`, { mode: 0o600 });
      io.log(`saved to ${out}; apply it with \`windlass apply ${out}\``);
    }
    const exitCode = getPlanExitCode(view);
    if (exitCode !== EXIT.done) return exitCode;
    // Finishing or recording a deploy counts as work: it waits for stability, writes files and may run hooks.
    const hasWork = view.work.length > 0 || hasChanges(view);
    return flags['detailed-exitcode'] && hasWork ? EXIT.changes : EXIT.done;
  },
};
