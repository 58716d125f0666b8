// One uncached resolve: declaration → Compose model → opened secrets → desired state.

import { createHash } from 'node:crypto';
import { Fault } from '../../core/fault.ts';
import type { SecretRef } from '../../core/render/app/render-app.ts';
import { carryDigests } from '../../core/render/carry-digests.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import { buildDesired } from '../../core/render/desired.ts';
import type { ProjectContext } from '../../core/render/project-context.ts';
import { maskFields } from '../../core/render/secrets/private-values.ts';
import { REDACTED_EVERYWHERE } from '../../core/render/secrets/secret-names.ts';
import { isSecretValue } from '../../core/render/secrets/secret-values.ts';
import { substituteSecrets } from '../../core/render/secrets/substitute-secrets.ts';
import { encodeToken, findTokens, replaceTokens } from '../../core/render/secrets/token.ts';
import type { Model } from '../../core/state/desired.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { addGenerationCopies } from '../../state/data-generations.ts';
import { RESULT_VERSION, type SecretFingerprints } from '../../state/records/resolve.ts';
import { requireOverlay } from '../overlay/setting.ts';
import { getProjectDir } from '../stack-paths.ts';
import type { ResolveResult } from './cache.ts';
import { buildModel } from './compose-model.ts';
import { type Declaration, renderDeclaration } from './declaration.ts';
import { hideModelSecrets } from './hide-model-secrets.ts';
import { toStoredScan } from './inputs/file-scan.ts';
import type { Resolution } from './resolution.ts';
import { fingerprintSecrets, type OpenedSecrets, openSecrets } from './secrets.ts';
import { checkSecretsOfOtherNodes } from './secrets-of-other-nodes.ts';
import { listSecretWarnings, refreshStoreSecrets, warnAboutUnresolvedRefs } from './store-secrets.ts';
import { translateForSwarm } from './swarm-stack.ts';

type Variables = Readonly<Record<string, string>>;

export async function runPipeline(
  resolution: Resolution,
  identity: Pick<ProjectContext, 'inputDigest' | 'composeVersion' | 'salt'>,
  versionlessInputDigest: string,
): Promise<{ result: ResolveResult; model: Model }> {
  const { deps, stack, snapshot, variant, treeDir } = resolution;
  await requireOverlay(deps);
  const declaration = renderDeclaration(stack, snapshot);
  // Compose may quote a variable in an error.
  for (const [name, value] of Object.entries(declaration.environment))
    if (isSecretValue(name, value, REDACTED_EVERYWHERE)) resolution.hide(value, `secret ${name}`);
  const declared: ProjectContext = {
    ...identity,
    stack: stack.name,
    revision: snapshot.revision.commit,
    project: getProjectName(stack.name),
    treeDir,
    projectDir: getProjectDir(deps.settings.stateDir, stack),
    // Also lists the tracked files under the paths of the folders that a restore created.
    files: addGenerationCopies(stack.files, variant.generation ?? null),
    extensions: declaration.extensions,
    owners: declaration.owners,
    environment: declaration.environment,
  };
  const { text: closed, injected, supplied, values: traced } = await buildModel(resolution, declaration, declared);
  const context = {
    ...declared,
    ...resolution.contextFields,
    environment: { ...declaration.environment, ...injected },
  };

  // The overlay stage does its own cache check. This makes the controller watch its secret files too.
  for (const { path, kind } of resolution.hostFiles.values()) if (kind === 'secret') await resolution.statHost(path);

  const secrets = findSecretRefs(resolution, declaration, [
    closed,
    ...Object.values(declaration.environment),
    ...Object.values(injected),
  ]);
  warnAboutUnresolvedRefs(resolution, closed, injected);
  await refreshStoreSecrets(resolution, secrets, identity.inputDigest);
  await checkSecretsOfOtherNodes(resolution, secrets);
  const { values, unminted, marks } = await openSecretRefs(resolution, secrets, identity.salt);
  const open = (ref: string): string => values.get(ref) ?? encodeToken(ref);
  const openVariables = (variables: Variables): Variables =>
    Object.fromEntries(Object.entries(variables).map(([name, value]) => [name, replaceTokens(value, open)]));
  const text = substituteSecrets(context, closed, open);
  for (const [ref, value] of values) resolution.hide(value, `secret ${ref}`);
  await hideModelSecrets(resolution, text);

  const opened = [...values.values(), ...resolution.secretValues.keys()];
  const unmasked = buildDesired(
    { ...context, environment: openVariables(context.environment), secretValues: opened },
    text,
  );
  const model = { text, environment: openVariables({ ...supplied, ...declaration.environment }) };
  const translated =
    stack.runtime === 'swarm'
      ? await translateForSwarm(resolution, unmasked, model, { salt: identity.salt, secretValues: opened })
      : null;
  const fingerprints = Object.fromEntries(resolution.fingerprints);
  const versionlessDigest = digestParts(
    versionlessInputDigest,
    JSON.stringify([[...resolution.fingerprints].sort(), Object.entries(marks).sort(), resolution.desiredFields]),
  );
  const hostInputs = [...resolution.hostFiles.values()]
    .filter(({ kind }) => kind === 'env' || kind === 'compose')
    .map(({ path, repositoryPath }) => repositoryPath ?? path);
  const desired = carryDigests(
    {
      ...maskFields(translated?.desired ?? unmasked, [...resolution.maskedValues], identity.salt),
      ...resolution.desiredFields,
      ...(hostInputs.length > 0 ? { hostInputs } : {}),
      ...listSecretWarnings(resolution),
      values: traced,
      versionlessDigest,
    },
    [deps.store.applied(stack.name)?.desired, deps.store.resolved(stack.name)].flatMap((before) => before ?? []),
  );
  const mintsSecrets = secrets.some(({ policy }) => policy !== null);
  return {
    model: {
      ...model,
      ...(translated && { swarm: translated.swarm }),
      secretValues: resolution.hiddenValues,
      openedRefs: values,
      hostContents: resolution.hostContents,
    },
    result: {
      desired,
      unminted,
      inputDigest: identity.inputDigest,
      planDigest: mintsSecrets ? digestPlan(context, closed, secrets, marks) : desired.digest,
      secrets,
      marks,
      fingerprints,
      hostFiles: [...resolution.hostFiles.values()],
      absoluteFiles: [...resolution.absoluteFiles.values()],
      diagnostics: resolution.diagnostics,
      hasInputDigests: true,
      resultVersion: RESULT_VERSION,
      ...toStoredScan(resolution.scan),
    },
  };
}

