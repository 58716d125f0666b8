// The labels of the empty volume that marks a project as moved away from its engine.
import type { Hold } from './applied.ts';

export interface RetiredMark extends Pick<Hold, 'reason' | 'replacedBy' | 'whileDeclared'> {
  /** Tells this mark from an earlier one of the same project. */
  readonly id: string;
}

const ID = 'dev.windlass.retired';
const REASON = 'dev.windlass.retired.reason';
const REPLACED_BY = 'dev.windlass.retired.replaced-by';
const WHILE_DECLARED = 'dev.windlass.retired.while-declared';

/** Names the marker volume. The name does not start with the project's, so that it is never taken for project data. */
export const toRetiredVolumeName = (project: string): string => `windlass-retired-${project}`;

export const formatRetiredLabels = ({
  id,
  reason,
  replacedBy,
  whileDeclared,
}: RetiredMark): Record<string, string> => ({
  [ID]: id,
  [REASON]: reason,
  ...(replacedBy === undefined ? {} : { [REPLACED_BY]: replacedBy }),
  ...(whileDeclared === undefined ? {} : { [WHILE_DECLARED]: whileDeclared }),
});

export function parseRetiredLabels(labels: Readonly<Record<string, string>>): RetiredMark | null {
  const { [ID]: id, [REASON]: reason = '', [REPLACED_BY]: replacedBy, [WHILE_DECLARED]: whileDeclared } = labels;
  if (id === undefined) return null;
  return { id, reason, ...(replacedBy ? { replacedBy } : {}), ...(whileDeclared ? { whileDeclared } : {}) };
}
