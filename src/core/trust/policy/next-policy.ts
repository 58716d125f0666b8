// Drafts the next policy version: a copy of the current one with `version` and `previous` updated.
import { stringifyDocument } from '../../spec/yaml.ts';
import { decodeUtf8, type PolicyVersion, policyPath, readPolicy } from './policy-file.ts';

/** Preserves comments if the fields can be edited line by line. Otherwise it serialises the policy again. */
export function draftNextPolicy({ version, sha256, bytes, policy }: PolicyVersion): string {
  const next = version + 1;
  const lines = (decodeUtf8(bytes) ?? '').split('\n').filter((line) => !/^previous[ \t]*:/.test(line));
  const edited = lines
    .map((line) => (/^version[ \t]*:/.test(line) ? `version: ${next}\nprevious: ${JSON.stringify(sha256)}` : line))
    .join('\n');
  const parsed = readPolicy({ path: policyPath(next), bytes: Buffer.from(edited) }).version;
  if (parsed !== null && parsed.policy.previous === sha256) return edited;
  const { apiVersion, kind, version: _, previous: __, ...rest } = policy;
  return stringifyDocument({ apiVersion, kind, version: next, previous: sha256, ...rest });
}
