// Checks what the schema of a schedule cannot: an expression that is invalid or never fires, and an unknown time zone.
import { isTimezone } from '../../status/deploy-window.ts';
import { type Schedule, toZonedSchedule, validateSchedule } from '../../status/schedule.ts';
import type { Diagnostic, Place } from '../diagnostic.ts';

export function checkSchedule(
  schedule: Schedule | undefined,
  at: readonly string[],
  place: (path: readonly string[]) => Place,
): Diagnostic[] {
  return listScheduleProblems(schedule).map(({ key, ...problem }) => {
    const path = typeof schedule === 'string' ? at : [...at, key];
    const summary = `wrong value for \`${path.join('.')}\``;
    return { severity: 'error', code: 'SPEC_INVALID', summary, ...problem, place: place(path) };
  });
}

export function listScheduleProblems(schedule: Schedule | undefined) {
  const problems: { key: string; detail: string; help: string }[] = [];
  if (schedule === undefined) return problems;
  const add = (key: string, detail: string, help: string) => problems.push({ key, detail, help });
  const { cron, timezone } = toZonedSchedule(schedule);
  const problem = validateSchedule(cron);
  if (problem !== null)
    add('cron', `${problem}; found ${cron}`, 'use five fields: minute, hour, day, month and weekday');
  if (timezone !== 'UTC' && !isTimezone(timezone))
    add('timezone', `unknown time zone ${timezone}`, 'use an IANA name such as Europe/Berlin or UTC');
  return problems;
}