function findSecretRefs(
  resolution: Resolution,
  declaration: Declaration,
  texts: readonly string[],
): readonly SecretRef[] {
  const stack = resolution.stack.name;
  const byRef = new Map([...declaration.secrets, ...resolution.storeSecrets].map((secret) => [secret.ref, secret]));
  return findTokens(texts.join('\0')).map((ref) => {
    const secret = byRef.get(ref);
    if (!secret)
      throw new Fault('USAGE', `stack ${stack} contains a secret token for ${ref} that Windlass did not generate`);
    return secret;
  });
}

async function openSecretRefs(
  { deps, snapshot: { listing }, secretUse }: Resolution,
  secrets: readonly SecretRef[],
  salt: string,
): Promise<OpenedSecrets & { readonly marks: SecretFingerprints }> {
  // `marks` are the fingerprints of the secret values. Without them, the cache never gives this result to a caller that
  // needs the values.
  if (secretUse === 'closed') return { values: new Map(), unminted: secrets, marks: {} };
  // Take the fingerprints before reading the values, so that the next resolve notices a value that changes in between.
  const marks = await fingerprintSecrets(deps, listing, secrets, salt);
  const opened = await openSecrets(deps, listing, secrets, { mint: secretUse === 'mint' });
  const didMint = secretUse === 'mint' && Object.values(marks).includes(null);
  return { ...opened, marks: didMint ? await fingerprintSecrets(deps, listing, secrets, salt) : marks };
}

/**
 * Computes a digest of the desired state that stays the same when missing secrets are generated. Secrets that Windlass
 * generates count by their reference, and all others by the fingerprint of their value.
 */
function digestPlan(
  context: ProjectContext,
  closed: string,
  secrets: readonly SecretRef[],
  marks: SecretFingerprints,
): string {
  const supplied = secrets.filter(({ policy }) => policy === null).map(({ ref }) => [ref, marks[ref]]);
  return createHash('sha256')
    .update(JSON.stringify([buildDesired(context, closed).digest, supplied]))
    .digest('hex');
}
