// Asks the user at a terminal to choose from a numbered list.

import type { CommandContext } from './command.ts';

/** There is no default. Throws DeclinedError for an empty answer or the end of input. */
export async function chooseFromList<T>(
  { io, stop }: Pick<CommandContext, 'io' | 'stop'>,
  question: string,
  items: readonly T[],
  describe: (item: T) => string,
): Promise<T> {
  io.log(items.map((item, index) => `${String(index + 1).padStart(3)}) ${describe(item)}`).join('\n'));
  for (;;) {
    const answer = await io.ask(`${question} [1-${items.length}] `, stop);
    if (!answer) throw new (await import('../engine/pipeline.ts')).DeclinedError();
    const item = /^\d+$/.test(answer) ? items[Number(answer) - 1] : undefined;
    if (item !== undefined) return item;
    io.log(`type a number from 1 to ${items.length}, or nothing to cancel`);
  }
}
