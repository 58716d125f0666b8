// Formats the result of a probe as plain text or as a tree for a terminal.
import { type Colour, columnsOf, cut, oneLine, pad, paint } from './display.ts';
import type { Preview, ProbeCell, ProbeStatus } from './probe.ts';

/** Hints affect only the preview, never the execution. */
export interface PlanDisplayHints {
  readonly dryRun?: boolean;
  readonly skipPhases?: readonly string[];
  /** Applies only to the styled preview. The default is true. */
  readonly colour?: boolean;
}

export interface PreviewCounts {
  readonly execute: number;
  readonly satisfied: number;
  readonly notApplicable: number;
  readonly skipped: number;
  readonly errors: number;
}

export function countPreview(preview: Preview): PreviewCounts {
  const counts = { execute: 0, satisfied: 0, notApplicable: 0, skipped: 0, errors: 0 };
  for (const { status } of preview) counts[classifyStatus(status)]++;
  return counts;
}

function classifyStatus(status: ProbeStatus): keyof PreviewCounts {
  if (status === 'will execute' || status === 'would execute') return 'execute';
  if (status === 'satisfied') return 'satisfied';
  if (status === 'not applicable') return 'notApplicable';
  return status === 'skipped (phase)' ? 'skipped' : 'errors';
}

const STATUS_COLOURS: Record<keyof PreviewCounts, Colour> = {
  execute: 'yellow',
  satisfied: 'green',
  notApplicable: 'dim',
  skipped: 'dim',
  errors: 'red',
};

interface PreviewStyle {
  readonly width: number;
  /** Returns the prefix of a tree entry and the prefix of its children. */
  branch(last: boolean): readonly [string, string];
  colour(name: Colour, text: string): string;
}

const PLAIN_STYLE: PreviewStyle = {
  width: Number.POSITIVE_INFINITY,
  branch: () => ['  ', '  '],
  colour: (_name, text) => text,
};

/** Lists phases, targets and steps with their status as indented text. Multi-line notes continue below their step. */
export const formatPreview = (operation: string, preview: Preview): string =>
  renderPreview(operation, preview, PLAIN_STYLE);

/** Formats the preview as a tree at most `width` columns wide. */
export const formatStyledPreview = (
  op: string,
  preview: Preview,
  width: number,
  hints: PlanDisplayHints = {},
): string =>
  renderPreview(op, preview, {
    width,
    branch: (last) => (last ? ['└─ ', '   '] : ['├─ ', '│  ']),
    colour: hints.colour === false ? PLAIN_STYLE.colour : paint,
  });

function renderPreview(operation: string, preview: Preview, { width, branch, colour }: PreviewStyle): string {
  const stepWidth = measureStepNames(preview);
  const lines = [colour('bold', cut(oneLine(operation), width))];
  const phases = groupBy(preview, (cell) => cell.phase);
  for (const [phaseIndex, [phase, rows]] of phases.entries()) {
    const [phasePrefix, phaseIndent] = branch(phaseIndex === phases.length - 1);
    lines.push(cut(phasePrefix + oneLine(phase), width));
    const targets = groupBy(rows, (cell) => cell.targetId);
    for (const [targetIndex, [target, cells]] of targets.entries()) {
      const [targetPrefix, targetIndent] = branch(targetIndex === targets.length - 1);
      lines.push(cut(phaseIndent + targetPrefix + oneLine(target), width));
      for (const [cellIndex, cell] of cells.entries()) {
        const [cellPrefix, cellIndent] = branch(cellIndex === cells.length - 1);
        const label = cut(`${phaseIndent}${targetIndent}${cellPrefix}${pad(cell.step, stepWidth)}  `, width);
        const status = cut(oneLine(cell.status), width - columnsOf(label));
        const [first = '', ...more] = noteLines(cell);
        const note = first && cut(`  ${first}`, width - columnsOf(label) - columnsOf(status));
        lines.push(label + (status && colour(STATUS_COLOURS[classifyStatus(cell.status)], status)) + note);
        for (const line of more)
          lines.push(cut(`${phaseIndent}${targetIndent}${cellIndent}${' '.repeat(stepWidth)}  ${line}`, width));
      }
    }
  }
  return [...lines, colour('dim', cut(formatSummary(preview), width))].join('\n');
}

const measureStepNames = (preview: Preview) => preview.reduce((max, cell) => Math.max(max, columnsOf(cell.step)), 0);

const noteLines = (cell: ProbeCell): string[] =>
  (cell.note ?? '')
    .split('\n')
    .map((line) => oneLine(line))
    .filter((line) => line !== '');

/** Groups consecutive entries of the preview that have the same key. */
function groupBy(cells: Preview, key: (cell: ProbeCell) => string): [string, ProbeCell[]][] {
  const groups: [string, ProbeCell[]][] = [];
  for (const cell of cells) {
    const last = groups.at(-1);
    if (last?.[0] === key(cell)) last[1].push(cell);
    else groups.push([key(cell), [cell]]);
  }
  return groups;
}

function formatSummary(preview: Preview): string {
  const counts = countPreview(preview);
  const verb = preview.some((cell) => cell.status === 'would execute') ? 'would execute' : 'will execute';
  const parts = [`${counts.execute} ${verb}`, `${counts.satisfied} satisfied`];
  if (counts.notApplicable > 0) parts.push(`${counts.notApplicable} not applicable`);
  if (counts.skipped > 0) parts.push(`${counts.skipped} skipped`);
  if (counts.errors > 0) parts.push(`${counts.errors} could not be read`);
  return parts.join(', ');
}
