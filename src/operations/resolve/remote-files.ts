// Lets a project that includes or extends a remote file resolve without that file's server. Compose asks the server on
// every run, so its output is kept for the same input. It is encrypted, because it has the values of env files.

import { parseProject } from '../../core/compose/project.ts';
import { listMountSources } from '../../core/render/mounts/mount-sources.ts';
import type { ProjectContext } from '../../core/render/project-context.ts';
import type { ResolveInput } from '../../ports/container-engine.ts';
import type { PlainComposeOutput } from '../../state/records/resolve.ts';
import type { Scratch } from './inputs/scratch.ts';
import { nullOnFault } from './kept-secrets.ts';
import { digestComposeInput, readComposeOutput, replayComposeOutput } from './recent-outputs.ts';
import type { Resolution } from './resolution.ts';

/** Matches a folder in Compose's cache of remote files, which is named after the commit or the OCI digest. */
const CACHE_FOLDER = /(?<="|^)\/[^"]*\/docker-compose\/[0-9a-f]{40,64}\b/g;
/**
 * How many outputs are kept for the deployed declaration. The same number is kept for all other declarations together.
 */
const MAX_KEPT = 8;

export async function resolveWithRemoteFiles(
  resolution: Resolution,
  context: ProjectContext,
  scratch: Scratch,
  input: ResolveInput,
): Promise<string> {
  const { deps, stack } = resolution;
  const { salt, inputDigest, composeVersion } = context;
  const { engine, envelope, files, state, store } = deps;
  if (!envelope || deps.settings.lacksHost) return engine.resolve(input);
  const { composeOutputs } = state.stack;
  const id = digestComposeInput(resolution, salt, scratch, input);
  const entry = composeOutputs.get(stack.name)?.find((other) => other.id === id);
  const kept =
    entry && (await nullOnFault<PlainComposeOutput>(async () => JSON.parse(await envelope.open(entry.sealed))));
  const run = (): Promise<PlainComposeOutput> => readComposeOutput(resolution, context, scratch, input);
  // If Compose's cache of remote files was emptied, Compose must run again to bring the files back.
  const cached = await Promise.all([...new Set(kept?.text.match(CACHE_FOLDER))].map((path) => files.exists(path)));
  const isCurrent = kept?.composeVersion === composeVersion && !cached.includes(false);
  const output = !kept ? await run() : isCurrent ? kept : ((await nullOnFault(run)) ?? kept);
  const sealed = await nullOnFault(async () => envelope.seal([await envelope.recipient()], JSON.stringify(output)));
  if (sealed && (output !== kept || !entry?.inputDigests.includes(inputDigest))) {
    const others = composeOutputs.get(stack.name)?.filter((other) => other.id !== id) ?? [];
    const inputDigests = [...new Set(entry?.inputDigests).add(inputDigest)];
    const deployed = store.applied(stack.name)?.desired.inputDigest ?? '';
    const groups = Map.groupBy([...others, { id, sealed, inputDigests }], (one) => one.inputDigests.includes(deployed));
    composeOutputs.put(
      stack.name,
      [...groups.values()].flatMap((group) => group.slice(-MAX_KEPT)),
    );
  }
  return replayComposeOutput(output, scratch, input);
}

/**
 * Warns about writable mounts in Compose's cache. They arise because a relative path in a remote file starts at
 * Compose's cached copy of that file.
 */
export function warnAboutCacheMounts(resolution: Resolution, model: string): void {
  const summaries = listMountSources(parseProject(model))
    .filter(({ path, isWritable }) => isWritable && path.match(CACHE_FOLDER))
    .map(({ path }) => `the writable mount ${path} lies in Compose's cache of remote files`);
  if (summaries.length === 0) return;
  const detail = 'stacks with that remote file share the folder, and its next version starts with an empty one';
  const help = 'override the mount with a volume or an absolute path, or copy the remote file into the repository';
  for (const summary of summaries) resolution.warn({ code: 'MOUNT_IN_REMOTE_CACHE', summary, detail, help });
  const mountWarnings = summaries.map((summary) => `${summary}: ${detail}; ${help}`);
  resolution.desiredFields = { ...resolution.desiredFields, mountWarnings };
}
