// Keeps the latest outputs of `docker compose config` in memory. A gated update turns to and fro between the deployed
// and the new version of a stack and of its copy, and a restore resolves the same files for its plan and for its deploy.

import { computeBlobOid } from '../../core/blob-oid.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import type { ProjectContext } from '../../core/render/project-context.ts';
import type { ResolveInput } from '../../ports/container-engine.ts';
import type { PlainComposeOutput } from '../../state/records/resolve.ts';
import type { Scratch } from './inputs/scratch.ts';
import type { Resolution } from './resolution.ts';

const MAX_OUTPUTS = 16;
const MAX_OUTPUT_LENGTH = 128 * 1024;

/**
 * Identifies all that Compose reads, apart from remote files: its arguments and variables, the stack's files in git, and
 * the host's files. The name of the scratch folder is left out, because it differs in each run.
 */
export function digestComposeInput(
  { stack, staged, fingerprints }: Resolution,
  salt: string,
  { root }: Scratch,
  input: ResolveInput,
): string {
  const hostInputs = [...staged].map(([path, bytes]) => [path, computeBlobOid(bytes)]);
  const described = JSON.stringify([{ ...input, signal: null }, hostInputs, [...fingerprints].sort()]);
  return digestParts(salt, stack.sourceDigest, described.replaceAll(root, ''));
}

export async function readComposeOutput(
  { deps }: Resolution,
  { composeVersion }: ProjectContext,
  { root }: Scratch,
  input: ResolveInput,
): Promise<PlainComposeOutput> {
  const unset: string[] = [];
  const text = await deps.engine.resolve({ ...input, onUnset: (name) => unset.push(name) });
  return { text, unset, root, composeVersion };
}

/** Returns the text that Compose would print in this scratch folder, and reports the unset variables as Compose would. */
export function replayComposeOutput(
  { text, unset, root }: PlainComposeOutput,
  scratch: Scratch,
  input: ResolveInput,
): string {
  for (const name of unset) input.onUnset?.(name);
  return text.replaceAll(root, () => scratch.root);
}

/**
 * Only for input without remote files. A kept output cannot be stale, because its key has the version of Compose and the
 * content of everything that Compose reads.
 */
export async function resolveUnlessRecent(
  resolution: Resolution,
  context: ProjectContext,
  scratch: Scratch,
  input: ResolveInput,
): Promise<string> {
  const { recentComposeOutputs: outputs } = resolution.deps.state;
  const digest = digestComposeInput(resolution, context.salt, scratch, input);
  const key = `${context.composeVersion} ${context.stack} ${digest}`;
  const output = outputs.get(key) ?? (await readComposeOutput(resolution, context, scratch, input));
  outputs.delete(key);
  if (output.text.length <= MAX_OUTPUT_LENGTH) outputs.set(key, output);
  if (outputs.size > MAX_OUTPUTS) outputs.delete(outputs.keys().next().value!);
  return replayComposeOutput(output, scratch, input);
}
