// Parses `sources[].status`, which turns on the publishing of the status document.
import { omitUndefined } from '../../core/json.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { DependencyOptions } from '../options.ts';
import { resolvePaths } from './paths.ts';
import { resolveAddress } from './source.ts';

export function parseStatus(
  source: NonNullable<Controller['sources']>[number] | undefined,
): Pick<DependencyOptions, 'status'> {
  if (source?.status === undefined) return {};
  const { username, passwordFile, sshKeyFile } = source.status;
  const url = resolveAddress(source.url);
  const isHttp = /^https?:\/\//i.test(url);
  const isSsh = !isHttp && !/^(\/|file:|git:\/\/)/i.test(url);
  const refuse = (problem: string): never => {
    throw new UsageError(`windlass.yaml: sources[0].status.${problem}`);
  };
  if (passwordFile !== undefined && !isHttp) refuse('passwordFile needs an http or https source URL');
  if (sshKeyFile !== undefined && !isSsh) refuse('sshKeyFile needs an ssh source URL');
  if (username !== undefined && passwordFile === undefined) refuse('username needs a passwordFile next to it');
  return { status: { ...omitUndefined({ username }), ...resolvePaths({ passwordFile, sshKeyFile }) } };
}
