// `windlass stack save-values`: saves the values that only the running containers have, without printing them.
import { plural } from '../../../core/plural.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

export const command: Command = {
  path: ['stack', 'save-values'],
  summary: 'save the values that only the running containers have',
  details:
    'Variables go to the .env in the overlay if the stack would read them there, or else to the vault. No value is printed.',
  usage: 'STACK',
  example: 'windlass stack save-values shop',
  arity: [1, 1],
  flags: { to: { type: 'string', value: 'overlay|vault', help: 'where to save the variables' } },
  async run({ io, json, flags, args: [stack = ''], openApp }) {
    const to = textFlag(flags, 'to');
    if (to !== undefined && to !== 'overlay' && to !== 'vault')
      throw new UsageError(`--to must be overlay or vault, not ${JSON.stringify(to)}`);
    const result = await (await openApp()).stacks.saveValues({ stack, to });
    const { saved, skipped } = result;
    const vars = Object.entries(result.vars).map(([name, ref]) => `  ${name}: ${ref}`);
    for (const value of saved)
      io.log(`saved ${value.name} to ${value.to === 'vault' ? `the vault, in ${value.place}` : value.place}`);
    for (const { name, reason } of skipped) io.log(`did not save ${name}: ${reason}`);
    if (vars.length > 0) io.log(`commit these variables in the stack.yaml of ${stack}:`);
    if (json) io.json(result);
    else if (vars.length > 0) io.print(['vars:', ...vars].join('\n'));
    const caution = saved.some((value) => value.to === 'overlay') ? '; keep the files out of git' : '';
    io.log(`${plural(saved.length, 'value')} saved${caution}; \`windlass plan ${stack}\` shows what still differs`);
    return skipped.length > 0 ? EXIT.failed : EXIT.done;
  },
};
