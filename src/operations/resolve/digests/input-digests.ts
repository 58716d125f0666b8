// The resolve stage that digests the inputs which a model only names: builds, the files behind mounted links, and
// seccomp profiles.

import { posix } from 'node:path';
import { type ComposeBuild, type ComposeProject, parseEscapedProject } from '../../../core/compose/project.ts';
import { ignoreCodes } from '../../../core/fault.ts';
import type { SecretRef } from '../../../core/render/app/render-app.ts';
import { digestContent, digestParts, listFileMounts } from '../../../core/render/content-digests.ts';
import type { Lookup } from '../../../core/render/interpolation.ts';
import type { InputDigests, ProjectContext } from '../../../core/render/project-context.ts';
import { findTokens } from '../../../core/render/secrets/token.ts';
import { type DigestAlias, getBuildScope, resolveAlias } from '../../../core/state/digest-alias.ts';
import { addGenerationCopies } from '../../../state/data-generations.ts';
import { TrackedFiles } from '../inputs/tracked-files.ts';
import { isOnOwnNode, type Resolution } from '../resolution.ts';
import { fingerprintSecrets } from '../secrets.ts';
import { refreshStoreSecrets } from '../store-secrets.ts';
import { type DigestSecrets, digestBuilds } from './build-digests.ts';
import { RevisionFiles } from './revision-files.ts';

interface Variables {
  readonly secrets: readonly SecretRef[];
  readonly lookup: Lookup;
}

/**
 * The digests of one revision before any alias applies. An alias replaces a digest with the one that an earlier release
 * of Windlass computed for the same input. `changes` lists the inputs for which the two differ.
 */
interface Digested {
  readonly inputs: InputDigests;
  readonly changes: readonly DigestAlias[];
}

const getMountScope = (source: string): string => `mount ${source}`;
const getServiceScope = (name: string): string => `service ${name}`;

export async function digestInputs(
  resolution: Resolution,
  context: ProjectContext,
  text: string,
  variables: Variables,
): Promise<InputDigests> {
  const model = parseEscapedProject(text);
  const digestSecrets: DigestSecrets = (build) => digestBuildSecrets(resolution, context, model, build, variables);
  const digest = (files: RevisionFiles): Promise<Digested> => digestRevision(files, model, digestSecrets);
  const { inputs, changes } = await digest(new RevisionFiles(context, resolution.tracked));
  if (changes.length > 0) await keepFormerDigests(resolution, context, digest);
  const aliases = resolution.deps.state.stack.digestAliases.get(resolution.stack.name) ?? [];
  const withAliases = <Input extends { readonly digest: string }>(
    byKey: ReadonlyMap<string, Input>,
    getScope: (key: string, input: Input) => string,
  ): ReadonlyMap<string, Input> =>
    new Map(
      [...byKey].map(([key, input]) => [
        key,
        { ...input, digest: resolveAlias(aliases, getScope(key, input), input.digest) },
      ]),
    );
  return {
    links: withAliases(inputs.links, getMountScope),
    services: withAliases(inputs.services, getServiceScope),
    builds: withAliases(inputs.builds, (_name, { image }) => getBuildScope(image)),
  };
}

