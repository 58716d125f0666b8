// Turns a source's `forge` settings into the address of the forge's API.
import { resolve } from 'node:path';
import { resolveForgeAddress } from '../../core/forge/address.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { DependencyOptions } from '../options.ts';

export function parseForge(
  source: NonNullable<Controller['sources']>[number] | undefined,
): Pick<DependencyOptions, 'forge'> {
  if (!source?.forge) return {};
  const { kind, tokenFile, forks = false } = source.forge;
  const address = resolveForgeAddress(kind, source.url, source.forge);
  if ('problem' in address) throw new UsageError(`windlass.yaml: sources[0].forge.${address.field} ${address.problem}`);
  return { forge: { ...address, tokenFile: resolve(tokenFile), allowsForks: forks } };
}
