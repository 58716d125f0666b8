// Compares service definitions field by field.
import type { Desired, DesiredService } from '../state/desired.ts';
import type { FieldChange } from './change.ts';

/**
 * A new Compose version or hash recipe can hash the same project differently, which is not a change of the desired
 * state.
 */
export function isOnlyRehashed(before: Desired, after: Desired): boolean {
  if (before.composeVersion === after.composeVersion && before.recipe === after.recipe) return false;
  if (before.services.length !== after.services.length) return false;
  return after.services.every((service) => {
    const old = before.services.find((candidate) => candidate.name === service.name);
    return old !== undefined && old.replicas === service.replicas && diffFields(old, service).length === 0;
  });
}

export function diffFields(before: DesiredService, after: DesiredService): FieldChange[] {
  const changes: FieldChange[] = [];
  const display = (value: string | undefined): string | null =>
    value === undefined ? null : value.startsWith('~') ? '(secret)' : value;
  for (const path of [...new Set([...Object.keys(before.fields), ...Object.keys(after.fields)])].sort()) {
    if (path === 'deploy.replicas') continue;
    if (before.fields[path] !== after.fields[path])
      changes.push({ path, before: display(before.fields[path]), after: display(after.fields[path]) });
  }
  return changes;
}
