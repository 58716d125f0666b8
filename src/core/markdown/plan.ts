// Formats a plan as Markdown, for `plan`, `check` and the comment on a pull request.
import type { FieldChange, StackDiff } from '../diff/change.ts';
import { formatChange, formatField, getChangeMark, SITUATIONS } from '../plan/format.ts';
import { RISK_LABELS, type StackReview, sortRisks } from '../plan/review.ts';
import { plural } from '../plural.ts';
import { type Diagnostic, sortDiagnosticsByPosition } from '../spec/diagnostic.ts';
import { code, codeBlock, joinBlocks, list, text } from './markdown.ts';

/** Markdown is made to be published, so only the values of these fields are shown. Others may be credentials. */
const PUBLIC_FIELD =
  /^(?:image|restart|user|platform|privileged|read_only|network_mode|cpus|mem_\w+|stop_\w+|(?:ports|expose|cap_add|cap_drop)\..+|deploy\.resources\..+|volumes\.\d+\.(?:type|target|read_only)|healthcheck\.(?:interval|timeout|retries|start_\w+))$/;
/** Of the settings, these may hold credentials. */
const PRIVATE_SETTING = /^(?:hooks|jobs)\.[^ ]*\.(?:command|script|entrypoint|environment|http|if)(?:\.|$)/;
const MAX_RISKS = 20;
const MAX_DIAGNOSTICS = 20;
const MAX_CHANGES = 50;
const MAX_FIELDS = 20;

const HEADINGS = {
  changed: 'changed',
  unchanged: 'no container changes',
  removed: 'removed from git',
  invalid: 'invalid',
  blocked: 'cannot be deployed',
  'needs-resume': 'brings back what was rolled back',
  'not-previewed': 'not previewed',
};

/** All texts are plain, and may be untrusted. */
export interface StackReport extends Partial<StackReview> {
  readonly name: string;
  readonly outcome: keyof typeof HEADINGS;
  readonly diff?: Pick<StackDiff, 'situation' | 'changes'>;
  readonly diagnostics?: readonly Diagnostic[];
  readonly warnings?: readonly string[];
  readonly notes?: readonly string[];
}

export interface PlanReport {
  readonly stacks: readonly StackReport[];
  /** The diagnostics that concern the whole fleet. */
  readonly diagnostics: readonly Diagnostic[];
  readonly warnings: readonly string[];
}

function limitLines<T>(items: readonly T[], max: number, format: (item: T) => string, indent = ''): string[] {
  return [
    ...items.slice(0, max).map(format),
    ...(items.length > max ? [`${indent}and ${items.length - max} more`] : []),
  ];
}

function formatDiagnostic({ severity, code: name, summary, detail, help, place }: Diagnostic): string {
  const position = place && code(place.line > 0 ? `${place.file}:${place.line}:${place.column}` : place.file);
  const explanation = [summary, detail, help].flatMap((part) => (part ? [text(part)] : [])).join('; ');
  return `**${severity === 'error' ? 'Error' : 'Warning'}** ${code(name)}${position ? ` at ${position}` : ''}: ${explanation}`;
}

export const formatDiagnosticsMarkdown = (diagnostics: readonly Diagnostic[]): string =>
  list(limitLines(sortDiagnosticsByPosition(diagnostics), MAX_DIAGNOSTICS, formatDiagnostic));

function formatPublicField(field: FieldChange, isPublic = PUBLIC_FIELD.test(field.path)): string {
  if (isPublic) return formatField(field);
  return `${field.path}: ${field.before === null ? 'added' : field.after === null ? 'removed' : 'changed'}`;
}

function formatSettings(settings: readonly FieldChange[]): string {
  const format = (field: FieldChange): string =>
    `    ${formatPublicField(field, !PRIVATE_SETTING.test(field.path))}`.replaceAll(/[\r\n]/g, ' ');
  return codeBlock(['~ settings', ...limitLines(settings, MAX_CHANGES, format, '    ')].join('\n'), 'diff');
}

function formatRisks(stacks: readonly StackReport[]): string | null {
  const lines = limitLines(
    sortRisks(stacks),
    MAX_RISKS,
    ({ stack, kind, summary }) => `${code(stack)}, **${RISK_LABELS[kind]}:** ${text(summary)}`,
  );
  return lines.length === 0 ? null : `#### Risks\n\n${list(lines)}`;
}

