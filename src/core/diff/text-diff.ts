// Compares two versions of a text file line by line, with secrets masked.
import { structuredPatch } from 'diff';
import { maskLines } from './mask-lines.ts';

const CONTEXT_LINES = 2;
/** The comparison is quadratic in the number of changed lines. */
const MAX_CHANGED_LINES = 2_000;
const MAX_LINE_LENGTH = 200;

const truncate = (line: string): string =>
  line.length > MAX_LINE_LENGTH ? `${line.slice(0, MAX_LINE_LENGTH - 1)}…` : line;

/**
 * Returns the hunks in unified format, or null if too many lines differ. It compares the unmasked texts, so a changed
 * secret still shows as a changed line. `redact` must preserve line breaks.
 */
export function diffText(before: string, after: string, redact: (text: string) => string): string[] | null {
  const patch = structuredPatch('', '', before, after, '', '', {
    context: CONTEXT_LINES,
    maxEditLength: MAX_CHANGED_LINES,
  });
  if (!patch) return null;
  const maskedBefore = maskLines(redact(before));
  const maskedAfter = maskLines(redact(after));
  return patch.hunks.flatMap(({ oldStart, oldLines, newStart, newLines, lines }) => {
    let oldIndex = oldStart - 1;
    let newIndex = newStart - 1;
    const masked = lines.map((line) => {
      if (line.startsWith('\\')) return line;
      if (line.startsWith('-')) return `-${maskedBefore[oldIndex++]}`;
      if (line.startsWith('+')) return `+${maskedAfter[newIndex++]}`;
      // A context line stays hidden if it belongs to a secret in either version.
      const versions = [` ${maskedBefore[oldIndex++]}`, ` ${maskedAfter[newIndex++]}`] as const;
      return versions[0] === versions[1] ? versions[0] : ' (secret)';
    });
    return [`@@ -${formatRange(oldStart, oldLines)} +${formatRange(newStart, newLines)} @@`, ...masked.map(truncate)];
  });
}

const formatRange = (start: number, count: number): string => `${count === 0 ? start - 1 : start},${count}`;
