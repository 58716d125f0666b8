// Compares service definitions field by field.
import type { DesiredService } from '../state/desired.ts';
import type { FieldChange } from './change.ts';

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
