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
    const result = await app.trust.status();
    const { anchor, policy: effective, drift } = result;
    const exitCode = effective && result.descendsFromGenesis ? EXIT.done : EXIT.refused;
    if (json) {
      io.json(result);
      return exitCode;
    }
    io.print(
      [
        `fleet        ${anchor.fleetId}`,
        `environment  ${anchor.environment}`,
        `ref          ${anchor.ref}`,
        `genesis      ${anchor.genesis}`,
        ...(result.descendsFromGenesis
          ? []
          : [`             tip-not-from-genesis: ${getTrustHelp('tip-not-from-genesis')}`]),
        `deploys      trust.deploy: ${result.deploy}`,
        `accepted     ${result.acceptedTip ?? 'no commit yet'}`,
        effective
          ? `policy       version ${effective.version}, sha256:${effective.sha256}\nadmins       ${effective.admins.threshold} of ${effective.admins.members.join(', ')}`
          : 'policy       none in effect: nothing is authorised',
        ...(result.revocationList === 'unreadable'
          ? ['revoked      the revocation list cannot be read, so every signature is refused']
          : []),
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
        `requests     ${result.requests} in git, ${result.claims.length} claimed in total`,
      ].join('\n'),
    );
    return exitCode;
  },
};
