// Runs a Docker credential helper with the caller's environment, and describes its failures without secrets.
import { toSafeLine } from '../../core/escape-text.ts';
import { parseJsonMap } from '../../core/json.ts';
import { Redactor, redactor } from '../process/redact.ts';
import { ProcessError, type Run } from '../process/run.ts';
import type { Environment } from './api/endpoint.ts';

export interface HelperCall {
  /** The name as in config.json, without `docker-credential-`. */
  readonly helper: string;
  readonly action: 'get' | 'list';
  /** The registry, for `get`. */
  readonly input: string;
  readonly environment: Environment;
  readonly run: Run;
  readonly signal: AbortSignal;
}

export type HelperResult =
  | { readonly kind: 'found'; readonly output: Readonly<Record<string, unknown>> }
  | { readonly kind: 'none' }
  | { readonly kind: 'failed'; readonly message: string };

/** The protocol's reply for a registry that the helper has no credentials for. */
export const CREDENTIALS_NOT_FOUND = 'credentials not found in native keychain';
export const HELPER_NAME = /^[a-zA-Z0-9._-]+$/;

const DEADLINE_MS = 30_000;
const MAX_OUTPUT_BYTES = 256 * 1024;
const MAX_REASON_LENGTH = 400;
/** These unlock Windlass's own secrets, so no helper needs them. */
const WITHHELD_VARIABLE =
  /^(?:WINDLASS_(?:AGE_KEY|API_.*TOKEN|WEBHOOK_SECRET|VAULT_TOKEN|SOURCE_PASSWORD|SECRET_.*)|SOPS_AGE_KEY)$/;
const SECRET_VARIABLE = /TOKEN|SECRET|PASSWORD|PASSPHRASE|_KEY$/i;

/** Throws only if the signal is aborted. */
export async function runCredentialHelper(call: HelperCall): Promise<HelperResult> {
  const { helper, action, input, signal } = call;
  const program = `docker-credential-${helper}`;
  const env: Record<string, string> = {};
  for (const [name, value] of Object.entries(call.environment))
    if (value !== undefined && !WITHHELD_VARIABLE.test(name)) env[name] = value;
  const fail = (reason: string): HelperResult => ({
    kind: 'failed',
    message: toSafeLine(`the credential helper ${program} failed${input === '' ? '' : ` for ${input}`}: ${reason}`),
  });
  if (!HELPER_NAME.test(helper)) return fail('its name in config.json is invalid');
  try {
    const { exitCode, stdout, stderr } = await call.run({
      program,
      args: [action],
      cwd: '/',
      env,
      input,
      deadlineMs: DEADLINE_MS,
      signal,
      maxOutputBytes: MAX_OUTPUT_BYTES,
    });
    if (exitCode !== 0)
      return stdout.trim() === CREDENTIALS_NOT_FOUND
        ? { kind: 'none' }
        : fail(`exit code ${exitCode}${formatHelperOutput(`${stderr}\n${stdout}`, env)}`);
    const output = parseJsonMap(stdout);
    const isValid = output !== null && (action === 'list' || typeof output['Secret'] === 'string');
    // The output is not quoted, because it may be the password itself.
    return isValid ? { kind: 'found', output } : fail('it did not print credentials as JSON');
  } catch (error) {
    signal.throwIfAborted();
    if (!(error instanceof ProcessError)) throw error;
    return fail(error.kind === 'missing' ? 'it is not in PATH' : error.message);
  }
}

/** Helpers print their errors on either stream, and one that fails late may already have printed the credentials. */
function formatHelperOutput(output: string, env: Readonly<Record<string, string>>): string {
  const secrets = new Redactor();
  for (const [name, value] of Object.entries(env)) if (SECRET_VARIABLE.test(name)) secrets.add(value);
  const secretField = /"Secret"\s*:\s*"((?:[^"\\]|\\.)*)"?/gi;
  for (const [, value = ''] of output.matchAll(secretField)) secrets.add(value);
  const text = redactor.redact(secrets.redact(output.replace(secretField, '"Secret": …')));
  const reason = text.replace(/\s+/g, ' ').trim().slice(0, MAX_REASON_LENGTH);
  return reason === '' ? '' : `: ${reason}`;
}
