// Validates and parses `reconcile.schedule` of windlass.yaml.
import type { Diagnostic, Place } from '../../core/spec/diagnostic.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { checkSchedule } from '../../core/spec/validate/check-schedule.ts';
import { toZonedSchedule, type ZonedSchedule } from '../../core/status/schedule.ts';

export function parseReconcileSchedule(config: Controller | null): { readonly schedule?: ZonedSchedule } {
  const declared = config?.reconcile?.schedule;
  if (declared === undefined) return {};
  return { schedule: toZonedSchedule(declared) };
}

export const checkReconcileSchedule = (config: Controller, place: (path: readonly string[]) => Place): Diagnostic[] =>
  checkSchedule(config.reconcile?.schedule, ['reconcile', 'schedule'], place);
