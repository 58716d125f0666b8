// Writes and signs a request with git alone, because only a hand-written file can spell its times in another form.
import { createHash, randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import { commit, FLEET, git } from './installation.ts';

const ID = 'by-hand';
const DAY_MS = 86_400_000;

const read = (path: string): string => readFileSync(join(FLEET, path), 'utf8');
const hash = (path: string): string => `sha256:${createHash('sha256').update(read(path)).digest('hex')}`;
const formatDay = (daysAhead: number): string => new Date(Date.now() + daysAhead * DAY_MS).toISOString().slice(0, 10);

export async function signRequestByHand(fields: object): Promise<void> {
  const path = `requests/${ID}.yaml`;
  const times = { notBefore: `${formatDay(1)} 18:00+01:00`, expires: formatDay(3) };
  await commit({
    [path]: stringify({ apiVersion: 'windlass/v1', kind: 'Restore', ...fields, reason: 'test', ...times }),
  });
  const anchor = parse(read('trust/anchor.yaml'));
  const nonce = randomBytes(16).toString('hex');
  const statement = [
    'Windlass-Type: request',
    `Windlass-Fleet: ${anchor.fleet}`,
    `Windlass-Ref: ${anchor.ref}`,
    `Windlass-Environment: ${anchor.environment}`,
    `Windlass-Subject: ${hash(path)}`,
    `Windlass-Policy: ${hash(await git('ls-files', 'trust/policy'))}`,
    `Windlass-Expires: ${formatDay(3)}T00:00:00Z`,
    `Windlass-Nonce: ${nonce}`,
  ];
  await git('tag', '-s', '-m', `request ${ID}\n\n${statement.join('\n')}`, `windlass/request/${ID}/${nonce}`);
}
