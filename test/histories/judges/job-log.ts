// The judge of G4: every hook job logs its phase and the version that it saw.
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { World } from '../system/world.ts';
import type { View } from './views.ts';
import { Violation } from './violation.ts';

export interface JobRun {
  readonly phase: string;
  readonly atMs: number;
  readonly version: string;
}

const isDeployPhase = ({ phase }: JobRun): boolean => /_(install|update|rollback|scale)$/.test(phase);
const isPre = ({ phase }: JobRun): boolean => phase.startsWith('pre_');

function fail(problem: string, runs: readonly JobRun[]): never {
  const log = runs.map(({ phase, version }) => `${phase} (${version})`).join(', ');
  throw new Violation('G4', `${problem}; the jobs that ran: ${log || 'none'}`);
}

export class JobLog {
  readonly #world: World;
  readonly #seen = new Set<string>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Returns the runs since the last call, oldest first. */
  takeRuns(): JobRun[] {
    const { engines, site } = this.#world;
    const runs: JobRun[] = [];
    for (const folder of Object.values(engines).map(({ disk }) => join(disk, site.jobLog)))
      for (const name of existsSync(folder) ? readdirSync(folder) : []) {
        if (this.#seen.has(name)) continue;
        this.#seen.add(name);
        const file = join(folder, name);
        const version = readFileSync(file, 'utf8').trim();
        runs.push({ phase: name.split('.')[0]!, atMs: statSync(file).mtimeMs, version });
      }
    return runs.sort((left, right) => left.atMs - right.atMs);
  }
}

export function requireNoOpenPhase(runs: readonly JobRun[]): void {
  const last = runs.findLast(isDeployPhase);
  if (last && isPre(last)) fail(`no post phase followed ${last.phase}`, runs);
}

export function requireNoDeployHooks(runs: readonly JobRun[]): void {
  if (runs.some(isDeployPhase)) fail('hooks ran although the version did not change', runs);
}

/** `version` is what the last jobs must have seen, unless plain Compose does not run their service. */
export function requireBracket(runs: readonly JobRun[], replaced: View, version: string | undefined): void {
  const deployRuns = runs.filter(isDeployPhase);
  const [pre, post] = [deployRuns.filter(isPre), deployRuns.filter((run) => !isPre(run))];
  if (pre.length === 0 || post.length === 0) fail('the version changed without both of its phases', runs);
  for (const { service, createdMs } of replaced)
    if (createdMs < pre[0]!.atMs || createdMs > post.at(-1)!.atMs)
      fail(`${service} was created outside the pre and post phases`, runs);
  for (const phase of [pre, post])
    if (version !== undefined && !phase.some((run) => run.version === version))
      fail(`no ${phase.at(-1)!.phase} job saw the new version (${version})`, runs);
}

export function requireOperation(runs: readonly JobRun[], operation: string): void {
  const phases = runs.map(({ phase }) => phase).filter((phase) => phase.endsWith(`_${operation}`));
  if (phases.join() !== `pre_${operation},post_${operation}`)
    fail(`the ${operation} did not run each phase once`, runs);
}
