// Validates and parses `reconcile.schedule` of windlass.yaml.
import type { Diagnostic, Place } from '../../core/spec/diagnostic.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { isTimezone } from '../../core/status/deploy-window.ts';
import { validateSchedule, type ZonedSchedule } from '../../core/status/schedule.ts';

export function parseReconcileSchedule(config: Controller | null): { readonly schedule?: ZonedSchedule } {
  const declared = config?.reconcile?.schedule;
  if (declared === undefined) return {};
  return { schedule: { timezone: 'UTC', ...(typeof declared === 'string' ? { cron: declared } : declared) } };
}

/** Reports what the schema cannot: an expression that is invalid or never fires, and an unknown time zone. */
export function checkReconcileSchedule(config: Controller, place: (path: readonly string[]) => Place): Diagnostic[] {
  const { schedule } = parseReconcileSchedule(config);
  if (!schedule) return [];
  const diagnostics: Diagnostic[] = [];
  const report = (key: string, detail: string, help: string): void => {
    const path = ['reconcile', 'schedule', ...(typeof config.reconcile?.schedule === 'string' ? [] : [key])];
    const summary = `wrong value for \`${path.join('.')}\``;
    diagnostics.push({ severity: 'error', code: 'SPEC_INVALID', summary, detail, help, place: place(path) });
  };
  const problem = validateSchedule(schedule.cron);
  if (problem !== null)
    report('cron', `${problem}; found ${schedule.cron}`, 'use five fields: minute, hour, day, month and weekday');
  if (!isTimezone(schedule.timezone))
    report('timezone', `unknown time zone ${schedule.timezone}`, 'use an IANA name such as Europe/Berlin or UTC');
  return diagnostics;
}