function formatChanges(changes: StackDiff['changes']): string {
  const indent = '    ';
  const lines = limitLines(changes, MAX_CHANGES, (change) =>
    [
      `${getChangeMark(change)} ${formatChange({ ...change, fields: [] })}`,
      ...limitLines(change.fields, MAX_FIELDS, (field) => indent + formatPublicField(field), indent),
    ]
      .map((line) => line.replaceAll(/[\r\n]/g, ' '))
      .join('\n'),
  );
  return codeBlock(lines.join('\n'), 'diff');
}

const formatWarnings = (warnings: readonly string[]): string[] =>
  limitLines(warnings, MAX_DIAGNOSTICS, (warning) => `**Warning:** ${text(warning)}`);

function formatHeading({ outcome, diff, settings = [] }: StackReport): string {
  if (outcome !== 'changed') return HEADINGS[outcome];
  if (diff?.changes.length) return SITUATIONS[diff.situation];
  return settings.length > 0 ? 'settings changed' : 'may change';
}

function formatStack(report: StackReport): string {
  const { name, diff, settings = [], diagnostics = [], warnings = [], notes = [] } = report;
  const items = [formatDiagnosticsMarkdown(diagnostics), list([...formatWarnings(warnings), ...notes.map(text)])];
  return joinBlocks([
    `#### ${code(name)}: ${formatHeading(report)}`,
    diff?.changes.length ? formatChanges(diff.changes) : null,
    settings.length > 0 ? formatSettings(settings) : null,
    items.filter(Boolean).join('\n'),
  ]);
}

/** Renderers branch on these fields, which hold only our own words. */
const ENUM_FIELDS = ['outcome', 'severity', 'situation', 'cause', 'repair', 'order', 'kind'];

/** Redact a report with this before formatting it: formatting splits a text into words, and so could split a secret. */
export const mapTexts = <Report>(report: Report, map: (text: string) => string): Report =>
  JSON.parse(JSON.stringify(report), (key, value: unknown) =>
    typeof value === 'string' && !ENUM_FIELDS.includes(key) ? map(value) : value,
  );

const FAILING_OUTCOMES: readonly StackReport['outcome'][] = ['invalid', 'blocked', 'needs-resume'];

export const hasPlanErrors = ({ stacks, diagnostics }: PlanReport): boolean =>
  diagnostics.some(({ severity }) => severity === 'error') ||
  stacks.some(({ outcome }) => FAILING_OUTCOMES.includes(outcome));

/** One plain line without untrusted text, such as `1 stack invalid, 2 stacks to change`. */
export function summarizePlan({ stacks, diagnostics }: PlanReport): string {
  const labels: Record<StackReport['outcome'], string> = {
    invalid: 'invalid',
    blocked: 'blocked',
    'needs-resume': 'would undo a rollback',
    'not-previewed': 'not previewed',
    changed: 'to change',
    removed: 'removed from git',
    unchanged: 'unchanged',
  };
  const errors = diagnostics.filter(({ severity }) => severity === 'error').length;
  const parts = Object.entries(labels).flatMap(([outcome, label]) => {
    const count = stacks.filter((stack) => stack.outcome === outcome).length;
    return count > 0 ? [`${plural(count, 'stack')} ${label}`] : [];
  });
  const risks = stacks.flatMap((stack) => stack.risks ?? []).length;
  const count = (total: number, noun: string): string[] => (total > 0 ? [plural(total, noun)] : []);
  return [...count(errors, 'fleet error'), ...parts, ...count(risks, 'risk')].join(', ') || 'nothing to do';
}

export function formatPlanMarkdown(report: PlanReport): string {
  // Problems come first, so that a size limit does not cut them off.
  const rank = ({ outcome }: StackReport): number => (FAILING_OUTCOMES.includes(outcome) ? 0 : 1);
  return joinBlocks([
    `### Plan: ${summarizePlan(report)}`,
    formatDiagnosticsMarkdown(report.diagnostics),
    list(formatWarnings(report.warnings)),
    formatRisks(report.stacks),
    ...report.stacks.toSorted((a, b) => rank(a) - rank(b) || (a.name < b.name ? -1 : 1)).map(formatStack),
  ]);
}
