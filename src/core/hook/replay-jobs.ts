// Finds the jobs that replay a dump. They replace data, so only a signed restore may run them.
import { readAppBackup } from '../render/app/render-app.ts';
import type { Diagnostic, Place } from '../spec/diagnostic.ts';
import { asFirstReleased } from '../spec/former-apps.ts';
import { isStandalone } from '../spec/kinds/job.ts';
import type { LoadedStack } from '../spec/loaded.ts';

/** The jobs of an app's first release count too, because a bundled app keeps the job that replays those archives. */
export function isReplayJob({ layout, backup }: LoadedStack, job: string): boolean {
  const apps = layout.kind === 'app' ? [layout.app, asFirstReleased(layout.app)] : [];
  return [backup, ...apps.map((app) => readAppBackup(app)?.value)].some((settings) => settings?.restore?.includes(job));
}

export const checkReplayJobs = (stack: LoadedStack, place: (job: string, key: string) => Place): Diagnostic[] =>
  Object.entries(stack.jobs)
    .filter(([name, job]) => isStandalone(job) && isReplayJob(stack, name))
    .map(([name, { manual }]) => ({
      severity: 'error',
      code: 'SPEC_INVALID',
      summary: `job ${name} replays a dump, so it can have neither \`manual\` nor \`schedule\``,
      help: 'remove the key: only a signed restore may replace data',
      place: place(name, manual ? 'manual' : 'schedule'),
    }));
