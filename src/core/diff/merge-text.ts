// Merges two edits of one text line by line, as git does.
import { diffArrays } from 'diff';

/** The cost of a diff grows with the square of this number. */
const MAX_EDITED_LINES = 1_000;

/** Replaces the base's lines from `start` up to, but not including, `end`. */
interface Edit {
  readonly start: number;
  end: number;
  readonly lines: string[];
}

const splitLines = (text: string): string[] => text.match(/[^\n]*\n|[^\n]+/g) ?? [];

function listEdits(base: string[], changed: string): readonly Edit[] | null {
  const parts = diffArrays(base, splitLines(changed), { maxEditLength: MAX_EDITED_LINES });
  if (!parts) return null;
  const edits: Edit[] = [];
  let position = 0;
  for (const { added, removed, value } of parts) {
    if ((added || removed) && edits.at(-1)?.end !== position) edits.push({ start: position, end: position, lines: [] });
    if (!added) position += value.length;
    const edit = edits.at(-1);
    if (edit && added) edit.lines.push(...value);
    if (edit && removed) edit.end = position;
  }
  return edits;
}

/** Returns null if different edits overlap or touch, or if there are too many. */
export function mergeText(base: string, ours: string, theirs: string): string | null {
  const lines = splitLines(base);
  const [first, second] = [listEdits(lines, ours), listEdits(lines, theirs)];
  if (!first || !second) return null;
  let merged = '';
  let previous: Edit | undefined;
  for (const edit of [...first, ...second].sort((a, b) => a.start - b.start)) {
    if (JSON.stringify(edit) === JSON.stringify(previous)) continue;
    if (previous && edit.start <= previous.end) return null;
    merged += lines.slice(previous?.end ?? 0, edit.start).join('') + edit.lines.join('');
    previous = edit;
  }
  return merged + lines.slice(previous?.end ?? 0).join('');
}
