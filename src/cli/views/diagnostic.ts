// Formats diagnostics like compiler errors. They quote untrusted text, so invisible characters are escaped.

import { escapeInvisible } from '../../core/escape-text.ts';
import { plural } from '../../core/plural.ts';
import type { Diagnostic, Place } from '../../core/spec/diagnostic.ts';
import type { Painter } from '../io.ts';
import { LABEL_WIDTH } from './fault.ts';

export const formatPlace = ({ file, line, column }: Place): string =>
  line > 0 ? `${escapeInvisible(file)}:${line}:${column}` : escapeInvisible(file);

export function formatDiagnostic(io: Painter, diagnostic: Diagnostic): string {
  const formatLines = (text: string): string =>
    text
      .trimEnd()
      .split('\n')
      .map((line) => escapeInvisible(line.replaceAll('\t', '  ')))
      .join(`\n${' '.repeat(LABEL_WIDTH + 3)}`);
  const row = (key: string, text: string | undefined): string[] =>
    text ? [`  ${key.padEnd(LABEL_WIDTH)} ${formatLines(text)}`] : [];
  return [
    `${io.paint(diagnostic.severity === 'error' ? 'red' : 'yellow', `${diagnostic.severity}[${diagnostic.code}]`)}: ${formatLines(diagnostic.summary)}`,
    ...row('at', diagnostic.place && formatPlace(diagnostic.place)),
    ...row('stack', diagnostic.stack),
    ...row('detail', diagnostic.detail),
    ...row('help', diagnostic.help),
  ].join('\n');
}

/** Returns a summary such as `2 errors, 1 warning`. */
export function formatDiagnosticCounts(diagnostics: readonly Diagnostic[]): string {
  const errors = diagnostics.filter((diagnostic) => diagnostic.severity === 'error').length;
  return `${plural(errors, 'error')}, ${plural(diagnostics.length - errors, 'warning')}`;
}
