// Sorts and filters the overview's rows.
import type { StackSummary } from '../../../../src/app/stacks/status.ts';
import { isPseudoStack } from '../../../../src/core/state/stack-id.ts';
import { describeStack, findCondition, GROUPS, HEALTH, type StackState, SYNC } from '../../status/stack-status.ts';

export interface StackRow extends StackState {
  readonly stack: StackSummary;
}

/** The keys are those of the URL's query. An empty value matches every stack. */
export type Filter = Readonly<Record<'q' | 'status' | 'health' | 'sync' | 'node', string>>;

export const NO_FILTER: Filter = { q: '', status: '', health: '', sync: '', node: '' };

/** Ignores unknown values, which no control could show or clear. */
export function parseFilter(params: URLSearchParams): Filter {
  const read = (name: keyof Filter, known?: object): string => {
    const value = params.get(name) ?? '';
    return known === undefined || Object.hasOwn(known, value) ? value : '';
  };
  return {
    q: read('q'),
    status: read('status', GROUPS),
    health: read('health', HEALTH),
    sync: read('sync', SYNC),
    node: read('node'),
  };
}

const GROUP_ORDER = Object.keys(GROUPS);
const collator = new Intl.Collator('en', { numeric: true });

/** Puts problems first, and sorts by name within each group. */
export function createRows(stacks: readonly StackSummary[]): readonly StackRow[] {
  return stacks
    .filter(({ name }) => !isPseudoStack(name))
    .map((stack) => ({ ...describeStack(stack), stack }))
    .sort(
      (a, b) =>
        GROUP_ORDER.indexOf(a.group) - GROUP_ORDER.indexOf(b.group) || collator.compare(a.stack.name, b.stack.name),
    );
}

/** Every word of the search must occur in the stack's ID, its status or its problem, or start its deployed commit. */
export function filterRows(rows: readonly StackRow[], { q, status, health, sync, node }: Filter): readonly StackRow[] {
  const words = q.toLowerCase().split(/\s+/).filter(Boolean);
  const accepts = (wanted: string, actual: string): boolean => wanted === '' || wanted === actual;
  return rows.filter(
    (row) =>
      accepts(status, row.group) &&
      accepts(health, row.health) &&
      accepts(sync, row.sync) &&
      accepts(node, row.stack.node) &&
      words.every((word) => matchesWord(row, word)),
  );
}

/** A shorter prefix of a commit would match by chance. */
const MIN_COMMIT_LENGTH = 6;

function matchesWord({ stack, group, label, message }: StackRow, word: string): boolean {
  const commits = [stack.revision, stack.summary.running?.commitId];
  if (word.length >= MIN_COMMIT_LENGTH && commits.some((commit) => commit?.startsWith(word))) return true;
  // Alerts and the CLI show the raw reason instead of the label, so people may search for either.
  const reason = findCondition(stack, 'Ready')?.reason ?? '';
  return `${stack.name} ${group === 'ready' ? '' : `${label} ${reason} ${message}`}`.toLowerCase().includes(word);
}
