// Formats tables: pads columns to their widest cell and truncates rows to the terminal width.
import { oneLine } from '../../core/escape-text.ts';

/** Colours a cell after it has been padded. */
export type PaintCell = (cell: string, column: number, row: readonly string[]) => string;

export function formatTable(
  header: readonly string[],
  rows: readonly (readonly string[])[],
  width: number,
  paintCell: PaintCell = (cell) => cell,
  /** Caps the padded column width, so that one long cell shifts only its own row. */
  maxPadding = Number.POSITIVE_INFINITY,
): string {
  const sanitized = rows.map((row) => row.map(oneLine));
  const widths = header.map((title, column) =>
    sanitized.reduce((widest, row) => Math.max(widest, Math.min(row[column]?.length ?? 0, maxPadding)), title.length),
  );
  const formatRow = (row: readonly string[], paint: PaintCell): string => {
    let remaining = Math.max(40, width);
    const cells: string[] = [];
    const last = row.findLastIndex((cell) => cell !== '');
    for (const [column, cell] of row.slice(0, last + 1).entries()) {
      const padded = column === last ? cell : cell.padEnd(widths[column] ?? 0);
      const shown = padded.length > remaining ? `${padded.slice(0, Math.max(0, remaining - 1))}…` : padded;
      cells.push(paint(shown, column, row));
      remaining -= padded.length + 2;
      if (remaining <= 0) break;
    }
    return cells.join('  ').trimEnd();
  };
  return [formatRow(header, (cell) => cell), ...sanitized.map((row) => formatRow(row, paintCell))].join('\n');
}
