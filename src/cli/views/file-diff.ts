// Formats the changed lines of mounted files.
import type { FileDiff, MountedFilesDiff, WithheldReason } from '../../core/diff/file-diff.ts';
import { escapeInvisible, oneLine } from '../../core/escape-text.ts';
import { plural } from '../../core/plural.ts';
import type { Painter, Style } from '../io.ts';

const WITHHELD: Readonly<Record<WithheldReason, string>> = {
  secret: 'it may be secret',
  encrypted: 'it is encrypted',
  binary: 'it is binary',
  'too-large': 'it is too large',
  unreadable: 'it cannot be read from git',
};

const LINE_STYLES: Readonly<Record<string, Style>> = { '+': 'green', '-': 'red', '@': 'cyan' };

export function formatMountedFiles(io: Painter, { files, omittedFiles, error }: MountedFilesDiff): string[] {
  return [
    ...files.flatMap((file) => ['', ...formatFile(io, file)]),
    ...(omittedFiles > 0 ? ['', `… and ${plural(omittedFiles, 'more file')}`] : []),
    ...(error === null ? [] : ['', `cannot compare the mounted files: ${oneLine(error)}`]),
  ];
}

function formatFile(io: Painter, { path, change, lines, omittedLines, withheld }: FileDiff): string[] {
  return [
    `${io.paint('bold', oneLine(path))}: ${change}${withheld ? `; content not shown because ${WITHHELD[withheld]}` : ''}`,
    ...lines.map((line) => {
      const text = line
        .split('\t')
        .map((part) => escapeInvisible(part))
        .join('\t');
      const style = LINE_STYLES[line.charAt(0)];
      return `  ${style ? io.paint(style, text) : text}`;
    }),
    ...(omittedLines > 0 ? [`  … and ${plural(omittedLines, 'more line')}`] : []),
  ];
}
