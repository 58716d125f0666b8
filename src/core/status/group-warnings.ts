// Merges equal warnings of several stacks into one that names them all.
import { formatNameList } from '../spec/suggest.ts';
import { formatAge } from './format-condition.ts';

export interface StackWarning {
  readonly stack: string;
  readonly message: string;
  readonly help: string;
  readonly sinceMs?: number;
}

/** `text` names the stacks. The other fields are those of the first warning with that message. */
export function groupWarnings<T extends StackWarning>(
  warnings: readonly T[],
  nowMs: number,
): readonly (T & { readonly text: string })[] {
  return [...Map.groupBy(warnings, ({ message }) => message).values()].map((group) => {
    const first = group[0]!;
    const sinceMs = Math.min(...group.map(({ sinceMs = Number.POSITIVE_INFINITY }) => sinceMs));
    const age = Number.isFinite(sinceMs) ? ` (for ${formatAge(nowMs - sinceMs)})` : '';
    const isShared = group.every(({ help }) => help === first.help);
    return {
      ...first,
      text: `${formatNameList(group.map(({ stack }) => stack))}: ${first.message}${age}`,
      help: isShared ? first.help : `${first.help}; do the same for the others`,
    };
  });
}
