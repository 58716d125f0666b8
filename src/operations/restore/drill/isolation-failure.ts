// Finds out whether a drill's copy failed only because its sandbox denies access to the host, and not because the
// backup is bad.
import { listDatabases } from '../../../core/databases/declared.ts';
import type { Fault } from '../../../core/fault.ts';
import { withDependencies } from '../../../core/render/only-services.ts';
import type { OperationContext } from '../../context.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';

/**
 * Returns the services whose lost access to the host explains why the copy did not come up. The list is empty if any
 * service failed without such a cause. A declared database is never excused, because a bad backup shows there first.
 * `whole` is the copy before any service was left out, and `failed` the copy after its last deploy.
 */
export async function findIsolatedServices(
  ctx: OperationContext,
  whole: EvaluatedStack,
  failed: EvaluatedStack,
  fault: Fault,
): Promise<readonly string[]> {
  const { services, sandbox } = whole.resolved.desired;
  const project = await whole.resolved.project();
  const runtime = ctx.runtimeFor(failed.stack);
  const databases = listDatabases(whole.stack).map(({ service }) => service);
  // A missing host folder does not excuse a service, because the backup could have included that folder.
  const needsHost = (name: string): boolean =>
    !databases.includes(name) && (sandbox?.lostAccess?.[name] ?? []).some((kind) => kind !== 'path');
  const isDown = (name: string): boolean =>
    failed.health.problems.some(({ service, code }) => service === name && code !== 'SETTLE_TIMEOUT') &&
    runtime.assessService(failed, name) === 'down';
  const causes = services
    .filter(({ name }) => name === fault.data['service'] || isDown(name))
    .map(({ name }) => (databases.includes(name) ? [] : withDependencies(project, [name]).filter(needsHost)));
  return causes.some((cause) => cause.length === 0) ? [] : [...new Set(causes.flat())];
}
