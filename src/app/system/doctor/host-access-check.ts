// Says which stacks may reach the host, where that undermines or protects signed requests.
import type { Dependencies } from '../../../operations/dependencies.ts';
import type { CheckResult } from './check-result.ts';

export function checkHostAccess({ settings: { hostAccess }, trust }: Dependencies): readonly CheckResult[] {
  const result = { check: 'host access', ok: true, help: '' };
  if (hostAccess?.allow.length === 0) return [{ ...result, says: 'no stack may reach the host' }];
  if (hostAccess) return [{ ...result, says: `whoever can change ${hostAccess.allow.join(', ')} is root on its host` }];
  if (!trust?.anchor) return [];
  const says = 'every stack may reach the host, so whoever can deploy can replace the trust anchor';
  return [
    { ...result, warning: true, says, help: 'list the stacks that need it in `hostAccess.allow` of windlass.yaml' },
  ];
}
