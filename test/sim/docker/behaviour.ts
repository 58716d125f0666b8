// Defines how a simulated container behaves once started. Tests set this, or it is derived from the command.
import type { LogLine } from '../../../src/ports/container-engine.ts';

export type Behaviour =
  /** Runs until it is stopped; with a healthcheck it is healthy after `readyMs` (default 500). */
  | { readonly kind: 'serve'; readonly readyMs?: number }
  /** Exits on its own, after which its restart policy applies. */
  | { readonly kind: 'exit'; readonly code: number; readonly afterMs?: number }
  /** Runs; with a healthcheck it is unhealthy after `afterMs` (default 500). */
  | { readonly kind: 'unhealthy'; readonly afterMs?: number }
  /** The engine cannot start it. */
  | { readonly kind: 'refuse'; readonly message: string };

export const behaviours = {
  serve: { kind: 'serve' },
  exit0: { kind: 'exit', code: 0, afterMs: 100 },
  exit1: { kind: 'exit', code: 1, afterMs: 100 },
  /** The container keeps restarting if it has a restart policy, and otherwise stays down. */
  crashLoop: { kind: 'exit', code: 1, afterMs: 100 },
  unhealthy: { kind: 'unhealthy' },
  slowStart: (readyMs: number): Behaviour => ({ kind: 'serve', readyMs }),
} as const;

export interface Script {
  readonly lines: readonly { readonly atMs: number; readonly line: LogLine }[];
  /** When and how the script exits, or null if it runs forever. */
  readonly end: { readonly atMs: number; readonly code: number } | null;
}

const forever: Script = { lines: [], end: null };

/** Interprets echo, sleep, exit, true and false, directly or through `sh -c`. Any other command runs forever. */
export function readScript(command: readonly string[]): Script {
  const [program = '', ...rest] = command;
  const name = program.split('/').at(-1) ?? '';
  const flagIndex = rest.indexOf('-c');
  if (name === 'sh' && flagIndex >= 0) return readShell(rest[flagIndex + 1] ?? '');
  if (name === 'sleep' || name === 'echo' || name === 'true' || name === 'false')
    return readShell([name, ...rest].join(' '));
  return forever;
}

function readShell(text: string): Script {
  const lines: { atMs: number; line: LogLine }[] = [];
  let atMs = 0;
  let code = 0;
  for (const part of text.split(/;|&&|\n/)) {
    const [word = '', ...rest] = part.trim().split(/\s+/);
    switch (word) {
      case '':
      case 'trap':
        break;
      case 'echo': {
        const isError = rest.at(-1) === '>&2';
        const output = (isError ? rest.slice(0, -1) : rest).join(' ').replace(/^(["'])(.*)\1$/, '$2');
        lines.push({ atMs, line: { stream: isError ? 'stderr' : 'stdout', text: output } });
        code = 0;
        break;
      }
      case 'sleep':
        if (rest[0] === 'infinity') return { lines, end: null };
        atMs += Math.round(Number(rest[0]) * 1000) || 0;
        code = 0;
        break;
      case 'true':
      case 'false':
        code = word === 'true' ? 0 : 1;
        break;
      case 'exit':
        return { lines, end: { atMs, code: Number(rest[0] ?? code) } };
      default:
        return { lines, end: null };
    }
  }
  return { lines, end: { atMs, code } };
}
