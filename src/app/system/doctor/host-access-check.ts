// Says which stacks may reach the host, where that undermines or protects signed requests.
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
  // This is the default, so a warning would appear on every installation and hide the others. `setup` states the risk
  // once, when it first starts the controller.
  const says = 'every stack may reach the host, so whoever can deploy can replace the trust anchor';
  return [{ ...result, says: `${says}; to prevent that, set \`hostAccess\` in windlass.yaml` }];
}
