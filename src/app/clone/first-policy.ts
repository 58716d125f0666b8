// Commits a fleet's first trust policy and its anchor.

import { ANCHOR_PATH, type AnchorHint, formatAnchorHint } from '../../core/trust/anchor-hint.ts';
import { policyPath, readPolicy } from '../../core/trust/policy/policy-file.ts';
import { generateStarterPolicy, type StarterAdmin } from '../../core/trust/policy/starter-policy.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { CloneService } from './clone-service.ts';

export interface FirstPolicyInput {
  readonly admins: readonly StarterAdmin[];
  readonly threshold: number;
  readonly environment: string;
  /** The full name of the deployed branch. By default main, or master if only that exists. */
  readonly ref: string | undefined;
}

export interface FirstPolicyResult {
  readonly commit: string;
  readonly signed: boolean;
  readonly files: readonly string[];
  /** The block for the controller's windlass.yaml. */
  readonly trust: { readonly deploy: 'none'; readonly anchor: AnchorHint };
}

export async function commitFirstPolicy(service: CloneService, input: FirstPolicyInput): Promise<FirstPolicyResult> {
  const { admins, threshold, environment } = input;
  const head = await service.requireHead();
  const hasBranch = async (name: string): Promise<boolean> => !(await service.clone.canBranch(name));
  const ref =
    input.ref ?? (!(await hasBranch('main')) && (await hasBranch('master')) ? 'refs/heads/master' : 'refs/heads/main');
  const path = policyPath(1);
  const policyFiles = await service.clone.files(head.commit, 'trust/policy');
  const [first] = policyFiles.map((file) => file.path);
  if (first !== undefined)
    throw new UsageError(
      `the fleet already has a policy: ${first}\n  help     change it with: windlass trust policy new`,
    );
  const uncommitted = await service.clone.listDirtyPaths(['trust']);
  if (uncommitted.length > 0)
    throw new UsageError(`${uncommitted.join(', ')} differs from HEAD\n  help     commit or remove it first`);

  const fleet = service.generateFleetId();
  const text = Buffer.from(generateStarterPolicy({ fleet, admins, threshold }));
  const { version, diagnostics } = readPolicy({ path, bytes: text });
  if (version === null) throw Object.assign(new Error('the policy would not be valid'), { diagnostics });
  const hint: AnchorHint = { fleet, ref, environment, genesis: head.commit, policy: version.sha256 };
  const signing = await service.clone.signing();
  const sign = signing.isWanted && signing.hasKey && (signing.format === 'ssh' || signing.format === 'openpgp');
  const commit = await service.clone.commit({
    message: `Begin the trust policy\n\nVersion 1 has the SHA-256 ${version.sha256}.\n`,
    files: [
      { path, bytes: text },
      { path: ANCHOR_PATH, bytes: Buffer.from(formatAnchorHint(hint)) },
    ],
    sign,
  });

  return { commit, signed: sign, files: [path, ANCHOR_PATH], trust: { deploy: 'none', anchor: hint } };
}
