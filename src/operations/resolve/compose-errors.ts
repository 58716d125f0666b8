// Turns Compose's errors about the temporary copy of a stack's files into diagnostics that point into the repository.

import { COMPOSE_WORDINGS } from '../../core/compose/compose-wordings.ts';
import type { Fault } from '../../core/fault.ts';
import { join } from '../../core/spec/repository-path.ts';
import { locateComposeError, suggestComposeKey } from '../../core/spec/validate/compose-errors.ts';
import { parseDocument } from '../../core/spec/yaml.ts';
import { hasWording, matchWording } from '../../core/wording.ts';
import { MAX_PROJECT_FILE_BYTES } from '../stack-paths.ts';
import { describeUnset, SET_VARIABLE_HELP } from './check-variables.ts';
import { replaceScratch, type Scratch } from './inputs/scratch.ts';
import type { Finding } from './invalid-stack.ts';
import type { Resolution } from './resolution.ts';

function cleanMessage({ deps, desiredFields, maskedValues }: Resolution, message: string, scratch: Scratch): string {
  let text = deps.redact(replaceScratch(message, scratch, '\0').replaceAll('\0/', '').replaceAll('\0', '.'));
  if (!desiredFields.hasPrivateEnv) return text;
  // The values in a line that Compose cannot parse are not known, so they cannot be redacted.
  for (const { pattern } of COMPOSE_WORDINGS.quotedEnvLine)
    text = text.replace(pattern, '$1 (the line is not shown, because it may hold a secret)');
  for (const value of maskedValues) text = text.replaceAll(value, '[redacted]');
  return text;
}

function suggestFix(resolution: Resolution, composeMessage: string): string | null {
  const key = suggestComposeKey(composeMessage);
  if (key !== null) return `did you mean \`${key}\`?`;
  if (hasWording(COMPOSE_WORDINGS.noEnvFile, composeMessage))
    return 'put the file into the overlay (`overlay` in windlass.yaml, or --overlay), or commit it, encrypted with SOPS if it is secret';
  if (resolution.unset.size === 0) return null;
  return `the cause may be an unset variable (${describeUnset(resolution, resolution.unset).join(', ')}): ${SET_VARIABLE_HELP}`;
}

export async function describeComposeError(resolution: Resolution, fault: Fault, scratch: Scratch): Promise<Finding> {
  const summary = cleanMessage(resolution, fault.message, scratch);
  const finding = { code: 'COMPOSE_INVALID', summary, help: suggestFix(resolution, summary) ?? fault.help };
  const inEnvFile = locateEnvFile(resolution, finding);
  if (inEnvFile) return inEnvFile;
  // The line number in such a message belongs to the env file, not to the Compose file.
  if (hasWording(COMPOSE_WORDINGS.quotedEnvLine, summary)) return finding;
  const position = /(?:^|[\s"'])([\w./-]+\.ya?ml)?:? ?(?:line )(\d+)(?::| column )?(\d+)?/.exec(summary);
  if (!position) return locateKey(resolution, finding);
  const [, file = resolution.stack.place.file, line, column = 1] = position;
  return { ...finding, place: { file, line: Number(line), column: Number(column) } };
}

/** Points to the env file that Compose cannot parse. Returns null for any other error. */
function locateEnvFile({ stack, hostFiles, interpolatedFiles }: Resolution, finding: Finding): Finding | null {
  const [, named, line = 0] = matchWording(COMPOSE_WORDINGS.unreadableEnvFile, finding.summary) ?? [];
  if (named === undefined) return null;
  // The message names a file of the project's folder relative to that folder, and any other relative to the repository.
  const inProject = join(stack.layout.kind === 'compose' ? stack.layout.directory : '', named);
  const file = interpolatedFiles.has(inProject) ? inProject : named;
  const onHost = [...hostFiles.values()].find(({ path, repositoryPath }) => (repositoryPath ?? path) === file);
  return {
    ...finding,
    summary: onHost ? `${finding.summary}; that file is not in git, but at ${onHost.path}` : finding.summary,
    help: onHost ? `correct ${onHost.path}; no commit is needed` : `correct ${file}`,
    place: { file, line: Number(line), column: line === 0 ? 0 : 1 },
  };
}

/** Adds the position of the Compose key that the finding names. */
export async function locateKey({ stack, deps }: Resolution, finding: Finding): Promise<Finding> {
  if (stack.layout.kind !== 'compose') return finding;
  for (const file of stack.layout.files) {
    const entry = stack.files.find(({ path }) => path === file);
    if (!entry) continue;
    const { parsed } = parseDocument(
      file,
      Buffer.from(await deps.source.blob(entry.oid, MAX_PROJECT_FILE_BYTES)).toString(),
    );
    const key = parsed && locateComposeError(finding.summary, parsed);
    if (key) return { ...finding, place: parsed.place(key, 'key') };
  }
  return finding;
}
