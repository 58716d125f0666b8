// `windlass plan`: shows what `apply` would change, without changing anything.
import { writeFile } from 'node:fs/promises';
import { codeBlock } from '../../../core/markdown/markdown.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT, getPlanExitCode } from '../../exit-codes.ts';
import { formatPlan } from '../../views/plan.ts';
import { formatPlanAsMarkdown } from '../../views/plan-markdown.ts';

export const command: Command = {
  path: ['plan'],
  summary: 'show what deploying the latest commit would change',
  usage: '[STACK…]',
  example: 'windlass plan --detailed-exitcode --source https://git.example.org/fleet.git',
  arity: [0, 10_000],
  remote: true,
  localFlags: ['out'],
  outputs: ['json', 'markdown'],
  flags: {
    out: { type: 'string', value: 'FILE', help: 'save the plan for `windlass apply FILE`' },
    'detailed-exitcode': {
      type: 'boolean',
      help: 'exit with 2 if apply has any work, even if only to finish or record a deploy',
    },
    node: { type: 'string', value: 'NAME', help: 'plan only the stacks of this node' },
    steps: { type: 'boolean', help: 'also show every step of every stack' },
  },
  async run({ io, json, flags, args, openServices }) {
    const app = await openServices();
    const { result, details } = await app.deployments.plan({
      stacks: args,
      node: textFlag(flags, 'node'),
      steps: flags['steps'] === true,
    });
    const { view, saved, steps, hasWork } = details;
    const isMarkdown = flags['output'] === 'markdown';
    if (json) io.json(result);
    else io.print(isMarkdown ? formatPlanAsMarkdown(io, view) : formatPlan(io, view));
    if (steps !== null) {
      if (json) io.log(`\n${steps}`);
      else io.print(`\n${isMarkdown ? codeBlock(steps) : steps}`);
    }
    const out = textFlag(flags, 'out');
    if (out !== undefined) {
      await writeFile(out, `${JSON.stringify(saved, null, 2)}\n`, { mode: 0o600 });
      io.log(`saved to ${out}; apply it with \`windlass apply ${out}\``);
    }
    const exitCode = getPlanExitCode(view);
    if (exitCode !== EXIT.done) return exitCode;
    return flags['detailed-exitcode'] && hasWork ? EXIT.changes : EXIT.done;
  },
};
