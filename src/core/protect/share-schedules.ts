// Gives the stacks that are linked by a database one time of night, so that they share one outage and one moment.
import type { Schedule } from '../status/schedule.ts';

export interface SharedTime {
  /** The settings file from whose name the group's time is derived. */
  readonly file: string;
  /** The daily schedule that a stack of the group has already. */
  readonly schedule: Schedule | undefined;
}

const isDaily = (schedule: Schedule | undefined): boolean =>
  /^\d+ \d+ \* \* \*$/.test(typeof schedule === 'object' ? schedule.cron : (schedule ?? ''));

/** Finds the time of the group around `file`. Each link names the settings files of a client and of its database. */
export function findSharedTime(
  file: string,
  links: readonly (readonly [client: string, provider: string])[],
  schedules: ReadonlyMap<string, Schedule | undefined>,
): SharedTime {
  const group = new Set([file]);
  // The loop also visits the files that it adds.
  for (const member of group)
    for (const link of links) if (link.includes(member)) for (const end of link) group.add(end);
  const providers = links.flatMap(([, provider]) => (group.has(provider) ? provider : []));
  const members = [...providers.sort(), ...[...group].sort()];
  return { file: members[0] ?? file, schedule: members.map((member) => schedules.get(member)).find(isDaily) };
}
