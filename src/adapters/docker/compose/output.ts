// Parses the progress and error output of Docker Compose.

import { COMPOSE_WORDINGS } from '../../../core/compose/compose-wordings.ts';
import { Fault, type FaultCode } from '../../../core/fault.ts';
import { hasWording, matchWording } from '../../../core/wording.ts';
import type { RunOutput } from '../../process/run.ts';
import { classifyEngineError } from '../engine-errors.ts';
import { REGISTRY_WORDINGS } from '../registry-wordings.ts';

export const MAX_ERROR_LINES = 12;
/** Limits the message about an invalid file, because an include cycle can produce a very long one. */
const MAX_MESSAGE_LENGTH = 1_000;
/**
 * The generic states of a progress event. Compose 5 has one of them in `status`, and the action in `text`. Compose 2
 * has the action in `status`.
 */
const PROGRESS_STATES: ReadonlySet<unknown> = new Set(['Working', 'Done', 'Warning', 'Error']);

/** Parses one line of `--progress json` output. Returns null for a line without information. */
export function parseProgressLine(line: string): { readonly text: string; readonly isError: boolean } | null {
  if (line.trim() === '') return null;
  if (!line.startsWith('{')) return { text: line, isError: false };
  try {
    const event = JSON.parse(line) as Record<string, unknown>;
    if (event['error'] === true) return { text: String(event['message'] ?? ''), isError: true };
    // Such a volume may hold the data of a restore, which Windlass keeps or removes itself.
    if (hasWording(COMPOSE_WORDINGS.removalAdvice, String(event['msg']))) return null;
    if (event['level'] !== undefined) return { text: String(event['msg'] ?? ''), isError: false };
    if (event['id'] === undefined) return null;
    const action = PROGRESS_STATES.has(event['status'])
      ? [event['text'] ?? event['status'], event['details']]
      : [event['status'] ?? event['text']];
    return { text: [event['id'], ...action].filter(Boolean).join(' '), isError: false };
  } catch {
    return { text: line, isError: false };
  }
}

/** Extracts the error lines from Compose's stderr, dropping progress and warnings. */
export function extractErrorLines(stderr: string, clean: (line: string) => string = (line) => line): string[] {
  const lines: string[] = [];
  for (const line of stderr.split('\n')) {
    if (/^time="[^"]*" level=(?:warning|info|debug)/.test(line)) continue;
    const progress = parseProgressLine(line);
    if (progress === null || (!progress.isError && line.startsWith('{'))) continue;
    lines.push(clean(progress.text.trim()));
  }
  return lines;
}

const truncateMessage = (text: string): string =>
  text.length <= MAX_MESSAGE_LENGTH ? text : `${text.slice(0, MAX_MESSAGE_LENGTH - 1)}…`;

export function toComposeFault(output: RunOutput, fallback: FaultCode, clean?: (line: string) => string): Fault {
  const lines = extractErrorLines(output.stderr, clean);
  const data = { exitCode: output.exitCode, lines: lines.slice(-MAX_ERROR_LINES) };
  // An error about an invalid file spans several lines. For other failures, the last line is the cause.
  const summary =
    fallback === 'COMPOSE_INVALID' ? truncateMessage(lines.filter((line) => line !== '').join(' ')) : lines.at(-1);
  const last = summary || `Docker Compose exited with code ${output.exitCode}`;
  const message = last.replace(/^Error response from daemon: /, '');
  // An invalid file stays COMPOSE_INVALID even if the message happens to match an engine error pattern.
  return fallback === 'COMPOSE_INVALID'
    ? new Fault(fallback, message, { data })
    : classifyEngineError(message, fallback, data);
}

/** `credentialHelper` describes the failure of a credential helper during the build. */
export function toBuildFault(output: RunOutput, credentialHelper?: string): Fault {
  const lines = `${output.stdout}\n${output.stderr}`
    .split('\n')
    .map((line) => line.trimEnd())
    .filter((line) => line !== '');
  const last =
    lines.findLast((line) => hasWording(COMPOSE_WORDINGS.buildFailed, line)) ?? lines.at(-1) ?? 'the build failed';
  const data = { exitCode: output.exitCode, lines: lines.slice(-MAX_ERROR_LINES) };
  const classified = classifyEngineError(last, 'BUILD_FAILED', data);
  if (classified.code === 'ENGINE_UNREACHABLE') return classified;
  return credentialHelper === undefined
    ? new Fault('BUILD_FAILED', last, { data })
    : new Fault('BUILD_FAILED', `${last}; ${credentialHelper}`, { data: { ...data, credentialHelper } });
}

/** Returns the base image that a failed build could not get. The classic builder names it only in its last step. */
export function findRefusedBase({ message }: Fault, stdout: string): string | undefined {
  const lastStep = stdout.split('\n').findLast((line) => /^(?:Step \d| ---> )/.test(line)) ?? '';
  const match = matchWording(REGISTRY_WORDINGS.baseImage, message);
  return (match ?? /^Step \S+ : FROM (?:--\S+ )*([^\s$]+)(?:\s|$)/i.exec(lastStep))?.[1];
}

export function stripDirectories(line: string, overrides: string | undefined, directory: string): string {
  const withoutOverrides = overrides ? line.replaceAll(`${overrides}/`, '').replaceAll(overrides, '.') : line;
  if (directory === '/') return withoutOverrides;
  return withoutOverrides.replaceAll(`${directory.replace(/\/$/, '')}/`, '').replaceAll(directory, '.');
}
