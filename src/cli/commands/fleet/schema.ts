// `windlass schema`: prints the JSON Schema of a document kind, for use in editors.
import type { Kind } from '../../../core/spec/kinds/registry.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { Command } from '../../command.ts';

export const command: Command = {
  path: ['schema'],
  summary: 'print the JSON Schema of a document kind',
  usage: 'KIND',
  example: 'windlass schema Stack > stack.schema.json',
  arity: [1, 1],
  async run({ io, args }) {
    const [{ KINDS, getJsonSchema }, { findClosestMatch }] = await Promise.all([
      import('../../../core/spec/kinds/registry.ts'),
      import('../../../core/spec/suggest.ts'),
    ]);
    const input = args[0] ?? '';
    const kinds = Object.keys(KINDS);
    const kind = kinds.find((name) => name.toLowerCase() === input.toLowerCase());
    if (!kind) {
      const suggestion = findClosestMatch(input, kinds);
      throw new UsageError(
        `unknown kind ${input}${suggestion ? `; did you mean ${suggestion}?` : ''}\n  known    ${kinds.join(', ')}`,
      );
    }
    io.json(getJsonSchema(kind as Kind));
    return 0;
  },
};
