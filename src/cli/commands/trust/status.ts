// `windlass trust status`: shows the controller's trust anchor, effective policy and policy drift.
import { getTrustHelp } from '../../../core/trust/authorisation-codes.ts';
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

export const status: Command = {
  path: ['trust', 'status'],
  summary: 'show the trust anchor and the policy in effect',
  details: 'If a newer policy version exists, also shows why it is not in effect yet.',
  usage: '',
  example: 'windlass trust status',
  arity: [0, 0],
  async run({ io, json, openApp }) {
    const app = await openApp();
    const { anchor, chain, ledger, tip, requests } = await app.trustStatus();
    const { revoked, ...anchorFields } = anchor;
    const { effective, drift } = chain;
    if (json) {
      io.json({
        anchor: anchorFields,
        deploy: app.deps.trust?.deploy ?? 'none',
        tip,
        acceptedTip: ledger.acceptedTip(),
        policy: effective && { version: effective.version, sha256: effective.sha256, admins: effective.policy.admins },
        drift,
        revocationList: revoked === null ? 'unreadable' : `${revoked.length} bytes`,
        requests: requests.length,
        claims: ledger.claims().map(({ id, claimedAtMs }) => ({ id, claimedAtMs })),
      });
      return effective ? EXIT.done : EXIT.refused;
    }
    io.print(
      [
        `fleet        ${anchor.fleetId}`,
        `environment  ${anchor.environment}`,
        `ref          ${anchor.ref}`,
        `genesis      ${anchor.genesis}`,
        `deploys      trust.deploy: ${app.deps.trust?.deploy ?? 'none'}`,
        `accepted     ${ledger.acceptedTip() ?? 'no commit yet'}`,
        effective
          ? `policy       version ${effective.version}, sha256:${effective.sha256}\nadmins       ${effective.policy.admins.threshold} of ${effective.policy.admins.members.join(', ')}`
          : 'policy       none in effect: nothing is authorised',
        ...(revoked === null ? ['revoked      the revocation list cannot be read, so every signature is refused'] : []),
        ...(drift
          ? [
              `drift        version ${drift.version}: ${drift.reason}${drift.detail ? `: ${drift.detail}` : ''}`,
              ...(drift.missing > 0
                ? [
                    `             signed by ${drift.signed.join(', ') || 'nobody'}; ${drift.missing} of ${drift.mayStillSign.join(', ')} must still sign`,
                  ]
                : []),
              `             ${getTrustHelp(drift.reason)}`,
            ]
          : []),
        `requests     ${requests.length} in git, ${ledger.claims().length} claimed in total`,
      ].join('\n'),
    );
    return effective ? EXIT.done : EXIT.refused;
  },
};
