// Asks the user at a terminal to choose from a numbered list.

import type { CommandContext } from './command.ts';

/** The first page is short, because the wanted item is mostly among the first. */
const FIRST_PAGE = 4;
const LATER_PAGE = 20;

/** There is no default. Throws DeclinedError for an empty answer or the end of input. */
export async function chooseFromList<T>(
  { io, stop }: Pick<CommandContext, 'io' | 'stop'>,
  question: string,
  items: readonly T[],
  describe: (item: T) => string,
): Promise<T> {
  let shown = 0;
  const showMore = (count: number): void => {
    for (const item of items.slice(shown, shown + count)) io.log(`${String(++shown).padStart(3)}) ${describe(item)}`);
  };
  showMore(FIRST_PAGE);
  for (;;) {
    const hasMore = shown < items.length;
    const answer = await io.ask(
      `${question} [1-${shown}${hasMore ? `, or m for more of the ${items.length}` : ''}] `,
      stop,
    );
    if (!answer) throw new (await import('../engine/pipeline.ts')).DeclinedError();
    const item = /^\d+$/.test(answer) && Number(answer) <= shown ? items[Number(answer) - 1] : undefined;
    if (item !== undefined) return item;
    if (hasMore && /^m(?:ore)?$/i.test(answer)) showMore(LATER_PAGE);
    else io.log(`type a number from 1 to ${shown}, or nothing to cancel`);
  }
}
