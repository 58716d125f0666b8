// Registers the secrets that only a stack's final Compose model shows, as its containers get them.
import { join } from 'node:path';
import { parseProject } from '../../core/compose/project.ts';
import { listMountSources } from '../../core/render/mounts/mount-sources.ts';
import { findSplitSecrets, listSplitWords } from '../../core/render/secrets/private-values.ts';
import { REDACTED_EVERYWHERE } from '../../core/render/secrets/secret-names.ts';
import { isSecretValue, MIN_FILE_SECRET_LENGTH } from '../../core/render/secrets/secret-values.ts';
import type { Resolution } from './resolution.ts';

export async function hideModelSecrets(resolution: Resolution, text: string): Promise<void> {
  const project = parseProject(text);
  for (const [key, service] of Object.entries(project.services)) {
    for (const [name, value] of [service.environment, service.build?.args].flatMap((set) => Object.entries(set ?? {})))
      if (value && isSecretValue(name, value, REDACTED_EVERYWHERE)) resolution.hide(value, `secret ${name} of ${key}`);
    const hooks = [...(service.pre_start ?? []), ...(service.post_start ?? []), ...(service.pre_stop ?? [])];
    for (const args of [service.command, service.entrypoint, ...hooks.map(({ command }) => command)])
      if (Array.isArray(args)) hideSplitSecrets(resolution, args);
  }
  // The secret files of a restored stack are a part of its commit.
  const { stack, treeDir, tracked } = resolution;
  for (const { path, oid } of stack.files.filter(({ isSealed }) => isSealed)) {
    if (!listMountSources(project).some((use) => use.kind === 'secret' && use.path === join(treeDir, path))) continue;
    const value = (await tracked.readText(oid)).trim();
    if (value.length >= MIN_FILE_SECRET_LENGTH) resolution.hide(value, `secret ${path}`);
  }
}

function hideSplitSecrets(resolution: Resolution, args: readonly string[]): void {
  for (const [value, source] of [...resolution.secretValues])
    for (const secret of findSplitSecrets(args, [value])) {
      resolution.addSecret(secret, source);
      for (const word of listSplitWords(secret)) resolution.maskedValues.add(word);
    }
}
