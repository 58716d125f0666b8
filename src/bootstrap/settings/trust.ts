// Parses the trust settings of windlass.yaml.

import type { Controller } from '../../core/spec/kinds/controller.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { DependencyOptions } from '../options.ts';
import { parseOptionalDuration } from './duration.ts';

const CLOCK_SKEW_MS = 5 * 60_000;
const MAX_LIFETIME_MS = 30 * 24 * 3600_000;

export function parseTrust(config: Controller | null): Pick<DependencyOptions, 'trust'> {
  const { trust } = config ?? {};
  if (!trust) return {};
  const { deploy = 'none', anchor, allowedSignersFile, keyringFile, revokedFile, minPolicyVersion } = trust;
  // Without a trusted key nothing could ever be deployed, so fail early.
  if (deploy !== 'none' && !anchor && !allowedSignersFile && !keyringFile)
    throw new UsageError(
      `windlass.yaml: trust.deploy is ${deploy}, but no trusted signers are configured\n  help     add trust.anchor (from \`windlass trust init\`), or trust.allowedSignersFile`,
    );
  if (minPolicyVersion !== undefined && !anchor)
    throw new UsageError(
      'windlass.yaml: trust.minPolicyVersion needs trust.anchor\n  help     add the anchor from `windlass trust init`, or remove the setting',
    );
  return {
    trust: {
      deploy,
      anchor: anchor
        ? {
            fleetId: anchor.fleet,
            ref: anchor.ref,
            genesis: anchor.genesis,
            environment: anchor.environment,
            policySha256: anchor.policy,
            ...(minPolicyVersion === undefined ? {} : { minPolicyVersion }),
            clockSkewMs: parseOptionalDuration(trust.clockSkew) ?? CLOCK_SKEW_MS,
            maxLifetimeMs: parseOptionalDuration(trust.maxLifetime) ?? MAX_LIFETIME_MS,
          }
        : null,
      ...(allowedSignersFile ? { allowedSignersFile } : {}),
      ...(keyringFile ? { keyringFile } : {}),
      ...(revokedFile ? { revokedFile } : {}),
    },
  };
}
