// Reports which stacks may access the host. That matters for signed requests, because such a stack could replace the
// trust anchor.
import { warnAboutRootGrants } from '../../../core/host-access/root-grants.ts';
import type { Dependencies } from '../../../operations/dependencies.ts';
import type { CheckResult } from './check-result.ts';

export function checkHostAccess({ settings, trust }: Dependencies): readonly CheckResult[] {
  const result = { check: 'host access', ok: true, help: '' };
  if (settings.hostAccess) {
    const { allow, grants = {} } = settings.hostAccess;
    const granted = Object.keys(grants).filter((name) => !allow.includes(name));
    const facts = [
      ...(allow.length > 0 ? [`whoever can change ${allow.join(', ')} is root on its host`] : []),
      ...(granted.length > 0 ? [`${granted.join(', ')} may use what \`grants\` lists`] : []),
    ];
    return [
      { ...result, says: facts.join('; ') || 'no stack may reach the host' },
      ...warnAboutRootGrants(settings).map(
        ({ summary, help = '' }): CheckResult => ({ ...result, warning: true, says: summary, help }),
      ),
    ];
  }
  if (!trust?.anchor) return [];
  // Without `hostAccess`, every stack may reach the host. That is no warning, because it would appear on every default
  // installation and hide the other warnings. `setup` states the risk once, when it first starts the controller.
  const says = 'every stack may reach the host, so whoever can deploy can replace the trust anchor';
  return [{ ...result, says: `${says}; to prevent that, set \`hostAccess\` in windlass.yaml` }];
}
