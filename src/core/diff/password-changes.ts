// Tells whether an update changes a password. A new password is first set in the live database, so an older archive
// refuses even the right one.

import { SECRET_ASSIGNMENT } from '../render/secrets/secret-names.ts';
import { HIDDEN } from '../render/secrets/secret-values.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import { diffFields } from './fields.ts';
import { isSecretFile } from './mask-lines.ts';

/** `possible` means that a value or file has changed, and nothing shows what it holds. */
export type PasswordChange = 'likely' | 'possible' | 'none';

/** The fields through which a service can get a password. */
const CARRIERS = /^(?:environment|command|entrypoint|secrets|configs|build\.args|healthcheck\.test|pre_start)\b/;
/** A login such as `app:secret@tcp(db)/shop`. */
const LOGIN = /\w:[^\s/@]+@(?!sha256:)/;
/** Versions, counts, switches and the names of flags. */
const SETTING = /^(?:.{0,3}|v?\d+(?:\.\d+)+|true|false|--[a-z-]+)$/i;

/** What database servers and their clients print about a wrong password. */
export const REFUSED_LOGIN =
  /authentication failed|access denied|login failed|(?:invalid|wrong|incorrect|bad) (?:password|credentials)|WRONGPASS|ACCESS_REFUSED/i;

export function findPasswordChange(before: Desired | undefined, after: Desired): PasswordChange {
  const changes = after.services.flatMap((service) => {
    const old = before?.services.find(({ name }) => name === service.name);
    return old ? [...judgeFields(old, service), ...judgeFiles(old, service, after)] : [];
  });
  return (['likely', 'possible'] as const).find((change) => changes.includes(change)) ?? 'none';
}

const judgeFields = (old: DesiredService, service: DesiredService): readonly PasswordChange[] =>
  diffFields(old, service).map(({ path, before, after }) => {
    if (after === null || !CARRIERS.test(path)) return 'none';
    if (after === HIDDEN || path.startsWith('secrets')) return 'likely';
    if (before === null) return 'none';
    if (SECRET_ASSIGNMENT.test(after) || LOGIN.test(after)) return 'likely';
    return replacesWord(before, after) ? 'possible' : 'none';
  });

function replacesWord(before: string, after: string): boolean {
  const [old, words] = [before.split(/\s+/), after.split(/\s+/)];
  return old.length === words.length && words.some((word, index) => word !== old[index] && !SETTING.test(word));
}

const judgeFiles = (old: DesiredService, { mounts }: DesiredService, desired: Desired): readonly PasswordChange[] =>
  mounts.map(({ kind, source, target, digest }) => {
    if (old.mounts.some((mount) => mount.target === target && mount.digest === digest)) return 'none';
    const isEncrypted = desired.decrypted?.some((file) => file.path === source || file.source === source);
    return kind === 'secret' || isEncrypted || isSecretFile(target) ? 'likely' : 'possible';
  });