async function digestRevision(
  files: RevisionFiles,
  model: ComposeProject,
  digestSecrets: DigestSecrets,
): Promise<Digested> {
  const { context } = files;
  const links = new Map<string, { path: string; digest: string }>();
  const services = new Map<string, { digest: string }>();
  for (const [name, service] of Object.entries(model.services)) {
    // The inputs that a container reads only when it is created, so that a change must recreate it.
    const fixed: string[] = [];
    const isRecreated = (context.extensions[name]?.onFileChange?.kind ?? 'recreate') === 'recreate';
    for (const source of listFileMounts(model, name)) {
      const path = await files.locate(source);
      if (path === source) continue;
      links.set(source, { path, digest: digestParts(path, digestContent(context, path) ?? '') });
      // If a file change does not recreate the container, a link with a new target still must: a signal does not mount
      // it.
      if (!isRecreated) fixed.push(path);
    }
    for (const option of service.security_opt ?? []) {
      const profile = /^seccomp[=:](.+)/.exec(option)?.[1];
      const content = profile && (await files.digest(posix.resolve(context.projectDir, profile)));
      if (content) fixed.push(content);
    }
    if (fixed.length > 0) services.set(name, { digest: digestParts(...fixed) });
  }
  const builds = await digestBuilds(files, model, digestSecrets);
  const changes = [
    ...[...links].map(([source, { digest }]) => ({
      scope: getMountScope(source),
      digest,
      alias: digestContent(context, source) ?? '',
    })),
    ...[...services].map(([name, { digest }]) => ({ scope: getServiceScope(name), digest, alias: '' })),
    ...[...builds.values()].map(({ image, digest, former }) => ({
      scope: getBuildScope(image),
      digest,
      alias: former,
    })),
  ];
  return { inputs: { links, services, builds }, changes: changes.filter(({ digest, alias }) => digest !== alias) };
}

/**
 * On the first resolve after an upgrade of Windlass, stores aliases so that unchanged inputs keep the digests that the
 * earlier release computed. The inputs are read from the commits that release last saw, so that a commit which arrives
 * with the upgrade is still a change.
 */
async function keepFormerDigests(
  { deps, stack, variant, snapshot }: Resolution,
  context: ProjectContext,
  digest: (files: RevisionFiles) => Promise<Digested>,
): Promise<void> {
  const { store, state, source } = deps;
  if (state.stack.resolveMetadata.get(stack.name)?.hasInputDigests || !isOnOwnNode(deps, stack.name)) return;
  const revisions = new Set([store.resolved(stack.name)?.revision, store.applied(stack.name)?.revision]);
  const aliases = new Map<string, DigestAlias>();
  const add = (entry: DigestAlias) => aliases.set(`${entry.scope} ${entry.digest}`, entry);
  for (const revision of revisions) {
    if (revision === undefined) continue;
    const listing = (await source.list(revision).catch(ignoreCodes('GIT_OBJECT_MISSING'))) ?? snapshot.listing;
    const unusable = new Set(stack.unusable?.map(({ path }) => path));
    const files = listing.entries.filter(({ path }) => !unusable.has(path));
    const before = { ...context, files: addGenerationCopies(files, variant.generation ?? null) };
    (await digest(new RevisionFiles(before, new TrackedFiles(source, { files })))).changes.forEach(add);
  }
  if (aliases.size === 0) return;
  state.stack.digestAliases.get(stack.name)?.forEach(add);
  state.stack.digestAliases.put(stack.name, [...aliases.values()]);
}

/**
 * Digests the secrets that a build uses. Those that Windlass generates count by their reference and not by their value,
 * so that the digest is known before they exist.
 */
async function digestBuildSecrets(
  resolution: Resolution,
  { salt, inputDigest }: ProjectContext,
  model: ComposeProject,
  build: ComposeBuild,
  { secrets, lookup }: Variables,
): Promise<string | null> {
  const { deps, snapshot, secretUse, storeSecrets } = resolution;
  const names = (build.secrets ?? []).flatMap(({ source }) => model.secrets?.[source]?.environment ?? []);
  const values = names.map((name) => lookup(name) ?? null);
  const refs = secretUse === 'closed' ? [] : findTokens(JSON.stringify([build, values]));
  const supplied = [...secrets, ...storeSecrets].filter(({ ref, policy }) => policy === null && refs.includes(ref));
  if (values.length + supplied.length === 0) return null;
  await refreshStoreSecrets(resolution, supplied, inputDigest);
  return digestParts(salt, JSON.stringify([values, await fingerprintSecrets(deps, snapshot.listing, supplied, salt)]));
}
